//! Graceful shutdown of a host, as `node/src/member/handover.rs` performs it.

use swarm_manager_core::volume::standby::switchover;
use swarm_worker_core::agent::LostReason;
use swarm_worker_core::observed::Exit;

use super::Sim;
use super::event::What;
use super::net::Host;

/// Time after which the daemon stops its containers itself.
const HANDOVER_LIMIT_MS: u64 = 22_000;
const POLL_MS: u64 = 100;

impl Sim {
    /// Begins the shutdown of a host. It boots again after `off_ms` without power.
    pub fn shut_down(&mut self, host: Host, off_ms: Option<u64>) {
        let state = &mut self.hosts[host];
        if !state.up || state.paused || state.leaving || state.worker.description.is_shutting_down {
            return;
        }
        state.worker.description.is_shutting_down = true;
        let (life, until_ms) = (state.life, self.now_ms + HANDOVER_LIMIT_MS);
        self.note(|| format!("{host} shuts down"));
        self.lost(host, LostReason::Redirected);
        self.after(POLL_MS, What::ShuttingDown { host, life, until_ms, off_ms });
    }

    /// Turns the host off if its containers have stopped and its volumes have switched over, or the time is over.
    pub(super) fn continue_shutdown(&mut self, host: Host, until_ms: u64, off_ms: Option<u64>) {
        let (view, node) = (self.view(), self.hosts[host].node);
        let is_confirmed = view.node(&node).is_some_and(|node| node.description.is_shutting_down);
        let is_pending = view.volumes().any(|volume| volume.standby.is_some())
            && (!is_confirmed || switchover::is_pending(view, &node));
        let state = &mut self.hosts[host];
        if (is_pending || state.worker.journal.values().any(|task| task.is_live())) && self.now_ms < until_ms
        {
            let life = state.life;
            return self.after(POLL_MS, What::ShuttingDown { host, life, until_ms, off_ms });
        }
        let interrupted = Some(format!("node {} was shut down", state.name));
        state.worker.containers.end_all(&Exit { interrupted, is_host_shutdown: true, ..Exit::default() });
        state.worker.synced.clone_from(&state.worker.journal);
        self.lost(host, LostReason::Broken);
        self.kill(host, true);
        if let Some(off_ms) = off_ms {
            self.after(off_ms, What::Boot { host });
        }
    }
}
