//! Runs cargo and the programs that it built.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// The root of the repository. Uses the path that `cargo xtask` passes at run time, because the checkout may have been
/// moved since this program was built.
pub fn repository() -> PathBuf {
    let built = || env!("CARGO_MANIFEST_DIR").into();
    let here = std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(built, PathBuf::from);
    here.parent().expect("xtask is a folder of the repository").to_owned()
}

/// The output directory of a build profile. This program itself is in `TARGET/debug`.
pub fn built(profile: &str) -> Result<PathBuf> {
    let own = std::env::current_exe().context("find the target directory")?;
    let target = own.ancestors().nth(2).context("find the target directory")?;
    Ok(target.join(profile))
}

pub fn cargo(args: &[&str]) -> Result<()> {
    show(cargo_command().args(args))
}

pub fn cargo_command() -> Command {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    for_cargo(Command::new(cargo))
}

/// Sets the environment of a command that runs cargo.
pub fn for_cargo(command: Command) -> Command {
    with_build(without_own_package(command))
}

/// Sets the variable by which programs name their build: the commit and its time.
fn with_build(mut command: Command) -> Command {
    static BUILD: OnceLock<Option<String>> = OnceLock::new();
    if std::env::var_os("SWARM_BUILD").is_none()
        && let Some(build) = BUILD.get_or_init(build)
    {
        command.env("SWARM_BUILD", build);
    }
    command
}

/// Returns for example `63b6b7202 2026-12-24T04:31Z`, or `None` outside of a repository. A commit with changes is `-dirty`.
fn build() -> Option<String> {
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        output(git.current_dir(repository()).env("TZ", "UTC").args(words), Duration::from_secs(20)).ok()
    };
    let time = git(&["log", "-1", "--format=%cd", "--date=format-local:%Y-%m-%dT%H:%MZ"])?;
    let commit = git(&["describe", "--always", "--dirty", "--abbrev=9", "--exclude=*"])?;
    Some(format!("{} {}", commit.trim(), time.trim()))
}

/// Removes cargo's variables about the xtask package from the environment of a command that runs cargo. Build scripts
/// of dependencies (ring's) read variables of the same names and run again when these change. If passed on, half of the
/// workspace would compile again after each `cargo build` typed by hand.
fn without_own_package(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// The programs that run on the nodes of a swarm, and its command line client.
pub const SWARM: &[&str] = &["swarmd", "swarmd-shim", "swarmctl"];

/// Runs a command whose output goes directly to the terminal. Fails if the command fails.
pub fn show(command: &mut Command) -> Result<()> {
    let line = line(command);
    let status = command.status().with_context(|| format!("run `{line}`"))?;
    if !status.success() {
        bail!("`{line}` failed: {status}");
    }
    Ok(())
}

/// Runs a command to its end and returns its output. Kills it after `limit`.
pub fn output(command: &mut Command, limit: Duration) -> Result<String> {
    let line = line(command);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("run `{line}`"))?;
    let end = Instant::now() + limit;
    // the output of these commands fits into a pipe's buffer (64 KiB), so waiting before reading is safe
    while child.try_wait()?.is_none() {
        if Instant::now() >= end {
            child.kill()?;
            child.wait()?;
            bail!("`{line}`: no answer in {limit:?}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let output = child.wait_with_output()?;
    if !output.status.success() {
        bail!("`{line}`: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns a command as text, for messages.
pub fn line(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or(command.get_program());
    let words = std::iter::once(program).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}
