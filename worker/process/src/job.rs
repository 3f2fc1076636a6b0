//! [`Job`]: a process that does one piece of work within the limits of a control group, and ends.
//!
//! ```text
//! daemon                                           process
//! start       runs PROGRAM ARGUMENT GROUP...    ─▶ enter    moves itself into the control group
//!             sends the work                    ─▶ works, and ends if the daemon's end of a pipe or socket is closed
//!             reads lines of JSON               ◀─ the last one has the result
//! early_end   without a result: the exit status, and what the process has printed
//! end, drop   kills all processes of the control group, and removes it
//! ```

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdin, Command};

use crate::last_line;

/// Time for the kernel to remove killed processes; a hanging disk delays it.
const END_TIMEOUT: Duration = Duration::from_secs(10);
/// Length from which further errors of the program are left out.
const PRINTED_MAX_BYTES: usize = 300;

/// The control group of one job, already created and with its limits.
pub trait Cgroup: Send + Sync + 'static {
    /// Returns its directories, one in each hierarchy.
    fn dirs(&self) -> Vec<PathBuf>;
    /// Returns its memory limit.
    fn memory_bytes(&self) -> u64;
    /// True if the OOM killer has killed one of its processes.
    fn oom_killed(&self) -> bool;
    /// Returns the ids of its processes.
    fn processes(&self) -> Vec<i32>;
    /// Removes it if it is empty. True if it does not exist any more.
    fn remove(&self) -> bool;
}

/// Limits of the control group of a job.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Memory of all its processes.
    pub memory_bytes: u64,
    /// Number of its processes and threads.
    pub pids: u64,
}

/// Source of the control groups of jobs.
pub trait Cgroups: Send + Sync {
    /// Creates the control group of the job `id`.
    ///
    /// # Errors
    /// The step that has failed, and its cause.
    fn create(&self, id: &str, limits: Limits) -> Result<Box<dyn Cgroup>, String>;
}

/// Destination of the standard error of a job.
#[derive(Debug)]
pub enum Stderr {
    /// A new file with this path.
    File(PathBuf),
    /// A pipe that also carries the job's messages: see [`Job::next_message`].
    Messages,
}

/// A running job. Dropping it kills its processes, and removes its control group in the background.
pub struct Job {
    child: Child,
    /// After `child`, which is killed when it is dropped.
    cgroup: OwnedCgroup,
    stderr: Stderr,
    messages: Option<Lines<BufReader<ChildStderr>>>,
    /// Lines between the messages: errors of the program itself, such as a panic.
    printed: String,
}

impl Job {
    /// Runs `program` with `argument` and the directories of `cgroup`, which it must pass to [`enter`]. Returns the job and
    /// its standard input.
    ///
    /// # Errors
    /// If the program cannot be run. The control group is removed then.
    pub fn start(
        program: &Path,
        argument: &str,
        cgroup: Box<dyn Cgroup>,
        stdout: Stdio,
        stderr: Stderr,
    ) -> io::Result<(Job, ChildStdin)> {
        let cgroup = OwnedCgroup(Arc::from(cgroup));
        let mut command = Command::new(program);
        command.arg(argument).args(cgroup.0.dirs()).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(stdout).stderr(match &stderr {
            Stderr::File(path) => Stdio::from(File::create(path)?),
            Stderr::Messages => Stdio::piped(),
        });
        let mut child = command.spawn()?;
        let input = child.stdin.take().ok_or_else(|| io::Error::other("it has no input"))?;
        let messages = child.stderr.take().map(|pipe| BufReader::new(pipe).lines());
        Ok((Job { child, cgroup, stderr, messages, printed: String::new() }, input))
    }

    /// Returns the next message of a job with [`Stderr::Messages`]; `None` if no more can come. Cancel safe.
    pub async fn next_message<T: DeserializeOwned>(&mut self) -> Option<T> {
        loop {
            let line = self.messages.as_mut()?.next_line().await.ok()??;
            if let Ok(message) = serde_json::from_str(&line) {
                return Some(message);
            }
            if self.printed.len() < PRINTED_MAX_BYTES {
                self.printed.push_str(line.trim());
                self.printed.push(' ');
            }
        }
    }

    /// Returns "out of memory: limit … MiB" if the kernel has killed a process of the job for that reason.
    pub fn out_of_memory(&self) -> Option<String> {
        let cgroup = &self.cgroup.0;
        cgroup.oom_killed().then(|| format!("out of memory: limit {} MiB", cgroup.memory_bytes() >> 20))
    }

    /// Waits for the end of a process that has sent no result. Returns "ended early, " with its exit status and errors.
    pub async fn early_end(&mut self) -> String {
        let status = self.child.wait().await.map_or_else(|e| e.to_string(), |status| status.to_string());
        let printed = match &self.stderr {
            Stderr::File(path) => last_line(path).unwrap_or_default(),
            Stderr::Messages => self.printed.trim().to_owned(),
        };
        let colon = if printed.is_empty() { "" } else { ": " };
        format!("ended early, {status}{colon}{printed}")
    }

    /// Kills the process and all that it has started, and removes the control group. False if some do not end in time.
    pub async fn end(&mut self) -> bool {
        let _ended = self.child.kill().await; // fails only if it has ended
        let until = tokio::time::Instant::now() + END_TIMEOUT;
        while !remove_or_kill(&*self.cgroup.0) {
            if tokio::time::Instant::now() > until {
                return false;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        true
    }
}

/// A control group that is removed when this is dropped.
struct OwnedCgroup(Arc<dyn Cgroup>);

impl Drop for OwnedCgroup {
    fn drop(&mut self) {
        if self.0.remove() {
            return;
        }
        let (cgroup, until) = (Arc::clone(&self.0), Instant::now() + END_TIMEOUT);
        thread::spawn(move || {
            while !remove_or_kill(&*cgroup) && Instant::now() < until {
                thread::sleep(Duration::from_millis(10));
            }
        });
    }
}

/// Removes an empty control group and returns true; otherwise kills its processes.
fn remove_or_kill(cgroup: &dyn Cgroup) -> bool {
    if cgroup.remove() {
        return true;
    }
    for pid in cgroup.processes() {
        let _gone = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
    false
}

/// The first step of the process: moves it into the control groups with these directories. It must have one thread; later
/// ones inherit the groups.
///
/// # Errors
/// If a group cannot be entered. The text names it.
pub fn enter(dirs: impl Iterator<Item = OsString>) -> io::Result<()> {
    for dir in dirs.map(PathBuf::from) {
        let failed = |e: io::Error| io::Error::other(format!("enter control group {}: {e}", dir.display()));
        enter_one(&dir).map_err(failed)?;
    }
    Ok(())
}

fn enter_one(dir: &Path) -> io::Result<()> {
    // In cgroup v1, moving a single thread is faster than moving a process.
    let file = ["tasks", "cgroup.procs"].map(|name| dir.join(name)).into_iter().find(|file| file.exists());
    let file = file.ok_or(io::ErrorKind::NotFound)?;
    OpenOptions::new().write(true).open(file)?.write_all(b"0")
}

/// Returns a message as one line of JSON, with the newline.
///
/// # Errors
/// If JSON cannot represent the message.
pub fn line(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

#[cfg(test)]
mod tests;
