//! Finds a task by its name (`web.3`), its id, or the name of its service.

use swarm_ctl_base::client::{Client, Tasks, task_name};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::GetTaskRequest;
use swarm_types::container::health::HealthState;
use swarm_types::id::is_prefix;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

/// A task that has a container on a node.
#[derive(Debug, Clone)]
pub struct RunningTask {
    pub id: String,
    /// `web.3`, or `web.NODE` for a global service.
    pub name: String,
    pub node: String,
    pub node_name: String,
}

/// Returns the running task with this name or id. For a service, selects one of its tasks and prints its name on
/// standard error.
pub async fn running(client: &Client, reference: &str) -> Outcome<RunningTask> {
    let (Tasks { tasks, node_names: names }, is_service) = match client.tasks(Some(reference)).await {
        Ok(found) => (found, true),
        Err(Failure::NotFound(_)) => (client.tasks(None).await?, false),
        Err(failure) => return Err(failure),
    };
    let name = |task: &Task| task_name(task, &names, false);
    let found = match is_service {
        true => choose(&tasks),
        false => named(&tasks, reference, &name)?,
    };
    let Some(task) = found else { return Err(none_runs(client, reference, is_service).await) };
    let node_name = names.get(task.node.as_str()).cloned().unwrap_or_else(|| task.node.to_string());
    let found =
        RunningTask { id: task.id.to_string(), name: name(task), node: task.node.to_string(), node_name };
    if is_service && tasks.iter().filter(|task| has_container(task)).count() > 1 {
        output::note(&format!("{} on {}", found.name, found.node_name));
    }
    Ok(found)
}

/// True if the task's program is running. It may not be healthy yet.
fn has_container(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Starting | TaskState::Running)
}

/// Selects a task of a service: preferably one that runs and is healthy, then the lowest slot.
fn choose(tasks: &[Task]) -> Option<&Task> {
    let rank = |task: &&Task| {
        let health = task.status.container.as_ref().and_then(|container| container.health.as_ref());
        let unfit = health.is_some_and(|health| health.state != HealthState::Healthy);
        (!task.is_wanted(), task.status.state != TaskState::Running, unfit, task.slot, task.id)
    };
    tasks.iter().filter(|task| has_container(task)).min_by_key(rank)
}

/// Returns the task with this name, or with this unique prefix of an id.
fn named<'a>(
    tasks: &'a [Task],
    reference: &str,
    name: &dyn Fn(&Task) -> String,
) -> Outcome<Option<&'a Task>> {
    let of_name = tasks.iter().filter(|task| {
        has_container(task)
            && (name(task) == reference || task.name() == reference || task.full_name() == reference)
    });
    if let Some(task) = of_name.max_by_key(|task| (task.is_wanted(), task.meta.created_at, task.id)) {
        return Ok(Some(task));
    }
    let mut of_id = tasks.iter().filter(|task| is_prefix(reference, task.id.as_str()));
    match (of_id.next(), of_id.next()) {
        (Some(_), Some(_)) => {
            Err(Failure::Refused(format!("`{reference}` matches multiple tasks: use a longer ID prefix")))
        }
        (task, _) => Ok(task.filter(|task| has_container(task))),
    }
}

/// Returns the error that explains why no running task was found.
async fn none_runs(client: &Client, reference: &str, is_service: bool) -> Failure {
    if client.is_worker() {
        return Failure::NotFound(format!(
            "no task {reference} is running on this node, and workers only know their own tasks: use a manager (--context, or \
             swarmctl there)"
        ));
    }
    if is_service {
        return Failure::Refused(format!(
            "no task of service {reference} is running: `swarmctl service ps {reference}` shows why"
        ));
    }
    match get(client, reference).await {
        Ok(task) => {
            let why =
                if task.status.err.is_empty() { String::new() } else { format!(" ({})", task.status.err) };
            Failure::Refused(format!("task {reference} is not running: it is {}{why}", task.status.state))
        }
        Err(Failure::NotFound(_)) => Failure::NotFound(format!("no such task or service: {reference}")),
        Err(failure) => failure,
    }
}

/// Returns a task in any state.
pub async fn get(client: &Client, reference: &str) -> Outcome<Task> {
    if client.is_worker() {
        let mut own = client.tasks(None).await?.tasks.into_iter();
        let found = own.find(|task| task.id.as_str() == reference || task.name() == reference);
        return found.ok_or_else(|| Failure::NotFound(format!("task {reference} is no longer on this node")));
    }
    let request = GetTaskRequest { reference: reference.to_owned() };
    let task = client.control().get_task(request).await?.into_inner().task;
    let missing = Malformed { field: "task".into(), problem: "missing".into() };
    Ok(Task::try_from(task.ok_or(missing)?)?)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::meta::Annotations;

    use super::*;

    fn task(id: &str, slot: u64, state: TaskState) -> Task {
        let mut task = Task { id: id.into(), slot, desired_state: TaskState::Running, ..Task::default() };
        task.service_annotations = Arc::new(Annotations { name: "web".into(), ..Annotations::default() });
        task.status.state = state;
        task
    }

    #[test]
    fn of_a_service_the_first_that_runs_is_taken() {
        let tasks = [
            task("a", 1, TaskState::Failed),
            task("b", 1, TaskState::Starting),
            task("d", 3, TaskState::Running),
            task("c", 2, TaskState::Running),
        ];
        assert_eq!(choose(&tasks).unwrap().id.as_str(), "c");
        assert!(choose(&tasks[..1]).is_none());
    }

    #[test]
    fn a_name_means_the_run_of_now() {
        let tasks = [
            task("abcd1", 1, TaskState::Failed),
            task("abcd2", 1, TaskState::Running),
            task("dbxyz", 2, TaskState::Running),
        ];
        let find = |reference| {
            named(&tasks, reference, &Task::name)
                .map(|task| task.map(|task| task.id.to_string()))
                .map_err(|e| e.to_string())
        };
        assert_eq!(find("web.1"), Ok(Some("abcd2".into())));
        assert_eq!((find("dbxy"), find("db")), (Ok(Some("dbxyz".into())), Ok(None)));
        assert_eq!((find("web.3"), find("abcd1"), find("")), (Ok(None), Ok(None), Ok(None)));
        assert!(find("abcd").unwrap_err().contains("multiple"));
    }
}
