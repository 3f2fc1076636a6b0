//! Daemon socket: services that mount the socket of Docker's API, and so get the rights of an admin.
//!
//! Reads:   the mounts, mode and container labels of the given spec.
//! Writes:  nothing.
//! Never:   denies a service.
//! Start:   [`warnings`].

use swarm_types::container::{Mount, MountKind, api_scope};
use swarm_types::defaults::{DOCKER_SOCKETS, SOCKET, VIEWER_SOCKET};
use swarm_types::service::ServiceSpec;

/// Usual paths of the daemon's own socket, which serves the same API.
const OWN_SOCKETS: [&str; 2] = [SOCKET, "/var/run/swarmd.sock"];

/// Returns the warnings for a service that mounts a socket.
pub(crate) fn warnings(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    admin_access(spec).into_iter().chain(repeated_containers(spec))
}

fn is_admin_socket(source: &str) -> bool {
    DOCKER_SOCKETS.contains(&source) || OWN_SOCKETS.contains(&source)
}

fn binds(spec: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    spec.task.container.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Bind { .. }))
}

/// A task on each node usually expects the containers of that node, as a log collector does.
fn repeated_containers(spec: &ServiceSpec) -> Option<String> {
    use api_scope::{CLUSTER, LABEL, NODE};
    let has_chosen = [NODE, CLUSTER].iter().any(|scope| api_scope::is(&spec.task.container.labels, scope));
    let is_socket = |mount: &Mount| is_admin_socket(&mount.source) || mount.source == VIEWER_SOCKET;
    (spec.mode.is_per_node() && !has_chosen && binds(spec).any(is_socket)).then(|| {
        format!(
            "global service {} sees the containers of all nodes on a manager, so a log collector would read them more than \
             once: to limit each task to its own node, add the container label {LABEL}={NODE} (--container-label, or `labels` \
             outside of `deploy`)",
            spec.annotations.name
        )
    })
}

/// A read-only mount does not limit the calls on a socket.
fn admin_access(spec: &ServiceSpec) -> Option<String> {
    let mount = binds(spec).find(|mount| is_admin_socket(&mount.source))?;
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
    use swarm_types::service::Mode;
    use swarm_types::testing::service;

    use crate::control::admission::warnings;
    use crate::store::View;

    fn of(source: &str, read_only: bool) -> String {
        of_mode(Mode::default(), "", source, read_only)
    }

    fn of_mode(mode: Mode, scope: &str, source: &str, read_only: bool) -> String {
        let kind = MountKind::Bind {
            propagation: Propagation::default(),
            recursive: true,
            writable_below: false,
            make_source: false,
            follow: Default::default(),
        };
        let mount = Mount { kind, source: source.into(), target: "/var/run/docker.sock".into(), read_only };
        let spec = service("proxy").with(|spec, task| {
            spec.mode = mode;
            task.container.mounts.push(mount);
            task.container.labels.insert("swarmd.docker-api.scope".into(), scope.into());
        });
        let spec = spec.build();
        warnings(&View::default(), &spec).join("\n")
    }

    #[test]
    fn a_global_service_is_shown_the_label_until_it_has_chosen_a_scope() {
        let warns = |scope, source| {
            of_mode(Mode::Global, scope, source, true).contains("label swarmd.docker-api.scope=node")
        };
        assert!(
            warns("", "/var/run/docker.sock")
                && warns("", "/run/swarmd.sock.viewer")
                && warns("nodes", "/run/docker.sock")
        );
        assert!(
            !warns("Node", "/run/docker.sock") && !warns("cluster", "/run/docker.sock") && !warns("", "/srv")
        );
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
