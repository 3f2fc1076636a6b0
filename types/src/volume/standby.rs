//! Standby copies of volumes, and the leases without which their tasks do not run.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::id::{NodeId, SnapshotId, TaskId};
use crate::meta::Labels;
use crate::text::duration::{self, Units};
use crate::time::Timestamp;
use crate::valid::{Invalid, invalid};

/// Label of a service with the time from the last renewal of a lease until its tasks may start with the standby copy.
pub const FAILOVER_LABEL: &str = "swarm.failover-after";
/// Default of [`FAILOVER_LABEL`]. Its lease outlasts the election of a leader.
pub const FAILOVER_AFTER: Duration = Duration::from_secs(9);
/// Least value of [`FAILOVER_LABEL`].
pub const FAILOVER_MIN: Duration = Duration::from_secs(4);
/// Greatest value of [`FAILOVER_LABEL`], and longest extension.
pub const FAILOVER_MAX: Duration = Duration::from_secs(3600);
/// Label of a service with the greatest lag at which a standby copy takes over without a user's command.
pub const MAX_LAG_LABEL: &str = "swarm.failover-max-lag";
/// Default of [`MAX_LAG_LABEL`].
pub const MAX_LAG: Duration = Duration::from_secs(60);
/// Time between two renewals of a node's leases.
pub const RENEW_EVERY: Duration = Duration::from_millis(500);
/// Extension of all leases before a planned restart of managers.
pub const MANAGER_EXTENSION: Duration = Duration::from_secs(300);
/// Extension of the leases of a node before a planned restart of its daemon.
pub const DAEMON_EXTENSION: Duration = Duration::from_secs(60);
/// Time from one snapshot for the standby copy to the next, if the transfer is quicker.
pub const COPY_EVERY: Duration = Duration::from_secs(4);
/// Age up to which a standby copy is on time.
pub const MAX_AGE: Duration = Duration::from_secs(10);

/// State of a volume that has a standby copy, or is to get one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Standby {
    /// The only node whose tasks get leases for the volume; empty: none yet.
    pub holder: NodeId,
    /// Upper bound of the failover time of every lease that may still be valid. Raised before a longer one is granted.
    pub longest: Duration,
    /// End of the extension for a planned restart; zero: none. It lengthens leases, and no failover depends on it.
    pub extended_until: Timestamp,
    /// Tasks that may run without a lease, because they had their node before the volume had this state. They are replaced, and no
    /// copy is made until they have ended.
    pub unleased: BTreeSet<TaskId>,
    /// Node that has the copy, or is to get it; empty: none fits.
    pub node: NodeId,
    /// Newest copy that is completely on the disk of `node`.
    pub copy: Option<StandbyCopy>,
    /// Former standby node with its copy, until `node` has a complete one.
    pub previous: Option<(NodeId, StandbyCopy)>,
    /// Time since which the volume has its present data, by a restore or a failover. Earlier snapshots do not become its copy.
    pub since: Timestamp,
    /// Reason why the last copy has failed, or else the obstacle, for users; empty: none.
    pub error: String,
    /// Reason why a failover would not succeed, for users; empty: it would.
    pub obstacle: String,
    /// Present while the holder is shutting down or not ready.
    pub absence: Option<HolderAbsence>,
}

/// What is known about a holder that is shutting down or not ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HolderAbsence {
    /// Last contact with the holder; zero: it is still ready.
    pub last_contact: Timestamp,
    /// True if the holder announced its shutdown. It is expected back, so only a copy with all writes takes over.
    pub is_planned: bool,
    /// The leader's estimate of the end of the holder's leases, for users; zero: unknown. No decision depends on it.
    pub leases_end_at: Timestamp,
    /// Failover that a user has requested, whatever it loses.
    pub request: Option<FailoverRequest>,
}

/// A user's command to fail over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverRequest {
    /// The failover waits for the end of the leases.
    AfterLeases,
    /// The user has confirmed that the host is powered off.
    Immediately,
}

/// A snapshot on the standby node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StandbyCopy {
    /// Id of the snapshot, the same for volumes that one task uses.
    pub snapshot: SnapshotId,
    /// Time shortly before it was taken.
    pub taken_at: Timestamp,
    /// True if nothing has written to the volume since: the final copy from a holder that is drained or shutting down.
    pub is_current: bool,
}

impl StandbyCopy {
    /// Returns the most that a failover would lose if the volume's node stopped at `now`.
    pub fn lag(&self, now: Timestamp) -> Duration {
        if self.is_current { Duration::ZERO } else { now.since(self.taken_at) }
    }
}

/// A change to the standby copy, after the volume's node was lost.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Failover {
    /// Node that had the standby copy.
    pub to: NodeId,
    /// Time of the change.
    pub at: Timestamp,
    /// Most time from the snapshot until the lost node stopped writing: the end of its last lease.
    pub missing: Duration,
    /// Volume of the lost node that has its newer data; empty: it had none. None: it has not returned, and gets no data of the volume.
    pub kept_as: Option<String>,
}

/// Answer of the leader to a node for one task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lease {
    /// The task may run for this time, counted from before the request was sent.
    For(Duration),
    /// The task has no volume with a standby copy any more, and needs no renewal.
    Unlimited,
    /// The task must end now.
    Refused,
}

/// Returns the time for which a task may run if the leader waits for `failover_after`. The rest is for clocks with different
/// rates, and for the end of its processes.
pub fn lease_for(failover_after: Duration) -> Duration {
    failover_after.saturating_sub((failover_after / 20).max(Duration::from_secs(1)))
}

/// Returns the value of [`FAILOVER_LABEL`] among the labels of a service, or its default.
///
/// # Errors
/// Fails if it is no duration from [`FAILOVER_MIN`] to [`FAILOVER_MAX`].
pub fn failover_after(labels: &Labels) -> Result<Duration, Invalid> {
    let Some(text) = labels.get(FAILOVER_LABEL) else { return Ok(FAILOVER_AFTER) };
    match duration::parse(text, Units::Go) {
        Ok(time) if (FAILOVER_MIN..=FAILOVER_MAX).contains(&time) => Ok(time),
        _ => invalid(FAILOVER_LABEL, format!("`{text}`: use a duration from 4s to 1h")),
    }
}

/// Returns the value of [`MAX_LAG_LABEL`] among the labels of a service, if it has one.
///
/// # Errors
/// Fails if it is not a duration of at least [`MAX_AGE`].
pub fn max_lag(labels: &Labels) -> Result<Option<Duration>, Invalid> {
    let Some(text) = labels.get(MAX_LAG_LABEL) else { return Ok(None) };
    match duration::parse(text, Units::Go) {
        Ok(time) if time >= MAX_AGE => Ok(Some(time)),
        _ => invalid(MAX_LAG_LABEL, format!("`{text}`: use a duration of at least 10s")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_before_the_failover() {
        let lease = |seconds| lease_for(Duration::from_secs(seconds)).as_secs();
        assert_eq!([lease(0), lease(4), lease(9), lease(300)], [0, 3, 8, 285]);
    }

    #[test]
    fn the_label_has_limits() {
        let read = |text: &str| failover_after(&[(FAILOVER_LABEL.to_owned(), text.to_owned())].into());
        assert_eq!(failover_after(&Labels::new()), Ok(FAILOVER_AFTER));
        assert_eq!(read("1m30s"), Ok(Duration::from_secs(90)));
        for text in ["", "soon", "3s", "2h"] {
            assert_eq!(read(text).unwrap_err().field, FAILOVER_LABEL, "{text}");
        }
    }

    #[test]
    fn the_lag_limit_admits_a_copy_that_is_on_time() {
        let read = |text: &str| max_lag(&[(MAX_LAG_LABEL.to_owned(), text.to_owned())].into());
        assert_eq!((max_lag(&Labels::new()), read("10s")), (Ok(None), Ok(Some(MAX_AGE))));
        for text in ["", "long", "9s"] {
            assert_eq!(read(text).unwrap_err().field, MAX_LAG_LABEL, "{text}");
        }
    }

    #[test]
    fn a_copy_of_an_unused_volume_lacks_nothing() {
        let copy = StandbyCopy { taken_at: Timestamp(1000), ..StandbyCopy::default() };
        assert_eq!(copy.lag(Timestamp(4000)), Duration::from_secs(3));
        assert_eq!(StandbyCopy { is_current: true, ..copy }.lag(Timestamp(4000)), Duration::ZERO);
    }
}
