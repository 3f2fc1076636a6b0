//! Demand: the number of addresses that services need on a network, and the subnet that has them.
//!
//! Reads:   services, networks, nodes.
//! Writes:  nothing.
//! Never:   counts addresses that are needed only for a while, such as those of jobs, as a reason to refuse.
//! Start:   [`size_for`], [`shortages`].

use swarm_types::network::Network;
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::service::{Mode, ServiceSpec};

use super::address::capacity;
use super::endpoint::{has_vip, is_on};
use crate::store::View;
use crate::task::rules::fits_forever;

/// Addresses of an IPv4 subnet that are never assigned: the first, the last and the gateway.
const UNUSABLE: u64 = 3;
/// Factor by which the services of a new network can grow: its subnet cannot be changed later.
const GROWTH: u64 = 2;

fn tasks(view: &View, spec: &ServiceSpec) -> u64 {
    match spec.mode {
        Mode::Replicated { replicas } => replicas,
        Mode::ReplicatedJob { completions, concurrent } => completions.min(concurrent),
        Mode::Global | Mode::GlobalJob => {
            view.nodes().filter(|node| fits_forever(&spec.task, node)).count() as u64
        }
    }
}

/// Returns the prefix length of an IPv4 subnet for these services. In an update each task needs a second address, because
/// that of its predecessor stays in quarantine.
pub(crate) fn size_for<'a>(view: &View, specs: impl Iterator<Item = &'a ServiceSpec>) -> u8 {
    let needs = |spec: &ServiceSpec| {
        tasks(view, spec).saturating_mul(2).saturating_add(u64::from(spec.endpoint.mode == EndpointMode::Vip))
    };
    let addresses =
        specs.map(needs).fold(0, u64::saturating_add).saturating_mul(GROWTH).saturating_add(UNUSABLE);
    let bits = addresses.checked_next_power_of_two().map_or(u64::BITS, u64::ilog2);
    32_u8.saturating_sub(u8::try_from(bits).unwrap_or(u8::MAX))
}

fn uses(spec: &ServiceSpec, network: &Network) -> bool {
    if network.spec.ingress { spec.task.gateway } else { is_on(&spec.task, &network.id) }
}

fn specs_on<'a>(view: &'a View, network: &'a Network) -> impl Iterator<Item = &'a ServiceSpec> {
    view.services().map(|service| service.newest_spec()).filter(|spec| uses(spec, network))
}

/// Returns the number of addresses that are in use when all tasks run.
fn needed(view: &View, network: &Network) -> u64 {
    let needs = |spec: &ServiceSpec| {
        let tasks = if spec.mode.is_job() { 0 } else { tasks(view, spec) };
        tasks.saturating_add(u64::from(has_vip(spec, network)))
    };
    let nodes = if network.spec.ingress { view.nodes().count() as u64 } else { 0 };
    specs_on(view, network).map(needs).fold(nodes, u64::saturating_add)
}

/// Describes the networks of these services that are too small, if their services need more addresses than `before`.
pub fn shortages(before: &View, view: &View, specs: &[&ServiceSpec]) -> Vec<String> {
    let shortage = |network: &Network| {
        let subnet = network.subnets.iter().min_by_key(|subnet| capacity(subnet))?;
        let (has, needs) = (capacity(subnet), needed(view, network));
        if u128::from(needs) <= has || needs <= needed(before, network) {
            return None;
        }
        let (name, size) = (&network.spec.annotations.name, size_for(view, specs_on(view, network)));
        let size = size + if subnet.net.addr().is_ipv4() { 0 } else { 96 };
        let remedy = match network.spec.ingress {
            true => "create it again with `swarmctl network create --ingress --subnet`",
            false => "move them to a new network",
        };
        Some(format!(
            "network {name} ({}) has {has} addresses, and its services need {needs}: run fewer tasks, or {remedy}; a \
             subnet of /{size} has room for their updates too",
            subnet.net
        ))
    };
    let used = view.networks().filter(|network| specs.iter().any(|spec| uses(spec, network)));
    used.filter_map(|network| shortage(network)).collect()
}
