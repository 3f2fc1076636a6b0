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
    cargo(&["build", "--release", "-p", "swarm-node", "-p", "swarm-worker-shim", "-p", "swarm-ctl"])?;
    cargo(&["build", "--release", "-p", "swarm-manager-core", "--example", "schedule_bench"])?;
    let names = ["-p", "swarm-worker-network-dns", "--features", "testing", "--example", "dns_bench"];
    cargo(&[["build", "--release"].as_slice(), &names].concat())?;
    cargo(&["build", "--release", "-p", "swarm-tests-bench", "--bin", "bench"])?;
    let programs = built("release")?;
    show(Command::new(programs.join("bench")).args(words).env("SWARM_BIN_DIR", &programs))
}
