//! Listening: finds published ports that lead to a port of a task without a listener.
//!
//! Reads:   the ports of a task, and the listening sockets in its namespace.
//! Writes:  nothing: returns problems.
//! Never:   checks ports of SCTP, whose sockets are not listed.
//! Start:   [`unanswered`].

use std::collections::BTreeSet;
use std::net::IpAddr;

use swarm_types::network::endpoint::{Listener, Port, Protocol};
use swarm_types::network::set::NetworkProblem;

use super::port::PortKey;

/// Maximum number of ports or addresses that a problem lists.
const SHOWN: usize = 5;
/// First port that the kernel assigns by itself: a socket there belongs to a client, such as one that looks up names.
const FIRST_EPHEMERAL: u16 = 32_768;

/// Returns the problems with the ports of a task. `addrs`: addresses that published ports lead to; `listeners`:
/// listening sockets in the task's namespace.
pub fn unanswered(
    task: &str,
    addrs: &[IpAddr],
    ports: &[Port],
    listeners: &BTreeSet<Listener>,
) -> Vec<NetworkProblem> {
    let answers = |listener: &&Listener| addrs.iter().any(|addr| listener.is_at(*addr));
    let problem = |port: &Port| {
        let key = PortKey::of(port).filter(|_| port.protocol != Protocol::Sctp)?;
        let of_it = || listeners.iter().filter(|listener| listener.protocol == port.protocol);
        let at_target = || of_it().filter(|listener| listener.port == port.target);
        if at_target().any(|listener| answers(&listener)) {
            return None;
        }
        let elsewhere = at_target().map(|listener| listener.addr).collect::<BTreeSet<_>>();
        let others = of_it().filter(answers).map(|listener| listener.port);
        let others = others.filter(|port| *port < FIRST_EPHEMERAL).collect::<BTreeSet<_>>();
        let why = match (elsewhere.is_empty(), others.is_empty()) {
            (false, _) => {
                format!(
                    "where it listens on {} only: configure its program to listen on all addresses",
                    list(&elsewhere)
                )
            }
            (true, false) => {
                format!("where nothing listens; it listens on {}: publish that port", list(&others))
            }
            (true, true) => "where nothing listens".to_owned(),
        };
        Some(NetworkProblem::of_target(&key.to_string(), port.target, task, &why))
    };
    ports.iter().filter_map(problem).collect()
}

fn list<T: ToString>(all: &BTreeSet<T>) -> String {
    let shown: Vec<String> = all.iter().take(SHOWN).map(ToString::to_string).collect();
    format!("{}{}", shown.join(", "), if all.len() > SHOWN { ", …" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem_lines(ports: &[Port], listeners: &[(Protocol, &str)]) -> Vec<String> {
        let addrs = ["10.255.0.9", "fd53:255::9"].map(|addr| addr.parse().unwrap());
        let listener = |(protocol, at): &(Protocol, &str)| {
            let at: std::net::SocketAddr = at.parse().unwrap();
            Listener { protocol: *protocol, port: at.port(), addr: at.ip() }
        };
        let problems = unanswered("web.1", &addrs, ports, &listeners.iter().map(listener).collect());
        assert!(problems.iter().all(|problem| problem.target_task() == Some("web.1")));
        problems.iter().map(|problem| format!("{}: {}", problem.subject, problem.text)).collect()
    }

    #[test]
    fn who_listens_where_instead_is_named() {
        use Protocol::{Sctp, Tcp, Udp};
        let port = |protocol| [Port { published: 8080, target: 80, protocol, ..Port::default() }];
        let tcp = port(Tcp);
        for fine in ["0.0.0.0:80", "[::]:80", "10.255.0.9:80", "[fd53:255::9]:80"] {
            assert!(problem_lines(&tcp, &[(Tcp, "127.0.0.1:80"), (Tcp, fine)]).is_empty(), "{fine}");
        }
        let one = |listeners: &[(Protocol, &str)]| problem_lines(&tcp, listeners).remove(0);
        assert_eq!(one(&[]), "port 8080/tcp: leads to 80 of web.1, where nothing listens");
        assert_eq!(
            one(&[(Tcp, "0.0.0.0:3000"), (Tcp, "[::]:443"), (Tcp, "127.0.0.1:9000"), (Udp, "0.0.0.0:80")]),
            "port 8080/tcp: leads to 80 of web.1, where nothing listens; it listens on 443, 3000: publish that port"
        );
        assert_eq!(
            one(&[(Tcp, "127.0.0.1:80"), (Tcp, "[::1]:80"), (Tcp, "0.0.0.0:81")]),
            "port 8080/tcp: leads to 80 of web.1, where it listens on 127.0.0.1, ::1 only: configure its program to listen \
             on all addresses"
        );
        assert_eq!(
            problem_lines(&port(Udp), &[(Udp, "0.0.0.0:40000")]),
            ["port 8080/udp: leads to 80 of web.1, where nothing listens"],
            "who asks for names serves nobody"
        );
        assert!(problem_lines(&port(Sctp), &[]).is_empty());
        assert!(problem_lines(&[Port { published: 0, ..tcp[0] }], &[]).is_empty(), "not given yet");
    }
}
