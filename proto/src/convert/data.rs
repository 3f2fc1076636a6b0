//! Secrets, configs and volumes.

use swarm_types::data::{Content, DataKind, DataObject, DataReference, DataSpec};
use swarm_types::id::{NodeId, TaskId};
use swarm_types::meta::Annotations;
use swarm_types::time::Timestamp;
use swarm_types::volume::backup::VolumeBackups;
use swarm_types::volume::{HeldVolume, MoveStep, Purpose, Volume, VolumeCopy, VolumeMove, VolumeSpec};

use super::standby::{failover_in, failover_out, standby_in, standby_out};
use super::volume_snapshot::{deploy_in, deploy_out};
use super::{Malformed, id, nested, required};
use crate::v1;
use crate::v1::volume_move::Step;

impl From<DataKind> for v1::DataKind {
    fn from(kind: DataKind) -> Self {
        match kind {
            DataKind::Secret => v1::DataKind::Secret,
            DataKind::Config => v1::DataKind::Config,
        }
    }
}

impl From<v1::DataKind> for DataKind {
    fn from(kind: v1::DataKind) -> Self {
        match kind {
            v1::DataKind::Secret => DataKind::Secret,
            v1::DataKind::Config => DataKind::Config,
        }
    }
}

/// Returns the kind for the number in a message.
///
/// # Errors
/// There is no kind with this number.
pub fn data_kind(number: i32) -> Result<DataKind, Malformed> {
    v1::DataKind::try_from(number).map(Into::into).map_err(|e| Malformed::new("kind", e))
}

impl From<&DataSpec> for v1::DataSpec {
    fn from(s: &DataSpec) -> Self {
        v1::DataSpec {
            annotations: Some((&s.annotations).into()),
            content: s.content.0.to_vec().into(),
            template: s.is_template,
        }
    }
}

impl TryFrom<v1::DataSpec> for DataSpec {
    type Error = Malformed;
    fn try_from(s: v1::DataSpec) -> Result<Self, Malformed> {
        Ok(DataSpec {
            annotations: required(s.annotations, "annotations")?.into(),
            content: Content(s.content.as_ref().into()),
            is_template: s.template,
        })
    }
}

impl From<&DataObject> for v1::DataObject {
    fn from(d: &DataObject) -> Self {
        v1::DataObject {
            id: d.id.to_string(),
            meta: Some(d.meta.into()),
            kind: v1::DataKind::from(d.kind).into(),
            spec: Some((&d.spec).into()),
            revision: d.revision,
            superseded: d.is_superseded,
        }
    }
}

impl v1::DataObject {
    /// Returns the object for responses: a secret is sent without its content.
    pub fn public(data: &DataObject) -> Self {
        let mut shown = v1::DataObject::from(data);
        if let (DataKind::Secret, Some(spec)) = (data.kind, &mut shown.spec) {
            spec.content = bytes::Bytes::new();
        }
        shown
    }
}

impl TryFrom<v1::DataObject> for DataObject {
    type Error = Malformed;
    fn try_from(d: v1::DataObject) -> Result<Self, Malformed> {
        Ok(DataObject {
            id: id(&d.id, "id")?,
            meta: required(d.meta, "meta")?.into(),
            kind: data_kind(d.kind)?,
            spec: nested(d.spec, "spec")?,
            revision: d.revision,
            is_superseded: d.superseded,
        })
    }
}

impl From<&DataReference> for v1::DataReference {
    fn from(r: &DataReference) -> Self {
        v1::DataReference {
            kind: v1::DataKind::from(r.kind).into(),
            id: r.id.to_string(),
            name: r.name.clone(),
            target: r.target.clone(),
            uid: r.uid,
            gid: r.gid,
            mode: r.mode,
            pinned: r.is_pinned,
        }
    }
}

impl TryFrom<v1::DataReference> for DataReference {
    type Error = Malformed;
    fn try_from(r: v1::DataReference) -> Result<Self, Malformed> {
        Ok(DataReference {
            kind: data_kind(r.kind)?,
            id: id(&r.id, "id")?,
            name: r.name,
            target: r.target,
            uid: r.uid,
            gid: r.gid,
            mode: r.mode,
            is_pinned: r.pinned,
        })
    }
}

impl From<&VolumeSpec> for v1::VolumeSpec {
    fn from(s: &VolumeSpec) -> Self {
        v1::VolumeSpec {
            annotations: Some((&s.annotations).into()),
            driver: s.driver.clone(),
            options: s.options.clone(),
            backup: s.backup.as_ref().map(Into::into),
            snapshots: s.snapshots,
            standby: s.standby,
        }
    }
}

impl TryFrom<v1::VolumeSpec> for VolumeSpec {
    type Error = Malformed;
    fn try_from(s: v1::VolumeSpec) -> Result<Self, Malformed> {
        Ok(VolumeSpec {
            annotations: required(s.annotations, "annotations")?.into(),
            driver: s.driver,
            options: s.options,
            backup: s.backup.map(TryInto::try_into).transpose()?,
            snapshots: s.snapshots,
            standby: s.standby,
        })
    }
}

impl From<&HeldVolume> for v1::HeldVolume {
    fn from(held: &HeldVolume) -> Self {
        v1::HeldVolume {
            name: held.annotations.name.clone(),
            labels: held.annotations.labels.clone(),
            task_id: held.task.to_string(),
            written_at_ms: held.written_at.0,
            has_options: held.has_options,
        }
    }
}

impl From<v1::HeldVolume> for HeldVolume {
    fn from(held: v1::HeldVolume) -> Self {
        HeldVolume {
            annotations: Annotations { name: held.name, labels: held.labels },
            task: held.task_id.parse().unwrap_or_default(),
            written_at: Timestamp(held.written_at_ms),
            has_options: held.has_options,
        }
    }
}

impl From<&Volume> for v1::Volume {
    fn from(v: &Volume) -> Self {
        v1::Volume {
            id: v.id.to_string(),
            meta: Some(v.meta.into()),
            spec: Some((&v.spec).into()),
            nodes: v.nodes.iter().map(ToString::to_string).collect(),
            generation: v.generation,
            copies: v.copies.iter().map(copy_message).collect(),
            emptied_at_ms: v.emptied_at.0,
            left_at_ms: v.left_at.0,
            moving: v.moving.map(|ways| v1::VolumeMove {
                from_node_id: ways.from.to_string(),
                to_node_id: ways.to.to_string(),
                began_at_ms: ways.began_at.0,
                step: step_message(ways.step).into(),
                step_at_ms: ways.step_at.0,
                purpose: purpose_message(ways.purpose).into(),
            }),
            backups: (v.backups != VolumeBackups::default()).then(|| (&v.backups).into()),
            standby: v.standby.as_deref().map(standby_out),
            failovers: v.failovers.iter().map(failover_out).collect(),
            deploy_snapshot: v.deploy_snapshot.as_deref().map(deploy_out),
            restore_error: v.restore_error.clone(),
        }
    }
}

fn copy_message((node, copy): (&NodeId, &VolumeCopy)) -> v1::VolumeCopy {
    v1::VolumeCopy {
        node_id: node.to_string(),
        task_id: copy.task.to_string(),
        started_at_ms: copy.started_at.0,
        ended_at_ms: copy.ended_at.0,
    }
}

fn read_copy(copy: &v1::VolumeCopy) -> Result<(NodeId, VolumeCopy), Malformed> {
    let read = VolumeCopy {
        // Empty if a user chose the copy.
        task: if copy.task_id.is_empty() { TaskId::default() } else { id(&copy.task_id, "task_id")? },
        started_at: Timestamp(copy.started_at_ms),
        ended_at: Timestamp(copy.ended_at_ms),
    };
    Ok((id(&copy.node_id, "node_id")?, read))
}

fn read_move(ways: &v1::VolumeMove) -> Result<VolumeMove, Malformed> {
    Ok(VolumeMove {
        from: id(&ways.from_node_id, "from_node_id")?,
        to: id(&ways.to_node_id, "to_node_id")?,
        began_at: Timestamp(ways.began_at_ms),
        step: match ways.step() {
            Step::Stopped => MoveStep::Stopped,
            Step::Copying => MoveStep::Copying,
            Step::Starting => MoveStep::Starting,
            Step::Returning => MoveStep::Returning,
        },
        step_at: Timestamp(ways.step_at_ms),
        purpose: match ways.purpose() {
            v1::volume_move::Purpose::Move => Purpose::Move,
            v1::volume_move::Purpose::Restore => Purpose::Restore,
            v1::volume_move::Purpose::Save => Purpose::Save,
        },
    })
}

fn purpose_message(purpose: Purpose) -> v1::volume_move::Purpose {
    match purpose {
        Purpose::Move => v1::volume_move::Purpose::Move,
        Purpose::Restore => v1::volume_move::Purpose::Restore,
        Purpose::Save => v1::volume_move::Purpose::Save,
    }
}

fn step_message(step: MoveStep) -> Step {
    match step {
        MoveStep::Stopped => Step::Stopped,
        MoveStep::Copying => Step::Copying,
        MoveStep::Starting => Step::Starting,
        MoveStep::Returning => Step::Returning,
    }
}

impl TryFrom<v1::Volume> for Volume {
    type Error = Malformed;
    fn try_from(v: v1::Volume) -> Result<Self, Malformed> {
        Ok(Volume {
            id: id(&v.id, "id")?,
            meta: required(v.meta, "meta")?.into(),
            spec: nested(v.spec, "spec")?,
            nodes: v.nodes.iter().map(|node| id::<NodeId>(node, "nodes")).collect::<Result<_, _>>()?,
            generation: v.generation,
            copies: v.copies.iter().map(read_copy).collect::<Result<_, _>>()?,
            emptied_at: Timestamp(v.emptied_at_ms),
            left_at: Timestamp(v.left_at_ms),
            moving: v.moving.as_ref().map(read_move).transpose()?,
            backups: v.backups.unwrap_or_default().into(),
            standby: v.standby.map(standby_in).transpose()?.map(Box::new),
            failovers: v.failovers.into_iter().map(failover_in).collect::<Result<_, _>>()?,
            deploy_snapshot: v.deploy_snapshot.map(deploy_in).transpose()?.map(Box::new),
            restore_error: v.restore_error,
        })
    }
}
