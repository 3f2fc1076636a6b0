//! The flags of `exec`.

use swarm_ctl_base::error::Outcome;

use super::{Exec, variables};
use crate::detach_keys::DetachKeys;

/// Flags of `exec`, for tasks and containers.
#[derive(Debug, clap::Args)]
pub struct ExecFlags {
    /// Attach standard input
    #[arg(short, long)]
    interactive: bool,
    /// Allocate a pseudo-TTY
    #[arg(short, long)]
    tty: bool,
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    /// Set an environment variable; without a value, it is taken from the local environment
    #[arg(short, long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Read environment variables from a file
    #[arg(long, value_name = "FILE")]
    env_file: Vec<String>,
    /// Run the command as this user: name or UID, optionally with a group
    #[arg(short, long, value_name = "USER[:GROUP]", default_value = "", hide_default_value = true)]
    user: String,
    /// Working directory for the command
    #[arg(short, long, value_name = "PATH", default_value = "", hide_default_value = true)]
    workdir: String,
    /// Run the command with all capabilities
    #[arg(long)]
    privileged: bool,
    /// Key sequence for detaching from the container
    #[arg(long, value_name = "KEYS", default_value = "ctrl-p,ctrl-q", value_parser = DetachKeys::parse)]
    detach_keys: DetachKeys,
}

impl ExecFlags {
    /// Returns the settings with a program and its arguments.
    pub fn with(self, command: Vec<String>) -> Outcome<Exec> {
        Ok(Exec {
            command,
            env: variables(&self.env_file, &self.env)?,
            user: self.user,
            dir: self.workdir,
            is_privileged: self.privileged,
            is_interactive: self.interactive,
            has_terminal: self.tty,
            is_detached: self.detach,
            detach_keys: self.detach_keys,
            image: String::new(),
        })
    }
}
