//! `web`: bundles the page of `swarmctl ui`. The bundle is committed, so only this command, `check` and the browser tests need Node.js.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::program;

const PAGE: &str = "web/page";
/// Major version.
const OLDEST_NODE: u32 = 26;

pub fn has_node() -> bool {
    let version = program::output(Command::new("node").arg("--version"), Duration::from_secs(20));
    version.is_ok_and(|version| is_supported(&version))
}

fn is_supported(version: &str) -> bool {
    let Some((major, _)) = version.trim_start_matches('v').split_once('.') else { return false };
    major.parse::<u32>().is_ok_and(|major| major >= OLDEST_NODE)
}

/// Returns the name of the need, for messages.
pub fn node() -> String {
    format!("Node.js {OLDEST_NODE} or later")
}

fn npm(args: &[&str]) -> Result<()> {
    program::show(Command::new("npm").args(args).current_dir(PAGE))
}

/// Installs the packages of the lock file, unless they are there.
pub fn install() -> Result<()> {
    ensure!(has_node(), "the web interface is built with {}", node());
    let wanted = std::fs::read(format!("{PAGE}/package-lock.json")).context("read package-lock.json")?;
    let installed = format!("{PAGE}/node_modules/.installed.json");
    if std::fs::read(&installed).is_ok_and(|lock| lock == wanted) {
        return Ok(());
    }
    npm(&["ci", "--loglevel", "error"])?;
    std::fs::write(installed, wanted).context("record the installed packages")
}

pub fn build() -> Result<()> {
    install()?;
    npm(&["run", "--silent", "format"])?;
    npm(&["run", "--silent", "build"])
}

/// Runs the type checker, the linter and the formatter, and compares the bundle with its sources. Without Node.js, returns a note.
pub fn check() -> Result<String> {
    if !has_node() {
        return Ok(format!("; the web interface was not checked ({})", node()));
    }
    install()?;
    npm(&["run", "--silent", "check"])?;
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_of_node_are_compared_as_numbers() {
        let versions = ["v8.17.0\n", "v24.30.0\n", "v26.0.0\n", "v100.1.0\n", ""];
        assert_eq!(versions.map(is_supported), [false, false, true, true, false]);
    }
}
