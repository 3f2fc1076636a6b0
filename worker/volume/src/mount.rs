//! Mounts volumes whose data is elsewhere: on a file server, in memory, or in another directory.
//!
//! Any call on such a mount may block for as long as its server is away, so the daemon makes none: other processes mount and
//! check it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MntFlags, umount2};
use swarm_sys::file::if_exists;
use swarm_sys::lock;
use swarm_types::rights::redact;
use swarm_worker_shim::mount::ARGUMENT;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::OwnedMutexGuard;

use super::{VolumeError, Volumes, disk};
use crate::path_check::PathState;

/// Time limit for mounting a volume from a file server.
const PATIENCE: Duration = Duration::from_secs(30);
/// Time for which an unmount is awaited.
const DETACH_LIMIT: Duration = Duration::from_secs(5);

type Turn = Arc<tokio::sync::Mutex<()>>;

/// Locks by volume name, which let one task at a time mount a volume.
#[derive(Clone, Default)]
pub(super) struct Mounting(Arc<Mutex<BTreeMap<String, Turn>>>);

impl Mounting {
    /// Waits until no other task mounts the volume.
    async fn turn(&self, name: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = lock(&self.0);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            turns.entry(name.to_owned()).or_default().clone()
        };
        turn.lock_owned().await
    }
}

impl Volumes {
    /// Mounts the file system of a volume, if it has one, and checks that it responds. A stale mount is replaced; running
    /// containers keep their own.
    pub async fn ensure_mounted(&self, name: &str) -> Result<(), VolumeError> {
        let failed = |source| disk("read", name, source);
        let (options, data) = (self.record(name).map_err(failed)?.options, self.data(name));
        if options.is_empty() {
            return Ok(());
        }
        let fail = |why: &str| failure(name, device(&options), why.into());
        let is_stale = || async {
            match self.paths.state(&data).await.map_err(failed)? {
                PathState::Hung => Err(fail("its file server is not responding")),
                state => Ok(state == PathState::Stale),
            }
        };
        // Before the lock, so that tasks wait for a hung server together, not one after the other.
        let was_stale = is_mount_point(&data).map_err(failed)? && is_stale().await?;
        let mut one_at_a_time = self.mounting.turn(name).await;
        if was_stale && is_stale().await? {
            tracing::info!(volume.name = name, "replacing the stale mount of a volume");
            let path = data.clone();
            // The lock is held until the end, even if the task is cancelled.
            let detached = tokio::task::spawn_blocking(move || unmount(&path).map(|()| one_at_a_time));
            let detached = detached.await.unwrap_or_else(|e| Err(e.into()));
            one_at_a_time = detached.map_err(|source| disk("unmount", name, source))?;
        }
        if is_mount_point(&data).map_err(failed)? {
            return Ok(());
        }
        self.mount(name, &options, &data).await?;
        drop(one_at_a_time);
        // A bind mount succeeds without its server.
        if is_stale().await? {
            Err(fail("stale file handle: mount the source again on the host"))
        } else {
            Ok(())
        }
    }

    async fn mount(
        &self,
        name: &str,
        options: &BTreeMap<String, String>,
        target: &Path,
    ) -> Result<(), VolumeError> {
        let option = |key: &str| options.get(key).map(String::as_str).unwrap_or_default();
        let device = device(options);
        let fail = |why: String| failure(name, device, why);
        let mut command = Command::new(&self.program);
        command
            .arg(ARGUMENT)
            .env_clear()
            .current_dir("/")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        // Options may contain a password, and all users of the machine can read the arguments of a process.
        let what = [option("type"), device, &target.to_string_lossy(), option("o")].join("\0");
        let mounted = async {
            let mut child = command.spawn()?;
            if let Some(mut stdin) = child.stdin.take() {
                stdin.write_all(what.as_bytes()).await?;
            }
            child.wait_with_output().await
        };
        match tokio::time::timeout(PATIENCE, mounted).await {
            Err(_) => Err(fail(format!("no response within {} s", PATIENCE.as_secs()))),
            Ok(Err(e)) => Err(fail(e.to_string())),
            Ok(Ok(output)) if output.status.success() => Ok(()),
            Ok(Ok(output)) => Err(fail(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
        }
    }
}

fn device(options: &BTreeMap<String, String>) -> &str {
    let device = options.get("device").filter(|device| !device.is_empty());
    device.or(options.get("type")).map_or("", String::as_str)
}

/// Returns the error of a mount. Viewers read it in the status of the task, and the device may contain a password.
fn failure(name: &str, device: &str, why: String) -> VolumeError {
    VolumeError::Mount { name: name.to_owned(), device: redact::volume_option("device", device), why }
}

/// True if a local file system is mounted at `path`: its device differs from the parent's, or it is listed as a mount point.
pub(super) fn is_mounted(path: &Path) -> io::Result<bool> {
    let parent = path.parent().unwrap_or(path);
    if fs::metadata(path)?.dev() != fs::metadata(parent)?.dev() {
        return Ok(true);
    }
    let path = path.canonicalize()?;
    Ok(swarm_sys::mount::list()?.iter().any(|mount| Path::new(&mount.point) == path))
}

/// True if `path` is a mount point. The mounted file system gets no request.
fn is_mount_point(path: &Path) -> io::Result<bool> {
    let Some(parent) = if_exists(fs::File::open(path.parent().unwrap_or(path)))? else { return Ok(false) };
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC);
    match openat2(&parent, path.file_name().unwrap_or_default(), how.resolve(ResolveFlag::RESOLVE_NO_XDEV)) {
        Err(Errno::EXDEV) => Ok(true),
        Ok(_) | Err(Errno::ENOENT) => Ok(false),
        Err(e) => Err(e.into()),
    }
}

/// Unmounts what is mounted at `path`. Earlier releases may have mounted a volume several times.
pub(super) fn unmount(path: &Path) -> io::Result<()> {
    while is_mount_point(path)? {
        // The kernel detaches the mount at once. After the last one of a file system, the call then waits for its server.
        let (target, (done, result)) = (path.to_owned(), std::sync::mpsc::channel());
        std::thread::Builder::new().spawn(move || done.send(umount2(&target, MntFlags::MNT_DETACH)))?;
        match result.recv_timeout(DETACH_LIMIT) {
            Ok(result) => result?,
            Err(_) if is_mount_point(path)? => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_shows_no_password() {
        let text = |device: &str| failure("files", device, "timed out".into()).to_string();
        assert_eq!(text("//192.0.2.1/a"), "mount volume files (//192.0.2.1/a): timed out");
        assert_eq!(text("//ann:MARK@192.0.2.1/a"), "mount volume files ((hidden)): timed out");
    }
}
