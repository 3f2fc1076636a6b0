//! The rules that hold at any time. They judge by what the team has deployed and what has run, not by the managers' records.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_manager_core::store::{Event, Object, SlotKey, View};
use swarm_tests_sim::invariants::drains_take_turns;
use swarm_types::node::Node;
use swarm_types::service::Mode;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::rollout::{self, Rollout};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::Model;
use super::deploys::Point;
use super::file::{File, Images, SERVICES, is_good};
use super::world::{has_room, program, runs_once};

/// Result of the last deploy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Outcome {
    /// It may have been interrupted just before or just after its success.
    #[default]
    Open,
    /// It has succeeded, or was undone.
    Good,
    Failed,
}

/// What the team has seen.
#[derive(Default)]
pub(super) struct Observer {
    /// Images that have served, or done their work.
    pub(super) worked: BTreeSet<String>,
    /// Images to which `stack rollback` must return; none if that is open.
    pub(super) target: Option<Images>,
    pub(super) point: Option<Point>,
    /// Time of the last snapshot that was restored.
    pub(super) restored: Option<Timestamp>,
    /// True if the team has rolled a service back since the last deploy.
    pub(super) has_withdrawn: bool,
    /// True if the team has removed the secret, without which a rollback may be refused.
    pub(super) has_lost_secret: bool,
    deployed: Vec<File>,
    outcome: Outcome,
    /// Slots of `web` that a rollout has taken from a good image, and that have none now.
    lost: BTreeSet<u64>,
    /// Domain of the last good state, with its service and image.
    site: Option<(String, &'static str, String)>,
}

impl Observer {
    pub(super) fn note_rollback(&mut self, is_of_stack: bool) {
        (self.site, self.has_withdrawn) = (None, true);
        if is_of_stack {
            self.outcome = Outcome::Open;
        }
    }

    /// True if the last change of the file has left this image as it was.
    pub(super) fn has_outlasted_a_deploy(&self, image: &str) -> bool {
        let mut changes = self.deployed.windows(2).filter(|pair| pair[0] != pair[1]);
        let has_image = |file: &File| file.images.values().any(|own| own == image);
        changes.next_back().is_some_and(|pair| pair.iter().all(has_image))
    }
}

impl Model {
    pub(super) fn images(&self) -> Images {
        let image = |name| Some((name, self.world.service(name)?.newest_spec().task.container.image.clone()));
        SERVICES.into_iter().filter_map(image).collect()
    }

    pub(super) fn replicas(&self) -> u64 {
        let Mode::Replicated { replicas } = self.world.service("web").unwrap().spec.mode else {
            unreachable!()
        };
        replicas
    }

    pub(super) fn is_step_running(&self) -> bool {
        let pending = self.world.service("web").and_then(|web| web.pending().cloned());
        pending.is_some_and(|pending| pending.run.state == RunState::Running)
    }

    /// True if the service has tasks, and its last change has succeeded.
    pub(super) fn is_steady(&self, name: &str) -> bool {
        !self.world.running(name).is_empty()
            && self.world.result(&self.world.service(name).unwrap()) == Rollout::Succeeded
    }

    /// True if all services have the images of the file, and run them where a node is active.
    pub(super) fn has_converged(&self) -> bool {
        let active = self.world.view().nodes().filter(|node| node.takes_tasks()).count() as u64;
        self.images().into_iter().all(|(name, image)| {
            let running = self.world.running(name);
            let wanted = match name {
                "web" => self.replicas(),
                "api" => active,
                _ => u64::from(name == "db"),
            };
            let is_monitored =
                |task: &Arc<Task>| self.world.now.since(task.status.running_since).as_secs() > 5;
            let has_result = match self.world.result(&self.world.service(name).unwrap()) {
                Rollout::Succeeded => true,
                // A service that the deploy has left as it is keeps the result of its last change.
                Rollout::Failed(failure) if failure.cause == rollout::Cause::RolledBack => true,
                Rollout::Failed(failure) => {
                    failure.cause == rollout::Cause::NoNode && name == "api" && active < 3
                }
                Rollout::InProgress => false,
            };
            image == self.file.images[name]
                && (self.seen.worked.contains(&image) || name == "web")
                && running.len() as u64 == wanted
                && running.iter().all(|task| program(task) == image && is_monitored(task))
                && has_result
        })
    }

    /// `before` and `point`: the state until now.
    pub(super) fn note_deploy(&mut self, file: File, is_new: bool, before: Images, point: Point) {
        let is_stopped = file.holder == "web" && self.replicas() == 0;
        let seen = &mut self.seen;
        if is_new {
            seen.has_withdrawn = false;
            if seen.outcome == Outcome::Good {
                seen.point = Some(point);
            }
            seen.target = match seen.outcome {
                Outcome::Good => Some(before)
                    .filter(|all| !seen.has_lost_secret && all.values().all(|one| seen.worked.contains(one))),
                Outcome::Failed => seen.target.take(),
                Outcome::Open => None,
            };
        }
        if is_new || file.is_good() {
            seen.outcome = Outcome::Open;
        }
        // The release of a stopped service does not fail.
        if file.is_good() || is_stopped {
            seen.site = None;
        }
        seen.deployed.push(file.clone());
        self.file = file;
    }

    /// An update takes one replica, so it may stop a serving task only while no other one has made way for a successor.
    fn check_shared_budget(&self, old: &Task, task: &Task) {
        let view = self.world.view();
        let has_taken_over = |new: &&Arc<Task>| {
            let is_coming =
                new.is_wanted() && (TaskState::Assigned..TaskState::Running).contains(&new.status.state);
            is_coming && view.task(&new.relieves).is_some_and(|old| !old.is_wanted())
        };
        let down = Vec::from_iter(view.tasks_of_service(&task.service).filter(has_taken_over));
        let is_stopped = old.is_up() && !old.is_closed() && task.desired_state == TaskState::Shutdown;
        // Otherwise the stop has another reason, which the error names.
        let is_by_update = task.status.err.is_empty()
            && down.iter().any(|new| new.relieves == task.id && new.origin.cause == Cause::SpecChanged);
        self.check_if(is_stopped && is_by_update, down.len() == 1, "an update shares the budget with drains");
    }

    pub(super) fn check_commit(&mut self, before: &View, events: &[Event]) {
        for event in events {
            let Some(Object::Task(task)) = event.now() else { continue };
            let image = program(task);
            if event.before().is_none() {
                self.check_new_task(before, task);
            }
            // `api` runs once on each node. Broken tasks try all nodes.
            if before.task(&task.id).is_none_or(|old| old.node.is_empty())
                && !image.contains("api")
                && is_good(image)
            {
                let is_full = |node: &Arc<Node>| !node.description.disk_pressure.is_empty();
                let has_choice = before.nodes().any(is_full) && before.nodes().any(|node| has_room(node));
                let node = before.node(&task.node);
                self.check_if(
                    has_choice && node.is_some(),
                    !node.is_some_and(is_full),
                    "tasks avoid a full disk",
                );
            }
            if !task.node.is_empty() && before.task(&task.id).is_none_or(|old| old.node.is_empty()) {
                self.check_writers(before, task);
            }
            if task.desired_state == TaskState::Running && task.status.state.consumes_resources() {
                self.check_dependencies(image);
            }
            self.check_old_task_stays(before, task);
            if let Some(old) = before.task(&task.id) {
                let result = drains_take_turns::check(before, &self.world.view(), old, task);
                self.check_if(
                    result != Ok(false),
                    result.is_ok(),
                    &format!("a drain takes turns\n{result:?}"),
                );
                self.check_shared_budget(old, task);
            }
            let has_served = task.status.state == TaskState::Running && is_good(image) && !runs_once(task);
            if has_served || task.status.state == TaskState::Complete {
                self.seen.worked.insert(image.to_owned());
            }
            let has_failed = task.status.state == TaskState::Failed && !is_good(image);
            if has_failed
                && self.seen.outcome == Outcome::Open
                && self.file.images.values().any(|own| own == image)
            {
                self.seen.outcome = Outcome::Failed;
            }
        }
    }

    fn check_new_task(&mut self, before: &View, task: &Task) {
        let slot = before.tasks_of_slot(&task.service, SlotKey::of(task));
        let own: Vec<&str> = slot.filter(|old| old.is_wanted()).map(|old| program(old)).collect();
        if own.is_empty() || own.contains(&program(task)) || runs_once(task) {
            return;
        }
        self.check(task.origin.cause == Cause::SpecChanged, "only the rollout moves a slot to another spec");
        let tasks = self.world.tasks("web");
        let is_broken = |task: &Arc<Task>| task.is_wanted() && !is_good(program(task));
        self.seen.lost.retain(|slot| tasks.iter().any(|task| task.slot == *slot && is_broken(task)));
        let last_good = self.seen.site.as_ref().is_some_and(|(.., image)| own == [image.as_str()]);
        // A new replica that is still starting has never served.
        let mut own = before.tasks_of_slot(&task.service, SlotKey::of(task)).filter(|old| old.is_wanted());
        let is_new_slot =
            own.all(|old| old.origin.cause == Cause::EmptySlot && old.status.running_since.is_zero());
        if program(task).starts_with("bad-web") && last_good && !is_new_slot {
            self.seen.lost.insert(task.slot);
            self.check(self.seen.lost.len() == 1, "a broken release takes no more slots than its budget");
        }
    }

    fn check_dependencies(&self, image: &str) {
        let needs: &[&str] = match image.split(['-', ':']).nth(1) {
            Some("web") => &["db", "api", "migrate"],
            // A new service does not wait for the pre-deploy step of another.
            Some("job") if self.file.variant.has_step && image.ends_with(":0") => &["db"],
            Some("job") => &["db", "migrate"],
            Some("migrate") => &["db"],
            _ => &[],
        };
        let since = self.seen.deployed.iter().skip_while(|file| file.images.values().all(|own| own != image));
        let is_met = |name: &&str| since.clone().any(|file| self.seen.worked.contains(&file.images[name]));
        // Old tasks of a server suffice for a later release whose deploy leaves its failed version as it is.
        let is_earlier = |name: &&str| {
            let mut pairs = since.clone().zip(since.clone().skip(1));
            *name != "migrate"
                && pairs.any(|(a, b)| a.has_secret != b.has_secret && a.images[name] == b.images[name])
        };
        self.check_if(
            !needs.is_empty(),
            needs.iter().all(|name| is_met(name) || is_earlier(name)),
            &format!("a release waits for its dependencies\n{image}"),
        );
    }

    pub(super) fn check_state(&mut self) {
        if self.file.is_good() && self.has_converged() {
            let File { domain, holder, images, .. } = &self.file;
            let is_there =
                self.world.service(holder).unwrap().spec.domains.iter().any(|own| own.name == *domain);
            self.seen.site = is_there.then(|| (domain.clone(), *holder, images[holder].clone()));
            (self.seen.outcome, self.good) = (Outcome::Good, self.file.clone());
        }
        if let Some((domain, holder, image)) = &self.seen.site
            && self.world.running(holder).iter().any(|task| program(task) == image)
        {
            self.check(self.world.served().contains(domain), "a name is served as long as an old task runs");
        }
        self.check_verdicts();
        self.check_record();
        let view = self.world.view();
        let mut needed = view
            .tasks()
            .filter(|task| task.is_wanted())
            .flat_map(|task| &task.spec.container.data)
            .peekable();
        self.check_if(
            needed.peek().is_some(),
            needed.all(|data| view.data_object(&data.id).is_some()),
            "no task needs a removed secret",
        );
    }
}
