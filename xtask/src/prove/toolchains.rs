//! Compiles the binaries with the oldest supported Rust, and for arm64, as the README promises. Each needs a toolchain,
//! whose directory a variable names. `.ci/toolchains` finds or installs both.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::Verdict;
use crate::{package, program};

pub(super) fn oldest() -> Result<Verdict> {
    with_toolchain("SWARM_OLDEST_RUST", |toolchain| {
        let oldest = env!("CARGO_PKG_RUST_VERSION");
        let mut rustc = Command::new(toolchain.join("bin/rustc"));
        let version = program::output(rustc.arg("-V"), Duration::from_secs(60))?;
        ensure!(
            version.starts_with(&format!("rustc {oldest}.")),
            "SWARM_OLDEST_RUST is not Rust {oldest}: {version}"
        );
        check(toolchain, "oldest-rust", &[])
    })
}

pub(super) fn arm64() -> Result<Verdict> {
    with_toolchain("SWARM_ARM64_RUST", |toolchain| {
        package::install(package::ARM64)?;
        // This checks the architecture, for which an older toolchain will do.
        check(toolchain, "arm64", &["--target", "aarch64-unknown-linux-gnu", "--ignore-rust-version"])
    })
}

fn with_toolchain(variable: &str, run: impl FnOnce(&Path) -> Result<()>) -> Result<Verdict> {
    let Some(toolchain) = std::env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
    else {
        return Ok(Verdict::Skipped(format!("{variable} is not set: set it, or run `.ci/toolchains`")));
    };
    package::install(package::BUILD)?;
    run(&toolchain).map(|()| Verdict::Passed)
}

/// Runs `cargo check` on all that a user compiles, in a target directory of its own.
fn check(toolchain: &Path, name: &str, args: &[&str]) -> Result<()> {
    let mut command = program::for_cargo(Command::new(toolchain.join("bin/cargo")));
    command.env("RUSTC", toolchain.join("bin/rustc")).env("CARGO_TARGET_DIR", program::built(name)?);
    command.args(["check", "--locked", "--quiet", "--workspace", "--exclude", "swarm-tests*"]);
    program::show(command.args(args)).with_context(|| format!("compile with {}", toolchain.display()))
}
