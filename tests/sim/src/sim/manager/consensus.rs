//! Messages, disk writes and applied entries of a manager, driven like in `manager/raft`.

use bytes::Bytes;
use swarm_manager_codec as codec;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::history;
use swarm_manager_core::leader::Input;
use swarm_manager_core::store::Draft;
use swarm_manager_raft::core::{EntryKind, Envelope, ReadState, Ready};
use swarm_manager_raft::{Change, Role as RaftRole, SnapshotMeta};
use swarm_types::id::{IdSource, Seed};

use super::leading::role_members;
use super::{ATTEMPTS, KEEP, RaftIn, Running, Waiter};
use crate::invariants::watch::Done;
use crate::sim::Sim;
use crate::sim::command::{Answer, Command};
use crate::sim::disk::{Snapshot, Write};
use crate::sim::event::{Body, What};
use crate::sim::net::Host;

impl Sim {
    pub(super) fn raft_process(&mut self, host: Host) {
        loop {
            let Some(running) = self.running(host) else { return };
            if running.pending.is_some() {
                return;
            }
            let (unproposed, plans) = propose_batch(running);
            for (term, index, base) in plans {
                self.invariants.planned(term, index, base, self.now_ms);
            }
            for waiter in unproposed {
                if let Waiter::Write { from, .. } = waiter {
                    self.answer(host, from, Answer::Elsewhere(None));
                }
            }
            let Some(running) = self.running(host) else { return };
            if let Some((_, number, None)) = running.barrier
                && !running.read_asked
            {
                running.read_asked = running.core.read_index(number);
            }
            if let Some(ready) = running.core.ready() {
                self.begin(host, ready);
                continue;
            }
            self.look_at_role(host);
            self.maybe_snapshot(host);
            let Some(running) = self.running(host) else { return };
            match running.inbox.pop_front() {
                Some(input) => self.raft_take(host, input),
                None => return,
            }
        }
    }

    pub(super) fn raft_take(&mut self, host: Host, input: RaftIn) {
        let Some(running) = self.running(host) else { return };
        match input {
            // Old and unknown messages are refused, and those for a removed member.
            RaftIn::Message(message) => {
                let _refused = running.core.step(&message);
            }
            RaftIn::Snapshot(message, content, from) => {
                let to = running.core.id();
                running.incoming = Some(*content);
                let arrived = running.core.step_snapshot(&message).is_ok();
                self.send(host, from, Body::SnapshotSent { to, arrived });
            }
            RaftIn::SnapshotSent { to, arrived } => running.core.report_snapshot(to, arrived),
            RaftIn::Unreachable(id) => running.core.report_unreachable(id),
            RaftIn::Tick => {
                running.ticks += 1;
                if running.ticks.is_multiple_of(10) {
                    running.read_asked = false;
                }
                running.core.tick();
                for learner in running.core.caught_up_learners() {
                    // Refused while another change is in progress.
                    let _later = running.core.propose_change(&Change::Promote(learner));
                }
            }
        }
    }

    pub(super) fn begin(&mut self, host: Host, mut ready: Ready) {
        self.send_raft(host, std::mem::take(&mut ready.messages));
        let Some(running) = self.running(host) else { return };
        if ready.snapshot.is_none() {
            running.incoming = None;
            running.writes.push_back(Write::of(&ready));
            self.finish(host, ready);
            return self.write_log(host);
        }
        running.pending = Some(ready);
        // Earlier writes come first.
        running.syncing = running.writes.len();
        let took = self.hosts[host].fsync_ms;
        let life = self.hosts[host].life;
        let took = 1 + self.dice.below(took + 1);
        self.after(took, What::DiskDone { host, life });
    }

    /// The idle log thread takes all writes that wait.
    fn write_log(&mut self, host: Host) {
        let took = self.hosts[host].fsync_ms;
        let life = self.hosts[host].life;
        let Some(running) = self.running(host) else { return };
        if running.syncing > 0 || running.writes.is_empty() {
            return;
        }
        running.syncing = running.writes.len();
        if took > 0 && running.writes.iter().any(|w| w.must_sync) {
            let took = 1 + self.dice.below(took);
            self.after(took, What::DiskDone { host, life });
        } else {
            self.log_written(host);
        }
    }

    /// The current write of the disk is durable, or failed.
    pub fn disk_done(&mut self, host: Host) {
        self.log_written(host);
        let Some(manager) = self.hosts[host].manager.as_mut() else { return };
        let Some(running) = manager.running.as_mut() else { return };
        let Some(ready) = running.pending.take() else { return self.write_log(host) };
        let content = running.incoming.take().expect("a snapshot is accepted with its content");
        running.store = content.store();
        manager.disk.install(content, &Write::of(&ready));
        let installed = ready.snapshot.as_ref().map_or(0, |s| s.index);
        self.invariants.restarted(host, installed);
        self.finish(host, ready);
    }

    fn log_written(&mut self, host: Host) {
        let Some(manager) = self.hosts[host].manager.as_mut() else { return };
        let Some(running) = manager.running.as_mut() else { return };
        let done: Vec<Write> = running.writes.drain(..std::mem::take(&mut running.syncing)).collect();
        if manager.disk.full && done.iter().any(|w| w.grows) {
            // A manager that cannot write ends, because it could not confirm anything.
            self.note(|| format!("disk of {host} is full"));
            return self.kill_manager(host, false);
        }
        for write in &done {
            manager.disk.write(write);
        }
        if let Some(last) = done.last() {
            running.core.persisted(last.number);
        }
    }

    /// Applies committed entries and continues.
    fn finish(&mut self, host: Host, mut ready: Ready) {
        let reads = std::mem::take(&mut ready.read_states);
        self.apply(host, &ready);
        let Some(running) = self.running(host) else { return };
        running.core.advance(ready);
        for read in reads {
            match running.leading.as_mut().and_then(|leading| leading.renewals.get_mut(&read.ctx)) {
                Some(renewal) => renewal.index = Some(read.index),
                None => note_read(running, read),
            }
        }
        self.look_at_role(host);
        self.grant(host);
        self.grant_leases(host);
        let Some(running) = self.running(host) else { return };
        if running.core.is_removed() {
            self.note(|| format!("{host} is no longer a manager"));
            self.kill_manager(host, true);
        }
    }

    pub(super) fn apply(&mut self, host: Host, ready: &Ready) {
        for entry in &ready.committed {
            let Some(running) = self.running(host) else { return };
            let waiter = running.waiting.remove(&entry.index).filter(|(term, _)| *term == entry.term);
            let waiter = waiter.map(|(_, waiter)| waiter);
            if entry.kind != EntryKind::Normal || entry.data.is_empty() {
                self.check_applied(host, entry, None);
                self.tell_managers(host);
                continue;
            }
            let transaction = codec::decode(&entry.data).expect("managers propose what they can read");
            let before = running.store.view();
            let verdict = running.store.apply(entry.index, &transaction);
            let view = running.store.view();
            let refused = verdict.is_err();
            let events = verdict.unwrap_or_default();
            let own = matches!(waiter, Some(Waiter::Own(_)));
            self.check_applied(
                host,
                entry,
                Some(Done { before: &before, view: &view, events: &events, refused }),
            );
            let Some(running) = self.running(host) else { return };
            if let Some(leading) = &mut running.leading {
                match (refused, own) {
                    (false, _) => leading.inputs.push_back(Input::Committed { events, own }),
                    (true, true) => leading.inputs.push_back(Input::Refused),
                    (true, false) => {}
                }
            }
            if let Some(Waiter::Write { from, command, attempts }) = waiter {
                self.written(host, from, command, attempts, (!refused).then_some(entry.index));
            }
        }
    }

    /// A command's entry was applied at this index, or refused.
    pub(super) fn written(
        &mut self,
        host: Host,
        from: Option<(Host, u64)>,
        command: Box<Command>,
        attempts: u32,
        done: Option<u64>,
    ) {
        match (done, from) {
            (Some(index), Some((to, ask))) => {
                self.invariants.acknowledged(index);
                self.send(host, to, Body::Answer { ask, answer: Answer::Done });
            }
            (None, _) if attempts < ATTEMPTS => self.write(host, from, command, attempts + 1),
            (_, from) => {
                if let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) {
                    leading.role_step &= from.is_some();
                }
            }
        }
    }

    /// Decides a command on the newest view and proposes the result.
    pub fn write(&mut self, host: Host, from: Option<(Host, u64)>, command: Box<Command>, attempts: u32) {
        let now = self.manager_now(host);
        let mut ids = IdSource::new(Seed(self.dice.next_u64()));
        let hint = self.leader_hint(host);
        let leads = self.running(host).is_some_and(|r| r.leading.is_some());
        let Some(running) = self.running(host).filter(|_| leads) else {
            return self.answer(host, from, Answer::Elsewhere(hint));
        };
        let members = role_members(&running.core);
        let mut draft = Draft::new(running.store.view(), now);
        let mut ctx = Context { now: draft.now(), ids: &mut ids };
        match command.decide(&mut draft, &mut ctx, &members) {
            Err(denied) => self.answer(host, from, Answer::Denied(denied.to_string())),
            Ok(()) if draft.is_empty() => self.answer(host, from, Answer::Done),
            Ok(()) => {
                history::record(&mut draft, &Default::default(), |_| 0);
                let bytes = codec::encode(&draft.into_transaction());
                let Some(running) = self.running(host) else { return };
                running.batch.push((bytes.into(), Waiter::Write { from, command, attempts }));
            }
        }
    }

    pub(super) fn send_raft(&mut self, host: Host, messages: Vec<Envelope>) {
        let clock = self.local_now(host);
        for envelope in messages {
            let Some(to) = self.host_of(envelope.to) else { continue };
            let Some(manager) = self.hosts[host].manager.as_ref() else { return };
            let body = match &envelope.snapshot {
                None => Body::Raft(envelope.message, clock),
                Some(meta) if *meta == manager.disk.snapshot.meta => {
                    let content = Box::new(manager.disk.snapshot.clone());
                    Body::RaftSnapshot { message: envelope.message, content }
                }
                Some(_) => {
                    let sent = RaftIn::SnapshotSent { to: envelope.to, arrived: false };
                    if let Some(running) = self.running(host) {
                        running.inbox.push_back(sent);
                    }
                    continue;
                }
            };
            self.send_datagram(host, to, envelope.to, body);
        }
    }

    pub(super) fn maybe_snapshot(&mut self, host: Host) {
        let every = self.snapshot_every;
        let life = self.hosts[host].life;
        let took = 5 + self.dice_for_reads() % 50;
        let Some(running) = self.running(host) else { return };
        let (applied, last) = (running.core.applied(), running.core.snapshot().index);
        let due = applied - last >= every || running.core.wants_snapshot();
        if running.snapshot.is_some() || applied <= last || !due {
            return;
        }
        let Some(term) = running.core.term_at(applied) else { return };
        let meta = SnapshotMeta { index: applied, term, members: running.core.members().clone() };
        running.snapshot = Some(Snapshot::of(meta, &running.store.view()));
        self.after(took, What::SnapshotDone { host, life });
    }

    /// A snapshot is durable.
    pub fn snapshot_done(&mut self, host: Host) {
        let Some(manager) = self.hosts[host].manager.as_mut() else { return };
        let Some(running) = manager.running.as_mut() else { return };
        // The Raft thread handles this between two writes.
        if running.pending.is_some() {
            let life = self.hosts[host].life;
            return self.after(1, What::SnapshotDone { host, life });
        }
        let Some(snapshot) = running.snapshot.take() else { return };
        if snapshot.meta.index > running.core.snapshot().index {
            running.core.snapshotted(snapshot.meta.clone(), KEEP);
            manager.disk.snapshotted(snapshot, running.core.compacted());
        }
        self.pump(host);
    }
}

/// Proposes the waiting batch. Returns the commands that failed, and for each plan its term, its index and the
/// version that it was made from.
pub(super) fn propose_batch(running: &mut Running) -> (Vec<Waiter>, Vec<(u64, u64, u64)>) {
    // While the log is written, the batch grows.
    if running.batch.is_empty() || running.syncing > 0 || running.core.role() != RaftRole::Leader {
        return (Vec::new(), Vec::new());
    }
    let data = running.batch.iter().map(|(data, _)| data.clone()).collect();
    let batch = std::mem::take(&mut running.batch);
    match running.core.propose(data) {
        Ok(ids) => {
            let mut plans = Vec::new();
            for (id, (_, waiter)) in ids.into_iter().zip(batch) {
                if let Waiter::Own(base) = &waiter {
                    plans.push((id.term, id.index, *base));
                }
                running.waiting.insert(id.index, (id.term, waiter));
            }
            (Vec::new(), plans)
        }
        Err(_) => {
            let own = |(_, waiter): &(Bytes, Waiter)| matches!(waiter, Waiter::Own(_));
            if let Some(leading) = running.leading.as_mut().filter(|_| batch.iter().any(own)) {
                leading.inputs.push_back(Input::Lost);
            }
            (batch.into_iter().map(|(_, waiter)| waiter).collect(), Vec::new())
        }
    }
}

pub(super) fn note_read(running: &mut Running, read: ReadState) {
    if let Some((_, number, index)) = &mut running.barrier
        && *number == read.ctx
    {
        *index = Some(read.index);
    }
    if let Some(asking) = running.asking.remove(&read.ctx) {
        running.granted.push((read.index, asking));
    }
}
