//! The list of checks, with their dependencies and remedies, and the process that runs them in order.

mod container;
mod network;
mod setup;
mod volume;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context;
use nix::sched::{CloneFlags, unshare};

use super::cluster::Cluster;
use super::report::{CheckResult, Outcome};

/// What a check has observed, or why it has failed.
type Observation = anyhow::Result<String>;

/// Error of a check that cannot run, because the host lacks something without which swarmd works.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unavailable(String);

struct Check {
    name: &'static str,
    /// Earlier checks that must have passed.
    needs: &'static [&'static str],
    run: fn(&Cluster) -> Observation,
    remedy: &'static str,
}

const CHECKS: &[Check] = &[
    Check {
        name: "daemon",
        needs: &[],
        run: setup::daemons,
        remedy: "run `swarmd --check-host`, which lists missing kernel features",
    },
    Check {
        name: "cluster",
        needs: &["daemon"],
        run: setup::cluster,
        remedy: "install swarmctl of the same version as swarmd, and check that the disk is not full",
    },
    Check {
        name: "image",
        needs: &["cluster"],
        run: setup::image,
        remedy: "free disk space, or put the state directory on ext4, XFS or Btrfs",
    },
    Check {
        name: "container",
        needs: &["image"],
        run: container::run,
        remedy: "containers need swarmd-shim of the same version, writable cgroups, and a state directory that supports \
                 overlayfs and is not mounted noexec; look for denials of AppArmor or SELinux in `dmesg`",
    },
    Check { name: "exec", needs: &["container"], run: container::exec, remedy: ENTER },
    Check { name: "health check", needs: &["container"], run: container::health, remedy: ENTER },
    Check {
        name: "memory limit",
        needs: &["container"],
        run: container::memory_limit,
        remedy: "enable the memory cgroup controller and swap accounting: boot with cgroup_enable=memory swapaccount=1",
    },
    Check {
        name: "CPU limit",
        needs: &["container"],
        run: container::cpu_limit,
        remedy: "enable the cpu cgroup controller; the kernel needs CONFIG_CFS_BANDWIDTH",
    },
    Check {
        name: "process limit",
        needs: &["container"],
        run: container::process_limit,
        remedy: "enable the pids cgroup controller; the kernel needs CONFIG_CGROUP_PIDS",
    },
    Check {
        name: "user namespace",
        needs: &["container"],
        run: container::user_namespace,
        remedy: "set the sysctl user.max_user_namespaces above 0, and put the state directory on a file system with \
                 idmapped mounts: ext4, XFS or Btrfs",
    },
    Check {
        name: "freeze",
        needs: &["container"],
        run: container::freeze,
        remedy: "mount cgroup v2, alone or beside v1: boot with systemd.unified_cgroup_hierarchy=1",
    },
    Check {
        name: "build",
        needs: &["container"],
        run: container::build,
        remedy: "builds need the kernel modules veth and overlay, and free disk space; run `swarmd --check-host`",
    },
    Check {
        name: "published port",
        needs: &["container"],
        run: network::published_port,
        remedy: "run `swarmd --check-host`: published ports need nftables with NAT, VXLAN, and WireGuard or /dev/net/tun",
    },
    Check {
        name: "encrypted overlay",
        needs: &["container"],
        run: network::encrypted_overlay,
        remedy: "load the kernel modules vxlan, and wireguard or tun; run `swarmd --check-host`",
    },
    Check {
        name: "DNS",
        needs: &["encrypted overlay"],
        run: network::dns,
        remedy: "run `swarmd --check-host`; if nothing is missing, report a bug with this output",
    },
    Check {
        name: "snapshot",
        needs: &["container"],
        run: volume::snapshot,
        remedy: "put the state directory on XFS with reflinks or Btrfs, or install xfsprogs and load the kernel \
                 modules xfs and loop",
    },
    Check {
        name: "backup",
        needs: &["freeze"],
        run: volume::backup,
        remedy: "free disk space; if there is enough, report a bug with this output",
    },
];

const ENTER: &str =
    "look for denials of AppArmor or SELinux in `dmesg`; if there are none, report a bug with this output";

pub(super) fn names() -> Vec<&'static str> {
    CHECKS.iter().map(|check| check.name).collect()
}

/// Runs all checks, and prints each result as a line of JSON. `words`: the directory, the cgroup, the shim, flags for the daemons.
pub(super) fn main(words: &[OsString]) -> anyhow::Result<ExitCode> {
    let [dir, cgroup, shim, flags @ ..] = words else {
        anyhow::bail!("{} is internal: use --self-test", super::ARGUMENT)
    };
    unshare(CloneFlags::CLONE_NEWNET).context("create a network namespace")?;
    let cgroup = cgroup.to_string_lossy().into_owned();
    let cluster = Cluster { dir: dir.into(), cgroup, shim: shim.into(), daemon_flags: flags.to_vec() };
    for result in results(CHECKS, &cluster) {
        writeln!(std::io::stdout(), "{}", serde_json::to_string(&result)?)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn results(checks: &[Check], cluster: &Cluster) -> impl Iterator<Item = CheckResult> {
    let mut passed = Vec::new();
    checks.iter().map(move |check| {
        let began = Instant::now();
        let outcome = match check.needs.iter().find(|name| !passed.contains(*name)) {
            Some(name) => Outcome::Skipped { reason: format!("depends on the check \"{name}\"") },
            None => match (check.run)(cluster) {
                Ok(detail) => {
                    passed.push(check.name);
                    Outcome::Passed { detail }
                }
                Err(e) if e.is::<Unavailable>() => Outcome::NotRun { reason: e.to_string() },
                Err(e) => Outcome::failed(&e, check.remedy, cluster.last_log_lines()),
            },
        };
        CheckResult::new(check.name, began, outcome)
    })
}

fn ensure_equal(what: &str, found: &str, expected: &str) -> anyhow::Result<()> {
    anyhow::ensure!(found == expected, "{what} is {found:?} instead of {expected:?}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_depend_only_on_earlier_ones() {
        for (at, check) in CHECKS.iter().enumerate() {
            assert!(check.needs.iter().all(|name| names()[..at].contains(name)), "{}", check.name);
        }
    }

    #[test]
    fn only_a_passed_check_lets_its_dependents_run() {
        let check = |name, needs, run| Check { name, needs, run, remedy: "" };
        let checks = [
            check("good", &[], |_| Ok(String::new())),
            check("bad", &["good"], |_| anyhow::bail!("broken")),
            check("optional", &["good"], |_| Err(Unavailable("no tool".to_owned()).into())),
            check("after bad", &["good", "bad"], |_| unreachable!()),
            check("after optional", &["optional"], |_| unreachable!()),
            check("after skipped", &["after bad"], |_| unreachable!()),
        ];
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster {
            dir: dir.path().into(),
            cgroup: String::new(),
            shim: "".into(),
            daemon_flags: Vec::new(),
        };
        let words: Vec<_> =
            results(&checks, &cluster).map(|r| serde_json::json!(r)["result"].take()).collect();
        assert_eq!(words, ["passed", "failed", "not_run", "skipped", "skipped", "skipped"]);
    }
}
