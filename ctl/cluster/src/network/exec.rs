//! `swarmctl network exec`: runs a program of this machine on a network of the cluster instead of the machine's own
//! network.
//!
//! The program gets its own network namespace, which is connected like a container's, and a `resolv.conf` with the
//! network's DNS servers. `unshare` affects only the calling thread, so a separate thread creates the namespaces and
//! starts the program.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, ExitStatus};

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::{ConnectContainerRequest, DisconnectContainerRequest};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use super::connect;

const RESOLV_CONF: &str = "/etc/resolv.conf";

#[derive(Debug, clap::Args)]
#[command(after_help = "Exits with the program's exit code. Requires root.\n\
             \n\
             Examples:\n\
             \x20 swarmctl network exec back curl http://web:8080/\n\
             \x20 swarmctl network exec back bash")]
pub struct Args {
    /// Host name of the program on the network [default: exec- and the process ID]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Name or ID of the network
    #[arg(value_name = "NETWORK")]
    network: String,
    /// Program and arguments
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let (told, namespace) = oneshot::channel();
    let (go, resolvers) = oneshot::channel();
    let command = args.command.clone();
    // The terminal's signals also reach the program, which decides how to react.
    let mut caught = Vec::new();
    for kind in [SignalKind::interrupt(), SignalKind::quit()] {
        caught.push(signal(kind).map_err(|e| Failure::io("catch signals", &e))?);
    }
    let catch = |kind| signal(kind).map_err(|e| Failure::io("catch signals", &e));
    let (mut terminate, mut hangup) = (catch(SignalKind::terminate())?, catch(SignalKind::hangup())?);
    let (started, program) = oneshot::channel();
    let thread = std::thread::spawn(move || alone(&command, told, resolvers, started));
    if let Ok(namespace) = namespace.await {
        let name = args.name.unwrap_or_else(|| format!("exec-{}", std::process::id()));
        let network = args.network.clone();
        let request = ConnectContainerRequest { network, name, namespace, ..Default::default() };
        // On an early return, the channel closes and the thread does not start the program.
        let connected = tokio::select! {
            connected = connect::ask(client, request) => connected?,
            _ = caught[0].recv() => return Err(Failure::Exit(130)),
            _ = terminate.recv() => return Err(Failure::Exit(143)),
        };
        // Fails if the thread has ended, which then returns the reason.
        drop(go.send(connected.resolvers));
        let mut ended = tokio::task::spawn_blocking(move || thread.join());
        let program = program.await.ok();
        // Forwards signals that would end this process.
        let ended = loop {
            tokio::select! {
                ended = &mut ended => break ended,
                _ = terminate.recv() => pass_on(program, Signal::SIGTERM),
                _ = hangup.recv() => pass_on(program, Signal::SIGHUP),
            }
        };
        let (network, container) = (args.network, connected.id);
        // The daemon notices the end of the namespace by itself. This call only removes the connection sooner.
        drop(client.local().disconnect_container(DisconnectContainerRequest { network, container }).await);
        let status = result(ended.unwrap_or_else(|e| Err(Box::new(e))))?;
        return match code(status) {
            0 => Ok(()),
            code => Err(Failure::Exit(code)),
        };
    }
    result(thread.join()).map(drop)
}

type Ended = Result<io::Result<ExitStatus>, Box<dyn std::any::Any + Send>>;

fn result(ended: Ended) -> Outcome<ExitStatus> {
    let ended = ended.unwrap_or_else(|_| Err(io::Error::other("the thread that starts it panicked")));
    ended.map_err(|e| match e.kind() {
        io::ErrorKind::PermissionDenied => {
            Failure::Refused(format!("run a program on a network: {e}: root privileges are required"))
        }
        _ => Failure::io("run a program on a network", &e),
    })
}

fn pass_on(program: Option<u32>, signal: Signal) {
    if let Some(pid) = program.and_then(|id| i32::try_from(id).ok()) {
        // Fails if the program has just ended.
        let _ = kill(Pid::from_raw(pid), signal);
    }
}

/// Returns the exit code as shells do: 128 plus the number of the signal for a program ended by one.
fn code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    u8::try_from(code).unwrap_or(1)
}

/// Creates the namespaces and sends the path of the network namespace. Runs the program when `resolvers` has arrived,
/// that is, after the namespace was connected.
fn alone(
    command: &[String],
    told: oneshot::Sender<String>,
    resolvers: oneshot::Receiver<Vec<String>>,
    started: oneshot::Sender<u32>,
) -> io::Result<ExitStatus> {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS)?;
    let thread = fs::read_link("/proc/thread-self")?;
    let namespace = Path::new("/proc").join(thread).join("ns/net");
    // If the receiver is gone, the next line fails.
    drop(told.send(namespace.display().to_string()));
    let resolvers = resolvers.blocking_recv().map_err(|_| io::Error::other("it was not connected"))?;
    ask_names_of(&resolvers)?;
    let Some((program, arguments)) = command.split_first() else {
        return Err(io::Error::other("no program specified"));
    };
    let child = Command::new(program).args(arguments).spawn();
    let mut child = child.map_err(|e| io::Error::new(e.kind(), format!("start {program}: {e}")))?;
    // Only needed for forwarding signals.
    let _ = started.send(child.id());
    child.wait()
}

/// Mounts another `resolv.conf` over this machine's, visible only to this thread and its child processes.
fn ask_names_of(resolvers: &[String]) -> io::Result<()> {
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_SLAVE, none)?;
    // Without the file, programs would use a DNS server on 127.0.0.1, which this namespace does not have.
    let Ok(there) = fs::canonicalize(RESOLV_CONF) else { return Ok(()) };
    let mut file = tempfile::NamedTempFile::new()?;
    resolvers.iter().try_for_each(|addr| writeln!(file, "nameserver {addr}"))?;
    fs::set_permissions(file.path(), std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
    mount(Some(file.path()), &there, none, MsFlags::MS_BIND, none)?;
    // The mount keeps the deleted file.
    file.close()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_are_those_of_shells() {
        for (line, expected) in [("exit 3", 3), ("kill -9 $$", 137), ("true", 0)] {
            let status = Command::new("sh").args(["-c", line]).status().unwrap();
            assert_eq!(code(status), expected, "{line}");
        }
    }
}
