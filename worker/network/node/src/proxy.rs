//! Forwards IPv6 traffic for a published port to the same port of a loopback IPv4 address, from where a
//! firewall rule redirects it to a task. This replaces the missing IPv6 rule if the ingress network has no
//! IPv6, and for ports published on `[::1]` only. The relays of tasks that listen on IPv4 only forward to the task's own
//! address instead. The task does not see the client's address, but a public one for a client from outside.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ipnet::IpNet;
use nix::sys::socket::{setsockopt, sockopt};
use swarm_worker_network_plan::relay::FOR_OUTSIDERS;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing::debug;

/// Most concurrent connections of one port; more have to wait.
const CONNECTIONS: usize = 1024;
/// Most concurrent senders to one UDP port; datagrams of others are dropped.
const FLOWS: usize = 1024;
/// Time after which an idle UDP flow is forgotten, as in the kernel's connection tracking.
const IDLE: Duration = Duration::from_secs(30);
const DATAGRAM: usize = 65_535;

/// Destination of a relay.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Inward {
    pub(crate) addr: SocketAddr,
    /// Clients that would have a private address over IPv4 too: the host itself, or the ingress network.
    pub(crate) insiders: IpNet,
}

impl Inward {
    /// Returns the address from which to connect for a client. A rule translates it.
    fn source(&self, client: SocketAddr) -> SocketAddr {
        let is_inside = self.insiders.contains(&client.ip());
        (if is_inside { Ipv4Addr::UNSPECIFIED } else { FOR_OUTSIDERS }, 0).into()
    }

    async fn connect(&self, client: SocketAddr) -> std::io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        // Otherwise all relays would share one range of source ports.
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        socket.bind(self.source(client))?;
        socket.connect(self.addr).await
    }
}

/// Forwards TCP connections until the future is dropped.
pub(crate) async fn tcp(listener: std::net::TcpListener, inward: Inward) {
    let Ok(listener) = TcpListener::from_std(listener) else { return };
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS => match accepted {
                Ok((client, from)) => drop(connections.spawn(carry(client, from, inward))),
                // Usually there are no free file descriptors. Connections that end meanwhile release some.
                Err(e) => {
                    debug!(error = %e, "connection cannot be accepted");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

async fn carry(mut client: TcpStream, from: SocketAddr, inward: Inward) {
    // If the task refuses the connection, the client's connection is reset.
    match inward.connect(from).await {
        Ok(mut task) => drop(tokio::io::copy_bidirectional(&mut client, &mut task).await),
        Err(_) => drop(client.set_zero_linger()),
    }
}

/// Forwards datagrams until the future is dropped.
pub(crate) async fn udp(socket: std::net::UdpSocket, inward: Inward) {
    let Ok(socket) = UdpSocket::from_std(socket) else { return };
    let socket = Arc::new(socket);
    let mut flows: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
    let (ended_in, mut ended) = mpsc::channel(FLOWS);
    let mut answers = JoinSet::new();
    let mut buffer = vec![0; DATAGRAM];
    loop {
        tokio::select! {
            Some(client) = ended.recv() => drop(flows.remove(&client)),
            Some(_) = answers.join_next(), if !answers.is_empty() => {}
            received = socket.recv_from(&mut buffer) => {
                let Ok((length, client)) = received else { continue };
                if !flows.contains_key(&client) {
                    if flows.len() >= FLOWS {
                        continue;
                    }
                    let Ok(flow) = flow(client, inward).await else { continue };
                    flows.insert(client, Arc::clone(&flow));
                    // A weak reference: the port must be released when this function ends, not with the last of
                    // these tasks.
                    let (socket, ended) = (Arc::downgrade(&socket), ended_in.clone());
                    answers.spawn(async move {
                        answer(&flow, &socket, client).await;
                        // Cannot fail: the loop that receives it owns this task.
                        let _ = ended.send(client).await;
                    });
                }
                if let Some(flow) = flows.get(&client) {
                    drop(flow.send(&buffer[..length]).await);
                }
            }
        }
    }
}

async fn flow(client: SocketAddr, inward: Inward) -> std::io::Result<Arc<UdpSocket>> {
    let flow = UdpSocket::bind(inward.source(client)).await?;
    flow.connect(inward.addr).await?;
    Ok(Arc::new(flow))
}

/// Forwards the replies of one flow until it is idle.
async fn answer(flow: &UdpSocket, socket: &Weak<UdpSocket>, client: SocketAddr) {
    let mut buffer = vec![0; DATAGRAM];
    while let Ok(Ok(length)) = tokio::time::timeout(IDLE, flow.recv(&mut buffer)).await {
        let Some(socket) = socket.upgrade() else { return };
        drop(socket.send_to(&buffer[..length], client).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn both_transports_are_carried_there_and_back() {
        let mut parts = JoinSet::new();
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let inward = Inward { addr: server.local_addr().unwrap(), insiders: "::1/128".parse().unwrap() };
        let outer = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        outer.set_nonblocking(true).unwrap();
        let outward = outer.local_addr().unwrap();
        parts.spawn(tcp(outer, inward));
        let mut client = TcpStream::connect(outward).await.unwrap();
        let (mut task, from) = server.accept().await.unwrap();
        assert_eq!(from.ip(), FOR_OUTSIDERS);
        client.write_all(b"ping").await.unwrap();
        let mut four = [0; 4];
        task.read_exact(&mut four).await.unwrap();
        task.write_all(b"pong").await.unwrap();
        client.read_exact(&mut four).await.unwrap();
        assert_eq!(&four, b"pong");
        drop((server, task));
        let mut refused = TcpStream::connect(outward).await.unwrap();
        assert!(refused.read(&mut four).await.is_err(), "reset, as it is refused inside");

        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let inward = Inward { addr: server.local_addr().unwrap(), insiders: "::1/128".parse().unwrap() };
        let outer = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        outer.set_nonblocking(true).unwrap();
        let outward = outer.local_addr().unwrap();
        parts.spawn(udp(outer, inward));
        for _ in 0..2 {
            let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            client.send_to(b"ping", outward).await.unwrap();
            let (_, from) = server.recv_from(&mut four).await.unwrap();
            assert_eq!(from.ip(), FOR_OUTSIDERS);
            server.send_to(b"pong", from).await.unwrap();
            assert_eq!(client.recv_from(&mut four).await.unwrap().1, outward);
        }
    }
}
