//! Makes every cargo command of the dev profile, so that none of them compiles a library a second time.
//!
//! Two things make cargo compile a dependency again. Other packages select other features, so each command has
//! `--workspace`. Other targets change how the libraries of macros are compiled (see `xtask/Cargo.toml`), so tests are
//! selected when they run, and not with the arguments of `cargo test`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::program::{self, SWARM};

/// Returns a cargo command, such as `nextest run`, for all packages.
pub fn cargo(subcommand: &str) -> Command {
    let mut command = program::cargo_command();
    command.args(subcommand.split(' ')).arg("--workspace");
    command
}

/// Returns the command that builds these targets. `xtask` is always one of them, because of its dependencies.
pub fn build(targets: &[&str]) -> Command {
    let mut command = cargo("build");
    command.args(["--bin", "xtask"]).args(targets);
    command
}

/// Returns the command that builds the binaries of the demo.
pub fn build_swarm() -> Command {
    build(&SWARM.iter().flat_map(|name| ["--bin", name]).collect::<Vec<_>>())
}

/// Returns the command that builds the tests and the binaries that they start, without examples and benchmarks.
pub fn build_tests() -> Command {
    let mut command = build_swarm();
    command.args(["--bin", "swarm-multicall", "--tests"]);
    command
}

/// Returns the arguments that select the test binaries in which every test needs root. They have `test = false`, so that plain
/// `cargo test` leaves them out; cargo ignores their names in a command with `--tests`.
pub fn privileged_targets() -> Vec<&'static str> {
    let tests = PRIVILEGED.iter().flat_map(|name| ["--test", name]);
    ["--bin", "xtask"].into_iter().chain(tests).collect()
}

const PRIVILEGED: [&str; 5] = ["hosts", "kernel", "plane", "runtime", "wireguard"];

pub fn build_privileged_tests() -> Command {
    let mut command = cargo("build");
    command.args(privileged_targets());
    command
}

/// Builds the tests of all rings that run on this machine itself.
pub fn build_all_tests() -> Result<Vec<TestBinary>> {
    let mut binaries = test_binaries(build_tests())?;
    binaries.extend(test_binaries(build_privileged_tests())?);
    Ok(binaries)
}

/// Builds the tests of the simulator and the stack model with full optimization, in a directory of their own.
pub fn build_simulation() -> Result<Vec<TestBinary>> {
    let mut command = program::cargo_command();
    command.args(["build", "--profile", "simulation", "-p", "swarm-tests-sim", "--test", "sim"]);
    test_binaries(command)
}

/// A compiled test binary.
pub struct TestBinary {
    /// The name of its target. That of a library has underscores: `swarm_manager_core`.
    pub name: String,
    pub path: PathBuf,
    /// False for the unit tests of a library or a binary.
    pub is_integration: bool,
    /// False for one that plain `cargo test` leaves out.
    pub is_default: bool,
    package_dir: PathBuf,
}

impl TestBinary {
    /// Reads a line of `cargo --message-format json`. Returns `None` unless it describes a test binary.
    fn parse(line: &str) -> Option<TestBinary> {
        let message: Value = serde_json::from_str(line).ok()?;
        message["profile"]["test"].as_bool().filter(|is_test| *is_test)?;
        Some(TestBinary {
            name: message["target"]["name"].as_str()?.to_owned(),
            path: message["executable"].as_str()?.into(),
            is_integration: message["target"]["kind"][0] == "test",
            is_default: message["target"]["test"] == true,
            package_dir: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
        })
    }

    /// Returns a command that runs the tests in the directory of their package, as `cargo test` does.
    pub fn command(&self) -> Command {
        let mut command = program::for_cargo(Command::new(&self.path));
        command.current_dir(&self.package_dir).env("CARGO_MANIFEST_DIR", &self.package_dir);
        command
    }
}

/// Runs a command from [`build`], and returns the test binaries among its targets, sorted by name.
pub fn test_binaries(mut build: Command) -> Result<Vec<TestBinary>> {
    build.args(["--message-format", "json-render-diagnostics"]).stderr(Stdio::inherit());
    let built = build.output().context("run cargo")?;
    ensure!(built.status.success(), "`{}` failed: {}", program::line(&build), built.status);
    let mut binaries: Vec<_> =
        String::from_utf8_lossy(&built.stdout).lines().filter_map(TestBinary::parse).collect();
    binaries.sort_by(|a, b| (&a.name, &a.path).cmp(&(&b.name, &b.path)));
    Ok(binaries)
}

/// Returns the binaries with this name. Fails if there is none, which means that a target was renamed.
pub fn named<'a>(binaries: &'a [TestBinary], name: &str) -> Result<Vec<&'a TestBinary>> {
    let found: Vec<_> = binaries.iter().filter(|binary| binary.name == name).collect();
    ensure!(!found.is_empty(), "cargo built no test binary `{name}`");
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_test_binaries_are_read_from_the_messages_of_cargo() {
        let artifact = |name: &str, kind: &str, is_test: bool, executable: Option<&str>| {
            let message = serde_json::json!({
                "manifest_path": "/r/ctl/Cargo.toml",
                "target": { "name": name, "kind": [kind] },
                "profile": { "test": is_test },
                "executable": executable,
            });
            message.to_string()
        };
        let lines = [
            artifact("swarm_ctl", "lib", false, None),
            artifact("swarm_ctl", "lib", true, Some("/t/deps/swarm_ctl-1")),
            artifact("swarmctl", "bin", false, Some("/t/swarmctl")),
            artifact("ctl", "test", true, Some("/t/deps/ctl-2")),
            r#"{"reason":"build-finished","success":true}"#.to_owned(),
        ];
        let binaries: Vec<_> = lines.iter().filter_map(|line| TestBinary::parse(line)).collect();
        let kinds: Vec<_> = binaries.iter().map(|one| (one.name.as_str(), one.is_integration)).collect();
        assert_eq!(kinds, [("swarm_ctl", false), ("ctl", true)]);
        let command = named(&binaries, "ctl").unwrap()[0].command();
        assert_eq!(command.get_program(), "/t/deps/ctl-2");
        assert_eq!(command.get_current_dir(), Some(Path::new("/r/ctl")));
        assert!(named(&binaries, "swarmctl").is_err());
    }
}
