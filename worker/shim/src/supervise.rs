//! Supervisor: creates one container, writes its log, and records how it ended.
//!
//! It first leaves the daemon's session and process group, so that signals to the daemon do not reach the
//! container. It holds the bundle's lock from before its first step until after its last.

mod output;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::ExitCode;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{Pid, pipe2};
use swarm_worker_network_fdstore::receive_files;

use crate::bundle::Bundle;
use crate::cgroup::CgroupPlan;
use crate::changes::Changes;
use crate::clock;
use crate::config::{CONFIG_VERSION, ContainerConfig, Hook, LogTarget, OLDEST_VERSION};
use crate::console::Console;
use crate::hooks::{self, Turn};
use crate::id_mapping::{self, IdMapping};
use crate::lease::{self, Lease, Watch};
use crate::log::{Cutter, Stream, Writer};
use crate::record::{self, Cause, Durability, Exit, Process, StartFailure, Started};
use crate::{init, namespace, sys};
use output::{Output, Sink};

/// Entry point of `swarmd-shim`. Standard input is the locked lock file, and standard output the pipe on
/// which the daemon waits for one record: [`Started`] or [`StartFailure`].
pub fn main(bundle: &Path) -> ExitCode {
    sys::close_from(3);
    match sys::fork() {
        Ok(sys::Fork::Parent) => return ExitCode::SUCCESS,
        Ok(sys::Fork::Child) => {}
        Err(e) => {
            eprintln!("fork: {e}");
            return ExitCode::FAILURE;
        }
    }
    match supervise(&Bundle::new(bundle)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("supervise {}: {e}", bundle.display());
            ExitCode::FAILURE
        }
    }
}

fn supervise(bundle: &Bundle) -> io::Result<()> {
    nix::unistd::setsid()?;
    sys::block_signals();
    let acknowledge = io::stdout().as_fd().try_clone_to_owned()?;
    let lock = take_lock(bundle)?;
    let null = File::options().read(true).write(true).open("/dev/null")?;
    nix::unistd::dup2_stdin(&null)?;
    nix::unistd::dup2_stdout(&null)?;
    drop(null);
    let myself = Process::find(i32::try_from(std::process::id()).map_err(io::Error::other)?)?;
    lock.write_all_at(myself.to_line().as_bytes(), 0)?;
    // If this is not allowed, the kernel is only more likely to kill the supervisor when memory runs out.
    let _hardened = fs::write("/proc/self/oom_score_adj", "-999");

    let mut held = Some((lock, acknowledge));
    let begun = start(bundle, myself, &mut held).or_else(|failure| {
        id_mapping::fall_back(bundle, failure)?;
        start(bundle, myself, &mut held)
    });
    let (_lock, acknowledge) = held.expect("only the first process lets go of them");
    match begun {
        Ok(running) => {
            tell(acknowledge, &serde_json::to_vec(&Ok::<_, ()>(running.started))?);
            running.keep(bundle)
        }
        Err(failure) => {
            let failure = StartFailure { failed_at_ms: clock::now_ms(), ..failure };
            let written = record::write_last(&bundle.error(), &failure, Durability::Synced);
            tell(acknowledge, &serde_json::to_vec(&Err::<(), _>(failure))?);
            written
        }
    }
}

/// Sends a record to the daemon. Errors are ignored: if the daemon has ended, the next one reads the record
/// from disk.
fn tell(pipe: OwnedFd, record: &[u8]) {
    let _told = File::from(pipe).write_all(record);
}

/// Returns the lock file. The daemon passes it as standard input, so that the lock is held without
/// interruption while a container starts. A supervisor that was started manually takes the lock itself.
fn take_lock(bundle: &Bundle) -> io::Result<File> {
    let given = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (a, b) = (given.metadata()?, fs::metadata(bundle.lock()));
    if b.is_ok_and(|b| (a.dev(), a.ino()) == (b.dev(), b.ino())) {
        return Ok(given);
    }
    let own = File::options().create(true).truncate(false).read(true).write(true).open(bundle.lock())?;
    own.try_lock().map_err(|e| io::Error::other(format!("bundle is in use: {e}")))?;
    Ok(own)
}

struct Running {
    started: Started,
    child: sys::Child,
    stdout: OwnedFd,
    stderr: OwnedFd,
    log: Sink,
    console: Option<Console>,
    /// Kept open, so that the program's input does not end.
    _stdin: Option<OwnedFd>,
    cgroup: CgroupPlan,
    hooks: Vec<Hook>,
    /// `None` if the container needs no lease.
    watch: Option<Watch>,
    changes: Changes,
    /// Effect of a power loss on the record of the end.
    durability: Durability,
}

fn read_config(bundle: &Bundle) -> Result<ContainerConfig, StartFailure> {
    let text = fs::read(bundle.config())
        .map_err(|e| StartFailure::setup(format!("read {}: {e}", bundle.config().display())))?;
    let config: ContainerConfig = serde_json::from_slice(&text)
        .map_err(|e| StartFailure::setup(format!("read {}: {e}", bundle.config().display())))?;
    if !(OLDEST_VERSION..=CONFIG_VERSION).contains(&config.version) {
        let message = format!("container was created by another version ({})", config.version);
        return Err(StartFailure::setup(message));
    }
    Ok(config)
}

/// Lock and response pipe. Both show the daemon that a supervisor is running.
type Held = (File, OwnedFd);

/// Creates the container and starts its program. The first process closes `held`: it may hang in a mount that
/// not even SIGKILL ends, and must not be mistaken for a supervisor.
fn start(bundle: &Bundle, myself: Process, held: &mut Option<Held>) -> Result<Running, StartFailure> {
    let mut config = read_config(bundle)?;
    let lease = lease::check(bundle, &config)?;
    let mapping = IdMapping::for_start(&mut config)?;
    let pipe = || pipe2(OFlag::O_CLOEXEC).map_err(|e| StartFailure::setup(format!("create a pipe: {e}")));
    let (stdout, stdout_in) = pipe()?;
    let (stderr, stderr_in) = pipe()?;
    let (orphaned, alive) = pipe()?;
    let (status, status_in) = pipe()?;
    let stdin = (config.open_stdin && !config.tty).then(pipe).transpose()?;
    let (stdin_out, stdin) = stdin.unzip();
    let (terminal, terminal_in) = config.tty.then(socket_pair).transpose()?.unzip();
    let turns = hooks::write_bundle(bundle, &config).and_then(|()| Turn::pair(&config));
    let (turn, turn_in) = turns.map_err(|e| StartFailure::setup(format!("prepare for hooks: {e}")))?;
    let cgroup_entry =
        config.cgroup.make().inspect_err(|_| clean(&config.cgroup)).map_err(StartFailure::setup)?;
    let changes = Changes::open(&config.watched_mounts);
    let child = match namespace::clone(&config, cgroup_entry.clone_into_dir.as_ref().map(AsFd::as_fd)) {
        Err(e) => {
            clean(&config.cgroup);
            return Err(StartFailure::setup(format!("create namespaces: {e}")));
        }
        Ok(None) => {
            drop((stdout, stderr, alive, status, terminal, stdin, turn, held.take()));
            let pipes = init::Pipes {
                stdout: stdout_in,
                stderr: stderr_in,
                orphaned,
                status: status_in,
                terminal: terminal_in,
                stdin: stdin_out,
                turn: turn_in,
                changes,
            };
            init::run(bundle, &config, cgroup_entry, pipes, mapping)
        }
        Ok(Some(child)) => child,
    };
    drop((stdout_in, stderr_in, orphaned, status_in, terminal_in, stdin_out, turn_in, cgroup_entry));
    let begun = watch_lease(bundle, &config, &child, lease)
        .and_then(|watch| Ok((begin(bundle, &config, &child, status, turn, myself)?, watch)));
    // With a terminal, the program's output comes from there, and the pipes are closed.
    let terminal = terminal.filter(|_| begun.is_ok());
    let stdout = terminal.and_then(|socket| receive_files(&socket).ok()?.pop()).unwrap_or(stdout);
    drop(alive); // only now: for the child, a closed pipe means that the supervisor has ended
    let begun = begun.and_then(|begun| Ok((begun, console(bundle, &config, &stdout, stdin)?)));
    match begun {
        Ok((((started, log), watch), (console, _stdin))) => {
            let log = Sink((config.log_target != LogTarget::Nowhere).then_some(log));
            let durability = if config.transient { Durability::ThisBoot } else { Durability::Synced };
            let (cgroup, hooks) = (config.cgroup, config.hooks);
            Ok(Running {
                started,
                child,
                stdout,
                stderr,
                log,
                console,
                _stdin,
                cgroup,
                hooks,
                watch,
                changes,
                durability,
            })
        }
        Err(failure) => Err(abandon(bundle, &config, &child, failure)),
    }
}

fn socket_pair() -> Result<(OwnedFd, OwnedFd), StartFailure> {
    let (ours, its) = UnixStream::pair().map_err(|e| StartFailure::setup(format!("create a socket: {e}")))?;
    Ok((ours.into(), its.into()))
}

/// Ends a container whose start has failed, and returns the failure.
fn abandon(bundle: &Bundle, config: &ContainerConfig, child: &sys::Child, why: StartFailure) -> StartFailure {
    sys::kill(child.pid);
    let _ended = waitpid(Pid::from_raw(child.pid), None);
    clean(&config.cgroup);
    hooks::stopped(bundle, &config.hooks);
    why
}

/// Begins to enforce the lease, if there is one. This comes after the fork, which allows no other thread, and before all
/// steps that may hang.
fn watch_lease(
    bundle: &Bundle,
    config: &ContainerConfig,
    child: &sys::Child,
    lease: Option<Lease>,
) -> Result<Option<Watch>, StartFailure> {
    let watch = lease.map(|lease| Watch::start(bundle, config, child, lease)).transpose();
    watch.map_err(|e| StartFailure::setup(format!("watch the lease: {e}")))
}

/// Opens the container's console, if it has one. The console then owns the program's input.
fn console(
    bundle: &Bundle,
    config: &ContainerConfig,
    output: &OwnedFd,
    stdin: Option<OwnedFd>,
) -> Result<(Option<Console>, Option<OwnedFd>), StartFailure> {
    if !config.console {
        return Ok((None, stdin));
    }
    let open = || {
        let input = if config.tty { Some(output.try_clone()?) } else { stdin };
        Console::open(bundle, input.map(File::from), config.tty)
    };
    let console = open().map_err(|e| StartFailure::setup(format!("open the console: {e}")))?;
    Ok((Some(console), None))
}

fn begin(
    bundle: &Bundle,
    config: &ContainerConfig,
    child: &sys::Child,
    status: OwnedFd,
    turn: Option<Turn>,
    myself: Process,
) -> Result<(Started, Writer), StartFailure> {
    let log = fs::create_dir_all(bundle.log())
        .and_then(|()| Writer::open(&bundle.log(), config.log))
        .map(|log| log.with_positions(config.log_target.run()))
        .map_err(|e| StartFailure::setup(format!("open the log: {e}")))?;
    let init = Process::find(child.pid)
        .map_err(|e| StartFailure::setup(format!("inspect the first process: {e}")))?;
    turn.map_or(Ok(()), |turn| turn.take(bundle, config, child.pid))?;
    let mut failure = Vec::new();
    File::from(status)
        .read_to_end(&mut failure)
        .map_err(|e| StartFailure::setup(format!("wait for the first process: {e}")))?;
    if !failure.is_empty() {
        return Err(serde_json::from_slice(&failure)
            .unwrap_or_else(|_| StartFailure::setup(String::from_utf8_lossy(&failure).into_owned())));
    }
    id_mapping::note_start(bundle, config)?;
    hooks::started(bundle, config, child.pid)?;
    let started = Started { init, supervisor: myself, started_at_ms: clock::now_ms() };
    record::write(&bundle.started(), &started, Durability::ThisBoot)
        .map_err(|e| StartFailure::setup(format!("write {}: {e}", bundle.started().display())))?;
    Ok((started, log))
}

impl Running {
    /// Copies output to the log until the first process has ended, then records the result.
    fn keep(mut self, bundle: &Bundle) -> io::Result<()> {
        for pipe in [&self.stdout, &self.stderr] {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        let mut outputs = [
            Output { pipe: Some(self.stdout), cutter: Cutter::new(Stream::Stdout) },
            Output { pipe: Some(self.stderr), cutter: Cutter::new(Stream::Stderr) },
        ];
        let mut buffer = vec![0u8; 16 << 10];
        let console = self.console.as_ref();
        if let Some(console) = console {
            console.wait_for_first();
        }
        loop {
            let ended = wait(&self.child.pidfd, &outputs, &self.changes)?;
            self.changes.record(bundle);
            for output in &mut outputs {
                output.carry(&mut buffer, &mut self.log, console, ended);
            }
            if ended {
                break;
            }
        }
        let status = waitpid(Pid::from_raw(self.child.pid), None)?;
        let (code, signal) = match status {
            WaitStatus::Exited(_, code) => (code, None),
            WaitStatus::Signaled(_, signal, _) => (128 + signal as i32, Some(signal as i32)),
            other => return Err(io::Error::other(format!("unexpected end: {other:?}"))),
        };
        let error = self.watch.as_ref().filter(|_| signal == Some(libc::SIGKILL)).and_then(Watch::error);
        // Output written between the last poll and the end. No process is left that could write more.
        for output in &mut outputs {
            output.carry(&mut buffer, &mut self.log, console, true);
            output.finish(&mut self.log);
        }
        let oom_killed = self.cgroup.oom_killed();
        clean(&self.cgroup);
        hooks::stopped(bundle, &self.hooks);
        let cause = if error.is_some() { Cause::LeaseEnded } else { Cause::Other };
        let exit = Exit { code, signal, oom_killed, finished_at_ms: clock::now_ms(), error, cause };
        record::write_last(&bundle.exit(), &exit, self.durability)
    }
}

/// Waits until there is output or a write, or the first process has ended; true if it has.
fn wait(pidfd: &OwnedFd, outputs: &[Output; 2], changes: &Changes) -> io::Result<bool> {
    let mut fds = vec![PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)];
    let open = outputs.iter().filter_map(|o| o.pipe.as_ref());
    fds.extend(open.map(AsFd::as_fd).chain(changes.files()).map(|file| PollFd::new(file, PollFlags::POLLIN)));
    poll(&mut fds, PollTimeout::NONE)?;
    Ok(fds[0].revents().is_some_and(|r| !r.is_empty()))
}

/// Kills the remaining processes in the cgroups and removes these. The kernel needs a moment to release ended
/// processes, so this is repeated for a while; the runtime removes later what remains.
fn clean(cgroup: &CgroupPlan) {
    const ATTEMPTS: u16 = 60;
    for attempt in 0..ATTEMPTS {
        if cgroup.remove() {
            return;
        }
        cgroup.processes().into_iter().for_each(sys::kill);
        let pause = PollTimeout::from((1 + attempt).min(50));
        let _paused = poll(&mut [], pause);
    }
}
