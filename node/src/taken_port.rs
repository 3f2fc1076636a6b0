//! The message about a port of this machine that another program has: names the program and the remedy.

use std::error::Error;
use std::{fs, io};

use swarm_sys::error::chain;
use swarm_types::cluster::port_conflict::{UsedPorts, conflict};
use tonic::Status;

/// State of a listening socket in `/proc/net/tcp` (`TCP_LISTEN`).
const LISTENS: &str = "0A";
/// Docker's words, for which scripts look.
const IN_USE: &str = "address already in use";
/// Docker's daemon.
const DOCKER: &str = "dockerd";
/// TCP port on which that listens on every node of a swarm.
const DOCKER_GOSSIP: u16 = 7946;

/// Returns the conflict and the flags that avoid it, if Docker runs in swarm mode here and one of these ports is in use.
pub(crate) async fn docker_swarm(listen: u16, data_path: Option<u16>) -> Option<String> {
    let find = move || {
        holder(DOCKER_GOSSIP).filter(|(name, _)| name == DOCKER)?;
        conflict(&used_ports(), listen, data_path)
    };
    let found = tokio::task::spawn_blocking(find).await.ok()??;
    Some(format!("{IN_USE}: Docker runs in swarm mode on this host, and {found}"))
}

fn used_ports() -> UsedPorts {
    let read = |names: [&str; 2]| {
        names.map(|name| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default())
    };
    UsedPorts::from_tables(&read(["tcp", "tcp6"]).concat(), &read(["udp", "udp6"]).concat())
}

/// Adds the program that has the port of `addr` to the error of a listener, and what to do about it.
pub(crate) async fn explained(error: io::Error, addr: &str) -> io::Error {
    let port = addr.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    match port {
        Some(port) if error.kind() == io::ErrorKind::AddrInUse => {
            // Reads the open files of all processes.
            let found = tokio::task::spawn_blocking(move || text(holder(port), used_ports().free_tcp(port)));
            found
                .await
                .map_or(error, |text| io::Error::new(io::ErrorKind::AddrInUse, format!("{IN_USE}: {text}")))
        }
        _ => error,
    }
}

fn text(holder: Option<(String, u32)>, free: u16) -> String {
    let (who, remedy) = match holder {
        // Its swarm must stay until `swarmctl adopt` has moved the services.
        Some((name, id)) if name == DOCKER => {
            return format!("{name} (process {id}) is using this port: use --listen-addr 0.0.0.0:{free}");
        }
        Some((name, id)) => (format!("{name} (process {id})"), "stop it"),
        None => ("another program".to_owned(), "stop it (`ss -lntp` shows it)"),
    };
    format!("{who} is using this port: {remedy}, or choose another port with --listen-addr")
}

/// Returns the refusal of a request that has failed. A port that is taken is no failure of the daemon.
pub(crate) fn refusal(attempted: &str, error: &(dyn Error + 'static)) -> Status {
    let text = format!("{attempted}: {}", chain(error));
    let is_taken = |error: &(dyn Error + 'static)| {
        error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::AddrInUse)
    };
    match std::iter::successors(Some(error), |&error| error.source()).any(is_taken) {
        true => Status::failed_precondition(text),
        false => Status::internal(text),
    }
}

/// Returns name and id of the process that listens on a port.
fn holder(port: u16) -> Option<(String, u32)> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(|path| fs::read_to_string(path).unwrap_or_default());
    let sockets: Vec<String> = tables.iter().flat_map(|table| sockets(table, port)).collect();
    if sockets.is_empty() {
        return None;
    }
    let entries = fs::read_dir("/proc").ok()?.flatten();
    let mut processes = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let id = processes.find(|id| has_open(*id, &sockets))?;
    let name = fs::read_to_string(format!("/proc/{id}/comm")).ok()?;
    Some((name.trim_end().to_owned(), id))
}

/// True if a process has one of these files open.
fn has_open(process: u32, files: &[String]) -> bool {
    let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
    let mut targets = open.filter_map(|file| fs::read_link(file.path()).ok());
    targets.any(|target| files.iter().any(|file| target.as_os_str() == file.as_str()))
}

/// Returns the sockets that listen on a port, as links to open files name them.
fn sockets(table: &str, port: u16) -> impl Iterator<Item = String> {
    let end = format!(":{port:04X}");
    table.lines().filter_map(move |line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [_, local, _, state, _, _, _, _, _, inode, ..] = words[..] else { return None };
        (local.ends_with(&end) && state == LISTENS).then(|| format!("socket:[{inode}]"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_program_with_the_port_is_named() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let error = explained(std::net::TcpListener::bind(&addr).unwrap_err(), &addr).await;
        let own = format!("(process {}) is using this port: stop it, or", std::process::id());
        let status = refusal("create a new cluster", &error);
        assert_eq!(status.code(), tonic::Code::FailedPrecondition);
        let message = status.message();
        assert!(
            message.starts_with("create a new cluster: address already in use: ") && message.contains(&own),
            "{message}"
        );
        assert!(message.ends_with("choose another port with --listen-addr"), "{message}");
        let error = explained(io::ErrorKind::PermissionDenied.into(), &addr).await;
        assert_eq!(refusal("listen", &error).code(), tonic::Code::Internal);
    }

    #[test]
    fn the_remedy_depends_on_the_program() {
        let docker = text(Some(("dockerd".into(), 812)), 2378);
        assert_eq!(docker, "dockerd (process 812) is using this port: use --listen-addr 0.0.0.0:2378");
        assert!(text(None, 2378).starts_with("another program is using this port: stop it (`ss -lntp`"));
    }

    #[test]
    fn only_listening_sockets_of_the_port_count() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
                     0: 00000000:0949 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 17 1 0\n\
                     1: 0100007F:0949 0100007F:A000 01 00000000:00000000 00:00000000 00000000     0        0 18 1 0\n\
                     2: 00000000:094A 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 19 1 0\n";
        assert_eq!(sockets(table, 2377).collect::<Vec<_>>(), ["socket:[17]"]);
    }
}
