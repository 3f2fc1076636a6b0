//! Installs Debian packages without starting or enabling their services.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::program;

const INSTALL: [&str; 2] = ["install", "--no-install-recommends"];

/// Installs packages. On a terminal, the user has to agree first.
pub fn install(packages: &[&str]) -> Result<()> {
    let list = packages.join(" ");
    if std::io::stdin().is_terminal() {
        let plan = Command::new("apt-get").args(INSTALL).arg("--simulate").args(packages).output()?;
        for removal in
            String::from_utf8_lossy(&plan.stdout).lines().filter_map(|line| line.strip_prefix("Remv "))
        {
            println!("  apt-get would remove {removal}");
        }
        print!("Install them with apt-get? No service is started or enabled. [y/N] ");
        std::io::stdout().flush()?;
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer)?;
        ensure!(is_yes(&answer), "declined to install {list}");
    }
    println!("installing: apt-get install {list}");
    let before = unit_files(&[])?;
    let result = run_apt(packages);
    // Also after a failure, which may have installed some of the packages.
    let enabled = unit_files(&["--state=enabled"])?;
    let added: Vec<_> = enabled.difference(&before).collect();
    if !added.is_empty() {
        let mut disable = Command::new("systemctl");
        program::show(disable.args(["disable", "--quiet"]).args(added))
            .context("disable the services of the installed packages")?;
    }
    result
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

fn run_apt(packages: &[&str]) -> Result<()> {
    let install = || {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        // With these, `systemctl`, `invoke-rc.d` and needrestart start nothing. Unlike a `policy-rc.d`, variables cannot be
        // left behind.
        command.envs([("SYSTEMD_OFFLINE", "1"), ("RUNLEVEL", "1"), ("NEEDRESTART_SUSPEND", "1")]);
        command.args(INSTALL).args(["-qq", "-y"]).args(packages);
        program::show(&mut command)
    };
    install().or_else(|_| {
        program::show(Command::new("apt-get").args(["update", "-qq"]))?;
        install()
    })
}

/// Returns the names of systemd's unit files. Units are compared because their names differ from those of the packages,
/// and because dependencies bring their own.
fn unit_files(filter: &[&str]) -> Result<BTreeSet<String>> {
    if super::find("systemctl").is_none() {
        return Ok(BTreeSet::new());
    }
    let mut list = Command::new("systemctl");
    let output = list.args(["list-unit-files", "--no-legend", "--root=/"]).args(filter).output();
    // The exit code is 1 if no unit matches.
    let output = output.context("list the units of systemd")?.stdout;
    let names = String::from_utf8_lossy(&output);
    Ok(names.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_yes_installs() {
        assert!(["y\n", "Yes\r\n", " Y "].into_iter().all(is_yes));
        assert!(!["", "\n", "n\n", "yes, but"].into_iter().any(is_yes));
    }
}
