//! `swarmd-shim --exec BUNDLE`: runs another program in a running container, or reads and writes a container's files.
//!
//! The program gets the same namespaces, cgroups, limits and privileges as the container's own. It inherits
//! the output of this process, which ends with the program's exit code. With a terminal, input consists of
//! frames ([`Frame`]) with the user's input and the window size.

mod frame;

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, setns};
use serde::{Deserialize, Serialize};

use crate::bundle::Bundle;
use crate::capability::{COUNT, Set};
use crate::config::ContainerConfig;
use crate::exec;
use crate::files::{self, FileWork};
use crate::id_mapping::{self, IdMapping};
use crate::kernel_files::open_null;
use crate::record::{self, StartFailure, Started};
use crate::sealed::open_sealed;
use crate::terminal::Terminal;
use crate::{at_rest, debug_root, init, procfs, reaper, seccomp, sys};
pub use frame::Frame;

/// First argument of `swarmd-shim` for this command; the bundle follows.
pub const ARGUMENT: &str = "--exec";
/// Environment variable with the [`ExecConfig`]: all users of the host can read arguments, but only root the
/// environment.
pub const CONFIG_VARIABLE: &str = "SWARMD_EXEC";

/// Program to run in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExecConfig {
    /// Program and its arguments. The program is searched in the container's `$PATH`.
    pub args: Vec<String>,
    /// Variables `NAME=value`, in addition to the container's.
    pub env: Vec<String>,
    /// User as `user[:group]`; empty: the container's.
    pub user: String,
    /// Working directory; empty: the container's.
    pub cwd: String,
    /// True for all capabilities and no system call filter.
    pub privileged: bool,
    /// Rows and columns of the terminal; `None`: no terminal.
    pub tty: Option<(u16, u16)>,
    /// True to return as soon as the program runs. The program then has no input or output.
    pub detach: bool,
    /// True if SIGTERM ends the program with all processes that it has started.
    pub ends_whole: bool,
    /// Layers of another image, topmost first. The program uses these files, and finds the container's at
    /// `/proc/1/root`.
    pub layers: Vec<PathBuf>,
    /// Operation on the container's files, instead of a program.
    pub files: Option<FileWork>,
}

/// Entry point of `swarmd-shim --exec`.
pub fn main(bundle: &Path) -> ExitCode {
    let text = std::env::var(CONFIG_VARIABLE).unwrap_or_default();
    let failure = match serde_json::from_str(&text) {
        Ok(request) => match run(&Bundle::new(bundle), &request) {
            Ok(code) => sys::leave(code),
            Err(failure) => failure,
        },
        Err(e) => StartFailure::setup(format!("read the request: {e}")),
    };
    eprintln!("{}", failure.message);
    sys::leave(failure.code)
}

fn run(bundle: &Bundle, request: &ExecConfig) -> Result<i32, StartFailure> {
    let fail = |what: &str, e: &io::Error| StartFailure::of(what, e);
    let gone = || StartFailure::setup("the container is not running");
    let config: ContainerConfig = record::read(&bundle.config())
        .map_err(|e| fail("read the container's settings", &e))?
        .ok_or_else(gone)?;
    let started: Option<Started> =
        record::read(&bundle.started()).map_err(|e| fail("find the container's process", &e))?;
    let Some(first) = started.map(|started| started.init).filter(|init| init.is_present()) else {
        let work = request.files.as_ref().ok_or_else(gone)?;
        at_rest::enter(bundle, config)?;
        return Ok(files::run(work, None));
    };
    let pidfd = swarm_sys::process::pidfd_open(first.pid).map_err(|_| gone())?;
    // The process id may have been reused before the pidfd was opened.
    if !first.is_present() {
        return Err(gone());
    }
    let mapping = IdMapping::of_running(&config, first).map_err(|_| gone())?;
    let cgroup_entry = config.cgroup.open(Some(first.pid)).map_err(StartFailure::setup)?;
    let null = null(request).map_err(|e| fail("open the null device", &e))?;
    let open_files: OwnedFd = File::open("/proc/self/fd").map_err(|e| fail("open /proc/self/fd", &e))?.into();
    procfs::set_oom_score(&config)?;
    // Programs of the container must not read this process's memory or open files.
    sys::prctl(libc::PR_SET_DUMPABLE, 0).map_err(|e| fail("hide from the container", &e))?;
    setns(&pidfd, namespaces(request)).map_err(|e| fail("enter the container", &e.into()))?;
    let terminal = request.tty.map(|size| Terminal::open_entered(&open_files, size)).transpose();
    let terminal = terminal.map_err(|e| fail("make a terminal", &e))?;
    drop(open_files);
    let started = request.detach.then(|| nix::unistd::pipe2(OFlag::O_CLOEXEC)).transpose();
    let mut started = started.map_err(|e| fail("make a pipe", &e.into()))?;
    sys::block_signals();
    // Operations on files run outside of the container's cgroup, which may have no memory left.
    let group = cgroup_entry.clone_into_dir.as_ref().filter(|_| request.files.is_none()).map(AsFd::as_fd);
    let child = sys::clone(0, group).map_err(|e| fail("start a process in the container", &e))?;
    let Some(child) = child else {
        sys::reset_signals();
        if let Some(work) = &request.files {
            drop((cgroup_entry, pidfd));
            sys::leave(files::run(work, mapping));
        }
        let output = request.detach.then_some(null);
        // After the cgroups: with `nsdelegate`, which systemd sets, the kernel moves a process only between cgroups that
        // are both inside the caller's cgroup namespace.
        let entered = cgroup_entry.enter().and_then(|()| Ok(setns(pidfd, CloneFlags::CLONE_NEWCGROUP)?));
        let failure = match entered {
            Ok(()) => become_program(bundle, config, request, terminal.as_ref(), output.as_ref(), mapping),
            Err(e) => fail("enter the container's cgroups", &e),
        };
        match started.take() {
            // Fails only if this command has ended.
            Some((_, told)) => {
                drop(File::from(told).write_all(&serde_json::to_vec(&failure).unwrap_or_default()))
            }
            None => eprintln!("{}", failure.message),
        }
        sys::leave(failure.code)
    };
    drop((cgroup_entry, pidfd));
    if let Some((told, ours)) = started {
        drop(ours);
        return until_started(told);
    }
    match terminal {
        Some(terminal) => Ok(terminal.carry(child.pid)),
        None => Ok(follow(child.pid, &null)),
    }
}

/// Waits for the start of the program, which closes the pipe. Data in the pipe is the reason of a failed start.
fn until_started(pipe: OwnedFd) -> Result<i32, StartFailure> {
    let mut told = Vec::new();
    File::from(pipe)
        .read_to_end(&mut told)
        .map_err(|e| StartFailure::of("wait for the program to start", &e))?;
    match serde_json::from_slice(&told) {
        Ok(failure) => Err(failure),
        Err(_) => Ok(0),
    }
}

/// The namespaces to enter before the process is created. The process enters the cgroup namespace itself.
fn namespaces(request: &ExecConfig) -> CloneFlags {
    let own = CloneFlags::CLONE_NEWPID
        | CloneFlags::CLONE_NEWNET
        | CloneFlags::CLONE_NEWIPC
        | CloneFlags::CLONE_NEWUTS;
    // The layers of another image are paths on the host, so the mount namespace is kept.
    if request.layers.is_empty() { own | CloneFlags::CLONE_NEWNS } else { own }
}

/// Opens the host's null device, because the container may have replaced its own.
fn null(request: &ExecConfig) -> io::Result<File> {
    // A program that inherits the device must not be able to change its mode.
    if request.detach { open_sealed(Path::new("/dev/null"), OFlag::O_RDWR) } else { open_null() }
}

/// Connects standard input, output and error to the null device.
fn close_output(null: &File) -> io::Result<()> {
    nix::unistd::dup2_stdin(null)?;
    nix::unistd::dup2_stdout(null)?;
    nix::unistd::dup2_stderr(null)?;
    Ok(())
}

/// Forwards signals to the program until it ends, and returns its exit code.
fn follow(program: i32, null: &File) -> i32 {
    // Close our copies of the program's input and output, so that the other side notices when the program
    // closes them.
    let _closed = close_output(null);
    loop {
        match sys::next_signal() {
            libc::SIGCHLD => {
                while let Some((child, code)) = sys::collect() {
                    if child == program {
                        return code;
                    }
                }
            }
            signal => sys::signal(program, signal),
        }
    }
}

fn become_program(
    bundle: &Bundle,
    mut config: ContainerConfig,
    request: &ExecConfig,
    terminal: Option<&Terminal>,
    output: Option<&File>,
    mapping: Option<IdMapping>,
) -> StartFailure {
    if !request.layers.is_empty() {
        if let Err(failure) =
            debug_root::enter(bundle, &request.layers, request.privileged, mapping.as_ref(), &config.security)
        {
            return failure;
        }
        // These settings refer to the container's own files. The capability allows debugging its processes.
        (config.env, config.user, config.cwd, config.groups) = Default::default();
        config.capabilities.push("CAP_SYS_PTRACE".into());
    }
    match prepare(&config, request, terminal, output, mapping) {
        Ok((path, env)) => match request.ends_whole.then(reaper::split).transpose() {
            Ok(_) => exec::become_program(&path, &request.args, &env),
            Err(e) => StartFailure::of("start a process", &e),
        },
        Err(failure) => failure,
    }
}

fn prepare(
    config: &ContainerConfig,
    request: &ExecConfig,
    terminal: Option<&Terminal>,
    output: Option<&File>,
    mapping: Option<IdMapping>,
) -> Result<(String, Vec<String>), StartFailure> {
    let step = |what: &str, done: io::Result<()>| done.map_err(|e| StartFailure::of(what, &e));
    step("begin a session", nix::unistd::setsid().map(drop).map_err(Into::into))?;
    if let Some(terminal) = terminal {
        step("take the terminal", terminal.take())?;
    }
    if let Some(null) = output {
        step("connect the output", close_output(null))?;
    }
    let of_user = if request.user.is_empty() { &config.user } else { &request.user };
    let user = init::find_user(of_user, &config.groups)?;
    let capabilities = match request.privileged {
        true => Set((1 << COUNT) - 1),
        false => Set::parse(&config.capabilities)
            .map_err(|name| StartFailure::setup(format!("unknown capability {name}")))?,
    };
    let filter = if request.privileged { Ok(None) } else { seccomp::of(config, capabilities) };
    let filter = filter.map_err(StartFailure::setup)?;
    let install = || filter.as_deref().map_or(Ok(()), sys::install_filter);
    crate::security_label::apply(config)?;
    let cwd = [&request.cwd, &config.cwd].into_iter().find(|dir| !dir.is_empty()).map_or("/", |dir| dir);
    step(&format!("change to working directory {cwd}"), crate::root::change_directory(cwd))?;
    init::set_rlimits(&config.rlimits)?;
    mapping.map_or(Ok(()), |mapping| mapping.enter_for(&user)).map_err(id_mapping::with_remedy)?;
    if !config.no_new_privileges {
        step("install the system call filter", install())?;
    }
    step("switch to the user", init::become_user(&user, capabilities))?;
    if !request.detach {
        // End the program if this command is killed.
        let signal = libc::SIGKILL.unsigned_abs().into();
        step("watch the parent process", sys::prctl(libc::PR_SET_PDEATHSIG, signal))?;
    }
    if config.no_new_privileges {
        step("set no_new_privs", sys::prctl(libc::PR_SET_NO_NEW_PRIVS, 1))?;
        step("install the system call filter", install())?;
    }
    let env = environment(config, request, &user.home, terminal.is_some());
    let program = request.args.first().ok_or_else(|| StartFailure::setup("no command specified"))?;
    Ok((exec::find(program, &env)?, env))
}

/// Returns the container's variables, replaced by those of the request. `HOME` is that of the program's user.
fn environment(
    config: &ContainerConfig,
    request: &ExecConfig,
    home: &str,
    has_terminal: bool,
) -> Vec<String> {
    let name = |pair: &String| pair.split('=').next().unwrap_or_default().to_owned();
    let over: Vec<String> = request.env.iter().map(name).collect();
    let drop_home = !request.user.is_empty();
    let kept = config.env.iter().filter(|pair| {
        let name = name(pair);
        !(over.contains(&name) || drop_home && name == "HOME")
    });
    let term = (has_terminal && !over.iter().any(|name| name == "TERM")).then(|| "TERM=xterm".to_owned());
    let all: Vec<String> = kept.cloned().chain(term).chain(request.env.iter().cloned()).collect();
    let hostname = nix::unistd::gethostname().unwrap_or_default();
    exec::environment(&all, &hostname.to_string_lossy(), home)
}

impl Terminal {
    /// Copies input and output until the program ends, and returns its exit code. A single thread does both,
    /// because the kernel creates no threads in a process whose children are in another pid namespace.
    fn carry(self, program: i32) -> i32 {
        let Terminal { master, slave } = self;
        drop(slave);
        if sys::set_nonblocking(master.as_fd()).and_then(|()| carry(&master, program)).is_err() {
            // The caller has disconnected from the terminal.
            sys::signal(program, libc::SIGHUP);
        }
        loop {
            if let Some((child, code)) = sys::collect_next()
                && child == program
            {
                return code;
            }
        }
    }
}

/// Copies data until no process has the terminal open any more. Fails if the caller has disconnected.
fn carry(master: &File, program: i32) -> io::Result<()> {
    let (stdin, mut stdout) = (io::stdin(), io::stdout().lock());
    let mut input = Some(stdin.as_fd());
    let (mut frames, mut typed, mut buffer) = (Vec::new(), Vec::new(), vec![0; 32 << 10]);
    loop {
        let mut wanted = PollFlags::POLLIN;
        wanted.set(PollFlags::POLLOUT, !typed.is_empty());
        let mut fds = vec![PollFd::new(master.as_fd(), wanted)];
        // Read no further input while the program does not read.
        fds.extend(input.filter(|_| typed.is_empty()).map(|stdin| PollFd::new(stdin, PollFlags::POLLIN)));
        poll(&mut fds, PollTimeout::NONE)?;
        let has =
            |fd: Option<&PollFd<'_>>| fd.and_then(PollFd::revents).is_some_and(|events| !events.is_empty());
        let (of_terminal, of_input) = (has(fds.first()), has(fds.get(1)));
        if of_terminal {
            match { master }.read(&mut buffer) {
                Ok(length @ 1..) => stdout.write_all(&buffer[..length]).and_then(|()| stdout.flush())?,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                // The kernel returns an error when no process has the terminal open any more.
                Ok(_) | Err(_) => return Ok(()),
            }
        }
        if !typed.is_empty() {
            match { master }.write(&typed) {
                Ok(length) => drop(typed.drain(..length)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(_) => return Ok(()),
            }
        }
        if let (true, Some(stdin)) = (of_input, input) {
            match nix::unistd::read(stdin, &mut buffer)? {
                0 => {
                    input = None;
                    sys::signal(program, libc::SIGHUP);
                }
                length => frames.extend_from_slice(&buffer[..length]),
            }
            while let Some(frame) = Frame::take(&mut frames)? {
                match frame {
                    Frame::Input(bytes) => typed.extend(bytes),
                    Frame::Size(rows, columns) => sys::set_window_size(master.as_fd(), rows, columns)?,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_come_back_the_same() {
        let frames = [Frame::Input(b"ls\n".to_vec()), Frame::Size(24, 80), Frame::Input(Vec::new())];
        let bytes: Vec<u8> = frames.iter().flat_map(Frame::encode).collect();
        let (mut come, mut taken) = (Vec::new(), Vec::new());
        for byte in bytes {
            come.push(byte);
            taken.extend(Frame::take(&mut come).unwrap());
        }
        assert_eq!((taken.as_slice(), come.len()), (&frames[..], 0));
        assert!(Frame::take(&mut vec![7, 0, 0, 0, 0]).is_err());
        assert!(Frame::take(&mut vec![0, 255, 0, 0, 0]).is_err(), "too long");
    }

    #[test]
    fn variables_of_the_request_win() {
        let config = ContainerConfig {
            env: ["A=1", "B=2", "HOME=/srv", "PATH=/bin"].map(str::to_owned).to_vec(),
            ..ContainerConfig::default()
        };
        let request = ExecConfig { env: vec!["B=3".into()], user: "app".into(), ..ExecConfig::default() };
        let env = environment(&config, &request, "/home/app", true);
        for wanted in ["A=1", "B=3", "HOME=/home/app", "PATH=/bin", "TERM=xterm"] {
            assert!(env.iter().any(|pair| pair == wanted), "{wanted}: {env:?}");
        }
        assert!(!env.contains(&"B=2".to_owned()) && !env.contains(&"HOME=/srv".to_owned()));
    }
}
