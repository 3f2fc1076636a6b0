//! The data plane of a node: creates the networks that managers request, and keeps them in the requested state.
//!
//! [`DataPlane`] owns the planner (computes the wanted kernel state), the kernel driver (applies it), the DNS
//! sockets in the network sandboxes, the encrypted tunnel and its keys, and the ports of this node that
//! services publish. It receives network sets and tasks, and reports problems.
//!
//! Dropping it removes nothing: the next daemon takes over what it finds. One small file for each attached task
//! ([`record`]) stores what the next daemon needs.
//!
//! Modules in reading order:

mod plane;

mod engine;

mod config;
mod facts;
mod floating;
mod http_log;
mod https;
mod keys;
mod mtu_probe;
mod network_records;
mod node_networks;
mod port_reservation;
mod proxy;
mod reachability;
mod record;
mod resolver;
mod sets;
mod settings;
mod site;
mod standalone;
mod sys;
mod tunnel;
mod unit_order;

pub use swarm_worker_network_kernel::floating::own_interface_addresses;
pub use swarm_worker_network_kernel::missing_features;

pub use plane::{DataPlane, OpenError};
pub use settings::Settings;
