//! Filters of tasks.

use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::Filters;
use crate::request::Refused;

/// Filters of lists. Docker's client uses `_up-to-date` to wait for an update.
pub const LIST: &[&str] =
    &["_up-to-date", "desired-state", "id", "label", "name", "node", "runtime", "service"];

/// Selects tasks.
#[derive(Debug, Default)]
pub struct TaskFilter {
    filters: Filters,
    up_to_date: Option<bool>,
}

impl TaskFilter {
    /// Checks the values of the filters.
    ///
    /// # Errors
    /// A value can never match.
    pub fn new(filters: Filters) -> Result<TaskFilter, Refused> {
        let states: Vec<&str> = TaskState::ALL.iter().map(|state| state.as_str()).collect();
        filters.one_of("desired-state", &states)?;
        Ok(TaskFilter { up_to_date: filters.flag("_up-to-date")?, filters })
    }

    /// True if [`TaskFilter::fits`] needs the services of the tasks.
    pub fn needs_services(&self) -> bool {
        self.up_to_date.is_some()
    }

    /// True if the task matches all filters. `node`: the name of its node.
    pub fn fits(&self, task: &Task, node: Option<&str>, services: &[Service]) -> bool {
        let filters = &self.filters;
        filters.begins("id", task.id.as_str())
            && filters.begins("name", &task.name())
            && filters.any("desired-state", |wanted| is_desired(task, wanted))
            && filters.word("runtime", "container")
            && filters.any("node", |wanted| is_on(task, node, wanted))
            && filters.any("service", |wanted| is_of(task, wanted))
            && filters.labels(&task.service_annotations.labels)
            && self.up_to_date.is_none_or(|wanted| {
                let service = services.iter().find(|service| service.id == task.service);
                service.is_some_and(|service| is_up_to_date(task, service)) == wanted
            })
    }
}

/// True if the task has this desired state. Three words stand for several states.
fn is_desired(task: &Task, wanted: &str) -> bool {
    match wanted.to_ascii_lowercase().as_str() {
        "running" | "accepted" => task.is_wanted(),
        "shutdown" => !task.is_wanted(),
        other => task.desired_state.as_str() == other,
    }
}

/// True if the task is on the node with this name, id or prefix of an id. `node`: the name of the task's node.
pub(super) fn is_on(task: &Task, node: Option<&str>, wanted: &str) -> bool {
    node == Some(wanted) || task.node.as_str().starts_with(wanted)
}

/// True if the task belongs to the service with this name, id or prefix of an id.
pub(super) fn is_of(task: &Task, wanted: &str) -> bool {
    let is_named = task.service_annotations.name.eq_ignore_ascii_case(wanted);
    !task.is_standalone() && (is_named || task.service.as_str().starts_with(wanted))
}

/// True if the task runs with the current template of its service. Docker's client waits until all replicas do. After
/// an update and its rollback, unchanged tasks have an older version number of the same template.
fn is_up_to_date(task: &Task, service: &Service) -> bool {
    if service.has_open_release() {
        return false;
    }
    task.spec_version == service.spec_version || !task.spec.job && task.spec.runs_as(&service.spec.task)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::task::TaskSpec;

    use super::*;

    #[test]
    fn a_task_that_an_update_and_its_rollback_left_alone_is_up_to_date() {
        let template = |image: &str| {
            let mut spec = TaskSpec::default();
            spec.container.image = image.into();
            Arc::new(spec)
        };
        let task = Task { spec: template("web:1"), spec_version: 1, ..Task::default() };
        let mut service = Service { spec_version: 3, ..Service::default() };
        for (image, is_so) in [("web:1", true), ("web:2", false)] {
            service.spec.task = template(image);
            assert_eq!(is_up_to_date(&task, &service), is_so, "{image}");
        }
    }
}
