//! [`Pool`]: a file system with reflinks in a file, for nodes whose state folder has none.
//!
//! ```text
//! STATE/pool.img       XFS, on a loop device
//! STATE/pool/ID        directory of a volume
//! STATE/volumes/NAME   link to ../pool/ID
//! ```

mod enter;
mod image;
mod link;
#[cfg(test)]
mod tests;
mod watch;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};
use std::thread::Thread;
use std::time::{Duration, Instant};

use nix::mount::{MntFlags, umount, umount2};
use nix::sys::statvfs::statvfs;
use swarm_sys::{file, lock};
use swarm_worker_core::pool::{SMALLEST_BYTES, Space, Usage};
use swarm_worker_executor::volume::PoolState;

use super::mount::is_mounted;
pub use image::missing_for_pool;
pub(super) use link::is_pooled;
pub use watch::Watch;

pub(super) const DIR: &str = "pool";
pub const IMAGE: &str = "pool.img";
/// Directory with a directory of snapshots for each volume.
const SNAPSHOTS: &str = ".snapshots";
/// Time after which a mount that has failed is tried again.
const RETRY: Duration = Duration::from_secs(10);

/// The pool of a node, which may not exist. Its methods block.
pub(super) struct Pool {
    image: PathBuf,
    dir: PathBuf,
    /// Locked while the pool is created, mounted, extended or removed.
    state: Mutex<State>,
    /// Error of the last growth by the watcher; empty: none. Not in `state`, so that a report does not wait.
    growth_error: Mutex<String>,
    /// Thread that lets the pool grow.
    watcher: OnceLock<Thread>,
    /// True if the directory of the volumes has reflinks itself.
    disk_has_reflinks: OnceLock<bool>,
}

#[derive(Default)]
struct State {
    /// Time and error of the last mount, if it has failed.
    failure: Option<(Instant, String)>,
    /// Last time that the pool was requested for new data.
    requested_at: Option<Instant>,
}

impl Pool {
    /// Mounts the pool beside the directory `volumes`, if there is one. Other volumes work without it.
    pub(super) fn open(volumes: &Path) -> Pool {
        let pool = Pool {
            image: volumes.with_file_name(IMAGE),
            dir: volumes.with_file_name(DIR),
            state: Mutex::default(),
            growth_error: Mutex::default(),
            watcher: OnceLock::new(),
            disk_has_reflinks: OnceLock::new(),
        };
        let cleaned = file::remove_if_exists(&image::unfinished(&pool.image));
        let thaw =
            |root: Option<PathBuf>| root.map_or(Ok(()), |root| image::thaw_if_growing(&pool.image, &root));
        if let Err(error) = pool.mounted().and_then(thaw).and(cleaned) {
            tracing::error!(%error, "the pool cannot be opened");
        }
        pool
    }

    /// True if the file exists, or if that is not known.
    fn exists(&self) -> bool {
        self.image.try_exists().unwrap_or(true)
    }

    /// Returns the root of the pool, which is mounted if needed; none if there is no pool.
    fn mounted(&self) -> io::Result<Option<PathBuf>> {
        let mut state = lock(&self.state);
        if !self.exists() {
            return Ok(None);
        }
        self.mount(&mut state).map(|()| Some(self.dir.clone()))
    }

    /// Returns the root of the pool, which is created and mounted if needed.
    fn created(&self) -> io::Result<PathBuf> {
        let mut state = lock(&self.state);
        state.requested_at = Some(Instant::now());
        if !self.exists() {
            self.create().map_err(|e| failed(&format!("create the pool {}", self.image.display()), &e))?;
            state.failure = None;
        }
        self.mount(&mut state).map(|()| self.dir.clone())
    }

    fn create(&self) -> io::Result<()> {
        if is_mounted(&self.dir).unwrap_or(false) {
            return Err(io::Error::other(format!(
                "another file system is mounted at {}",
                self.dir.display()
            )));
        }
        let disk = space(self.image.parent().unwrap_or(&self.image))?;
        let bytes = disk.first_size().ok_or_else(|| {
            let (needed, spare) = (SMALLEST_BYTES >> 20, disk.spare() >> 20);
            let why = format!("it needs {needed} MiB, and its disk can spare {spare} MiB: free up space");
            io::Error::new(io::ErrorKind::StorageFull, why)
        })?;
        image::create(&self.image, bytes)?;
        tracing::info!(path = %self.image.display(), bytes, "pool created");
        Ok(())
    }

    fn mount(&self, state: &mut State) -> io::Result<()> {
        let found = is_mounted(&self.dir);
        if matches!(found, Ok(true)) {
            return Ok(());
        }
        if let Some((_, why)) = state.failure.as_ref().filter(|(at, _)| at.elapsed() < RETRY) {
            return Err(io::Error::other(why.clone()));
        }
        let mount = || -> io::Result<()> {
            // XFS has shut down after an error. A new mount replays its journal, once no container has the old one.
            if found.is_err_and(|e| e.raw_os_error() == Some(libc::EIO)) {
                umount2(&self.dir, MntFlags::MNT_DETACH)?;
            }
            image::mount(&self.image, &self.dir)
        };
        let mounted = mount().map_err(|e| failed(&format!("mount the pool {}", self.image.display()), &e));
        state.failure = mounted.as_ref().err().map(|e| (Instant::now(), e.to_string()));
        if let Some(watcher) = self.watcher.get().filter(|_| mounted.is_ok()) {
            watcher.unpark();
        }
        mounted
    }

    /// Measures the pool, which must be mounted.
    fn usage(&self) -> io::Result<Usage> {
        let pool = Space { size_bytes: fs::metadata(&self.image)?.len(), ..space(&self.dir)? };
        Ok(Usage { pool, disk: space(&self.image)? })
    }

    /// Lets the pool grow as far as its data and `coming` more bytes need, and its disk allows.
    fn grow(&self, coming: u64) -> io::Result<Usage> {
        let mut state = lock(&self.state);
        self.mount(&mut state)?;
        let grow = || -> io::Result<Usage> {
            image::extend(&self.image, &self.dir, 0)?;
            let usage = self.usage()?;
            let Some(bytes) = usage.grown(coming) else { return Ok(usage) };
            image::extend(&self.image, &self.dir, bytes)?;
            tracing::info!(path = %self.image.display(), bytes, "pool extended");
            self.usage()
        };
        grow().map_err(|e| failed(&format!("extend the pool {}", self.image.display()), &e))
    }

    /// Lets the pool grow. If that fails, the error is kept for alerts, and only the space that it has counts.
    fn grow_or_measure(&self) -> io::Result<Usage> {
        let grown = self.grow(0);
        let error = grown.as_ref().err().map(ToString::to_string).unwrap_or_default();
        let before = std::mem::replace(&mut *lock(&self.growth_error), error.clone());
        if !error.is_empty() && before.is_empty() {
            tracing::error!(error, "the pool cannot grow");
        }
        match grown {
            Err(_) if is_mounted(&self.dir)? => Ok(Usage { disk: Space::default(), ..self.usage()? }),
            other => other,
        }
    }

    /// Returns the state for alerts; none if there is no pool. Does not wait for a mount or a growth.
    pub(super) fn report(&self) -> Option<PoolState> {
        if !self.exists() {
            return None;
        }
        let usage = match is_mounted(&self.dir) {
            Ok(true) => self.usage().map_err(|e| e.to_string()),
            _ => {
                let failure = self.state.try_lock().ok().and_then(|state| state.failure.clone());
                Err(failure.map_or_else(|| "it is not mounted yet".to_owned(), |(_, why)| why))
            }
        };
        Some(match usage {
            Ok(usage) => {
                let error = lock(&self.growth_error).clone();
                let free_bytes = if error.is_empty() { usage.available() } else { usage.pool.free_bytes };
                PoolState { used_bytes: usage.used(), free_bytes, error }
            }
            Err(error) => PoolState { error, ..PoolState::default() },
        })
    }

    /// Removes the pool if it has neither volumes nor snapshots, and was not requested for the time `idle`: the caller
    /// of a request is about to write.
    fn remove_if_empty(&self, idle: Duration) -> io::Result<()> {
        let state = lock(&self.state);
        let is_requested = state.requested_at.is_some_and(|at| at.elapsed() < idle);
        if is_requested || !self.exists() || !is_mounted(&self.dir)? || !is_empty(&self.dir)? {
            return Ok(());
        }
        umount(&self.dir)?;
        fs::remove_file(&self.image)?;
        tracing::info!(path = %self.image.display(), "empty pool removed");
        fs::remove_dir(&self.dir)
    }
}

fn is_empty(root: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(root)? {
        let name = entry?.file_name();
        if name != SNAPSHOTS && name != file::RESERVE {
            return Ok(false);
        }
    }
    for entry in file::if_exists(fs::read_dir(root.join(SNAPSHOTS)))?.into_iter().flatten() {
        if fs::read_dir(entry?.path())?.next().is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn space(path: &Path) -> io::Result<Space> {
    let found = statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.fragment_size());
    // Without the blocks that are reserved for root, as for the percentage of `df`.
    let blocks = found.blocks().saturating_sub(found.blocks_free()) + found.blocks_available();
    Ok(Space { size_bytes: bytes(blocks), free_bytes: bytes(found.blocks_available()) })
}

/// Adds what was attempted to an error. It is never `NotFound`, which callers take for a volume that does not exist.
fn failed(what: &str, error: &io::Error) -> io::Error {
    let kind = if error.kind() == io::ErrorKind::NotFound { io::ErrorKind::Other } else { error.kind() };
    io::Error::new(kind, format!("{what}: {error}"))
}
