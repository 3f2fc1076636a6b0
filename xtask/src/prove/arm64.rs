//! Proofs for arm64. Both need Rust's standard library for it, or programs that were built elsewhere.

use std::process::Command;

use anyhow::Result;

use super::testbed::Testbed;
use super::{Options, Verdict};
use crate::architecture::Architecture;
use crate::machine::system::System;
use crate::{dist, package, program};

const NO_TARGET: &str =
    "Rust has no standard library for arm64 here: run `rustup target add aarch64-unknown-linux-gnu`";

/// Runs `cargo check` on all that a user compiles.
pub(super) fn compile() -> Result<Verdict> {
    if !dist::can_build(Architecture::Arm64) {
        return Ok(Verdict::Skipped(NO_TARGET.into()));
    }
    package::install(package::BUILD)?;
    package::install(package::ARM64)?;
    let mut command = program::for_cargo(Command::new("cargo"));
    command.args(["check", "--locked", "--quiet", "--workspace", "--exclude", "swarm-tests*"]);
    program::show(command.args(["--target", "aarch64-unknown-linux-gnu"]))?;
    Ok(Verdict::Passed)
}

pub(super) fn boot(options: &Options, name: &'static str) -> Result<Verdict> {
    let architecture = Architecture::Arm64;
    let programs = match &options.arm64_programs {
        Some(programs) => programs.clone(),
        None if Architecture::HOST == architecture => options.programs()?,
        None if dist::can_build(architecture) => dist::build("release", architecture)?,
        None => return Ok(Verdict::Skipped(format!("{NO_TARGET}, or use --arm64-programs"))),
    };
    Testbed::new(name, &programs, architecture, options.keeps_failed)?.run(|bed| {
        let [machine] = bed.boot([System { architecture, has_own_time: true, ..System::DEBIAN_12 }])?;
        bed.install(&machine)?;
        bed.self_test(&machine)
    })?;
    Ok(Verdict::Passed)
}
