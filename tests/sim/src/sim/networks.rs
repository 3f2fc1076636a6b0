//! Network state sent to the nodes, and kernels that take a while to apply it.

use std::sync::Arc;

use swarm_manager_core::leader::Input as LeaderInput;
use swarm_types::id::SessionId;
use swarm_types::network::set::{NetworkReport, NetworkSet};
use swarm_worker_core::agent::Input;

use super::Sim;
use super::event::What;
use super::net::Host;

/// Longest time in which a kernel applies a set, in milliseconds.
const SLOWEST_MS: u64 = 40;

impl Sim {
    /// Passes `set` to the agent's kernel and stores it on the disk.
    pub fn apply_networks(&mut self, host: Host, turn: u64, set: Arc<NetworkSet>) {
        let took = 1 + self.dice.below(SLOWEST_MS);
        let life = self.hosts[host].life;
        self.hosts[host].worker.networks = Some(set);
        self.after(took, What::KernelAgrees { host, life, turn });
    }

    /// The kernel has applied the set.
    pub fn kernel_agrees(&mut self, host: Host, turn: u64) {
        self.agent_in(host, Input::NetworksApplied(turn));
    }

    /// A manager receives the network report of an agent.
    pub fn take_network_report(
        &mut self,
        host: Host,
        from: Host,
        (conn, session): (u64, SessionId),
        report: NetworkReport,
    ) -> bool {
        let current = self.session_is_current(host, from, conn, session);
        if current {
            let node = self.hosts[from].node;
            self.leader_in(host, LeaderInput::NetworkStatus(node, session, Box::new(report)));
        }
        current
    }
}
