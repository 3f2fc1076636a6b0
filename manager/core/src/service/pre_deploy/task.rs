//! Task of a step: its template, its result, and its end.
//!
//! Reads:   the spec of a release, networks, secrets and configs, tasks and their nodes.
//! Writes:  new tasks of steps; their desired state.
//! Never:   decides whether a step is due.
//! Start:   [`start`], [`result`], [`stop_obsolete`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::node::NodeState;
use swarm_types::service::pre_deploy::{Run, RunState, Step, TIMEOUT};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::resources::Resources;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec, TaskStatus};
use swarm_types::text::duration;
use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::pre_deploy::control::refresh_data;
use crate::slot::action::set_desired;
use crate::store::{Key, View};

fn subject(step: Step) -> &'static str {
    match step {
        Step::PreDeploy => "the pre-deploy step",
        Step::OnRollback => "on_rollback",
    }
}

/// Returns the time limit of the steps of a release.
pub(super) fn timeout(spec: &ServiceSpec) -> Duration {
    spec.pre_deploy.as_ref().map_or(TIMEOUT, |settings| settings.timeout)
}

/// Creates the task of a step for the release with `spec`, and returns its run; a failed one if it cannot have a task.
pub(super) fn start(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    step: Step,
    service: &Service,
    spec: &ServiceSpec,
) -> Run {
    let template = match template(plan, step, service, spec) {
        Ok(template) => template,
        Err(why) => {
            let message = format!("{} cannot start: {why}", subject(step));
            return Run { state: RunState::Failed, task: TaskId::default(), since: ctx.now, message };
        }
    };
    // The plan must fail if one of them is removed in the meantime.
    template.networks.iter().for_each(|attachment| plan.require_unchanged(Key::Network(attachment.network)));
    template.container.data.iter().for_each(|data| plan.require_unchanged(Key::Data(data.id)));
    let (occasion, reason) = match step {
        Step::PreDeploy => ("before the release", Reason::PreDeploy),
        Step::OnRollback => ("after the rollback", Reason::OnRollback),
    };
    let message = format!("{} runs {occasion} of {}", subject(step), template.container.image);
    let id = TaskId::new(ctx.ids.next_id());
    let status = TaskStatus {
        state: TaskState::New,
        at: ctx.now,
        applied_at: ctx.now,
        message: "created".into(),
        ..TaskStatus::default()
    };
    let task = Task {
        id,
        service: step.service_id(&service.id),
        // Templates, such as the names of volumes, expand as for the service's first task.
        service_annotations: Arc::new(spec.annotations.clone()),
        slot: 1,
        spec: Arc::new(template),
        // The scheduler takes tasks with the same number as equal.
        spec_version: plan.version(),
        desired_state: TaskState::Running,
        status,
        ..Task::default()
    };
    plan.put_task(task, reason);
    Run { state: RunState::Running, task: id, since: ctx.now, message }
}

/// Returns the template of the release with the step's command, and without what the running tasks still occupy.
fn template(view: &View, step: Step, service: &Service, spec: &ServiceSpec) -> Result<TaskSpec, String> {
    let settings = spec.pre_deploy.as_deref().ok_or("it has no command")?;
    let mut task = TaskSpec::clone(&spec.task);
    refresh_data(view, service, &mut task).map_err(|denied| denied.to_string())?;
    task.container.args = match step {
        Step::PreDeploy => settings.command.clone(),
        Step::OnRollback => settings.on_rollback.clone(),
    };
    task.container.health = HealthSpec { test: HealthTest::Off, ..HealthSpec::default() };
    task.job = true;
    task.restart.condition = RestartCondition::None;
    task.resources.reservations = Resources::default();
    task.generic.clear();
    task.host_ports.clear();
    for attachment in &mut task.networks {
        if view.network(&attachment.network).is_none() {
            return Err(format!("network {} was removed", attachment.network));
        }
        attachment.aliases.clear();
        attachment.addrs.clear();
    }
    Ok(task)
}

/// Returns the result of a running step; none if it has none yet.
pub(super) fn result(view: &View, step: Step, spec: &ServiceSpec, run: &Run, now: Timestamp) -> Option<Run> {
    let limit = timeout(spec);
    let cause = |task: &Task| match task.status.err.is_empty() {
        true => task.status.state.as_str().to_owned(),
        false => task.status.err.clone(),
    };
    let (state, outcome) = match view.task(&run.task) {
        None => (RunState::Failed, "failed: its task was stopped".to_owned()),
        Some(task) if task.status.state == TaskState::Complete => {
            (RunState::Succeeded, "has succeeded".to_owned())
        }
        Some(task) if !task.is_live() || !task.is_wanted() => {
            (RunState::Failed, format!("failed: {}", cause(task)))
        }
        Some(task) if now >= run.since.plus(limit) => {
            (RunState::Failed, format!("did not finish within {} ({})", duration::format(limit), cause(task)))
        }
        Some(_) => return None,
    };
    Some(Run { state, task: run.task, since: now, message: format!("{} {outcome}", subject(step)) })
}

/// True if a task runs or is about to, on a node that is not down.
pub(crate) fn is_alive(view: &View, task: &Task) -> bool {
    let is_reachable = view.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
    task.is_live() && (is_reachable || task.node.is_empty() && task.is_wanted())
}

/// True if the task of any step of a service [is alive](is_alive).
pub(super) fn is_any_alive(view: &View, service: &ServiceId) -> bool {
    Step::ALL.iter().any(|step| {
        let id = step.service_id(service);
        view.tasks_of_service(&id).any(|task| is_alive(view, task))
    })
}

/// Returns the service to which the task of a step belongs; none if it was removed, or for any other task.
fn owner<'a>(view: &'a View, task: &Task) -> Option<&'a Arc<Service>> {
    let step = Step::of(&task.service)?;
    let service = view.service_by_name(&task.service_annotations.name)?;
    (step.service_id(&service.id) == task.service).then_some(service)
}

/// Returns the tasks that share their folders with this one: those of its service, and of its pre-deploy step.
pub(crate) fn with_step<'a>(view: &'a View, task: &Task) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
    let service = owner(view, task).map_or(task.service, |service| service.id);
    let step = Step::PreDeploy.service_id(&service);
    view.tasks_of_service(&service).chain(view.tasks_of_service(&step))
}

/// Stops the tasks with this [`Step::service_id`] whose runs have ended, and removes those of a removed service. Returns
/// false if the plan was full before the last.
pub(super) fn stop_obsolete(plan: &mut Plan, id: &ServiceId) -> bool {
    let tasks: Vec<Arc<Task>> = plan.tasks_of_service(id).cloned().collect();
    for task in tasks {
        let is_its_run = |run: &Run| run.task == task.id && run.state == RunState::Running;
        let is_needed = |service: &Service| {
            service.pending().is_some_and(|pending| is_its_run(&pending.run))
                || service.undo_run().is_some_and(is_its_run)
        };
        let (desired, reason) = match owner(plan, &task) {
            Some(service) if is_needed(service) => continue,
            Some(_) => (TaskState::Shutdown, Reason::TaskEnded),
            None => (TaskState::Remove, Reason::ServiceRemoved),
        };
        if task.desired_state < desired && plan.is_full() {
            return false;
        }
        set_desired(plan, &task, desired, reason);
    }
    true
}
