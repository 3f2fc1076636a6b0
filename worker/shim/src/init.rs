//! First process of the container, from its creation until it executes the user's program.
//!
//! The order of the steps matters. The network is joined first, so that no step of the container uses another
//! one. Sources of bind mounts are opened while the host's files are accessible. The root is entered before
//! any path of the image is used. The user's mounts cover the default ones. Limits apply from the first step.
//! The system call filter is installed while the process may still do so without `no_new_privs`.
//! A user namespace is entered after all steps that need the host's capabilities, and before the filter forbids it.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::stat::{Mode, umask};
use nix::unistd::{Gid, Uid};
use swarm_worker_network_fdstore::send_files;

use crate::bundle::Bundle;
use crate::capability::{COUNT, Set};
use crate::cgroup::CgroupEntry;
use crate::changes::Changes;
use crate::config::{ContainerConfig, Network, Rlimit};
use crate::exec::{self, reason};
use crate::hooks::Turn;
use crate::id_mapping::{self, IdMapping};
use crate::image_directory::ImageDirectories;
use crate::record::StartFailure;
use crate::terminal::Terminal;
use crate::user::{self, User};
use crate::{
    devices, hooks, kernel_files, mask, mounts, namespace, pid1, procfs, root, rootfs, seccomp, sys,
};

/// Ends of the pipes for the first process.
pub(crate) struct Pipes {
    pub(crate) stdout: OwnedFd,
    pub(crate) stderr: OwnedFd,
    /// Reports a hangup when the supervisor has ended.
    pub(crate) orphaned: OwnedFd,
    /// Closed by the execution of the program. Before that, a [`StartFailure`] is written to it if a step fails.
    pub(crate) status: OwnedFd,
    /// Socket for sending the terminal's other end to the supervisor, if the container has a terminal.
    pub(crate) terminal: Option<OwnedFd>,
    /// Input of the program; `None`: no input.
    pub(crate) stdin: Option<OwnedFd>,
    /// Connection to the supervisor, if it has hooks to run.
    pub(crate) turn: Option<Turn>,
    /// Tells the supervisor of writes.
    pub(crate) changes: Changes,
}

/// Input and output of the program: pipes, or a terminal whose other end is sent to the supervisor.
struct Output<'a> {
    stdout: &'a OwnedFd,
    stderr: &'a OwnedFd,
    terminal: Option<&'a OwnedFd>,
    stdin: Option<&'a OwnedFd>,
}

/// Executes the container's program. If that fails, reports the reason to the supervisor and ends.
pub(crate) fn run(
    bundle: &Bundle,
    config: &ContainerConfig,
    cgroup_entry: CgroupEntry,
    pipes: Pipes,
    mapping: Option<IdMapping>,
) -> ! {
    let Pipes { stdout, stderr, orphaned, status, terminal, stdin, turn, changes } = pipes;
    let mut status = File::from(status);
    let output =
        Output { stdout: &stdout, stderr: &stderr, terminal: terminal.as_ref(), stdin: stdin.as_ref() };
    let failure = match prepare(bundle, config, cgroup_entry, &orphaned, &output, (turn, changes), mapping) {
        Ok((path, env)) => match config.init.then(pid1::split_and_wait).transpose() {
            Ok(Some(Some(program))) => {
                drop((stdout, stderr, orphaned, terminal, stdin, status)); // closing `status` reports the start
                pid1::run(program)
            }
            Ok(Some(None) | None) => exec::become_program(&path, &config.args, &env),
            Err(e) => StartFailure::of("start the container's init", &e),
        },
        Err(failure) => failure,
    };
    let text = serde_json::to_vec(&failure).expect("plain data serializes");
    // Fails only if the supervisor has ended as well.
    let _told = status.write_all(&text);
    sys::leave(failure.code)
}

type Program = (String, Vec<String>);

fn prepare(
    bundle: &Bundle,
    config: &ContainerConfig,
    cgroup_entry: CgroupEntry,
    orphaned: &OwnedFd,
    output: &Output<'_>,
    (turn, changes): (Option<Turn>, Changes),
    mapping: Option<IdMapping>,
) -> Result<Program, StartFailure> {
    sys::reset_signals();
    let step = |what: &str, done: io::Result<()>| done.map_err(|e| StartFailure::of(what, &e));
    step("watch the supervisor", sys::prctl(libc::PR_SET_PDEATHSIG, KILL))?;
    leave_if_orphaned(orphaned);
    // Containers that share the host's pid namespace must not read this process's memory or open files.
    step("hide from other containers", sys::prctl(libc::PR_SET_DUMPABLE, 0))?;
    let shared_memory = namespace::join(config)?;
    mapping.as_ref().map_or(Ok(()), IdMapping::join_network)?;
    procfs::apply(config)?;
    step("enter the cgroups", cgroup_entry.enter())?;
    namespace::separate_cgroups(config)?;
    step("begin a session", nix::unistd::setsid().map(drop).map_err(Into::into))?;
    // Files created in the root for mounts and the working directory get mode 0755 or 0644, as do the program's.
    umask(Mode::from_bits_truncate(0o022));
    let capabilities = Set::parse(&config.capabilities)
        .map_err(|name| StartFailure::setup(format!("unknown capability {name}")))?;
    let host = hooks::open_host(config)?;
    let (null, terminal) = enter_root(bundle, config, shared_memory.as_ref(), mapping.as_ref())?;
    let hostname = hostname(config);
    namespace::set_names(config, &hostname)?;
    if config.network == Network::None {
        step("bring up the loopback interface", sys::loopback_up())?;
    }
    let user = find_user(&config.user, &config.groups)?;
    devices::give_to_user(&config.device_nodes, &user)?;
    hooks::create(bundle, config, host, turn)?;
    changes.begin();
    let cwd = if config.cwd.is_empty() { "/" } else { config.cwd.as_str() };
    make_working_directory(cwd)?;
    redirect(output, terminal, &null, &user)?;
    mask::hide(&config.masked_paths, &null)?;
    mask::protect(&config.read_only_paths)?;
    drop(null);
    let filter = seccomp::of(config, capabilities).map_err(StartFailure::setup)?;
    if config.read_only {
        mask::protect_root()?;
    }
    set_rlimits(&config.rlimits)?;
    crate::security_label::apply(config)?;
    // Resolved again, because a path that was made read-only is a new mount.
    let change = root::find(Path::new(cwd)).and_then(|dir| nix::unistd::fchdir(dir).map_err(Into::into));
    step(&format!("change to working directory {cwd}"), change)?;
    let entered = mapping.map_or(Ok(()), |mapping| mapping.enter_for(&user));
    entered.map_err(|failure| id_mapping::caused_by_image(config, failure))?;
    let install = || filter.as_deref().map_or(Ok(()), sys::install_filter);
    if !config.no_new_privileges {
        step("install the system call filter", install())?;
    }
    step("switch to the user", become_user(&user, capabilities))?;
    step("watch the supervisor", sys::prctl(libc::PR_SET_PDEATHSIG, KILL))?;
    if config.no_new_privileges {
        step("set no_new_privs", sys::prctl(libc::PR_SET_NO_NEW_PRIVS, 1))?;
        step("install the system call filter", install())?;
    }
    leave_if_orphaned(orphaned);
    program(bundle, config, &hostname, &user)
}

/// Returns the path and the environment of the program, after the last hooks.
fn program(
    bundle: &Bundle,
    config: &ContainerConfig,
    hostname: &str,
    user: &User,
) -> Result<Program, StartFailure> {
    let mut env = exec::environment(&config.env, hostname, &user.home);
    if config.tty && !env.iter().any(|pair| pair.starts_with("TERM=")) {
        env.push("TERM=xterm".into());
    }
    hooks::start(bundle, config)?;
    let program = config.args.first().ok_or_else(|| StartFailure::setup("no command specified"))?;
    Ok((exec::find(program, &env)?, env))
}

/// Enters the container's root with all its mounts. Returns the null device, and a terminal if the container
/// has one. Both are opened before the user's mounts, which may cover `/dev`: an image can fill a volume.
/// `shared_memory`: mount of another container to be used instead of the own one.
fn enter_root(
    bundle: &Bundle,
    config: &ContainerConfig,
    shared_memory: Option<&OwnedFd>,
    mapping: Option<&IdMapping>,
) -> Result<(File, Option<Terminal>), StartFailure> {
    let mut binds = mounts::prepare(config)?;
    let devices = devices::of(config)?;
    mapping.map_or(Ok(()), |mapping| mapping.map_mounts(bundle, config, &binds))?;
    rootfs::enter(bundle, config, rootfs::Changes::Volatile)?;
    mounts::fill(&mut binds, config)?;
    let directories = ImageDirectories::read(config);
    let shm_bytes = (!config.isolation.no_shared_memory).then_some(config.shm_bytes);
    let null = kernel_files::mount_all(shm_bytes, config.privileged, &config.security)?;
    mapping.map_or(Ok(()), IdMapping::map_dev)?;
    shared_memory.map_or(Ok(()), namespace::mount_shared_memory)?;
    devices::make(&devices)?;
    kernel_files::cgroup_views(&config.cgroup.views, config.privileged)?;
    crate::security_label::label_message_queues(config)?;
    let terminal = config.tty.then(open_terminal).transpose();
    let terminal = terminal.map_err(|e| StartFailure::of("make a terminal", &e))?;
    mounts::attach(binds)?;
    directories.create(config)?;
    Ok((null, terminal))
}

const KILL: libc::c_ulong = 9;

fn hostname(config: &ContainerConfig) -> String {
    if config.hostname.is_empty() { config.id.chars().take(12).collect() } else { config.hostname.clone() }
}

pub(crate) fn find_user(user: &str, groups: &[String]) -> Result<User, StartFailure> {
    // An image may lack both files, and their comments may have any encoding.
    let read = |path| root::read(Path::new(path)).unwrap_or_default();
    let [passwd, group] = ["/etc/passwd", "/etc/group"].map(read);
    let [passwd, group] = [&passwd, &group].map(|text| String::from_utf8_lossy(text));
    user::resolve(user, groups, &passwd, &group).map_err(StartFailure::setup)
}

fn make_working_directory(cwd: &str) -> Result<(), StartFailure> {
    if !cwd.starts_with('/') {
        return Err(StartFailure::setup(format!("working directory must be an absolute path: {cwd}")));
    }
    let found = root::find(Path::new(cwd)).or_else(|_| root::make(Path::new(cwd), true));
    found.map(drop).map_err(|e| StartFailure::of(format!("create working directory {cwd}"), &e))
}

/// Initial rows and columns of a terminal.
const WINDOW: (u16, u16) = (24, 80);

/// Opens a terminal in the container and makes it available as `/dev/console`.
fn open_terminal() -> io::Result<Terminal> {
    let terminal = Terminal::open(WINDOW)?;
    std::os::unix::fs::symlink("pts/0", "/dev/console")?;
    Ok(terminal)
}

/// Connects input and output. Without a terminal, output goes to the supervisor, and standard input is empty
/// unless it has to stay open. The user owns the pipes or the terminal, so that users other than root can
/// open `/dev/stdout`.
fn redirect(
    output: &Output<'_>,
    terminal: Option<Terminal>,
    null: &File,
    user: &User,
) -> Result<(), StartFailure> {
    let Output { stdout, stderr, terminal: supervisor, stdin } = *output;
    let connect = || -> io::Result<()> {
        if let (Some(supervisor), Some(terminal)) = (supervisor, terminal) {
            terminal.take()?;
            nix::unistd::fchown(&terminal.slave, Some(Uid::from_raw(user.uid)), None)?;
            return send_files(supervisor, &[terminal.master.as_fd()]);
        }
        match stdin {
            Some(stdin) => nix::unistd::dup2_stdin(stdin)?,
            None => nix::unistd::dup2_stdin(null)?,
        }
        nix::unistd::dup2_stdout(stdout)?;
        nix::unistd::dup2_stderr(stderr)?;
        if user.uid != 0 {
            nix::unistd::fchown(stdout, Some(Uid::from_raw(user.uid)), None)?;
            nix::unistd::fchown(stderr, Some(Uid::from_raw(user.uid)), None)?;
            stdin.map(|stdin| nix::unistd::fchown(stdin, Some(Uid::from_raw(user.uid)), None)).transpose()?;
        }
        Ok(())
    };
    connect().map_err(|e| StartFailure::of("connect the output", &e))
}

/// Ends this process if the supervisor has ended. The kernel signals a parent's end only if it happens after
/// `PR_SET_PDEATHSIG` is set, and clears that setting when the user changes.
fn leave_if_orphaned(orphaned: &OwnedFd) {
    let mut fds = [PollFd::new(orphaned.as_fd(), PollFlags::POLLIN)];
    let hung_up = poll(&mut fds, PollTimeout::ZERO).is_ok()
        && fds[0].revents().is_some_and(|r| r.contains(PollFlags::POLLHUP));
    if hung_up {
        sys::leave(1);
    }
}

/// Soft and hard limit of open files, as in Docker, unless the configuration contains one. The daemon's own
/// limit is far higher: programs that close every possible descriptor would take long, and select(2) supports
/// only the first 1024.
const OPEN_FILES: (u64, u64) = (1024, 524_288);

fn limit_open_files() -> nix::Result<()> {
    let (soft, hard) = OPEN_FILES;
    setrlimit(Resource::RLIMIT_NOFILE, soft, hard).or_else(|_| {
        // Without the right to raise the daemon's hard limit, keep it.
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, soft.min(hard), hard)
    })
}

pub(crate) fn set_rlimits(rlimits: &[Rlimit]) -> Result<(), StartFailure> {
    if !rlimits.iter().any(|limit| limit.name == "nofile") {
        limit_open_files().map_err(|e| StartFailure::of("limit the number of open files", &e.into()))?;
    }
    for limit in rlimits {
        let resource = rlimit_resource(&limit.name)
            .ok_or_else(|| StartFailure::setup(format!("unknown resource limit {}", limit.name)))?;
        sys::set_rlimit(resource, limit.soft, limit.hard)
            .map_err(|e| StartFailure::setup(rlimit_problem(&limit.name, &e)))?;
    }
    Ok(())
}

fn rlimit_problem(name: &str, error: &io::Error) -> String {
    let problem = format!("set resource limit {name}: {}", reason(error));
    match error.kind() {
        io::ErrorKind::PermissionDenied => format!(
            "{problem}: it exceeds the hard limit of swarmd on this node, or of the kernel: choose a lower \
             value, or raise the hard limit"
        ),
        _ => problem,
    }
}

fn rlimit_resource(name: &str) -> Option<u32> {
    Some(match name {
        "as" => libc::RLIMIT_AS,
        "core" => libc::RLIMIT_CORE,
        "cpu" => libc::RLIMIT_CPU,
        "data" => libc::RLIMIT_DATA,
        "fsize" => libc::RLIMIT_FSIZE,
        "locks" => libc::RLIMIT_LOCKS,
        "memlock" => libc::RLIMIT_MEMLOCK,
        "msgqueue" => libc::RLIMIT_MSGQUEUE,
        "nice" => libc::RLIMIT_NICE,
        "nofile" => libc::RLIMIT_NOFILE,
        "nproc" => libc::RLIMIT_NPROC,
        "rss" => libc::RLIMIT_RSS,
        "rtprio" => libc::RLIMIT_RTPRIO,
        "rttime" => libc::RLIMIT_RTTIME,
        "sigpending" => libc::RLIMIT_SIGPENDING,
        "stack" => libc::RLIMIT_STACK,
        _ => return None,
    })
}

pub(crate) fn become_user(user: &User, capabilities: Set) -> io::Result<()> {
    for bit in 0..COUNT {
        let bit = libc::c_ulong::try_from(bit).map_err(io::Error::other)?;
        if capabilities.0 & (1 << bit) == 0 {
            match sys::prctl(libc::PR_CAPBSET_DROP, bit) {
                Err(e) if e.raw_os_error() == Some(libc::EINVAL) => break, // this kernel has fewer
                other => other?,
            }
        }
    }
    sys::prctl(libc::PR_SET_KEEPCAPS, 1)?;
    let groups: Vec<Gid> = user.groups.iter().map(|g| Gid::from_raw(*g)).collect();
    nix::unistd::setgroups(&groups)?;
    let (uid, gid) = (Uid::from_raw(user.uid), Gid::from_raw(user.gid));
    nix::unistd::setresgid(gid, gid, gid)?;
    nix::unistd::setresuid(uid, uid, uid)?;
    sys::prctl(libc::PR_SET_KEEPCAPS, 0)?;
    sys::set_capabilities(capabilities.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_above_that_of_the_daemon_is_refused_with_the_remedy() {
        // Above `fs.nr_open`, which no process can exceed.
        let limit = Rlimit { name: "nofile".into(), soft: 1 << 40, hard: 1 << 40 };
        let refused = set_rlimits(&[limit]).unwrap_err().message;
        assert!(refused.starts_with("set resource limit nofile: operation not permitted: "), "{refused}");
        assert!(refused.ends_with("choose a lower value, or raise the hard limit"), "{refused}");
    }
}
