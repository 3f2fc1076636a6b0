//! Causes: which alerts explain another one, so that a fault with several effects gives one message.
//!
//! Reads:   measurements; the alerts that last.
//! Writes:  nothing.
//! Never:   explains what is worse than it was soon after the cause.
//! Start:   [`Explained::covers`].

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::Measured;
use super::rule::Condition;

/// Time after the beginning of a cause in which its effects appear.
const EFFECTS_WITHIN: Duration = Duration::from_secs(600);

/// Conditions that another alert explains, each with the most tasks that it has concerned soon after its cause began.
#[derive(Debug, Clone, Default)]
pub(super) struct Explained(BTreeMap<AlertKey, u64>);

impl Explained {
    /// True if the condition is an effect of an alert, and no worse than it was soon after that one began. `cause`: time since
    /// which that alert lasts.
    pub(super) fn covers(
        &mut self,
        (key, condition): (&AlertKey, &Condition),
        cause: Option<Timestamp>,
        now: Timestamp,
    ) -> bool {
        let Some(cause) = cause else {
            self.0.remove(key);
            return false;
        };
        if now.since(cause) < EFFECTS_WITHIN {
            let most = self.0.entry(key.clone()).or_default();
            *most = condition.tasks.max(*most);
        }
        self.0.get(key).is_some_and(|most| condition.tasks <= *most)
    }

    /// Forgets conditions that are not met any more.
    pub(super) fn retain(&mut self, is_met: impl Fn(&AlertKey) -> bool) {
        self.0.retain(|key, _| is_met(key));
    }
}

/// Returns the place of a kind among those that begin at the same time: causes come before their effects.
pub(super) fn rank(kind: AlertKind) -> u8 {
    match kind {
        AlertKind::QuorumAtRisk
        | AlertKind::QuorumLost
        | AlertKind::ControlLoopFailed
        | AlertKind::HeartbeatsLate
        | AlertKind::RaftDiskSlow
        | AlertKind::DiskErrors
        | AlertKind::DuplicateNode
        | AlertKind::NodeDown
        | AlertKind::DiskPressure
        | AlertKind::MemoryLow
        | AlertKind::ClockDiffers
        | AlertKind::CertificateEnds
        | AlertKind::UpdateFailed
        | AlertKind::BackupLate
        | AlertKind::RunFailed
        | AlertKind::RunLate
        | AlertKind::RunsSkipped
        | AlertKind::NoBackupTarget
        | AlertKind::AdminCertificateEnds
        | AlertKind::ClusterBackup
        | AlertKind::VolumePool
        | AlertKind::StandbyLate
        | AlertKind::Failover
        | AlertKind::WaitsForData
        | AlertKind::NetworkProblem
        | AlertKind::LogCollector
        | AlertKind::FloatingAddress
        | AlertKind::ServerErrors => 0,
        AlertKind::ManagerAway
        | AlertKind::OutOfMemory
        | AlertKind::Unhealthy
        | AlertKind::DiskFull
        | AlertKind::FewFilesLeft => 1,
        AlertKind::DaemonSilent | AlertKind::DiskFullSoon | AlertKind::TasksRestart => 2,
        AlertKind::TasksMissing => 3,
    }
}

/// Returns the alerts that explain this one if they began before it.
pub(super) fn causes(key: &AlertKey, measured: &Measured) -> Vec<AlertKey> {
    let same = |kinds: &[AlertKind]| {
        let cause = |kind: &AlertKind| AlertKey { kind: *kind, subject: key.subject.clone() };
        kinds.iter().map(cause).collect::<Vec<_>>()
    };
    // The loss of a manager is in the text of the alert about the quorum.
    let quorum = || {
        let is_away = measured.managers.get(&NodeId::new(&key.subject)) == Some(&false);
        is_away.then(|| AlertKey { kind: AlertKind::QuorumAtRisk, subject: String::new() })
    };
    match key.kind {
        AlertKind::TasksMissing => same(&[
            AlertKind::TasksRestart,
            AlertKind::OutOfMemory,
            AlertKind::Unhealthy,
            AlertKind::UpdateFailed,
            AlertKind::WaitsForData,
        ]),
        AlertKind::TasksRestart => same(&[
            AlertKind::OutOfMemory,
            AlertKind::UpdateFailed,
            AlertKind::TasksMissing,
            AlertKind::RunFailed,
        ]),
        AlertKind::Unhealthy => same(&[AlertKind::UpdateFailed, AlertKind::TasksMissing]),
        AlertKind::DiskFull | AlertKind::FewFilesLeft => same(&[AlertKind::DiskPressure]),
        AlertKind::DiskFullSoon => same(&[AlertKind::DiskFull, AlertKind::DiskPressure]),
        AlertKind::DaemonSilent => same(&[AlertKind::ManagerAway]).into_iter().chain(quorum()).collect(),
        AlertKind::ManagerAway => {
            same(&[AlertKind::NodeDown, AlertKind::DaemonSilent]).into_iter().chain(quorum()).collect()
        }
        AlertKind::NodeDown => quorum().into_iter().collect(),
        AlertKind::QuorumAtRisk
        | AlertKind::QuorumLost
        | AlertKind::ControlLoopFailed
        | AlertKind::HeartbeatsLate
        | AlertKind::RaftDiskSlow
        | AlertKind::DiskErrors
        | AlertKind::DuplicateNode
        | AlertKind::DiskPressure
        | AlertKind::MemoryLow
        | AlertKind::ClockDiffers
        | AlertKind::CertificateEnds
        | AlertKind::OutOfMemory
        | AlertKind::UpdateFailed
        | AlertKind::BackupLate
        | AlertKind::RunFailed
        | AlertKind::RunLate
        | AlertKind::RunsSkipped
        | AlertKind::NoBackupTarget
        | AlertKind::AdminCertificateEnds
        | AlertKind::ClusterBackup
        | AlertKind::VolumePool
        | AlertKind::StandbyLate
        | AlertKind::Failover
        | AlertKind::WaitsForData
        | AlertKind::NetworkProblem
        | AlertKind::LogCollector
        | AlertKind::FloatingAddress
        | AlertKind::ServerErrors => Vec::new(),
    }
}
