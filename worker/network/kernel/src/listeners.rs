//! Programs of this host that listen on a port.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use swarm_sys::listener::{Listeners, Transport};
use swarm_types::network::endpoint::{Listener, Protocol};

/// Returns the addresses on which programs in the calling thread's namespace listen at a port; `0.0.0.0` and `::`
/// mean all addresses. Empty for SCTP.
///
/// # Errors
/// If the kernel refuses the request.
pub fn listeners(protocol: Protocol, port: u16) -> io::Result<BTreeSet<IpAddr>> {
    let at_port = |listener: Listener| (listener.port == port).then_some(listener.addr);
    Ok(all_listeners(protocol)?.into_iter().filter_map(at_port).collect())
}

/// Returns the listening sockets of all ports, as [`listeners`] does for one.
///
/// # Errors
/// If the kernel refuses the request.
pub fn all_listeners(protocol: Protocol) -> io::Result<BTreeSet<Listener>> {
    let transport = match protocol {
        Protocol::Tcp => Transport::Tcp,
        Protocol::Udp => Transport::Udp,
        Protocol::Sctp => return Ok(BTreeSet::new()),
    };
    let found = Listeners::open()?.all(transport)?;
    Ok(found.into_iter().map(|at| Listener { protocol, port: at.port(), addr: at.ip() }).collect())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn who_listens_where() {
        let addrs = |protocol, port| {
            listeners(protocol, port).unwrap().iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        let one = TcpListener::bind("127.0.0.53:0").unwrap();
        let port = one.local_addr().unwrap().port();
        assert_eq!(addrs(Protocol::Tcp, port), ["127.0.0.53"]);
        let connection = std::net::TcpStream::connect(one.local_addr().unwrap()).unwrap();
        let theirs = connection.local_addr().unwrap().port();
        assert_eq!(addrs(Protocol::Tcp, theirs), Vec::<String>::new(), "a connection is no listener");
        drop(one);
        assert_eq!(addrs(Protocol::Tcp, port), Vec::<String>::new());

        let both = TcpListener::bind("[::]:0").unwrap();
        assert_eq!(addrs(Protocol::Tcp, both.local_addr().unwrap().port()), ["0.0.0.0", "::"]);

        let udp = UdpSocket::bind("0.0.0.0:0").unwrap();
        assert_eq!(addrs(Protocol::Udp, udp.local_addr().unwrap().port()), ["0.0.0.0"]);
        udp.connect("127.0.0.1:9").unwrap();
        assert_eq!(addrs(Protocol::Udp, udp.local_addr().unwrap().port()), Vec::<String>::new());
    }
}
