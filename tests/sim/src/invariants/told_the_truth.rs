//! At rest the network state of every node is that of the store: a set updated by differences equals a complete
//! one (ADR 12).

use swarm_manager_core::node::dispatcher::Networks;
use swarm_types::network::set::NetworkSet;
use swarm_types::time::Timestamp;

use crate::reach;
use crate::sim::Sim;

/// Compares the network sets of all nodes that answer with the store.
///
/// # Errors
/// Names a node with another set, and the difference.
pub fn check(sim: &Sim) -> Result<(), String> {
    let view = sim.view();
    for host in sim.hosts.iter().filter(|host| host.up && !host.paused) {
        let Some(running) = host.worker.running.as_ref() else { continue };
        let Some(session) = running.agent.session().filter(|_| view.node(&host.node).is_some()) else {
            continue;
        };
        let mut networks = Networks::new(view, Timestamp::ZERO);
        let mut truth = NetworkSet::default();
        truth.take(&networks.register(view, host.node, session).message);
        let told = running.agent.network_set();
        truth.version = told.version;
        reach::met();
        if truth != **told {
            return Err(format!("{} was told {told:?}, the truth is {truth:?}", host.node));
        }
    }
    Ok(())
}
