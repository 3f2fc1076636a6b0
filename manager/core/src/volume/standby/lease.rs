//! Leases: how long the tasks of volumes with standby copies may run, and when another node may take their place.
//!
//! Reads:   volumes, tasks, the labels of services, nodes.
//! Writes:  the changes of Volume.standby that are only safe after leases have ended; the failover.
//! Never:   compares the clocks of two machines; stores a renewal.
//! Start:   [`Leases::renew`], [`Leases::fail_over`], [`Leases::maintain`].
//!
//! The rules are in ADR 46. Every `uptime` is the reading of the leader's monotonic clock. The driver calls all
//! functions under one lock, and reads the view for [`Leases::renew`] under it, after a majority has confirmed the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, TaskId, VolumeId};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::{FailoverRequest, Lease, Standby, lease_for};

use crate::store::{Draft, View};
use crate::volume::standby::failover::{self, FailoverJob};
use crate::volume::standby::group::Group;
use crate::volume::standby::{
    due_holder, edited, failover_time, is_ready, longest_needed, name_of, restored, volumes_of,
};

/// Precision of the end of leases that users are shown.
const ESTIMATE_WITHIN: Duration = Duration::from_secs(2);

/// Leases that may be valid, as far as the leader of one term can bound them.
#[derive(Debug, Clone)]
pub struct Leases {
    volumes: BTreeMap<VolumeId, Granted>,
}

/// Leases for one volume.
#[derive(Debug, Clone, Copy, Default)]
struct Granted {
    /// Uptime at which all of them have ended.
    until: Duration,
    limit: Option<Limit>,
    last: Option<Renewal>,
}

/// Bound for new leases, on which a proposed transaction relies. The transaction requires this version of the volume, so the
/// bound ends with the version: then the transaction is applied, or never will be.
#[derive(Debug, Clone, Copy)]
struct Limit {
    version: u64,
    /// Longest failover time; zero: no lease is granted.
    longest: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Renewal {
    node: NodeId,
    /// Extension that the lease has included.
    extended_until: Timestamp,
}

impl Leases {
    /// Creates the state of a new leader, whose view has all entries of earlier terms. Its predecessor may have granted
    /// the longest leases just now.
    pub fn new(view: &View, uptime: Duration) -> Leases {
        let assumed = |volume: &Arc<Volume>| {
            let until = uptime.saturating_add(volume.standby.as_ref()?.longest);
            Some((volume.id, Granted { until, ..Granted::default() }))
        };
        Leases { volumes: view.volumes().filter_map(assumed).collect() }
    }

    /// Answers a node's request for the lease of a task; none: its lease stays as it is.
    pub fn renew(
        &mut self,
        view: &View,
        node: &NodeId,
        task: &TaskId,
        now: Timestamp,
        uptime: Duration,
    ) -> Option<Lease> {
        let Some(task) = view.task(task).filter(|task| task.node == *node && task.is_live()) else {
            return Some(Lease::Refused);
        };
        // Before the case without volumes: standby may have been turned off since the failover.
        if failover::has_failed_over(view, task) {
            return Some(Lease::Refused);
        }
        let volumes = volumes_of(view, task);
        let is_elsewhere = |volume: &Volume| {
            let holder = volume.standby.as_ref().map(|standby| standby.holder).unwrap_or_default();
            !holder.is_empty() && holder != *node && due_holder(view, volume) != Some(*node)
        };
        if volumes.iter().any(|volume| is_elsewhere(volume) || restored::waits(view, volume)) {
            return Some(Lease::Refused);
        }
        let annotations = view.service_annotations(&task.service).unwrap_or(&task.service_annotations);
        let wanted = failover_time(&annotations.labels);
        let times: Option<Vec<Duration>> =
            volumes.iter().map(|volume| self.grantable(volume, node, wanted, now)).collect();
        let Some(time) = times?.into_iter().min() else { return Some(Lease::Unlimited) };
        for volume in volumes {
            let granted = self.volumes.entry(volume.id).or_default();
            let extended_until = volume.standby.as_ref().map_or(Timestamp::ZERO, |s| s.extended_until);
            granted.until = granted.until.max(uptime.saturating_add(time));
            granted.last = Some(Renewal { node: *node, extended_until });
        }
        Some(Lease::For(lease_for(time)))
    }

    /// Returns the failover time of a lease for the volume; none if the node cannot have one yet.
    fn grantable(
        &self,
        volume: &Volume,
        node: &NodeId,
        wanted: Duration,
        now: Timestamp,
    ) -> Option<Duration> {
        // A copy that counts as current must be marked as outdated before a task writes.
        let is_open =
            |standby: &&Standby| standby.holder == *node && !standby.copy.is_some_and(|copy| copy.is_current);
        let standby = volume.standby.as_deref().filter(is_open)?;
        let longest = self.limit_of(volume).map_or(standby.longest, |limit| limit.min(standby.longest));
        let time = wanted.max(standby.extended_until.since(now)).min(longest);
        (!lease_for(time).is_zero()).then_some(time)
    }

    fn limit_of(&self, volume: &Volume) -> Option<Duration> {
        let limit = self.volumes.get(&volume.id)?.limit?;
        (limit.version == volume.meta.version).then_some(limit.longest)
    }

    /// True if every lease for the volume ends within `longest`, and no decision on a newer view has set a limit.
    fn end_within(&self, volume: &Volume, longest: Duration, uptime: Duration) -> bool {
        self.volumes.get(&volume.id).is_none_or(|granted| {
            granted.until <= uptime.saturating_add(longest)
                && granted.limit.is_none_or(|limit| limit.version <= volume.meta.version)
        })
    }

    fn set_limit(&mut self, volume: &Volume, longest: Duration) {
        let longest = self.limit_of(volume).map_or(longest, |limit| limit.min(longest));
        self.volumes.entry(volume.id).or_default().limit =
            Some(Limit { version: volume.meta.version, longest });
    }

    /// True if the holder has got a lease with the present extension of the volume.
    pub fn is_extended(&self, volume: &Volume) -> bool {
        let last = self.volumes.get(&volume.id).and_then(|granted| granted.last);
        last.zip(volume.standby.as_deref()).is_some_and(|(last, standby)| {
            last.node == standby.holder && last.extended_until >= standby.extended_until
        })
    }

    /// True if all leases for the volumes of a failover have ended, or no task can be using them.
    pub fn have_ended(&self, view: &View, job: &FailoverJob, uptime: Duration) -> bool {
        let mut volumes = job.volumes.iter().filter_map(|name| view.volume_by_name(name));
        job.is_holder_stopped || volumes.all(|volume| self.end_within(volume, Duration::ZERO, uptime))
    }

    /// Carries out a failover whose snapshot the standby node has restored, and grants the lost node no more leases. Returns
    /// false, and changes nothing, if the failover is not due any more or a lease may still be valid.
    pub fn fail_over(&mut self, draft: &mut Draft, job: &FailoverJob, uptime: Duration) -> bool {
        if !self.have_ended(draft, job, uptime) || !failover::due(draft).contains(job) {
            return false;
        }
        let known = job.volumes.iter().filter_map(|name| draft.volume_by_name(name));
        let volumes: Vec<Arc<Volume>> = known.cloned().collect();
        let stopped_at = self.stopped_at(draft, &volumes, job, uptime);
        for volume in volumes {
            // A holder that is ready gets no lease either, because the copy is current.
            if !job.is_planned {
                self.set_limit(&volume, Duration::ZERO);
            }
            failover::carry_out(draft, &volume, job, stopped_at);
        }
        true
    }

    /// Returns the latest time at which the holder can have written. A task whose daemon is silent writes until its lease
    /// ends; a standalone container has no lease, and counts until its node was found to be lost.
    fn stopped_at(
        &self,
        draft: &Draft,
        volumes: &[Arc<Volume>],
        job: &FailoverJob,
        uptime: Duration,
    ) -> Timestamp {
        let lost_at = draft.node(&job.from).map_or(draft.now(), |node| node.status.since);
        let group = Group { holder: job.from, volumes: volumes.to_vec() };
        if group.copy().is_some_and(|copy| group.has_task_writes(draft, &copy)) {
            return lost_at;
        }
        let until = volumes.iter().filter_map(|volume| Some(self.volumes.get(&volume.id)?.until)).max();
        lost_at.max(draft.now().minus(uptime.saturating_sub(until.unwrap_or_default())))
    }

    /// Makes the other changes that wait for the end of leases: a lost node ceases to hold the leases for data that a user
    /// has replaced, and the bound of leases falls after an extension.
    pub fn maintain(&mut self, draft: &mut Draft, uptime: Duration) {
        let volumes: Vec<Arc<Volume>> = draft.volumes().filter(|v| v.standby.is_some()).cloned().collect();
        for volume in volumes {
            let (now, changed) = (draft.now(), self.maintained(draft, &volume, draft.now(), uptime));
            if let Some(changed) = changed.or_else(|| self.with_estimate(&volume, now, uptime)) {
                draft.put_volume(changed);
            }
        }
    }

    /// Returns the volume with the time at which the leases of its lost holder end, if it shows another one.
    fn with_estimate(&self, volume: &Volume, now: Timestamp, uptime: Duration) -> Option<Volume> {
        let mut absence =
            volume.standby.as_ref()?.absence.filter(|absence| !absence.last_contact.is_zero())?;
        let rest = self.volumes.get(&volume.id)?.until.saturating_sub(uptime);
        let (shown, end) = (absence.leases_end_at, now.plus(rest));
        absence.leases_end_at = end;
        let differs = rest > ESTIMATE_WITHIN && end.since(shown).max(shown.since(end)) > ESTIMATE_WITHIN;
        differs.then(|| edited(volume, |standby| standby.absence = Some(absence)))
    }

    fn maintained(
        &mut self,
        view: &View,
        volume: &Volume,
        now: Timestamp,
        uptime: Duration,
    ) -> Option<Volume> {
        let standby = volume.standby.as_deref().filter(|standby| !standby.holder.is_empty())?;
        if is_ready(view, &standby.holder) {
            if self.limit_of(volume) == Some(Duration::ZERO) {
                // The holder is back before the change was applied. A new version of the volume rules that out.
                let since = now.max(Timestamp(standby.since.0 + 1));
                return Some(edited(volume, |standby| standby.since = since));
            }
        } else if due_holder(view, volume).is_some_and(|node| node != standby.holder)
            && (standby.absence.is_some_and(|absence| absence.request == Some(FailoverRequest::Immediately))
                || self.end_within(volume, Duration::ZERO, uptime))
        {
            self.set_limit(volume, Duration::ZERO);
            return Some(edited(volume, |standby| standby.holder = NodeId::default()));
        }
        let needed = longest_needed(view, name_of(volume));
        if standby.longest <= needed
            || standby.extended_until > now
            || !self.end_within(volume, needed, uptime)
        {
            return None;
        }
        self.set_limit(volume, needed);
        Some(edited(volume, |standby| (standby.longest, standby.extended_until) = (needed, Timestamp::ZERO)))
    }
}
