//! Runs commands on other machines with the user's own `ssh`, its settings and its agent.
//!
//! All commands for a machine share one connection (`ControlMaster`), so `ssh` needs a password or a confirmation only once.

use std::ffi::OsString;
use std::path::Path;
use std::process::Stdio;

use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};

use crate::error::{Failure, Outcome};

/// Variable with the program to use instead of `ssh`, and options for it.
const PROGRAM: &str = "SWARM_SSH";

/// A machine, as `ssh` finds it. Contexts store it for later upgrades.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Destination {
    /// `[USER@]HOST[:PORT]`, or a name of the user's ssh settings.
    pub host: String,
    /// Settings as in `ssh_config`, or options with their `-`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
}

/// A connection to a machine, closed when dropped.
pub struct Ssh {
    words: Vec<OsString>,
    host: String,
    /// Folder of the shared connection's socket.
    folder: tempfile::TempDir,
    /// Command that reads from this program until it ends, also if it is killed. As long as it runs, the connection stays.
    session: Option<Child>,
}

impl Ssh {
    /// Connects. `ssh` talks to the user directly if it needs a password.
    pub async fn connect(to: &Destination) -> Outcome<Ssh> {
        let host = address(&to.host)?;
        let folder = tempfile::tempdir()
            .map_err(|e| Failure::io("create a directory for the ssh control socket", &e))?;
        let mut words = program(std::env::var_os(PROGRAM));
        words.extend(to.options.iter().flat_map(|option| option_words(option)));
        // The user's options come first, and ssh uses the first value of each.
        words.extend(["-o", "ConnectTimeout=15", "-o", "ServerAliveInterval=15"].map(OsString::from));
        let mut ssh = Ssh { words, host, folder, session: None };
        let mut first = ssh.base();
        first.args(["-o", "ControlMaster=yes", "-o", "ControlPersist=10", "--", &ssh.host, "true"]);
        let status = first.stdin(Stdio::null()).stdout(Stdio::null()).status().await;
        match status {
            Ok(status) if status.success() => {
                let mut session = ssh.command("cat > /dev/null");
                session.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
                ssh.session = Some(session.spawn().map_err(|e| Failure::io("start ssh", &e))?);
                Ok(ssh)
            }
            Ok(_) => Err(Failure::Refused(format!(
                "connect to {0} over ssh: it failed as shown above. `ssh {0} true` has to work first; --ssh-option passes \
                 settings such as Port=2222 or IdentityFile=FILE",
                to.host
            ))),
            Err(e) => Err(Failure::Refused(format!(
                "start {}: {e}. Install the OpenSSH client, or specify another program in {PROGRAM}",
                Path::new(&ssh.words[0]).display()
            ))),
        }
    }

    fn base(&self) -> Command {
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]).arg("-o").arg(self.control_path());
        command
    }

    fn control_path(&self) -> OsString {
        let mut option = OsString::from("ControlPath=");
        option.push(self.folder.path().join("s"));
        option
    }

    /// Returns the command that runs `line` in the login shell of the machine.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.base();
        command.args(["-o", "ControlMaster=no", "-o", "BatchMode=yes", "-T", "--", &self.host, line]);
        command
    }

    /// Returns the host name or address to which the user's settings lead.
    pub async fn host_name(&self) -> Option<String> {
        let output = self.base().args(["-G", "--", &self.host]).output().await.ok()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        text.lines().find_map(|line| line.strip_prefix("hostname ")).map(|name| name.trim().to_owned())
    }
}

impl Drop for Ssh {
    fn drop(&mut self) {
        let mut command = std::process::Command::new(&self.words[0]);
        command
            .args(&self.words[1..])
            .arg("-o")
            .arg(self.control_path())
            .args(["-O", "exit", "--", &self.host]);
        // Without this, the connection ends by itself, after the session.
        drop(self.session.take());
        let _ended = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    }
}

/// Returns the program and its options: the words of the variable, or `ssh`.
fn program(variable: Option<OsString>) -> Vec<OsString> {
    let Some(set) = variable.filter(|value| !value.is_empty()) else { return vec!["ssh".into()] };
    match set.to_str() {
        Some(line) if !Path::new(line).exists() => line.split_whitespace().map(OsString::from).collect(),
        _ => vec![set],
    }
}

/// Returns the destination for `ssh`, which takes a port only in a URL.
fn address(host: &str) -> Outcome<String> {
    let host = host.trim();
    if host.is_empty() || host.starts_with('-') || host.chars().any(char::is_whitespace) {
        return Err(Failure::Usage(format!("invalid SSH destination `{host}`: expected [USER@]HOST[:PORT]")));
    }
    let with_port = host
        .rsplit_once(':')
        .filter(|(name, port)| (!name.contains(':') || name.ends_with(']')) && port.parse::<u16>().is_ok());
    let is_url = host.starts_with("ssh://");
    Ok(if with_port.is_some() && !is_url { format!("ssh://{host}") } else { host.to_owned() })
}

/// Returns the arguments for an option: `Port=2222` as `-o Port=2222`, others as they are.
fn option_words(option: &str) -> Vec<OsString> {
    match option.starts_with('-') {
        true => vec![option.into()],
        false => vec!["-o".into(), option.into()],
    }
}

/// Quotes a word for a shell.
pub fn quoted(word: &str) -> String {
    shell_words::quote(word).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destinations() {
        for (typed, passed) in [
            ("host1", "host1"),
            ("root@10.0.0.1", "root@10.0.0.1"),
            ("root@host1:2222", "ssh://root@host1:2222"),
            ("ssh://host1:22", "ssh://host1:22"),
            ("me@fe80::1", "me@fe80::1"),
            ("me@[fe80::1]:22", "ssh://me@[fe80::1]:22"),
            (" host1\r\n", "host1"),
        ] {
            assert_eq!(address(typed).unwrap(), passed);
        }
        for bad in ["", "-oProxyCommand=x", "a b"] {
            assert!(address(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn programs_and_options() {
        assert_eq!(program(None), ["ssh"]);
        assert_eq!(program(Some("/nowhere/ssh -F my.conf".into())), ["/nowhere/ssh", "-F", "my.conf"]);
        assert_eq!(option_words("Port=2222"), ["-o", "Port=2222"]);
        assert_eq!(option_words("-4"), ["-4"]);
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
