//! Dirty: whether a change of its service requires that a task is replaced.
//!
//! Reads:   a task and its service; where constraints have changed, its node.
//! Writes:  nothing.
//! Never:   looks at times.
//! Start:   [`is_dirty`].

use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::task::Task;

use crate::store::View;

/// True if an update must replace the task. Other placement rules are not enough if the task's node satisfies them: the
/// container would be the same (as in Swarm).
pub fn is_dirty(view: &View, task: &Task, service: &Service) -> bool {
    let wanted = &service.spec.task;
    // A task that follows its volume may lack a constraint of its release.
    let is_placed = || task.spec.placement == wanted.placement || may_stay(view, task, service);
    task.spec_version != service.spec_version
        && !((task.is_of(service) || task.spec.runs_as(wanted)) && is_placed())
}

/// True if the task counts for the last change of its service. For a job, each version is another run.
pub(crate) fn is_current(view: &View, task: &Task, service: &Service) -> bool {
    match service.spec.mode.is_job() {
        true => task.spec_version == service.spec_version,
        false => !is_dirty(view, task, service),
    }
}

fn may_stay(view: &View, task: &Task, service: &Service) -> bool {
    let placement = &service.spec.task.placement;
    let beside = |other: &&Arc<Task>| other.service == service.id && other.is_wanted() && other.is_live();
    let count = match placement.max_replicas_per_node {
        0 => 0,
        _ => view.tasks_on_node(&task.node).filter(beside).count(),
    };
    view.node(&task.node).is_some_and(|node| placement.allows(node, count))
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::task::placement::Constraint;
    use swarm_types::testing::service;

    #[test]
    fn only_another_template_makes_dirty() {
        let view = View::default();
        let spec = service("web").build();
        let mut s = Service { id: "s".into(), spec: spec.clone(), spec_version: 1, ..Service::default() };
        let task = Task { spec: spec.task.clone(), spec_version: 1, ..Task::default() };
        assert!(!is_dirty(&view, &task, &s));
        s.spec = service("web").image("image:2").build();
        s.spec_version = 2;
        assert!(is_dirty(&view, &task, &s));
        s.spec = service("web").build();
        s.spec_version = 3;
        assert!(!is_dirty(&view, &task, &s), "rolled back: equal again");
        let constrained = |text| {
            service("web").with(|_, task| task.placement.constraints = vec![Constraint::parse(text).unwrap()])
        };
        s.spec = constrained("node.role==worker").build();
        assert!(is_dirty(&view, &task, &s), "it has no node that could satisfy it");
    }
}
