//! The comparison of Docker's API with a running Docker swarm.

use std::process::Command;

use anyhow::{Context, Result};

use super::{Verdict, long_form};
use crate::{package, program, workspace};

/// Beginning of the output of `dockerd --version` for the release whose API swarmd implements.
const VERSION: &str = "Docker version 28.";

pub(super) fn conformance() -> Result<Verdict> {
    let remedy = "put the directory with dockerd 28, containerd and runc first in PATH";
    let Some(dockerd) = package::find("dockerd") else {
        return Ok(Verdict::Skipped(format!("dockerd is not installed: {remedy}")));
    };
    let version = Command::new(&dockerd).arg("--version").output().context("run dockerd")?.stdout;
    let version = String::from_utf8_lossy(&version);
    if !version.starts_with(VERSION) {
        return Ok(Verdict::Skipped(format!("{} is {}: {remedy}", dockerd.display(), version.trim())));
    }
    program::show(&mut workspace::build(&["--bin", "bench"]))?;
    long_form("hosts", &["_of_a_running_docker"], &[])
}
