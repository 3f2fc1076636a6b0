//! Commands for stacks: a deploy, a rollback and a removal, each as one transaction.
//!
//! Reads:   the same as their commands; the record of the stack.
//! Writes:  the same as their commands; that record.
//! Never:   waits for a result: [`super::finish`] does.
//! Start:   [`apply()`].

use swarm_types::stack::{Declarations, DeployState, RemovedService, Stack};

use super::{last_deploy, record, record_of, removal, services_of, staging, writer};
use crate::context::Context;
use crate::control::apply::{self, Applied, Command, NamedNetworks, Safeguards};
use crate::control::{Denied, resolve};
use crate::service::versions;
use crate::store::{Draft, View};

/// Commands, and their meaning for a stack.
#[derive(Debug, Clone, Default)]
pub struct Request {
    pub commands: Vec<Command>,
    /// None: no record changes.
    pub intent: Option<Intent>,
}

/// Meaning of the commands of a [`Request`].
#[derive(Debug, Clone, Default)]
pub struct Intent {
    /// Name of the stack.
    pub stack: String,
    pub action: Action,
    /// For a deploy, the next number, or the last one to repeat that deploy. For a rollback, the last one.
    pub number: u64,
    /// Names of all services in the files of a deploy.
    pub services: Vec<String>,
    /// What the files of a deploy have besides their specs; none: the record stays as it is.
    pub declared: Option<Declarations>,
}

/// Command of the user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Action {
    #[default]
    Deploy,
    RollBack,
    Remove,
}

/// Runs the commands of a request as [`crate::control::apply::apply`] does. Returns a result for each, and then one for each service of the
/// return point that a rollback restores.
///
/// # Errors
/// Fails if a command is denied, or the stack has changed since the client planned them. The draft must be discarded then.
pub fn apply(draft: &mut Draft, request: &Request, ctx: &mut Context<'_>) -> Result<Vec<Applied>, Denied> {
    let commands = &request.commands;
    let mut applied = match &request.intent {
        None => apply::apply(draft, commands, ctx)?,
        Some(intent) => match intent.action {
            Action::Deploy => deploy(draft, commands, intent, ctx)?,
            Action::RollBack => roll_back(draft, commands, intent, ctx)?,
            Action::Remove => {
                if let Some(id) = draft.stack_by_name(&intent.stack).map(|stack| stack.id) {
                    draft.delete_stack(&id);
                }
                apply_without_record(draft, commands, &intent.stack, ctx)?
            }
        },
    };
    writer::order(draft, commands);
    for one in &mut applied {
        one.release =
            draft.service(&one.id.as_str().into()).and_then(|service| service.releases.in_progress());
    }
    Ok(applied)
}

fn apply_without_record(
    draft: &mut Draft,
    commands: &[Command],
    stack: &str,
    ctx: &mut Context<'_>,
) -> Result<Vec<Applied>, Denied> {
    let staged = staging::without_networks(draft, commands, stack, ctx)?;
    for network in staged.removals.iter().filter(|one| !one.is_done) {
        removal::carry_out(draft, network, ctx)?;
    }
    Ok(staged.applied)
}

fn deploy(
    draft: &mut Draft,
    commands: &[Command],
    intent: &Intent,
    ctx: &mut Context<'_>,
) -> Result<Vec<Applied>, Denied> {
    if intent.number < last_deploy(draft, &intent.stack) {
        return Err(Denied::OutOfSequence);
    }
    // Another client has made the stack, and this deploy changes none of its services.
    if intent.number == 0 {
        return apply_without_record(draft, commands, &intent.stack, ctx);
    }
    let before = View::clone(draft);
    writer::check_leftovers(&before, commands, intent)?;
    let mut stack = record::begin(&before, intent, commands, draft.now());
    stack.declared = intent.declared.clone().unwrap_or(stack.declared);
    let is_open = stack.open_deploy().is_some();
    let mut staged = match is_open {
        true => staging::in_stages(draft, commands, &intent.stack, ctx)?,
        false => staging::without_networks(draft, commands, &intent.stack, ctx)?,
    };
    for network in staged.removals.iter_mut().filter(|one| !one.is_done && !is_open) {
        network.is_done = removal::carry_out(draft, network, ctx)?;
    }
    record::complete(draft, &mut stack, intent)?;
    staged.removals.into_iter().for_each(|one| record::note_removal(&before, &mut stack, one));
    draft.put_stack(stack);
    Ok(staged.applied)
}

fn roll_back(
    draft: &mut Draft,
    commands: &[Command],
    intent: &Intent,
    ctx: &mut Context<'_>,
) -> Result<Vec<Applied>, Denied> {
    let stored = record_of(draft, &intent.stack).filter(|stack| stack.last_number() <= intent.number);
    let mut stack = Stack::clone(stored.ok_or(Denied::OutOfSequence)?);
    let restored = stack.removed_services();
    let results: Vec<Option<Applied>> = restored.iter().map(|one| namesake(draft, commands, one)).collect();
    let missing = restored.iter().zip(&results).filter(|(_, result)| result.is_none());
    let all: Vec<Command> = commands.iter().cloned().chain(missing.map(|(one, _)| creation(one))).collect();
    let mut applied = apply::apply(draft, &all, ctx)?;
    let mut created = applied.split_off(commands.len()).into_iter();
    applied.extend(results.into_iter().filter_map(|result| result.or_else(|| created.next())));
    let Some(point) = &mut stack.return_point else { return Ok(applied) };
    point.services.retain(|one| draft.service_by_name(&one.spec.annotations.name).is_none());
    // The commands of an API client may stop short of the return point.
    let numbers = services_of(draft, &stack.name).map(|service| versions::requested(service).revision());
    let reached = numbers.fold(point.deploy, u64::max);
    for deploy in
        stack.deploys.iter_mut().filter(|one| one.number > reached && one.state != DeployState::Undone)
    {
        (deploy.state, deploy.ended_at) = (DeployState::Undone, draft.now());
    }
    draft.put_stack(stack);
    Ok(applied)
}

/// Returns the result for a removed service whose name a user has given to another, which the commands leave in place.
fn namesake(view: &View, commands: &[Command], removed: &RemovedService) -> Option<Applied> {
    let other = view.service_by_name(&removed.spec.annotations.name)?;
    let removes_it = |command: &Command| matches!(command, Command::RemoveService(name) if resolve::service(view, name).is_ok_and(|one| one.id == other.id));
    (!commands.iter().any(removes_it)).then(|| Applied {
        id: other.id.to_string(),
        changed: false,
        release: None,
    })
}

fn creation(removed: &RemovedService) -> Command {
    let RemovedService { spec, networks, is_stack_scoped, login_routes, deploy: _ } = removed.clone();
    Command::CreateService(NamedNetworks {
        spec,
        networks,
        safeguards: Safeguards { is_stack_scoped, login_routes },
    })
}
