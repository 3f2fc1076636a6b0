//! The sysctls `net.core.*`, which Linux 6.1 hides in the network namespace of a user namespace, and later kernels show.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use nix::sched::{CloneFlags, setns};
use swarm_types::container::ContainerSpec;
use swarm_worker_shim::config::IdRange;
use swarm_worker_shim::user_namespace::{create, create_network};

/// Returns the reason why a container cannot have a user namespace on this kernel, if it sets such a sysctl.
pub(crate) fn hidden_core_sysctl(spec: &ContainerSpec) -> Option<String> {
    static ARE_SHOWN: OnceLock<bool> = OnceLock::new();
    let name = spec.sysctls.keys().find(|name| name.replace('/', ".").starts_with("net.core."))?;
    // An error may pass, and must not cost the container its user namespace.
    let are_shown =
        ARE_SHOWN.get().copied().or_else(|| probe().ok().map(|found| *ARE_SHOWN.get_or_init(|| found)));
    (are_shown == Some(false)).then(|| format!("it sets {name}, which this kernel hides in a user namespace"))
}

/// Looks into such a namespace, in which no process runs. `/proc/sys/net` is that of the thread that reads it.
fn probe() -> io::Result<bool> {
    let range = IdRange::nth(0).ok_or(io::ErrorKind::NotFound)?;
    let network = create_network(&create(&range.into())?)?;
    let look = || {
        setns(&network, CloneFlags::CLONE_NEWNET)?;
        Path::new("/proc/sys/net/core/somaxconn").try_exists()
    };
    std::thread::scope(|scope| scope.spawn(look).join())
        .map_err(|_| io::Error::other("the probe has panicked"))?
}
