//! A test machine: Debian with its own kernel and systemd in qemu, controlled by SSH.

pub mod cache;
mod clock;
pub mod command;
pub mod network;
pub mod qemu;
pub mod system;

use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use qemu::Qemu;

/// Time limit of a boot or a condition. It only ends what hangs: emulation on a busy host is very slow.
pub const PATIENCE: Duration = Duration::from_secs(900);
/// Time limit of a command. The self-test of a debug build needs four minutes of CPU time.
const COMMAND_LIMIT: Duration = Duration::from_secs(1800);

/// What `booted.service` of `system.sh` prints on the console.
const BOOTED: &str = "machine: booted";

/// File in the directory of a group of machines, with all commands and their output.
pub const TRANSCRIPT: &str = "transcript";

pub struct Machine {
    pub name: String,
    qemu: Qemu,
    ssh: SocketAddr,
}

/// The result of a command.
pub struct Output {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl fmt::Display for Output {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{}{}", self.out, self.err)?;
        if self.code == 0 { Ok(()) } else { writeln!(to, "(exit code {})", self.code) }
    }
}

impl Machine {
    pub fn is_on(&self) -> bool {
        self.qemu.is_running()
    }

    /// Starts the boot, unless the machine is on.
    pub fn power_on(&self) -> Result<()> {
        if self.is_on() {
            return Ok(());
        }
        self.clear_console()?;
        self.qemu.start()
    }

    /// Switches the machine off without a shutdown.
    pub fn cut_power(&self) -> Result<()> {
        self.disconnect();
        self.qemu.kill()
    }

    /// Runs a command such as `systemctl poweroff`, and waits until the machine is off.
    pub fn power_off(&self, command: &str) -> Result<()> {
        self.end_with(command)?;
        wait_for("the shutdown", || Ok(!self.is_on())).with_context(|| self.console())
    }

    /// Reboots the machine and waits until it is up.
    pub fn reboot(&self) -> Result<()> {
        self.clear_console()?;
        self.end_with("systemctl reboot")?;
        self.wait_for_boot()
    }

    /// Runs a command that may end the connection before it returns.
    fn end_with(&self, line: &str) -> Result<()> {
        let output = self.run(line)?;
        self.disconnect();
        ensure!([0, 255].contains(&output.code), "{}# {line}\n{output}", self.name);
        Ok(())
    }

    /// Waits for the end of the boot, and opens the SSH connection that all commands share: a key exchange takes seconds.
    /// Then sets the clock, if it runs in real time.
    pub fn wait_for_boot(&self) -> Result<()> {
        let has_booted = || {
            ensure!(self.is_on(), "qemu has ended: {}", self.qemu.errors());
            Ok(last_lines(&self.qemu.file("console"), usize::MAX).contains(BOOTED))
        };
        wait_for("the boot", has_booted).with_context(|| self.console())?;
        self.disconnect();
        let errors = self.qemu.file("ssh-errors");
        let mut connect = self.ssh(&["-M", "-N", "-f"]);
        connect.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&errors)?);
        let status = connect.status().context("run ssh")?;
        ensure!(status.success(), "connect to {}: {}", self.name, last_lines(&errors, 5));
        if self.qemu.has_own_time()? { Ok(()) } else { clock::synchronize(self) }
    }

    fn disconnect(&self) {
        let _is_not_connected = self.ssh(&["-O", "exit"]).stdin(Stdio::null()).output();
    }

    fn clear_console(&self) -> Result<()> {
        fs::write(self.qemu.file("console"), "").context("clear the console")
    }

    /// Returns the last lines of the serial console.
    pub fn console(&self) -> String {
        format!("the console of {}:\n{}", self.name, last_lines(&self.qemu.file("console"), 30))
    }

    fn ssh(&self, options: &[&str]) -> Command {
        let mut ssh = Command::new("timeout");
        ssh.args(["--foreground", &COMMAND_LIMIT.as_secs().to_string()]);
        // The paths are relative, because that of a socket is limited to 107 bytes.
        ssh.current_dir(&self.qemu.directory).args(["ssh", "-F", "none", "-i", "key", "-S", "ssh"]);
        for option in [
            "BatchMode=yes",
            "IdentitiesOnly=yes",
            "StrictHostKeyChecking=no",
            "UserKnownHostsFile=/dev/null",
            "LogLevel=error",
            "KexAlgorithms=curve25519-sha256",
        ] {
            ssh.args(["-o", option]);
        }
        ssh.args(options).args(["-p", &self.ssh.port().to_string(), &format!("root@{}", self.ssh.ip())]);
        ssh
    }

    /// Returns a command that runs a shell script as root, in `/root`.
    pub fn shell(&self, script: &str) -> Command {
        let mut ssh = self.ssh(&[]);
        ssh.arg(script);
        ssh
    }

    /// Runs a shell script up to its first command that fails.
    pub fn run(&self, script: &str) -> Result<Output> {
        let ended =
            self.shell(&format!("set -e\n{script}")).stdin(Stdio::null()).output().context("run ssh")?;
        let [out, err] =
            [ended.stdout, ended.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let output = Output { code: ended.status.code().unwrap_or(-1), out, err };
        let log =
            File::options().create(true).append(true).open(self.qemu.directory.with_file_name(TRANSCRIPT));
        log.and_then(|mut log| write!(log, "{}# {script}\n{output}", self.name))
            .context("write the transcript")?;
        Ok(output)
    }

    /// Runs a shell script that must succeed, and returns its standard output.
    pub fn ok(&self, script: &str) -> Result<String> {
        let output = self.run(script)?;
        ensure!(output.code == 0, "{}# {script}\n{output}", self.name);
        Ok(output.out)
    }

    /// Repeats a shell script until its output is accepted, or [`PATIENCE`] is over. Returns the last output.
    pub fn repeat(&self, script: &str, is_accepted: impl Fn(&Output) -> bool) -> Result<Output> {
        let began = Instant::now();
        loop {
            let output = self.run(script)?;
            if is_accepted(&output) || began.elapsed() > PATIENCE || !self.is_on() {
                return Ok(output);
            }
            // Each command takes CPU time from what it waits for.
            std::thread::sleep(Duration::from_secs(2) + began.elapsed() / 20);
        }
    }

    /// Repeats a shell script until it succeeds, and returns its standard output.
    pub fn until_ok(&self, script: &str) -> Result<String> {
        let output = self.repeat(script, |output| output.code == 0)?;
        ensure!(output.code == 0, "still fails after {PATIENCE:?}: {}# {script}\n{output}", self.name);
        Ok(output.out)
    }

    /// Copies a file to `/root`, and returns its name.
    pub fn put(&self, file: &Path) -> Result<String> {
        let name = file.file_name().context("the name of a file")?.to_string_lossy().into_owned();
        let content = File::open(file).with_context(|| format!("open {}", file.display()))?;
        let quoted = format!("'{}'", name.replace('\'', r"'\''"));
        let mut copy = self.shell(&format!("cat > ./{quoted} && chmod +x ./{quoted}"));
        let copied = copy.stdin(content).output().context("run ssh")?;
        ensure!(copied.status.success(), "copy {name}: {}", String::from_utf8_lossy(&copied.stderr));
        Ok(name)
    }

    /// Installs a `.deb`, also over another version. Returns the output of apt.
    pub fn install(&self, deb: &Path) -> Result<String> {
        let name = self.put(deb)?;
        self.ok(&format!(
            "DEBIAN_FRONTEND=noninteractive apt-get install -qy --reinstall --allow-downgrades ./{name} 2>&1; rm {name}"
        ))
    }
}

/// Waits for a condition that is cheap to check.
fn wait_for(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    while !is_done()? {
        ensure!(Instant::now() < deadline, "wait for {what}: timed out after {PATIENCE:?}");
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Returns the end of a text file, or nothing if it cannot be read.
fn last_lines(file: &Path, count: usize) -> String {
    let bytes = fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}
