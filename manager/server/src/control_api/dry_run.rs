//! Dry runs: applies commands to a copy of the state, and returns what the control loops do there.
//!
//! The loops run on a thread of their own, for one dry run at a time, and share only an immutable view with the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_manager_core::context::Context;
use swarm_manager_core::control::admission::change_warnings;
use swarm_manager_core::control::{self, Denied, resolve};
use swarm_manager_core::dry_run::{DryRun, Step, upgrade_node};
use swarm_manager_core::node::promotion::Member;
use swarm_manager_core::service::rebalance;
use swarm_manager_core::stack::control::{Request as Changes, apply};
use swarm_manager_core::store::Draft;
use swarm_manager_core::volume::left::{effects, take_along};
use swarm_manager_core::{job, volume};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeSpec, Role};
use swarm_types::rights::Rights;
use swarm_types::service::Service;
use tokio::sync::oneshot;
use tonic::{Request, Status};
use v1::dry_run_command::Command as Wire;

use crate::call::status::{denied, malformed};
use crate::call::user_rights;
use crate::node;
use crate::shared::Shared;
use crate::volume::backup::{CheckedRestore, check_restore};
use crate::volume::replacement;

/// Time after which a dry run returns the steps so far.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// A command, after the checks that need more than the store.
enum Command {
    Apply(Changes),
    UpdateNode { id: NodeId, version: u64, spec: Box<NodeSpec>, members: Vec<Member> },
    RemoveNode(v1::RemoveNodeRequest),
    MoveVolume(v1::MoveVolumeRequest),
    RestoreVolume(Vec<CheckedRestore>),
    UpgradeNode(String),
    RunService(String),
    Rebalance(Vec<String>),
}

pub(super) async fn run(
    shared: &Arc<Shared>,
    request: Request<v1::DryRunRequest>,
) -> Result<v1::DryRunResponse, Status> {
    check_rights(&request)?;
    let request = request.into_inner();
    shared.barrier().await?;
    let (mut commands, mut of_mounts) = (Vec::new(), Vec::new());
    for command in request.commands {
        let exempt = match &command.command {
            Some(Wire::Apply(request)) => replacement::exempt(request),
            _ => Vec::new(),
        };
        let command = Box::pin(check(shared, command)).await?;
        // Later commands may depend on earlier ones, which the check does not run.
        if let Command::Apply(changes) = &command
            && commands.is_empty()
        {
            of_mounts = replacement::check_all(shared, changes, &exempt).await?;
        }
        commands.push(command);
    }
    let (view, now, seed) = (shared.state.view(), shared.now(), shared.new_seed());
    let caller = Caller {
        stacks: user_rights::stacks(),
        confinement: user_rights::confinement(),
        is_web_login: crate::call::author::is_web_login(),
        with_changes: request.with_changes,
    };
    let work = move |may_continue: &dyn Fn() -> bool| {
        simulate(DryRun::new(view, now, seed), commands, &caller, may_continue)
    };
    let mut response = on_thread(shared, work).await??;
    response.warnings.extend(of_mounts);
    Ok(response)
}

/// Runs `work` once no other dry run does. Its argument returns false after the time limit, or if the caller has disconnected.
pub(super) async fn on_thread<T: Send + 'static>(
    shared: &Shared,
    work: impl FnOnce(&dyn Fn() -> bool) -> T + Send + 'static,
) -> Result<T, Status> {
    let permit = Arc::clone(&shared.dry_runs).acquire_owned().await;
    let permit = permit.map_err(|_| Status::unavailable("this manager is stopping"))?;
    let (sender, receiver) = oneshot::channel();
    drop(tokio::task::spawn_blocking(move || {
        let until = Instant::now() + TIME_LIMIT;
        let result = work(&|| !sender.is_closed() && Instant::now() < until);
        drop(permit);
        // The caller may have disconnected.
        let _gone = sender.send(result);
    }));
    receiver
        .await
        .map_err(|_| Status::internal("dry run: a control loop has failed on the copy of the state"))
}

/// What a dry run needs to know of its call.
struct Caller {
    /// Rights of a user who is limited to stacks.
    stacks: Option<Rights>,
    /// Rights of a user whose changes are checked.
    confinement: Option<Rights>,
    is_web_login: bool,
    with_changes: bool,
}

impl Caller {
    fn sees(&self, service: &Service) -> bool {
        self.stacks.as_ref().is_none_or(|rights| rights.owns(&service.spec.annotations.labels))
    }

    /// Makes the changes of a command under the same restrictions as the real call.
    fn write(
        &self,
        draft: &mut Draft,
        context: &mut Context<'_>,
        command: Command,
    ) -> Result<Vec<String>, Denied> {
        let Some(rights) = &self.confinement else { return write(draft, context, command) };
        if self.stacks.is_some() {
            draft.set_by_stack_user();
        }
        let warnings = write(draft, context, command)?;
        user_rights::confine(draft, rights).map(|()| warnings).map_err(Denied::Precondition)
    }

    /// Returns the specs that differ after a command.
    fn changes(&self, draft: &Draft) -> Vec<v1::ServiceChange> {
        let before = draft.base();
        let removed = before.services().filter(|old| draft.service(&old.id).is_none());
        let change = |service: &Arc<Service>| {
            let [old, new] = [before.service(&service.id), draft.service(&service.id)]
                .map(|one| one.map(|one| one.newest_spec()));
            (old != new)
                .then(|| v1::ServiceChange { before: old.map(Into::into), after: new.map(Into::into) })
        };
        let shown = draft.services().chain(removed).filter(|service| self.with_changes && self.sees(service));
        shown.filter_map(change).collect()
    }
}

/// Checks that the caller may make the real call of each command.
fn check_rights(request: &Request<v1::DryRunRequest>) -> Result<(), Status> {
    for command in request.get_ref().commands.iter().filter_map(|one| one.command.as_ref()) {
        let path = match command {
            Wire::Apply(_) => "/swarm.v1.Control/Apply",
            Wire::UpdateNode(_) | Wire::UpgradeNode(_) => "/swarm.v1.Control/UpdateNode",
            Wire::RemoveNode(_) => "/swarm.v1.Control/RemoveNode",
            Wire::MoveVolume(_) => "/swarm.v1.Control/MoveVolume",
            Wire::RestoreVolume(_) => "/swarm.v1.Control/RestoreVolume",
            Wire::RunService(_) => "/swarm.v1.Control/RunService",
            Wire::RebalanceServices(_) => "/swarm.v1.Control/RebalanceServices",
        };
        user_rights::check_path(request.extensions(), path)?;
    }
    Ok(())
}

fn simulate(
    mut run: DryRun,
    commands: Vec<Command>,
    caller: &Caller,
    may_continue: &dyn Fn() -> bool,
) -> Result<v1::DryRunResponse, Status> {
    let mut response = v1::DryRunResponse::default();
    let (mut visible, mut follows_move) = (BTreeSet::new(), false);
    for command in commands {
        // The call of a move returns only when the move has ended.
        if std::mem::replace(&mut follows_move, matches!(command, Command::MoveVolume(_))) {
            run.settle(may_continue);
        }
        if !may_continue() || !run.is_within_limits() {
            return Err(Status::resource_exhausted("the dry run is too large: try it with fewer objects"));
        }
        if let Command::RestoreVolume(restores) = &command {
            for restore in restores {
                response.notes.push(format!("Volume {} would get {}.", restore.name, restore.describe()));
                response.warnings.extend(restore.warnings.iter().cloned());
            }
        }
        let warnings = run.write(|draft, context| {
            let warnings = caller.write(draft, context, command)?;
            if caller.is_web_login {
                swarm_manager_core::web::harm::check(draft)?;
            }
            response.changes.extend(caller.changes(draft));
            let own = draft.services().chain(draft.base().services()).filter(|service| caller.sees(service));
            visible.extend(own.map(|service| service.spec.annotations.name.clone()));
            Ok(warnings)
        });
        response.warnings.extend(warnings.map_err(|e| denied(&e))?);
    }
    let forecast = run.finish(may_continue);
    // The steps include the changes of other services that are in progress.
    let sees = |service: &str| caller.stacks.is_none() || visible.contains(service);
    let is_visible = |step: &Step| sees(step.object.strip_suffix(".pre-deploy").unwrap_or(&step.object));
    let outages = forecast.outages.into_iter().filter(|outage| sees(&outage.service));
    response.warnings.extend(outages.map(|outage| outage.text));
    response.steps = forecast.steps.into_iter().filter(is_visible).map(message).collect();
    response.is_complete = forecast.is_complete;
    Ok(response)
}

fn message(step: Step) -> v1::DryRunStep {
    let name = step.name();
    let Step { number, action, node, image, reason, .. } = step;
    v1::DryRunStep { number, action: action.as_str().to_owned(), name, node, image, reason }
}

async fn check(shared: &Arc<Shared>, command: v1::DryRunCommand) -> Result<Command, Status> {
    let later = || Status::invalid_argument("the command requires a newer version: upgrade the managers");
    Ok(match command.command.ok_or_else(later)? {
        Wire::Apply(request) => Command::Apply(super::apply::decode(shared, request)?),
        Wire::UpdateNode(request) => {
            let id: NodeId =
                request.node_id.parse().map_err(|_| Status::invalid_argument("node_id: malformed"))?;
            let spec = request.spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
            let spec: NodeSpec = spec.try_into().map_err(malformed)?;
            let is_demoted = spec.role == Role::Worker
                && shared.state.view().node(&id).is_some_and(|node| node.spec.role == Role::Manager);
            let members = if is_demoted {
                node::promotion::members_after_contact(shared).await
            } else {
                node::promotion::members(shared)
            };
            Command::UpdateNode { id, version: request.version, spec: Box::new(spec), members }
        }
        Wire::RemoveNode(request) => Command::RemoveNode(request),
        Wire::MoveVolume(request) => Command::MoveVolume(request),
        Wire::RestoreVolume(request) => Command::RestoreVolume(check_restore(shared, request).await?),
        Wire::UpgradeNode(reference) => Command::UpgradeNode(reference),
        Wire::RunService(request) => Command::RunService(request.reference),
        Wire::RebalanceServices(request) => Command::Rebalance(request.references),
    })
}

/// Makes the changes of the real command in the draft, and returns its warnings.
fn write(draft: &mut Draft, context: &mut Context<'_>, command: Command) -> Result<Vec<String>, Denied> {
    let before = draft.base().clone();
    let mut warnings = Vec::new();
    match command {
        Command::Apply(changes) => {
            let applied = apply(draft, &changes, context)?;
            warnings =
                super::apply::answer(applied, draft, &changes.commands, change_warnings(draft)).warnings;
        }
        Command::UpdateNode { id, version, spec, members } => {
            let is_drain = spec.availability == Availability::Drain
                && before.node(&id).is_some_and(|node| node.spec.availability != Availability::Drain);
            control::node::update(draft, &id, version, *spec, &members)?;
            if is_drain {
                warnings = effects(&before, &id, volume::left::Change::Drain, context.now);
                take_along(draft, &id);
            }
        }
        Command::RemoveNode(request) => {
            let id = resolve::node(&before, &request.reference)?.id;
            control::node::remove(draft, &id, request.force)?;
            warnings = effects(&before, &id, volume::left::Change::Removal, context.now);
        }
        Command::MoveVolume(request) => {
            let volume = resolve::volume(&before, &request.reference)?;
            let to = resolve::node(&before, &request.to_node)?.id;
            // The real command follows a move to that node that is under way.
            if volume.moving.is_none_or(|moving| moving.to != to) {
                volume::moving::begin(draft, &volume.id, to)?;
            }
        }
        Command::RestoreVolume(restores) => {
            for restore in restores {
                volume::backup::begin_restore(draft, &restore.name, restore.node, restore.is_new)?;
            }
        }
        Command::UpgradeNode(reference) => upgrade_node(draft, &resolve::node(&before, &reference)?.id)?,
        Command::Rebalance(references) => {
            rebalance::control::request(draft, &references)?;
        }
        Command::RunService(reference) => {
            job::control::request(draft, &resolve::service(&before, &reference)?.id)?;
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_needs_the_right_of_its_real_call() {
        let may = |command: Wire| {
            let commands = vec![v1::DryRunCommand { command: Some(command) }];
            let mut request = Request::new(v1::DryRunRequest { commands, with_changes: false });
            assert!(check_rights(&request).is_ok(), "an admin is refused");
            request.extensions_mut().insert("operator".parse::<Rights>().unwrap());
            check_rights(&request).is_ok()
        };
        assert!(may(Wire::Apply(v1::ApplyRequest::default())));
        assert!(may(Wire::MoveVolume(v1::MoveVolumeRequest::default())));
        assert!(may(Wire::RunService(v1::RunServiceRequest::default())));
        assert!(!may(Wire::UpdateNode(v1::UpdateNodeRequest::default())));
        assert!(!may(Wire::RemoveNode(v1::RemoveNodeRequest::default())));
        assert!(!may(Wire::RestoreVolume(v1::RestoreVolumeRequest::default())));
        assert!(!may(Wire::UpgradeNode("w1".into())));
    }
}
