//! Snapshots of volumes.

use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{DeploySnapshot, SnapshotKind, VolumeSnapshot};

use super::{Malformed, id};
use crate::v1;

impl From<SnapshotKind> for v1::SnapshotKind {
    fn from(kind: SnapshotKind) -> Self {
        match kind {
            SnapshotKind::Requested => v1::SnapshotKind::Requested,
            SnapshotKind::Deploy => v1::SnapshotKind::Deploy,
            SnapshotKind::Replaced => v1::SnapshotKind::Replaced,
            SnapshotKind::Standby => v1::SnapshotKind::Standby,
            SnapshotKind::Base => v1::SnapshotKind::Base,
        }
    }
}

impl From<v1::SnapshotKind> for SnapshotKind {
    fn from(kind: v1::SnapshotKind) -> Self {
        match kind {
            v1::SnapshotKind::Requested => SnapshotKind::Requested,
            v1::SnapshotKind::Deploy => SnapshotKind::Deploy,
            v1::SnapshotKind::Replaced => SnapshotKind::Replaced,
            v1::SnapshotKind::Standby => SnapshotKind::Standby,
            v1::SnapshotKind::Base => SnapshotKind::Base,
        }
    }
}

impl From<&VolumeSnapshot> for v1::VolumeSnapshot {
    fn from(s: &VolumeSnapshot) -> Self {
        v1::VolumeSnapshot {
            id: s.id.to_string(),
            volume: s.volume.clone(),
            kind: v1::SnapshotKind::from(s.kind).into(),
            taken_at_ms: s.taken_at.0,
            kept_until_ms: s.kept_until.0,
            size_bytes: s.size_bytes,
        }
    }
}

impl TryFrom<v1::VolumeSnapshot> for VolumeSnapshot {
    type Error = Malformed;
    fn try_from(s: v1::VolumeSnapshot) -> Result<Self, Malformed> {
        Ok(VolumeSnapshot {
            id: id(&s.id, "id")?,
            kind: s.kind().into(),
            volume: s.volume,
            taken_at: Timestamp(s.taken_at_ms),
            kept_until: Timestamp(s.kept_until_ms),
            size_bytes: s.size_bytes,
        })
    }
}

pub(super) fn deploy_out(s: &DeploySnapshot) -> v1::DeploySnapshot {
    v1::DeploySnapshot {
        id: s.id.to_string(),
        node_id: s.node.to_string(),
        taken_at_ms: s.taken_at.0,
        stack: s.stack.clone(),
        revision: s.revision,
        error: s.error.clone(),
        restoring_id: s.restoring.as_ref().map(ToString::to_string),
    }
}

pub(super) fn deploy_in(s: v1::DeploySnapshot) -> Result<DeploySnapshot, Malformed> {
    Ok(DeploySnapshot {
        id: id(&s.id, "deploy_snapshot.id")?,
        node: id(&s.node_id, "deploy_snapshot.node_id")?,
        taken_at: Timestamp(s.taken_at_ms),
        stack: s.stack,
        revision: s.revision,
        error: s.error,
        restoring: s.restoring_id.map(|text| id(&text, "deploy_snapshot.restoring_id")).transpose()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_come_back_the_same() {
        for kind in ["requested", "deploy", "replaced", "standby", "base"] {
            let snapshot = VolumeSnapshot {
                id: "s".into(),
                volume: "db".into(),
                kind: SnapshotKind::parse(kind).unwrap(),
                taken_at: Timestamp(1),
                kept_until: Timestamp(2),
                size_bytes: 3,
            };
            assert_eq!(VolumeSnapshot::try_from(v1::VolumeSnapshot::from(&snapshot)), Ok(snapshot));
        }
    }
}
