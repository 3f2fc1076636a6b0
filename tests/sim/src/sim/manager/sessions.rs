//! Sessions of agents with the leader.

use swarm_manager_core::leader::{Input, SessionInput};
use swarm_manager_core::node::dispatcher::duplicate::{Claim, PROBE_PERIOD, Verdict};
use swarm_types::id::SessionId;
use swarm_types::node::NodeDescription;
use swarm_types::time::Timestamp;

use super::{Asking, SESSION};
use crate::sim::Sim;
use crate::sim::event::{Body, What};
use crate::sim::host::addr_of;
use crate::sim::net::Host;

impl Sim {
    /// An agent requests a session. No host is a copy, so no fault may make the leader take a living agent for one.
    pub fn judge_agent(&mut self, host: Host, from: Host, request: Body) {
        let Body::Register { conn, life, probe, description } = request else { return };
        let (node, now) = (self.hosts[from].node, Timestamp(self.now_ms));
        let is_awaited = self.conn(from, conn).is_some();
        let claim = Claim { instance: life.to_string(), addr: addr_of(from), is_copy: false };
        let leading = self.running(host).and_then(|r| r.leading.as_mut());
        match leading.map(|l| l.duplicates.judge(node, &claim, l.sessions.contains_key(&node), probe, now)) {
            None | Some(Verdict::Admit) => self.register(host, from, conn, description),
            Some(Verdict::Wait(probe)) if is_awaited => {
                let body = Body::Register { conn, life, probe: Some(probe), description };
                self.after(PROBE_PERIOD.subsec_millis().into(), What::Deliver { from, to: host, body });
            }
            Some(Verdict::Refuse) if self.hosts[from].life == life => {
                self.broken("no_false_copy", format!("{node} is refused as a copy"));
            }
            Some(Verdict::Wait(_) | Verdict::Refuse) => {}
        }
    }

    fn register(&mut self, host: Host, from: Host, conn: u64, description: Box<NodeDescription>) {
        let hint = self.leader_hint(host).or_else(|| self.way_from(host)).filter(|h| *h != host);
        let leads =
            self.running(host).is_some_and(|r| r.leading.is_some() && r.core.read_index(conn | SESSION));
        match self.running(host).filter(|_| leads) {
            Some(running) => {
                running.asking.insert(conn | SESSION, Asking { from, conn, description });
                self.pump(host);
            }
            None => self.send_stream(host, from, conn, Body::Close { conn, leader: hint }),
        }
    }

    /// Creates the sessions for which the leader has confirmed that it leads.
    pub(super) fn grant(&mut self, host: Host) {
        let Some(running) = self.running(host) else { return };
        let applied = running.core.applied();
        let (now, later) = std::mem::take(&mut running.granted).into_iter().partition(|(i, _)| *i <= applied);
        running.granted = later;
        let now: Vec<(u64, Asking)> = now;
        for (_, Asking { from, conn, description }) in now {
            self.open_session(host, from, conn, *description);
        }
    }

    pub(super) fn open_session(&mut self, host: Host, from: Host, conn: u64, description: NodeDescription) {
        let hint = self.leader_hint(host).or_else(|| self.way_from(host)).filter(|h| *h != host);
        let session = SessionId::new(format!("s{conn}"));
        let managers = self.manager_hosts(host);
        let node = self.hosts[from].node;
        let addr = addr_of(from);
        let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) else {
            return self.send_stream(host, from, conn, Body::Close { conn, leader: hint });
        };
        leading.sessions.insert(node, (session, conn, from));
        let term = leading.term;
        self.send_stream(host, from, conn, Body::Registered { conn, session, term, managers });
        let input = SessionInput::Registered { session, description: Box::new(description), addr };
        if let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) {
            leading.inputs.push_back(Input::Session(node, input));
        }
    }

    /// Returns true if this is the node's current session with this leader; otherwise closes it.
    pub fn session_is_current(&mut self, host: Host, from: Host, conn: u64, session: SessionId) -> bool {
        let hint = self.leader_hint(host).filter(|h| *h != host);
        let node = self.hosts[from].node;
        let leading = self.running(host).and_then(|r| r.leading.as_ref());
        let current = leading.and_then(|l| l.sessions.get(&node)).is_some_and(|(s, _, _)| *s == session);
        if !current {
            self.send_stream(host, from, conn, Body::Close { conn, leader: hint });
        }
        current
    }

    /// A node leaves.
    pub fn goodbye(&mut self, host: Host, from: Host, conn: u64, session: SessionId) {
        if self.session_is_current(host, from, conn, session) {
            let node = self.hosts[from].node;
            let ended = SessionInput::Ended { session, goodbye: true };
            self.leader_in(host, Input::Session(node, ended));
        }
    }

    /// An agent's connection is closed.
    pub fn hung_up(&mut self, host: Host, from: Host, conn: u64) {
        let node = self.hosts[from].node;
        let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) else { return };
        let session = SessionId::new(format!("s{conn}"));
        if leading.sessions.get(&node).is_some_and(|(s, _, _)| *s == session) {
            leading.sessions.remove(&node);
        }
        let ended = SessionInput::Ended { session, goodbye: false };
        self.leader_in(host, Input::Session(node, ended));
    }

    /// The leader sends the current managers to all nodes.
    pub(super) fn tell_managers(&mut self, host: Host) {
        let managers = self.manager_hosts(host);
        let Some(leading) = self.running(host).and_then(|r| r.leading.as_ref()) else { return };
        let all: Vec<(u64, Host)> = leading.sessions.values().map(|(_, conn, to)| (*conn, *to)).collect();
        for (conn, to) in all {
            self.send_stream(host, to, conn, Body::Managers { conn, managers: managers.clone() });
        }
    }

    /// Returns the hosts of the managers, the leader first.
    pub fn manager_hosts(&mut self, host: Host) -> Vec<Host> {
        let Some(running) = self.running(host) else { return Vec::new() };
        let leader = running.core.leader();
        let mut ids: Vec<u64> = running.core.members().iter().map(|m| m.raft_id).collect();
        ids.sort_by_key(|id| (Some(*id) != leader, *id));
        ids.into_iter().filter_map(|id| self.host_of(id)).collect()
    }
}
