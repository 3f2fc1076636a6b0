//! [`Watchdog`]: thaws the containers that were frozen for this process, if the daemon ends or hangs meanwhile.

use std::fs;
use std::io::BufRead;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use swarm_sys::lock;

/// Start of a line with the files `cgroup.freeze` of the frozen containers, as JSON.
const FREEZERS: &str = "freezers ";

/// Returns the line that the daemon sends before it freezes containers, and without files when it has thawed them.
pub(super) fn line(freezers: &[PathBuf]) -> String {
    format!("{FREEZERS}{}", serde_json::to_string(freezers).unwrap_or_default())
}

/// Files `cgroup.freeze` of the frozen containers. Locked from a thaw until the process has ended.
#[derive(Clone, Default)]
pub(super) struct Watchdog(Arc<Mutex<Vec<PathBuf>>>);

impl Watchdog {
    /// Reads the lines of the daemon, and returns those that are not for the watchdog. Thaws the containers and calls `exit` when the
    /// input ends, or when they have been frozen for `limit`.
    pub(super) fn start(
        &self,
        input: impl BufRead + Send + 'static,
        limit: Duration,
        exit: impl Fn() + Clone + Send + 'static,
    ) -> Receiver<String> {
        let (sender, lines) = channel();
        let watchdog = self.clone();
        thread::spawn(move || {
            for line in input.lines().map_while(Result::ok) {
                match line.strip_prefix(FREEZERS) {
                    Some(list) => watchdog.set(list, limit, exit.clone()),
                    None => drop(sender.send(line)),
                }
            }
            let freezers = lock(&watchdog.0);
            thaw(&freezers);
            exit();
        });
        lines
    }

    fn set(&self, list: &str, limit: Duration, exit: impl Fn() + Send + 'static) {
        let freezers: Vec<PathBuf> = serde_json::from_str(list).unwrap_or_default();
        let are_thawed = freezers.is_empty();
        *lock(&self.0) = freezers;
        if are_thawed {
            return;
        }
        let watchdog = self.clone();
        thread::spawn(move || {
            thread::sleep(limit);
            let freezers = lock(&watchdog.0);
            if !freezers.is_empty() {
                thaw(&freezers);
                exit();
            }
        });
    }

    /// Returns only if the watchdog has not thawed the containers: what was read so far is of one moment.
    pub(super) fn confirm(&self) {
        drop(lock(&self.0));
    }
}

fn thaw(freezers: &[PathBuf]) {
    for file in freezers {
        // The container has ended, or the next daemon tries again.
        let _thawed = fs::write(file, "0");
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufReader, Write};
    use std::os::unix::net::UnixStream;

    use super::*;

    const NEVER: Duration = Duration::from_secs(3600);

    /// Returns the state of a frozen container when the process ends. `daemon` gets its input after the freeze.
    fn state_at_exit(limit: Duration, daemon: impl FnOnce(UnixStream) -> Option<UnixStream>) -> String {
        let dir = tempfile::tempdir().unwrap();
        let freezer = dir.path().join("cgroup.freeze");
        fs::write(&freezer, "1").unwrap();
        let (mut output, input) = UnixStream::pair().unwrap();
        let (sender, exits) = channel();
        let exit = move || sender.send(()).unwrap_or_default();
        let lines = Watchdog::default().start(BufReader::new(input), limit, exit);
        writeln!(output, "{}\nfrozen", line(std::slice::from_ref(&freezer))).unwrap();
        assert_eq!(lines.recv().unwrap(), "frozen");
        let _open = daemon(output);
        exits.recv().unwrap();
        fs::read_to_string(freezer).unwrap()
    }

    #[test]
    fn containers_are_thawed_when_the_daemon_ends_or_hangs() {
        assert_eq!(state_at_exit(NEVER, |_| None), "0");
        assert_eq!(state_at_exit(Duration::from_millis(1), Some), "0");
    }

    #[test]
    fn a_container_that_is_paused_after_the_backup_stays_so() {
        let thawed = |mut output: UnixStream| {
            writeln!(output, "{}", line(&[])).unwrap();
            None
        };
        assert_eq!(state_at_exit(NEVER, thawed), "1");
    }
}
