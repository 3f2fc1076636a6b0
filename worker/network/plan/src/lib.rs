//! Networks of a node: contents of its network namespaces, as plain values.
//!
//! Reads:   the networks that the managers sent ([`swarm_types::network::set::NetworkSet`]), the node's own tasks.
//! Writes:  plans of namespaces ([`kernel::Plan`]), which `worker/network/kernel` applies.
//! Never:   reads anything from the kernel.
//! Start:   [`planner::Planner::plan`], [`kernel::Plan`].

pub mod firewall;
pub mod kernel;

pub mod planner;

mod network_plan;

pub mod bridge;
mod host;
mod ingress;
pub mod macvlan;
pub mod node_bridge;
pub mod node_names;
pub mod node_network;
pub mod node_subnet;
mod sandbox;
pub mod task;

pub mod address;
mod adopted_port;
pub mod fit;
pub mod forwarding;
pub mod listening;
mod members;
pub mod path_mtu;
pub mod port;
mod port_source;
pub mod reachability;
pub mod relay;
mod routes;
pub mod service;
pub mod underlay;

mod text;

#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg(test)]
mod properties;
