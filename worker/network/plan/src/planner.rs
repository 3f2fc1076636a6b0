//! Planner: converts the networks that the managers sent to the contents of the node's namespaces.
//!
//! It keeps the plan of every network, service and task, and updates only what changed, such as one of a thousand
//! services. A planner that saw every change returns the same plan as a new one (tested in `properties`).
//!
//! Reads:   the network set, the node's tasks, facts about the host.
//! Writes:  a [`Plan`], and the problems.
//! Never:   plans before a manager has sent the node's own entry: an empty plan would remove all networks.
//! Start:   [`Planner::plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::network::endpoint::Port;
use swarm_types::network::node_network::has_names;
use swarm_types::network::set::{NetworkPart, NetworkProblem, NetworkSet};
use swarm_types::network::{Attachment, NetworkDriver};

use super::address::{self, WAY_OUT};
use super::host::{self, Host};
use super::kernel::{Mac, Namespace, Place, Plan};
use super::macvlan;
use super::network_plan::{Lead, NetworkPlan, interfaces};
use super::port::{self, PortKey};
use super::task;
use super::underlay::{Facts, Underlay};

/// A task of this node that has a namespace of its own.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LocalTask {
    /// Id of the task.
    pub id: TaskId,
    /// Networks of the task, with its addresses there; the ingress network is the last one.
    pub attachments: Vec<Attachment>,
    /// Priorities of its networks as the way to other hosts, for containers of `docker run`. Missing ones are 0.
    pub priorities: BTreeMap<NetworkId, i64>,
    /// Host-mode ports, each with the port that this node assigned.
    pub ports: Vec<Port>,
    /// Resolvers for names outside of the cluster; empty: the host's.
    pub resolvers: Vec<IpAddr>,
    /// Search domains, in lower case; empty: the host's.
    pub domains: Vec<String>,
    /// MAC addresses on networks of the node that the user chose; the others are computed.
    pub macs: BTreeMap<NetworkId, Mac>,
    /// Names of its devices on networks of the node; none if the user chose no name for any of them.
    pub devices: BTreeMap<NetworkId, String>,
    /// Link-local addresses on networks of the node that the user chose.
    pub link_local: BTreeMap<NetworkId, Vec<Ipv4Addr>>,
    /// Names in lower case under which only this container finds others, with the names of these.
    pub links: BTreeMap<String, String>,
    /// True for a container that is not a task: its namespace belongs to another program, and only a device in it
    /// to swarmd.
    pub standalone: bool,
    /// True for a task of a service on the node's default bridge, where it accepts no connections.
    pub outbound_only: bool,
    /// True for a container on the default bridge that could reach none of the host's DNS servers when it started.
    pub lacks_host_resolver: bool,
}

impl LocalTask {
    /// True if the task is on networks of this node, and the node answers its name lookups.
    pub fn uses_node_resolver(&self) -> bool {
        self.outbound_only
            || self.lacks_host_resolver
            || self.attachments.iter().any(|place| has_names(place.network))
    }

    /// Returns the task's namespace.
    pub fn place(&self) -> Place {
        if self.standalone { Place::Standalone(self.id) } else { Place::Task(self.id) }
    }
}

/// Result of planning.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Planned {
    /// Contents of all namespaces.
    pub plan: Plan,
    /// Problems of the plan, sorted.
    pub problems: Vec<NetworkProblem>,
    /// Name server for each task's `resolv.conf`; tasks without names are missing.
    pub resolvers: BTreeMap<TaskId, IpAddr>,
    /// Networks of tasks that the managers have not sent yet: a task may arrive before its networks.
    pub unknown: BTreeMap<TaskId, Vec<NetworkId>>,
}

/// Makes plans, and keeps the last one.
#[derive(Debug, Default)]
pub struct Planner {
    ground: Option<Underlay>,
    tasks: BTreeMap<TaskId, Arc<LocalTask>>,
    parts: BTreeMap<NetworkId, NetworkPlan>,
    /// Input of the host's part, beside the underlay and the ingress network.
    outside: (BTreeMap<u32, bool>, BTreeSet<String>),
    denied: Vec<NetworkProblem>,
    /// Service that holds each port.
    held: BTreeMap<PortKey, ServiceId>,
    planned: Planned,
}

/// Changes since the last plan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ChangedInputs<'a> {
    pub(crate) ground: bool,
    pub(crate) tasks: &'a BTreeSet<TaskId>,
}

impl Planner {
    /// Creates a planner without any plan.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the current plan; none until a manager has sent the node's own entry. Parts that are unchanged
    /// since the last plan are the same `Arc` as there.
    pub fn plan(
        &mut self,
        set: &NetworkSet,
        tasks: &BTreeMap<TaskId, Arc<LocalTask>>,
        facts: &Facts,
    ) -> Option<Planned> {
        let own = set.own.as_ref()?;
        if self.ground.as_ref().is_some_and(|ground| ground.own.node != own.node) {
            *self = Self::default();
        }
        let same = self.ground.as_ref().is_some_and(|ground| ground.is(own, &set.peers, facts));
        let before = self.ground.take();
        let (ground, moved) = match before {
            Some(ground) if same => (ground, false),
            before => {
                let ground = Underlay::new(own.clone(), set.peers.clone(), facts.clone());
                let moved = before.is_none_or(|before| !before.carries_the_same(&ground));
                (ground, moved)
            }
        };
        let changed = self.changed_tasks(tasks);
        let inputs = ChangedInputs { ground: moved, tasks: &changed };
        let (mut host, mut all_tasks, mut leads) = (!same, false, Vec::new());
        let gone = self.parts.keys().filter(|id| !set.networks.contains_key(id)).copied().collect::<Vec<_>>();
        for id in gone {
            self.planned.plan.namespaces.remove(&Place::Sandbox(id));
            self.parts.remove(&id);
            (all_tasks, host) = (true, true);
        }
        for (id, entry) in &set.networks {
            let part = self.parts.entry(*id).or_default();
            let did = part.update(&ground, set, entry, &self.tasks, inputs);
            host |= did.ports || did.network;
            all_tasks |= did.network;
            leads.extend(did.leads);
            match &part.namespace {
                Some(ns) => drop(self.planned.plan.namespaces.insert(Place::Sandbox(*id), ns.clone())),
                None => drop(self.planned.plan.namespaces.remove(&Place::Sandbox(*id))),
            }
        }
        if host {
            self.host(&ground);
        } else if !leads.is_empty() {
            self.lead(&leads);
        }
        if all_tasks || inputs.ground || !changed.is_empty() {
            self.update_tasks(&ground, if all_tasks || inputs.ground { None } else { Some(&changed) });
        }
        if host || all_tasks || !changed.is_empty() {
            self.planned.problems = self.problems(&ground);
        }
        self.ground = Some(ground);
        Some(self.planned.clone())
    }

    /// Stores the node's tasks, and returns those that are new, gone or different.
    fn changed_tasks(&mut self, tasks: &BTreeMap<TaskId, Arc<LocalTask>>) -> BTreeSet<TaskId> {
        let gone = self.tasks.keys().filter(|id| !tasks.contains_key(id));
        let other = tasks.iter().filter(|(id, task)| self.tasks.get(id) != Some(task)).map(|(id, _)| id);
        let changed: BTreeSet<_> = gone.chain(other).copied().collect();
        for id in &changed {
            match tasks.get(id) {
                Some(task) => drop(self.tasks.insert(*id, task.clone())),
                None => drop(self.tasks.remove(id)),
            }
        }
        changed
    }

    /// Updates the host's namespace.
    fn host(&mut self, ground: &Underlay) {
        let networks = self.parts.values().filter_map(|part| part.network.as_ref());
        let overlays = networks.clone().filter(|n| n.vni != 0).map(|n| (n.vni, n.encrypted)).collect();
        let private = networks.filter(|n| n.driver == NetworkDriver::Macvlan).map(|n| macvlan::parent(n));
        let private = private.filter(|(_, ours)| *ours).map(|(name, _)| name).collect();
        self.outside = (overlays, private);
        let ingress = self.parts.values().find(|part| part.is_ingress());
        let none = BTreeMap::new();
        let (held, denied) = port::settle(ingress.map_or(&none, |part| &part.claims));
        let ingress = ingress.and_then(|part| part.sandbox(ground));
        let host = Host { ground, ingress, overlays: &self.outside.0, private: &self.outside.1 };
        let mut ns = host.namespace(&held);
        self.denied = denied
            .into_iter()
            .map(|(key, wants, has)| NetworkProblem {
                subject: format!("port {key}"),
                text: format!("wanted by service `{}`, held by service `{}`", wants.name, has.name),
                target: None,
            })
            .collect();
        let old = self.planned.plan.namespaces.get(&Place::Host);
        old.into_iter().for_each(|old| ns.share(old));
        self.held = held.iter().map(|(key, claim)| (*key, claim.holder.service)).collect();
        put(&mut self.planned.plan, Place::Host, ns);
    }

    /// Updates the targets of ports that the host already has.
    fn lead(&mut self, leads: &[Lead]) {
        let Some(host) = self.planned.plan.namespaces.get(&Place::Host) else { return };
        let mut ns = (**host).clone();
        for lead in leads.iter().filter(|lead| self.held.get(&lead.port) == Some(&lead.service)) {
            ns.replace_chain(lead.version.family(), host::TABLE, &lead.port.chain(), &lead.chain);
        }
        put(&mut self.planned.plan, Place::Host, ns);
    }

    /// Updates the tasks' namespaces: those in `only`, or all.
    fn update_tasks(&mut self, ground: &Underlay, only: Option<&BTreeSet<TaskId>>) {
        let all: BTreeSet<TaskId> = match only {
            Some(changed) => changed.clone(),
            None => self.tasks.keys().copied().collect(),
        };
        let gone = |place: &Place| match place {
            Place::Task(id) | Place::Standalone(id) => !self.tasks.contains_key(id),
            Place::Host | Place::Sandbox(_) => false,
        };
        self.planned.plan.namespaces.retain(|place, _| !gone(place));
        self.planned.resolvers.retain(|id, _| self.tasks.contains_key(id));
        self.planned.unknown.retain(|id, _| self.tasks.contains_key(id));
        for id in all {
            let Some(task) = self.tasks.get(&id) else { continue };
            let (interfaces, unknown) = interfaces(task, |network| self.parts.get(&network)?.network.clone());
            if unknown.is_empty() {
                self.planned.unknown.remove(&id);
            } else {
                self.planned.unknown.insert(id, unknown);
            }
            if task.standalone {
                put(&mut self.planned.plan, task.place(), task::standalone(ground, id, &interfaces));
                continue;
            }
            match task::resolver(ground, &interfaces) {
                Some(addr) => drop(self.planned.resolvers.insert(id, addr)),
                None => drop(self.planned.resolvers.remove(&id)),
            }
            put(&mut self.planned.plan, Place::Task(id), task::namespace(ground, id, &interfaces));
        }
    }

    fn problems(&self, ground: &Underlay) -> Vec<NetworkProblem> {
        let mut problems = self.denied.clone();
        for part in self.parts.values() {
            part.problems(ground, &mut problems);
        }
        problems.sort();
        problems.dedup();
        problems
    }
}

/// Returns the name of a task's device on its n-th network.
pub(crate) fn device(task: &LocalTask, network: &NetworkPart, n: usize) -> String {
    match (task.standalone, network.ingress) {
        (true, _) => address::standalone(network.id, network.vni),
        (false, true) => WAY_OUT.into(),
        (false, false) => address::eth(n),
    }
}

/// Stores the contents of a namespace, unless they are unchanged.
fn put(plan: &mut Plan, place: Place, ns: Namespace) {
    if plan.namespaces.get(&place).is_none_or(|old| **old != ns) {
        plan.namespaces.insert(place, Arc::new(ns));
    }
}

#[cfg(test)]
mod tests;
