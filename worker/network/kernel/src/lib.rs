//! Applies the network plan of a node to the kernel, and keeps the kernel's state equal to it.
//!
//! The plan ([`swarm_worker_network_plan::kernel::Plan`]) defines the contents of every network namespace of the
//! node. [`Kernel`] compares it with the current state, changes the differences, and compares again whenever
//! another program changes something. Dropping it removes nothing: the next one takes over what exists.
//!
//! Uses netlink directly: long-lived sockets in each namespace, one batch for all changes of a kind, and one
//! transaction for all nftables rules of a namespace.

mod check;
mod conntrack;
mod describe;
mod engine;
mod feature;
pub mod floating;
mod forwarding;
mod kernel;
mod link;
mod links;
mod listeners;
mod monitor;
mod namespace;
mod netns;
mod nft;
mod probe;
mod route;
mod segment;
mod sync;
mod sys;
mod sysctl;
mod tap;
mod thread;
mod tickle;

pub use feature::missing_features;
pub use kernel::{Applied, Connections, Difference, Kernel, KernelError, Settings};
pub use listeners::{all_listeners, listeners};
pub use namespace::{NewNamespace, addresses};
pub use probe::provide_docker_user;
pub use tap::Tap;
