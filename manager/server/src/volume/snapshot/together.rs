//! Takes snapshots on several nodes at one time: no node thaws its containers before all have frozen theirs.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::volume::snapshot::check_node;
use swarm_proto::v1;
use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{WALK, connect, on_node, within};
use crate::shared::Shared;

/// Time for a node to clone the files before a deploy, and to sync them: the deploy waits meanwhile.
const BEFORE_DEPLOY: Duration = Duration::from_secs(20);
/// Time for a node to freeze its containers. Those of the other nodes stand still meanwhile.
const FREEZE: Duration = Duration::from_secs(3);

/// Result of [`take`]. Each volume is in `snapshots` or in `refused`.
pub(crate) struct Taken {
    pub(crate) id: SnapshotId,
    pub(crate) taken_at: Timestamp,
    pub(crate) snapshots: Vec<(NodeId, VolumeSnapshot)>,
    /// Volumes without a snapshot, each with the reason for users.
    pub(crate) refused: BTreeMap<String, String>,
    /// Longest time for which containers were frozen.
    pub(crate) frozen: Duration,
}

/// An open call to a node. The node thaws its containers when `requests` is dropped.
struct Call {
    requests: mpsc::Sender<v1::TakeOwnSnapshotsRequest>,
    answers: Streaming<v1::TakeOwnSnapshotsResponse>,
}

/// Takes snapshots of the volumes of each node. `keep` zero: by the kind. A node that fails or is too old puts its volumes
/// into `refused`.
pub(crate) async fn take(
    shared: &Shared,
    volumes: &BTreeMap<NodeId, Vec<String>>,
    kind: SnapshotKind,
    keep: Duration,
) -> Taken {
    let (id, taken_at) = (SnapshotId::new(shared.new_id()), shared.now());
    let limit = if kind == SnapshotKind::Deploy { BEFORE_DEPLOY } else { WALK };
    let mut calls = Vec::new();
    for (node, names) in volumes {
        let request = v1::TakeOwnSnapshotsRequest {
            volumes: names.clone(),
            snapshot_id: id.to_string(),
            kind: v1::SnapshotKind::from(kind).into(),
            taken_at_ms: taken_at.0,
            keep_ms: u64::try_from(keep.as_millis()).unwrap_or(u64::MAX),
        };
        calls.push(within(shared, *node, limit, Box::pin(prepare(shared, *node, request))));
    }
    let prepared = join_all(calls).await;
    let calls: Vec<_> = volumes
        .keys()
        .zip(prepared)
        .map(|(node, call)| within(shared, *node, FREEZE, freeze(call)))
        .collect();
    let frozen = join_all(calls).await;
    let calls: Vec<_> =
        volumes.keys().zip(frozen).map(|(node, call)| within(shared, *node, limit, finish(call))).collect();
    let answers = join_all(calls).await;
    let mut taken =
        Taken { id, taken_at, snapshots: Vec::new(), refused: BTreeMap::new(), frozen: Duration::ZERO };
    for ((node, names), answer) in volumes.iter().zip(answers) {
        let reason = |e: Status| {
            check_node(&shared.state.view(), node).err().unwrap_or_else(|| on_node(shared, *node, &e))
        };
        taken.add(*node, names, answer.map_err(reason));
    }
    taken
}

async fn next(
    answers: &mut Streaming<v1::TakeOwnSnapshotsResponse>,
) -> Result<v1::TakeOwnSnapshotsResponse, Status> {
    answers.message().await?.ok_or_else(|| Status::unavailable("it closed the connection"))
}

async fn prepare(
    shared: &Shared,
    node: NodeId,
    request: v1::TakeOwnSnapshotsRequest,
) -> Result<Box<Call>, Status> {
    check_node(&shared.state.view(), &node).map_err(Status::failed_precondition)?;
    let (requests, receiver) = mpsc::channel(1);
    // The receiver exists, and has room.
    let _sent = requests.try_send(request);
    let mut client = connect(shared, node).await?;
    let answers = client.take_own_snapshots(ReceiverStream::new(receiver)).await?.into_inner();
    let mut call = Box::new(Call { requests, answers });
    next(&mut call.answers).await?;
    Ok(call)
}

async fn freeze(call: Result<Box<Call>, Status>) -> Result<Box<Call>, Status> {
    let mut call = call?;
    // If this fails, the next message is the reason.
    let _gone = call.requests.send(v1::TakeOwnSnapshotsRequest::default()).await;
    next(&mut call.answers).await?;
    Ok(call)
}

async fn finish(call: Result<Box<Call>, Status>) -> Result<v1::TakeOwnSnapshotsResponse, Status> {
    let Call { requests, mut answers } = *call?;
    drop(requests);
    next(&mut answers).await
}

impl Taken {
    /// Adds the last answer of a node that was to take snapshots of the volumes `names`.
    fn add(&mut self, node: NodeId, names: &[String], answer: Result<v1::TakeOwnSnapshotsResponse, String>) {
        let (answer, failure) = match answer {
            Ok(answer) => (answer, "its node did not take one".to_owned()),
            Err(why) => (v1::TakeOwnSnapshotsResponse::default(), why),
        };
        self.frozen = self.frozen.max(Duration::from_millis(answer.frozen_ms));
        for name in names {
            let found = answer.snapshots.iter().find(|snapshot| snapshot.volume == *name).cloned();
            match found.and_then(|snapshot| VolumeSnapshot::try_from(snapshot).ok()) {
                Some(snapshot) => self.snapshots.push((node, snapshot)),
                None => {
                    self.refused.insert(name.clone(), answer.refused.get(name).unwrap_or(&failure).clone());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_volume_has_a_snapshot_or_a_reason() {
        let (id, taken_at, frozen) = (SnapshotId::new("s"), Timestamp(1), Duration::ZERO);
        let mut taken = Taken { id, taken_at, snapshots: Vec::new(), refused: BTreeMap::new(), frozen };
        let snapshot = VolumeSnapshot { id, volume: "a".into(), ..VolumeSnapshot::default() };
        let refused = BTreeMap::from([("b".to_owned(), "no reflinks".to_owned())]);
        let answer =
            v1::TakeOwnSnapshotsResponse { snapshots: vec![(&snapshot).into()], refused, frozen_ms: 7 };
        taken.add("w1".into(), &["a".into(), "b".into(), "c".into()], Ok(answer));
        taken.add("w2".into(), &["d".into()], Err("down".into()));
        assert_eq!(taken.snapshots, [(NodeId::new("w1"), snapshot)]);
        let reasons: Vec<String> = taken.refused.iter().map(|(name, why)| format!("{name}: {why}")).collect();
        assert_eq!(reasons, ["b: no reflinks", "c: its node did not take one", "d: down"]);
        assert_eq!(taken.frozen, Duration::from_millis(7));
    }
}
