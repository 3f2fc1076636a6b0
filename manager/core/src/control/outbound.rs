//! Outbound access: whether the tasks of a service without networks reach other hosts by the default bridge of their node, or by
//! the ingress network.
//!
//! Reads:   the stored service.
//! Writes:  [`TaskSpec::node_bridge`](swarm_types::task::TaskSpec::node_bridge) and the container's network of the given
//!          spec.
//! Never:   gives a way out that the client has not requested; changes that of a stored service.
//! Start:   [`choose`].

use std::sync::Arc;

use swarm_types::container::ContainerNetwork;
use swarm_types::id::ServiceId;
use swarm_types::service::ServiceSpec;

use crate::store::View;

/// Keeps one of the two ways that [`request_way_out`](swarm_types::task::TaskSpec::request_way_out) offers: the node's bridge.
pub(crate) fn choose(view: &View, id: &ServiceId, spec: &mut ServiceSpec) {
    let is_offered = spec.task.node_bridge && spec.task.container.network == ContainerNetwork::Bridge;
    if is_offered && view.service(id).is_none() {
        Arc::make_mut(&mut spec.task).container.network = ContainerNetwork::Loopback;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::testing;

    use super::*;
    use crate::testbed::Testbed;

    fn plain(name: &str, replicas: u64) -> ServiceSpec {
        testing::service(name).replicas(replicas).with(|_, task| task.request_way_out()).build()
    }

    #[test]
    fn the_bridge_of_the_node_is_chosen() {
        let mut world = Testbed::new(&["w1", "w2"]);
        let first = world.service(plain("first", 2));
        world.settle(Duration::from_secs(1));

        let view = world.view();
        assert!(view.service(&first).unwrap().spec.task.is_on_node_bridge());
        assert!(view.tasks_of_service(&first).all(|task| task.attachments.is_empty()));
    }
}
