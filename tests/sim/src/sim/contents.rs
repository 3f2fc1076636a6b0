//! Contents of the one volume with a standby copy. Every confirmed write has a number, and every copy holds a set of them.

use std::collections::{BTreeMap, BTreeSet};

use swarm_manager_core::volume::standby::unrecorded::Holdings;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_core::pool::standby_bases_to_remove;

use super::Sim;
use super::net::Host;
use crate::invariants::{
    discarded_writes_stay_away, loss_is_reported, newest_copy_is_kept, planned_work_loses_nothing,
    stale_copy_waits,
};

/// Time for a copy between two nodes that have no snapshot in common.
const FULL_COPY_MS: u64 = 3000;

/// Numbers of confirmed writes.
pub type Writes = BTreeSet<usize>;

/// What one host has of the volume.
#[derive(Debug, Default)]
pub struct Copies {
    /// The volume itself, with the time of its last change.
    pub data: Option<(Writes, Timestamp)>,
    /// Standby snapshots, the newest first.
    pub snapshots: Vec<(VolumeSnapshot, Writes)>,
    /// Data that was set aside after a failover, or replaced by a restore.
    pub set_aside: Vec<Writes>,
    /// No snapshot can be taken or received.
    pub is_full: bool,
}

impl Copies {
    /// Returns the contents of all copies.
    pub fn all(&self) -> impl Iterator<Item = &Writes> {
        let snapshots = self.snapshots.iter().map(|(_, writes)| writes);
        self.data.iter().map(|(writes, _)| writes).chain(snapshots).chain(&self.set_aside)
    }

    /// Returns what the node reports to a leader.
    pub fn holdings(&self) -> Holdings {
        let snapshots = self.snapshots.iter().map(|(about, _)| about.clone()).collect();
        Holdings { written_at: self.data.as_ref().map(|(_, at)| *at), snapshots }
    }
}

/// All writes and all copies.
#[derive(Debug, Default)]
pub struct Contents {
    /// True time of each confirmed write, by its number.
    pub written_ms: Vec<u64>,
    /// Writes that were missing when the tasks last continued with another copy.
    pub lost: Writes,
    pub hosts: BTreeMap<Host, Copies>,
    /// True while only planned work happens.
    pub is_planned: bool,
    /// True if a user has chosen the copy that takes over next, and has been shown its time.
    pub is_chosen: bool,
    /// Time up to which failovers have been compared with the true loss.
    pub checked_until: Timestamp,
    /// Number of times that another copy took over.
    pub takeovers: u64,
    /// Contents of the backup or the set-aside data that a user is restoring.
    pub restoring: Option<Writes>,
    /// Source, destination and start of the full copy that is in progress.
    full_copy: Option<(Host, Host, Timestamp)>,
    /// Host whose data got the last write, unless that data was replaced since.
    writer: Option<Host>,
}

impl Contents {
    /// Returns what a host has.
    pub fn on(&mut self, host: Host) -> &mut Copies {
        self.hosts.entry(host).or_default()
    }

    /// Returns the time from the first to the last of these writes.
    pub fn span_ms(&self, writes: &Writes) -> u64 {
        writes
            .first()
            .zip(writes.last())
            .map_or(0, |(first, last)| self.written_ms[*last] - self.written_ms[*first])
    }

    /// Replaces the volume on a host, and keeps what it had.
    pub fn replace(&mut self, host: Host, data: Option<(Writes, Timestamp)>) {
        let copies = self.on(host);
        let former = std::mem::replace(&mut copies.data, data);
        copies.set_aside.extend(former.map(|(writes, _)| writes));
        self.writer = self.writer.filter(|writer| *writer != host);
    }

    /// Makes the volume of a snapshot; false if the host does not have it.
    pub fn restore(&mut self, host: Host, id: SnapshotId, now: Timestamp) -> bool {
        let found = self.on(host).snapshots.iter().find(|(about, _)| about.id == id);
        let Some(writes) = found.map(|(_, writes)| writes.clone()) else { return false };
        self.replace(host, Some((writes, now)));
        true
    }

    /// Gives a host the data that a user is restoring. The user has accepted the loss of all other writes.
    pub fn restore_chosen(&mut self, host: Host, now: Timestamp) {
        let writes = self.restoring.clone().unwrap_or_default();
        self.lost = (0..self.written_ms.len()).filter(|number| !writes.contains(number)).collect();
        self.replace(host, Some((writes, now)));
    }

    /// Takes a snapshot on `from` and sends it to `to`; false if that fails or needs more time.
    pub fn copy(&mut self, from: Host, to: Host, base: Option<SnapshotId>, about: VolumeSnapshot) -> bool {
        let holder = self.on(from);
        if holder.is_full {
            let snapshots = holder.holdings().snapshots;
            for base in standby_bases_to_remove(&snapshots, about.taken_at) {
                holder.snapshots.retain(|(other, _)| other.id != base.id);
            }
        }
        if self.on(from).is_full || self.on(to).is_full {
            return false;
        }
        let has_base = |host| self.on(host).snapshots.iter().any(|(other, _)| Some(other.id) == base);
        if [from, to].map(has_base) != [true; 2] {
            let began = self.full_copy.filter(|copy| (copy.0, copy.1) == (from, to));
            let began = began.map_or(about.taken_at, |copy| copy.2);
            self.full_copy = Some((from, to, began));
            if about.taken_at.0 < began.0 + FULL_COPY_MS {
                return false;
            }
        }
        self.full_copy = None;
        let writes = self.on(from).data.as_ref().map(|(writes, _)| writes.clone()).unwrap_or_default();
        let about = VolumeSnapshot { kind: SnapshotKind::Standby, ..about };
        self.on(from).snapshots.insert(0, (about.clone(), writes.clone()));
        self.on(to).snapshots.insert(0, (about, writes));
        true
    }
}

impl Sim {
    /// A container on a host writes to the volume, and confirms the write to its client.
    pub fn write_data(&mut self, host: Host) {
        if self.contents.writer.replace(host) != Some(host) {
            self.take_over(host);
        }
        let (number, now) = (self.contents.written_ms.len(), self.local_now(host));
        self.contents.written_ms.push(self.now_ms);
        let (writes, written_at) = self.contents.on(host).data.get_or_insert_default();
        writes.insert(number);
        *written_at = now;
    }

    /// Checks the data of a host before it gets its first write.
    fn take_over(&mut self, host: Host) {
        let data = self.contents.on(host).data.as_ref().map(|(writes, _)| writes.clone()).unwrap_or_default();
        let is_missing = |number: &usize| !data.contains(number) && !self.contents.lost.contains(number);
        let mut missing: Writes = (0..self.contents.written_ms.len()).filter(is_missing).collect();
        self.note(|| format!("{host} takes over without {} writes", missing.len()));
        for (invariant, checked) in [
            ("planned_work_loses_nothing", planned_work_loses_nothing::check(self, &missing)),
            ("loss_is_reported", loss_is_reported::check(self, &missing)),
            ("stale_copy_waits", stale_copy_waits::check(self, &missing)),
            ("discarded_writes_stay_away", discarded_writes_stay_away::check(self, &data)),
        ] {
            if let Err(text) = checked {
                self.broken(invariant, text);
            }
        }
        let failovers = self.view().volumes().flat_map(|volume| volume.failovers.values());
        let last = failovers.map(|failover| failover.at).max().unwrap_or_default();
        let contents = &mut self.contents;
        contents.lost.retain(|number| !data.contains(number));
        contents.lost.append(&mut missing);
        (contents.is_chosen, contents.checked_until) = (false, contents.checked_until.max(last));
        contents.takeovers += u64::from(!contents.written_ms.is_empty());
    }

    /// A host deletes a snapshot, because a leader has requested that.
    pub(super) fn remove_snapshot(&mut self, host: Host, id: SnapshotId) {
        let snapshots = &mut self.contents.on(host).snapshots;
        let Some(index) = snapshots.iter().position(|(about, _)| about.id == id) else { return };
        let (_, writes) = snapshots.remove(index);
        if let Err(text) = newest_copy_is_kept::check(&self.contents, &writes) {
            self.broken("newest_copy_is_kept", format!("host {host} deleted snapshot {id}: {text}"));
        }
    }

    /// A host is lost permanently, with its disk.
    pub fn destroy(&mut self, host: Host) {
        self.kill(host, true);
        self.hosts[host].joined = false;
        self.contents.hosts.remove(&host);
    }
}
