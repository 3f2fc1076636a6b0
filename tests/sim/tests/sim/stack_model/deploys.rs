//! The rules about whole deploys: their removals, their record, and the data to which a rollback returns. No client of the
//! model outlives its transaction, so all that follows is the work of the managers.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::stack::record_of;
use swarm_manager_core::store::View;
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::rollout::Rollout;
use swarm_types::stack::{DeployState, KEPT_DEPLOYS};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::file::{File, STACK, is_good};
use super::step::{check_rollback, deploy, release};
use super::{Model, SETTLED};

const SECOND: Duration = Duration::from_secs(1);

/// The last good state before a deploy, besides its images.
#[derive(Debug, Clone)]
pub(super) struct Point {
    pub(super) workers: Vec<String>,
    pub(super) at: Timestamp,
}

fn is_worker(name: &str) -> bool {
    name.starts_with("app_worker")
}

/// Renames the worker with another release, which may fail, and loses the leader with the client.
pub(super) fn client_dies(model: &mut Model) {
    let pause = std::mem::take(&mut model.pause);
    let broken = ["", "migrate", "", "web"][model.log.len() % 4];
    let old = model.workers();
    deploy(model, File { worker: model.log.len(), ..release(model, broken) });
    model.wait(SECOND);
    model.world.elect();
    if pause == SETTLED && model.file.worker == model.log.len() {
        model.wait(SETTLED);
        let is_whole = old.iter().all(|name| model.workers().contains(name));
        let has_failed_step = model.file.variant.has_step && broken == "migrate";
        model.check_if(
            has_failed_step && !model.file.variant.has_writer,
            is_whole,
            "a failed step removes nothing",
        );
    }
}

/// Deploys a file with a broken migration more often than the record has deploys.
pub(super) fn repeat_failed(model: &mut Model) {
    let file = if model.file.is_good() { release(model, "migrate") } else { model.file.clone() };
    let count = if model.log.len().is_multiple_of(4) { KEPT_DEPLOYS + 1 } else { 2 };
    for _ in 0..count {
        deploy(model, file.clone());
        model.wait(30 * SECOND);
    }
}

pub(super) fn roll_back_with_data(model: &mut Model) {
    let replicas = model.replicas();
    let point = model.seen.point.clone().filter(|_| model.seen.target.is_some());
    // The first deploy since then that has replaced tasks.
    let expected = point.and_then(|point| model.world.snapshots.range(point.at..).next().map(|(at, _)| *at));
    let expected = expected.filter(|at| model.seen.restored != Some(*at));
    let result = model.world.begin_data_rollback();
    let rule = format!("services and data return to the same point\n{result:?} {expected:?}");
    model.check_if(expected.is_some(), result.as_ref().ok() == expected.as_ref(), &rule);
    let Ok(taken_at) = result else { return };
    model.check(model.world.snapshots[&taken_at], "the snapshot from before a failed deploy stays");
    model.check(model.seen.restored != Some(taken_at), "a snapshot is restored once");
    model.seen.restored = Some(taken_at);
    check_rollback(model, &Ok(()), replicas);
    model.seen.note_rollback(true);
    let is_done = (0..60).any(|_| {
        model.wait(SECOND);
        model.world.finish_data_rollback()
    });
    model.check(is_done, "the tasks of a rollback with data stop");
}

impl Model {
    pub(super) fn workers(&self) -> Vec<String> {
        let mut names =
            Vec::from_iter(self.world.view().services().map(|one| one.spec.annotations.name.clone()));
        names.retain(|name| is_worker(name));
        names.sort();
        names
    }

    /// Checks a task that has got its node. `before`: the state until then.
    pub(super) fn check_writers(&self, before: &View, task: &Task) {
        let (is_step, view) = (Step::of(&task.service).is_some(), self.world.view());
        let is_earlier_writer = |old: &&Arc<Task>| {
            let is_replaced =
                if is_step { view.service(&old.service).is_none() } else { old.service != task.service };
            is_worker(&old.service_annotations.name) && is_replaced
        };
        let mut earlier = before.tasks().filter(is_earlier_writer);
        let applies = self.file.variant.has_writer && (is_step || is_worker(&task.service_annotations.name));
        let is_alone =
            !applies || earlier.all(|old| !old.is_live() || old.status.state < TaskState::Assigned);
        self.check_if(applies, is_alone, "a renamed writer stops before its successor and before any step");
    }

    pub(super) fn check_result_of_good_file(&self) {
        let view = self.world.view();
        let deploys = &record_of(&view, STACK).unwrap().deploys;
        let has_ended_well =
            matches!(deploys.last().unwrap().state, DeployState::Succeeded | DeployState::Undone);
        self.check(has_ended_well, &format!("no failure is shown after the good file\n{deploys:?}"));
    }

    pub(super) fn check_record(&self) {
        let view = self.world.view();
        let deploys = &record_of(&view, STACK).unwrap().deploys;
        let last = deploys.last().unwrap();
        let has_succeeded =
            |name: &str| self.world.result(view.service_by_name(name).unwrap()) == Rollout::Succeeded;
        let is_done = self.file.is_good()
            && last.state != DeployState::Undone
            && self.has_converged()
            && view.services().all(|service| has_succeeded(&service.spec.annotations.name));
        let rule = |rule: &str| format!("{rule}\n{deploys:?}");
        if is_done && !self.seen.has_withdrawn {
            self.check(
                last.state == DeployState::Succeeded,
                &rule("a deploy that has converged has succeeded"),
            );
            let only = [format!("app_worker{}", self.file.worker)];
            self.check(self.workers() == only, &rule("a deploy ends with its removals"));
        }
        let is_broken = |name: &str| {
            !is_good(&self.file.images[name]) && self.images().get(name) == self.file.images.get(name)
        };
        let is_last_broken = |name: &str| {
            is_broken(name)
                && last.services.iter().any(|one| one.is_changed && one.image == self.file.images[name])
        };
        // The release of a stopped service does not fail.
        if ["db", "api", "job", "migrate"].into_iter().any(is_last_broken) {
            self.check(last.state != DeployState::Succeeded, &rule("a broken deploy never succeeds"));
        }
        if deploys.len() > KEPT_DEPLOYS {
            let is_bounded = deploys.len() == KEPT_DEPLOYS + 1 && deploys[0].state == DeployState::Succeeded;
            self.check(is_bounded, &rule("only the last deploy that has succeeded stays longer"));
        }
    }
}
