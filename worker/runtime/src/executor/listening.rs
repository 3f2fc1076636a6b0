//! Waits until a task's program accepts connections, as a task gets traffic as soon as it is reported as running.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_sys::listener::Transport;
use swarm_types::network::endpoint::{Port, Protocol};
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::text::port::exposed;
use tokio::time::Instant;

use super::RuntimeExecutor;
use super::socket_table::{SocketTable, thread_of};

/// Time limit for programs that may never listen, or only much later: they count as running after it.
const PATIENCE: Duration = Duration::from_secs(1);
/// Time limit for servers. A server gets no traffic until it listens, and an older task that it replaces continues.
const PATIENCE_SERVER: Duration = Duration::from_secs(10);
/// Most exposed ports that are reported. Domains lead to one of them.
const MOST_EXPOSED: usize = 16;
/// First ephemeral port. The kernel assigns these to clients, such as those of DNS.
const FIRST_EPHEMERAL: u16 = 32_768;

impl RuntimeExecutor {
    /// Returns true when the program of a task on a network accepts connections, or is unlikely to; false if it has
    /// ended.
    pub(super) async fn until_serves(&self, task: &Task, container: &ContainerStatus) -> bool {
        let published = self.networks.published(task.service);
        let ports = published.iter().chain(&container.ports);
        until_listens(container.pid, ports, self.is_server(task)).await
    }

    /// Returns the TCP ports that the image of a container exposes.
    pub(super) fn exposed(&self, id: &str) -> Vec<u16> {
        let image = self.images.store.leased(id);
        let ports = image.iter().flat_map(|image| &image.config.exposed_ports);
        let ports = ports.filter_map(|text| exposed(text).ok()).filter(|(_, to)| *to == Protocol::Tcp);
        let ports: BTreeSet<u16> = ports.flat_map(|(numbers, _)| numbers).take(MOST_EXPOSED).collect();
        ports.into_iter().collect()
    }

    /// True if the container runs the image's own program, and the image declares ports (`EXPOSE`).
    fn is_server(&self, task: &Task) -> bool {
        let spec = &task.spec.container;
        let is_its_own = spec.entrypoint.is_empty() && spec.args.is_empty();
        is_its_own
            && self.images.store.resolve(&spec.image).is_some_and(|i| !i.config.exposed_ports.is_empty())
    }
}

/// Returns true when a socket is open in the network namespace of a process, on one of the `published` ports if there
/// are any, or when that takes too long; false if the process has ended. `is_server`: its image declares ports.
async fn until_listens(pid: u32, published: impl Iterator<Item = &Port>, is_server: bool) -> bool {
    // SCTP ports are not checked.
    let looked_at = |port: &Port| match port.protocol {
        Protocol::Tcp => Some((Transport::Tcp, port.target)),
        Protocol::Udp => Some((Transport::Udp, port.target)),
        Protocol::Sctp => None,
    };
    let wanted: Vec<_> = published.filter_map(looked_at).collect();
    let patience = if wanted.is_empty() && !is_server { PATIENCE } else { PATIENCE_SERVER };
    let began = Instant::now();
    let Some(mut sockets) = SocketTable::of(pid) else { return false };
    loop {
        if thread_of(pid).is_none() {
            return false;
        }
        let waited = began.elapsed();
        if waited >= patience || listens(&mut sockets, &wanted) {
            return true;
        }
        tokio::time::sleep(pause(waited).min(patience - waited)).await;
    }
}

/// Returns the time until the next look: it grows with the time that has passed, so that a server is found soon after it
/// listens, in relation to the time that it needed.
fn pause(waited: Duration) -> Duration {
    const FIRST: Duration = Duration::from_millis(1);
    const LONG: Duration = Duration::from_millis(50);
    waited.clamp(FIRST, LONG).max(waited / 20)
}

/// True if a port is open that [`is_waited_for`]. The sockets are read only once, for any number of ports.
fn listens(sockets: &mut SocketTable, wanted: &[(Transport, u16)]) -> bool {
    [Transport::Tcp, Transport::Udp].into_iter().any(|transport| {
        let is_needed = wanted.is_empty() || wanted.iter().any(|(needed, _)| *needed == transport);
        is_needed
            && sockets.open_ports(transport).into_iter().any(|port| is_waited_for(port, transport, wanted))
    })
}

/// True if the port is one of the wanted ones. If none is wanted, any port counts that does not belong to a client.
fn is_waited_for(port: u16, of: Transport, wanted: &[(Transport, u16)]) -> bool {
    match wanted {
        [] => of == Transport::Tcp || port < FIRST_EPHEMERAL,
        _ => wanted.contains(&(of, port)),
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_port_is_waited_for() {
        assert!(!is_waited_for(0xD431, Transport::Udp, &[]), "a client of DNS");
        assert!(is_waited_for(53, Transport::Udp, &[]) && is_waited_for(0xD431, Transport::Tcp, &[]));
        let page = [(Transport::Tcp, 80)];
        assert!(is_waited_for(80, Transport::Tcp, &page), "the published port");
        assert!(!is_waited_for(81, Transport::Tcp, &page) && !is_waited_for(80, Transport::Udp, &page));
    }

    #[test]
    fn pauses_grow_with_the_time_that_has_passed() {
        let ms = Duration::from_millis;
        assert_eq!([0, 8, 600, 8000].map(|waited| pause(ms(waited))), [ms(1), ms(8), ms(50), ms(400)]);
    }

    /// The port is open in this process's own network, and is found among many closed ones.
    #[tokio::test]
    async fn one_of_very_many_ports_is_enough() {
        let server = TcpListener::bind("0.0.0.0:0").unwrap();
        let open = server.local_addr().unwrap().port();
        let port = |target| Port { target, ..Port::default() };
        let many: Vec<Port> = (1..10_000).chain([open]).map(port).collect();
        let began = Instant::now();
        assert!(until_listens(std::process::id(), many.iter(), true).await);
        assert!(began.elapsed() < PATIENCE);
    }

    #[tokio::test]
    async fn a_process_that_has_ended_is_not_waited_for() {
        let began = Instant::now();
        assert!(!until_listens(u32::MAX, [].iter(), true).await);
        assert!(began.elapsed() < PATIENCE);
    }
}
