//! [`SocketTable`]: the sockets in a container's network namespace, except for those on loopback, which others cannot reach.

mod procfs;

use std::net::SocketAddr;
use std::path::PathBuf;

use swarm_sys::listener::{Connection, Listeners, Transport};

/// Sockets of one network namespace. With `sock_diag`, the table outlives the processes in it.
pub(super) struct SocketTable {
    /// Folder of a thread in `/proc`, for a kernel without modules for `sock_diag`.
    thread: PathBuf,
    diag: Option<Listeners>,
}

impl SocketTable {
    /// Opens the table of a process; none if that has ended.
    pub(super) fn of(pid: u32) -> Option<SocketTable> {
        let thread = thread_of(pid)?;
        Some(SocketTable { diag: Listeners::of(&thread.join("ns/net")).ok(), thread })
    }

    /// Returns the ports that accept traffic.
    pub(super) fn open_ports(&mut self, transport: Transport) -> Vec<u16> {
        let found = self.diag.as_mut().and_then(|diag| diag.all(transport).ok());
        let found = found.unwrap_or_else(|| procfs::listeners(&self.thread.join("net"), transport));
        found.iter().filter(|at| !at.ip().is_loopback()).map(SocketAddr::port).collect()
    }

    /// Returns the connections of clients to these TCP ports.
    pub(super) fn connections(&mut self, ports: &[u16]) -> Vec<Connection> {
        let found = self.diag.as_mut().and_then(|diag| diag.connections().ok());
        let mut found = found.unwrap_or_else(|| procfs::connections(&self.thread.join("net")));
        found.retain(|one| !one.local.ip().is_loopback() && ports.contains(&one.local.port()));
        found
    }
}

/// Returns the directory of a thread of a process; none if the process has ended. The first thread may have ended while
/// others continue: then only their directories lead to the network namespace.
pub(super) fn thread_of(pid: u32) -> Option<PathBuf> {
    let mut threads =
        std::fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten().map(|thread| thread.path());
    threads.find(|thread| thread.join("net/tcp").exists())
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// Returns this process's table, by both interfaces of the kernel.
    fn tables() -> [SocketTable; 2] {
        let table = || SocketTable::of(std::process::id()).unwrap();
        [table(), SocketTable { diag: None, ..table() }]
    }

    #[test]
    fn only_sockets_that_others_reach_count() {
        let all = TcpListener::bind("[::]:0").unwrap();
        let own = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(own.local_addr().unwrap()).unwrap();
        let [all, own] = [&all, &own].map(|socket| socket.local_addr().unwrap().port());
        for mut table in tables() {
            let found = table.open_ports(Transport::Tcp);
            assert!(found.contains(&all), "{found:?}");
            assert!(!found.contains(&own) && !found.contains(&client.local_addr().unwrap().port()));
            assert_eq!(table.connections(&[own]), []);
        }
    }

    #[test]
    fn a_closed_connection_keeps_the_data_that_its_client_has_not_taken() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = server.local_addr().unwrap();
        let _client = TcpStream::connect(addr).unwrap();
        let (mut accepted, _) = server.accept().unwrap();
        let seen = || {
            let [first, second] = tables();
            let by_diag = first.diag.and_then(|mut diag| diag.connections().ok());
            let mut all = procfs::connections(&second.thread.join("net"));
            all.extend(by_diag.into_iter().flatten());
            all.retain(|one| one.local == addr);
            all.dedup_by_key(|one| (one.is_open, one.unsent > 0));
            all.iter().map(|one| (one.is_open, one.unsent > 0)).collect::<Vec<_>>()
        };
        assert_eq!(seen(), [(true, false)]);
        accepted.set_nonblocking(true).unwrap();
        while accepted.write(&vec![0; 1 << 20]).is_ok() {}
        drop(accepted);
        assert_eq!(seen(), [(false, true)]);
    }
}
