//! Change: what each kind of change of a spec means while the service is settled, on trial, or has a pending release.
//!
//! Reads:   a service, its tasks.
//! Writes:  Service.spec, Service.spec_version; the current and the previous release.
//! Never:   admits a spec.
//! Start:   [`effect`], [`replace_spec`], [`roll_back`].

use std::sync::Arc;

use swarm_types::service::phase::{Event, Outcome, Proof};
use swarm_types::service::pre_deploy::PendingRelease;
use swarm_types::service::releases::{Previous, ReleaseId, Standing};
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::TaskSpec;
use swarm_types::time::Timestamp;

use crate::service::rollout;
use crate::service::versions;
use crate::service::{gate, pre_deploy, release};
use crate::slot::proof::{Monitor, is_broken, proof};
use crate::slot::state as slot;
use crate::store::{Draft, View};
use crate::task::dirty::is_dirty;

/// Difference between two specs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// None that has an effect.
    Repeat,
    /// Only the number of tasks.
    Scale,
    /// Labels, ports, domains or policies. They may replace the tasks, as ports in host mode do.
    Settings,
    /// The tasks run something else.
    Release,
}

/// State of a service when it is changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Its template has worked, or there is none to return to.
    Settled,
    /// The update to its template is in progress or has failed, and the previous spec is the last one that worked.
    OnTrial,
    /// A release waits for a pre-deploy step that is not running.
    Pending,
    /// A release waits for a pre-deploy step that is running.
    Migrating,
}

/// Consequence of a change. Each one that is not pending also resumes a paused update, unless that [`stays_paused`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The newest spec stays, and so does the previous one.
    Keep,
    /// The spec becomes the previous one.
    Replace,
    /// The release on trial or pending is dropped, and the previous spec stays.
    Supersede,
    /// The spec that a rollback or the pending release leads to gets the scale and the restrictions too.
    Amend,
    /// The change is refused, because the pending release would undo it, or lose it by failing.
    Reject,
}

impl Kind {
    pub(crate) fn of(old: &ServiceSpec, new: &ServiceSpec) -> Kind {
        let is_rest_equal = *old == ServiceSpec { mode: old.mode, sent: old.sent.clone(), ..new.clone() };
        match (is_rest_equal, old.mode == new.mode) {
            (true, true) => Kind::Repeat,
            (true, false) => Kind::Scale,
            (false, _) if differs_only_in_exposure(&old.task, &new.task) => Kind::Settings,
            (false, _) => Kind::Release,
        }
    }
}

/// Returns the consequence of a change.
pub(crate) fn effect(phase: Phase, kind: Kind) -> Effect {
    match (phase, kind) {
        (_, Kind::Repeat) => Effect::Keep,
        (Phase::Settled, Kind::Scale | Kind::Settings | Kind::Release) => Effect::Replace,
        (Phase::OnTrial, Kind::Scale | Kind::Settings) | (Phase::Pending | Phase::Migrating, Kind::Scale) => {
            Effect::Amend
        }
        (Phase::OnTrial | Phase::Pending, Kind::Release) => Effect::Supersede,
        (Phase::Pending, Kind::Settings) | (Phase::Migrating, Kind::Settings | Kind::Release) => {
            Effect::Reject
        }
    }
}

/// Gives the service a spec, and keeps the last one that worked as the previous one. `arriving`: the pending release that brings it.
pub(crate) fn replace_spec(
    draft: &Draft,
    service: &mut Service,
    spec: ServiceSpec,
    arriving: Option<&PendingRelease>,
) {
    // A command may see a success before the leader has recorded it.
    release::note_proof(draft, service, draft.now());
    let (kind, is_new) = (Kind::of(&service.spec, &spec), spec.task != service.spec.task);
    // Docker's API changes `sent` with each update.
    let is_repeated = kind == Kind::Repeat && (service.is_repeated || spec.sent != service.spec.sent);
    let previous = previous_after(draft, service, &spec);
    // A user may also go back by sending the last good template.
    let returns_to = service.last_good().filter(|good| good.spec.task == spec.task).map(|good| good.base);
    let continues = returns_to.is_none() && release::continues(&service.spec, &spec);
    let proof = if returns_to.is_some() { Proof::Worked } else { proof_of(service, &spec) };
    let current = &service.releases.current;
    let (id, deploy) = match arriving {
        Some(next) => (next.id, next.deploy),
        None if !is_new || continues && current.outcome != Some(Outcome::Good) => {
            (current.id, current.deploy)
        }
        None => (service.releases.unused_id(), release::deploy_of(&spec, &service.spec)),
    };
    let is_same_release = service.spec.task.is_same_release(&spec.task);
    // The gates of other services name a pending release by its id.
    let base = match arriving {
        Some(_) if !is_same_release => id,
        Some(_) | None if continues => current.base,
        // The files of a later deploy replace those that the gates were resolved for.
        Some(_) | None => returns_to.filter(|_| deploy == 0).unwrap_or(id),
    };
    release::begin(service, id, deploy, release::replacement(service, &service.spec, &spec));
    set_spec(service, spec);
    (service.releases.previous, service.is_repeated) = (previous.map(Box::new), is_repeated);
    if !is_new {
        return;
    }
    service.releases.current.base = base;
    service.releases.current.note(Event::Began(proof));
    match service.is_held() {
        _ if returns_to.is_some() => service.releases.current.dependencies = None,
        _ if is_same_release => {}
        true => gate::pass_on(draft, service),
        false => gate::hold(draft, service),
    }
}

/// Returns the previous release of a service that gets this spec.
fn previous_after(view: &View, service: &Service, spec: &ServiceSpec) -> Option<Previous> {
    let predecessor = kept_predecessor(view, service);
    let goes_back = predecessor.is_some_and(|previous| previous.spec.task == spec.task);
    let phase = if predecessor.is_some() && !goes_back { Phase::OnTrial } else { Phase::Settled };
    let is_new = spec.task != service.spec.task;
    let has_never_run = service.is_held() && service.releases.current.proof != Proof::Worked;
    let stored = service.releases.previous.as_deref().cloned();
    let mut previous = match effect(phase, Kind::of(&service.spec, spec)) {
        Effect::Replace if goes_back => taken_back(view, service),
        // A rollback would start it without its dependencies.
        Effect::Replace if is_new && has_never_run => return None,
        Effect::Replace => release::as_previous(view, service),
        Effect::Amend => {
            let mut previous = stored?;
            previous.spec.mode = spec.mode;
            crate::domain::access::keep_restrictions(&mut previous.spec, &service.spec, spec);
            previous
        }
        Effect::Keep | Effect::Supersede | Effect::Reject => stored?,
    };
    if is_new && service.spec.mode == (Mode::Replicated { replicas: 0 }) {
        previous.version = 0;
    }
    Some(previous)
}

/// Returns the release that stays the previous one until the current one has worked. Between two that never had a task, there is
/// nothing to choose.
fn kept_predecessor<'a>(view: &View, service: &'a Service) -> Option<&'a Previous> {
    let has_run = service.is_paused() || view.tasks_of_service(&service.id).next().is_some();
    service.predecessor().filter(|previous| has_run || previous.standing == Standing::Good)
}

fn taken_back(view: &View, service: &Service) -> Previous {
    Previous { standing: Standing::TakenBack, version: 0, ..release::as_previous(view, service) }
}

/// Returns what the template of a new spec has shown.
fn proof_of(service: &Service, spec: &ServiceSpec) -> Proof {
    let is_restart = service.spec.task.is_restarted_by(&spec.task);
    match service.releases.current.proof {
        _ if spec.mode.is_job() => Proof::Waived,
        Proof::Worked if is_restart => Proof::Waived,
        // A restart proves nothing, and does not shorten a trial.
        proof if is_restart => proof,
        _ if versions::has_worked(service, &spec.task) => Proof::Waived,
        _ => Proof::Due,
    }
}

/// True if a change of the scale leaves the update paused, because it would stop healthy tasks if it resumed.
pub(crate) fn stays_paused(view: &View, service: &Service, spec: &ServiceSpec, now: Timestamp) -> bool {
    let (Mode::Replicated { replicas: old }, Mode::Replicated { replicas: new }) =
        (service.spec.mode, spec.mode)
    else {
        return false;
    };
    if !service.is_paused() || old == new {
        return false;
    }
    let monitor = Monitor::of(view, service);
    // A broken slot is removed first, so the update would break another one.
    if new < old && slot::of_service(view, &service.id).any(|slot| is_broken(monitor, &slot, now)) {
        return true;
    }
    let wanted = || view.tasks_of_service(&service.id).filter(|task| task.is_wanted());
    let has_old_task = wanted().any(|task| is_dirty(view, task, service));
    let has_worked =
        wanted().any(|task| !is_dirty(view, task, service) && proof(view, task, monitor, now).is_some());
    Kind::of(&service.spec, spec) == Kind::Scale && has_old_task && !has_worked
}

/// Returns the service with new tasks due, if one has failed permanently. The previous spec stays: this is not a new release.
pub(crate) fn retry(view: &View, service: &Service) -> Option<Service> {
    if service.pending().is_some() || !rollout::has_given_up(view, service) {
        return None;
    }
    let (mut retried, mut spec) = (service.clone(), service.spec.clone());
    let task = Arc::make_mut(&mut spec.task);
    task.force_update = task.force_update.wrapping_add(1);
    set_spec(&mut retried, spec);
    if let Some(migration) =
        retried.releases.migration.as_deref_mut().filter(|one| one.spec_version == service.spec_version)
    {
        migration.spec_version = retried.spec_version;
    }
    Some(retried)
}

/// Lets what a deploy starts or repeats wait for the other services of that deploy. `version`: that of the template before.
pub(crate) fn join_deploy(draft: &Draft, service: &mut Service, version: u64) {
    if is_deployed(service, version) {
        gate::hold(draft, service);
    }
}

/// True if a deploy starts or repeats the current release. `version`: that of the template before.
pub(super) fn is_deployed(service: &Service, version: u64) -> bool {
    service.spec_version != version || service.is_unproven() || service.is_held()
}

/// Origin of a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rollback<'a> {
    /// A user's command. The replaced spec becomes the previous one.
    Requested,
    /// The failure action of an update that has failed for this reason. No previous spec remains.
    Automatic(&'a str),
}

/// What a rollback returns to.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    pub(crate) spec: ServiceSpec,
    pub(crate) standing: Standing,
}

/// Gives the service an earlier spec, as it was admitted again.
pub(crate) fn roll_back(draft: &Draft, service: &mut Service, target: Target, rollback: Rollback<'_>) {
    let (from, now) = (service.spec_version, draft.now());
    let (previous, ending, message) = match rollback {
        Rollback::Requested => {
            let previous = match kept_predecessor(draft, service) {
                Some(_) => taken_back(draft, service),
                None => Previous { version: 0, ..release::as_previous(draft, service) },
            };
            (Some(Box::new(previous)), Event::RolledBack, "manually requested rollback".to_owned())
        }
        Rollback::Automatic(why) => (None, Event::Failed, format!("update rolled back due to {why}")),
    };
    if target.spec.task != service.spec.task || rollback != Rollback::Requested {
        let base = base_of(service, &target.spec);
        release::begin(service, service.releases.unused_id(), 0, ending);
        let current = &mut service.releases.current;
        (current.base, current.dependencies) = (base, None);
        current.note(Event::Began(if target.standing == Standing::Good {
            Proof::Worked
        } else {
            Proof::Due
        }));
    }
    set_spec(service, target.spec);
    service.releases.previous = previous;
    let state = UpdateState::RollbackStarted;
    let status = UpdateStatus { state, started_at: now, message, ..UpdateStatus::default() };
    service.releases.current.set_status(Some(status));
    pre_deploy::control::note_rollback(service, from, now);
}

/// Returns the release that brought the template of an earlier spec; [`ReleaseId::NONE`] if it is older than the previous one.
fn base_of(service: &Service, earlier: &ServiceSpec) -> ReleaseId {
    let previous = service.releases.previous.as_deref().map(|previous| (&previous.spec, previous.base));
    let mut known = [(&service.spec, service.releases.current.base)].into_iter().chain(previous);
    known.find(|(spec, _)| spec.task.is_same_release(&earlier.task)).map_or_default(|(_, base)| base)
}

/// Replaces the spec. A change of the template increments its version, which begins another update.
pub(crate) fn set_spec(service: &mut Service, mut spec: ServiceSpec) {
    service.is_repeated = false;
    if spec.task == service.spec.task {
        spec.task = service.spec.task.clone();
    } else {
        service.spec_version += 1;
        // Unknown until the consequences of the change are derived.
        service.releases.current.number = 0;
        service.releases.current.set_status(None);
    }
    service.spec = spec;
}

/// True if two templates differ at most in what managers derive from ports and domains.
pub(crate) fn differs_only_in_exposure(old: &TaskSpec, new: &TaskSpec) -> bool {
    *old == TaskSpec { host_ports: old.host_ports.clone(), gateway: old.gateway, ..new.clone() }
}
