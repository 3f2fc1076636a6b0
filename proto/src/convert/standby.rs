//! Standby copies of volumes, failovers and leases.

use std::time::Duration;

use swarm_types::id::{NodeId, TaskId};
use swarm_types::time::Timestamp;
use swarm_types::volume::standby::{Failover, FailoverRequest, HolderAbsence, Lease, Standby, StandbyCopy};

use super::{Malformed, id, ms};
use crate::v1;

pub(super) fn standby_out(s: &Standby) -> v1::VolumeStandby {
    let copy = |copy: StandbyCopy| v1::StandbyCopy {
        snapshot_id: copy.snapshot.to_string(),
        taken_at_ms: copy.taken_at.0,
        current: copy.is_current,
    };
    v1::VolumeStandby {
        holder_id: s.holder.to_string(),
        longest_ms: ms(s.longest),
        extended_until_ms: s.extended_until.0,
        unleased_task_ids: s.unleased.iter().map(ToString::to_string).collect(),
        node_id: s.node.to_string(),
        copy: s.copy.map(copy),
        previous: s
            .previous
            .map(|(node, its)| v1::PreviousStandby { node_id: node.to_string(), copy: Some(copy(its)) }),
        since_ms: s.since.0,
        error: s.error.clone(),
        obstacle: s.obstacle.clone(),
        absence: s.absence.map(absence_out),
    }
}

fn absence_out(absence: HolderAbsence) -> v1::HolderAbsence {
    v1::HolderAbsence {
        last_contact_ms: absence.last_contact.0,
        planned: absence.is_planned,
        leases_end_at_ms: absence.leases_end_at.0,
        failover_requested: absence.request.is_some(),
        powered_off: absence.request == Some(FailoverRequest::Immediately),
    }
}

fn absence_in(absence: v1::HolderAbsence) -> HolderAbsence {
    let request =
        if absence.powered_off { FailoverRequest::Immediately } else { FailoverRequest::AfterLeases };
    HolderAbsence {
        last_contact: Timestamp(absence.last_contact_ms),
        is_planned: absence.planned,
        leases_end_at: Timestamp(absence.leases_end_at_ms),
        request: absence.failover_requested.then_some(request),
    }
}

pub(super) fn standby_in(s: v1::VolumeStandby) -> Result<Standby, Malformed> {
    let unleased = s.unleased_task_ids.iter().map(|task| id::<TaskId>(task, "standby.unleased_task_ids"));
    Ok(Standby {
        holder: id(&s.holder_id, "standby.holder_id")?,
        longest: Duration::from_millis(s.longest_ms),
        extended_until: Timestamp(s.extended_until_ms),
        unleased: unleased.collect::<Result<_, _>>()?,
        node: id(&s.node_id, "standby.node_id")?,
        copy: s.copy.as_ref().map(copy_in).transpose()?,
        previous: s.previous.map(previous_in).transpose()?,
        since: Timestamp(s.since_ms),
        error: s.error,
        obstacle: s.obstacle,
        absence: s.absence.map(absence_in),
    })
}

fn previous_in(previous: v1::PreviousStandby) -> Result<(NodeId, StandbyCopy), Malformed> {
    Ok((id(&previous.node_id, "standby.previous.node_id")?, copy_in(&previous.copy.unwrap_or_default())?))
}

fn copy_in(copy: &v1::StandbyCopy) -> Result<StandbyCopy, Malformed> {
    Ok(StandbyCopy {
        snapshot: id(&copy.snapshot_id, "standby.copy.snapshot_id")?,
        taken_at: Timestamp(copy.taken_at_ms),
        is_current: copy.current,
    })
}

pub(super) fn failover_out((from, failover): (&NodeId, &Failover)) -> v1::VolumeFailover {
    v1::VolumeFailover {
        from_node_id: from.to_string(),
        to_node_id: failover.to.to_string(),
        at_ms: failover.at.0,
        missing_ms: ms(failover.missing),
        kept_as: failover.kept_as.clone(),
    }
}

pub(super) fn failover_in(f: v1::VolumeFailover) -> Result<(NodeId, Failover), Malformed> {
    let failover = Failover {
        to: id(&f.to_node_id, "failovers.to_node_id")?,
        at: Timestamp(f.at_ms),
        missing: Duration::from_millis(f.missing_ms),
        kept_as: f.kept_as,
    };
    Ok((id(&f.from_node_id, "failovers.from_node_id")?, failover))
}

impl From<Lease> for v1::TaskLease {
    fn from(lease: Lease) -> Self {
        match lease {
            Lease::For(time) => v1::TaskLease { duration_ms: ms(time), unlimited: false },
            Lease::Unlimited => v1::TaskLease { duration_ms: 0, unlimited: true },
            Lease::Refused => v1::TaskLease::default(),
        }
    }
}

impl From<v1::TaskLease> for Lease {
    fn from(lease: v1::TaskLease) -> Self {
        match (lease.unlimited, lease.duration_ms) {
            (true, _) => Lease::Unlimited,
            (false, 0) => Lease::Refused,
            (false, millis) => Lease::For(Duration::from_millis(millis)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_answer_is_a_refusal() {
        assert_eq!(Lease::from(v1::TaskLease::default()), Lease::Refused);
        for lease in [Lease::For(Duration::from_secs(8)), Lease::Unlimited, Lease::Refused] {
            assert_eq!(Lease::from(v1::TaskLease::from(lease)), lease);
        }
    }
}
