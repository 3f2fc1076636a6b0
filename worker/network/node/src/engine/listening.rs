//! Checks that the programs of this node's tasks listen on the ports to which published ports and domains lead.
//!
//! A task is checked before it is reported as running, when it begins to get new connections, again every [`SHORT_REST`] while a port has no
//! listener, and every [`REST`] otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use swarm_types::domain::Domain;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::network::endpoint::{Listener, Port, Protocol, PublishMode};
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_kernel::all_listeners;
use swarm_worker_network_plan::listening::{domain_targets, unanswered, unanswered_domains};
use swarm_worker_network_plan::relay::Target;

use super::Engine;

/// Interval of checks of a task that listens on all its ports.
const REST: Duration = Duration::from_secs(30);
/// Interval of checks of a task that does not listen on all its ports (yet).
const SHORT_REST: Duration = Duration::from_secs(1);
/// Most tasks that are checked in a row; each takes some 100 µs.
const AT_ONCE: usize = 50;

/// Ports on which a task must listen.
#[derive(Debug, PartialEq, Eq)]
struct Expected {
    ports: Vec<Port>,
    domains: BTreeMap<u16, Domain>,
}

/// Result of the last check of a task.
#[derive(Debug)]
pub(super) struct Seen {
    expected: Expected,
    due: Instant,
    problems: Vec<NetworkProblem>,
}

impl Engine {
    /// Checks the tasks that are due, and updates their relays.
    pub(super) async fn look_at_listeners(&mut self) {
        let (now, serving) = (Instant::now(), self.serving_ports());
        self.listening
            .retain(|task, seen| serving.get(task).is_some_and(|(expected, _)| *expected == seen.expected));
        let is_due = |task: &TaskId| self.listening.get(task).is_none_or(|seen| seen.due <= now);
        let due: Vec<_> = serving.into_iter().filter(|(task, _)| is_due(task)).take(AT_ONCE).collect();
        let mut has_other_relays = false;
        for (task, (expected, addrs)) in due {
            let listeners = self.listeners_of(task).await;
            if let Some(listeners) = &listeners {
                has_other_relays |=
                    self.update_relays(task, Target::all(&addrs, &expected.ports), listeners).await;
            }
            let problems = listeners.map(|all| {
                let name = self.task_name(task);
                let of_domains = unanswered_domains(&name, &addrs, &expected.domains, &all);
                [unanswered(&name, &addrs, &expected.ports, &all), of_domains].concat()
            });
            let problems = problems.unwrap_or_default();
            let due = now + if problems.is_empty() { REST } else { SHORT_REST };
            self.listening.insert(task, Seen { expected, due, problems });
        }
        if has_other_relays {
            self.pass().await;
        }
    }

    /// Starts the relays of a task that gets no connections yet: other nodes may learn that it does before this one.
    pub(super) async fn start_relays(&mut self, id: TaskId, service: ServiceId) {
        let (Some(entry), Some(task)) = (self.set.ingress(), self.tasks.get(&id)) else { return };
        let Some(place) = task.attachments.iter().find(|place| place.network == entry.network.id) else {
            return;
        };
        let targets = Target::all(&place.addrs, &self.ports_of(id, service));
        if targets.is_empty() {
            return;
        }
        let Some(listeners) = self.listeners_of(id).await else { return };
        if self.update_relays(id, targets, &listeners).await {
            self.pass().await;
        }
    }

    /// Returns the listening sockets of a task; none if its namespace cannot be entered, as when it is about to end.
    async fn listeners_of(&mut self, task: TaskId) -> Option<BTreeSet<Listener>> {
        let place = self.tasks.get(&task)?.place();
        let look = || {
            let mut all = all_listeners(Protocol::Tcp)?;
            all.append(&mut all_listeners(Protocol::Udp)?);
            Ok(all)
        };
        let found: Result<std::io::Result<BTreeSet<Listener>>, _> = self.kernel.enter(place, look).await;
        found.ok().and_then(Result::ok)
    }

    /// Returns the published ports that lead to a task of a service.
    fn ports_of(&self, task: TaskId, service: ServiceId) -> Vec<Port> {
        let service = self.set.ingress().and_then(|entry| entry.services.get(&service));
        let everywhere = service.into_iter().flat_map(|service| &service.ports);
        let own = self.tasks.get(&task).into_iter().flat_map(|task| &task.ports);
        everywhere.filter(|port| port.mode == PublishMode::Ingress).chain(own).copied().collect()
    }

    /// Returns the ports of each task of this node that gets new connections, with the task's addresses.
    fn serving_ports(&self) -> BTreeMap<TaskId, (Expected, Vec<IpAddr>)> {
        let Some(entry) = self.set.ingress() else { return BTreeMap::new() };
        let serves_labels = std::cell::LazyCell::new(|| entry.serves_labels());
        let ports = |id: &TaskId| {
            let (task, endpoint) = (self.tasks.get(id)?, entry.endpoints.get(id)?);
            let ports = self.ports_of(*id, endpoint.service);
            let service = entry.services.get(&endpoint.service).filter(|service| !service.domains.is_empty());
            let domains =
                service.map(|one| domain_targets(endpoint, &one.domains, *serves_labels)).unwrap_or_default();
            let is_meant = endpoint.serving && !task.standalone && !(ports.is_empty() && domains.is_empty());
            is_meant.then(|| (*id, (Expected { ports, domains }, endpoint.addrs.clone())))
        };
        self.tasks.keys().filter_map(ports).collect()
    }

    pub(super) fn unanswered(&self) -> impl Iterator<Item = NetworkProblem> {
        self.listening.values().flat_map(|seen| &seen.problems).cloned()
    }
}
