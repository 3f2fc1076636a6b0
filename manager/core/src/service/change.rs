//! Change: what each kind of change of a spec means while the service is settled, on trial, or has a pending release.
//!
//! Reads:   a service, its tasks.
//! Writes:  Service.spec, Service.previous_spec, Service.spec_version, Service.release, and whether both specs have worked.
//! Never:   admits a spec.
//! Start:   [`effect`], [`replace_spec`], [`roll_back`].

use std::sync::Arc;

use swarm_types::service::release::{ReleaseFlags, Trial};
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::TaskSpec;
use swarm_types::time::Timestamp;

use crate::service::rollout;
use crate::service::versions;
use crate::service::{pre_deploy, release};
use crate::slot::proof::{Monitor, is_broken, proof};
use crate::slot::state as slot;
use crate::store::View;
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

/// Gives the service a spec, and keeps the last one that worked as the previous one. A new release is held.
pub(crate) fn replace_spec(view: &View, service: &mut Service, spec: ServiceSpec, now: Timestamp) {
    release::adopt(view, service);
    let was_on_trial = service.proven_spec().is_some();
    // A user may also go back by sending the previous template.
    let goes_back = service.proven_spec().is_some_and(|previous| previous.task == spec.task);
    let phase = if was_on_trial && !goes_back { Phase::OnTrial } else { Phase::Settled };
    let kind = Kind::of(&service.spec, &spec);
    let effect = effect(phase, kind);
    // Docker's API changes `sent` with each update.
    let is_repeated = kind == Kind::Repeat && (service.is_repeated || spec.sent != service.spec.sent);
    let (is_new, version, held_since) =
        (spec.task != service.spec.task, service.spec_version, service.held_since());
    // A rollback would start such a template without its dependencies.
    let has_never_run = is_new
        && !was_on_trial
        && held_since.is_some()
        && service.previous_spec.as_ref().is_none_or(|previous| previous.task == service.spec.task);
    let trial = is_new.then(|| trial(service, &spec.task));
    let before = set_spec(service, spec);
    service.is_repeated = is_repeated;
    if goes_back {
        (service.is_unproven, service.release) = (false, Some(ReleaseFlags::default()));
    } else if let Some(trial) = trial {
        // A correction by hand still needs the dependencies of its deploy.
        if held_since.is_none() && !before.task.is_same_release(&service.spec.task) {
            release::hold_from(service, now);
        }
        let was_stopped = before.mode == Mode::Replicated { replicas: 0 };
        let has_tasks = view.tasks_of_service(&service.id).next().is_some();
        service.is_unproven = (was_on_trial || was_stopped || has_tasks)
            && !service.spec.mode.is_job()
            && !service.is_scheduled();
        let is_open = service.is_unproven || service.held_since().is_some();
        let record = service.release.get_or_insert_default();
        record.trial = trial;
        if was_stopped || has_never_run || !is_open {
            record.fallback_version = 0;
        } else if !was_on_trial {
            record.fallback_version = version;
        }
    }
    match (effect, &mut service.previous_spec) {
        (Effect::Replace, previous) => {
            *previous = (!has_never_run).then(|| Box::new(before));
            service.is_previous_unproven = was_on_trial;
        }
        (Effect::Amend, Some(previous)) => {
            previous.mode = service.spec.mode;
            crate::domain::access::keep_restrictions(previous, &before, &service.spec);
        }
        (Effect::Keep | Effect::Supersede | Effect::Amend | Effect::Reject, _) => {}
    }
}

/// Returns the state of the trial with which a service gets another template.
fn trial(service: &Service, template: &TaskSpec) -> Trial {
    if service.spec.task.is_restarted_by(template) {
        // A restart proves nothing, and does not shorten a trial.
        return if service.is_unproven { service.release.unwrap_or_default().trial } else { Trial::Waived };
    }
    if versions::has_worked(service, template) { Trial::Waived } else { Trial::Due }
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
    if service.pending.is_some() || !rollout::has_given_up(view, service) {
        return None;
    }
    let (mut retried, mut spec) = (service.clone(), service.spec.clone());
    let task = Arc::make_mut(&mut spec.task);
    task.force_update = task.force_update.wrapping_add(1);
    set_spec(&mut retried, spec);
    if let Some(migration) =
        retried.migration.as_deref_mut().filter(|one| one.spec_version == service.spec_version)
    {
        migration.spec_version = retried.spec_version;
    }
    Some(retried)
}

/// Lets what a deploy starts or repeats wait for the other services of that deploy. `version`: that of the template before.
pub(crate) fn join_deploy(service: &mut Service, version: u64, at: Timestamp) {
    if service.spec_version != version || service.is_unproven || service.held_since().is_some() {
        release::hold_from(service, at);
    }
}

/// Origin of a rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rollback<'a> {
    /// A user's command. The replaced spec becomes the previous one.
    Requested,
    /// The failure action of an update that has failed for this reason. No previous spec remains.
    Automatic(&'a str),
}

/// Gives the service an earlier spec, as it was admitted again.
pub(crate) fn roll_back(
    view: &View,
    service: &mut Service,
    earlier: ServiceSpec,
    rollback: Rollback<'_>,
    now: Timestamp,
) {
    release::adopt(view, service);
    let (from, was_unproven) = (service.spec_version, service.proven_spec().is_some());
    if earlier.task != service.spec.task || rollback != Rollback::Requested {
        (service.is_unproven, service.release) = (false, Some(ReleaseFlags::default()));
    }
    let replaced = set_spec(service, earlier);
    let (previous, message) = match rollback {
        Rollback::Requested => (Some(Box::new(replaced)), "manually requested rollback".to_owned()),
        Rollback::Automatic(why) => (None, format!("update rolled back due to {why}")),
    };
    service.is_previous_unproven = was_unproven && previous.is_some();
    service.previous_spec = previous;
    let state = UpdateState::RollbackStarted;
    service.update_status = Some(UpdateStatus { state, started_at: now, message, ..UpdateStatus::default() });
    pre_deploy::control::note_rollback(service, from, now);
}

/// Replaces the spec and returns the one before. A change of the template increments its version, which begins another update.
fn set_spec(service: &mut Service, mut spec: ServiceSpec) -> ServiceSpec {
    service.is_repeated = false;
    if spec.task == service.spec.task {
        spec.task = service.spec.task.clone();
    } else {
        service.spec_version += 1;
        // Unknown until the consequences of the change are derived.
        (service.release_number, service.previous_release_number) = (0, 0);
        service.update_status = None;
    }
    std::mem::replace(&mut service.spec, spec)
}

/// True if two templates differ at most in what managers derive from ports and domains.
pub(crate) fn differs_only_in_exposure(old: &TaskSpec, new: &TaskSpec) -> bool {
    *old == TaskSpec { host_ports: old.host_ports.clone(), gateway: old.gateway, ..new.clone() }
}
