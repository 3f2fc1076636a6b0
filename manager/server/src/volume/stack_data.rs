//! Data of stacks: takes the snapshots before a deploy, and restores them in a rollback, as `core::volume::stack_data`
//! decides.
//!
//! A rollback is in the store, so the next leader completes it ([`resume`]).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::Denied;
use swarm_manager_core::control::admission::change_warnings;
use swarm_manager_core::control::apply::Applied;
use swarm_manager_core::domain::access;
use swarm_manager_core::stack::control::{Request as Changes, apply};
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume::snapshot::source;
use swarm_manager_core::volume::stack_data::rollback::{self, Request, Rollback, Target};
use swarm_manager_core::volume::stack_data::{self, Deploy};
use swarm_proto::v1;
use swarm_types::id::{IdSource, NodeId, SnapshotId};
use swarm_types::volume::snapshot::{DeploySnapshot, SnapshotKind};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::call::status::denied;
use crate::call::user_rights::{self, check_changes};
use crate::shared::Shared;
use crate::volume::moving::AGAIN;
use crate::volume::snapshot::{discard, list_on, on_node, restore_on, take};

/// Time for which a deploy that has requested no snapshots waits for a node that hangs.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// Time for tasks to stop.
const STOPS_WITHIN: Duration = Duration::from_secs(300);
/// Time between two checks of whether they have.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Results of commands, and warnings.
pub(crate) type Outcome = (Vec<Applied>, Vec<String>);
/// Snapshots from before a deploy, by the name of the volume.
type Snapshots = BTreeMap<String, DeploySnapshot>;

/// Decides on the newest view, and writes nothing.
pub(crate) fn try_out<T>(
    shared: &Shared,
    decide: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
) -> Result<T, Status> {
    let mut draft = user_rights::draft(&shared.state, shared.now());
    let mut ids = IdSource::new(shared.new_seed());
    let mut context = Context { now: draft.now(), ids: &mut ids };
    let answer = decide(&mut draft, &mut context).map_err(|e| denied(&e))?;
    check_changes(&mut draft)?;
    Ok(answer)
}

/// Applies commands. If they deploy a stack that has data, its volumes get snapshots first. Also returns those of the
/// warnings that are about access.
pub(crate) async fn deploy(shared: &Shared, changes: &Changes) -> Result<(Outcome, Vec<String>), Status> {
    let (mut all, mut warnings): (Vec<(Deploy, Snapshots)>, Vec<String>) = (Vec::new(), Vec::new());
    for one in deploys(shared, changes)? {
        if !may_record(shared, &one)? {
            let stack = &one.stack;
            if stack_data::is_requested(&shared.state.view(), &one) {
                warnings.push(format!(
                    "stack {stack} gets no snapshots: you lack permission for one of its volumes"
                ));
            }
            continue;
        }
        let taken = Box::pin(take_before(shared, &one)).await;
        warnings.extend(stack_data::warnings(&shared.state.view(), &one, &taken));
        all.push((one, taken));
    }
    let written = shared
        .write(|draft, context| {
            let (applied, mut outdated) = (apply(draft, changes, context)?, Vec::new());
            for (one, taken) in &all {
                outdated.extend(stack_data::record(draft, one, taken)?);
            }
            Ok((applied, change_warnings(draft), access::exposure_warnings(draft), outdated))
        })
        .await;
    let (outcome, unused) = match written {
        Ok((applied, changed, opened, outdated)) => {
            (Ok(((applied, [changed, warnings].concat()), opened)), outdated)
        }
        // The deploy may be in the log.
        Err(e) if matches!(e.code(), Code::DeadlineExceeded | Code::Unavailable) => return Err(e),
        Err(e) => (Err(e), all.into_iter().flat_map(|(_, taken)| taken).collect()),
    };
    let unused: Vec<_> = unused
        .into_iter()
        .filter(|(_, one)| one.error.is_empty())
        .map(|(name, one)| (one.node, name, one.id))
        .collect();
    discard(shared, &unused).await;
    outcome
}

fn deploys(shared: &Shared, changes: &Changes) -> Result<Vec<Deploy>, Status> {
    if !stack_data::may_concern_data(&shared.state.view(), &changes.commands) {
        return Ok(Vec::new());
    }
    try_out(shared, |draft, context| {
        apply(draft, changes, context)?;
        Ok(stack_data::deploys(draft))
    })
}

/// True if the caller may change all volumes of a deploy: an admin may have given the stack one of another.
fn may_record(shared: &Shared, deploy: &Deploy) -> Result<bool, Status> {
    let names = deploy.volumes.iter().map(|volume| volume.spec.annotations.name.clone());
    let taken: Snapshots = names.map(|name| (name, DeploySnapshot::default())).collect();
    match try_out(shared, |draft, _| stack_data::record(draft, deploy, &taken)) {
        Ok(_) => Ok(true),
        Err(e) if e.code() == Code::PermissionDenied => Ok(false),
        Err(e) => Err(e),
    }
}

async fn take_before(shared: &Shared, deploy: &Deploy) -> Snapshots {
    let mut by_node: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    let mut errors = BTreeMap::new();
    for volume in &deploy.volumes {
        let name = volume.spec.annotations.name.clone();
        match source(&shared.state.view(), volume) {
            Ok(node) => by_node.entry(node).or_default().push(name),
            Err(why) => {
                errors.insert(name, why);
            }
        }
    }
    let is_requested = stack_data::is_requested(&shared.state.view(), deploy);
    if !is_requested {
        let calls: Vec<_> = by_node.iter().map(|(node, names)| probe(shared, *node, names)).collect();
        let answers = join_all(calls).await;
        for (node, why) in answers.into_iter().flatten() {
            errors.extend(by_node.remove(&node).into_iter().flatten().map(|name| (name, why.clone())));
        }
    }
    let taken = take(shared, &by_node, SnapshotKind::Deploy, Duration::ZERO).await;
    errors.extend(taken.refused);
    let mut snapshots = Snapshots::new();
    for volume in &deploy.volumes {
        let name = volume.spec.annotations.name.clone();
        let snapshot = DeploySnapshot {
            id: taken.id,
            node: volume.newest().map(|(node, _)| node).unwrap_or_default(),
            taken_at: taken.taken_at,
            stack: deploy.stack.clone(),
            revision: deploy.revision,
            error: errors.remove(&name).unwrap_or_default(),
            restoring: None,
        };
        snapshots.insert(name, snapshot);
    }
    snapshots
}

/// Returns the node and the reason if it does not answer at once.
async fn probe(shared: &Shared, node: NodeId, volumes: &[String]) -> Option<(NodeId, String)> {
    let call = Box::pin(list_on(shared, node, volumes.first()?, None));
    let late = |_| Err(on_node(shared, node, &Status::deadline_exceeded("it did not respond immediately")));
    timeout(ANSWERS_WITHIN, call).await.unwrap_or_else(late).err().map(|why| (node, why))
}

fn begin(draft: &mut Draft, request: &Request, context: &mut Context<'_>) -> Result<Outcome, Denied> {
    let (applied, mut warnings) = rollback::begin(draft, request, context)?;
    warnings.extend(change_warnings(draft));
    Ok((applied, warnings))
}

/// Checks a rollback, also that the nodes still have the snapshots. Changes nothing.
pub(crate) async fn check(
    shared: &Shared,
    request: &Request,
    counts_changes: bool,
) -> Result<(Outcome, Vec<v1::RolledBackVolume>), Status> {
    let (outcome, open) =
        try_out(shared, |draft, context| Ok((begin(draft, request, context)?, rollback::open(draft))))?;
    let targets: Vec<Target> =
        open.into_iter().filter(|one| one.replaced == request.replaced).flat_map(|one| one.targets).collect();
    let calls: Vec<_> = targets.iter().map(|target| changed_bytes(shared, target, counts_changes)).collect();
    let answers = join_all(calls).await;
    let mut volumes = Vec::new();
    for (target, answer) in targets.iter().zip(answers) {
        let changed_bytes = answer.map_err(|why| {
            Status::failed_precondition(format!(
                "roll back the data of stack {}: volume {}: {why}. Nothing was changed",
                request.stack, target.name
            ))
        })?;
        volumes.push(v1::RolledBackVolume { changed_bytes, ..message(shared, target) });
    }
    Ok((outcome, volumes))
}

/// Returns the bytes that were written since a snapshot; 0 unless `counts_changes`.
async fn changed_bytes(shared: &Shared, target: &Target, counts_changes: bool) -> Result<u64, String> {
    let DeploySnapshot { id, node, .. } = target.snapshot;
    let (snapshots, _) = list_on(shared, node, &target.name, None).await?;
    if snapshots.iter().all(|snapshot| snapshot.id != id) {
        return Err("its snapshot has expired, or was removed by a user or for lack of space".into());
    }
    if !counts_changes {
        return Ok(0);
    }
    Ok(list_on(shared, node, &target.name, Some(id)).await?.1)
}

fn message(shared: &Shared, target: &Target) -> v1::RolledBackVolume {
    v1::RolledBackVolume {
        volume: target.name.clone(),
        node: shared.state.view().node_name(&target.snapshot.node),
        taken_at_ms: target.snapshot.taken_at.0,
        ..Default::default()
    }
}

/// Carries out a rollback. Not owned by the caller's connection: the tasks that it stops must start again.
pub(crate) async fn roll_back(
    shared: &Arc<Shared>,
    request: Request,
) -> Result<(Outcome, Vec<v1::RolledBackVolume>), Status> {
    let (over, replaced) = (shared.leader.over(), request.replaced);
    let (writer, shared) = (Arc::clone(shared), Arc::clone(shared));
    let write = Box::pin(crate::call::author::inherit(user_rights::inherit(async move {
        writer.write(|draft, context| begin(draft, &request, context)).await
    })));
    let (sender, receiver) = oneshot::channel();
    let work = Box::pin(async move {
        let written = write.await;
        if written.is_err() {
            // A write whose result is unknown may be in the log. If this fails, the next leader continues.
            let _unknown = shared.barrier().await;
        }
        let begun = rollback::open(&shared.state.view()).into_iter().find(|one| one.replaced == replaced);
        let volumes = match begun {
            Some(begun) => run(&shared, begun).await,
            None => Vec::new(),
        };
        // The caller may have disconnected.
        let _gone = sender.send(written.map(|outcome| (outcome, volumes)));
    });
    #[allow(clippy::disallowed_methods)]
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = over => {}
            () = work => {}
        }
    });
    // Not `unavailable`, on which clients repeat the call.
    let changed = "the leader has changed: the next one completes the rollback if it has begun, see `swarmctl stack ps`";
    receiver.await.unwrap_or_else(|_| Err(Status::failed_precondition(changed)))
}

/// Completes the rollbacks of a former leader. Dropped when this manager no longer leads.
pub(crate) fn resume(shared: Arc<Shared>) -> impl Future<Output = ()> {
    // Read at once: later ones are carried out by the calls that begin them.
    let open = rollback::open(&shared.state.view());
    async move {
        let rollbacks: Vec<_> = open.into_iter().map(|one| run(&shared, one)).collect();
        join_all(rollbacks).await;
    }
}

async fn run(shared: &Shared, begun: Rollback) -> Vec<v1::RolledBackVolume> {
    let stopping = rollback::stopping(&shared.state.view(), &begun.stack);
    let until = Instant::now() + STOPS_WITHIN;
    let has_stopped = loop {
        let has_stopped = rollback::has_stopped(&shared.state.view(), &begun, &stopping);
        if has_stopped || Instant::now() >= until {
            break has_stopped;
        }
        sleep(CHECK_EVERY).await;
    };
    let calls: Vec<_> =
        begun.targets.iter().map(|target| restore(shared, target, begun.replaced, has_stopped)).collect();
    let mut volumes = join_all(calls).await;
    let errors: BTreeMap<String, String> = volumes
        .iter()
        .filter(|one| !one.error.is_empty())
        .map(|one| (one.volume.clone(), one.error.clone()))
        .collect();
    if !errors.is_empty() {
        // Users are told to keep the current data, which is not with the snapshot if the volume has moved since.
        for (volume, target) in volumes.iter_mut().zip(&begun.targets) {
            volume.node = shared.state.view().node_name(&target.restore.moving.from);
        }
    }
    // The tasks depend on it.
    while let Err(e) = shared.write(|draft, _| rollback::finish(draft, &begun, &errors)).await {
        tracing::info!(error = e.message(), "tasks cannot start again after a rollback yet, will retry");
        sleep(AGAIN).await;
    }
    for one in &volumes {
        if one.error.is_empty() {
            tracing::info!(stack.name = begun.stack, volume.name = one.volume, "volume rolled back");
        } else {
            tracing::warn!(
                stack.name = begun.stack,
                volume.name = one.volume,
                error = one.error,
                "volume not rolled back"
            );
        }
    }
    volumes
}

async fn restore(
    shared: &Shared,
    target: &Target,
    replaced: SnapshotId,
    has_stopped: bool,
) -> v1::RolledBackVolume {
    let (name, DeploySnapshot { id, node, .. }) = (&target.name, &target.snapshot);
    let labels =
        shared.state.view().volume(&target.restore.id).map(|volume| volume.spec.annotations.labels.clone());
    let request = v1::RestoreOwnSnapshotRequest {
        volume: name.clone(),
        snapshot_id: id.to_string(),
        name: name.clone(),
        labels: labels.unwrap_or_default(),
        generation: target.restore.generation,
        replaced_id: replaced.to_string(),
        replaced_at_ms: shared.now().0,
    };
    let restored = match has_stopped {
        true => restore_on(shared, *node, request).await.map_err(|e| on_node(shared, *node, &e)),
        false => Err(format!("the tasks of the stack did not stop within {} s", STOPS_WITHIN.as_secs())),
    };
    let mut volume = message(shared, target);
    let newest = shared.state.view().volume(&target.restore.id).and_then(|volume| Some(volume.newest()?.0));
    match restored {
        // This node had an older copy: its snapshot does not undo the rollback.
        Ok(_) if newest.is_some_and(|newest| newest != *node) => {}
        Ok(answer) => volume.replaced_snapshot_id = answer.replaced.map(|one| one.id).unwrap_or_default(),
        Err(why) => volume.error = why,
    }
    volume
}
