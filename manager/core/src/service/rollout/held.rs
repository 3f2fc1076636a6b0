//! Held: whether a change waits for another service that cannot become ready.
//!
//! Reads:   a service, the services that it waits for, their tasks.
//! Writes:  nothing.
//! Never:   ends the wait: the change continues when the other service is repaired.
//! Start:   [`failure`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::{ServiceId, TaskId};
use swarm_types::service::gate::AwaitedStep;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::rollout::{Cause, Rollout, RolloutFailure};
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::policy::FailureAction;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::{Since, of_tasks, open_update, stored};
use crate::service::dependency::{self, Awaited};
use crate::service::template;
use crate::service::update::Progress;
use crate::store::View;

/// Returns the failure of a change whose wait for other services does not end unless a user acts.
pub(super) fn failure(
    view: &View,
    service: &Service,
    since: Since,
    now: Timestamp,
) -> Option<RolloutFailure> {
    let mut search = Search { view, since, now, path: Vec::new(), seen: BTreeSet::new() };
    let (message, task) = search.cause(service)?;
    Some(RolloutFailure { cause: Cause::Dependency, task, attempts: 1, message })
}

struct Search<'a> {
    view: &'a View,
    since: Since,
    now: Timestamp,
    /// Services that wait for the present one.
    path: Vec<ServiceId>,
    seen: BTreeSet<ServiceId>,
}

impl Search<'_> {
    /// Returns the reason why the service waits in vain, and the task that shows it.
    fn cause(&mut self, service: &Service) -> Option<(String, TaskId)> {
        self.path.push(service.id);
        let found = closed_gates(self.view, service, self.now).into_iter().find_map(|gate| {
            let (other, waits) = (gate.service, format!("{} {}", service.spec.annotations.name, gate.words));
            if self.path.contains(&other.id) {
                return Some((format!("{waits}: remove one dependency of this cycle"), TaskId::default()));
            }
            if let Some(how) = gate.withdrawal {
                return Some((
                    format!("{waits}, but {} {how}", other.spec.annotations.name),
                    TaskId::default(),
                ));
            }
            if !self.seen.insert(other.id) {
                return None;
            }
            let indirect = self.cause(other).map(|(why, task)| (format!("{waits}, and {why}"), task));
            indirect.or_else(|| self.obstacle(other).map(|(why, task)| (format!("{waits}, but {why}"), task)))
        });
        self.path.pop();
        found
    }

    /// Returns the reason why a service that waits for nothing does not become ready.
    fn obstacle(&self, service: &Service) -> Option<(String, TaskId)> {
        let (view, name) = (self.view, &service.spec.annotations.name);
        // A release that was withdrawn says nothing about the spec that the service has now.
        let counts = |rollout: &Rollout| match rollout {
            Rollout::Failed(failure) => failure.cause == Cause::Paused || service.is_unreleased(),
            Rollout::InProgress | Rollout::Succeeded => true,
        };
        let has_task = view.tasks_of_service(&service.id).any(|task| task.is_wanted() && task.is_live());
        let why = match stored(view, service).filter(counts) {
            Some(rollout) => rollout,
            None => of_tasks(view, service, self.since, self.now).0,
        };
        let why = match why {
            Rollout::Failed(failure) if is_about_to_stop(service, &failure) => return None,
            Rollout::Failed(failure) => {
                return Some((format!("{name} has failed: {}", failure.message), failure.task));
            }
            Rollout::Succeeded if !has_task && service.is_scheduled() => {
                format!("{name} has a schedule: run it with `swarmctl service run {name}`")
            }
            Rollout::Succeeded if !has_task => format!("{name} has no task, because no node is suitable"),
            Rollout::Succeeded | Rollout::InProgress => return None,
        };
        Some((why, TaskId::default()))
    }
}

/// True if the next failure of a task pauses the update or rolls it back. Its old tasks may count as ready then.
fn is_about_to_stop(service: &Service, failure: &RolloutFailure) -> bool {
    let policy = &service.spec.update;
    let is_updating = service.update_state() == Some(UpdateState::Updating);
    let is_repeated = failure.cause == Cause::TasksFail && failure.attempts > 1;
    is_updating
        && is_repeated
        && policy.failure_action != FailureAction::Continue
        && policy.max_failure_permille == 0
}

/// A service that holds back the change of another one.
struct Gate<'a> {
    service: &'a Service,
    /// Text about the wait, which follows the name of the waiting service.
    words: String,
    /// How the service has lost the release that is needed.
    withdrawal: Option<String>,
}

fn closed_gates<'a>(view: &'a View, service: &'a Service, now: Timestamp) -> Vec<Gate<'a>> {
    let gate = |id, words| Some(Gate { service: view.service(id)?, words, withdrawal: None });
    let of = |spec, dependencies| {
        let gate = |open: Awaited<'a>| Gate {
            service: open.service,
            words: open.words(),
            withdrawal: open.withdrawal(),
        };
        Vec::from_iter(dependency::open(view, spec, dependencies).map(gate))
    };
    let step = |step: &'a AwaitedStep| {
        let other = view.service(&step.service)?;
        other.pending().filter(|theirs| theirs.run.state == RunState::Waiting)?;
        gate(&step.service, format!("waits for the pre-deploy step of {}", other.spec.annotations.name))
    };
    let current = &service.releases.current;
    let mut gates = match service.pending().filter(|next| next.is_open()) {
        Some(next) if next.has_step && next.run.state == RunState::Waiting => {
            of(&next.spec, next.dependencies.as_ref())
        }
        Some(next) => next.awaits.iter().filter_map(step).collect(),
        None if service.is_held() && has_tasks_to_start(view, service, now) => {
            of(&service.spec, current.dependencies.as_ref())
        }
        None => Vec::new(),
    };
    gates.extend(
        current.writers.iter().filter_map(|writer| gate(&writer.service, template::waits_for(writer))),
    );
    gates
}

fn has_tasks_to_start(view: &View, service: &Service, now: Timestamp) -> bool {
    let is_held = |task: &Arc<Task>| {
        task.is_wanted()
            && task.status.state == TaskState::Pending
            && task.status.reason == TaskReason::WaitsForService
    };
    let update = open_update(service);
    view.tasks_of_service(&service.id).any(is_held)
        || update.is_some_and(|status| Progress::read(view, service, status.started_at, now).has_outdated())
}
