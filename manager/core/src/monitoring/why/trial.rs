//! Trial: changes copies of a template and of the nodes until the scheduler's filters let waiting tasks pass.
//!
//! Reads:   nodes and their tasks, volumes, the constraints of services.
//! Writes:  its own copies.
//! Never:   has filters of its own; proposes to give up data, encryption, or a limit on the clients of a port.
//! Start:   [`Trial::obstacles`], [`Trial::solve`].

use std::cmp::Reverse;
use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::network::endpoint::Port;
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::{Constraint, Subject};
use swarm_types::task::resources::NANO_CPU;

use crate::node::absence::has_left;
use crate::scheduler::filter::{FilterReason, check};
use crate::scheduler::needs::Needs;
use crate::scheduler::node_info::NodeInfo;
use crate::store::View;
use crate::volume::control::{services_with, users};
use crate::volume::moving::may_be_unrecorded;
use crate::volume::standby::restored;

/// Most obstacles of one node, and most rounds of a trial, each of which makes room for at least one task.
const MOST_STEPS: usize = 16;
/// Most tasks for which a trial looks for room.
const MOST_TASKS: u64 = 100;
const MIB: u64 = 1 << 20;

/// What a remedy changes if it has the choice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Nodes,
    Service,
}

/// Change of a node, or of the data on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Activate,
    Label(String, String),
    Start,
    NetworkConfig(String),
    AllowHostAccess,
    /// Moves this volume to the node.
    Move(String),
}

/// Removal of one obstacle.
enum Fix {
    Node(Step),
    /// A change of the template, which is in the trial's copy.
    Spec,
    /// None that a user can or should make.
    Impossible,
}

/// Requirements of the tasks.
#[derive(Debug, Clone)]
pub(super) struct Demand {
    pub(super) spec: TaskSpec,
    pub(super) needs: Needs,
}

/// Changes with which tasks find a node.
#[derive(Debug)]
pub(super) struct Solution {
    pub(super) steps: Vec<(NodeId, Step)>,
    /// The template after the changes.
    pub(super) spec: TaskSpec,
    /// Number of tasks that then fit.
    pub(super) tasks: u64,
}

/// Equal tasks that wait, and the nodes that come into question.
pub(super) struct Trial<'a> {
    pub(super) view: &'a View,
    pub(super) service: &'a Service,
    pub(super) demand: Demand,
    pub(super) nodes: Vec<NodeInfo>,
    /// False if the tasks have an earlier template, to which a change of the service does not apply.
    pub(super) is_current: bool,
}

/// State after one more task got room on a node.
struct Round {
    index: usize,
    demand: Demand,
    info: NodeInfo,
    steps: Vec<Step>,
    cost: u32,
}

impl Trial<'_> {
    /// Returns all filters that a node fails, not only the first.
    pub(super) fn obstacles(&self, info: &NodeInfo) -> Vec<FilterReason> {
        let (mut demand, mut info) = (self.demand.clone(), info.clone());
        let found = self.clear(&mut demand, &mut info, 1, Side::Service);
        found.into_iter().map(|(reason, _)| reason).collect()
    }

    /// Returns the smallest changes that the trial finds for up to `wanted` tasks; none if no change makes room for more
    /// tasks than fit already.
    pub(super) fn solve(&self, wanted: u64, side: Side) -> Option<Solution> {
        let wanted = wanted.min(MOST_TASKS);
        let (mut demand, mut nodes, mut steps) = (self.demand.clone(), self.nodes.clone(), Vec::new());
        let before = self.total(&demand, &nodes, wanted);
        let mut tasks = before;
        for number in 0..MOST_STEPS {
            if tasks >= wanted {
                break;
            }
            let rounds =
                nodes.iter().enumerate().filter_map(|(index, info)| self.round(&demand, index, info, side));
            // A later move would take the data from the tasks that have room by now.
            let may_move = number == 0;
            let moves = |round: &Round| round.steps.iter().any(|step| matches!(step, Step::Move(_)));
            let best = rounds.filter(|round| may_move || !moves(round)).min_by_key(|round| {
                let kept = round.demand.spec.resources.reservations;
                let limit = round.demand.spec.placement.max_replicas_per_node;
                let generic: u64 = round.demand.spec.generic.values().sum();
                (round.cost, Reverse((generic, kept.memory_bytes, kept.nano_cpus)), limit, round.info.tasks())
            });
            let Some(round) = best else { break };
            let id = round.info.id();
            nodes[round.index] = round.info;
            let after = self.total(&round.demand, &nodes, wanted);
            if after <= tasks {
                break;
            }
            steps.extend(round.steps.into_iter().map(|step| (id, step)));
            (demand, tasks) = (round.demand, after);
        }
        (tasks > before).then_some(Solution { steps, spec: demand.spec, tasks })
    }

    /// Returns the changes that make room for one more task on a node; none if there are none.
    fn round(&self, demand: &Demand, index: usize, info: &NodeInfo, side: Side) -> Option<Round> {
        let tasks = self.capacity(demand, info, MOST_TASKS) + 1;
        let mut round =
            Round { index, demand: demand.clone(), info: info.clone(), steps: Vec::new(), cost: 0 };
        for (_, fix) in self.clear(&mut round.demand, &mut round.info, tasks, side) {
            round.cost += cost(&fix, side);
            match fix {
                Fix::Node(step) => round.steps.push(step),
                Fix::Spec if self.is_current => {}
                Fix::Spec | Fix::Impossible => return None,
            }
        }
        Some(round)
    }

    /// Returns the number of tasks that fit on all nodes, up to `most`. Tasks that share a new volume get one node.
    fn total(&self, demand: &Demand, nodes: &[NodeInfo], most: u64) -> u64 {
        let each = nodes.iter().map(|info| self.capacity(demand, info, most));
        let total: u64 = if demand.needs.decides_for_others() { each.max().unwrap_or(0) } else { each.sum() };
        total.min(most)
    }

    /// Returns the number of tasks that fit on a node, up to `most`.
    fn capacity(&self, demand: &Demand, info: &NodeInfo, most: u64) -> u64 {
        let (mut info, mut tasks) = (info.clone(), 0);
        while tasks < most && check(&demand.spec, &demand.needs, &self.service.id, &info).is_none() {
            info.hold(&demand.spec, &self.service.id);
            tasks += 1;
        }
        tasks
    }

    /// Removes one obstacle after the other until `tasks` tasks fit on the node.
    fn clear(
        &self,
        demand: &mut Demand,
        info: &mut NodeInfo,
        tasks: u64,
        side: Side,
    ) -> Vec<(FilterReason, Fix)> {
        let mut found = Vec::new();
        loop {
            let mut filled = info.clone();
            (1..tasks).for_each(|_| filled.hold(&demand.spec, &self.service.id));
            let Some(reason) = check(&demand.spec, &demand.needs, &self.service.id, &filled) else {
                return found;
            };
            let Some(mut node) =
                info.node().map(|node| Node::clone(node)).filter(|_| found.len() < MOST_STEPS)
            else {
                found.push((reason, Fix::Impossible));
                return found;
            };
            let fix = self.fix(&reason, demand, &mut node, (&*info, tasks), side);
            info.set_node(Arc::new(node));
            found.push((reason, fix));
        }
    }

    /// Removes an obstacle from the copies, also one that a user cannot remove, so that the next one appears. `room`: the
    /// totals of the node, and the number of tasks that are to fit.
    fn fix(
        &self,
        reason: &FilterReason,
        demand: &mut Demand,
        node: &mut Node,
        room: (&NodeInfo, u64),
        side: Side,
    ) -> Fix {
        let spec = &mut demand.spec;
        match reason {
            FilterReason::NotReady(_) => {
                let fix = if has_left(node) { Fix::Impossible } else { Fix::Node(Step::Start) };
                node.status.state = NodeState::Ready;
                fix
            }
            FilterReason::ShuttingDown => {
                node.description.is_shutting_down = false;
                Fix::Node(Step::Start)
            }
            FilterReason::DiskErrors | FilterReason::OutdatedTag => clear_faults(node),
            FilterReason::Paused | FilterReason::Drained => {
                node.spec.availability = Availability::Active;
                Fix::Node(Step::Activate)
            }
            FilterReason::Cpu { .. } | FilterReason::Memory { .. } | FilterReason::Generic(_) => {
                reserve_less(spec, room.0, room.1);
                Fix::Spec
            }
            FilterReason::MaxReplicas(_) => {
                spec.placement.max_replicas_per_node = u64::from(room.0.tasks_of(&self.service.id)) + room.1;
                Fix::Spec
            }
            FilterReason::Constraint(broken) => self.fix_constraint(broken, spec, node, side),
            FilterReason::HostPort(port) => fix_port(port, spec),
            FilterReason::Platform(_) => {
                spec.placement.platforms.clear();
                Fix::Impossible
            }
            FilterReason::HostAddr(ip) => {
                spec.host_ports.retain(|port| port.host_ip != Some(*ip));
                Fix::Impossible
            }
            FilterReason::Volume(name) | FilterReason::VolumeMoves(name) => {
                self.fix_volume(name, &mut demand.needs, node.id)
            }
            FilterReason::Directory(path) => {
                demand.needs.directories.waive(path);
                Fix::Impossible
            }
            FilterReason::Encryption => {
                node.description.network.encryption = "kernel".into();
                Fix::Impossible
            }
            FilterReason::NetworkConfig(name) => {
                node.description.network.configs.entry(name.clone()).or_default();
                Fix::Node(Step::NetworkConfig(name.clone()))
            }
            FilterReason::HostAccess => {
                node.description.allows_host_access = true;
                Fix::Node(Step::AllowHostAccess)
            }
        }
    }

    /// Adds a missing label if that drives no task away; removes the constraint otherwise.
    fn fix_constraint(&self, broken: &Constraint, spec: &mut TaskSpec, node: &mut Node, side: Side) -> Fix {
        let excludes = |service: &Arc<Service>| {
            let constraints = &service.spec.task.placement.constraints;
            constraints.iter().any(|other| !other.equal && other.subject == broken.subject)
        };
        if let Subject::NodeLabel(key) = &broken.subject
            && side == Side::Nodes
            && !node.spec.annotations.labels.contains_key(key)
            && !self.view.services().any(excludes)
        {
            node.spec.annotations.labels.insert(key.clone(), broken.value.clone());
            return Fix::Node(Step::Label(key.clone(), broken.value.clone()));
        }
        spec.placement.constraints.retain(|other| other != broken);
        Fix::Spec
    }

    fn fix_volume(&self, name: &str, needs: &mut Needs, node: NodeId) -> Fix {
        needs.assume_data_on(name, node);
        if self.may_move(name, &node) { Fix::Node(Step::Move(name.to_owned())) } else { Fix::Impossible }
    }

    /// True if the data of a volume can be moved now, and no other service and no running task depends on its place.
    fn may_move(&self, name: &str, to: &NodeId) -> bool {
        let Some(volume) = self.view.volume_by_name(name) else { return false };
        let from = volume.newest().and_then(|(from, _)| self.view.node(&from));
        // The move would replace data from after the backup of a restored cluster.
        let is_replacing = volume.copies.contains_key(to) && may_be_unrecorded(self.view, volume, to);
        // A standalone container, for example, makes the final copy fail and rejects a move.
        let is_failing =
            volume.standby.as_ref().is_some_and(|one| one.copy.is_some() && !one.error.is_empty());
        volume.moving.is_none()
            && !restored::waits(self.view, volume)
            && !is_replacing
            && !is_failing
            && from.is_some_and(|from| from.id != *to && from.status.state == NodeState::Ready)
            && !users(self.view, name).iter().any(|task| task.is_wanted())
            && services_with(self.view, name).len() <= 1
    }
}

/// Lowers the first reservation, in the order of the filters, of which `tasks` tasks need more than the node has free.
fn reserve_less(spec: &mut TaskSpec, info: &NodeInfo, tasks: u64) {
    let (cpu, memory) = (info.free().nano_cpus / tasks, info.free().memory_bytes / tasks);
    let reserved = &mut spec.resources.reservations;
    if reserved.nano_cpus > cpu {
        reserved.nano_cpus = cpu - cpu % (NANO_CPU / 100);
    } else if reserved.memory_bytes > memory {
        // Smaller reservations are not valid.
        reserved.memory_bytes = if memory < 4 * MIB { 0 } else { memory - memory % MIB };
    } else if let Some((kind, number)) =
        spec.generic.iter_mut().find(|(kind, number)| **number > info.free_generic(kind) / tasks)
    {
        *number = info.free_generic(kind) / tasks;
    }
    spec.generic.retain(|_, number| *number > 0);
}

/// Lets the nodes choose the number of a host-mode port. Its list of sources is tied to the number, and would be lost.
fn fix_port(port: &Port, spec: &mut TaskSpec) -> Fix {
    spec.host_ports.iter_mut().filter(|own| **own == *port).for_each(|own| own.published = 0);
    if port.is_restricted { Fix::Impossible } else { Fix::Spec }
}

/// Returns the weight of a change: the trial prefers the node with the lowest sum.
fn cost(fix: &Fix, side: Side) -> u32 {
    match (fix, side) {
        (Fix::Spec, Side::Service) => 1,
        (Fix::Node(Step::Move(_)), Side::Service) => 5,
        (Fix::Node(Step::Activate), _) => 10,
        (Fix::Node(Step::Label(..)), _) => 20,
        (Fix::Node(Step::Start), _) => 25,
        (Fix::Node(Step::NetworkConfig(_) | Step::AllowHostAccess), _) => 30,
        (Fix::Node(Step::Move(_)), Side::Nodes) => 50,
        (Fix::Spec, Side::Nodes) | (Fix::Impossible, _) => 60,
    }
}

/// Lets a trial continue past faults of a node that no command removes.
fn clear_faults(node: &mut Node) -> Fix {
    node.description.disk_error.clear();
    node.outdated_tags.clear();
    Fix::Impossible
}
