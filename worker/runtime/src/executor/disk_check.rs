//! [`DiskCheck`]: detects that the disk with the node's state fails, by writing to it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use tokio::sync::{Notify, watch};

/// Interval of the checks while the disk works, and while it fails.
const PERIOD: Duration = Duration::from_secs(30);
const PERIOD_WHILE_FAILING: Duration = Duration::from_secs(10);
/// Number of checks in a row that must succeed after an error: a dying disk works now and then.
const RECOVERED_AFTER: u32 = 6;
/// Shortest time between two checks.
const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct DiskCheck {
    file: PathBuf,
    error: watch::Sender<String>,
    requested: Notify,
}

impl DiskCheck {
    pub(super) fn new(dir: &Path) -> DiskCheck {
        DiskCheck { file: dir.join(".disk-check"), error: watch::Sender::default(), requested: Notify::new() }
    }

    /// Returns the error of the disk, which is empty while it works.
    pub(super) fn error(&self) -> watch::Receiver<String> {
        self.error.subscribe()
    }

    /// Requests a check now, because an operation has failed.
    pub(super) fn request(&self) {
        self.requested.notify_one();
    }

    /// Checks the disk regularly. Never returns.
    pub(super) async fn run(&self) {
        let mut successes = 0;
        loop {
            tokio::time::sleep(PAUSE).await;
            let period = if self.error.borrow().is_empty() { PERIOD } else { PERIOD_WHILE_FAILING };
            let _requested = tokio::time::timeout(period, self.requested.notified()).await;
            let file = self.file.clone();
            if let Ok(result) = tokio::task::spawn_blocking(move || write(&file)).await {
                self.record(&result, &mut successes);
            }
        }
    }

    fn record(&self, result: &io::Result<()>, successes: &mut u32) {
        let is_failing = !self.error.borrow().is_empty();
        let error = result.as_ref().err().filter(|e| is_of_disk(e));
        *successes = if error.is_some() { 0 } else { successes.saturating_add(1) };
        match error {
            Some(error) if !is_failing => {
                tracing::error!(%error, "disk of the state directory is failing: this node accepts no new tasks");
                self.error.send_replace(error.to_string());
            }
            None if is_failing && *successes >= RECOVERED_AFTER => {
                tracing::info!("disk of the state directory works again");
                self.error.send_replace(String::new());
            }
            Some(_) | None => {}
        }
    }
}

fn write(path: &Path) -> io::Result<()> {
    let mut file = File::create(path)?;
    let written = file.write_all(&[1; 4096]).and_then(|()| file.sync_data());
    written.and(fs::remove_file(path))
}

/// True if the device or its file system is broken. A full disk has its own alert.
fn is_of_disk(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EIO | Errno::EROFS | Errno::EUCLEAN | Errno::EBADMSG | Errno::ENXIO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_fails_with_one_error_and_recovers_slowly() {
        let dir = tempfile::tempdir().unwrap();
        let (check, mut successes) = (DiskCheck::new(dir.path()), 0);
        let mut fails_after = |result: io::Result<()>| {
            check.record(&result, &mut successes);
            !check.error().borrow().is_empty()
        };
        assert!(!fails_after(write(&check.file)) && !check.file.exists());
        assert!(!fails_after(Err(Errno::ENOSPC.into())), "a full disk works");
        for errno in [Errno::EIO, Errno::EROFS] {
            assert!(fails_after(Err(errno.into())));
            assert!((1..RECOVERED_AFTER).all(|_| fails_after(Ok(()))));
        }
        assert!(!fails_after(Ok(())));
    }
}
