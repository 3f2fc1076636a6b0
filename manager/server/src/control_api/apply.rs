//! Applies several changes in one transaction.

use std::sync::Arc;

use swarm_manager_core::control::admission::change_warnings;
use swarm_manager_core::control::apply::{Applied, Command, NamedNetworks, Safeguards};
use swarm_manager_core::control::{admission, network};
use swarm_manager_core::domain::access;
use swarm_manager_core::stack::control::{Request, apply};
use swarm_manager_core::store::View;
use swarm_manager_core::volume::stack_data::{failed, rollback};
use swarm_proto::convert::data_kind;
use swarm_proto::v1;
use swarm_types::data::Content;
use swarm_types::id::SnapshotId;
use tonic::Status;
use v1::cluster_change::Change;

use super::service::check_sender;
use super::stack;
use crate::call::status::malformed;
use crate::domain::certificate::check_own;
use crate::shared::Shared;
use crate::volume::{replacement, stack_data};

pub(super) async fn all(shared: &Shared, request: v1::ApplyRequest) -> Result<v1::ApplyResponse, Status> {
    shared.barrier().await?;
    let is_dry_run = request.dry_run;
    let exempt = replacement::exempt(&request);
    let request = decode(shared, request)?;
    let commands = &request.commands;
    let of_mounts = replacement::check_all(shared, &request, &exempt).await?;
    if is_dry_run {
        return stack_data::try_out(shared, |draft, context| {
            let applied = apply(draft, &request, context)?;
            let access_warnings = access::exposure_warnings(draft);
            Ok(v1::ApplyResponse {
                access_warnings,
                ..answer(applied, draft, commands, [change_warnings(draft), of_mounts.clone()].concat())
            })
        });
    }
    let ((applied, warnings), access_warnings) = Box::pin(stack_data::deploy(shared, &request)).await?;
    tracing::info!(changes = applied.iter().filter(|applied| applied.changed).count(), "changes applied");
    let warnings = [warnings, of_mounts].concat();
    Ok(v1::ApplyResponse { access_warnings, ..answer(applied, &shared.state.view(), commands, warnings) })
}

/// Applies the changes that undo a deploy, and restores the snapshots from before it.
pub(super) async fn roll_back_with_data(
    shared: &Arc<Shared>,
    request: v1::RollBackStackDataRequest,
) -> Result<v1::RollBackStackDataResponse, Status> {
    shared.barrier().await?;
    let v1::RollBackStackDataRequest { stack, revision, changes, dry_run, intent } = request;
    let changes = decode(shared, v1::ApplyRequest { changes, intent, ..v1::ApplyRequest::default() })?;
    let commands = changes.commands.clone();
    let replaced =
        failed::replaced(&shared.state.view(), &stack).unwrap_or_else(|| SnapshotId::new(shared.new_id()));
    let request = rollback::Request { stack, revision, changes, replaced };
    let checked = Box::pin(stack_data::check(shared, &request, dry_run)).await?;
    let mut kept = Vec::new();
    if !dry_run {
        for one in &checked.1 {
            kept.extend(
                Box::pin(crate::volume::standby::choice::keep_last_copy(shared, &one.volume, None)).await?,
            );
        }
    }
    let ((applied, mut warnings), volumes) =
        if dry_run { checked } else { Box::pin(stack_data::roll_back(shared, request)).await? };
    warnings.extend(kept);
    let applied = Some(answer(applied, &shared.state.view(), &commands, warnings));
    Ok(v1::RollBackStackDataResponse { applied, volumes })
}

pub(super) fn decode(shared: &Shared, mut request: v1::ApplyRequest) -> Result<Request, Status> {
    let view = shared.state.view();
    let intent = request.intent.take().map(stack::intent).transpose()?;
    let changes = request.changes.into_iter().map(|change| command(&view, change));
    let mut commands: Vec<Command> = changes.collect::<Result<_, Status>>()?;
    for command in &mut commands {
        let (Command::CreateService(named) | Command::UpdateService { spec: named, .. }) = command else {
            continue;
        };
        if let Some(sent) = request.safeguards.remove(&named.spec.annotations.name) {
            let login_routes =
                sent.login_routes.into_iter().map(|(url, route)| (url, route.into())).collect();
            named.safeguards = Safeguards { is_stack_scoped: sent.stack_scoped, login_routes };
        }
        check_own(shared, &named.spec.certificates)?;
    }
    Ok(Request { commands, intent })
}

pub(super) fn answer(
    applied: Vec<Applied>,
    view: &View,
    commands: &[Command],
    mut warnings: Vec<String>,
) -> v1::ApplyResponse {
    for (command, applied) in commands.iter().zip(&applied) {
        match command {
            Command::CreateService(_) | Command::UpdateService { .. } => {
                let service = view.service(&applied.id.as_str().into());
                warnings.extend(
                    service.into_iter().flat_map(|service| admission::warnings(view, service.newest_spec())),
                );
            }
            Command::CreateNetwork(_) => {
                let made = view.network(&applied.id.as_str().into());
                warnings.extend(made.into_iter().flat_map(|made| network::warnings(view, made)));
            }
            _ => {}
        }
    }
    // The services of a stack mostly cause the same warnings.
    let mut seen = std::collections::BTreeSet::new();
    warnings.retain(|warning| seen.insert(warning.clone()));
    let changes = applied.into_iter().map(|Applied { id, changed, release }| v1::AppliedChange {
        id,
        changed,
        release: release.map_or(0, |release| release.0),
    });
    v1::ApplyResponse { changes: changes.collect(), warnings, access_warnings: Vec::new() }
}

fn command(view: &View, change: v1::ClusterChange) -> Result<Command, Status> {
    let change = change.change.ok_or_else(|| {
        Status::invalid_argument("the change requires a newer version: upgrade the managers")
    })?;
    Ok(match change {
        Change::CreateNetwork(c) => Command::CreateNetwork(spec(c.spec)?),
        Change::CreateVolume(c) => Command::CreateVolume(spec(c.spec)?),
        Change::CreateData(c) => Command::CreateData(data_kind(c.kind).map_err(malformed)?, spec(c.spec)?),
        Change::UpdateData(c) => Command::UpdateData {
            kind: data_kind(c.kind).map_err(malformed)?,
            name: c.reference,
            content: c.content.map(|content| Content::from(content.to_vec())),
            put_labels: c.put_labels,
            remove_labels: c.remove_labels,
        },
        Change::CreateService(c) => {
            swarm_proto::stamps::check_creation(c.spec.as_ref().map_or(0, |spec| spec.sender_level))?;
            Command::CreateService(service(c.spec)?)
        }
        Change::UpdateService(c) => {
            let id = c.service_id.parse().map_err(|_| Status::invalid_argument("service_id: malformed"))?;
            check_sender(view, &id, c.spec.as_ref().filter(|_| !c.rollback))?;
            match c.rollback {
                true => {
                    Command::RollBackService { id, version: c.version, to: super::service::target_of(&c) }
                }
                false => Command::UpdateService { id, version: c.version, spec: service(c.spec)? },
            }
        }
        Change::RemoveService(c) => Command::RemoveService(c.reference),
        Change::RemoveData(c) => Command::RemoveData(data_kind(c.kind).map_err(malformed)?, c.reference),
        Change::RemoveNetwork(c) => Command::RemoveNetwork(c.reference),
    })
}

fn spec<W, T: TryFrom<W, Error = swarm_proto::convert::Malformed>>(spec: Option<W>) -> Result<T, Status> {
    let spec = spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    spec.try_into().map_err(malformed)
}

/// The request has names of networks instead of ids. Names may be longer than ids, so they are removed before the spec
/// is decoded.
pub(crate) fn service(wire: Option<v1::ServiceSpec>) -> Result<NamedNetworks, Status> {
    let mut wire = wire.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    let attachments = wire.task.iter_mut().flat_map(|task| &mut task.networks).enumerate();
    let networks =
        attachments.map(|(n, attachment)| std::mem::replace(&mut attachment.network_id, (n + 1).to_string()));
    let networks = networks.collect();
    Ok(NamedNetworks { safeguards: Safeguards::default(), spec: spec(Some(wire))?, networks })
}
