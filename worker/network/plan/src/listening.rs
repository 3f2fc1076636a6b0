//! Listening: finds published ports and domains that lead to a port of a task without a listener.
//!
//! Reads:   the ports and domains of a task, and the listening sockets in its namespace.
//! Writes:  nothing: returns problems.
//! Never:   checks ports of SCTP, whose sockets are not listed.
//! Start:   [`unanswered`], [`unanswered_domains`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_types::domain::Domain;
use swarm_types::network::endpoint::{Listener, Port, Protocol};
use swarm_types::network::set::{ClosedTarget, NetworkProblem, TaskEndpoint};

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
    let problem = |port: &Port| {
        let key = PortKey::of(port).filter(|_| port.protocol != Protocol::Sctp)?;
        let Closed { why, open_port } =
            closed((port.protocol, port.target), addrs, listeners, "publish that port")?;
        Some(NetworkProblem::of_target(
            &key.to_string(),
            port.target,
            ClosedTarget { task: task.to_owned(), open_port },
            &why,
        ))
    };
    ports.iter().filter_map(problem).collect()
}

/// Returns the ports of a task to which nodes forward requests, each with one of its domains. `serves_labels`: the domains
/// of Traefik's labels count.
pub fn domain_targets(task: &TaskEndpoint, domains: &[Domain], serves_labels: bool) -> BTreeMap<u16, Domain> {
    let mut targets = BTreeMap::new();
    for domain in
        domains.iter().filter(|one| one.rules.redirect.is_empty() && (serves_labels || !one.is_from_label))
    {
        if let Some(port) = domain.target(&task.exposed).and_then(|port| task.target(port)) {
            targets.entry(port).or_insert_with(|| domain.clone());
        }
    }
    targets
}

/// Does the same as [`unanswered`] for the result of [`domain_targets`].
pub fn unanswered_domains(
    task: &str,
    addrs: &[IpAddr],
    targets: &BTreeMap<u16, Domain>,
    listeners: &BTreeSet<Listener>,
) -> Vec<NetworkProblem> {
    let problem = |(port, domain): (&u16, &Domain)| {
        let Closed { why, open_port } =
            closed((Protocol::Tcp, *port), addrs, listeners, "give the domain that port")?;
        Some(NetworkProblem::of_domain(
            domain,
            *port,
            ClosedTarget { task: task.to_owned(), open_port },
            &why,
        ))
    };
    targets.iter().filter_map(problem).collect()
}

/// What a program does instead of listening on a port.
struct Closed {
    why: String,
    open_port: Option<u16>,
}

/// Returns where the program listens instead of a port; none if the port is open. `remedy`: for another port.
fn closed(
    (protocol, target): (Protocol, u16),
    addrs: &[IpAddr],
    listeners: &BTreeSet<Listener>,
    remedy: &str,
) -> Option<Closed> {
    let answers = |listener: &&Listener| addrs.iter().any(|addr| listener.is_at(*addr));
    let of_it = || listeners.iter().filter(|listener| listener.protocol == protocol);
    let at_target = || of_it().filter(|listener| listener.port == target);
    if at_target().any(|listener| answers(&listener)) {
        return None;
    }
    let elsewhere = at_target().map(|listener| listener.addr).collect::<BTreeSet<_>>();
    let others = of_it().filter(answers).map(|listener| listener.port);
    let others = others.filter(|port| *port < FIRST_EPHEMERAL).collect::<BTreeSet<_>>();
    let open_port = others.first().copied().filter(|_| elsewhere.is_empty() && others.len() == 1);
    let why = match (elsewhere.is_empty(), others.is_empty()) {
        (false, _) => {
            format!(
                "where it listens on {} only: configure its program to listen on all addresses",
                list(&elsewhere)
            )
        }
        (true, false) => format!("where nothing listens; it listens on {}: {remedy}", list(&others)),
        (true, true) => "where nothing listens".to_owned(),
    };
    Some(Closed { why, open_port })
}

fn list<T: ToString>(all: &BTreeSet<T>) -> String {
    let shown: Vec<String> = all.iter().take(SHOWN).map(ToString::to_string).collect();
    format!("{}{}", shown.join(", "), if all.len() > SHOWN { ", …" } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_only_open_port_is_part_of_a_problem() {
        let open_port = |addrs: &[&str]| {
            let listener = |addr: &&str| {
                let addr: std::net::SocketAddr = addr.parse().unwrap();
                Listener { protocol: Protocol::Tcp, addr: addr.ip(), port: addr.port() }
            };
            let port = Port { published: 8080, target: 80, ..Port::default() };
            let listeners = addrs.iter().map(listener).collect();
            unanswered("web.1", &[[10, 0, 0, 9].into()], &[port], &listeners)[0].open_port()
        };
        assert_eq!(open_port(&["0.0.0.0:3000", "127.0.0.1:9000"]), Some(3000));
        for unclear in [&["0.0.0.0:3000", "0.0.0.0:3001"][..], &["[::1]:80"], &[]] {
            assert_eq!(open_port(unclear), None, "{unclear:?}");
        }
    }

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
    fn a_domain_is_reported_if_requests_go_to_a_closed_port() {
        let texts = [
            "ok.example",
            "a.example:3000",
            "b.example:3000",
            "c.example:81,redirect=ok.example",
            "d.example:82",
        ];
        let mut service = swarm_types::testing::service("web").build();
        service.domains = texts.iter().map(|text| text.parse().unwrap()).collect();
        service.domains[4].is_from_label = true;
        let task = TaskEndpoint { exposed: vec![8080], ..TaskEndpoint::default() };
        let addr: IpAddr = "10.255.0.9".parse().unwrap();
        let listeners = [Listener { protocol: Protocol::Tcp, port: 8080, addr }].into();
        let problems = |serves_labels| {
            unanswered_domains(
                "web.1",
                &[addr],
                &domain_targets(&task, &service.domains, serves_labels),
                &listeners,
            )
        };
        assert_eq!(problems(true).len(), 2);
        let [problem] = &problems(false)[..] else { panic!("{:?}", problems(false)) };
        assert_eq!(
            format!("{} {}", problem.subject, problem.text),
            "domain a.example:3000 leads to 3000 of web.1, where nothing listens; it listens on 8080: give the domain that port"
        );
        let broken: Vec<bool> =
            service.domains.iter().map(|domain| problem.breaks(&service, domain)).collect();
        assert_eq!(broken, [false, true, true, false, false]);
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
