//! Reserves the published ports of services on this node with sockets, so that no other program takes one by
//! mistake. A program that already has a port keeps it, and the service is not reachable there: publishing port
//! 22 must not lock users out of all nodes, and publishing port 53 must not break their name resolution.
//!
//! Firewall rules redirect traffic for all other published ports to tasks before any socket receives it. If the
//! ingress network has no IPv6, there are no such rules for IPv6: the IPv6 sockets then forward their traffic
//! to the same port of a loopback IPv4 address ([`crate::proxy`]). The same goes for ports that are published
//! on `[::1]` only.

mod bound;
mod port_conflicts;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use nix::errno::Errno;
use swarm_types::network::endpoint::{Listener, PublishMode};
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::port::{Holder, PortKey};
use tokio::task::JoinSet;

pub(crate) use bound::any_free;
use bound::bind_all;
use port_conflicts::PortConflicts;

/// The sockets of one port; dropping them releases it.
struct Held {
    _sockets: Vec<OwnedFd>,
    carriers: JoinSet<()>,
}

/// All reserved ports of this node.
pub(crate) struct PortReservations {
    held: BTreeMap<PortKey, Held>,
    failed: BTreeMap<PortKey, Option<NetworkProblem>>,
    rivals: PortConflicts,
    /// Ports published on an address that this node does not have (now); other nodes may have it.
    absent: BTreeSet<PortKey>,
}

impl PortReservations {
    /// Loads from `file` which ports services had first, so that a program that took one while the daemon was
    /// down does not keep it.
    pub(crate) fn open(file: PathBuf) -> Self {
        let (held, failed, absent) = Default::default();
        Self { held, failed, rivals: PortConflicts::open(file), absent }
    }

    /// Reserves these ports, and releases all others.
    pub(crate) async fn update(&mut self, wanted: &BTreeMap<PortKey, Holder>) {
        let gone: Vec<PortKey> = self.held.keys().filter(|key| !wanted.contains_key(key)).copied().collect();
        for mut held in gone.iter().filter_map(|key| self.held.remove(key)).collect::<Vec<_>>() {
            // Waits until the sockets are closed, because the next reservation may need the port.
            held.carriers.shutdown().await;
        }
        self.failed.retain(|key, _| wanted.contains_key(key));
        self.rivals.keep_only(wanted);
        self.absent.clear();
        for (key, holder) in wanted.iter().filter(|(key, _)| !self.held.contains_key(key)).collect::<Vec<_>>()
        {
            if self.rivals.has(key) {
                self.failed.insert(*key, self.rivals.problem(key, holder));
                continue;
            }
            match bind_all(key) {
                Ok(bound) => {
                    self.failed.remove(key);
                    self.held.insert(*key, bound.hold());
                }
                Err(e) if key.host_ip.is_some() && e.kind() == io::ErrorKind::AddrNotAvailable => {
                    self.failed.remove(key);
                    self.absent.insert(*key);
                }
                Err(e) => {
                    let is_taken =
                        e.kind() == io::ErrorKind::AddrInUse && holder.mode == PublishMode::Ingress;
                    let problem = match is_taken && self.rivals.find(key) {
                        true => self.rivals.problem(key, holder),
                        false => Some(problem(key, holder, &e)),
                    };
                    self.failed.insert(*key, problem);
                }
            }
        }
        self.rivals.remember(self.held.keys());
    }

    /// Addresses on which programs of this node listen at ports that services publish on every node.
    pub(crate) fn listeners(&self) -> BTreeSet<Listener> {
        self.rivals.listeners()
    }

    /// Checks that a port of this node is free: it is reserved already, or no program has it.
    pub(crate) fn is_free(&self, key: &PortKey) -> io::Result<()> {
        if self.held.contains_key(key) {
            return Ok(());
        }
        match bind_all(key) {
            // no program can have the port then, and a task that brings its own SCTP does not need the kernel's
            Err(e) if is_unknown(&e) => Ok(()),
            other => other.map(drop),
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.failed.is_empty() || !self.absent.is_empty()
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = NetworkProblem> {
        self.failed.values().flatten().cloned()
    }
}

fn problem(key: &PortKey, holder: &Holder, error: &io::Error) -> NetworkProblem {
    let service = &holder.name;
    let text = match error.kind() {
        io::ErrorKind::AddrInUse => {
            let mode = match holder.mode {
                PublishMode::Ingress => "published on every node",
                PublishMode::Host => "published on this node",
            };
            format!(
                "another program on this node uses the same port as service `{service}` ({mode}): traffic to \
                 the port goes to the service; stop the program, or publish another port"
            )
        }
        _ if is_unknown(error) => format!(
            "this node's kernel has no SCTP support (service `{service}` publishes it): packets are \
             forwarded to its tasks, which can respond only if they implement SCTP themselves; load the sctp \
             kernel module"
        ),
        _ => format!("cannot be reserved for service `{service}`: {error}"),
    };
    NetworkProblem { subject: format!("port {key}"), text, target: None }
}

/// True if the kernel does not support the protocol.
fn is_unknown(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(errno, Some(Errno::EPROTONOSUPPORT | Errno::ESOCKTNOSUPPORT))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use nix::sys::socket::{SockProtocol, SockType};
    use swarm_types::network::endpoint::Protocol;

    use super::bound::open_as;
    use super::*;

    fn holds(dir: &tempfile::TempDir) -> PortReservations {
        PortReservations::open(dir.path().join("ports"))
    }

    fn key(protocol: Protocol, port: u16) -> PortKey {
        PortKey { protocol, port, host_ip: None }
    }
    fn wants(key: PortKey) -> BTreeMap<PortKey, Holder> {
        let mode = PublishMode::Ingress;
        let holder = Holder { service: "s".into(), name: "web".into(), mode, target: 80, serving: true };
        [(key, holder)].into()
    }

    #[tokio::test]
    async fn a_held_port_is_exclusive_and_refuses() {
        let dir = tempfile::tempdir().unwrap();
        let mut holds = holds(&dir);
        let tcp = key(Protocol::Tcp, any_free(Protocol::Tcp).unwrap());
        holds.update(&wants(tcp)).await;
        assert!(!holds.has_failed());
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, tcp.port));
        assert_eq!(std::net::TcpListener::bind(addr).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let refused = std::net::TcpStream::connect(addr).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        holds.update(&BTreeMap::new()).await;
        drop(std::net::TcpListener::bind(addr).unwrap());

        let udp = key(Protocol::Udp, any_free(Protocol::Udp).unwrap());
        holds.update(&wants(udp)).await;
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, udp.port));
        assert_eq!(std::net::UdpSocket::bind(addr).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let client = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        client.connect(addr).unwrap();
        client.send(b"x").unwrap();
        assert_eq!(client.recv(&mut [0; 8]).unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "needs root"]
    async fn a_program_that_has_the_port_is_found_out_until_it_goes() {
        let program = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let key = key(Protocol::Tcp, program.local_addr().unwrap().port());
        let dir = tempfile::tempdir().unwrap();
        let mut holds = holds(&dir);
        holds.update(&wants(key)).await;
        let problem = holds.problems().next().unwrap();
        assert_eq!(problem.subject, format!("port {}/tcp", key.port));
        assert!(problem.text.contains("another program") && problem.text.contains("`web`"), "{problem:?}");
        assert!(problem.text.contains("at 127.0.0.1;"), "{problem:?}");
        let listens = Listener { protocol: Protocol::Tcp, port: key.port, addr: Ipv4Addr::LOCALHOST.into() };
        assert_eq!(holds.listeners(), [listens].into());
        assert!(holds.is_free(&key).is_err());
        drop(program);
        // The program may only be restarting: publishing port 22 would lock users out.
        holds.update(&wants(key)).await;
        assert_eq!((holds.has_failed(), holds.listeners().len()), (true, 1));
        tokio::time::advance(port_conflicts::BACK_SOON).await;
        holds.update(&wants(key)).await;
        assert!(!holds.has_failed() && holds.is_free(&key).is_ok() && holds.listeners().is_empty());
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_resolver_of_the_node_keeps_its_address_without_a_word() {
        let resolver = std::net::TcpListener::bind("127.0.0.53:0").unwrap();
        let dir = tempfile::tempdir().unwrap();
        let mut holds = holds(&dir);
        holds.update(&wants(key(Protocol::Tcp, resolver.local_addr().unwrap().port()))).await;
        assert_eq!((holds.has_failed(), holds.listeners().len(), holds.problems().count()), (true, 1, 0));
    }

    #[tokio::test]
    async fn a_kernel_without_sctp_is_reported_as_a_problem() {
        let key = key(Protocol::Sctp, 9);
        let dir = tempfile::tempdir().unwrap();
        let mut holds = holds(&dir);
        holds.update(&wants(key)).await;
        let known = open_as(([0, 0, 0, 0], 0).into(), SockType::Stream, Some(SockProtocol::Sctp)).is_ok();
        let problem = holds.problems().next();
        assert_eq!(problem.is_none(), known, "{problem:?}");
        assert!(known || problem.is_some_and(|p| p.subject == "port 9/sctp" && p.text.contains("no SCTP")));
        assert!(holds.is_free(&key).is_ok());
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn who_takes_a_port_while_the_daemon_is_away_does_not_get_it() {
        let dir = tempfile::tempdir().unwrap();
        let key = key(Protocol::Tcp, any_free(Protocol::Tcp).unwrap());
        let mut first = holds(&dir);
        first.update(&wants(key)).await;
        drop(first);
        tokio::task::yield_now().await;
        let addr = SocketAddr::from((Ipv4Addr::UNSPECIFIED, key.port));
        let _program = std::net::TcpListener::bind(addr).unwrap();
        let mut second = holds(&dir);
        second.update(&wants(key)).await;
        assert!(second.listeners().is_empty());
        let problem = second.problems().next().unwrap();
        assert!(problem.text.contains("goes to the service"), "{problem:?}");
        // When no service publishes the port any more, its owner is forgotten.
        second.update(&BTreeMap::new()).await;
        second.update(&wants(key)).await;
        assert_eq!(second.listeners().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "needs root"]
    async fn who_had_a_port_first_gets_it_back_after_a_start() {
        let dir = tempfile::tempdir().unwrap();
        let program = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = program.local_addr().unwrap();
        let key = key(Protocol::Tcp, addr.port());
        holds(&dir).update(&wants(key)).await;
        drop(program);
        let mut second = holds(&dir);
        second.update(&wants(key)).await;
        assert_eq!(second.listeners().len(), 1, "it has not come yet");
        tokio::time::advance(3 * port_conflicts::BACK_SOON).await;
        let program = std::net::TcpListener::bind(addr).unwrap();
        tokio::time::advance(3 * port_conflicts::BACK_SOON).await;
        second.update(&wants(key)).await;
        assert_eq!(second.listeners().len(), 1);
        drop(program);
        tokio::time::advance(port_conflicts::BACK_SOON).await;
        second.update(&wants(key)).await;
        assert!(second.listeners().is_empty() && !second.has_failed());
    }
}
