//! Daemon socket: services that mount the socket of Docker's API, and so get the rights of an admin.
//!
//! Reads:   the mounts of the given spec.
//! Writes:  nothing.
//! Never:   denies a service.
//! Start:   [`warning`].

use swarm_types::container::MountKind;
use swarm_types::defaults::DOCKER_SOCKETS;
use swarm_types::service::ServiceSpec;

/// Usual paths of the daemon's own socket, which serves the same API.
const OWN_SOCKETS: [&str; 2] = ["/run/swarmd.sock", "/var/run/swarmd.sock"];

/// Returns a warning if a service mounts the socket. A read-only mount does not limit the calls on a socket.
pub(crate) fn warning(spec: &ServiceSpec) -> Option<String> {
    let mount = spec.task.container.mounts.iter().find(|mount| {
        let source = mount.source.as_str();
        matches!(mount.kind, MountKind::Bind { .. })
            && (DOCKER_SOCKETS.contains(&source) || OWN_SOCKETS.contains(&source))
    })?;
    Some(format!(
        "service {} gets admin access through {}{}: to its node and, on a manager, to the cluster",
        spec.annotations.name,
        mount.source,
        if mount.read_only { ", though it is mounted read-only" } else { "" }
    ))
}

#[cfg(test)]
mod tests {
    use swarm_types::container::{Mount, MountKind, Propagation};
    use swarm_types::testing::service;

    use crate::control::admission::warnings;
    use crate::store::View;

    fn of(source: &str, read_only: bool) -> String {
        let kind = MountKind::Bind {
            propagation: Propagation::default(),
            recursive: true,
            writable_below: false,
            make_source: false,
        };
        let mount = Mount { kind, source: source.into(), target: "/var/run/docker.sock".into(), read_only };
        let spec = service("proxy").with(|_, task| task.container.mounts.push(mount)).build();
        warnings(&View::default(), &spec).join("\n")
    }

    #[test]
    fn a_deploy_names_the_service_that_mounts_the_socket() {
        assert_eq!(
            of("/var/run/docker.sock", false),
            "service proxy gets admin access through /var/run/docker.sock: to its node and, on a manager, to the cluster"
        );
        assert!(
            of("/run/swarmd.sock", true)
                .contains("through /run/swarmd.sock, though it is mounted read-only: ")
        );
        assert_eq!(of("/srv/data", false), "");
    }
}
