//! Boots a host and starts its daemon.
//!
//! One idle process keeps the host's UTS and mount namespaces, in the host's network namespace and cgroup. Daemons
//! enter these namespaces, so a daemon that is killed and restarted finds its earlier mounts, as on a real machine. The
//! mounts disappear only when the host itself is killed.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use swarm_sys::file::{self, Durability};

use crate::cgroup;
use crate::error::SystemError;
use crate::network;
use crate::place::Place;
use crate::process::Process;
use crate::program;
use crate::record::{ClusterRecord, HostRecord, Role};

const LIMIT: Duration = Duration::from_secs(20);

/// Enters the cgroup and becomes the host's idle process. Arguments: cgroup, namespace, name, hosts file, pid file.
const IDLE: &str = r#"
echo $$ > "$1/cgroup.procs" || exit 1
exec nsenter --net="$2" unshare --uts --mount sh -c '
  echo "$1" > /proc/sys/kernel/hostname
  mount --bind "$2" /etc/hosts
  echo $$ > "$3.new" && mv "$3.new" "$3"
  exec sleep infinity' sh "$3" "$4" "$5"
"#;

/// Enters the cgroup and the host and becomes the daemon. Arguments: cgroup, pid of the idle process, pid file,
/// command.
const DAEMON: &str = r#"
echo $$ > "$1/cgroup.procs" || exit 1
ulimit -n "$(ulimit -Hn)" 2>/dev/null
idle=$2; pid=$3; shift 3
echo $$ > "$pid.new" && mv "$pid.new" "$pid"
exec nsenter --target "$idle" --net --uts --mount "$@"
"#;

/// Enters the cgroup and the host and runs a command. Arguments: cgroup, pid of the idle process, directory, command.
const EXEC: &str = r#"
echo $$ > "$1/cgroup.procs" || exit 125
idle=$2; dir=$3; shift 3
exec nsenter --target "$idle" --net --uts --mount sh -c 'cd "$1" 2>/dev/null || cd /; shift; exec "$@"' "swarmctl dev exec" "$dir" "$@"
"#;

/// The processes of a running host, as written to `HOST/boot.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Boot {
    pub(crate) idle: Option<Process>,
    pub(crate) daemon: Option<Process>,
}

impl Boot {
    pub(crate) fn load(place: &Place, host: &str) -> Boot {
        let text = std::fs::read(place.host(host).join("boot.json")).unwrap_or_default();
        // a missing or damaged file counts as no known process; `down` also kills by cgroup
        serde_json::from_slice(&text).unwrap_or_default()
    }

    fn save(&self, place: &Place, host: &str) -> Result<(), SystemError> {
        let path = place.host(host).join("boot.json");
        let text = serde_json::to_vec_pretty(self).expect("plain values become json");
        file::replace(&path, &text, Durability::ThisBoot).map_err(SystemError::file("write", path))
    }

    /// Returns the idle process if the host is up.
    pub(crate) fn up(&self) -> Option<&Process> {
        self.idle.as_ref().filter(|process| process.is_alive())
    }

    /// Returns the daemon if it is running.
    pub(crate) fn running(&self) -> Option<&Process> {
        self.daemon.as_ref().filter(|process| process.is_alive())
    }
}

/// Boots a host whose network namespace exists. Files from earlier runs stay on its disk.
pub(crate) fn boot(record: &ClusterRecord, place: &Place, host: &HostRecord) -> Result<(), SystemError> {
    let dir = place.host(&host.name);
    for part in ["state", "log"] {
        let part = dir.join(part);
        std::fs::create_dir_all(&part).map_err(SystemError::file("make", &part))?;
    }
    let pid_file = dir.join("idle.pid");
    let group = cgroup::make(&record.name, &host.name)?;
    let mut command = detached(IDLE, &dir.join("log/boot.log"))?;
    command.arg(group).arg(network::namespace_file(&record.name, &host.name)).arg(&host.name);
    command.arg(place.hosts_file()).arg(&pid_file);
    let idle = spawn(command, &pid_file, &dir.join("log/boot.log"))?;
    Boot { idle: Some(idle), daemon: None }.save(place, &host.name)
}

/// Starts the daemon of a running host. Returns before the daemon accepts connections.
pub(crate) fn start_daemon(
    record: &ClusterRecord,
    place: &Place,
    host: &HostRecord,
) -> Result<(), SystemError> {
    let mut boot = Boot::load(place, &host.name);
    let Some(idle) = boot.up().map(|process| process.pid) else { return Ok(()) };
    let dir = place.host(&host.name);
    let socket = place.socket(&host.name);
    std::fs::remove_file(&socket).or_else(gone_is_fine).map_err(SystemError::file("remove", &socket))?;
    let log = place.log(&host.name);
    let mut command = detached(DAEMON, &log)?;
    let pid_file = dir.join("daemon.pid");
    command.arg(cgroup::make(&record.name, &host.name)?).arg(idle.to_string()).arg(&pid_file);
    command.arg(&record.swarmd).args(daemon_arguments(record, place, host)).args(&record.daemon_args);
    command.env("SWARMD_DOCKER_SOCKET", place.docker_socket(&host.name));
    // If the disk is shared with the rest of this machine, its use must not make the daemon remove images.
    let device = |path: &Path| path.metadata().ok().map(|about| about.dev());
    if device(&dir) == dir.parent().and_then(device) {
        command.env("SWARMD_IMAGE_DISK_LIMIT", "100");
    }
    command.envs(record.daemon_env.iter().map(|(key, value)| (key, value)));
    boot.daemon = Some(spawn(command, &pid_file, &log)?);
    boot.save(place, &host.name)
}

fn daemon_arguments(record: &ClusterRecord, place: &Place, host: &HostRecord) -> Vec<std::ffi::OsString> {
    let dir = place.host(&host.name);
    let parent = format!("/{}/{}/{}/work", cgroup::PARENT, record.name, host.name);
    let pairs: [(&str, PathBuf); 5] = [
        ("--state-dir", dir.join("state")),
        // Hosts share the file system of this machine, so each needs its own run directory. Removing a shared one would
        // remove the mounts of other hosts.
        ("--run-dir", dir.join("run")),
        ("--socket", place.socket(&host.name)),
        ("--hostname", PathBuf::from(&host.name)),
        ("--cgroup-parent", PathBuf::from(parent)),
    ];
    pairs.into_iter().flat_map(|(flag, value)| [flag.into(), value.into_os_string()]).collect()
}

/// Returns a command that runs in the host's namespaces and cgroup, with the caller's directory, standard streams and
/// environment.
pub(crate) fn exec(group: &Path, idle: &Process, argv: &[std::ffi::OsString]) -> Command {
    let mut command = program::system("sh");
    let here = std::env::current_dir().unwrap_or_else(|_| PathBuf::from("/"));
    command.args(["-c", EXEC, "sh"]).arg(group).arg(idle.pid.to_string()).arg(here).args(argv);
    command
}

/// Returns a command that runs a shell script as a child of init, so that this process does not have to wait for it.
fn detached(script: &str, log: &Path) -> Result<Command, SystemError> {
    let file = File::options().create(true).append(true).open(log).map_err(SystemError::file("open", log))?;
    let twin = file.try_clone().map_err(SystemError::file("open", log))?;
    let mut command = program::system("setsid");
    command.args(["--fork", "sh", "-c", script, "sh"]);
    command.stdin(Stdio::null()).stdout(file).stderr(twin).current_dir("/");
    Ok(command)
}

fn spawn(mut command: Command, pid_file: &Path, log: &Path) -> Result<Process, SystemError> {
    std::fs::remove_file(pid_file).or_else(gone_is_fine).map_err(SystemError::file("remove", pid_file))?;
    let failed = |source| SystemError::Run { command: "setsid".to_owned(), source };
    command.status().map_err(failed)?;
    let end = Instant::now() + LIMIT;
    while Instant::now() < end {
        if let Some(pid) = std::fs::read_to_string(pid_file).ok().and_then(|text| text.trim().parse().ok()) {
            // a process that ended already is recorded too: its log contains the reason
            let process = Process::of(pid);
            return process.ok_or_else(|| SystemError::Failed {
                command: "nsenter".to_owned(),
                output: crate::place::tail(log, 10),
            });
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    let output = crate::place::tail(log, 10);
    Err(SystemError::Failed { command: "nsenter".to_owned(), output })
}

fn gone_is_fine(error: std::io::Error) -> std::io::Result<()> {
    if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Result of waiting for a daemon's socket.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Yes,
    Ended,
    Silent,
    Cancelled,
}

/// Waits until the daemon accepts a connection on its socket or ends, `cancel` is set or the limit is over.
pub(crate) fn await_answer(place: &Place, host: &HostRecord, limit: Duration, cancel: &AtomicBool) -> Answer {
    if host.role == Role::Client {
        return Answer::Yes;
    }
    let end = Instant::now() + limit;
    let socket = place.socket(&host.name);
    let boot = Boot::load(place, &host.name);
    while Instant::now() < end {
        if cancel.load(Ordering::Relaxed) {
            return Answer::Cancelled;
        }
        if UnixStream::connect(&socket).is_ok() {
            return Answer::Yes;
        }
        if boot.running().is_none() {
            return Answer::Ended;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Answer::Silent
}
