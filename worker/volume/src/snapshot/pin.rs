//! [`Pins`]: the snapshots that are being taken, read or removed. The files of one without a record go with its last pin.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use swarm_sys::{lock, tree};
use tokio::runtime::Handle;

use super::RECORD;

/// Number of pins by the directory of the snapshot.
#[derive(Debug, Clone, Default)]
pub(crate) struct Pins(Arc<Mutex<BTreeMap<PathBuf, usize>>>);

/// Keeps the files of a snapshot until it is dropped.
#[derive(Debug)]
pub(super) struct Pin {
    /// None: it is released.
    pins: Option<Pins>,
    pub(super) dir: PathBuf,
}

impl Pins {
    pub(super) fn pin(&self, dir: PathBuf) -> Pin {
        *lock(&self.0).entry(dir.clone()).or_default() += 1;
        Pin { pins: Some(self.clone()), dir }
    }

    /// Pins a snapshot, unless it has a pin already.
    pub(super) fn pin_first(&self, dir: PathBuf) -> Option<Pin> {
        let mut all = lock(&self.0);
        if all.contains_key(&dir) {
            return None;
        }
        all.insert(dir.clone(), 1);
        Some(Pin { pins: Some(self.clone()), dir })
    }

    pub(super) fn has(&self, dir: &Path) -> bool {
        lock(&self.0).contains_key(dir)
    }

    /// Takes a pin away and returns true, unless the files must be removed first.
    fn try_unpin(&self, dir: &Path) -> bool {
        let mut all = lock(&self.0);
        if all.get(dir) == Some(&1) && matches!(dir.join(RECORD).try_exists(), Ok(false)) {
            return false;
        }
        count_down(&mut all, dir);
        true
    }

    /// Removes the files of a snapshot, and then its pin.
    fn clear(&self, dir: &Path) -> io::Result<()> {
        let removed = tree::remove_if_exists(dir);
        let mut all = lock(&self.0);
        count_down(&mut all, dir);
        // The directories of the volume and of all snapshots, unless one is about to be created there.
        for parent in dir.ancestors().skip(1).take(2) {
            if all.keys().any(|other| other.starts_with(parent)) || fs::remove_dir(parent).is_err() {
                break;
            }
        }
        removed
    }
}

fn count_down(all: &mut BTreeMap<PathBuf, usize>, dir: &Path) {
    match all.get_mut(dir) {
        Some(count) if *count > 1 => *count -= 1,
        _ => {
            all.remove(dir);
        }
    }
}

impl Pin {
    /// True if the snapshot has no other pin.
    pub(super) fn is_only(&self) -> bool {
        self.pins.as_ref().is_some_and(|pins| lock(&pins.0).get(&self.dir) == Some(&1))
    }

    /// Does the same as dropping it, but waits for the removal of the files.
    pub(super) fn release(mut self) -> io::Result<()> {
        match self.pins.take() {
            Some(pins) if !pins.try_unpin(&self.dir) => pins.clear(&self.dir),
            _ => Ok(()),
        }
    }
}

impl Drop for Pin {
    /// Removes the files in a thread, because there may be many.
    fn drop(&mut self) {
        let Some(pins) = self.pins.take().filter(|pins| !pins.try_unpin(&self.dir)) else { return };
        let dir = std::mem::take(&mut self.dir);
        let clear = move || {
            if let Err(error) = pins.clear(&dir) {
                tracing::warn!(path = %dir.display(), %error, "the files of a snapshot cannot be removed yet");
            }
        };
        match Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(clear)),
            Err(_) => clear(),
        }
    }
}
