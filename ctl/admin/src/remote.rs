//! Another machine, reached over ssh: what there is on it, and commands with root's rights.

pub(crate) mod install;
pub(crate) mod look;
pub(crate) mod package;

use std::io;
use std::process::Stdio;

use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::prompt::hidden;
use swarm_ctl_base::ssh::{Destination, Ssh, quoted};
use swarm_ctl_base::{output, system};
use tokio::io::{AsyncWriteExt, Join, join};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use look::Facts;

/// Size of the pieces in which a file is sent.
const PIECE: usize = 1 << 20;

/// A machine with an open connection.
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) facts: Facts,
    ssh: Ssh,
    /// Password for `sudo`, if it needs one.
    password: Option<String>,
}

impl Host {
    /// Connects, and looks the machine over. `managers`: `host:port` that it has to reach.
    pub(crate) async fn connect(to: &Destination, managers: &[String]) -> Outcome<Host> {
        let ssh = Ssh::connect(to).await?;
        let name = to.host.rsplit('@').next().unwrap_or_default().to_owned();
        let mut host = Host { name, facts: Facts::default(), ssh, password: None };
        let asked = system::now();
        let text = host.run(&look::script(managers)).await?;
        host.facts = Facts::read(&text, asked, system::now());
        if host.facts.needs_password() {
            host.password = Some(host.ask_password()?);
            // A wrong one is refused before anything is copied.
            host.run_as_root("true").await?;
        }
        Ok(host)
    }

    fn ask_password(&self) -> Outcome<String> {
        let refused = || {
            Failure::Refused(format!(
                "sudo on {0} needs a password, but there is no terminal to prompt for it. Connect as root, or let the user run sudo \
                 without one: `USER ALL=(ALL) NOPASSWD: ALL` in /etc/sudoers.d/swarmd",
                self.name
            ))
        };
        hidden(&format!("Password for sudo on {}: ", self.name)).ok_or_else(refused)?
    }

    /// Returns the host name or address that the user's ssh settings have for the machine.
    pub(crate) async fn address(&self) -> Option<String> {
        self.ssh.host_name().await
    }

    /// Runs a shell script as the user that ssh logs in, and returns its output.
    pub(crate) async fn run(&self, script: &str) -> Outcome<String> {
        let child = piped(self.ssh.command(&format!("sh -c {}", quoted(script)))).spawn();
        self.result(child.map_err(|e| Failure::io("start ssh", &e))?).await
    }

    /// Runs a shell script as root, and returns its output.
    pub(crate) async fn run_as_root(&self, script: &str) -> Outcome<String> {
        let child = self.start_as_root(&format!("sh -c {}", quoted(script))).await;
        self.result(child.map_err(|e| Failure::io("start ssh", &e))?).await
    }

    async fn result(&self, child: Child) -> Outcome<String> {
        let output = child.wait_with_output().await.map_err(|e| Failure::io("run ssh", &e))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let text =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).concat();
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        let last = lines[lines.len().saturating_sub(5)..].join("\n");
        let why = if last.is_empty() { format!("the command failed with {}", output.status) } else { last };
        Err(Failure::Refused(format!("{}: {why}", self.name)))
    }

    async fn start_as_root(&self, line: &str) -> io::Result<Child> {
        // -k: sudo reads the password from its input in any case, so that the program does not get that line.
        let line = match (&self.password, self.facts.is_root()) {
            (_, true) => line.to_owned(),
            (Some(_), _) => format!("sudo -k -S -p '' {line}"),
            (None, _) => format!("sudo -n {line}"),
        };
        let mut child = piped(self.ssh.command(&line)).spawn()?;
        if let (Some(password), Some(stdin)) = (&self.password, &mut child.stdin) {
            stdin.write_all(format!("{password}\n").as_bytes()).await?;
            stdin.flush().await?;
        }
        Ok(child)
    }

    /// Connects to the daemon of the machine. The connection ends when the stream is dropped.
    pub(crate) async fn dial(&self) -> io::Result<Join<ChildStdout, ChildStdin>> {
        let mut child = self.start_as_root(&format!("{} system dial-stdio", look::SWARMCTL)).await?;
        match (child.stdout.take(), child.stdin.take()) {
            (Some(stdout), Some(stdin)) => Ok(join(stdout, stdin)),
            _ => Err(io::Error::other("ssh has no input and output")),
        }
    }

    /// Writes a file on the machine and checks that it arrived whole.
    pub(crate) async fn put(&self, path: &str, bytes: &[u8]) -> Outcome {
        let failed = |e: io::Error| Failure::io(format!("copy {path} to {}", self.name), &e);
        let path_word = quoted(path);
        let line = format!("cat > {path_word} && sha256sum < {path_word}");
        let mut child =
            piped(self.ssh.command(&format!("sh -c {}", quoted(&line)))).spawn().map_err(failed)?;
        let mut stdin = child.stdin.take().ok_or_else(|| failed(io::Error::other("ssh has no input")))?;
        let mut sent = 0;
        for piece in bytes.chunks(PIECE) {
            // The command's own error is better than that of the broken pipe.
            if stdin.write_all(piece).await.is_err() {
                break;
            }
            sent += piece.len();
            output::progress(&format!("{}: copied {} %", self.name, sent * 100 / bytes.len().max(1)));
        }
        drop(stdin);
        output::progress("");
        let digest = swarm_identity::digest::Digest::of(bytes).to_string();
        let arrived = self.result(child).await?;
        match arrived.split_whitespace().next() == digest.strip_prefix("sha256:") {
            true => Ok(()),
            false => Err(Failure::Refused(format!(
                "copy {path} to {}: the file was truncated or corrupted in transit. Try again",
                self.name
            ))),
        }
    }
}

/// Connects the command's input and output with this program.
fn piped(mut command: Command) -> Command {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}
