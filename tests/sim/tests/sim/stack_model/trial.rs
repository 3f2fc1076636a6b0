//! The rules of a release's trial. Every broken server of the model fails within it.

use swarm_manager_core::node::absence::is_away;
use swarm_manager_core::store::View;
use swarm_types::service::rollout::Rollout;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::Model;
use super::file::is_good;
use super::world::{program, runs_once};

impl Model {
    /// Returns the number of tasks of a service that run and work.
    pub(super) fn healthy(&self, name: &str) -> u64 {
        self.world.running(name).iter().filter(|task| is_good(program(task))).count() as u64
    }

    /// Checks a change of a task. `api` has no room for two tasks on a node, and `db` has a volume.
    pub(super) fn check_old_task_stays(&self, before: &View, task: &Task) {
        let Some(old) = before.task(&task.id) else { return };
        let is_stopped = old.desired_state == TaskState::Running && task.desired_state == TaskState::Shutdown;
        let may_stay = task.status.state == TaskState::Running
            && before.node(&task.node).is_some_and(|node| node.takes_tasks())
            && !is_away(before, old);
        if self.file.variant.order == "start-first"
            && program(task).starts_with("good-web")
            && is_stopped
            && may_stay
        {
            let mut successors = before
                .tasks_of_service(&task.service)
                .filter(|new| new.is_wanted() && new.relieves == task.id)
                .peekable();
            self.check_if(
                successors.peek().is_some(),
                successors.all(|new| is_good(program(new))),
                "with start-first, a broken release stops no task",
            );
        }
    }

    pub(super) fn check_no_false_success(&self) {
        for name in ["db", "api", "web"] {
            let Some(service) = self.world.service(name) else { continue };
            let image = &service.spec.task.container.image;
            let is_tried = |task: &Task| task.is_wanted() && program(task) == image && !runs_once(task);
            if !is_good(image) && self.world.tasks(name).iter().any(|task| is_tried(task)) {
                self.check(
                    self.world.result(&service) != Rollout::Succeeded,
                    "a broken release is never a success",
                );
            }
        }
    }
}
