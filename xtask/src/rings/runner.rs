//! Runs selected tests with nextest where it is installed, and otherwise one test binary after the other.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use super::{Ring, Turn, environment, progress};
use crate::test_output::{Count, is_pass, is_routine, pass_on};
use crate::workspace::{self, TestBinary};
use crate::{package, program};

/// Tests of `hosts` that run at the same time, more than there are processors because they mostly wait.
/// `.config/nextest.toml` lists those that run alone.
const HOSTS_AT_ONCE: &str = "3";

/// The part of a test binary that runs.
pub struct Selection<'a> {
    pub binary: &'a TestBinary,
    pub selected: Vec<&'a str>,
    pub left_out: Vec<&'a str>,
}

fn has_nextest() -> bool {
    package::find("cargo-nextest").is_some()
}

/// Returns the file that lists the binaries that cargo selects by default, or the others. No single command has both.
fn binaries_file(is_default: bool) -> Result<PathBuf> {
    Ok(program::built("debug")?.join(if is_default {
        "nextest-default.json"
    } else {
        "nextest-privileged.json"
    }))
}

/// Lists the compiled test binaries for nextest. Without the lists it starts a build, which waits for the lints.
pub fn record_binaries() -> Result<()> {
    if !has_nextest() {
        return Ok(());
    }
    for (is_default, targets) in [(true, vec!["--tests"]), (false, workspace::privileged_targets())] {
        let path = binaries_file(is_default)?;
        let file = std::fs::File::create(&path).with_context(|| format!("create {}", path.display()))?;
        let mut list = workspace::cargo("nextest list");
        list.args(targets).args(["--cargo-quiet", "--list-type=binaries-only", "--message-format=json"]);
        program::show(list.stdout(file))?;
    }
    Ok(())
}

/// Runs the tests of a ring.
pub fn run(ring: &Ring, selections: &[Selection], count: &mut Count) -> Result<()> {
    let total = selections.iter().map(|selection| selection.selected.len()).sum();
    progress::set_total(ring.name, total);
    let mut commands = Vec::new();
    if has_nextest() {
        for is_default in [true, false] {
            let selections: Vec<_> =
                selections.iter().filter(|one| one.binary.is_default == is_default).collect();
            commands.extend(with_nextest(ring, &selections, &binaries_file(is_default)?));
        }
    } else {
        commands.extend(
            selections.iter().filter(|one| !one.selected.is_empty()).map(|one| without_nextest(ring, one)),
        );
    }
    let skipped_before = count.skipped;
    let mut result = Ok(());
    for command in commands {
        result = result.and(run_command(ring, &command, count));
    }
    result?;
    let reported = count.passed + count.skipped - skipped_before;
    ensure!(reported == total as u64, "{total} tests were selected, but {reported} ran");
    Ok(())
}

/// Returns the command for tests of the binaries that a file lists, unless no test is selected.
fn with_nextest(ring: &Ring, selections: &[&Selection], binaries: &Path) -> Option<Command> {
    selections.iter().find(|one| !one.selected.is_empty())?;
    // Binaries of different packages may have the same name.
    let mut filters: BTreeMap<&str, (Vec<&str>, Vec<&str>)> = BTreeMap::new();
    for one in selections {
        let (selected, left_out) = filters.entry(&one.binary.name).or_default();
        selected.extend(&one.selected);
        left_out.extend(&one.left_out);
    }
    let mut run = program::cargo_command();
    run.args(["nextest", "run", "--binaries-metadata"]).arg(binaries);
    run.args(["--no-fail-fast", "--no-tests=fail", "--run-ignored=all", "--status-level=pass"]);
    if ring.name == "hosts" {
        run.args(["--test-threads", HOSTS_AT_ONCE]);
    }
    for (binary, (selected, left_out)) in filters {
        // The shorter list, because the length of an argument is limited.
        let (operator, tests) =
            if selected.len() < left_out.len() { ('&', selected) } else { ('-', left_out) };
        let tests: String = tests.iter().map(|test| format!(" | test(={test})")).collect();
        run.arg("-E").arg(format!("binary(={binary}) {operator} (none(){tests})"));
    }
    Some(run)
}

fn without_nextest(ring: &Ring, selection: &Selection) -> Command {
    let mut command = selection.binary.command();
    if ["cluster", "hosts"].contains(&ring.name) || selection.binary.name == "wireguard" {
        // Tests of clusters measure times and have deadlines. Those of the tunnel bind a port again right after closing it,
        // which fails while another test's child process holds a copy of the socket.
        command.args(["--test-threads", "1"]);
    } else if selection.binary.is_integration {
        // The tests share a process, and some of them count its open files.
        command.args(["--test-threads", "2"]);
    }
    command.args(["--include-ignored", "--exact"]);
    command.args(selection.left_out.iter().flat_map(|test| ["--skip", test]));
    command
}

/// Runs the tests of a binary that these arguments select. `variables` select their long form, unless they are set already.
/// Returns the reasons of the tests that were skipped.
pub fn run_long_form(binary: &str, args: &[&str], variables: &[(&str, &str)]) -> Result<Vec<String>> {
    let ring =
        Ring { name: "prove", turn: Turn::First, limit_s: 6 * 3600, binaries: &[], tools: &[], servers: &[] };
    package::install(package::BUILD)?;
    if let Some(own) = super::RINGS.iter().find(|ring| ring.has(binary)) {
        package::install(&[own.tools, own.servers].concat().concat())?;
    }
    let binaries =
        if binary == "sim" { workspace::build_simulation()? } else { workspace::build_all_tests()? };
    let mut count = Count::default();
    for binary in workspace::named(&binaries, binary)? {
        let mut command = binary.command();
        command.args(args).args(["--include-ignored", "--nocapture", "--test-threads", "1"]);
        command.envs(
            variables
                .iter()
                .copied()
                .filter(|(name, _)| std::env::var_os(name).is_none_or(|value| value.is_empty())),
        );
        run_command(&ring, &command, &mut count)?;
    }
    super::found_tests(&count)?;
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

/// Runs nextest or a test binary with the ring's time limit, prints what is not routine and adds the numbers of tests to
/// `total`.
fn run_command(ring: &Ring, tests: &Command, total: &mut Count) -> Result<()> {
    let (shown, summary) = if tests.get_args().next().is_some_and(|word| word == "nextest") {
        ("cargo nextest".to_owned(), "Summary [")
    } else {
        (program::line(&Command::new(tests.get_program())), "test result:")
    };
    let mut command = with_limit(tests, ring.limit_s);
    // They would send the commands of a test to the developer's own cluster.
    for name in ["SWARM_HOST", "SWARM_CONTEXT", "DOCKER_HOST", "DOCKER_CONTEXT"] {
        command.env_remove(name);
    }
    let is_set = |name: &str| tests.get_envs().any(|(own, _)| own == name);
    command.envs(environment::variables().into_iter().filter(|(name, _)| !is_set(name)));
    let built = program::built("debug")?;
    command.env("SWARM_TEST_SHIM", built.join("swarmd-shim")).env("PATH", package::search_path()?);
    let skip_report = built.join(format!("skipped-{}.txt", std::process::id()));
    std::fs::write(&skip_report, "").with_context(|| format!("create {}", skip_report.display()))?;
    command.env("SWARM_TEST_SKIPPED", &skip_report).env("SWARM_BIN_DIR", built);
    // The output is parsed, and CI systems ask for colors.
    command.env("CARGO_TERM_COLOR", "never").stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("run `{shown}`"))?;
    let streams = (child.stdout.take(), child.stderr.take());
    let print = |line: &str| {
        if is_pass(line) {
            progress::count_test(ring.name);
        }
        if ring.name == "prove" || !is_routine(line) {
            println!("{line}");
        }
    };
    let (out, err) = std::thread::scope(|scope| {
        let out = scope.spawn(|| streams.0.map(|pipe| pass_on(pipe, summary, print)));
        let err = scope.spawn(move || streams.1.map(|pipe| pass_on(pipe, summary, print)));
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
