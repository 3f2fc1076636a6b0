//! Serving: decides when a task without a health check counts as running, from the ports on which it listens.
//!
//! Reads:   a task with the ports of its predecessor, the routes to its service, the ports of its image, its open ports.
//! Writes:  nothing; returns a [`Verdict`], and the [`Listening`] for the task's status.
//! Never:   reads a socket or a clock: the caller passes the open ports and the container's age.
//! Start:   [`Entrances::verdict`].
//!
//! Updates, drains and rebalancing all wait until a task runs, so this is their only rule. A declared port is no evidence that
//! a program listens on it, which is why only the ports of a predecessor are awaited for long.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_types::network::endpoint::{Port, Protocol, PublishMode};
use swarm_types::network::set::NetworkSet;
use swarm_types::task::Task;
use swarm_types::task::listening::{AwaitedPorts, Listening, Route};
use swarm_types::text::duration;

/// Time limit for programs that may never listen: they count as running after it.
const PATIENCE: Duration = Duration::from_secs(1);
/// The same for a program that has a published port, or is the server of its image.
const SERVER_PATIENCE: Duration = Duration::from_secs(10);
/// The same for an exposed port on which the predecessor has listened.
const EXPOSED_PATIENCE: Duration = Duration::from_secs(60);
/// Time limit for the target of a route on which the predecessor has listened.
pub const ROUTE_PATIENCE: Duration = Duration::from_secs(300);
/// Longest interval at which the ports of a running task are read.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// First ephemeral port. The kernel assigns these to clients, such as those of DNS.
const FIRST_EPHEMERAL: u16 = 32_768;
/// Most ports that a message lists.
const SHOWN: usize = 5;

/// A port of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerPort {
    pub protocol: Protocol,
    pub number: u16,
}

impl ContainerPort {
    /// Returns a TCP port.
    pub fn tcp(number: u16) -> ContainerPort {
        ContainerPort { protocol: Protocol::Tcp, number }
    }

    fn is_of_server(self) -> bool {
        self.protocol == Protocol::Tcp || self.number < FIRST_EPHEMERAL
    }
}

/// The ports on which a container accepts traffic from others.
pub type OpenPorts = BTreeSet<ContainerPort>;

/// State of a task that has started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The task counts as running.
    Runs,
    /// It does not yet. The reason is given once the wait is longer than usual.
    Waits(Option<String>),
    /// It has failed, for this reason.
    Fails(String),
}

#[derive(Debug, Clone)]
struct Target {
    route: Route,
    port: ContainerPort,
    /// False if the port is a default, or comes from a label that another proxy may read.
    is_explicit: bool,
}

/// The ports on which clients expect a task to listen.
#[derive(Debug, Clone, Default)]
pub struct Entrances {
    targets: Vec<Target>,
    exposed: BTreeSet<ContainerPort>,
}

impl Entrances {
    /// Reads the current routes to a task whose image exposes these ports. SCTP ports are left out: they are not checked.
    pub fn of(task: &Task, set: &NetworkSet, exposed: BTreeSet<ContainerPort>) -> Entrances {
        let service = set.ingress().and_then(|ingress| ingress.services.get(&task.service));
        let endpoint = set.ingress().and_then(|ingress| ingress.endpoints.get(&task.id));
        // A task of an earlier release keeps its own targets.
        let own = |of_service: u16| endpoint.map_or(Some(of_service), |endpoint| endpoint.target(of_service));
        let of_port = |port: &Port, number: u16| Target {
            route: Route::Port { protocol: port.protocol, published: port.published },
            port: ContainerPort { protocol: port.protocol, number },
            is_explicit: true,
        };
        let mut targets = Vec::from_iter(task.spec.host_ports.iter().map(|port| of_port(port, port.target)));
        let published = service.iter().flat_map(|service| &service.ports);
        let everywhere = published.filter(|port| port.mode == PublishMode::Ingress);
        targets.extend(everywhere.filter_map(|port| Some(of_port(port, own(port.target)?))));
        targets.retain(|target| target.port.protocol != Protocol::Sctp);
        let exposed_tcp = Vec::from_iter(tcp_numbers(&exposed));
        let domains = service.iter().flat_map(|service| &service.domains);
        targets.extend(domains.filter(|domain| domain.rules.redirect.is_empty()).filter_map(|domain| {
            Some(Target {
                route: Route::Domain(format!("{}{}", domain.name, domain.path)),
                port: ContainerPort::tcp(own(domain.target(&exposed_tcp)?)?),
                is_explicit: domain.port != 0 && !domain.is_from_label,
            })
        }));
        Entrances { targets, exposed }
    }

    /// Returns what the node reports of a task with these open ports.
    pub fn listening(&self, open: &OpenPorts) -> Listening {
        let mut listening =
            Listening { is_open: has_open(self.targets.iter(), open), ..Listening::default() };
        let answered = self.targets.iter().filter(|target| open.contains(&target.port));
        let exposed = tcp_numbers(self.exposed.intersection(open));
        let only_exposed = exposed.filter(|number| !self.is_target(ContainerPort::tcp(*number)));
        listening.ports.extend(answered.map(|target| target.route.clone()), only_exposed);
        listening
    }

    /// True if an early health check may count: the task listens on a port that its image exposes or on a target, or it is not
    /// expected to. Workers often share the image of a server.
    pub fn is_reachable(&self, task: &Task, open: &OpenPorts) -> bool {
        let is_worker = task.follows_worker() && self.targets.is_empty();
        let listens = open.iter().any(|port| self.exposed.contains(port) || self.is_target(*port));
        self.exposed.is_empty() || is_worker || listens
    }

    /// Decides on a task without a health check.
    pub fn verdict(&self, task: &Task, open: &OpenPorts, age: Duration) -> Verdict {
        if let Some(verdict) = task.awaited.as_ref().and_then(|awaited| self.awaits(awaited, open, age)) {
            return verdict;
        }
        let explicit = || self.targets.iter().filter(|target| target.is_explicit);
        let spec = &task.spec.container;
        let is_server_of_image =
            spec.entrypoint.is_empty() && spec.args.is_empty() && !self.exposed.is_empty();
        let is_server = is_server_of_image || explicit().next().is_some();
        let patience = if is_server { SERVER_PATIENCE } else { PATIENCE };
        if age >= patience || has_open(explicit(), open) { Verdict::Runs } else { Verdict::Waits(None) }
    }

    /// Returns none if the ports of the predecessor do not delay the task.
    fn awaits(&self, awaited: &AwaitedPorts, open: &OpenPorts, age: Duration) -> Option<Verdict> {
        let waits = |why: String| {
            Verdict::Waits((age >= SERVER_PATIENCE).then(|| format!("not listening yet: {why}")))
        };
        if let Some(Target { route, port, .. }) = self.closed_target(&awaited.ports.routes, open) {
            let why = format!("{route} leads to port {}, but {}", port.number, describe(open, port.protocol));
            if age < ROUTE_PATIENCE {
                return Some(waits(why));
            }
            let limit = duration::format(ROUTE_PATIENCE);
            let remedy = "correct the port, or add a health check if the program listens later on purpose";
            return awaited
                .is_required
                .then(|| Verdict::Fails(format!("not listening after {limit}: {why}: {remedy}")));
        }
        let mut exposed = awaited.ports.exposed.iter().copied().map(ContainerPort::tcp);
        let closed = exposed.find(|port| self.exposed.contains(port) && !open.contains(port))?;
        let why = format!(
            "the previous task listened on port {}, but {}",
            closed.number,
            describe(open, Protocol::Tcp)
        );
        (age < EXPOSED_PATIENCE).then(|| waits(why))
    }

    /// Returns the target of a route that is closed. A route may have several, on different addresses, or none any more.
    fn closed_target(&self, routes: &BTreeSet<Route>, open: &OpenPorts) -> Option<&Target> {
        routes.iter().find_map(|route| {
            let targets = || self.targets.iter().filter(|target| target.route == *route);
            targets().next().filter(|_| !has_open(targets(), open))
        })
    }

    fn is_target(&self, port: ContainerPort) -> bool {
        self.targets.iter().any(|target| target.port == port)
    }
}

/// True if one of the targets is open. If there is none, any port counts that does not belong to a client.
fn has_open<'a>(targets: impl Iterator<Item = &'a Target>, open: &OpenPorts) -> bool {
    let mut targets = targets.peekable();
    match targets.peek() {
        Some(_) => targets.any(|target| open.contains(&target.port)),
        None => open.iter().any(|port| port.is_of_server()),
    }
}

fn tcp_numbers<'a>(ports: impl IntoIterator<Item = &'a ContainerPort>) -> impl Iterator<Item = u16> {
    ports.into_iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.number)
}

fn describe(open: &OpenPorts, protocol: Protocol) -> String {
    let of_server = open.iter().filter(|port| port.protocol == protocol && port.is_of_server());
    let numbers = Vec::from_iter(of_server.take(SHOWN).map(|port| port.number.to_string()));
    match numbers.is_empty() {
        true => "the program listens on no address other than loopback".to_owned(),
        false => format!("the program listens on {}", numbers.join(", ")),
    }
}

/// Returns the time until the ports of a starting task are read again. It grows with the age, so that a server is found soon
/// in relation to the time that it needed.
pub fn pause_while_starting(age: Duration) -> Duration {
    const FIRST: Duration = Duration::from_millis(1);
    const LONG: Duration = Duration::from_millis(50);
    age.clamp(FIRST, LONG).max(age / 20).min(PATIENCE)
}

/// Returns the same for a task that has run for this time. One that does not listen may be waiting for its connections.
pub fn pause_while_running(time: Duration, is_open: bool) -> Duration {
    // After the starts of a large deploy, and before the end of its monitoring period.
    const SECOND_LOOK: Duration = Duration::from_secs(4);
    let pause = if is_open { time.max(SECOND_LOOK) } else { time / 10 };
    pause.clamp(PATIENCE, LONGEST_PAUSE)
}

#[cfg(test)]
mod tests;
