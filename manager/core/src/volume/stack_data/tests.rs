//! Deploys that get snapshots, and rollbacks with data.

use std::time::Duration;

use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::id::{IdSource, Seed};
use swarm_types::meta::REVISION_LABEL;
use swarm_types::node::NodeState;
use swarm_types::service::ServiceSpec;
use swarm_types::service::pre_deploy::{PreDeploy, Step};
use swarm_types::task::state::TaskState;
use swarm_types::testing::service;

use super::rollback::{Request, begin, finish, has_stopped, open, stopping};
use super::*;
use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks};
use crate::stack::control::Intent;
use crate::testbed::{Loops, Testbed};
use crate::volume;
use crate::volume::control::{Choice, use_copy};

const MINUTE: Duration = Duration::from_secs(60);

/// Returns a spec of the stack `shop`. `db` has the volume `data`, a cache, and a volume that it only reads.
fn spec(name: &str, image: &str, revision: u64) -> ServiceSpec {
    let mount = |source: &str, follow: Follow, read_only: bool| {
        let kind = MountKind::Volume(VolumeMount { follow, ..VolumeMount::default() });
        Mount { kind, source: source.into(), target: format!("/{source}"), read_only }
    };
    let builder = service(name).image(image).with(|spec, task| {
        spec.annotations.labels.insert(STACK_LABEL.into(), "shop".into());
        spec.annotations.labels.insert(REVISION_LABEL.into(), revision.to_string());
        if name == "db" {
            task.container.mounts = vec![
                mount("data", Follow::Require, false),
                mount("cache", Follow::Prefer, false),
                mount("seed", Follow::Require, true),
            ];
        }
    });
    builder.build()
}

fn with_step(mut spec: ServiceSpec) -> ServiceSpec {
    let step = PreDeploy { on_rollback: vec!["down".into()], ..PreDeploy::new(vec!["up".into()]) };
    spec.pre_deploy = Some(Box::new(step));
    spec
}

fn stored(world: &Testbed, name: &str) -> Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

fn put(world: &Testbed, spec: ServiceSpec) -> Command {
    let known = world.view().service_by_name(&spec.annotations.name).cloned();
    let spec = NamedNetworks { safeguards: Default::default(), spec, networks: Vec::new() };
    match known {
        Some(known) => Command::UpdateService { id: known.id, version: known.meta.version, spec },
        None => Command::CreateService(spec),
    }
}

fn back(world: &Testbed) -> Command {
    let web = stored(world, "web");
    Command::RollBackService {
        id: web.id,
        version: web.meta.version,
        to: crate::control::service::To::Previous,
    }
}

/// Applies a command as the leader does. Returns the volumes that got a snapshot, and the number of outdated snapshots.
fn deploy(world: &mut Testbed, command: Command) -> (Vec<String>, usize) {
    submit(world, command, None)
}

fn submit(world: &mut Testbed, command: Command, intent: Option<Intent>) -> (Vec<String>, usize) {
    let mut draft = Draft::new(world.view(), world.now);
    let request = stack::control::Request { commands: vec![command], intent };
    stack::control::apply(&mut draft, &request, &mut Context { now: world.now, ids: &mut world.ids })
        .unwrap();
    let (mut taken, mut outdated) = (BTreeMap::new(), 0);
    for one in deploys(&draft) {
        for volume in &one.volumes {
            let snapshot = DeploySnapshot {
                id: world.ids.next_id().into(),
                node: volume::snapshot::source(&draft, volume).unwrap(),
                taken_at: world.now,
                stack: one.stack.clone(),
                revision: one.revision,
                ..DeploySnapshot::default()
            };
            taken.insert(volume.spec.annotations.name.clone(), snapshot);
        }
        outdated += record(&mut draft, &one, &taken).unwrap().len();
    }
    world.commit(&draft.into_transaction());
    world.settle(MINUTE);
    (taken.into_keys().collect(), outdated)
}

fn release(world: &mut Testbed, spec: ServiceSpec) -> (Vec<String>, usize) {
    let command = put(world, spec);
    deploy(world, command)
}

fn world() -> Testbed {
    let mut world = Testbed::new(&["a"]);
    assert!(release(&mut world, spec("db", "db:1", 1)).0.is_empty(), "there is no data yet");
    release(&mut world, spec("web", "web:1", 1));
    world
}

fn roll_back(world: &mut Testbed, revision: u64) -> Result<(), String> {
    let changes = stack::control::Request { commands: vec![back(world)], intent: None };
    let request = Request { stack: "shop".into(), revision, changes, replaced: "r".into() };
    let (mut draft, mut ids) = (Draft::new(world.view(), world.now), IdSource::new(Seed(9)));
    begin(&mut draft, &request, &mut Context { now: world.now, ids: &mut ids }).map_err(|e| e.to_string())?;
    world.commit(&draft.into_transaction());
    Ok(())
}

fn end_step(world: &mut Testbed, state: TaskState) {
    let id = Step::PreDeploy.service_id(&stored(world, "web").id);
    let task = world.view().tasks_of_service(&id).find(|task| task.is_live()).unwrap().clone();
    world.set_task(&task, state);
    world.settle(MINUTE);
}

fn data(world: &Testbed) -> Arc<Volume> {
    world.view().volume_by_name("data").unwrap().clone()
}

#[test]
fn only_a_deploy_that_replaces_tasks_takes_snapshots() {
    let mut world = world();
    let only_data = || vec!["data".to_owned()];
    assert_eq!(release(&mut world, spec("web", "web:2", 2)), (only_data(), 0));
    assert_eq!(release(&mut world, spec("web", "web:2", 3)), (Vec::new(), 0), "the same template");
    assert_eq!(release(&mut world, spec("web", "web:3", 4)), (only_data(), 1));
    let command = back(&world);
    assert_eq!(deploy(&mut world, command), (Vec::new(), 0), "a rollback");
    assert_eq!(data(&world).deploy_snapshot.as_ref().unwrap().revision, 4);
}

#[test]
fn stacks_without_data_or_settings_are_left_alone() {
    let world = world();
    let mut other = spec("web", "web:2", 2);
    assert!(may_concern_data(&world.view(), &[put(&world, other.clone())]));
    assert!(may_concern_data(&world.view(), &[Command::RemoveService("web".into())]));
    other.annotations.name = "blog".into();
    other.annotations.labels.insert(STACK_LABEL.into(), "blog".into());
    assert!(!may_concern_data(&world.view(), &[put(&world, other)]));

    let refused = DeploySnapshot { error: "no reflinks".into(), ..DeploySnapshot::default() };
    let taken =
        BTreeMap::from([("data".to_owned(), refused), ("files".to_owned(), DeploySnapshot::default())]);
    for snapshots in [false, true] {
        let mut volume = Volume::clone(&data(&world));
        volume.spec.snapshots = snapshots;
        let volumes = vec![Arc::new(volume)];
        let one = Deploy { stack: "shop".into(), revision: 2, volumes };
        assert_eq!(warnings(&world.view(), &one, &taken).len(), usize::from(snapshots));
    }
}

#[test]
fn the_snapshot_from_before_a_failed_step_outlasts_the_next_attempt() {
    let attempt = |world: &mut Testbed, number| {
        let intent = Intent {
            stack: "shop".into(),
            number,
            services: vec!["db".into(), "web".into()],
            ..Intent::default()
        };
        submit(world, put(world, with_step(spec("web", "web:2", number))), Some(intent))
    };
    let mut world = world();
    attempt(&mut world, 2);
    end_step(&mut world, TaskState::Failed);
    assert_eq!(attempt(&mut world, 3), (vec!["data".to_owned()], 0));
}

#[test]
fn a_rollback_ends_under_any_leader_and_runs_no_on_rollback() {
    for step_ends in [TaskState::Complete, TaskState::Failed] {
        let mut world = world();
        release(&mut world, with_step(spec("web", "web:2", 2)));
        end_step(&mut world, step_ends);
        roll_back(&mut world, 2).unwrap();
        let (db, web) = (stored(&world, "db").id, stored(&world, "web").id);
        let (begun, tasks) = (open(&world.view()), stopping(&world.view(), "shop"));
        assert_eq!(tasks.len(), usize::from(step_ends == TaskState::Complete), "the undone release stops");
        assert!(!has_stopped(&world.view(), &begun[0], &tasks));
        for _ in 0..2 {
            let now = world.now;
            world.change(|draft| assert!(volume::moving::resume(draft, now).is_empty()));
            world.loops = Loops::restore(&world.view());
            world.settle(MINUTE);
            assert_eq!(open(&world.view()), begun);
        }
        assert!(has_stopped(&world.view(), &begun[0], &tasks));
        assert_eq!(world.running(&db, "db:1"), 0);
        world.change(|draft| finish(draft, &begun[0], &BTreeMap::new()).unwrap());
        world.settle(MINUTE);
        assert_eq!((world.running(&db, "db:1"), world.running(&web, "web:1")), (1, 1));
        assert_eq!(world.view().tasks_of_service(&Step::OnRollback.service_id(&web)).count(), 0);
        assert_eq!(data(&world).deploy_snapshot, None);
    }
}

/// Returns a cluster whose rollback has restored `data`, and has failed for a second volume.
fn after_a_failure() -> Testbed {
    let mut world = world();
    release(&mut world, spec("web", "web:2", 2));
    roll_back(&mut world, 2).unwrap();
    world.settle(MINUTE);
    let (begun, errors) = (open(&world.view()), BTreeMap::from([("files".to_owned(), "no room".to_owned())]));
    world.change(|draft| finish(draft, &begun[0], &errors).unwrap());
    let now = world.now;
    world.change(|draft| assert!(volume::moving::resume(draft, now).is_empty()));
    world.settle(MINUTE);
    assert_eq!(world.running(&stored(&world, "db").id, "db:1"), 0);
    assert!(open(&world.view()).is_empty(), "a new leader does not repeat it");
    let advice = failed::advice(&world.view(), &data(&world)).unwrap();
    assert!(advice.contains("volume files: no room") && advice.contains("--data shop`"), "{advice}");
    world
}

#[test]
fn after_a_failure_the_tasks_wait_for_the_next_attempt() {
    let mut world = after_a_failure();
    let replaced = failed::replaced(&world.view(), "shop").unwrap();
    assert_eq!(replaced.as_str(), "r");
    let request = Request { stack: "shop".into(), revision: 2, changes: Default::default(), replaced };
    let (mut draft, mut ids) = (Draft::new(world.view(), world.now), IdSource::new(Seed(10)));
    begin(&mut draft, &request, &mut Context { now: world.now, ids: &mut ids }).unwrap();
    world.commit(&draft.into_transaction());
    let begun = open(&world.view());
    world.change(|draft| finish(draft, &begun[0], &BTreeMap::new()).unwrap());
    world.settle(MINUTE);
    assert_eq!(world.running(&stored(&world, "db").id, "db:1"), 1);
    assert_eq!(data(&world).deploy_snapshot, None);
}

#[test]
fn after_a_failure_a_user_can_take_the_data_as_it_is() {
    let mut world = after_a_failure();
    let (id, node) = (data(&world).id, data(&world).newest().unwrap().0);
    world.change(|draft| use_copy(draft, &id, Choice::Of(node)).unwrap());
    world.settle(MINUTE);
    assert_eq!(world.running(&stored(&world, "db").id, "db:1"), 1);
    assert_eq!(failed::replaced(&world.view(), "shop"), None);
}

#[test]
fn after_a_failure_the_advice_names_the_node_with_the_current_data() {
    let world = after_a_failure();
    let mut moved = Volume::clone(&data(&world));
    moved.deploy_snapshot.as_mut().unwrap().node = "former".into();
    let advice = failed::advice(&world.view(), &moved).unwrap();
    assert!(advice.ends_with("`swarmctl volume use --node a data`"), "{advice}");
}

#[test]
fn a_rollback_that_cannot_restore_all_data_is_refused() {
    fn refused(prepare: impl FnOnce(&mut Testbed), revision: u64, expected: &str) {
        let mut world = world();
        release(&mut world, spec("web", "web:2", 2));
        prepare(&mut world);
        let why = roll_back(&mut world, revision).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
    fn edit(world: &mut Testbed, change: impl FnOnce(&mut Volume)) {
        let mut volume = Volume::clone(&data(world));
        change(&mut volume);
        world.change(|draft| assert!(draft.put_volume(volume)));
    }
    refused(|_| {}, 3, "from before another deploy");
    refused(|world| world.set_state("a", NodeState::Down), 2, "node a is not ready");
    refused(|world| edit(world, |volume| volume.deploy_snapshot = None), 2, "no volume has a snapshot");
    let full = |volume: &mut Volume| volume.deploy_snapshot.as_mut().unwrap().error = "full".into();
    refused(|world| edit(world, full), 2, "volume data has no snapshot: full");
    refused(|world| roll_back(world, 2).unwrap(), 2, "is being restored");
    let outside = |world: &mut Testbed| {
        let mut other = spec("db", "db:1", 1);
        other.annotations.name = "other".into();
        other.annotations.labels.clear();
        world.service(other);
    };
    refused(outside, 2, "service other outside of the stack uses volume data");
}
