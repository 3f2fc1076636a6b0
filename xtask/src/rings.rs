//! `test`: compiles everything once, then runs the rings (groups of tests), cheapest first, and prints the time of
//! each.
//!
//! [`RINGS`] assigns the test binaries to the rings. The ring `kernel` is `guest.rs`, and the ring `machines` is
//! `prove/quick_start.rs`.

use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use crate::check;
use crate::guest;
use crate::package;
use crate::program;
use crate::prove;
use crate::test_output::{Count, counted, pass_on};
use crate::workspace::{self, TestBinary};

struct Ring {
    name: &'static str,
    /// Time limit in seconds, enough for a slow machine. 0 for the rings in emulated machines, which have their own limits.
    limit_s: u32,
    /// Names of its test binaries. `units` has all that no other ring names.
    binaries: &'static [&'static str],
}

const RINGS: &[Ring] = &[
    Ring { name: "units", limit_s: 1200, binaries: &[] },
    Ring { name: "kernel", limit_s: 0, binaries: &[] },
    Ring { name: "machines", limit_s: 0, binaries: &[] },
    Ring { name: "sim", limit_s: 900, binaries: &["sim", "tidy"] },
    Ring { name: "cluster", limit_s: 900, binaries: &["cluster"] },
    Ring { name: "hosts", limit_s: 2400, binaries: &["hosts"] },
];

impl Ring {
    fn has(&self, binary: &str) -> bool {
        if self.name == "units" {
            !RINGS.iter().any(|ring| ring.binaries.contains(&binary))
        } else {
            self.binaries.contains(&binary)
        }
    }

    /// Returns the filter of nextest that selects the same binaries as [`Ring::has`].
    fn filter(&self) -> String {
        let is_units = self.name == "units";
        let rings = RINGS.iter().filter(|ring| is_units || ring.name == self.name);
        let names = rings.flat_map(|ring| ring.binaries).map(|name| format!("binary(={name})"));
        let any = names.collect::<Vec<_>>().join(" or ");
        if is_units { format!("not ({any})") } else { any }
    }
}

/// Tests of `hosts` that run at the same time, more than there are processors because they mostly wait.
/// `.config/nextest.toml` lists those that run alone.
const HOSTS_AT_ONCE: &str = "3";

/// Result and duration of a ring, or of the compilation.
struct Outcome {
    name: &'static str,
    took: Duration,
    count: Count,
    result: Result<()>,
}

/// Runs these rings, or all if none is named. `with_lints`: adds `cargo xtask check`.
pub fn run(names: &[&str], with_lints: bool) -> Result<()> {
    if let Some(name) = names.iter().find(|name| !RINGS.iter().any(|ring| ring.name == **name)) {
        bail!(
            "no ring `{name}`: there are {}",
            RINGS.iter().map(|ring| ring.name).collect::<Vec<_>>().join(", ")
        );
    }
    package::install(package::BUILD)?;
    package::install(package::TEST)?;
    package::install(package::DIST)?;
    let [with_hosts, with_machines, with_kernel] =
        ["hosts", "machines", "kernel"].map(|ring| names.is_empty() || names.contains(&ring));
    let systems = std::thread::spawn(move || {
        with_hosts.then(package::install_debian).transpose()?;
        with_machines.then(prove::prepare_ring).transpose()
    });
    let mut outcomes = vec![timed("compile", |_| compile(with_kernel))];
    let installed = systems.join().expect("the installation returns its errors");
    installed.context("install the systems on which packages are tested")?;
    if outcomes[0].result.is_ok() {
        let rings = RINGS.iter().filter(|ring| names.is_empty() || names.contains(&ring.name));
        outcomes.extend(run_rings(rings.collect(), with_lints));
    }
    summary(&outcomes)
}

/// Runs `kernel` and then `machines` at the same time as `sim`, which measures no times, and `cluster`, which mostly waits. One
/// after the other, because beside a second emulator the nodes of `kernel` miss their heartbeats. Beside `hosts`, some of whose
/// tests measure times, run only the lints, with a priority that takes no time from them.
fn run_rings(rings: Vec<&'static Ring>, with_lints: bool) -> Vec<Outcome> {
    let mut outcomes = Vec::new();
    let mut beside: Option<JoinHandle<Vec<Outcome>>> = None;
    let (started, start) = channel();
    let lints = with_lints.then(|| {
        std::thread::spawn(move || {
            // Fails when the rings are over, if none of them was `hosts`.
            start.recv().ok();
            timed("lints", |_| check::in_background())
        })
    });
    for ring in rings {
        if ["kernel", "machines"].contains(&ring.name) {
            println!("== {}: runs beside the next ones", ring.name);
            let run = if ring.name == "kernel" { run_kernel } else { run_machines };
            let before = beside.take();
            beside = Some(std::thread::spawn(move || {
                let mut outcomes = before.map(joined).unwrap_or_default();
                outcomes.push(timed(ring.name, run));
                outcomes
            }));
        } else {
            if ring.name == "hosts" {
                outcomes.extend(beside.take().into_iter().flat_map(joined));
            }
            println!("== {}", ring.name);
            outcomes.push(timed(ring.name, |count| run_ring(ring, count, &started)));
        }
    }
    drop(started);
    outcomes.extend(beside.into_iter().flat_map(joined));
    outcomes.extend(lints.map(joined));
    outcomes
}

fn joined<T>(ring: JoinHandle<T>) -> T {
    ring.join().expect("a ring returns its errors")
}

fn timed(name: &'static str, run: impl FnOnce(&mut Count) -> Result<()>) -> Outcome {
    let began = Instant::now();
    let mut count = Count::default();
    let result = run(&mut count);
    let took = began.elapsed();
    match &result {
        Ok(()) => println!("== {name}: passed in {} s", took.as_secs()),
        Err(error) => println!("== {name}: FAILED in {} s: {error:#}", took.as_secs()),
    }
    Outcome { name, took, count, result }
}

/// Prints the failures, the time of each ring and, in the last line, the total number of tests, so that the end of a
/// long output contains the whole result.
fn summary(outcomes: &[Outcome]) -> Result<()> {
    outcomes.iter().flat_map(|one| &one.count.reasons).for_each(|reason| println!("{reason}"));
    for reason in outcomes.iter().flat_map(|one| &one.count.skip_reasons) {
        println!("skipped: {reason}");
    }
    println!("\n{:<10}{:>7}{:>9}{:>9}{:>9}", "ring", "time", "passed", "failed", "skipped");
    for Outcome { name, took, count, .. } in outcomes {
        let Count { passed, failed, skipped, .. } = count;
        println!("{name:<10}{:>5} s{passed:>9}{failed:>9}{skipped:>9}", took.as_secs());
    }
    let broken: Vec<_> = outcomes.iter().filter(|one| one.result.is_err()).map(|one| one.name).collect();
    let passed: u64 = outcomes.iter().map(|one| one.count.passed).sum();
    let failed: u64 = outcomes.iter().map(|one| one.count.failed).sum();
    let skipped: u64 = outcomes.iter().map(|one| one.count.skipped).sum();
    let skipped = if skipped == 0 { String::new() } else { format!(", {skipped} skipped") };
    // a ring that did not compile has no failed tests, but counts as one failure
    println!("{passed} passed, {} failed{skipped}", failed.max(broken.len() as u64));
    if broken.is_empty() { Ok(()) } else { bail!("failed: {}", broken.join(" ")) }
}

/// Compiles all that the rings run. A ring that compiled would lock the target directory for the rings beside it.
fn compile(with_kernel: bool) -> Result<()> {
    program::show(&mut workspace::build_tests())?;
    if with_kernel && cfg!(target_arch = "x86_64") {
        guest::build_tests()?;
    }
    Ok(())
}

fn has_nextest() -> bool {
    package::find("cargo-nextest").is_some()
}

fn run_kernel(count: &mut Count) -> Result<()> {
    if !cfg!(target_arch = "x86_64") {
        count.skip("kernel: its emulated machine is an x86-64, and this one is not");
        return Ok(());
    }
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

fn run_ring(ring: &Ring, count: &mut Count, started: &Sender<()>) -> Result<()> {
    let commands = if has_nextest() { vec![with_nextest(ring)] } else { without_nextest(ring)? };
    let mut ended = Ok(());
    for command in commands {
        ended = ended.and(run_tests(ring, &command, count, started));
    }
    ended.and(found_tests(count))
}

/// Fails if a ring ran no test, which means that a filter or a file name no longer matches.
fn found_tests(count: &Count) -> Result<()> {
    if count.passed + count.failed + count.skipped == 0 { bail!("no test ran") } else { Ok(()) }
}

fn with_nextest(ring: &Ring) -> Command {
    let mut run = workspace::cargo("nextest run");
    run.args(["--tests", "--no-fail-fast", "--no-tests=fail", "--cargo-quiet", "-E"]).arg(ring.filter());
    if ring.name == "hosts" {
        run.args(["--test-threads", HOSTS_AT_ONCE]);
    }
    run
}

/// Returns a command for each test binary of a ring.
fn without_nextest(ring: &Ring) -> Result<Vec<Command>> {
    let command = |binary: &TestBinary| {
        let mut command = binary.command();
        if ["cluster", "hosts"].contains(&ring.name) {
            // Tests of clusters measure times and have deadlines.
            command.args(["--test-threads", "1"]);
        } else if binary.is_integration {
            // The tests share a process, and some of them count its open files.
            command.args(["--test-threads", "2"]);
        }
        command
    };
    let binaries = workspace::test_binaries(workspace::build_tests())?;
    Ok(binaries.iter().filter(|binary| ring.has(&binary.name)).map(command).collect())
}

/// Runs the tests of a binary that these arguments select. `variables` select their long form, unless they are set already.
/// Returns the reasons of the tests that were skipped.
pub fn run_long_form(binary: &str, args: &[&str], variables: &[(&str, &str)]) -> Result<Vec<String>> {
    package::install(package::BUILD)?;
    package::install(package::TEST)?;
    let ring = Ring { name: "prove", limit_s: 6 * 3600, binaries: &[] };
    let binaries = workspace::test_binaries(workspace::build_tests())?;
    let mut count = Count::default();
    for binary in workspace::named(&binaries, binary)? {
        let mut command = binary.command();
        command.args(args).args(["--nocapture", "--test-threads", "1"]);
        command.envs(variables.iter().copied().filter(|(name, _)| std::env::var_os(name).is_none()));
        run_tests(&ring, &command, &mut count, &channel().0)?;
    }
    found_tests(&count)?;
    Ok(count.skip_reasons.into_iter().collect())
}

/// Returns a command that runs `inner` with a time limit.
fn with_limit(inner: &Command, limit_s: u32) -> Command {
    let mut command = Command::new("timeout");
    command.args(["--foreground", "--kill-after=30"]).arg(limit_s.to_string());
    command.arg(inner.get_program()).args(inner.get_args());
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(dir) = inner.get_current_dir() {
        command.current_dir(dir);
    }
    command
}

/// Runs nextest or a test binary with the ring's time limit, prints its output and adds the numbers of tests to `total`.
/// Sends to `started` when the tests of `hosts` start: until then cargo locks the folder in which the lints compile.
fn run_tests(ring: &Ring, tests: &Command, total: &mut Count, started: &Sender<()>) -> Result<()> {
    let shown = program::line(tests);
    let mut command = with_limit(tests, ring.limit_s);
    let built = program::built("debug")?;
    command.env("SWARM_TEST_SHIM", built.join("swarmd-shim"));
    let skip_report = built.join(format!("skipped-{}.txt", std::process::id()));
    std::fs::write(&skip_report, "").with_context(|| format!("create {}", skip_report.display()))?;
    command.env("SWARM_TEST_SKIPPED", &skip_report).env("SWARM_BIN_DIR", built);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("run `{shown}`"))?;
    let streams = (child.stdout.take(), child.stderr.take());
    let runner = if tests.get_args().next().is_some_and(|word| word == "nextest") {
        "Summary ["
    } else {
        "test result:"
    };
    let print_error = |line: &str| {
        eprintln!("{line}");
        if ring.name == "hosts" && line.trim_start().starts_with("Starting ") {
            started.send(()).ok();
        }
    };
    let (out, err) = std::thread::scope(|scope| {
        let out = scope.spawn(|| streams.0.map(|pipe| pass_on(pipe, runner, |line| println!("{line}"))));
        let err = scope.spawn(move || streams.1.map(|pipe| pass_on(pipe, runner, print_error)));
        (out.join().ok().flatten(), err.join().ok().flatten())
    });
    for count in [out, err].into_iter().flatten() {
        total.passed += count.passed;
        total.failed += count.failed;
        // nextest prints each failure twice
        for reason in count.reasons {
            if !total.reasons.contains(&reason) {
                total.reasons.push(reason);
            }
        }
    }
    let status = child.wait().with_context(|| format!("run `{shown}`"))?;
    total.skip(&std::fs::read_to_string(&skip_report).context("read the list of skipped tests")?);
    std::fs::remove_file(&skip_report).context("remove the list of skipped tests")?;
    match status.code() {
        Some(0) => Ok(()),
        Some(124 | 137) => bail!("not done after {} s", ring.limit_s),
        _ => bail!("{shown}: {status}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_binary_is_in_one_ring() {
        let rings_of = |binary| RINGS.iter().filter(|ring| ring.has(binary)).map(|ring| ring.name).collect();
        let found: [Vec<&str>; 4] = ["swarm_tests", "tidy", "cluster", "hosts"].map(rings_of);
        assert_eq!(found, [["units"], ["sim"], ["cluster"], ["hosts"]]);
        let filter = |name: &str| RINGS.iter().find(|ring| ring.name == name).unwrap().filter();
        assert_eq!(filter("hosts"), "binary(=hosts)");
        let others = ["sim", "cluster", "hosts"].map(filter).join(" or ");
        assert_eq!(filter("units"), format!("not ({others})"));
    }

    #[test]
    fn a_ring_without_tests_fails() {
        assert!(found_tests(&Count::default()).is_err());
        assert!(found_tests(&Count { failed: 1, ..Count::default() }).is_ok());
    }
}
