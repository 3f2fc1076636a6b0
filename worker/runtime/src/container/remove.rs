//! Removes containers: the bundle is renamed first, so that the next daemon recognises an interrupted removal.

use std::fs;
use std::io;
use std::path::Path;

use swarm_sys::file::if_exists;
use swarm_sys::tree;
use swarm_worker_shim::bundle::Bundle;

use super::create::{REMOVING, check_id};
use super::{Containers, EnterError, RemoveError, SignalError, State, WaitError, disk_quota};

impl Containers {
    /// Removes a container with its files and control groups, and kills it if it runs. Succeeds if it does not exist.
    ///
    /// # Errors
    /// If a part of it cannot be removed; the call can be repeated.
    pub async fn remove(&self, id: &str) -> Result<(), RemoveError> {
        if check_id(id).is_err() {
            return Ok(());
        }
        self.end(id).await?;
        let _turn = self.turn(id).await;
        if !self.clear_cgroups(id).await {
            return Err(RemoveError::Cgroups(id.to_owned()));
        }
        let (place, away) = (self.bundle(id), self.shared.settings.root.join(format!("{REMOVING}{id}")));
        let done = tokio::task::spawn_blocking(move || {
            put_away(place.dir(), &away)
                .map_err(|source| RemoveError::Bundle { path: place.dir().to_owned(), source })
        });
        done.await.expect("removing does not panic and is not aborted")
    }

    /// Removes the writable layer of a container that will not start again, and returns its size. Its log and result stay.
    pub(crate) async fn remove_layer(&self, id: &str) -> io::Result<u64> {
        let (turn, layer) = (self.turn(id).await, self.changes_dir(id));
        let removed = tokio::task::spawn_blocking(move || {
            let (_turn, bytes) = (turn, swarm_sys::walk::size(&layer));
            tree::remove_if_exists(&layer).map(|()| bytes)
        });
        removed.await?
    }

    /// Fails for a container whose writable layer was removed.
    pub(crate) fn check_layer(&self, id: &str) -> Result<(), EnterError> {
        let is_removed = self.has(id) && !self.changes_dir(id).exists();
        if is_removed { Err(EnterError::NoFiles(id.to_owned())) } else { Ok(()) }
    }

    /// Makes sure that the container and its supervisor have ended.
    pub(crate) async fn end(&self, id: &str) -> Result<(), RemoveError> {
        let failed = |source| RemoveError::End { id: id.to_owned(), source };
        match self.kill(id).await {
            Ok(_) | Err(SignalError::Wait(WaitError::NotFound(_) | WaitError::NotStarted(_))) => {}
            Err(SignalError::Wait(e)) => return Err(failed(e)),
            Err(e) => {
                let source = io::Error::other(e.to_string());
                return Err(failed(WaitError::Watch { id: id.to_owned(), source }));
            }
        }
        if let Some(supervisor) = super::state::supervisor(&self.bundle(id)) {
            let gone = super::process::ended(supervisor).await;
            gone.map_err(|source| failed(WaitError::Watch { id: id.to_owned(), source }))?;
        }
        debug_assert!(!matches!(self.state(id), Ok(Some(State::Running(_)))));
        Ok(())
    }
}

fn put_away(place: &Path, away: &Path) -> io::Result<()> {
    discard(away)?;
    if if_exists(fs::rename(place, away))?.is_none() {
        return Ok(());
    }
    discard(away)
}

/// Removes the directory of a container, if it exists, and the quota of its files.
pub(super) fn discard(dir: &Path) -> io::Result<()> {
    let project = disk_quota::project(&Bundle::new(dir).upper());
    tree::remove_if_exists(dir)?;
    if let (Some(project), Some(root)) = (project, dir.parent()) {
        disk_quota::lift(root, project);
    }
    Ok(())
}
