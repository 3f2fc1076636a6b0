//! A qemu process with a directory of its own. Its state is in files, so that another run of `xtask` can control it.
//!
//! qemu inherits the lock of the file `running`. The lock is free exactly when the process has ended, whatever has become
//! of its pid.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::program;

/// When a process ends at the latest.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lifetime {
    /// With the thread that started it, even if `xtask` is killed.
    Thread,
    /// When it is stopped.
    Detached,
}

pub struct Qemu {
    pub directory: PathBuf,
    pub lifetime: Lifetime,
}

impl Qemu {
    /// Creates the directory, and stores the command that [`Self::start`] runs in it.
    pub fn define(&self, command: &[String]) -> Result<()> {
        fs::create_dir_all(&self.directory)
            .with_context(|| format!("create {}", self.directory.display()))?;
        fs::write(self.file("command"), command.join("\n")).context("store the command line of qemu")
    }

    pub fn is_defined(&self) -> bool {
        self.file("command").exists()
    }

    /// True if the clock follows the instructions of the CPU instead of real time.
    pub fn has_own_time(&self) -> Result<bool> {
        Ok(self.command()?.lines().any(|word| word == "-icount"))
    }

    /// Returns the stored command, with one word in each line.
    fn command(&self) -> Result<String> {
        fs::read_to_string(self.file("command")).context("read the command line of qemu")
    }

    pub fn file(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.join(name)
    }

    pub fn start(&self) -> Result<()> {
        let words = self.command()?;
        let lock = File::create(self.file("running")).context("create a lock file")?;
        lock.lock().context("take the lock of qemu")?;
        // A session of its own outlives the terminal, and gets its own share of the CPUs (sched(7), autogroup).
        let mut command = Command::new("setsid");
        if self.lifetime == Lifetime::Thread {
            command.args(["setpriv", "--pdeathsig", "KILL"]);
        }
        command.args(words.lines()).args(["-nodefaults", "-display", "none"]).current_dir(&self.directory);
        let errors = File::create(self.file("errors")).context("create the log of qemu")?;
        let mut child =
            command.stdin(lock).stdout(Stdio::null()).stderr(errors).spawn().context("run qemu")?;
        fs::write(self.file("pid"), child.id().to_string()).context("store the pid of qemu")?;
        std::thread::spawn(move || child.wait());
        Ok(())
    }

    pub fn is_running(&self) -> bool {
        File::open(self.file("running")).is_ok_and(|lock| lock.try_lock_shared().is_err())
    }

    /// Kills the process, if it runs, and waits for its end.
    pub fn kill(&self) -> Result<()> {
        if !self.is_running() {
            return Ok(());
        }
        let pid = fs::read_to_string(self.file("pid")).context("read the pid of qemu")?;
        let mut kill = Command::new("sh");
        // Fails if the process has just ended.
        let killed = program::output(kill.args(["-c", "kill -KILL $0", &pid]), Duration::from_secs(60));
        super::wait_for("the end of qemu", || Ok(!self.is_running())).or_else(|error| killed.and(Err(error)))
    }

    /// Returns the last error messages of qemu.
    pub fn errors(&self) -> String {
        super::last_lines(&self.file("errors"), 5)
    }
}
