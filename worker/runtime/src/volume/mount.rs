//! Mounts volumes whose data is elsewhere: on a file server, in memory, or in another directory.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::mount::{MntFlags, umount2};
use swarm_sys::lock;
use swarm_types::rights::redact;
use swarm_worker_shim::mount::ARGUMENT;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::OwnedMutexGuard;

use super::{VolumeError, Volumes};

/// Time limit for mounting a volume from a file server.
const PATIENCE: Duration = Duration::from_secs(30);

type Turn = Arc<tokio::sync::Mutex<()>>;

/// Locks by volume name, which let one task at a time mount a volume.
#[derive(Clone, Default)]
pub(super) struct Mounting(Arc<Mutex<BTreeMap<String, Turn>>>);

impl Mounting {
    /// Waits until no other task mounts the volume.
    pub(super) async fn turn(&self, name: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = lock(&self.0);
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            turns.entry(name.to_owned()).or_default().clone()
        };
        turn.lock_owned().await
    }
}

impl Volumes {
    pub(super) async fn mount(
        &self,
        name: &str,
        options: &BTreeMap<String, String>,
        target: &Path,
    ) -> Result<(), VolumeError> {
        let option = |key: &str| options.get(key).map(String::as_str).unwrap_or_default();
        let device = if option("device").is_empty() { option("type") } else { option("device") };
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

/// Returns the error of a mount. Viewers read it in the status of the task, and the device may contain a password.
fn failure(name: &str, device: &str, why: String) -> VolumeError {
    VolumeError::Mount { name: name.to_owned(), device: redact::volume_option("device", device), why }
}

/// True if a file system is mounted at `path`: its device differs from the parent's, or it is listed as a mount point.
pub(super) fn is_mounted(path: &Path) -> io::Result<bool> {
    let parent = path.parent().unwrap_or(path);
    if fs::metadata(path)?.dev() != fs::metadata(parent)?.dev() {
        return Ok(true);
    }
    let path = path.canonicalize()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    Ok(mounts.lines().filter_map(|line| line.split(' ').nth(4)).any(|at| Path::new(at) == path))
}

/// Unmounts what is mounted at `path`. Earlier releases may have mounted a volume several times.
pub(super) fn unmount(path: &Path) -> io::Result<()> {
    while is_mounted(path)? {
        umount2(path, MntFlags::MNT_DETACH)?;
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
