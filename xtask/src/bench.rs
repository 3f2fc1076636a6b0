//! `bench`: builds the programs in release mode, as they ship, and measures them.

use std::process::Command;

use anyhow::Result;

use crate::program::{built, cargo, show};
use crate::{package, web};

pub fn run(words: &[&str]) -> Result<()> {
    package::install(package::BUILD)?;
    package::install(package::DEMO)?;
    package::install(package::BENCH)?;
    if web::has_node() {
        web::install()?;
    }
    // In separate calls, the crates would get different features, and most would be built twice.
    let packages = ["swarm-node", "swarm-worker-shim", "swarm-ctl", "swarm-tests-bench"];
    let mut build = vec!["build", "--release"];
    build.extend(packages.iter().flat_map(|package| ["-p", package]));
    cargo(&build)?;
    cargo(&["build", "--release", "-p", "swarm-manager-core", "--example", "schedule_bench"])?;
    let names = ["-p", "swarm-worker-network-dns", "--features", "testing", "--example", "dns_bench"];
    cargo(&[["build", "--release"].as_slice(), &names].concat())?;
    let programs = built("release")?;
    show(Command::new(programs.join("bench")).args(words).env("SWARM_BIN_DIR", &programs))
}
