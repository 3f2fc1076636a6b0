//! `swarmd --self-test`: runs a temporary cluster of two nodes on this machine, and tests its features with `swarmctl`.
//!
//! ```text
//! swarmd --self-test     prints the results, handles signals, removes the directory and the cgroups
//! └ init                 first process of new PID and mount namespaces: everything in them ends with it
//!   └ checks             in a new network namespace: starts the daemons, runs the checks, writes their results
//!     └ swarmd (two)     each in a network namespace of its own
//!       └ probe          `swarmd-shim --self-test-probe` in a container
//! ```

mod check;
mod cluster;
mod host;
mod image;
mod network;
mod report;
mod sandbox;
mod workspace;

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::sys::signal::{SigSet, Signal};

use crate::args::Args;
use host::{Facts, Installation};
use report::{CheckResult, Outcome, Report};
use workspace::Workspace;

/// First argument of the processes that the self-test starts from this binary. The second is the process's role.
pub(crate) const ARGUMENT: &str = "--self-test-process";

/// Runs the self-test. The exit code is 1 if a check has failed, and 128 + N after signal N.
pub(crate) fn main(args: &Args) -> ExitCode {
    exit_code(run(args))
}

/// Runs one of the self-test's own processes. `words` follow [`ARGUMENT`].
pub(crate) fn process_main(mut words: impl Iterator<Item = OsString>) -> ExitCode {
    let role = words.next().unwrap_or_default();
    let words: Vec<OsString> = words.collect();
    exit_code(match role.to_str() {
        Some("init") => sandbox::init(&words),
        Some("checks") => check::main(&words),
        _ => Err(anyhow::anyhow!("{ARGUMENT} is internal: use --self-test")),
    })
}

fn exit_code(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|e| {
        eprintln!("swarmd: self-test: {e:#}");
        ExitCode::FAILURE
    })
}

enum Event {
    Result(CheckResult),
    Signal(Signal),
    End,
}

fn run(args: &Args) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(nix::unistd::geteuid().is_root(), "it needs root: run `sudo swarmd --self-test`");
    let (sender, events) = mpsc::channel();
    forward_signals(sender.clone())?;
    let installation = Installation::read(args)?;
    let workspace = Workspace::create(&installation.state_dir)?;
    let mut report = Report::begin(args.format, &Facts::read(&installation.state_dir, &workspace.dir));
    let ended = run_checks(&workspace, &installation, &mut report, sender, &events);
    let began = Instant::now();
    let outcome = match workspace.remove() {
        Ok(()) => Outcome::Passed { detail: "the temporary directory and cgroups are removed".to_owned() },
        Err(e) => Outcome::failed(&e, "run the self-test again, which removes what is left", Vec::new()),
    };
    report.add(&CheckResult::new("cleanup", began, outcome));
    match ended? {
        Some(signal) => {
            eprintln!("swarmd: self-test: interrupted by {signal}");
            Ok(ExitCode::from(128 + signal as u8))
        }
        None => Ok(report.end()),
    }
}

/// Must be called before any thread is started: threads inherit the signal mask.
fn forward_signals(sender: mpsc::Sender<Event>) -> anyhow::Result<()> {
    let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT]);
    signals.thread_block().context("block signals")?;
    std::thread::spawn(move || signals.wait().is_ok_and(|signal| sender.send(Event::Signal(signal)).is_ok()));
    Ok(())
}

/// Reports the results until all processes of the test have ended. Returns the signal that has interrupted it.
fn run_checks(
    workspace: &Workspace,
    installation: &Installation,
    report: &mut Report,
    sender: mpsc::Sender<Event>,
    events: &mpsc::Receiver<Event>,
) -> anyhow::Result<Option<Signal>> {
    let mut init = sandbox::start(workspace, installation)?;
    let output = BufReader::new(init.stdout.take().expect("the output is a pipe"));
    std::thread::spawn(move || {
        let results =
            output.lines().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok());
        results.map(Event::Result).chain([Event::End]).all(|event| sender.send(event).is_ok())
    });
    let mut missing = check::names();
    let signal = loop {
        match events.recv() {
            Ok(Event::Result(result)) => {
                missing.retain(|name| *name != result.check);
                report.add(&result);
            }
            Ok(Event::Signal(signal)) => break Some(signal),
            Ok(Event::End) | Err(_) => break None,
        }
    };
    init.kill().and_then(|()| init.wait()).context("stop the test's processes")?;
    anyhow::ensure!(signal.is_some() || missing.is_empty(), "it ended before: {}", missing.join(", "));
    Ok(signal)
}

/// Returns a command that runs this binary, without the variables that configure the real daemon and `swarmctl`.
fn swarmd() -> anyhow::Result<Command> {
    let mut command = isolated(std::env::current_exe().context("find this binary")?);
    command.arg0("swarmd");
    Ok(command)
}

fn isolated(program: impl Into<OsString>) -> Command {
    let mut command = Command::new(program.into());
    let kept = ["PATH", "RUST_BACKTRACE", SLOWNESS];
    command.env_clear().envs(kept.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    command
}

const SLOWNESS: &str = "SWARM_TEST_SLOWNESS";

/// Returns the time limit of one step. A step takes about a second, and up to 30 times that under emulation.
fn time_limit() -> Duration {
    let slowness = std::env::var(SLOWNESS).ok().and_then(|factor| factor.parse::<u16>().ok());
    Duration::from_secs(120) * u32::from(slowness.unwrap_or(1).max(1))
}

/// Calls `attempt` until it returns a value or fails. `what` completes "timed out waiting for".
fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> anyhow::Result<Option<T>>) -> anyhow::Result<T> {
    let (began, limit) = (Instant::now(), time_limit());
    loop {
        if let Some(value) = attempt()? {
            return Ok(value);
        }
        anyhow::ensure!(
            began.elapsed() < limit,
            "timed out after {} s waiting for {what} (on a very slow machine, raise the limit with {SLOWNESS}=4)",
            limit.as_secs()
        );
        // The pause grows, so that attempts do not take the CPU from a slow machine.
        std::thread::sleep((began.elapsed() / 8).clamp(Duration::from_millis(2), Duration::from_secs(1)));
    }
}
