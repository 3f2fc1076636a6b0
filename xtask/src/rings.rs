//! `test`: compiles everything once, then runs the rings (groups of tests), and prints the time of each.
//!
//! [`RINGS`] assigns the test binaries to the rings. The ring `kernel` is `guest.rs`, and the ring `machines` is
//! `prove/quick_start.rs`.

pub mod environment;
mod options;
mod outcome;
mod prepare;
mod progress;
mod runner;
mod select;
mod table;

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};

use crate::package::{self, Need};
use crate::test_output::{Count, counted};
use crate::workspace::TestBinary;
use crate::{check, guest, privileges, prove};
use options::{HELP, Options};
use outcome::{Outcome, summary, timed};
use runner::Selection;
pub use runner::run_long_form;

use select::{Decision, Machine, Test};
use table::Tier;

/// When a ring runs. Nodes have deadlines, which they miss while other work takes the cores.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Turn {
    /// Before the lints start.
    Alone,
    First,
    /// Leaves a core free for [`Turn::Background`], or has no deadlines.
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
    /// Servers and large packages, which only `--gate`, `--all` and filters install.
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
        turn: Turn::Second,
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
        servers: &[package::TEST_SERVERS],
    },
    Ring {
        name: "kernel",
        turn: Turn::Alone,
        limit_s: 0,
        binaries: guest::TARGETS,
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
        binaries: &["machines"],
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

    fn packages(&self, with_servers: bool) -> Vec<Need> {
        match self.unsupported() {
            Some(_) => Vec::new(),
            None => [self.tools, if with_servers { self.servers } else { &[] }].concat().concat(),
        }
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

struct Run<'a> {
    options: Options<'a>,
    machine: Machine,
    tests: Vec<(TestBinary, Vec<Test>)>,
    /// The only test of the ring `machines`, which is a part of this program.
    quick_start: Test,
}

pub fn run(words: &[&str]) -> Result<()> {
    if words.iter().any(|word| ["--help", "-h"].contains(word)) {
        println!("{HELP}");
        return Ok(());
    }
    let options = Options::parse(words)?;
    ensure!(options.rings().next().is_some(), "the gate has no test of this ring: leave out --gate");
    let machine = Machine::new(privileges::obstacle());
    let mut run = Run { options, machine, tests: Vec::new(), quick_start: Test::new("quick_start") };
    run.check_machine()?;
    progress::start_printing();
    let mut outcomes = vec![timed("compile", |_| run.compile())];
    if outcomes[0].result.is_ok() {
        run.options.has_filters().then(|| run.prepare_matches()).transpose()?;
        outcomes.extend(run.run_rings());
        run.print_left_out();
    }
    summary(&outcomes)
}

impl Run<'_> {
    /// Returns the binary and the test for each test of a ring that the arguments select, whether or not it can run here.
    fn selected(&self, ring: &Ring) -> impl Iterator<Item = (&str, &Test)> {
        self.tests_of(ring).filter(|(binary, test)| {
            self.options.matches(binary, &test.name)
                && matches!(self.decide(binary, test), Decision::Run | Decision::Skip(_))
        })
    }

    fn tests_of(&self, ring: &Ring) -> impl Iterator<Item = (&str, &Test)> {
        let compiled = self
            .tests
            .iter()
            .flat_map(|(binary, tests)| tests.iter().map(|test| (binary.name.as_str(), test)));
        compiled.chain([("machines", &self.quick_start)]).filter(|(binary, _)| ring.has(binary))
    }

    fn decide(&self, binary: &str, test: &Test) -> Decision {
        select::decide(binary, test, self.options.tier(), &self.machine)
    }

    /// Returns the rings that run. With filters, that is known only after the compilation.
    fn rings(&self) -> impl Iterator<Item = &'static Ring> {
        self.options
            .rings()
            .filter(|ring| !self.options.has_filters() || self.selected(ring).next().is_some())
    }

    /// Runs the rings in their turns. The lints have a priority that takes no time from the tests.
    fn run_rings(&self) -> Vec<Outcome> {
        let mut outcomes = self.run_turn(Turn::Alone);
        std::thread::scope(|scope| {
            let lints =
                self.options.with_lints.then(|| scope.spawn(|| timed("lints", |_| check::in_background())));
            outcomes.extend(self.run_turn(Turn::First));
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
        self.rings().filter(|ring| ring.turn == turn).map(run).collect()
    }

    fn run_emulated(&self, ring: &Ring, count: &mut Count) -> Result<()> {
        if let Some(lack) = ring.lack(&self.machine) {
            count.skip_unstarted(&format!("ring {}", ring.name), 1, &lack);
            ensure!(self.options.names.is_empty() && !environment::is_strict(), "it {lack}");
            return Ok(());
        }
        let tests: Vec<_> = self.selected(ring).map(|(_, test)| test.name.as_str()).collect();
        if ring.name == "kernel" { run_kernel(&tests, count) } else { run_machines(count) }
    }

    fn run_ring(&self, ring: &Ring, count: &mut Count) -> Result<()> {
        let mut selections = Vec::new();
        let mut skipped: BTreeMap<(&str, String), Vec<&str>> = BTreeMap::new();
        for (binary, tests) in self.tests.iter().filter(|(binary, _)| ring.has(&binary.name)) {
            let mut selection = Selection { binary, selected: Vec::new(), left_out: Vec::new() };
            for test in tests {
                match self.decide(&binary.name, test) {
                    _ if !self.options.matches(&binary.name, &test.name) => {}
                    Decision::Run => {
                        selection.selected.push(&test.name);
                        continue;
                    }
                    Decision::Skip(lack) => skipped.entry((&binary.name, lack)).or_default().push(&test.name),
                    Decision::LeftToAll | Decision::NotInARing => {}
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
        ensure!(
            skipped.is_empty() || !environment::is_strict(),
            "tests cannot run, and SWARM_TEST_STRICT is set"
        );
        // With apt, every package has been installed, so the needs of a test or the lists of packages are wrong.
        let must_run_all = self.options.is_complete() && package::has_apt();
        ensure!(skipped.is_empty() || !must_run_all, "tests lack programs: add them to xtask/src/package.rs");
        let is_named = !self.options.names.is_empty() || self.options.has_filters();
        ensure!(count.passed > 0 || !is_named, "none of the selected tests can run completely here");
        found_tests(count)
    }

    /// Prints what the tier has left out.
    fn print_left_out(&self) {
        let tests = self.options.rings().flat_map(|ring| self.tests_of(ring));
        let left = tests.filter(|(binary, test)| {
            self.options.matches(binary, &test.name) && self.decide(binary, test) == Decision::LeftToAll
        });
        match self.options.tier() {
            Tier::Quick => println!(
                "`cargo xtask test --all` runs {} slower tests too, and those in emulated machines.",
                left.count()
            ),
            Tier::Gate => {
                println!("left to `.ci/full`:");
                left.for_each(|(binary, test)| println!("  {binary}::{}", test.name));
                println!("  the ring {}, and the check for arm64", table::FULL_ONLY_RING);
            }
            Tier::All => {}
        }
    }
}

fn run_kernel(tests: &[&str], count: &mut Count) -> Result<()> {
    for (passed, failed) in guest::run(tests)?.iter().filter_map(|line| counted(line, "test result:")) {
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
}
