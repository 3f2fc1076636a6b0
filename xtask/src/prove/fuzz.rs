//! Runs the fuzz targets of `tests/fuzz` with libFuzzer, each in a sandbox.
//!
//! A fault in the code under test may delete any file that the process can reach. So a target runs without privileges, has
//! no network, and can write only to its own directory and to a small tmpfs.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Proof, Verdict};
use crate::{package, privileges, program};

pub(super) const PROOFS: &[Proof] = &[
    Proof {
        name: "fuzz/layer",
        about: "names and links in a layer",
        run: |_, name| run(name, "worker/image/src/tar_reader"),
    },
    Proof {
        name: "fuzz/archive",
        about: "tar archives: layers, images and build contexts",
        run: |_, name| run(name, "worker/image/src/tar_reader"),
    },
    Proof {
        name: "fuzz/dns",
        about: "DNS queries of tasks, and responses of resolvers",
        run: |_, name| run(name, "worker/network/dns/src"),
    },
    Proof {
        name: "fuzz/proxy_protocol",
        about: "headers of the PROXY protocol",
        run: |_, name| run(name, "worker/network/https/src/proxy_protocol.rs"),
    },
    Proof {
        name: "fuzz/dockerfile",
        about: "Dockerfiles",
        run: |_, name| run(name, "worker/build/src/dockerfile"),
    },
    Proof { name: "fuzz/stack", about: "stack files", run: |_, name| run(name, "stack/src") },
    Proof {
        name: "fuzz/env_file",
        about: "files with variables",
        run: |_, name| run(name, "stack/src/interpolate.rs"),
    },
    Proof { name: "fuzz/template", about: "templates", run: |_, name| run(name, "types/src/template") },
    Proof {
        name: "fuzz/traefik",
        about: "Traefik's rules and labels",
        run: |_, name| run(name, "manager/traefik/src"),
    },
    Proof { name: "fuzz/cron", about: "schedules", run: |_, name| run(name, "types/src/time/schedule") },
    Proof {
        name: "fuzz/sftp",
        about: "replies of SFTP servers",
        run: |_, name| run(name, "worker/repository/src/sftp"),
    },
    Proof {
        name: "fuzz/raft_log",
        about: "records and damaged files of the Raft log",
        run: |_, name| run(name, "manager/raft/src/log"),
    },
];

/// Time of each target, unless `SWARM_FUZZ_SECONDS` is set.
const SECONDS: &str = "180";

/// Options of `bwrap`. `/scratch` has 64 MiB.
const SANDBOX: &str = "--unshare-net --unshare-pid --unshare-ipc --die-with-parent --proc /proc --dev /dev \
    --ro-bind /usr /usr --ro-bind /lib /lib --ro-bind-try /lib64 /lib64 --perms 0777 --size 67108864 --tmpfs /scratch";
const UNPRIVILEGED: &str = "setpriv --reuid=65534 --regid=65534 --clear-groups";
/// As root of a user namespace, the target may set the owners and modes of its own files. An allocation that takes it past
/// 512 MiB aborts it, and an input may take 5 s.
const FUZZER: &str = "unshare --map-root-user prlimit --data=536870912 --core=0 /target /fuzz/corpus \
    -artifact_prefix=/fuzz/findings/ -dict=/fuzz/dictionary -max_len=4096 -timeout=5 -print_final_stats=1";

/// `sources`: a file or directory whose string literals are the keywords of the format.
fn run(name: &str, sources: &str) -> Result<Verdict> {
    if program::cargo_command()
        .args(["fuzz", "--version"])
        .output()
        .is_ok_and(|cargo| !cargo.status.success())
    {
        return Ok(Verdict::Skipped("run `cargo install --locked cargo-fuzz`".into()));
    }
    package::install(&[package::BUILD, package::FUZZ].concat())?;
    let (target, all) = (name.trim_start_matches("fuzz/"), program::built("fuzz")?);
    build(target, &all.join("build"))?;
    let dir = all.join(target);
    for part in ["corpus", "findings"].map(|part| dir.join(part)) {
        fs::create_dir_all(&part).and_then(|()| fs::set_permissions(&part, Permissions::from_mode(0o777)))?;
    }
    fs::write(dir.join("dictionary"), dictionary(sources)?)?;
    let binary = all.join("build").join(triple()).join("debug").join(target);
    let mut command = Command::new("bwrap");
    command
        .args(SANDBOX.split(' '))
        .arg("--ro-bind")
        .arg(binary)
        .arg("/target")
        .arg("--bind")
        .arg(&dir)
        .arg("/fuzz");
    if privileges::is_root() {
        command.args(UNPRIVILEGED.split(' '));
    }
    let seconds = std::env::var("SWARM_FUZZ_SECONDS").unwrap_or_else(|_| SECONDS.into());
    // Earlier findings are run first, so one that is not fixed fails again.
    command.args(FUZZER.split(' ')).arg("/fuzz/findings").arg(format!("-max_total_time={seconds}"));
    let log = dir.join("log");
    let status = command.stderr(File::create(&log)?).status().context("run `bwrap`")?;
    let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
    let executions = output.lines().find_map(|line| line.strip_prefix("stat::number_of_executed_units:"));
    println!("{} executions; log: {}", executions.unwrap_or("0").trim(), log.display());
    let rest: Vec<&str> = output.lines().filter(|line| !line.starts_with(['#', '"'])).collect();
    ensure!(status.success(), "see {}\n{}", dir.display(), rest.join("\n"));
    Ok(Verdict::Passed)
}

fn triple() -> String {
    format!("{}-unknown-linux-gnu", std::env::consts::ARCH)
}

/// Sanitizers need a nightly compiler, and the parsers have no unsafe code.
fn build(target: &str, dir: &Path) -> Result<()> {
    let repository = program::repository();
    fs::copy(repository.join("Cargo.lock"), repository.join("tests/fuzz/Cargo.lock"))
        .context("copy Cargo.lock")?;
    let mut command = program::cargo_command();
    command.args([
        "fuzz",
        "build",
        "--fuzz-dir",
        "tests/fuzz",
        "--dev",
        "--sanitizer",
        "none",
        "--target",
        &triple(),
    ]);
    program::show(command.arg("--target-dir").arg(dir).arg(target))
}

/// Returns a dictionary for libFuzzer, which cannot see comparisons of strings without a sanitizer.
fn dictionary(sources: &str) -> Result<String> {
    let mut grep = Command::new("grep");
    let found = grep
        .args(["-rohE", "--include=*.rs", r#""[^"\ ]{2,32}""#, sources])
        .output()
        .context("run `grep`")?;
    ensure!(found.status.success(), "{sources} has no string literals");
    let found = String::from_utf8_lossy(&found.stdout);
    let words: BTreeSet<&str> = found.lines().filter(|word| word.is_ascii()).collect();
    Ok(words.iter().map(|word| format!("{word}\n")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_has_a_long_form() {
        let files = fs::read_dir("../tests/fuzz/src/bin").unwrap().map(|file| file.unwrap().path());
        let targets: BTreeSet<_> =
            files.map(|file| format!("fuzz/{}", file.file_stem().unwrap().display())).collect();
        assert_eq!(targets, PROOFS.iter().map(|proof| proof.name.to_owned()).collect());
    }
}
