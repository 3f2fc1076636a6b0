//! Staging: the parts of a deploy that wait, so that a failed pre-deploy step leaves the stack whole.
//!
//! Reads:   the commands of a deploy, the services that they change.
//! Writes:  what the commands write; the ports and domains of pending releases.
//! Never:   lets a removed service stay beside a new writer of its data.
//! Start:   [`in_stages`], [`awaited_holder`].
//!
//! While a step runs, removed services stay, and every service keeps its ports and domains. The service that takes one gets
//! it with its pending release, after the holder has let it go.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::{Removal, RemovalKind};
use swarm_types::valid;

use super::{record_of, removal, services_of, writer};
use crate::context::Context;
use crate::control::apply::{Applied, Command, apply, spec_of};
use crate::control::{Denied, admission};
use crate::service::pre_deploy::control::{dependencies, steps_of};
use crate::service::release::{self, Awaits};
use crate::store::handover::released;
use crate::store::{Draft, View};

/// Result of the commands of a deploy.
pub(super) struct Staged {
    /// One for each command, also for those that wait.
    pub(super) applied: Vec<Applied>,
    /// The removals of the stack's objects among them.
    pub(super) removals: Vec<Removal>,
}

/// Runs all commands but the removals of networks, which tasks still use.
pub(super) fn without_networks(
    draft: &mut Draft,
    commands: &[Command],
    stack: &str,
    ctx: &mut Context<'_>,
) -> Result<Staged, Denied> {
    run(draft, commands, stack, |one| one.kind == RemovalKind::Network, ctx)
}

/// Runs the commands, except for the removals that `waits` selects. Those of objects outside of the stack never wait: nobody
/// would check the user's right to them.
fn run(
    draft: &mut Draft,
    commands: &[Command],
    stack: &str,
    waits: impl Fn(&Removal) -> bool,
    ctx: &mut Context<'_>,
) -> Result<Staged, Denied> {
    let planned =
        |command| removal::of(draft, stack, command).map(|one| Removal { is_done: !waits(&one), ..one });
    let removals: Vec<Option<Removal>> = commands.iter().map(planned).collect();
    let waiting = |at: usize| removals[at].as_ref().filter(|one| !one.is_done);
    let due = commands.iter().enumerate().filter(|(at, _)| waiting(*at).is_none());
    let mut results =
        apply(draft, &Vec::from_iter(due.map(|(_, command)| command.clone())), ctx)?.into_iter();
    let result = |at| {
        waiting(at)
            .map(|one| Applied { id: one.id.clone(), changed: true, release: None })
            .or_else(|| results.next())
    };
    let applied = (0..commands.len()).filter_map(result).collect();
    // A secret that tasks still use is left to the next deploy.
    let counts = |one: &Removal| !one.is_done || !removal::exists(draft, one);
    Ok(Staged { applied, removals: removals.into_iter().flatten().filter(counts).collect() })
}

/// Runs the commands of a deploy. If a pre-deploy step follows, it holds back what the stack needs until then.
///
/// # Errors
/// Fails if a command is denied, or no order of the changes lets each port and domain have one service.
pub(super) fn in_stages(
    draft: &mut Draft,
    commands: &[Command],
    stack: &str,
    ctx: &mut Context<'_>,
) -> Result<Staged, Denied> {
    let is_removal = |one: &Removal| one.kind != RemovalKind::Network;
    // The step of the deploy before may have succeeded, and its release has not.
    let has_waited = record_of(draft, stack).is_some_and(|stack| stack.waiting_removals().any(is_removal));
    let has_step = commands.iter().filter_map(spec_of).any(|named| named.spec.pre_deploy.is_some());
    let must_wait = |view: &View| has_waited || services_of(view, stack).any(|one| one.has_open_release());
    if !has_step && !has_waited {
        return without_networks(draft, commands, stack, ctx);
    }
    let start = draft.checkpoint();
    let refusal = match hold_back(draft, commands, stack, ctx) {
        Ok(staged) if must_wait(draft) => return Ok(staged),
        result => result.err(),
    };
    draft.rollback(start);
    let result = without_networks(draft, commands, stack, ctx);
    refusal.filter(|_| result.is_err() || must_wait(draft)).map_or(result, Err)
}

fn hold_back(
    draft: &mut Draft,
    commands: &[Command],
    stack: &str,
    ctx: &mut Context<'_>,
) -> Result<Staged, Denied> {
    let before = View::clone(draft);
    let mut holders = holders(&before, commands, stack);
    let mut first = writer::replaced(
        &before,
        commands,
        holders.iter().filter(|one| one.next.is_none()).map(|one| one.service),
    );
    loop {
        holders.retain(|holder| !first.contains(&holder.service.id));
        let (mut reduced, start) = (commands.to_vec(), draft.checkpoint());
        let moves: Vec<Move> = reduced.iter_mut().filter_map(|command| take_out(command, &holders)).collect();
        let staged = run(draft, &reduced, stack, |one| !first.contains(&ServiceId::new(&one.id)), ctx)?;
        let has_step = |one: &&Arc<Service>| one.pending().is_some_and(|it| it.has_step && it.is_open());
        let steps: Vec<ServiceId> = services_of(draft, stack).filter(has_step).map(|one| one.id).collect();
        let needed: BTreeSet<ServiceId> = steps.iter().flat_map(|id| dependencies(draft, id)).collect();
        let is_needed =
            |one: &&Move| draft.service_by_name(one.taker()).is_some_and(|taker| needed.contains(&taker.id));
        // The step needs the taker, so the holder cannot wait for the step.
        let Some(early) = moves.iter().find(is_needed) else {
            check_cycles(&moves)?;
            moves.iter().try_for_each(|one| postpone(draft, one, &steps))?;
            return Ok(staged);
        };
        if let Some(kept) = early.holders.iter().find(|holder| holder.next.is_some()) {
            let (holder, taker) = (&kept.service.spec.annotations.name, early.taker());
            return Err(cannot_move(&format!(
                "service {holder} keeps its ports and domains until the pre-deploy step has succeeded, but the step depends \
                 on service {taker}, which needs one of them"
            )));
        }
        first.extend(early.holders.iter().map(|holder| holder.service.id));
        draft.rollback(start);
    }
}

fn cannot_move(why: &str) -> Denied {
    Denied::Precondition(format!("{why}: remove it in one deploy, and add it in the next"))
}

/// A service of the stack that a command changes or removes.
#[derive(Clone, Copy)]
struct Holder<'a> {
    service: &'a Arc<Service>,
    /// None if it is removed.
    next: Option<&'a ServiceSpec>,
}

fn holders<'a>(view: &'a View, commands: &'a [Command], stack: &str) -> Vec<Holder<'a>> {
    let holder = |command: &'a Command| match command {
        Command::UpdateService { id, spec, .. } => {
            Some(Holder { service: view.service(id)?, next: Some(&spec.spec) })
        }
        _ => {
            Some(Holder { service: view.service(&removal::of(view, stack, command)?.id.into())?, next: None })
        }
    };
    commands.iter().filter_map(holder).collect()
}

/// A spec that needs ports or domains of other services.
struct Move<'a> {
    spec: ServiceSpec,
    holders: Vec<Holder<'a>>,
}

impl Move<'_> {
    fn taker(&self) -> &str {
        &self.spec.annotations.name
    }
}

/// True if `spec` needs a port or domain of `holder` that `next` lacks. Domains from labels give way by themselves.
pub(super) fn takes_from(spec: &ServiceSpec, holder: &Service, next: Option<&ServiceSpec>) -> bool {
    let own = |service: &Service| service.spec.domains.iter().filter(|domain| !domain.is_from_label).count();
    holder.spec.annotations.name != spec.annotations.name
        && released(holder, next, once(spec)).is_some_and(|rest| {
            rest.spec.endpoint.ports != holder.spec.endpoint.ports || own(&rest) != own(holder)
        })
}

/// Removes the ports and domains that the holders give up from the spec of a command.
fn take_out<'a>(command: &mut Command, holders: &[Holder<'a>]) -> Option<Move<'a>> {
    let (Command::CreateService(named) | Command::UpdateService { spec: named, .. }) = command else {
        return None;
    };
    let spec = &mut named.spec;
    let gives = |holder: &Holder<'_>, spec: &ServiceSpec| takes_from(spec, holder.service, holder.next);
    let holders: Vec<Holder<'a>> = holders.iter().copied().filter(|holder| gives(holder, spec)).collect();
    let whole = (!holders.is_empty()).then(|| spec.clone())?;
    let is_free = |ports, domains| {
        let mut part = ServiceSpec { domains, ..whole.clone() };
        part.endpoint.ports = ports;
        !holders.iter().any(|holder| gives(holder, &part))
    };
    spec.endpoint.ports.retain(|port| is_free(vec![*port], Vec::new()));
    spec.domains.retain(|domain| is_free(Vec::new(), vec![domain.clone()]));
    spec.certificates.retain(|name, _| spec.domains.iter().any(|domain| domain.name == *name));
    Some(Move { spec: whole, holders })
}

/// Denies services that each wait for a port or domain of another.
fn check_cycles(moves: &[Move<'_>]) -> Result<(), Denied> {
    let mut open: BTreeMap<&str, &Move<'_>> = moves.iter().map(|one| (one.taker(), one)).collect();
    loop {
        let is_open = |holder: &Holder<'_>| open.contains_key(holder.service.spec.annotations.name.as_str());
        let Some(free) = open.values().copied().find(|one| !one.holders.iter().any(is_open)) else { break };
        open.remove(free.taker());
    }
    if open.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(open.into_keys()).join(" and ");
    Err(cannot_move(&format!(
        "services {names} cannot exchange a port or domain while a pre-deploy step runs"
    )))
}

/// Gives the ports and domains of a move to the pending release of its taker.
fn postpone(draft: &mut Draft, one: &Move<'_>, steps: &[ServiceId]) -> Result<(), Denied> {
    valid::service(&one.spec)?;
    let stored =
        draft.service_by_name(one.taker()).ok_or_else(|| Denied::not_found("service", one.taker()))?;
    let mut service = Service::clone(stored);
    let is_deferred = service.has_open_release();
    if !is_deferred {
        release::request(draft, &mut service, stored.spec.clone(), Awaits::OtherSteps);
    }
    let Some(pending) = &mut service.releases.next else { return Ok(()) };
    if !is_deferred {
        pending.awaits = steps_of(draft, steps.iter().copied());
    }
    pending.spec.endpoint.ports.clone_from(&one.spec.endpoint.ports);
    pending.spec.domains.clone_from(&one.spec.domains);
    pending.spec.certificates.clone_from(&one.spec.certificates);
    // The spec is admitted, and the user's rights to it are checked, as if the holders had let go already.
    let mut later = Draft::new(View::clone(draft), draft.now());
    for holder in &one.holders {
        let stored = draft.service(&holder.service.id);
        if let Some(rest) = stored.and_then(|stored| released(stored, holder.next, once(&one.spec))) {
            later.put_service(rest);
        }
    }
    admission::admit(&mut later, &service.id, &mut pending.spec)?;
    draft.put_service(service);
    Ok(())
}

/// Returns the service that is about to give up a port or domain of this pending spec.
pub(crate) fn awaited_holder<'a>(view: &'a View, spec: &ServiceSpec) -> Option<&'a Arc<Service>> {
    if !spec.is_exposed() {
        return None;
    }
    let is_leaving = |other: &&Arc<Service>| {
        // The allocator takes a port back one pass after the spec has lost it.
        let is_in_spec =
            |number| other.spec.endpoint.ports.iter().any(|own| [0, number].contains(&own.published));
        let mut left = other.endpoint.ports.iter().filter(|port| !is_in_spec(port.published));
        other.has_open_release() && takes_from(spec, other, Some(other.newest_spec()))
            || left.any(|port| spec.endpoint.ports.iter().any(|own| own.excludes(port)))
    };
    view.services().filter(|other| other.spec.annotations.name != spec.annotations.name).find(is_leaving)
}
