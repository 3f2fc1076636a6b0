//! Connects to a port in a container's network namespace.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use swarm_worker_executor::ExecError;
use swarm_worker_executor::task_access::PortConnection;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);

pub(super) async fn open(pid: i32, port: u16, is_udp: bool) -> Result<PortConnection, ExecError> {
    let fail = |e: io::Error| {
        let kind = if is_udp { "udp" } else { "tcp" };
        ExecError::Fatal(format!("connect to port {port}/{kind} of the task: {e}"))
    };
    let (sender, made) = tokio::sync::oneshot::channel();
    // Uses a thread of its own, which stays in the container's network namespace until it ends.
    let name = "task-port".to_owned();
    let thread = std::thread::Builder::new().name(name).spawn(move || {
        // Fails if the caller is gone, which closes the connection.
        let _gone = sender.send(connect(pid, port, is_udp));
    });
    thread.map_err(fail)?;
    made.await.map_err(io::Error::other).and_then(|made| made).and_then(Socket::into_tokio).map_err(fail)
}

enum Socket {
    Tcp(TcpStream),
    Udp(UdpSocket),
}

impl Socket {
    fn into_tokio(self) -> io::Result<PortConnection> {
        match self {
            Socket::Tcp(stream) => {
                stream.set_nonblocking(true)?;
                stream.set_nodelay(true)?;
                tokio::net::TcpStream::from_std(stream).map(PortConnection::Tcp)
            }
            Socket::Udp(socket) => {
                socket.set_nonblocking(true)?;
                tokio::net::UdpSocket::from_std(socket).map(PortConnection::Udp)
            }
        }
    }
}

/// Connects to the loopback address, or else to another address of the container: a program may listen on only one.
fn connect(pid: i32, port: u16, is_udp: bool) -> io::Result<Socket> {
    setns(std::fs::File::open(format!("/proc/{pid}/ns/net"))?, CloneFlags::CLONE_NEWNET)?;
    let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let addrs = loopback.into_iter().chain(own_addresses());
    let mut first = None;
    for addr in addrs {
        let to = SocketAddr::new(addr, port);
        let made = if is_udp { udp(to).map(Socket::Udp) } else { tcp(to).map(Socket::Tcp) };
        match made {
            Ok(socket) => return Ok(socket),
            Err(e) => drop(first.get_or_insert(e)),
        }
    }
    Err(first.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
}

fn tcp(to: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect_timeout(&to, CONNECT_LIMIT)
}

/// Opens a UDP socket if a program listens at `to`. No datagram is sent to test this, as the program would receive
/// it: [`listens_udp`] uses the kernel's table of sockets.
fn udp(to: SocketAddr) -> io::Result<UdpSocket> {
    if !listens_udp(to) {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(to)?;
    Ok(socket)
}

/// True if binding the address fails: another socket uses it, or the same port on all addresses.
fn listens_udp(at: SocketAddr) -> bool {
    UdpSocket::bind(at).is_err_and(|e| e.kind() == io::ErrorKind::AddrInUse)
}

fn own_addresses() -> Vec<IpAddr> {
    let Ok(interfaces) = nix::ifaddrs::getifaddrs() else { return Vec::new() };
    let address = |interface: nix::ifaddrs::InterfaceAddress| {
        let address = interface.address?;
        let v4 = address.as_sockaddr_in().map(|v4| IpAddr::from(v4.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|v6| IpAddr::from(v6.ip())))
    };
    interfaces.filter_map(address).filter(|address| !address.is_loopback()).collect()
}
