//! `prove`: runs the long forms of tests, which take too long for the gate, and prints a table of their results.
//!
//! To add one, add a row to [`PROOFS`].

mod adopt;
mod arm64;
mod docker;
mod fuzz;
mod quick_start;
mod reader;
mod reliability;
mod shutdown;
mod standby;
mod testbed;
mod tutorial;
mod upgrade;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::architecture::Architecture;
use crate::machine::system::System;
use crate::rings::environment;
use crate::{dist, program, rings};
use testbed::Testbed;

const HELP: &str = "\
cargo xtask prove [NAME...] [FLAG...]
                       runs the long forms with these names, or all; `machines` stands for every `machines/…`;
                       one that is named and cannot run is a failure
  --programs DIR       uses the programs in DIR instead of building them with the profile `release`
  --arm64-programs DIR the same for arm64
  --duration TIME      runs each of `reliability/…` for this time, such as 90s, 10m or 2h
  --keep               leaves the machines of a failed run on";

struct Proof {
    /// `GROUP/PART`.
    name: &'static str,
    about: &'static str,
    run: fn(&Options, &'static str) -> Result<Verdict>,
}

const PROOFS: &[Proof] = &[
    Proof {
        name: "machines/readme",
        about: "what the ring `machines` does, with these programs",
        run: |options, name| options.on_machines(name, quick_start::run),
    },
    Proof {
        name: "machines/debian12",
        about: "the tutorial on ext4, XFS and Btrfs; a reboot and a power cut of each machine",
        run: |options, name| {
            options.on_machines(name, |bed| tutorial::run_with_restarts(bed, System::DEBIAN_12))
        },
    },
    Proof {
        name: "machines/debian13",
        about: "the tutorial on Debian 13, on the same file systems",
        run: |options, name| options.on_machines(name, |bed| tutorial::run(bed, System::DEBIAN_13)),
    },
    Proof {
        name: "machines/shutdown",
        about: "no request to one node fails while another one shuts down",
        run: |options, name| options.on_machines(name, shutdown::run),
    },
    Proof {
        name: "machines/standby",
        about: "Postgres with a standby copy under load, through a drain, a reboot and a power cut",
        run: |options, name| options.on_machines(name, standby::run),
    },
    Proof {
        name: "machines/upgrade",
        about: "an upgrade by package from the previous release, under requests",
        run: upgrade::run,
    },
    Proof { name: "machines/arm64", about: "the installation and the self-test on arm64", run: arm64::boot },
    Proof {
        name: "arm64",
        about: "the binaries compile for arm64; needs Rust's standard library for it",
        run: |_, _| arm64::compile(),
    },
    Proof {
        name: "docker/conformance",
        about: "swarmd and a Docker 28 swarm respond alike to one scenario; needs its `dockerd` in PATH",
        run: |_, _| docker::conformance(),
    },
    Proof {
        name: "values",
        about: "Docker's clients read 5000 texts and env files as recorded",
        run: |_, _| docker::values(),
    },
    Proof {
        name: "adopt/hosts",
        about: "three stacks move from a Docker 28 swarm and back, with kills; needs its `dockerd` in PATH, and Postgres",
        run: |_, _| docker::adopt(),
    },
    Proof {
        name: "adopt/machines",
        about: "no port opens in a move from Debian's Docker with ufw and DOCKER-USER, nor at a boot without it",
        run: |options, name| options.on_machines(name, adopt::run),
    },
    Proof {
        name: "properties",
        about: "5000 cases of each property of the manager's core",
        run: |_, _| long_form("swarm_manager_core", &["properties::"], &[("PROPTEST_CASES", "5000")]),
    },
    Proof {
        name: "updates",
        about: "every sequence of four releases, scales, rollbacks and drains",
        run: |_, _| long_form("swarm_manager_core", &["no_four_steps"], &[]),
    },
    Proof {
        name: "stacks",
        about: "500 pairs of stack files, deployed over each other and rolled back",
        run: |_, _| long_form("cluster", &["stacks::any_file"], &[("STACK_SEEDS", "500")]),
    },
    Proof {
        name: "stacks/model",
        about: "every sequence of three deploys, rollbacks and faults in the stack model",
        run: |_, _| long_form("sim", &["all_three_steps"], &[]),
    },
    Proof {
        name: "sim/seeds",
        about: "5000 seeds of the simulator",
        run: |_, _| long_form("sim", &["seeds::nothing_breaks_on_any_seed"], &[("SIM_SEEDS", "5000")]),
    },
    Proof {
        name: "sim/data",
        about: "10 000 seeds of the simulation of a volume's contents",
        run: |_, _| long_form("sim", &["data::"], &[("SIM_DATA_SEEDS", "10000")]),
    },
    Proof {
        name: "sim/rebalancing",
        about: "2000 seeds of rebalancing after a rolling reboot",
        run: |_, _| long_form("sim", &["rebalance::"], &[("SIM_REBALANCE_SEEDS", "2000")]),
    },
    Proof {
        name: "sim/schedules",
        about: "10 000 due times of scheduled jobs",
        run: |_, _| long_form("sim", &["schedule::"], &[("SIM_RUNS", "10000")]),
    },
    Proof {
        name: "hosts/requests",
        about: "20 000 requests to a service while it changes",
        run: |_, _| {
            long_form(
                "hosts",
                &["network_update::nothing_is_lost_on_change"],
                &[("SWARM_TEST_REQUESTS", "20000")],
            )
        },
    },
    Proof {
        name: "hosts/https",
        about: "100 000 HTTPS requests while nodes are drained, killed and upgraded",
        run: |_, _| {
            long_form("hosts", &["https::no_request_is_lost_on_change"], &[("SWARM_TEST_HTTPS", "100000")])
        },
    },
    Proof {
        name: "hosts/kills",
        about: "a worker's daemon is killed 100 times",
        run: |_, _| {
            long_form(
                "hosts",
                &["faults::a_daemon_is_killed_again_and_again"],
                &[("SWARM_TEST_KILLS", "100")],
            )
        },
    },
    Proof {
        name: "hosts/layers",
        about: "20 nodes get an image of 50 MB in 1.5 times the time of one; needs an idle machine",
        run: |_, _| long_form("hosts", &["image_transfer::"], &[("SWARM_TEST_LAYERS", "20,50,2")]),
    },
    Proof {
        name: "hosts/churn",
        about: "1000 random changes of services while leaders lose power",
        run: |_, _| long_form("hosts", &["network_churn::"], &[("SWARM_CHURN_CHANGES", "1000")]),
    },
    Proof {
        name: "hosts/ssh-upgrade",
        about: "machines are upgraded over SSH",
        run: |_, _| long_form("hosts", &["ssh::machines_are_upgraded"], &[]),
    },
    Proof {
        name: "volumes/power-cuts",
        about: "300 power cuts on each file system, and during standby copies",
        run: |_, _| {
            long_form(
                "swarm_worker_volume",
                &["power_loss::interrupted_steps", "standby::a_power_cut"],
                &[("SWARM_TEST_POWER_CUTS", "300")],
            )
        },
    },
    Proof {
        name: "volumes/orders",
        about: "200 seeds of stale and repeated orders between writes",
        run: |_, _| long_form("runtime", &["volume_orders::"], &[("SWARM_TEST_ORDER_SEEDS", "200")]),
    },
    Proof {
        name: "volumes/copies",
        about: "50 seeds of random file operations between standby copies",
        run: |_, _| {
            long_form(
                "swarm_worker_volume",
                &["standby::after_random_changes"],
                &[("SWARM_TEST_COPY_SEEDS", "50")],
            )
        },
    },
    Proof {
        name: "tunnel/rekey",
        about: "no packet is lost while the tunnel renews its sessions",
        run: |_, _| long_form("wireguard", &["tunnel::sessions_are_renewed"], &[]),
    },
];

/// The result of a long form that did not fail.
enum Verdict {
    Passed,
    /// Why it cannot run here, and what would let it run.
    Skipped(String),
}

#[derive(Default)]
struct Options {
    programs: Option<PathBuf>,
    arm64_programs: Option<PathBuf>,
    keeps_failed: bool,
    seconds: Option<u64>,
}

impl Options {
    /// Returns the directory of the programs for this machine's architecture.
    fn programs(&self) -> Result<PathBuf> {
        self.programs.clone().map_or_else(|| dist::build("release", Architecture::HOST), Ok)
    }

    fn on_machines(&self, name: &str, steps: impl FnOnce(&Testbed) -> Result<()>) -> Result<Verdict> {
        Testbed::new(name, &self.programs()?, Architecture::HOST, self.keeps_failed)?.run(steps)?;
        Ok(Verdict::Passed)
    }
}

/// Creates what the ring `machines` needs and later runs reuse.
pub fn prepare_ring() -> Result<()> {
    System::DEBIAN_12.prepare()?;
    testbed::images("readme").map(drop)
}

/// Runs the ring `machines`, with the programs of the tests.
pub fn run_ring() -> Result<()> {
    Testbed::new("machines", &program::built("debug")?, Architecture::HOST, false)?.run(quick_start::run)
}

pub fn run(words: &[&str]) -> Result<()> {
    let (mut names, mut options) = (Vec::new(), Options::default());
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        let mut value = || words.next().with_context(|| format!("{word} needs a value\n\n{}", help()));
        match word {
            "--programs" => options.programs = Some(value()?.into()),
            "--arm64-programs" => options.arm64_programs = Some(value()?.into()),
            "--duration" => options.seconds = Some(reliability::parse_duration(value()?)?),
            "--keep" => options.keeps_failed = true,
            "--help" | "-h" => {
                println!("{}", help());
                return Ok(());
            }
            _ => names.push(word),
        }
    }
    let rows: Vec<Row> = select(&names)?.into_iter().map(|proof| Row::of(proof, &options)).collect();
    print!("\n{}", table(&rows));
    conclude(&rows, names.is_empty() && !environment::is_strict())
}

/// Fails if a long form has failed, or was skipped although it had to run.
fn conclude(rows: &[Row], may_skip: bool) -> Result<()> {
    let names = |is_it: fn(&&Row) -> bool| {
        rows.iter().filter(is_it).map(|row| row.name).collect::<Vec<_>>().join(" ")
    };
    let failed = names(|row| row.result.is_err());
    ensure!(failed.is_empty(), "failed: {failed}");
    let skipped = names(|row| matches!(row.result, Ok(Verdict::Skipped(_))));
    ensure!(may_skip || skipped.is_empty(), "could not run, for the reasons above: {skipped}");
    Ok(())
}

fn all() -> impl Iterator<Item = &'static Proof> {
    PROOFS.iter().chain(reliability::PROOFS).chain(fuzz::PROOFS)
}

fn help() -> String {
    let proofs = all().map(|proof| format!("\n  {:<20} {}", proof.name, proof.about));
    format!("{HELP}\n{}", proofs.collect::<String>())
}

/// Returns the long forms with these names or in these groups, or all if there is no name.
fn select(names: &[&str]) -> Result<Vec<&'static Proof>> {
    let is_named =
        |proof: &Proof, name: &str| proof.name == name || proof.name.split('/').next() == Some(name);
    if let Some(name) = names.iter().find(|name| !all().any(|proof| is_named(proof, name))) {
        bail!("unknown argument {name}\n\n{}", help());
    }
    Ok(all().filter(|proof| names.is_empty() || names.iter().any(|name| is_named(proof, name))).collect())
}

struct Row {
    name: &'static str,
    took: Duration,
    result: Result<Verdict>,
}

impl Row {
    fn of(proof: &Proof, options: &Options) -> Row {
        println!("== {}: {}", proof.name, proof.about);
        let began = Instant::now();
        let result = (proof.run)(options, proof.name);
        if let Err(error) = &result {
            println!("== {}: FAILED: {error:#}", proof.name);
        }
        Row { name: proof.name, took: began.elapsed(), result }
    }
}

fn table(rows: &[Row]) -> String {
    let line = |row: &Row| {
        let result = match &row.result {
            Ok(Verdict::Passed) => "passed".to_owned(),
            Ok(Verdict::Skipped(reason)) => format!("skipped: {reason}"),
            Err(error) => format!("FAILED: {}", error.to_string().lines().next().unwrap_or_default()),
        };
        format!("{:<20}{:>6} s  {result}\n", row.name, row.took.as_secs())
    };
    format!("{:<20}{:>8}  result\n{}", "name", "time", rows.iter().map(line).collect::<String>())
}

/// Runs tests of a test binary. One skipped test is enough for the long form not to count as passed.
fn long_form(binary: &str, args: &[&str], variables: &[(&str, &str)]) -> Result<Verdict> {
    let skipped = rings::run_long_form(binary, args, variables)?;
    Ok(if skipped.is_empty() { Verdict::Passed } else { Verdict::Skipped(skipped.join("; ")) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_selects_a_long_form_or_its_group() {
        let selected =
            |names: &[&str]| select(names).map(|all| all.iter().map(|one| one.name).collect::<Vec<_>>());
        assert_eq!(selected(&["machines/arm64"]).unwrap(), ["machines/arm64"]);
        assert!(selected(&["machines"]).unwrap().contains(&"machines/debian13"));
        assert_eq!(selected(&[]).unwrap().len(), all().count());
        for unknown in ["machine", "debian13", "machines/debian", "--fast"] {
            assert!(selected(&["machines", unknown]).is_err(), "{unknown}");
        }
    }

    #[test]
    fn a_skipped_long_form_fails_if_it_had_to_run() {
        let row = |name, verdict| Row { name, took: Duration::ZERO, result: Ok(verdict) };
        let rows = [row("a/a", Verdict::Passed), row("a/b", Verdict::Skipped("no tool".into()))];
        assert!(conclude(&rows, true).is_ok() && conclude(&rows[..1], false).is_ok());
        assert!(conclude(&rows, false).unwrap_err().to_string().ends_with(": a/b"));
    }

    #[test]
    fn the_table_has_the_reason_for_each_skip_and_failure() {
        let row = |name, result| Row { name, took: Duration::from_secs(61), result };
        let rows = [
            row("a/a", Ok(Verdict::Passed)),
            row("a/b", Ok(Verdict::Skipped("no release".into()))),
            row("a/c", Err(anyhow::anyhow!("m1# false\noutput"))),
        ];
        let expected = "\
name                    time  result
a/a                     61 s  passed
a/b                     61 s  skipped: no release
a/c                     61 s  FAILED: m1# false
";
        assert_eq!(table(&rows), expected);
    }
}
