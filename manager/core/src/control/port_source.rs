//! Sources of ports: marks the allocated ports that have some.
//!
//! Reads:   the given ports and sources.
//! Writes:  [`Port::is_restricted`](swarm_types::network::endpoint::Port::is_restricted) of the given ports.
//! Never:   removes a mark.
//! Start:   [`mark_allocated`].

use swarm_types::network::endpoint::Port;
use swarm_types::network::port_source::PortSources;

/// Marks the allocated `ports` of a service for its nodes. A stored service can have the labels without the marks.
/// `declared`: the ports in the spec.
pub(crate) fn mark_allocated(ports: &mut [Port], sources: &PortSources, declared: &[Port]) {
    for port in ports {
        port.is_restricted = port.is_restricted || sources.admitted(port, declared).is_some();
    }
}

#[cfg(test)]
mod tests {

    use swarm_types::network::endpoint::PublishMode;

    use swarm_types::testing;

    use swarm_types::service::ServiceSpec;

    use super::*;

    fn restricted(name: &str) -> ServiceSpec {
        let mut spec = testing::service(name).replicas(2).build();
        spec.endpoint.ports = vec![Port { target: 80, mode: PublishMode::Host, ..Port::default() }];
        spec.annotations.labels.insert("swarm.from.80".into(), "10.0.0.0/8".into());
        spec
    }

    #[test]
    fn stored_labels_without_marks_restrict_their_ports() {
        let port = |published, target| Port { published, target, ..Port::default() };
        let mut spec = restricted("web");
        spec.endpoint.ports = vec![port(0, 80), port(8080, 80), port(8081, 81)];
        spec.annotations.labels.insert("swarm.from.8081:81".into(), "10.0.0.0/8".into());
        let sources = PortSources::from_labels(&spec.annotations.labels).unwrap();
        let mut allocated = [port(30_000, 80), port(8080, 80), port(8081, 81)];
        mark_allocated(&mut allocated, &sources, &spec.endpoint.ports);
        assert_eq!(allocated.map(|port| port.is_restricted), [true, false, true]);
    }
}
