//! Dependency: whether the tasks or the update of a service must wait for another service.
//!
//! Reads:   services and their tasks.
//! Writes:  nothing.
//! Never:   holds back a release that has been allowed to start.
//! Start:   [`not_ready`], [`Waiting`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::gate::{Dependencies, Need};
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::releases::ReleaseId;
use swarm_types::service::status::Direction;
use swarm_types::service::{Dependency, DependencyCondition, Mode, Service, ServiceSpec, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::node::absence::is_away;
use crate::store::{Event, Object, View};
use crate::task::dirty::is_dirty;
use crate::task::rules::has_succeeded;

/// Returns the first unmet dependency of a held release, as text.
pub fn not_ready(view: &View, service: &Service) -> Option<String> {
    let dependencies = service.releases.current.dependencies.as_ref();
    open(view, &service.spec, dependencies).next().map(|open| open.words())
}

/// A dependency of a waiting release on a service that exists.
pub(crate) struct Awaited<'a> {
    dependency: &'a Dependency,
    pub(crate) service: &'a Arc<Service>,
    need: Option<Need>,
}

impl Awaited<'_> {
    /// Returns what the release waits for, as text that follows the name of its service.
    pub(crate) fn words(&self) -> String {
        match self.dependency.condition {
            DependencyCondition::Running => format!("waits for service {} to run", self.dependency.service),
            DependencyCondition::Completed => {
                format!("waits for service {} to complete", self.dependency.service)
            }
        }
    }

    /// See [`withdrawal()`].
    pub(crate) fn withdrawal(&self) -> Option<String> {
        withdrawal(self.service, self.need?)
    }
}

/// Returns the dependencies that are not met of the release with this spec and this wait.
pub(crate) fn open<'a>(
    view: &'a View,
    spec: &'a ServiceSpec,
    dependencies: Option<&'a Dependencies>,
) -> impl Iterator<Item = Awaited<'a>> {
    let awaited = move |dependency: &'a Dependency| {
        let service = view.service_by_name(&dependency.service)?;
        Some(Awaited { dependency, service, need: need_of(dependencies?, spec, service) })
    };
    spec.depends_on.iter().filter_map(awaited).filter(|awaited| !is_met(view, awaited))
}

/// Returns the release of a dependency that the one with `spec` needs; none if any will do.
pub(super) fn need_of(dependencies: &Dependencies, spec: &ServiceSpec, other: &Service) -> Option<Need> {
    match &dependencies.needs {
        Some(needs) => needs.iter().copied().find(|need| need.service == other.id),
        None => inferred_need(dependencies.since, spec.revision(), other),
    }
}

/// Does the same for a wait that a manager of 0.6.0 has stored with nothing but its time.
fn inferred_need(since: Timestamp, deploy: u64, other: &Service) -> Option<Need> {
    let (current, unused) = (&other.releases.current, other.releases.unused_id());
    let rollback = current.update.as_ref().filter(|update| update.direction == Direction::Back);
    // A correction by hand lacks the number of the deploy too.
    let is_behind = current.base < current.id || other.pending().is_some();
    let has_lost_deploy = is_behind && other.last_deploy >= deploy && other.spec.revision() < deploy;
    let is_withdrawn = has_lost_deploy || rollback.is_some_and(|update| update.started_at >= since);
    let was_stopped =
        other.spec.mode.is_stopped() && other.previous_spec().is_none_or(|spec| spec.mode.is_stopped());
    (!was_stopped).then_some(Need {
        service: other.id,
        release: if is_withdrawn { current.id.following() } else { ReleaseId::NONE },
        first_joint: if current.deploy < deploy { unused } else { ReleaseId::NONE },
    })
}

/// Returns how a service has lost the needed release, as text that follows its name. None if it has that release or a later
/// one, or is about to get it.
fn withdrawal(service: &Service, need: Need) -> Option<String> {
    if service.releases.current.base >= need.release {
        return service.newest_spec().mode.is_stopped().then(|| "was scaled to 0".into());
    }
    match service.pending().filter(|next| next.id >= need.release) {
        Some(next) if next.is_open() => None,
        Some(next) if next.run.state == RunState::Failed => Some(format!("has failed: {}", next.run.message)),
        Some(_) | None => Some("was rolled back".into()),
    }
}

fn is_met(view: &View, awaited: &Awaited<'_>) -> bool {
    let &Awaited { dependency, service: other, need } = awaited;
    if other.has_open_release() || awaited.withdrawal().is_some() {
        return false;
    }
    let current = || view.tasks_of_service(&other.id).filter(|task| !is_dirty(view, task, other));
    let is_complete = |task: &Task| task.status.state == TaskState::Complete;
    match (dependency.condition, other.spec.mode) {
        (_, Mode::Replicated { replicas: 0 }) => true,
        (DependencyCondition::Running, _) if other.is_scheduled() => true,
        _ if other.is_held() => false,
        (DependencyCondition::Completed, Mode::ReplicatedJob { .. } | Mode::GlobalJob) => {
            has_completed(view, other)
        }
        (DependencyCondition::Completed, Mode::Replicated { .. } | Mode::Global) => {
            current().any(|task| is_complete(task))
        }
        (DependencyCondition::Running, Mode::ReplicatedJob { .. } | Mode::GlobalJob) => {
            current().any(|task| task.status.state >= TaskState::Running)
        }
        (DependencyCondition::Running, Mode::Replicated { .. } | Mode::Global) => {
            let runs = |task: &Task| task.status.state == TaskState::Running;
            let has_run =
                |task: &Task| has_succeeded(task) || is_complete(task) && task.spec.restart.is_periodic();
            let mut serving = view.tasks_of_service(&other.id).filter(|task| task.is_wanted() && runs(task));
            if is_changing(other) && serving.any(|task| is_dirty(view, task, other) && !is_away(view, task)) {
                return false;
            }
            // Old tasks suffice if the update that has stopped belongs to an earlier deploy.
            let is_earlier = other.update_state().is_some()
                && need.is_some_and(|need| other.releases.current.id < need.first_joint);
            is_earlier && !is_changing(other) && serving.next().is_some()
                || other.predecessor().is_none() && current().any(|task| runs(task) || has_run(task))
        }
    }
}

/// True if the last run of a job has done all of its work.
pub(crate) fn has_completed(view: &View, job: &Service) -> bool {
    let of_this_run = || view.tasks_of_service(&job.id).filter(|task| task.spec_version == job.spec_version);
    let completed = of_this_run().filter(|task| task.status.state == TaskState::Complete);
    if let Mode::ReplicatedJob { completions, .. } = job.spec.mode {
        return completed.count() as u64 >= completions;
    }
    // Earlier attempts on a node do not count once one has completed there.
    let done: BTreeSet<_> = completed.map(|task| task.node).collect();
    !done.is_empty() && of_this_run().all(|task| done.contains(&task.node))
}

/// True for a job without a schedule, and for a service whose completion another one awaits.
pub(crate) fn runs_once(view: &View, service: &Service) -> bool {
    let awaits = |one: &Dependency| {
        one.condition == DependencyCondition::Completed
            && one.service.eq_ignore_ascii_case(&service.spec.annotations.name)
    };
    !service.is_scheduled()
        && (service.spec.mode.is_job()
            || view.services().flat_map(|other| &other.spec.depends_on).any(awaits))
}

/// True if the spec of a service names the other one as a dependency.
pub fn depends_on(view: &View, service: &ServiceId, other: &ServiceId) -> bool {
    let (Some(service), Some(other)) = (view.service(service), view.service(other)) else { return false };
    let name = &other.spec.annotations.name;
    service.spec.depends_on.iter().any(|dependency| dependency.service.eq_ignore_ascii_case(name))
}

fn is_changing(service: &Service) -> bool {
    let state = service.update_state();
    matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Waiting items, by the name of the service that they wait for.
#[derive(Debug, Clone)]
pub struct Waiting<T>(BTreeMap<String, BTreeSet<T>>);

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Waiting(BTreeMap::new())
    }
}

impl<T: Ord + Copy> Waiting<T> {
    /// Registers `who` to be checked again after a change of the service itself, which may have run by then, or of one
    /// of its dependencies.
    pub fn add(&mut self, service: &Service, who: T) {
        if service.spec.depends_on.is_empty() && service.releases.current.writers.is_empty() {
            return;
        }
        let others = service.spec.depends_on.iter().map(|dependency| &dependency.service);
        for name in others.chain([&service.spec.annotations.name]) {
            self.0.entry(name.to_ascii_lowercase()).or_default().insert(who);
        }
    }
    /// Removes and returns the items that may be waiting for this event.
    pub fn woken(&mut self, event: &Event) -> BTreeSet<T> {
        if self.0.is_empty() {
            return BTreeSet::new();
        }
        let (Event::Created(object) | Event::Updated { new: object, .. } | Event::Deleted(object)) = event;
        let name = match object {
            Object::Task(task) => &task.service_annotations.name,
            Object::Service(service) => &service.spec.annotations.name,
            Object::Cluster(_)
            | Object::Node(_)
            | Object::Network(_)
            | Object::Data(_)
            | Object::Volume(_)
            | Object::Stack(_) => {
                return BTreeSet::new();
            }
        };
        self.0.remove(&name.to_ascii_lowercase()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::node::Availability;
    use swarm_types::task::policy::RestartCondition;
    use swarm_types::testing::service;

    use super::*;
    use crate::testbed::Testbed;

    const SECOND: Duration = Duration::from_secs(1);

    fn after(
        name: &str,
        image: &str,
        other: &str,
        condition: DependencyCondition,
    ) -> swarm_types::service::ServiceSpec {
        let dependency = Dependency { service: other.into(), condition };
        service(name).image(image).with(|spec, _| spec.depends_on = vec![dependency]).build()
    }
    fn states(world: &Testbed, id: &ServiceId) -> Vec<(TaskState, String)> {
        let view = world.view();
        let wanted = view.tasks_of_service(id).filter(|task| task.is_wanted());
        wanted.map(|task| (task.status.state, task.status.err.clone())).collect()
    }

    #[test]
    fn a_service_starts_when_the_other_one_runs() {
        let mut world = Testbed::new(&["w1", "w2"]);
        let web = world.service(after("web", "web:1", "db", DependencyCondition::Running));
        // A missing service is not waited for. A global service is checked by another code path.
        world.settle(SECOND);
        assert_eq!(world.running(&web, "web:1"), 1);
        let mut agent = after("agent", "agent:1", "db", DependencyCondition::Running);
        agent.mode = Mode::Global;
        let db = world.service(service("db").constraint("node.labels.disk==ssd").build());
        let agent = world.service(agent);
        let api = world.service(after("api", "api:1", "DB", DependencyCondition::Running));
        world.settle(SECOND);
        let why = "waits for service DB to run".to_owned();
        assert_eq!(states(&world, &api), [(TaskState::Pending, why)]);
        assert_eq!(world.running(&agent, "agent:1"), 0);
        world.edit_node("w1", |node| {
            node.spec.annotations.labels.insert("disk".into(), "ssd".into());
        });
        world.settle(SECOND);
        let counts = [&db, &api, &agent]
            .map(|id| states(&world, id).iter().filter(|s| s.0 == TaskState::Running).count());
        assert_eq!(counts, [1, 1, 2]);
    }

    #[test]
    fn an_update_waits_for_that_of_the_other_service() {
        let mut world = Testbed::new(&["w1"]);
        let db = world.service(service("db").image("db:1").build());
        let web = world.service(after("web", "web:1", "db", DependencyCondition::Running));
        world.settle(SECOND);
        world.service(after("web", "web:2", "db", DependencyCondition::Running));
        world.service(service("db").image("db:2").constraint("node.labels.disk==ssd").build());
        world.settle(SECOND);
        // No node fits `db:2`.
        assert_eq!((world.running(&db, "db:1"), world.running(&web, "web:1")), (1, 1));
        assert_eq!(world.update_of(&web), "updating: waits for service db to run");
        world.service(service("db").image("db:3").build());
        world.settle(Duration::from_secs(60));
        assert_eq!((world.running(&db, "db:3"), world.running(&web, "web:2")), (1, 1));
        assert_eq!(world.update_of(&web), "completed: update completed");
    }

    #[test]
    fn a_service_that_has_run_is_started_again_without_the_other() {
        let mut world = Testbed::new(&["w1", "w2"]);
        world.service(service("db").constraint("node.labels.disk==ssd").build());
        world.edit_node("w1", |node| {
            node.spec.annotations.labels.insert("disk".into(), "ssd".into());
        });
        let web = world.service(after("web", "web:1", "db", DependencyCondition::Running));
        world.settle(SECOND);
        world.edit_node("w1", |node| node.spec.availability = Availability::Drain);
        let view = world.view();
        for task in view.tasks_of_service(&web) {
            world.set_task(task, TaskState::Failed);
        }
        world.settle(Duration::from_secs(10));
        assert_eq!(world.running(&web, "web:1"), 1);
    }

    #[test]
    fn what_has_to_complete_is_waited_for() {
        let mut world = Testbed::new(&["w1"]);
        let once = service("migrate").with(|_, task| task.restart.condition = RestartCondition::OnFailure);
        let migrate = world.service(once.build());
        let web = world.service(after("web", "web:1", "migrate", DependencyCondition::Completed));
        world.settle(SECOND);
        assert_eq!(world.running(&web, "web:1"), 0);
        let view = world.view();
        let task = view.tasks_of_service(&migrate).next().unwrap();
        world.set_task(task, TaskState::Complete);
        world.settle(SECOND);
        assert_eq!(world.running(&web, "web:1"), 1);
        assert_eq!(world.running(&migrate, "image:1"), 0);
    }
}
