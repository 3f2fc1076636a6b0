//! `test`: compiles everything once, then runs the rings (groups of tests), and prints the time of each.
//!
//! [`RINGS`] assigns the test binaries to the rings. The ring `kernel` is `guest.rs`, and the ring `machines` is
//! `prove/quick_start.rs`.

mod outcome;
mod progress;
mod runner;
mod select;
mod table;

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};

use crate::package::{self, Need};
use crate::test_output::{Count, counted};
use crate::workspace::{self, TestBinary};
use crate::{check, guest, privileges, prove, web};
use outcome::{Outcome, summary, timed};
use runner::Selection;
pub use runner::run_long_form;

use select::{Decision, Machine, Test};

const HELP: &str = "\
cargo xtask test [--all] [--lints] [RING...]

Without arguments, runs the quick tests. Skips those that this machine cannot run, and installs at most small tools.

  RING       runs every test of a ring, except those that this machine cannot run
  --all      runs every test, of all rings unless some are named; needs root, and installs servers without starting them
  --lints    also runs `cargo xtask check`

Rings:
  units      unit tests; as root also real containers and networks
  sim        the simulator, and the rules for the source tree
  cluster    managers and agents in one process
  kernel     kernel features, in an emulated machine; needs Debian and installs qemu
  hosts      daemons on hosts that are network namespaces; needs root
  machines   the package on a booted Debian; needs root and installs qemu";

/// When a ring runs. Nodes have deadlines, which they miss while other work takes the cores.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// One after the other, before the lints start.
    First,
    /// Leaves a core free, for [`Turn::Background`].
    Second,
    /// Takes one core, and has no deadlines in real time.
    Background,
    Last,
}

struct Ring {
    name: &'static str,
    turn: Turn,
    /// Time limit in seconds, enough for a slow machine. 0 for the rings in emulated machines, which have their own limits.
    limit_s: u32,
    /// Names of its test binaries. `units` has all that no other ring names.
    binaries: &'static [&'static str],
    /// Installed whenever the ring runs with privileges.
    tools: &'static [&'static [Need]],
    /// Servers and large packages, which only `--all` installs.
    servers: &'static [&'static [Need]],
}

const RINGS: &[Ring] = &[
    Ring {
        name: "units",
        turn: Turn::First,
        limit_s: 1200,
        binaries: &[],
        tools: &[package::TEST_TOOLS],
        servers: &[package::TEST_SERVERS, package::DIST],
    },
    Ring {
        name: "sim",
        turn: Turn::First,
        limit_s: 900,
        binaries: &["sim", "tidy"],
        tools: &[],
        servers: &[],
    },
    Ring {
        name: "cluster",
        turn: Turn::Second,
        limit_s: 900,
        binaries: &["cluster"],
        tools: &[],
        servers: &[],
    },
    Ring {
        name: "kernel",
        turn: Turn::First,
        limit_s: 0,
        binaries: &[],
        tools: &[package::GUEST],
        servers: &[],
    },
    Ring {
        name: "hosts",
        turn: Turn::Last,
        limit_s: 2400,
        binaries: &["hosts"],
        tools: &[package::TEST_TOOLS],
        servers: &[package::TEST_SERVERS, package::HOSTS_SERVERS, package::DIST],
    },
    Ring {
        name: "machines",
        turn: Turn::Background,
        limit_s: 0,
        binaries: &[],
        tools: &[package::MACHINES, package::DIST],
        servers: &[],
    },
];

impl Ring {
    fn has(&self, binary: &str) -> bool {
        if self.name == "units" {
            !RINGS.iter().any(|ring| ring.binaries.contains(&binary))
        } else {
            self.binaries.contains(&binary)
        }
    }

    fn is_emulated(&self) -> bool {
        self.limit_s == 0
    }

    /// Returns why this kind of machine can never run the ring.
    fn unsupported(&self) -> Option<&'static str> {
        match self.name {
            "kernel" if !cfg!(target_arch = "x86_64") => Some("needs an x86-64 machine"),
            "kernel" if !package::is_debian() => Some("needs Debian, whose kernel it boots"),
            _ => None,
        }
    }

    /// Returns why an emulated ring cannot run here. The other rings decide for each test.
    fn lack(&self, machine: &Machine) -> Option<String> {
        let root = (self.name == "machines").then_some("root");
        let programs = self.tools.iter().copied().flatten().map(Need::program);
        self.unsupported().map(str::to_owned).or_else(|| machine.lack(root.into_iter().chain(programs)))
    }
}

#[derive(Default)]
struct Options<'a> {
    is_all: bool,
    with_lints: bool,
    names: Vec<&'a str>,
}

impl<'a> Options<'a> {
    fn parse(words: &[&'a str]) -> Result<Options<'a>> {
        let mut options = Options::default();
        for &word in words {
            match word {
                "--all" => options.is_all = true,
                "--lints" => options.with_lints = true,
                _ if RINGS.iter().any(|ring| ring.name == word) => options.names.push(word),
                _ => bail!("unknown argument {word}\n\n{HELP}"),
            }
        }
        Ok(options)
    }

    fn is_quick(&self) -> bool {
        !self.is_all && self.names.is_empty()
    }

    fn rings(&self) -> impl Iterator<Item = &'static Ring> {
        RINGS.iter().filter(|ring| match self.names.as_slice() {
            [] => self.is_all || !ring.is_emulated(),
            names => names.contains(&ring.name),
        })
    }

    /// Returns the packages that the run may install.
    fn packages(&self) -> Vec<Need> {
        let of_ring =
            |ring: &Ring| [ring.tools, if self.is_all { ring.servers } else { &[] }].concat().concat();
        let rings = self.rings().filter(|ring| ring.unsupported().is_none());
        rings.flat_map(of_ring).collect()
    }
}

struct Run<'a> {
    options: Options<'a>,
    machine: Machine,
    tests: Vec<(TestBinary, Vec<Test>)>,
}

pub fn run(words: &[&str]) -> Result<()> {
    if words.iter().any(|word| ["--help", "-h"].contains(word)) {
        println!("{HELP}");
        return Ok(());
    }
    let options = Options::parse(words)?;
    let machine = Machine::new(privileges::obstacle());
    install(&options, &machine)?;
    progress::start_printing();
    let mut run = Run { options, machine, tests: Vec::new() };
    let mut outcomes = vec![timed("compile", |_| run.compile())];
    if outcomes[0].result.is_ok() {
        outcomes.extend(run.run_rings());
    }
    summary(&outcomes)
}

/// Checks privileges and installs packages before the compilation, while the user is still there to answer.
fn install(options: &Options, machine: &Machine) -> Result<()> {
    if let Some(obstacle) = &machine.obstacle {
        ensure!(
            !options.is_all,
            "--all runs containers, but {obstacle}: run it as root on a host, or leave out --all to skip those tests"
        );
        println!("Tests that need privileges are skipped: {obstacle}.");
        return package::install(package::BUILD);
    }
    package::install(package::BUILD)?;
    match package::install(&options.packages()) {
        Err(error) if options.is_all && package::has_apt() => return Err(error),
        Err(error) => println!("Tests that need them are skipped: {error:#}"),
        Ok(()) => {}
    }
    Ok(())
}

impl Run<'_> {
    fn is_runnable(&self, name: &str) -> bool {
        self.options.rings().any(|ring| ring.name == name && ring.lack(&self.machine).is_none())
    }

    /// Compiles all that the rings run: a ring that compiled would wait for the lints, which lock the target directory.
    /// Meanwhile installs the systems on which packages are tested, which takes longer than a test may.
    fn compile(&mut self) -> Result<()> {
        let has_all_hosts = !self.options.is_quick() && self.is_runnable("hosts");
        let needs_debian = has_all_hosts && self.machine.lack(["root", "mmdebstrap"]).is_none();
        (has_all_hosts && self.machine.lack(["root", "node", "chromium"]).is_none())
            .then(web::install)
            .transpose()?;
        let [with_machines, with_kernel] = ["machines", "kernel"].map(|ring| self.is_runnable(ring));
        let systems = std::thread::spawn(move || {
            needs_debian.then(package::install_debian).transpose()?;
            with_machines.then(prove::prepare_ring).transpose()
        });
        let binaries = workspace::build_all_tests();
        let guests = (with_kernel && binaries.is_ok()).then(guest::build_tests);
        let installed = systems.join().expect("the installation returns its errors");
        for binary in binaries? {
            let tests = select::list(&binary)?;
            self.tests.push((binary, tests));
        }
        guests.transpose()?;
        runner::record_binaries()?;
        installed.context("install the systems on which packages are tested")?;
        select::check_tables(&self.tests)
    }

    /// Runs the rings in their turns. The lints have a priority that takes no time from the tests.
    fn run_rings(&self) -> Vec<Outcome> {
        let mut outcomes = self.run_turn(Turn::First);
        std::thread::scope(|scope| {
            let lints =
                self.options.with_lints.then(|| scope.spawn(|| timed("lints", |_| check::in_background())));
            let background = scope.spawn(|| self.run_turn(Turn::Background));
            outcomes.extend(self.run_turn(Turn::Second));
            outcomes.extend(background.join().expect("rings return their errors"));
            outcomes.extend(self.run_turn(Turn::Last));
            outcomes.extend(lints.map(|lints| lints.join().expect("the lints return their errors")));
        });
        outcomes
    }

    fn run_turn(&self, turn: Turn) -> Vec<Outcome> {
        let run = |ring: &Ring| {
            println!("== {}", ring.name);
            timed(ring.name, |count| match ring.is_emulated() {
                true => self.run_emulated(ring, count),
                false => self.run_ring(ring, count),
            })
        };
        self.options.rings().filter(|ring| ring.turn == turn).map(run).collect()
    }

    fn run_emulated(&self, ring: &Ring, count: &mut Count) -> Result<()> {
        if let Some(lack) = ring.lack(&self.machine) {
            count.skip_unstarted(&format!("ring {}", ring.name), 1, &lack);
            ensure!(self.options.names.is_empty(), "it {lack}");
            return Ok(());
        }
        if ring.name == "kernel" { run_kernel(count) } else { run_machines(count) }
    }

    fn run_ring(&self, ring: &Ring, count: &mut Count) -> Result<()> {
        let mut selections = Vec::new();
        let mut skipped: BTreeMap<(&str, String), Vec<&str>> = BTreeMap::new();
        for (binary, tests) in self.tests.iter().filter(|(binary, _)| ring.has(&binary.name)) {
            let mut selection = Selection { binary, selected: 0, left_out: Vec::new() };
            for test in tests {
                match select::decide(&binary.name, test, self.options.is_quick(), &self.machine) {
                    Decision::Run => {
                        selection.selected += 1;
                        continue;
                    }
                    Decision::Skip(lack) => skipped.entry((&binary.name, lack)).or_default().push(&test.name),
                    Decision::LeftToAll => count.left_to_all += 1,
                    Decision::NotInARing => {}
                }
                selection.left_out.push(&test.name);
            }
            selections.push(selection);
        }
        for ((binary, lack), tests) in &skipped {
            let subject = match tests[..] {
                [test] => format!("{binary} {test}"),
                _ => format!("{} tests of {binary}", tests.len()),
            };
            count.skip_unstarted(&subject, tests.len(), lack);
        }
        runner::run(ring, &selections, count)?;
        // With apt, `--all` has installed every package, so the needs of a test or the lists of packages are wrong.
        let must_run_all = self.options.is_all && package::has_apt();
        ensure!(skipped.is_empty() || !must_run_all, "tests lack programs: add them to xtask/src/package.rs");
        ensure!(count.passed > 0 || self.options.names.is_empty(), "none of its tests can run here");
        found_tests(count)
    }
}

fn run_kernel(count: &mut Count) -> Result<()> {
    for (passed, failed) in guest::run()?.iter().filter_map(|line| counted(line, "test result:")) {
        count.passed += passed;
        count.failed += failed;
    }
    found_tests(count)
}

fn run_machines(count: &mut Count) -> Result<()> {
    let result = prove::run_ring();
    match &result {
        Ok(()) => count.passed += 1,
        Err(error) => {
            count.failed += 1;
            count.reasons.push(format!("machines: {error:#}"));
        }
    }
    result
}

/// Fails if a ring has no test, which means that a filter or a file name no longer matches.
fn found_tests(count: &Count) -> Result<()> {
    if count.passed + count.failed + count.skipped == 0 { bail!("no test ran") } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_binary_is_in_one_ring() {
        let rings_of = |binary| RINGS.iter().filter(|ring| ring.has(binary)).map(|ring| ring.name).collect();
        let found: [Vec<&str>; 4] = ["swarm_tests", "tidy", "cluster", "hosts"].map(rings_of);
        assert_eq!(found, [["units"], ["sim"], ["cluster"], ["hosts"]]);
    }

    #[test]
    fn a_ring_without_tests_fails() {
        assert!(found_tests(&Count::default()).is_err());
        assert!(found_tests(&Count { failed: 1, ..Count::default() }).is_ok());
    }

    #[test]
    fn arguments_select_rings() {
        let rings =
            |words: &[&str]| Options::parse(words).unwrap().rings().map(|ring| ring.name).collect::<Vec<_>>();
        assert_eq!(rings(&[]), ["units", "sim", "cluster", "hosts"]);
        assert_eq!(rings(&["--lints", "--all"]).len(), RINGS.len());
        assert_eq!(rings(&["sim", "--all", "kernel"]), ["sim", "kernel"]);
        assert!(Options::parse(&["simulator"]).is_err());
    }

    #[test]
    fn only_all_installs_servers() {
        let programs = |words: &[&str]| {
            Options::parse(words).unwrap().packages().iter().map(Need::program).collect::<Vec<_>>()
        };
        assert!(programs(&["sim", "cluster"]).is_empty());
        for large in
            ["sshd", "nginx", "docker", "docker-registry", "/usr/bin/prometheus", "qemu-system-x86_64"]
        {
            assert!(programs(&["--all"]).contains(&large), "{large}");
            assert!(
                !programs(&[]).contains(&large) && !programs(&["units", "hosts"]).contains(&large),
                "{large}"
            );
        }
    }
}
