//! [`Turns`]: locks that keep a volume from being copied while a container starts with it, and the other way round.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use swarm_sys::lock;

use super::snapshot::Pins;
use super::{VolumeError, Volumes};

#[derive(Debug, Clone, Default)]
pub(super) struct Turns {
    work: Arc<Mutex<BTreeMap<String, Work>>>,
    /// Snapshots that are in use.
    pub(super) pins: Pins,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    /// Number of containers that are being started.
    Starts(usize),
    Copy,
}

/// Volumes that are locked for a start or a copy, until this is dropped.
#[derive(Debug)]
pub struct Turn {
    turns: Turns,
    names: Vec<String>,
}

impl Volumes {
    /// Locks volumes while a container is started with them.
    ///
    /// # Errors
    /// If one is being copied.
    pub fn hold_for_start(&self, names: Vec<String>) -> Result<Turn, VolumeError> {
        let mut all = lock(&self.turns.work);
        if let Some(name) = names.iter().find(|name| all.get(*name) == Some(&Work::Copy)) {
            return Err(VolumeError::Copying(name.clone()));
        }
        for name in &names {
            if let Work::Starts(count) = all.entry(name.clone()).or_insert(Work::Starts(0)) {
                *count += 1;
            }
        }
        Ok(Turn { turns: self.turns.clone(), names })
    }

    /// True if a container is being started with one of these volumes.
    pub fn has_starts(&self, names: &[String]) -> bool {
        let all = lock(&self.turns.work);
        names.iter().any(|name| matches!(all.get(name), Some(Work::Starts(_))))
    }

    /// Locks a volume that is being copied, replaced or removed.
    ///
    /// # Errors
    /// If the volume is locked already.
    pub fn hold_for_copy(&self, name: &str) -> Result<Turn, VolumeError> {
        let mut all = lock(&self.turns.work);
        match all.get(name) {
            Some(Work::Copy) => Err(VolumeError::Copying(name.to_owned())),
            Some(Work::Starts(_)) => Err(VolumeError::Starting(name.to_owned())),
            None => {
                all.insert(name.to_owned(), Work::Copy);
                Ok(Turn { turns: self.turns.clone(), names: vec![name.to_owned()] })
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut all = lock(&self.turns.work);
        for name in &self.names {
            match all.get_mut(name) {
                Some(Work::Starts(count)) if *count > 1 => *count -= 1,
                _ => drop(all.remove(name)),
            }
        }
    }
}
