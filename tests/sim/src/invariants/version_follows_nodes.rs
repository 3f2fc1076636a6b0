//! The cluster version never falls. When it rises, every manager and every worker that is not down runs the new release, and from
//! then on no older node is ready.

use swarm_manager_core::node::version;
use swarm_manager_core::store::{Event, Object, View};
use swarm_types::node::{NodeState, Role};

use crate::reach;
use crate::sim::Sim;

/// Compares a change with the programs that the hosts really run.
///
/// # Errors
/// Names a node that is too old.
pub fn check(sim: &Sim, before: &View, view: &View, event: &Event) -> Result<(), String> {
    let (was, is) = (version::of(before), version::of(view));
    if is < was {
        return Err(format!("the version fell from {was} to {is}"));
    }
    let has_risen = is > was && matches!(event.latest(), Object::Cluster(_));
    if has_risen {
        reach::met();
    } else if !matches!(event.latest(), Object::Node(_)) {
        return Ok(());
    }
    for host in sim.hosts.iter().filter(|host| host.worker.description.version < is) {
        let Some(node) = view.node(&host.node) else { continue };
        if node.status.state == NodeState::Ready || node.role == Role::Manager {
            return Err(format!("{} runs the previous release in a cluster of {is}", host.name));
        }
    }
    Ok(())
}
