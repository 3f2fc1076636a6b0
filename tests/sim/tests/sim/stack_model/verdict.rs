//! The verdict of each service must agree with what the team sees of its tasks.

use std::sync::Arc;

use swarm_manager_core::monitoring::verdict::Health;
use swarm_manager_core::monitoring::why::Query;
use swarm_manager_core::node::absence::is_lost;
use swarm_types::node::NodeState;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::file::{SERVICES, is_good};
use super::world::{program, runs_once};
use super::{Model, SETTLED};

/// True if a running task follows three recent failures, and has not run twice as long as they did (`docs/why.md`).
fn may_still_loop(task: &Task, all: &[Arc<Task>], now: Timestamp) -> bool {
    let failed = all.iter().filter(|old| {
        (old.status.state, old.slot, &old.spec) == (TaskState::Failed, task.slot, &task.spec)
            && now.since(old.status.applied_at).as_secs() < 600
    });
    let has_run = |old: &&Arc<Task>| !old.status.running_since.is_zero();
    let lifetimes =
        failed.clone().filter(has_run).map(|old| old.status.applied_at.since(old.status.running_since));
    failed.count() >= 3 && now.since(task.status.running_since) < 2 * lifetimes.max().unwrap_or_default()
}

impl Model {
    pub(super) fn check_verdicts(&self) {
        let (view, now) = (self.world.view(), self.world.now);
        let query = Query { view: &view, now, reported: &|_| None, problems: &[] };
        let has_converged = self.file.is_good() && self.has_converged();
        for name in SERVICES {
            let Some(service) = self.world.service(name) else { continue };
            let (verdict, findings) = query.diagnose(&service);
            let rule = |rule: &str| format!("{rule}\n{name}: {verdict:?}");
            let (tasks, running) = (self.world.tasks(name), self.world.running(name));
            let wanted = || tasks.iter().filter(|task| task.is_wanted());
            let is_missing = |task: &&Arc<Task>| task.status.state < TaskState::Running && !runs_once(task);
            let is_uncovered = |task: &&Arc<Task>| {
                is_missing(task)
                    && !running
                        .iter()
                        .any(|one| one.slot == task.slot && (one.slot != 0 || one.node == task.node))
            };
            let has_failed_before = |task: &Arc<Task>| {
                tasks.iter().any(|old| {
                    old.status.state == TaskState::Failed
                        && old.desired_state == TaskState::Shutdown
                        && (old.slot, &old.spec) == (task.slot, &task.spec)
                        && task.attempt.count > 0
                })
            };
            let is_looping =
                wanted().any(|task| is_missing(&task) && !is_good(program(task)) && has_failed_before(task));
            // A later release may be the fix.
            let is_paused = service.is_paused() && !service.has_open_release();
            let has_stopped = is_paused
                || matches!(self.world.result(&service), Rollout::Failed(failure)
                if [Cause::PreDeploy, Cause::Dependency].contains(&failure.cause));
            let is_well = wanted().all(|task| {
                task.status.state == TaskState::Running && now.since(task.status.running_since).as_secs() > 5
            });
            let may_still_loop = running.iter().any(|one| may_still_loop(one, &tasks, now));
            let is_well = is_well && !may_still_loop;
            let is_problem = verdict.problem.is_some();
            self.check(
                verdict.running == running.len() as u64,
                &rule("the verdict counts the running tasks"),
            );
            let lacks_node = name == "api" && view.nodes().any(|node| !node.takes_tasks());
            // A migration that has worked before may run again, and lose its node meanwhile.
            let has_lost_run = wanted().any(|task| runs_once(task) && is_lost(task));
            let is_settled = has_converged && !lacks_node && !has_lost_run && !may_still_loop;
            self.check_if(is_settled, !is_problem, &rule("a stack that has converged has no problem"));
            self.check_if(!is_problem, findings.is_empty(), &rule("only a problem has remedies"));
            self.check_if(is_problem, !findings.is_empty(), &rule("a problem is explained"));
            self.check_if(is_looping, is_problem, &rule("a crash loop is a problem"));
            self.check_if(is_paused, is_problem, &rule("a paused update is a problem"));
            let has_recovered = is_well && !has_stopped && !running.is_empty();
            self.check_if(
                has_recovered,
                !is_problem,
                &rule("a service whose tasks all keep running has recovered"),
            );
            let lacks_task = wanted().any(|task| is_uncovered(&task));
            self.check_if(
                lacks_task,
                verdict.health != Health::Healthy,
                &rule("a healthy service lacks no task"),
            );
            // A task that is stopping may free a place for the missing one.
            let is_up =
                |task: &Task| view.node(&task.node).is_some_and(|node| node.status.state == NodeState::Ready);
            let is_stopping = |task: &Arc<Task>| {
                !task.is_wanted() && task.status.state == TaskState::Running && is_up(task)
            };
            let stays_missing = !tasks.iter().any(is_stopping)
                && wanted().any(|task| is_uncovered(&task) && now.since(task.meta.updated_at) > SETTLED);
            self.check_if(stays_missing, is_problem, &rule("a task that stays missing is a problem"));
            let is_down = running.is_empty() && verdict.wanted > 0;
            self.check_if(
                is_down,
                verdict.health != Health::Degraded,
                &rule("a service without a running task has failed"),
            );
        }
    }
}
