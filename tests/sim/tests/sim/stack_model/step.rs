//! The steps of the model. Each one checks the rules about its own result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::control::data;
use swarm_manager_core::service::rebalance;
use swarm_types::data::{Content, DataKind, DataObject};
use swarm_types::id::NodeId;
use swarm_types::node::NodeReason;
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::Mode;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::deploys::{self, Point};
use super::file::{File, is_good};
use super::world::{NODES, has_room, program};
use super::{Model, SETTLED};

pub(super) type Step = (&'static str, fn(&mut Model));

pub(super) const ALL: &[Step] = &[
    ("deploy", |model| deploy(model, release(model, ""))),
    ("break db", |model| deploy(model, release(model, "db"))),
    ("break migrate", |model| deploy(model, release(model, "migrate"))),
    ("break web", |model| deploy(model, release(model, "web"))),
    ("break api", |model| deploy(model, release(model, "api"))),
    ("break job", |model| deploy(model, release(model, "job"))),
    ("repeat the deploy", |model| deploy(model, model.file.clone())),
    ("repeat the failed deploy", deploys::repeat_failed),
    ("the client dies", deploys::client_dies),
    ("correct the file", correct),
    ("last good file", deploy_last_good),
    ("rename the domain", rename),
    ("move the domain", move_domain),
    ("stack rollback", roll_back_stack),
    ("roll back with data", deploys::roll_back_with_data),
    ("roll back web", |model| roll_back(model, "web")),
    ("roll back a dependency", |model| {
        let broken = ["db", "api"].into_iter().find(|name| !is_good(&model.file.images[name]));
        roll_back(model, broken.unwrap_or("migrate"));
    }),
    ("type the remedy", type_remedy),
    ("restart", restart),
    ("scale to 0", |model| scale(model, 0)),
    ("scale to 4 or 2", |model| scale(model, if model.replicas() == 4 { 2 } else { 4 })),
    ("scale to 1 and to 2", |model| [1, 2].into_iter().for_each(|replicas| scale(model, replicas))),
    ("rotate the secret", rotate),
    ("remove the secret", remove_secret),
    ("crash", crash),
    ("drain", drain),
    ("deploy during a drain", deploy_during_drain),
    ("lose a node", |model| set_state(model, spare_node(model), NodeState::Down)),
    ("fill a disk", fill_disk),
    ("reboot", reboot),
    ("rebalance", rebalance),
    ("leader change", |model| model.world.elect()),
];

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn named(name: &str) -> Step {
    *ALL.iter().find(|step| step.0 == name).unwrap()
}

pub(super) fn release(model: &Model, broken: &str) -> File {
    model.file.release(model.log.len(), broken)
}

pub(super) fn deploy(model: &mut Model, file: File) {
    let point = Point { workers: model.workers(), at: model.world.now };
    let (is_busy, before) = (model.is_step_running(), model.images());
    let is_new = match model.world.deploy(&file) {
        Ok(is_new) => is_new,
        Err(why) => return model.check(is_busy, &format!("a deploy is accepted unless a step runs\n{why}")),
    };
    model.note_deploy(file, is_new, before, point);
    if model.pause == SETTLED && model.file.is_good() {
        model.wait(SETTLED);
        model.check(model.has_converged(), "a good deploy takes effect, also with a node out of service");
    }
}

pub(super) fn deploy_last_good(model: &mut Model) {
    deploy(model, model.good.clone());
}

/// Takes back only the broken image: the other services keep their new versions.
fn correct(model: &mut Model) {
    let mut file = model.file.clone();
    for (name, image) in file.images.iter_mut().filter(|(_, image)| !is_good(image)) {
        image.clone_from(&model.good.images[name]);
    }
    // The step belongs to the release of `web`.
    if file.variant.has_step && file.images["web"] == model.good.images["web"] {
        file.images.insert("migrate", model.good.images["migrate"].clone());
    }
    deploy(model, file);
}

/// The release fails. `correct` completes it.
fn rename(model: &mut Model) {
    deploy(model, File { domain: format!("v{}.test", model.log.len()), ..release(model, model.file.holder) });
}

/// The release of the new holder fails. The pre-deploy step depends on `api`, so that cannot wait for the domain of `web`.
fn move_domain(model: &mut Model) {
    let stays = model.file.variant.has_step;
    let holder = if model.file.holder == "web" && !stays { "api" } else { "web" };
    deploy(model, File { holder, ..release(model, holder) });
}

/// `replicas`: the scale of `web` before the rollback.
pub(super) fn check_rollback(model: &Model, result: &Result<(), String>, replicas: u64) {
    if let Some((target, point)) = model.seen.target.as_ref().zip(model.seen.point.as_ref()) {
        let rule =
            format!("`stack rollback` returns to the last good state\n{result:?} {target:?} {point:?}");
        model.check(model.images() == *target && model.workers() == point.workers, &rule);
    }
    model.check(model.replicas() == replicas, "`stack rollback` keeps a manual scale");
}

fn roll_back_stack(model: &mut Model) {
    let replicas = model.replicas();
    let result = model.world.roll_back_stack();
    check_rollback(model, &result, replicas);
    if result.is_ok() {
        model.seen.note_rollback(true);
        let since = model.world.now;
        model.wait(SECOND);
        let is_new = |task: &&Arc<Task>| task.meta.created_at >= since;
        let back = model.world.running("db").iter().find(is_new).map(|task| task.status.running_since);
        let again = [model.world.running("migrate"), model.world.running("job")].concat();
        let is_later = again.iter().filter(is_new).all(|task| Some(task.status.running_since) > back);
        model.check_if(back.is_some(), is_later, "a rollback runs jobs after their database");
    }
}

fn roll_back(model: &mut Model, name: &str) {
    let is_pending = model.world.service(name).is_some_and(|service| service.pending().is_some());
    if model.world.roll_back(name).is_ok() {
        model.seen.note_rollback(false);
        let has_worked = model.seen.worked.contains(&model.images()[name]);
        model.check_if(!is_pending, has_worked, "a rollback returns to a spec that has worked");
    }
}

fn type_remedy(model: &mut Model) {
    let Some(remedy) = model.world.remedy() else { return };
    model.log.push(remedy.clone());
    let (service, images) = (remedy.strip_prefix("swarmctl service rollback app_"), model.images());
    let mut undone = images.iter().filter(|(name, _)| service.is_none_or(|service| service == **name));
    let is_of_last_deploy =
        undone.any(|(_, image)| !is_good(image) && !model.seen.has_outlasted_a_deploy(image));
    model.check_if(is_of_last_deploy, service.is_none(), "the remedy of a failed deploy is `stack rollback`");
    match service {
        Some(name) => roll_back(model, name),
        None if remedy == "swarmctl stack rollback app" => roll_back_stack(model),
        None => model.check(false, "the model knows the remedy"),
    }
    model.check_if(!model.seen.has_lost_secret, model.world.remedy() != Some(remedy), "the remedy helps");
}

fn restart(model: &mut Model) {
    let is_pending = model.world.service("web").unwrap().has_open_release();
    let (was_steady, before) = (model.is_steady("web"), model.world.running("web"));
    let result = model.world.update("web", |spec| Arc::make_mut(&mut spec.task).force_update += 1);
    model.check_if(!is_pending, result.is_ok(), "a restart is accepted");
    if was_steady && model.pause == SETTLED && !model.file.variant.has_step {
        model.wait(SETTLED);
        let is_new = model.world.running("web").iter().all(|new| before.iter().all(|old| old.id != new.id));
        model.check(is_new, "only new releases wait");
    }
}

pub(super) fn scale(model: &mut Model, replicas: u64) {
    let has_failed =
        |model: &Model| model.world.tasks("web").iter().any(|t| t.status.state == TaskState::Failed);
    let (had_failed, was) = (has_failed(model), model.replicas());
    let web = model.world.service("web").unwrap();
    let has_paused = web.is_paused() && !web.has_open_release() && !is_good(&web.spec.task.container.image);
    let healthy = model.healthy("web");
    let result = model.world.update("web", |spec| spec.mode = Mode::Replicated { replicas });
    model.check_if(was != replicas, result.is_ok(), "scaling is accepted");
    model.wait(SECOND);
    model.check_if(replicas == 0 && had_failed, has_failed(model), "scaling down keeps failed tasks");
    if has_paused && was != replicas {
        model.wait(30 * SECOND);
        model.check(
            model.healthy("web") >= healthy.min(replicas),
            "scaling lets a paused release stop no task",
        );
    }
}

fn secret(model: &Model) -> Option<Arc<DataObject>> {
    model.world.view().data_by_name(DataKind::Secret, "app_key").cloned()
}

fn rotate(model: &mut Model) {
    let Some(old) = secret(model) else { return };
    let (content, labels) =
        (Content::from(model.log.concat().into_bytes()), old.spec.annotations.labels.clone());
    let result = model.world.command(|draft, ctx| data::update(draft, &old.id, Some(content), labels, ctx));
    model.check(result.is_ok(), "a rotation is accepted");
}

/// Removes the secret from the file, with the same result as the last deploy, and then tries `secret rm`.
fn remove_secret(model: &mut Model) {
    deploy(model, File { has_secret: false, ..model.file.clone() });
    if let Some(old) = secret(model)
        && model.world.command(|draft, _| data::remove(draft, &old.id)).is_ok()
    {
        (model.seen.has_lost_secret, model.seen.target) = (true, None);
    }
}

/// Ends the tasks of `web` that have passed the monitoring period.
fn crash(model: &mut Model) {
    for task in model.world.running("web") {
        let monitored_from = task.status.running_since.max(task.status.confirmed_at);
        if !task.status.is_provisional() && model.world.now.since(monitored_from) > 6 * SECOND {
            model.world.report(&task, TaskState::Failed);
        }
    }
}

/// Returns a node without the database's volume.
fn spare_node(model: &Model) -> &'static str {
    let tasks = model.world.tasks("db");
    NODES.into_iter().rfind(|name| tasks.iter().all(|task| task.node.as_str() != *name)).unwrap()
}

fn drain(model: &mut Model) {
    model.world.edit_node(spare_node(model), |node| node.spec.availability = Availability::Drain);
}

/// The drain begins when the update has reached `web`, so that both want to stop its replicas.
fn deploy_during_drain(model: &mut Model) {
    deploy(model, release(model, ""));
    for _ in 0..600 {
        if model
            .world
            .tasks("web")
            .iter()
            .any(|task| task.is_wanted() && task.desired_state == TaskState::Ready)
        {
            break;
        }
        model.wait(SECOND / 10);
    }
    drain(model);
}

fn fill_disk(model: &mut Model) {
    model.world.edit_node(spare_node(model), |node| node.description.disk_pressure = "full".into());
}

fn set_state(model: &mut Model, name: &str, state: NodeState) {
    let now = model.world.now;
    model.world.edit_node(name, |node| {
        if node.status.state != state {
            (node.status.state, node.status.since) = (state, now);
        }
    });
}

pub(super) fn activate(model: &mut Model) {
    for name in NODES {
        set_state(model, name, NodeState::Ready);
        model.world.edit_node(name, |node| {
            node.spec.availability = Availability::Active;
            node.description.disk_pressure.clear();
        });
    }
}

/// True if `web` runs on as many nodes as it can.
fn is_spread(model: &Model) -> bool {
    let nodes: BTreeSet<NodeId> = model.world.running("web").iter().map(|task| task.node).collect();
    let active = model.world.view().nodes().filter(|node| has_room(node)).count();
    nodes.len() as u64 == model.replicas().min(active as u64)
}

/// All hosts shut down together, and return a few seconds apart.
fn reboot(model: &mut Model) {
    let was_steady = model.is_steady("web");
    let set = |model: &mut Model, name, state, is_shutting_down| {
        let now = model.world.now;
        model.world.edit_node(name, |node| {
            (node.status.state, node.status.since, node.description.is_shutting_down) =
                (state, now, is_shutting_down);
            node.status.reason =
                if state == NodeState::Down { NodeReason::ShutDown } else { NodeReason::Other };
        });
    };
    NODES.into_iter().for_each(|name| set(model, name, NodeState::Ready, true));
    model.wait(SECOND);
    model.world.power_off();
    NODES.into_iter().for_each(|name| set(model, name, NodeState::Down, false));
    model.world.now = model.world.now.plus(SETTLED);
    model.world.elect();
    for name in NODES {
        set(model, name, NodeState::Ready, false);
        model.wait(3 * SECOND);
    }
    model.check_if(was_steady, is_spread(model), "replicas are spread after a reboot");
}

/// The first attempt fails if it moves a task to a node that was drained. The second follows the repair.
fn rebalance(model: &mut Model) {
    activate(model);
    model.wait(SETTLED);
    let has_only_good = model.world.view().tasks().all(|task| !task.is_wanted() || is_good(program(task)));
    let request = |model: &mut Model| {
        let result = model.world.command(|draft, _| rebalance::control::request(draft, &["app_web".into()]));
        model.wait(SETTLED);
        result.is_ok()
    };
    model.world.faulty = has_only_good.then(|| spare_node(model).into());
    request(model);
    model.world.faulty = None;
    let was_steady = model.is_steady("web");
    let would_interrupt = model.replicas() == 1 && model.file.variant.order == "stop-first";
    let is_accepted = request(model) || would_interrupt;
    model.check_if(was_steady, is_accepted && is_spread(model), "an explicit rebalance tries again");
}
