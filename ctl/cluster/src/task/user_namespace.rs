//! Notes about running tasks without a user namespace, for lists of tasks and `swarmctl check`.

use std::collections::BTreeMap;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::GetClusterRequest;
use swarm_types::container::user_namespace::Userns;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

/// Returns the setting of the cluster.
pub(crate) async fn setting(client: &Client) -> Outcome<Userns> {
    let cluster = client.control().get_cluster(GetClusterRequest {}).await?.into_inner().cluster;
    let spec = cluster.and_then(|cluster| cluster.spec).unwrap_or_default();
    Ok(match spec.user_namespaces() && spec.user_namespaces_required() {
        true => Userns::Required,
        false => Userns::of_setting(spec.user_namespaces()),
    })
}

/// Returns the reason why the container of a task has no user namespace; `None` if it has one, or does not exist.
pub(super) fn reason(task: &Task) -> Option<&str> {
    task.spec.container.privileges.userns.reason_for_none(task.status.container.as_ref()?)
}

/// Prints the notes for a list. They leave out the tasks that only follow a setting that is or was off.
pub(super) fn print_exceptions(tasks: &[Task]) {
    let chosen = tasks.iter().filter(|task| task.spec.container.privileges.userns != Userns::Unset);
    notes(chosen).iter().for_each(|note| output::note(note));
}

/// Prints the notes for the whole cluster. Prints none if no leader answers: other lines of `check` report that.
pub async fn print_all(client: &Client) {
    let Ok(is_on) = setting(client).await.map(Userns::is_own) else { return };
    let Ok(answer) = client.stored_tasks(Vec::new(), Vec::new()).await else { return };
    let tasks: Vec<Task> = answer.tasks.into_iter().filter_map(|task| Task::try_from(task).ok()).collect();
    if is_on {
        notes(tasks.iter()).iter().for_each(|note| output::note(note));
    } else {
        print_exceptions(&tasks);
        output::note("Note: user namespaces are off; swarmctl update --user-namespaces=on turns them on.");
    }
}

/// Returns a note for each service and reason.
fn notes<'a>(tasks: impl Iterator<Item = &'a Task>) -> Vec<String> {
    let mut counts: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for task in tasks.filter(|task| task.status.state == TaskState::Running) {
        if let Some(reason) = reason(task) {
            *counts.entry((task.service_annotations.name.as_str(), reason)).or_default() += 1;
        }
    }
    let note = |((service, reason), count): ((&str, &str), usize)| match count {
        1 => format!("Note: 1 task of {service} has no user namespace: {reason}."),
        _ => format!("Note: {count} tasks of {service} have no user namespace: {reason}."),
    };
    counts.into_iter().map(note).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::task::ContainerStatus;

    use super::*;

    fn task(service: &str, userns: Userns, reason: &str, state: TaskState) -> Task {
        let mut task = Task::default();
        Arc::make_mut(&mut task.service_annotations).name = service.into();
        Arc::make_mut(&mut task.spec).container.privileges.userns = userns;
        task.status.state = state;
        task.status.container = Some(ContainerStatus { without_userns: reason.into(), ..Default::default() });
        task
    }

    #[test]
    fn running_tasks_without_one_are_counted_by_service_and_reason() {
        let tasks = [
            task("web", Userns::Private, "", TaskState::Running),
            task("vpn", Userns::Private, "it is privileged", TaskState::Running),
            task("vpn", Userns::Private, "it is privileged", TaskState::Running),
            task("vpn", Userns::Private, "it is privileged", TaskState::Failed),
            task("disk", Userns::Host, "", TaskState::Running),
        ];
        let expected = [
            "Note: 1 task of disk has no user namespace: it has --userns=host.",
            "Note: 2 tasks of vpn have no user namespace: it is privileged.",
        ];
        assert_eq!(notes(tasks.iter()), expected);
    }
}
