//! Sources of ports: marks the ports that have some, once all nodes support them.
//!
//! Reads:   the stored service, the versions of the nodes.
//! Writes:  [`Port::is_restricted`](swarm_types::network::endpoint::Port::is_restricted) of the given spec.
//! Never:   denies a change of a service that has a restricted port already.
//! Start:   [`admit`].

use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::network::endpoint::Port;
use swarm_types::network::port_source::{LEVEL, PortSources, mark};
use swarm_types::node::Node;
use swarm_types::service::ServiceSpec;

use super::Denied;
use crate::store::View;

/// Marks the restricted ports of a service.
///
/// # Errors
/// Fails if the service gets its first one while a node is older: the port would be closed there.
pub(crate) fn admit(view: &View, id: &ServiceId, spec: &mut ServiceSpec) -> Result<(), Denied> {
    mark(spec);
    let has_sources = |spec: &ServiceSpec| spec.endpoint.ports.iter().any(|port| port.is_restricted);
    let had_sources = view.service(id).is_some_and(|stored| {
        let sources = PortSources::from_labels(&stored.spec.annotations.labels).unwrap_or_default();
        has_sources(&stored.spec) || sources != PortSources::default()
    });
    if !has_sources(spec) || had_sources {
        return Ok(());
    }
    // A node that has not registered yet has no description.
    let is_older = |node: &&Arc<Node>| {
        !node.description.engine_version.is_empty() && node.description.container_level < LEVEL
    };
    match view.nodes().find(is_older) {
        None => Ok(()),
        Some(node) => Err(Denied::Precondition(format!(
            "node {} runs swarmd {}, which cannot restrict a port by source address: upgrade or remove it \
             first",
            node.display_name(),
            node.description.engine_version
        ))),
    }
}

/// Marks the allocated `ports` of a service for its nodes. A 0.1.0 leader has stored the labels without the marks, and a 0.1.0 node
/// opens a port without a mark to all clients. `declared`: the ports in the spec.
pub(crate) fn mark_allocated(ports: &mut [Port], sources: &PortSources, declared: &[Port]) {
    for port in ports {
        port.is_restricted = port.is_restricted || sources.admitted(port, declared).is_some();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::network::endpoint::PublishMode;
    use swarm_types::service::Service;
    use swarm_types::testing;

    use super::*;
    use crate::testbed::Testbed;

    fn restricted(name: &str) -> ServiceSpec {
        let mut spec = testing::service(name).replicas(2).build();
        spec.endpoint.ports = vec![Port { target: 80, mode: PublishMode::Host, ..Port::default() }];
        spec.annotations.labels.insert("swarm.from.80".into(), "10.0.0.0/8".into());
        spec
    }

    #[test]
    fn labels_that_an_older_leader_has_stored_restrict_their_ports() {
        let port = |published, target| Port { published, target, ..Port::default() };
        let mut spec = restricted("web");
        spec.endpoint.ports = vec![port(0, 80), port(8080, 80), port(8081, 81)];
        spec.annotations.labels.insert("swarm.from.8081:81".into(), "10.0.0.0/8".into());
        let sources = PortSources::from_labels(&spec.annotations.labels).unwrap();
        let mut allocated = [port(30_000, 80), port(8080, 80), port(8081, 81)];
        mark_allocated(&mut allocated, &sources, &spec.endpoint.ports);
        assert_eq!(allocated.map(|port| port.is_restricted), [true, false, true]);

        let mut world = Testbed::new(&["w1"]);
        world.edit_node("w1", |node| {
            (node.description.container_level, node.description.engine_version) = (2, "0.1.0".into());
        });
        world.change(|draft| {
            draft.put_service(Service { id: "web".into(), spec: spec.clone(), ..Service::default() });
        });
        assert!(admit(&world.view(), &"web".into(), &mut spec).is_ok(), "the service can still be changed");
    }

    #[test]
    fn an_older_node_prevents_new_sources_only() {
        let mut world = Testbed::new(&["w1", "w2"]);
        let first = world.service(restricted("first"));
        world.edit_node("w2", |node| {
            (node.description.container_level, node.description.engine_version) = (2, "0.1.0".into());
        });
        world.settle(Duration::from_secs(1));

        let view = world.view();
        assert_eq!(view.service(&first).unwrap().spec.task.level(), LEVEL, "its tasks avoid older nodes");
        let mut spec = restricted("first");
        assert!(admit(&view, &first, &mut spec).is_ok() && spec.endpoint.ports[0].is_restricted);
        let denied = admit(&view, &"second".into(), &mut restricted("second")).unwrap_err().to_string();
        assert!(denied.contains("runs swarmd 0.1.0, which cannot restrict a port by source"), "{denied}");
    }
}
