//! Subset: the tasks to which a node of a large cluster forwards published ports and domains.
//!
//! Reads:   the changes of the ingress network; the slots of tasks, the numbers of nodes, floating addresses.
//! Writes:  nothing in the store.
//! Never:   takes a running task away from a node that has it: that would reset the node's connections to it.
//! Start:   [`Subsets::update`], [`Scope::of`].
//!
//! The tasks of a service are divided by their slots, and the nodes by their numbers, into the same number of subsets. That
//! number is a power of two, so a subset is only split or joined with its other half.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_types::network::endpoint::Balance;
use swarm_types::network::set::{NetworkChange, ServiceEndpoint, TaskEndpoint};
use swarm_types::task::state::TaskState;

use super::topology::Net;
use crate::node::dispatcher::size;
use crate::store::View;

/// Most subsets of a service. Each has several nodes, even in the smallest large cluster.
const MOST: usize = 32;
/// Fewest serving tasks in a subset.
pub(super) const LEAST: usize = 4;

/// Tasks of the ingress network that a node gets, besides its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Scope {
    #[default]
    All,
    /// One subset of each service: that of this number, which is below [`MOST`].
    Subset(usize),
}

impl Scope {
    /// Returns the scope that a node needs. All clients of a floating address arrive at its holder.
    pub(super) fn of(view: &View, id: &NodeId) -> Scope {
        let is_holder = || crate::address::all(view).any(|(_, address)| address.holder == *id);
        match view.node(id) {
            Some(node) if size::is_large(view) && !is_holder() => {
                Scope::Subset(usize::from(node.index) % MOST)
            }
            Some(_) | None => Scope::All,
        }
    }
}

/// A task on the ingress network.
#[derive(Debug, Clone)]
struct Member {
    endpoint: Arc<TaskEndpoint>,
    /// The same without new connections.
    unused: Arc<TaskEndpoint>,
    /// Its slot, or the number of its node if it has none; below [`MOST`].
    number: usize,
    has_run: bool,
    /// Current number of subsets of its service.
    subsets: usize,
    /// Fewest subsets since it has run, which determines the nodes that have it; none: only its own node does.
    fewest: Option<usize>,
}

impl Member {
    fn new(view: &View, endpoint: &Arc<TaskEndpoint>) -> Member {
        let task = view.task(&endpoint.task);
        let of_node = || view.node(&endpoint.node).map_or(0, |node| u64::from(node.index));
        let number = task.map(|task| task.slot).filter(|slot| *slot != 0).unwrap_or_else(of_node);
        let unused = match endpoint.serving {
            true => Arc::new(TaskEndpoint { serving: false, ..TaskEndpoint::clone(endpoint) }),
            false => endpoint.clone(),
        };
        Member {
            endpoint: endpoint.clone(),
            unused,
            number: usize::try_from(number % MOST as u64).unwrap_or_default(),
            has_run: task.is_some_and(|task| task.status.state >= TaskState::Running),
            subsets: 1,
            fewest: None,
        }
    }

    fn divide(&mut self, subsets: usize) {
        self.subsets = subsets;
        if self.endpoint.serving || (self.has_run && self.fewest.is_none()) {
            self.fewest = Some(self.fewest.map_or(subsets, |fewest| fewest.min(subsets)));
        }
    }

    /// Returns the task as other nodes with this number have it.
    fn in_subset(&self, number: usize) -> Option<&Arc<TaskEndpoint>> {
        let is_together = |subsets: usize| number % subsets == self.number % subsets;
        let endpoint = if is_together(self.subsets) { &self.endpoint } else { &self.unused };
        is_together(self.fewest?).then_some(endpoint)
    }

    fn for_node(&self, node: &NodeId, scope: Scope) -> Option<&Arc<TaskEndpoint>> {
        match scope {
            Scope::Subset(number) if self.endpoint.node != *node => self.in_subset(number),
            Scope::Subset(_) | Scope::All => Some(&self.endpoint),
        }
    }
}

/// The tasks of one service.
#[derive(Debug, Clone, Default)]
struct Division {
    tasks: BTreeSet<TaskId>,
    /// Serving tasks by [`Member::number`].
    serving: [usize; MOST],
    /// Tasks that may lack a port of the service, so that a subset could have none with it.
    with_other_ports: usize,
    /// Number of subsets that the members have.
    subsets: usize,
}

impl Division {
    fn add(&mut self, member: &Member) {
        self.tasks.insert(member.endpoint.task);
        self.serving[member.number] += usize::from(member.endpoint.serving);
        self.with_other_ports += usize::from(!member.endpoint.targets.is_empty());
    }

    fn remove(&mut self, member: &Member) {
        self.tasks.remove(&member.endpoint.task);
        self.serving[member.number] -= usize::from(member.endpoint.serving);
        self.with_other_ports -= usize::from(!member.endpoint.targets.is_empty());
    }

    /// Returns the largest number of subsets that each have [`LEAST`] serving tasks.
    fn wanted(&self, service: Option<&Arc<ServiceEndpoint>>) -> usize {
        if self.with_other_ports > 0 || service.is_some_and(|service| is_sticky(service)) {
            return 1;
        }
        let serving =
            |subset: usize, subsets: usize| self.serving.iter().skip(subset).step_by(subsets).sum::<usize>();
        let has_enough = |subsets: &usize| (0..*subsets).all(|subset| serving(subset, *subsets) >= LEAST);
        (1..=MOST.ilog2()).map(|power| 1 << power).take_while(has_enough).last().unwrap_or(1)
    }
}

/// True if a client must reach the same task through each node.
fn is_sticky(service: &ServiceEndpoint) -> bool {
    service.balance == Balance::Sticky || service.domains.iter().any(|domain| domain.rules.sticky)
}

/// Changes for the nodes with one number.
#[derive(Debug, Default)]
struct SubsetChanges {
    changes: Vec<NetworkChange>,
    is_urgent: bool,
}

/// Changes of the ingress network for the nodes that get subsets.
#[derive(Debug, Default)]
pub(super) struct Divided {
    /// Changes of services and of the network itself.
    common: SubsetChanges,
    by_number: [SubsetChanges; MOST],
    /// Changes of the tasks of each node, which override those of its subset.
    own: BTreeMap<NodeId, Vec<NetworkChange>>,
}

impl Divided {
    /// Returns the changes for a node with this number.
    pub(super) fn for_node(&self, node: &NodeId, number: usize) -> impl Iterator<Item = &NetworkChange> {
        let own = self.own.get(node).into_iter().flatten();
        self.common.changes.iter().chain(&self.by_number[number].changes).chain(own)
    }

    /// True if a node with this number must apply its changes at once.
    pub(super) fn is_urgent(&self, number: usize) -> bool {
        self.common.is_urgent || self.by_number[number].is_urgent
    }

    fn add_task(&mut self, network: NetworkId, id: TaskId, old: Option<&Member>, new: Option<&Member>) {
        let serves = |member: Option<&Member>| member.is_some_and(|member| member.endpoint.serving);
        let ends_serving = serves(old) && !serves(new);
        for (number, subset) in self.by_number.iter_mut().enumerate() {
            let [old, new] = [old, new].map(|member| member.and_then(|member| member.in_subset(number)));
            // Also where it is unused: the node may not have been sent that yet.
            subset.is_urgent |= ends_serving && old.is_some();
            if old != new {
                subset.changes.push(change(network, id, new));
            }
        }
        if let Some(member) = new.or(old) {
            let own = self.own.entry(member.endpoint.node).or_default();
            own.push(change(network, id, new.map(|member| &member.endpoint)));
        }
    }
}

fn change(network: NetworkId, id: TaskId, endpoint: Option<&Arc<TaskEndpoint>>) -> NetworkChange {
    match endpoint {
        Some(endpoint) => NetworkChange::PutEndpoint(network, endpoint.clone()),
        None => NetworkChange::RemoveEndpoint(network, id),
    }
}

/// The subsets of all services on the ingress network.
#[derive(Debug, Clone)]
pub(super) struct Subsets {
    pub(super) network: NetworkId,
    members: BTreeMap<TaskId, Member>,
    divisions: BTreeMap<ServiceId, Division>,
    services: BTreeSet<ServiceId>,
}

impl Subsets {
    /// Divides the tasks in the order in which they started. Each then had at most as many subsets as with the previous
    /// leader, so its nodes keep it.
    pub(super) fn restore(view: &View, net: &Net) -> Subsets {
        let (members, divisions) = Default::default();
        let services = net.services.keys().copied().collect();
        let mut this = Subsets { network: net.part.id, members, divisions, services };
        let mut endpoints: Vec<_> = net.endpoints.values().collect();
        endpoints
            .sort_by_cached_key(|endpoint| view.task(&endpoint.task).map(|task| task.status.running_since));
        for endpoint in endpoints {
            let mut member = Member::new(view, endpoint);
            let division = this.divisions.entry(endpoint.service).or_default();
            division.add(&member);
            division.subsets = division.wanted(net.services.get(&endpoint.service));
            member.divide(division.subsets);
            this.members.insert(endpoint.task, member);
        }
        for member in this.members.values_mut() {
            member.divide(this.divisions[&member.endpoint.service].subsets);
        }
        this
    }

    /// Applies the changes that have led to `net`, and divides them. The loss of tasks on the `lost` nodes is not urgent.
    pub(super) fn update(
        &mut self,
        view: &View,
        net: &Net,
        changes: &[NetworkChange],
        lost: &BTreeSet<NodeId>,
    ) -> Divided {
        let mut divided = Divided::default();
        let (mut before, mut services) = (BTreeMap::new(), BTreeSet::new());
        for change in changes {
            let (id, new) = match change {
                NetworkChange::PutEndpoint(_, endpoint) => (endpoint.task, Some(Member::new(view, endpoint))),
                NetworkChange::RemoveEndpoint(_, id) => (*id, None),
                other => {
                    divided.common.changes.push(other.clone());
                    divided.common.is_urgent |= !self.is_new_service(other, &mut services);
                    continue;
                }
            };
            services.extend(new.as_ref().map(|member| member.endpoint.service));
            let old = self.replace(id, new);
            services.extend(old.as_ref().map(|member| member.endpoint.service));
            before.entry(id).or_insert(old);
        }
        for service in services {
            self.divide(service, net, &mut before);
        }
        for (id, mut old) in before {
            let mut new = self.members.get_mut(&id);
            if let Some(member) = &mut new {
                member.divide(self.divisions[&member.endpoint.service].subsets);
            } else if let Some(old) = old.as_mut().filter(|old| lost.contains(&old.endpoint.node)) {
                old.endpoint = old.unused.clone();
            }
            divided.add_task(self.network, id, old.as_ref(), new.as_deref());
        }
        divided
    }

    /// Records a change of a service in `changed`. True if it adds the service: no connection depends on that yet.
    fn is_new_service(&mut self, change: &NetworkChange, changed: &mut BTreeSet<ServiceId>) -> bool {
        match change {
            NetworkChange::PutService(_, service) => {
                changed.insert(service.service);
                self.services.insert(service.service)
            }
            NetworkChange::RemoveService(_, id) => {
                changed.insert(*id);
                self.services.remove(id);
                false
            }
            _ => false,
        }
    }

    /// Sets or removes a task, and returns its former state.
    fn replace(&mut self, id: TaskId, new: Option<Member>) -> Option<Member> {
        let old = self.members.remove(&id);
        if let Some(old) = &old {
            self.divisions.entry(old.endpoint.service).or_default().remove(old);
        }
        if let Some(mut new) = new {
            new.fewest = old.as_ref().and_then(|old| old.fewest);
            self.divisions.entry(new.endpoint.service).or_default().add(&new);
            self.members.insert(id, new);
        }
        old
    }

    /// Updates the number of subsets of a service. If that changes, its tasks are added to `before` with their former state.
    fn divide(&mut self, id: ServiceId, net: &Net, before: &mut BTreeMap<TaskId, Option<Member>>) {
        let Some(division) = self.divisions.get_mut(&id) else { return };
        let subsets = division.wanted(net.services.get(&id));
        if std::mem::replace(&mut division.subsets, subsets) != subsets {
            for task in &division.tasks {
                before.entry(*task).or_insert_with(|| self.members.get(task).cloned());
            }
        }
        if division.tasks.is_empty() {
            self.divisions.remove(&id);
        }
    }

    /// Returns the changes for a node that gets another scope. `old`: none if it does not have the network yet.
    pub(super) fn rescope(
        &self,
        node: NodeId,
        old: Option<Scope>,
        new: Scope,
    ) -> impl Iterator<Item = NetworkChange> {
        self.members.iter().filter_map(move |(id, member)| {
            let (old, new) = (old.and_then(|old| member.for_node(&node, old)), member.for_node(&node, new));
            (old != new).then(|| change(self.network, *id, new))
        })
    }
}
