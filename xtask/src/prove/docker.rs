//! The long forms that need Docker.

use std::process::Command;

use anyhow::{Context, Result};

use super::{Verdict, long_form};
use crate::rings::environment;
use crate::{package, program, workspace};

/// Beginning of the output of `dockerd --version` for the release whose API swarmd implements.
const VERSION: &str = "Docker version 28.";

pub(super) fn conformance() -> Result<Verdict> {
    if let Some(reason) = missing_dockerd()? {
        return Ok(Verdict::Skipped(reason));
    }
    program::show(&mut workspace::build(&["--bin", "bench"]))?;
    long_form("hosts", &["_of_a_running_docker"], &[])
}

pub(super) fn adopt() -> Result<Verdict> {
    if let Some(reason) = missing_dockerd()? {
        return Ok(Verdict::Skipped(reason));
    }
    let mut versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    if !versions.any(|version| version.path().join("bin/postgres").exists()) {
        return Ok(Verdict::Skipped("Postgres is not installed: apt-get install postgresql".into()));
    }
    long_form("hosts", &["adopt::stacks_move"], &[])
}

pub(super) fn values() -> Result<Verdict> {
    if let Err(missing) = environment::DOCKER_CLIENTS.install() {
        return Ok(Verdict::Skipped(missing.to_string()));
    }
    let paths = environment::variables();
    let variables: Vec<_> = paths.iter().filter_map(|(name, path)| Some((*name, path.to_str()?))).collect();
    long_form("stack", &["values::"], &variables)
}

/// Returns why the `dockerd` in PATH cannot be used.
fn missing_dockerd() -> Result<Option<String>> {
    let remedy = "put the directory with dockerd 28, containerd and runc first in PATH";
    let Some(dockerd) = package::find("dockerd") else {
        return Ok(Some(format!("dockerd is not installed: {remedy}")));
    };
    let version = Command::new(&dockerd).arg("--version").output().context("run dockerd")?.stdout;
    let version = String::from_utf8_lossy(&version);
    Ok((!version.starts_with(VERSION))
        .then(|| format!("{} is {}: {remedy}", dockerd.display(), version.trim())))
}
