//! Installs Debian packages without starting or enabling their services.

use std::collections::BTreeSet;
use std::io::{IsTerminal, Write};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::program;

const INSTALL: [&str; 2] = ["install", "--no-install-recommends"];
/// Longest wait for another apt, such as the unattended upgrade of a server that has just booted.
const LOCK_PATIENCE: Duration = Duration::from_secs(30 * 60);
const LOCK_RETRY: Duration = Duration::from_secs(1);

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
        run_unlocked(&mut command, print_wait)
    };
    install().or_else(|_| {
        update()?;
        install()
    })
}

/// Updates the lists of packages.
pub fn update() -> Result<()> {
    run_unlocked(Command::new("apt-get").args(["update", "-qq"]), print_wait)
}

fn print_wait(holder: &str) {
    println!("waiting for another package manager: {holder}");
}

/// Repeats a command of apt while another one has a lock. Calls `on_wait` with apt's message before the first wait.
///
/// The option `DPkg::Lock::Timeout` covers neither the lock of the lists nor that of the downloads.
fn run_unlocked(command: &mut Command, on_wait: impl FnOnce(&str)) -> Result<()> {
    // apt reports a lock only in its message.
    command.env("LC_ALL", "C").stdout(Stdio::inherit());
    let line = program::line(command);
    let deadline = Instant::now() + LOCK_PATIENCE;
    let mut on_wait = Some(on_wait);
    loop {
        let output = command.output().with_context(|| format!("run `{line}`"))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            eprint!("{errors}");
            return Ok(());
        }
        let lock = errors.lines().find(|error| error.starts_with("E: Could not get lock"));
        let Some(lock) = lock.filter(|_| Instant::now() < deadline) else {
            bail!("`{line}` failed: {}", errors.trim());
        };
        if let Some(on_wait) = on_wait.take() {
            on_wait(lock.trim_start_matches("E: "));
        }
        std::thread::sleep(LOCK_RETRY);
    }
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
    use std::fs;
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    #[ignore = "needs apt-get, python3"]
    fn a_command_waits_for_the_lock_and_reports_other_errors() {
        let root = std::env::temp_dir().join(format!("xtask-apt-{}", std::process::id()));
        for folder in ["etc/apt/apt.conf.d", "etc/apt/sources.list.d", "var/lib/apt/lists", "var/cache/apt"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        fs::write(root.join("apt.conf"), format!("Dir \"{}\";\n", root.display())).unwrap();
        let apt = |word: &str| {
            let mut command = Command::new("apt-get");
            command.env("APT_CONFIG", root.join("apt.conf")).args([word, "-qq"]);
            command
        };
        let hold = "import fcntl, sys; lock = open(sys.argv[1], 'w'); fcntl.lockf(lock, fcntl.LOCK_EX); \
                    print(flush=True); sys.stdin.read()";
        let mut holder = Command::new("python3");
        holder.args(["-c", hold]).arg(root.join("var/lib/apt/lists/lock"));
        let mut holder = holder.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        BufReader::new(holder.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();

        let mut message = String::new();
        let updated = run_unlocked(&mut apt("update"), |text| {
            text.clone_into(&mut message);
            drop(holder.stdin.take());
        });
        let refused = run_unlocked(&mut apt("no-such-word"), |text| panic!("waited for {text}"));
        holder.wait().unwrap();
        fs::remove_dir_all(&root).unwrap();
        updated.unwrap();
        assert!(message.contains("var/lib/apt/lists/lock"), "{message}");
        assert!(refused.unwrap_err().to_string().contains("Invalid operation"));
    }

    #[test]
    fn only_a_yes_installs() {
        assert!(["y\n", "Yes\r\n", " Y "].into_iter().all(is_yes));
        assert!(!["", "\n", "n\n", "yes, but"].into_iter().any(is_yes));
    }
}
