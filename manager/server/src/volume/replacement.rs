//! Asks the nodes about the old and the new source of a mount, before an update replaces it.

use std::collections::BTreeSet;

use futures::future::join_all;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::Denied;
use swarm_manager_core::control::apply::Command;
use swarm_manager_core::stack::control::{Request, apply};
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume::replacement::{Answers, Place, Replacements, is_possible};
use swarm_proto::v1;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::volume::directory::PathReport;
use tokio::time::timeout;
use tonic::Status;

use super::directory::{ANSWER_WITHIN, reports_of};
use super::stack_data::try_out;
use crate::call::status::denied;
use crate::shared::Shared;

/// Returns the ids of the services that a request lets start empty.
pub(crate) fn exempt(request: &v1::ApplyRequest) -> Vec<String> {
    let id = |change: &v1::ClusterChange| match &change.change {
        Some(v1::cluster_change::Change::UpdateService(update)) if update.start_empty => {
            Some(update.service_id.clone())
        }
        _ => None,
    };
    request.changes.iter().filter_map(id).collect()
}

/// Does the same as [`check`] for the updates of a transaction.
pub(crate) async fn check_all(
    shared: &Shared,
    request: &Request,
    exempt: &[String],
) -> Result<Vec<String>, Status> {
    let view = shared.state.view();
    let updated = |command: &Command| match command {
        Command::UpdateService { id, spec, .. } => is_possible(&view, id, &spec.spec).then_some(*id),
        _ => None,
    };
    let mut updated: Vec<ServiceId> = request.commands.iter().filter_map(updated).collect();
    updated.retain(|id| !exempt.iter().any(|own| own == id.as_str()));
    Box::pin(check(shared, &updated, |draft, context| apply(draft, request, context).map(drop))).await
}

/// Fails if a command would take their data from these services. Returns warnings if that is unknown. The command is tried
/// first, so that no node is asked about a place that the caller may not mount.
pub(crate) async fn check(
    shared: &Shared,
    updated: &[ServiceId],
    command: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<(), Denied>,
) -> Result<Vec<String>, Status> {
    if updated.is_empty() {
        return Ok(Vec::new());
    }
    shared.barrier().await?;
    let replacements = try_out(shared, |draft, context| {
        command(draft, context)?;
        Ok(Replacements::of(draft, updated))
    })?;
    let calls = replacements
        .questions()
        .into_iter()
        .map(|(node, places)| timeout(ANSWER_WITHIN, answers_of(shared, node, places)));
    let answers: Answers = join_all(calls).await.into_iter().flatten().flatten().flatten().collect();
    replacements.judge(&shared.state.view(), &answers).map_err(|e| denied(&e))
}

async fn answers_of(shared: &Shared, node: NodeId, places: BTreeSet<Place>) -> Result<Answers, Status> {
    let (mut answers, mut paths) = (Answers::new(), Vec::new());
    for place in places {
        let Place::Volume { name, .. } = &place else {
            paths.push((place.name().to_owned(), place));
            continue;
        };
        let request = v1::ListOwnVolumesRequest { name: name.clone(), without_sizes: true };
        let volumes = shared.node_api(node).await?.list_own_volumes(request).await?.into_inner().volumes;
        match volumes.into_iter().find(|own| own.name == *name) {
            Some(own) => paths.push((own.path, place)),
            None => drop(answers.insert((node, place), PathReport::default())),
        }
    }
    let reports = reports_of(shared, node, paths.iter().map(|(path, _)| path.clone()).collect()).await?;
    answers.extend(paths.into_iter().filter_map(|(path, place)| Some(((node, place), *reports.get(&path)?))));
    Ok(answers)
}
