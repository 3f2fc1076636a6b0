//! Change: what each kind of change of a spec means while the service is settled, on trial, or has a pending release.
//!
//! Reads:   a service, its tasks.
//! Writes:  Service.spec, Service.previous_spec, Service.spec_version, and whether both specs have worked.
//! Never:   admits a spec.
//! Start:   [`effect`], [`replace_spec`].

use std::sync::Arc;

use swarm_types::service::{Service, ServiceSpec, UpdateState};
use swarm_types::task::TaskSpec;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::monitoring::rollout;
use crate::service::update::health;
use crate::store::View;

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
    /// A release waits for a pre-deploy step.
    Pending,
}

/// Consequence of a change. Each one that is not pending also resumes a paused update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The newest spec stays, and so does the previous one.
    Keep,
    /// The spec becomes the previous one.
    Replace,
    /// The previous spec stays.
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
        (Phase::OnTrial, Kind::Scale | Kind::Settings) | (Phase::Pending, Kind::Scale) => Effect::Amend,
        (Phase::OnTrial, Kind::Release) => Effect::Supersede,
        (Phase::Pending, Kind::Settings | Kind::Release) => Effect::Reject,
    }
}

/// True if the template of the service has not worked yet, unlike that of its previous spec.
pub(crate) fn is_on_trial(view: &View, service: &Service, now: Timestamp) -> bool {
    // The status covers updates that an older manager has begun, and rollbacks that fail.
    let state = service.update_status.as_ref().map(|status| status.state);
    let is_open =
        matches!(state, Some(UpdateState::Updating | UpdateState::Paused | UpdateState::RollbackPaused));
    (service.is_unproven || is_open)
        && service.rollback_spec().is_some_and(|previous| previous.task != service.spec.task)
        && !health::works(view, service, now)
}

/// Gives the service a spec, and keeps the last one that worked as the previous one.
pub(crate) fn replace_spec(view: &View, service: &mut Service, spec: ServiceSpec, now: Timestamp) {
    let was_on_trial = is_on_trial(view, service, now);
    // A user may also go back by sending the previous template.
    let goes_back =
        was_on_trial && service.rollback_spec().is_some_and(|previous| previous.task == spec.task);
    let phase = if was_on_trial && !goes_back { Phase::OnTrial } else { Phase::Settled };
    let effect = effect(phase, Kind::of(&service.spec, &spec));
    let has_tasks = view.tasks_of_service(&service.id).any(|task| task.desired_state < TaskState::Remove);
    let begins_update = spec.task != service.spec.task && has_tasks && !spec.mode.is_job();
    let before = set_spec(service, spec);
    service.is_unproven = !goes_back && (was_on_trial || begins_update);
    match (effect, &mut service.previous_spec) {
        (Effect::Replace, previous) => {
            *previous = Some(Box::new(before));
            service.is_previous_unproven = was_on_trial;
        }
        (Effect::Amend, Some(previous)) => {
            previous.mode = service.spec.mode;
            crate::domain::access::keep_restrictions(previous, &before, &service.spec);
        }
        (Effect::Keep | Effect::Supersede | Effect::Amend | Effect::Reject, _) => {}
    }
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

/// Gives the service its previous spec, as it was admitted again. The replaced spec becomes the previous one.
pub(crate) fn roll_back(view: &View, service: &mut Service, previous: ServiceSpec, now: Timestamp) {
    service.is_previous_unproven = is_on_trial(view, service, now);
    service.is_unproven = false;
    service.previous_spec = Some(Box::new(set_spec(service, previous)));
}

/// Replaces the spec and returns the one before. A change of the template increments its version, which begins another update.
fn set_spec(service: &mut Service, mut spec: ServiceSpec) -> ServiceSpec {
    if spec.task == service.spec.task {
        spec.task = service.spec.task.clone();
    } else {
        service.spec_version += 1;
        service.update_status = None;
    }
    std::mem::replace(&mut service.spec, spec)
}

/// True if two templates differ at most in what managers derive from ports and domains.
pub(crate) fn differs_only_in_exposure(old: &TaskSpec, new: &TaskSpec) -> bool {
    *old == TaskSpec { host_ports: old.host_ports.clone(), gateway: old.gateway, ..new.clone() }
}
