//! What all commands do differently when `swarmctl` is called as `docker`, by a link of that name.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Release of Docker whose commands and API these are. Plugins and scripts compare it.
pub const VERSION: &str = "28.2.0+swarmd";

/// Name of the link, and of the group of commands.
pub const DOCKER: &str = "docker";

/// Commands that Docker has below `swarm`.
pub const SWARM: [&str; 8] = ["ca", "init", "join", "join-token", "leave", "unlock", "unlock-key", "update"];

/// Commands that have the same meaning in Docker. Others are left with `swarmctl` before them.
pub const SAME: [&str; 41] = [
    "attach",
    "build",
    "commit",
    "compose",
    "config",
    "container",
    "context",
    "cp",
    "create",
    "diff",
    "events",
    "exec",
    "export",
    "history",
    "images",
    "import",
    "info",
    "inspect",
    "kill",
    "load",
    "login",
    "logout",
    "logs",
    "node",
    "pause",
    "port",
    "pull",
    "push",
    "rename",
    "restart",
    "rm",
    "rmi",
    "run",
    "save",
    "search",
    "secret",
    "service",
    "stack",
    "start",
    "stop",
    "tag",
];

/// Settings of a program that was called as `docker`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Called {
    /// Files with the authority, the certificate and the key for `tcp://`.
    pub certificate: Vec<PathBuf>,
}

/// True if the program was called as `docker`.
pub fn is_docker(words: &[OsString]) -> bool {
    words.first().is_some_and(|program| Path::new(program).file_name().is_some_and(|name| name == DOCKER))
}

/// Returns a text about `swarmctl` with the commands of `docker` instead, as far as that has them.
pub fn renamed(text: &str) -> String {
    let mut parts = text.split("swarmctl ");
    let mut renamed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_lowercase() && c != '-').unwrap_or(part.len());
        renamed += match &part[..end] {
            DOCKER => "",
            word if SWARM.contains(&word) => "docker swarm ",
            word if SAME.contains(&word) => "docker ",
            _ => "swarmctl ",
        };
        renamed += part;
    }
    renamed
}
