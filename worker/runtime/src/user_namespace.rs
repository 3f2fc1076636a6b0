//! User namespaces of containers: which container gets one, and with which ids.
//!
//! The supervisor finds further obstacles when it starts a container: mounts and kernels that cannot map owners.

mod core_sysctl;
mod file_owner;
mod group;
mod image_ids;
mod obstacle;
mod ranges;
mod tun;

use std::fs::File;
use std::io;
use std::sync::Arc;

use swarm_worker_executor::NewNamespace;
use swarm_worker_shim::user_namespace::create_network;

pub(crate) use core_sysctl::hidden_core_sysctl;
pub(crate) use file_owner::{LayerOwners, in_bind};
pub(crate) use group::Groups;
pub(crate) use image_ids::{extra_ids, ids_in_variables, mounts_accounts};
pub(crate) use obstacle::obstacle;
pub(crate) use ranges::{OF_BUILDS, OF_CONTAINERS, Ranges};
pub(crate) use tun::allow_tun;

/// Returns a function that creates a network namespace in the user namespace that `open` returns. The network namespace keeps
/// that alive, and the supervisor finds it there.
pub(crate) fn network_in(open: impl Fn() -> io::Result<File> + Send + Sync + 'static) -> NewNamespace {
    Arc::new(move || create_network(&open()?))
}
