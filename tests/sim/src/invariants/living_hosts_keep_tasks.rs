//! A node whose host answers is not declared down before `node_down_grace` is over, although its daemon is
//! silent.
//!
//! Checked only where nothing else can be the reason: for a while the machine had power and was not suspended,
//! and the network had no fault. A node that leaves or shuts down is Down at once.

use std::time::Duration;

use swarm_manager_core::node::absence::{SHUT_DOWN, has_left};
use swarm_types::defaults;
use swarm_types::node::{Node, NodeState};

use crate::reach;
use crate::sim::Sim;

/// Longer than the detection of a lost node takes, also under a new leader.
const WHILE_MS: u64 = 10_000;

/// Longest time until the store has the state of a silent daemon.
const WRITTEN: Duration = Duration::from_secs(5);

/// Checks a node that was just written, by a decision made at `decided_ms`.
///
/// # Errors
/// Fails if the node was declared down although its host answers.
pub fn check(sim: &Sim, old: &Node, new: &Node, decided_ms: u64) -> Result<(), String> {
    if new.status.state != NodeState::Down
        || old.status.state == NodeState::Down
        || has_left(new)
        || new.status.message == SHUT_DOWN
    {
        return Ok(());
    }
    let grace = sim.view().cluster().map_or(defaults::NODE_DOWN_GRACE, |c| c.spec.node_down_grace);
    let away = match old.status.state {
        NodeState::Unknown => new.status.since.since(old.status.since),
        NodeState::Ready | NodeState::Down => Duration::ZERO,
    };
    // Managers do not know the host of a node that never had a session.
    let is_known = !old.description.network.site.is_empty();
    let Some(host) = sim.hosts.iter().find(|host| host.node == new.id).filter(|_| is_known) else {
        return Ok(());
    };
    let lives = host.has_power && !host.asleep;
    let disturbed = host.silent_ms.max(sim.torn_ms);
    reach::met_if(lives);
    if lives && away + WRITTEN < grace && decided_ms > disturbed + WHILE_MS {
        return Err(format!(
            "{} is down after {away:?}, and its host has lived since {disturbed} ms",
            new.id
        ));
    }
    Ok(())
}
