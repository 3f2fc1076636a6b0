//! Filter: whether a task may run on a node, and if not, why.
//!
//! Reads:   a node, its totals, a task's spec.
//! Writes:  nothing.
//! Never:   prefers one node to another.
//! Start:   [`check`], [`FilterReason`], [`Summary`].
//!
//! The filters run in a fixed order, Docker Swarm's: ready, resources, constraints, platform, ports of the node, tasks
//! on the node, requirements of networks and volumes; the first one that fails gives the reason.

use std::fmt;
use std::net::IpAddr;

use swarm_types::id::ServiceId;
use swarm_types::network::endpoint::Port;
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::{Constraint, Platform};
use swarm_types::task::resources::{NANO_CPU, Resources};

use super::needs::Needs;
use super::node_info::NodeInfo;
use crate::image::outdated_tag::is_outdated;
use crate::task::rules::{broken_constraint, runs_on};

/// Reason why a task may not run on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FilterReason {
    /// The node does not respond, or does not exist.
    NotReady(NodeState),
    /// The host of the node shuts down or reboots.
    ShuttingDown,
    /// The disk of the node fails.
    DiskErrors,
    /// The node still has a former image under the task's tag.
    OutdatedTag,
    /// The node is paused.
    Paused,
    /// The node is drained.
    Drained,
    /// Too little CPU is free.
    Cpu {
        /** Reserved amount in billionths of a CPU. */
        needs: u64,
        /** Free amount in billionths of a CPU. */
        free: u64,
    },
    /// Too little memory is free.
    Memory {
        /** Reserved bytes. */
        needs: u64,
        /** Free bytes. */
        free: u64,
    },
    /// The node does not satisfy this constraint.
    Constraint(Constraint),
    /// The image does not support the node's platform.
    Platform(Platform),
    /// Another task on the node uses this port, or is about to.
    HostPort(Port),
    /// The service already has the largest allowed number of tasks on the node.
    MaxReplicas(u64),
    /// A network of the task requires encryption, which the node does not support.
    Encryption,
    /// The node has no network config of this name, which a network of the task uses.
    NetworkConfig(String),
    /// A host-mode port is published on this address, which the node does not have.
    HostAddr(IpAddr),
    /// The task accesses the host, which the node's settings do not allow.
    HostAccess,
    /// The newest data of this volume is on another node, and the task must follow it.
    Volume(String),
    /// The data of this volume is being moved from one node to another.
    VolumeMoves(String),
    /// The node lacks the files that the task needs at this path.
    Directory(String),
    /// Too few generic resources of this kind are free.
    Generic(String),
}

/// The kinds of reasons, in the order of the filters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    NotReady,
    Paused,
    Drained,
    Cpu,
    Memory,
    Constraint,
    Platform,
    HostPort,
    MaxReplicas,
    Encryption,
    NetworkConfig,
    HostAddr,
    HostAccess,
    Volume,
    VolumeMoves,
    Directory,
    Generic,
}

const KINDS: [Kind; 17] = [
    Kind::NotReady,
    Kind::Paused,
    Kind::Drained,
    Kind::Cpu,
    Kind::Memory,
    Kind::Constraint,
    Kind::Platform,
    Kind::HostPort,
    Kind::MaxReplicas,
    Kind::Encryption,
    Kind::NetworkConfig,
    Kind::HostAddr,
    Kind::HostAccess,
    Kind::Volume,
    Kind::VolumeMoves,
    Kind::Directory,
    Kind::Generic,
];

/// Returns the reason why a task of `service` may not run on a node; none if it may. `needs` are the requirements of
/// its networks and volumes.
pub fn check(spec: &TaskSpec, needs: &Needs, service: &ServiceId, info: &NodeInfo) -> Option<FilterReason> {
    let Some(node) = info.node() else { return Some(FilterReason::NotReady(NodeState::Unknown)) };
    ready_for(node, spec, needs)
        .or_else(|| is_outdated(node, &spec.container.image).then_some(FilterReason::OutdatedTag))
        .or_else(|| resources(spec, info.free()))
        .or_else(|| placement(spec, node))
        .or_else(|| host_ports(spec, info))
        .or_else(|| generic(spec, info))
        .or_else(|| max_replicas(spec, info.tasks_of(service)))
        .or_else(|| needs.missing(node))
        .or_else(|| host_addrs(spec, node))
}

/// Does the same as [`check`] for a node that has passed it, if only its totals have changed since.
pub fn check_totals(spec: &TaskSpec, service: &ServiceId, info: &NodeInfo) -> Option<FilterReason> {
    resources(spec, info.free())
        .or_else(|| host_ports(spec, info))
        .or_else(|| generic(spec, info))
        .or_else(|| max_replicas(spec, info.tasks_of(service)))
}

/// Same as [`ready`], but a drained node takes the tasks of a volume that cannot switch over from it, and the web
/// interface.
pub fn ready_for(node: &Node, spec: &TaskSpec, needs: &Needs) -> Option<FilterReason> {
    let why = ready(node).filter(|_| !node.takes(&spec.container));
    why.filter(|why| *why != FilterReason::Drained || needs.held_on(&node.id).is_none())
}

/// Checks that the node takes tasks at all.
pub fn ready(node: &Node) -> Option<FilterReason> {
    if node.status.state != NodeState::Ready {
        return Some(FilterReason::NotReady(node.status.state));
    }
    if node.description.is_shutting_down {
        return Some(FilterReason::ShuttingDown);
    }
    if !node.description.disk_error.is_empty() {
        return Some(FilterReason::DiskErrors);
    }
    match node.spec.availability {
        Availability::Active => None,
        Availability::Pause => Some(FilterReason::Paused),
        Availability::Drain => Some(FilterReason::Drained),
    }
}

/// Checks that the resources reserved by the task are free.
pub fn resources(spec: &TaskSpec, free: Resources) -> Option<FilterReason> {
    let needs = spec.resources.reservations;
    if needs.nano_cpus > free.nano_cpus {
        return Some(FilterReason::Cpu { needs: needs.nano_cpus, free: free.nano_cpus });
    }
    let short = needs.memory_bytes > free.memory_bytes;
    short.then_some(FilterReason::Memory { needs: needs.memory_bytes, free: free.memory_bytes })
}

/// Checks the constraints and the platform. Depends only on the spec and the node.
pub fn placement(spec: &TaskSpec, node: &Node) -> Option<FilterReason> {
    match broken_constraint(spec, node) {
        Some(broken) => Some(FilterReason::Constraint(broken.clone())),
        None if runs_on(spec, node) => None,
        None => Some(FilterReason::Platform(node.description.platform.clone())),
    }
}

/// Checks that no other task on the node uses the host ports.
fn host_ports(spec: &TaskSpec, info: &NodeInfo) -> Option<FilterReason> {
    spec.host_ports.iter().find(|port| info.has_open(port)).map(|port| FilterReason::HostPort(*port))
}

/// Checks that enough generic resources are free.
fn generic(spec: &TaskSpec, info: &NodeInfo) -> Option<FilterReason> {
    let short = spec.generic.iter().find(|(kind, needs)| **needs > info.free_generic(kind));
    short.map(|(kind, _)| FilterReason::Generic(kind.clone()))
}

/// Checks that the node has the addresses on which ports are published. A node that has not reported its network yet
/// passes.
pub(super) fn host_addrs(spec: &TaskSpec, node: &Node) -> Option<FilterReason> {
    let mut addrs = spec.host_ports.iter().filter_map(|port| port.host_ip);
    let is_missing = |ip: &IpAddr| !ip.is_unspecified() && !node.has_addr(*ip);
    let is_known = !node.description.network.site.is_empty();
    addrs.find(|ip| is_known && is_missing(ip)).map(FilterReason::HostAddr)
}

fn max_replicas(spec: &TaskSpec, have: u32) -> Option<FilterReason> {
    let limit = spec.placement.max_replicas_per_node;
    (limit > 0 && u64::from(have) >= limit).then_some(FilterReason::MaxReplicas(limit))
}

impl FilterReason {
    /// Returns the filter that gave the reason.
    pub fn kind(&self) -> Kind {
        match self {
            FilterReason::NotReady(_)
            | FilterReason::ShuttingDown
            | FilterReason::DiskErrors
            | FilterReason::OutdatedTag => Kind::NotReady,
            FilterReason::Paused => Kind::Paused,
            FilterReason::Drained => Kind::Drained,
            FilterReason::Cpu { .. } => Kind::Cpu,
            FilterReason::Memory { .. } => Kind::Memory,
            FilterReason::Constraint(_) => Kind::Constraint,
            FilterReason::Platform(_) => Kind::Platform,
            FilterReason::HostPort(_) => Kind::HostPort,
            FilterReason::MaxReplicas(_) => Kind::MaxReplicas,
            FilterReason::Encryption => Kind::Encryption,
            FilterReason::NetworkConfig(_) => Kind::NetworkConfig,
            FilterReason::HostAddr(_) => Kind::HostAddr,
            FilterReason::HostAccess => Kind::HostAccess,
            FilterReason::Volume(_) => Kind::Volume,
            FilterReason::VolumeMoves(_) => Kind::VolumeMoves,
            FilterReason::Directory(_) => Kind::Directory,
            FilterReason::Generic(_) => Kind::Generic,
        }
    }
}

impl fmt::Display for FilterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FilterReason::NotReady(state) => write!(f, "not ready: node is {}", state.as_str()),
            FilterReason::ShuttingDown => f.write_str("shutting down"),
            FilterReason::DiskErrors => f.write_str("its disk is failing"),
            FilterReason::OutdatedTag => {
                f.write_str("its image of this tag is outdated, and is being removed")
            }
            FilterReason::Paused => f.write_str("paused"),
            FilterReason::Drained => f.write_str("drained"),
            FilterReason::Cpu { needs, free } => {
                write!(f, "insufficient CPU: needs {}, {} free", cpus(*needs), cpus(*free))
            }
            FilterReason::Memory { needs, free } => {
                write!(f, "insufficient memory: needs {}, {} free", bytes(*needs), bytes(*free))
            }
            FilterReason::Constraint(broken) => write!(f, "constraint not satisfied: {broken}"),
            FilterReason::Platform(p) => write!(f, "unsupported platform: {}/{}", p.os, p.architecture),
            FilterReason::HostPort(port) => {
                write!(f, "host-mode port already in use: {}/{}", port.published, port.protocol.as_str())
            }
            FilterReason::MaxReplicas(limit) => write!(f, "max replicas per node reached: {limit}"),
            FilterReason::HostAddr(ip) => write!(f, "no address {ip}, on which a port is published"),
            FilterReason::HostAccess => f.write_str(
                "does not allow tasks with host access: start its swarmd with --allow-host-access",
            ),
            FilterReason::Volume(name) => {
                write!(f, "does not have the newest data of volume {name}")
            }
            FilterReason::VolumeMoves(name) => write!(f, "volume {name} is being moved, saved or restored"),
            FilterReason::Directory(path) => write!(f, "does not have the data of directory {path}"),
            FilterReason::Generic(kind) => write!(f, "insufficient {kind}"),
            FilterReason::Encryption => f.write_str("cannot encrypt: a network of the task is encrypted"),
            FilterReason::NetworkConfig(name) => {
                write!(
                    f,
                    "no network config `{name}`: run `swarmctl network create --config-only` on the node"
                )
            }
        }
    }
}

/// Formats a number of CPUs such as `1.5`: up to three decimal places, no trailing zeros. Rounded down.
pub(crate) fn cpus(nano: u64) -> String {
    decimal(nano / NANO_CPU, nano % NANO_CPU / (NANO_CPU / 1000), 3)
}

/// Formats a size such as `1.5 GiB`, in the largest unit of which there is at least one. Rounded down.
pub(crate) fn bytes(n: u64) -> String {
    let (shift, unit) = match n {
        n if n >= 1 << 30 => (30, "GiB"),
        n if n >= 1 << 20 => (20, "MiB"),
        n if n >= 1 << 10 => (10, "KiB"),
        _ => return format!("{n} B"),
    };
    let tenths = ((n & ((1 << shift) - 1)) * 10) >> shift;
    format!("{} {unit}", decimal(n >> shift, tenths, 1))
}

fn decimal(whole: u64, fraction: u64, digits: usize) -> String {
    let text = format!("{whole}.{fraction:0digits$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Number of nodes that failed each filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Summary {
    counts: [u32; KINDS.len()],
}

impl Summary {
    /// Adds a node.
    pub fn add(&mut self, kind: Kind) {
        self.counts[kind as usize] += 1;
    }
    /// Removes a node.
    pub fn remove(&mut self, kind: Kind) {
        self.counts[kind as usize] -= 1;
    }
}

impl FromIterator<Kind> for Summary {
    fn from_iter<I: IntoIterator<Item = Kind>>(kinds: I) -> Self {
        let mut summary = Summary::default();
        kinds.into_iter().for_each(|kind| summary.add(kind));
        summary
    }
}

impl fmt::Display for Summary {
    /// `no suitable node (2 not ready; scheduling constraints not satisfied on 3 nodes)`
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> = KINDS
            .iter()
            .zip(self.counts)
            .filter(|(_, n)| *n > 0)
            .map(|(kind, n)| sentence(*kind, n))
            .collect();
        match parts.as_slice() {
            [] => f.write_str("no suitable node (the cluster has no nodes)"),
            parts => write!(f, "no suitable node ({})", parts.join("; ")),
        }
    }
}

fn sentence(kind: Kind, n: u32) -> String {
    let on = format!("on {n} node{}", if n == 1 { "" } else { "s" });
    match kind {
        Kind::NotReady => format!("{n} not ready"),
        Kind::Paused => format!("{n} paused"),
        Kind::Drained => format!("{n} drained"),
        Kind::Cpu => format!("{n} insufficient CPU"),
        Kind::Memory => format!("{n} insufficient memory"),
        Kind::Constraint => format!("scheduling constraints not satisfied {on}"),
        Kind::Platform => format!("unsupported platform {on}"),
        Kind::HostPort => format!("host-mode port already in use {on}"),
        Kind::MaxReplicas => format!("max replicas per node reached {on}"),
        Kind::Encryption => format!("encryption not available {on}"),
        Kind::NetworkConfig => format!("network config missing {on}"),
        Kind::HostAddr => format!("address of a published port missing {on}"),
        Kind::HostAccess => format!("host access not allowed {on} (swarmd --allow-host-access)"),
        Kind::Volume => format!("data of a volume missing {on}"),
        Kind::VolumeMoves => "a volume is being moved, saved or restored".to_owned(),
        Kind::Directory => format!("data of a directory missing {on}"),
        Kind::Generic => format!("generic resources not free {on} (swarmd --generic-resource)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::testing::{drained, node, service};

    #[test]
    fn reasons_speak_of_amounts_and_names() {
        let spec = service("web").reserve(1, 4096).build().task;
        let free = Resources { nano_cpus: 2 * NANO_CPU, memory_bytes: 3 << 29 };
        let reason = resources(&spec, free).unwrap();
        assert_eq!(reason.to_string(), "insufficient memory: needs 4 GiB, 1.5 GiB free");
        let reason = resources(&spec, Resources { nano_cpus: NANO_CPU / 4, ..free }).unwrap();
        assert_eq!(reason.to_string(), "insufficient CPU: needs 1, 0.25 free");
        assert_eq!(bytes(1000), "1000 B");
        let spec = service("web").constraint("node.labels.zone==a").build().task;
        let reason = placement(&spec, &node("w1")).unwrap();
        assert_eq!(reason.to_string(), "constraint not satisfied: node.labels.zone==a");
        assert_eq!(ready(&drained("w1")), Some(FilterReason::Drained));
    }

    #[test]
    fn the_summary_counts_in_the_order_of_the_filters() {
        use Kind::{Constraint, Memory, NotReady};
        let kinds = [Constraint, NotReady, Constraint, Memory, NotReady, Constraint];
        assert_eq!(
            kinds.into_iter().collect::<Summary>().to_string(),
            "no suitable node (2 not ready; 1 insufficient memory; scheduling constraints not satisfied on 3 nodes)"
        );
        assert_eq!(Summary::default().to_string(), "no suitable node (the cluster has no nodes)");
        assert_eq!(
            [Constraint].into_iter().collect::<Summary>().to_string(),
            "no suitable node (scheduling constraints not satisfied on 1 node)"
        );
    }
}
