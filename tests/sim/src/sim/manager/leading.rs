//! Manager that leads, driven like in `manager/server`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use swarm_manager_codec as codec;
use swarm_manager_core::leader::{Effect, Input, Leader};
use swarm_manager_core::node::dispatcher::HostAddrs;
use swarm_manager_core::node::promotion::{Member as RoleMember, RoleStep, keeps_quorum, next_step};
use swarm_manager_core::volume::standby::lease::Leases;
use swarm_manager_raft::{Change, Core, Member, MemberRole, Role as RaftRole};
use swarm_types::id::{NodeId, Seed};
use swarm_types::node::{ManagerMembership, Node, Role};
use swarm_types::time::Timestamp;

use super::{Asking, Leading, TICK_MS, Waiter};
use crate::sim::Sim;
use crate::sim::command::{Answer, Command};
use crate::sim::event::{Body, What};
use crate::sim::host::addr_of;
use crate::sim::net::Host;

/// Time limit for the answer of a host.
const PROBE_PATIENCE_MS: u64 = 1000;

impl Sim {
    /// Starts or ends leading when the role in the consensus core changes.
    pub(super) fn look_at_role(&mut self, host: Host) {
        let number = self.dice_for_reads();
        let Some(running) = self.running(host) else { return };
        let (role, term) = (running.core.role(), running.core.term());
        if role != RaftRole::Leader {
            running.barrier = None;
            for (_, waiter) in std::mem::take(&mut running.batch) {
                if let Waiter::Write { from, .. } = waiter {
                    let hint = self.leader_hint(host);
                    self.answer(host, from, Answer::Elsewhere(hint));
                }
            }
            return self.stop_leading(host);
        }
        if running.leading.as_ref().is_some_and(|l| l.term != term) {
            self.stop_leading(host);
        }
        let Some(running) = self.running(host) else { return };
        match running.barrier {
            _ if running.leading.is_some() => {}
            Some((t, _, Some(index))) if t == term => {
                if running.core.applied() >= index {
                    self.lead(host, term);
                }
            }
            Some((t, _, None)) if t == term => {}
            _ => {
                running.barrier = Some((term, number, None));
                running.read_asked = false;
                self.note(|| format!("{host} is elected in term {term}"));
                self.check_elected(host, term);
            }
        }
    }

    pub(super) fn lead(&mut self, host: Host, term: u64) {
        if let Some(running) = self.running(host) {
            running.pace.begin();
        }
        let now = self.manager_now(host);
        let seed = Seed(self.dice.next_u64());
        let uptime = Duration::from_millis(self.now_ms);
        let Some(running) = self.running(host) else { return };
        let followed = running.core.followed();
        let former = followed.and_then(|(id, ticks)| {
            let silent = Duration::from_millis(ticks * TICK_MS);
            Some((self.hosts[self.host_of(id)?].node, now.minus(silent)))
        });
        let Some(running) = self.running(host) else { return };
        running.barrier = None;
        let core = Leader::new(&running.store.view(), now, seed).after(former);
        let leases = Leases::new(&running.store.view(), uptime);
        let inputs = VecDeque::from([Input::Tick]);
        running.leading = Some(Leading {
            duplicates: Default::default(),
            core,
            term,
            inputs,
            wake: None,
            sessions: BTreeMap::new(),
            role_step: false,
            leases,
            renewals: BTreeMap::new(),
        });
        self.note(|| format!("{host} leads in term {term}"));
    }

    pub(super) fn stop_leading(&mut self, host: Host) {
        let hint = self.leader_hint(host);
        let Some(leading) = self.running(host).and_then(|r| r.leading.take()) else { return };
        self.note(|| format!("{host} leads no longer"));
        for (_, conn, to) in leading.sessions.into_values() {
            self.send_stream(host, to, conn, Body::Close { conn, leader: hint });
        }
        let Some(running) = self.running(host) else { return };
        let granted = std::mem::take(&mut running.granted).into_iter().map(|(_, asking)| asking);
        let waiting: Vec<_> = std::mem::take(&mut running.asking).into_values().chain(granted).collect();
        for Asking { from, conn, .. } in waiting {
            self.send_stream(host, from, conn, Body::Close { conn, leader: hint });
        }
    }

    pub(super) fn leader_handle(&mut self, host: Host, input: Input) {
        let now = self.manager_now(host);
        let Some(running) = self.running(host) else { return };
        let view = running.store.view();
        let Some(leading) = &mut running.leading else { return };
        let statuses = if let Input::Statuses(_, _, statuses) = &input { statuses.as_slice() } else { &[] };
        let ends = statuses.iter().filter(|(_, status)| status.state.is_terminal()).map(|(task, _)| *task);
        let ended: Vec<_> = ends.filter(|id| view.task(id).is_some_and(|task| task.is_live())).collect();
        let (term, effects) = (leading.term, leading.core.handle(&view, input, now));
        if let Some((name, panic)) = leading.core.parked().iter().next() {
            let text = format!("{name} on host {host}: {panic}");
            return self.broken("no_loop_panics", text);
        }
        if let Some((service, fault)) = leading.core.skipped().iter().next() {
            let text = format!("service {service} on host {host}: {fault}");
            return self.broken("no_loop_panics", text);
        }
        for task in ended {
            self.invariants.end_reported(task, term, now);
        }
        for effect in effects {
            self.leader_effect(host, effect, now);
        }
    }

    pub(super) fn leader_effect(&mut self, host: Host, effect: Effect, now: Timestamp) {
        let life = self.hosts[host].life;
        let Some(running) = self.running(host) else { return };
        match effect {
            Effect::Propose(proposal) => {
                let bytes: Bytes = codec::encode(&proposal.transaction).into();
                running.batch.push((bytes, Waiter::Own(running.store.view().version())));
                self.proposals += 1;
                proposal.loops.iter().for_each(|name| crate::reach::planned(name));
                self.note(|| {
                    let why = proposal.reasons.iter().map(|(key, reason)| format!("{key}: {reason}"));
                    format!("{host} proposes {}", why.collect::<Vec<_>>().join(", "))
                });
            }
            Effect::Send(node, session, message) => {
                let Some(leading) = &running.leading else { return };
                if let Some(&(current, conn, to)) = leading.sessions.get(&node)
                    && current == session
                {
                    self.send_unruly(host, to, conn, Body::Assign { conn, session, message });
                }
            }
            Effect::SendNetworks(node, session, message) => {
                let Some(leading) = &running.leading else { return };
                if let Some(&(current, conn, to)) = leading.sessions.get(&node)
                    && current == session
                {
                    self.send_stream(host, to, conn, Body::Networks { session, message });
                }
            }
            Effect::NetworkProblems(..) | Effect::ManySilent(_) => {}
            Effect::Close(node, session, _) => {
                let Some(leading) = &mut running.leading else { return };
                if let Some(&(current, conn, to)) = leading.sessions.get(&node)
                    && current == session
                {
                    leading.sessions.remove(&node);
                    self.send_stream(host, to, conn, Body::Close { conn, leader: None });
                }
            }
            Effect::ProbeHost(node, at) => self.ask_host(host, node, at, now),
            Effect::WakeAt(at) => {
                if let Some(leading) = &mut running.leading {
                    leading.wake = Some(at);
                    let wait = u64::try_from(at.since(now).as_millis()).unwrap_or(u64::MAX);
                    self.after(wait, What::LeaderWake { host, life, at });
                }
            }
        }
    }

    /// Probes a host. The machine at the address answers, whatever runs there, if it has power and packets pass
    /// in both directions.
    fn ask_host(&mut self, host: Host, node: NodeId, at: HostAddrs, asked: Timestamp) {
        let addr = at.direct.map(|ip| ip.to_string());
        let Some(to) = (0..self.hosts.len()).find(|to| Some(addr_of(*to)) == addr) else { return };
        let (there, back) =
            (self.net.datagram(host, to, &mut self.dice), self.net.datagram(to, host, &mut self.dice));
        if self.hosts[to].has_power
            && !self.hosts[to].asleep
            && let (Some(there), Some(back)) = (there, back)
            && there + back <= PROBE_PATIENCE_MS
        {
            let life = self.hosts[host].life;
            self.after(there + back, What::HostAnswered { host, life, node, asked });
        }
    }

    /// Handles the wake-up that the leader requested.
    pub fn leader_wake(&mut self, host: Host, at: Timestamp) {
        let now = self.manager_now(host);
        let life = self.hosts[host].life;
        let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) else { return };
        if leading.wake != Some(at) {
            return;
        }
        if now < at {
            // The driver sleeps again for the rest of the time.
            let wait = u64::try_from(at.since(now).as_millis()).unwrap_or(u64::MAX);
            return self.after(wait, What::LeaderWake { host, life, at });
        }
        leading.wake = None;
        self.leader_in(host, Input::Tick);
    }

    /// Adjusts the membership of the group to the roles, one step at a time.
    pub(super) fn step_roles(&mut self, host: Host) {
        let Some(running) = self.running(host) else { return };
        if running.leading.as_ref().is_none_or(|l| l.role_step) || running.pending.is_some() {
            return;
        }
        let view = running.store.view();
        let note = running.core.members().iter().find_map(|m| {
            let noted = ManagerMembership { raft_id: m.raft_id, addr: m.address.clone() };
            let node = view.node(&m.node_id)?;
            (node.role == Role::Manager && node.manager.as_ref() != Some(&noted))
                .then_some((m.node_id, noted))
        });
        let members = role_members(&running.core);
        let all_here = running.leading.as_ref().is_some_and(|l| !l.core.misses_a_node(&view));
        let command = match note {
            Some((node, noted)) => Command::SetMembership(node, noted),
            None => match next_step(&view, &members, all_here) {
                None => return,
                Some(RoleStep::SetRole(node, role)) => Command::SetRole(node, role),
                Some(RoleStep::RemoveMember { raft_id, .. }) => {
                    // Refused while another change is in progress: repeated at the next occasion.
                    if running.core.propose_change(&Change::Remove(raft_id)).is_ok() {
                        self.check_removal(host, raft_id);
                        self.raft_process(host);
                    }
                    return;
                }
                Some(RoleStep::TransferLeadership { to }) => {
                    running.core.transfer_leader(to);
                    return self.raft_process(host);
                }
            },
        };
        if let Some(leading) = &mut running.leading {
            leading.role_step = true;
        }
        self.write(host, None, Box::new(command), 0);
        self.raft_process(host);
    }

    /// A manager wants to join the group, or checks its membership.
    pub fn join_group(&mut self, host: Host, from: Host, raft_id: u64) {
        let node_id = self.hosts[from].node;
        let Some(running) = self.running(host) else { return };
        if let Some(known) = running.core.members().by_node(&node_id) {
            let raft_id = known.raft_id;
            return self.send(host, from, Body::Joined { raft_id });
        }
        let is_one = |n: &Node| n.role == Role::Manager && n.spec.role == Role::Manager;
        let may = running.store.view().node(&node_id).is_some_and(|n| is_one(n));
        if running.pending.is_some() || !may || running.leading.is_none() {
            return;
        }
        if raft_id != 0 {
            // The shipped leader confirms first that it still leads.
            if keeps_quorum(&role_members(&running.core), 0) {
                self.send(host, from, Body::Outside { raft_id });
            }
            return;
        }
        let raft_id = running.core.members().next_id();
        let member = Member { raft_id, node_id, address: format!("h{from}"), role: MemberRole::Learner };
        // Refused while another change is in progress: the node repeats the request.
        if running.core.propose_change(&Change::Add(member)).is_ok() {
            self.raft_ids.insert(raft_id, from);
            self.pump(host);
        }
    }
}

/// Returns the group in the form that the core needs.
pub(super) fn role_members(core: &Core) -> Vec<RoleMember> {
    let reachable = core.reachable();
    let voters = core.members().voters();
    let member = |member: &Member| RoleMember {
        raft_id: member.raft_id,
        node: member.node_id,
        votes: voters.contains(&member.raft_id),
        answers: reachable.contains(&member.raft_id),
        leads: core.leader() == Some(member.raft_id),
    };
    core.members().iter().map(member).collect()
}
