use std::time::Duration;

use super::*;
use crate::control_loop::ControlLoop;
use crate::testbed::Testbed;
use crate::volume::control::{Choice, create, forget_copy, found_data, use_copy};
use crate::volume::left::left_behind;
use swarm_types::container::{Follow, Mount};
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::{Availability, NodeState};
use swarm_types::testing::{SpecBuilder, node, service};
use swarm_types::volume::{LOCAL, VolumeSpec};

const HOUR: Duration = Duration::from_secs(3600);

fn with_volume(name: &str, volume: &str, follow: Follow) -> SpecBuilder {
    let kind = MountKind::Volume(VolumeMount { follow, ..VolumeMount::default() });
    let mount = Mount { kind, source: volume.into(), target: format!("/{volume}"), read_only: false };
    service(name).with(|_, task| task.container.mounts.push(mount))
}

fn database(world: &mut Testbed, name: &str, volume: &str) -> ServiceId {
    world.service(with_volume(name, volume, Follow::Require).build())
}

fn drain(world: &mut Testbed, id: &str, drained: bool) {
    let availability = if drained { Availability::Drain } else { Availability::Active };
    world.edit_node(id, |node| node.spec.availability = availability);
    world.settle(HOUR);
}

/// Returns the nodes on which the tasks of a service run, by slot.
fn places(world: &Testbed, service: &ServiceId) -> Vec<String> {
    let view = world.view();
    let mut running: Vec<_> =
        view.tasks_of_service(service).filter(|task| crate::testbed::runs(task)).collect();
    running.sort_by_key(|task| (task.slot, task.node));
    running.iter().map(|task| task.node.to_string()).collect()
}

fn newest(world: &Testbed, volume: &str) -> String {
    let view = world.view();
    view.volume_by_name(volume).unwrap().newest().map_or(String::new(), |(node, _)| node.to_string())
}

fn volume_id(world: &Testbed, name: &str) -> VolumeId {
    world.view().volume_by_name(name).unwrap().id
}

#[test]
fn a_drain_never_starts_a_database_without_its_data() {
    let mut world = Testbed::new(&["a", "b"]);
    let db = database(&mut world, "db", "data");
    world.settle(HOUR);
    let home = places(&world, &db).remove(0);
    assert_eq!(newest(&world, "data"), home);
    assert_eq!(left_behind(&world.view(), &home.as_str().into()).len(), 1);
    drain(&mut world, &home, true);
    assert!(places(&world, &db).is_empty(), "{}", world.tasks(&db));
    let tasks = world.tasks(&db);
    for part in [
        &format!("the data of volume data is on {home} (drained), last used 1970-01-01 "),
        "swarmctl volume move --to NODE data",
    ] {
        assert!(tasks.contains(part), "{part} in {tasks}");
    }
    assert!(!tasks.contains("--empty"), "{tasks}");
    drain(&mut world, &home, false);
    assert_eq!(places(&world, &db), [home]);
}

#[test]
fn an_older_copy_is_used_only_when_a_user_chooses_it() {
    let mut world = Testbed::new(&["a", "b"]);
    let cache = world.service(with_volume("cache", "data", Follow::Prefer).build());
    world.settle(HOUR);
    let first = places(&world, &cache).remove(0);
    drain(&mut world, &first, true);
    let second = places(&world, &cache).remove(0);
    assert_ne!(first, second, "a cache starts without its data");
    drain(&mut world, &first, false);
    world.change(|d| crate::control::service::remove(d, &cache).unwrap());
    let db = database(&mut world, "db", "data");
    drain(&mut world, &second, true);
    assert!(places(&world, &db).is_empty(), "{}", world.tasks(&db));
    let tasks = world.tasks(&db);
    assert!(tasks.contains("swarmctl volume move") && !tasks.contains("swarmctl volume use"), "{tasks}");
    let mut lost = crate::store::Draft::new(world.view(), world.now);
    let mut holder = node(&second);
    holder.status.state = NodeState::Down;
    lost.put_node(holder);
    let advice = crate::scheduler::advice::about(&lost, lost.volume_by_name("data").unwrap()).unwrap();
    assert!(advice.contains(&format!(": wait for {second}; if it is permanently lost, use the")), "{advice}");
    assert!(advice.ends_with(&format!("`swarmctl volume use --node {first} data`")), "{advice}");
    let id = volume_id(&world, "data");
    world.change(|d| use_copy(d, &id, Choice::Of(first.as_str().into())).unwrap());
    world.settle(HOUR);
    assert_eq!(places(&world, &db), std::slice::from_ref(&first));
    drain(&mut world, &second, false);
    assert_eq!((places(&world, &db), newest(&world, "data")), (vec![first.clone()], first.clone()));
    world.change(|d| forget_copy(d, &id, &second.as_str().into()).unwrap());
    let left: Vec<NodeId> = world.view().volume(&id).unwrap().copies.keys().copied().collect();
    assert_eq!(left, [first.as_str().into()]);
}

#[test]
fn a_service_starts_with_data_that_a_user_has_put_into_a_new_volume() {
    let mut world = Testbed::new(&["a", "b"]);
    for node in ["a", "b"].map(NodeId::from) {
        world.change(|d| {
            let mut spec = VolumeSpec { driver: LOCAL.into(), ..VolumeSpec::default() };
            spec.annotations.name = format!("data-{node}");
            let id = create(d, spec).unwrap();
            assert!(use_copy(d, &id, Choice::Of(node)).is_err(), "managers know of no data");
            found_data(d, &id, node);
            use_copy(d, &id, Choice::Of(node)).unwrap();
        });
        let db = database(&mut world, &format!("db-{node}"), &format!("data-{node}"));
        world.settle(HOUR);
        assert_eq!(places(&world, &db), [node.to_string()]);
    }
}

#[test]
fn a_volume_that_begins_anew_leaves_its_copies_alone() {
    let mut world = Testbed::new(&["a", "b"]);
    let db = database(&mut world, "db", "data");
    world.settle(HOUR);
    let id = volume_id(&world, "data");
    let home = places(&world, &db).remove(0);
    world.change(|d| {
        let refused = use_copy(d, &id, Choice::Empty).unwrap_err().to_string();
        assert!(refused.contains("in use by task db.1") && refused.contains("stop it first"), "{refused}");
    });
    let mut stopping = crate::store::Draft::new(world.view(), swarm_types::time::Timestamp(1));
    for task in crate::volume::control::users(&stopping, "data") {
        let mut task = swarm_types::task::Task::clone(&task);
        task.desired_state = swarm_types::task::state::TaskState::Remove;
        stopping.put_task(task);
    }
    let refused = use_copy(&mut stopping, &id, Choice::Empty).unwrap_err().to_string();
    assert!(refused.ends_with("it is stopping, try again when it has stopped"), "{refused}");
    world.set_state(&home, NodeState::Down);
    world.settle(Duration::from_secs(60));
    world.change(|d| use_copy(d, &id, Choice::Empty).unwrap());
    world.settle(HOUR);
    let other = places(&world, &db).remove(0);
    assert_ne!(other, home);
    // The node returns with its copy, which stays an older one.
    world.set_state(&home, NodeState::Ready);
    world.settle(HOUR);
    assert_eq!((places(&world, &db), newest(&world, "data")), (vec![other.clone()], other));
}

#[test]
fn tasks_that_share_a_new_volume_start_together() {
    let mut world = Testbed::new(&["a", "b", "c"]);
    let app = world.service(with_volume("app", "static", Follow::Require).replicas(3).build());
    // Placed later, and bound to one node: the others are placed on a node that suits it too.
    let web = with_volume("web", "static", Follow::Require).constraint("node.hostname==c").build();
    let web = world.service(web);
    world.settle(HOUR);
    assert_eq!((places(&world, &app), places(&world, &web)), (vec!["c".to_owned(); 3], vec!["c".to_owned()]));
}

#[test]
fn services_that_share_a_new_volume_get_a_node_with_room_for_all() {
    // Nodes have 4 CPUs, and `a` is preferred because it has fewer tasks.
    for (replicas, constraint, expected) in [(2, "node.role==worker", "bbb"), (9, "node.hostname==b", "bbbb")]
    {
        let mut world = Testbed::new(&["a", "b"]);
        world.service(service("big").reserve(2, 0).constraint("node.hostname==a").build());
        world.service(service("small").replicas(5).constraint("node.hostname==b").build());
        world.settle(HOUR);
        let sharing = |name| with_volume(name, "files", Follow::Require).reserve(1, 0);
        let app = world.service(sharing("app").build());
        let worker = world.service(sharing("worker").replicas(replicas).constraint(constraint).build());
        world.settle(HOUR);
        assert_eq!([places(&world, &app), places(&world, &worker)].concat().concat(), expected);
    }
}

#[test]
fn services_that_are_linked_by_volumes_start_together() {
    let mut world = Testbed::new(&["a", "b", "c"]);
    let mut both = with_volume("backup", "one", Follow::Require).build();
    let more = with_volume("x", "two", Follow::Require).build().task.container.mounts.clone();
    Arc::make_mut(&mut both.task).container.mounts.extend(more);
    let services = [
        database(&mut world, "first", "one"),
        database(&mut world, "second", "two"),
        world.service(both),
        database(&mut world, "apart", "three"),
    ];
    world.settle(HOUR);
    let all: Vec<_> = services.iter().map(|service| places(&world, service).remove(0)).collect();
    assert!(all[0] == all[1] && all[1] == all[2] && all[2] != all[3], "{all:?}");
}

#[test]
fn a_global_service_has_a_copy_on_each_node() {
    let mut world = Testbed::new(&["a", "b"]);
    let agent = world.service(with_volume("agent", "data", Follow::Require).global().build());
    world.settle(HOUR);
    drain(&mut world, "a", true);
    drain(&mut world, "a", false);
    world.node(node("c"));
    world.settle(HOUR);
    assert_eq!(places(&world, &agent), ["a", "b", "c"]);
    assert_eq!(newest(&world, "data"), "", "none is newer than another");
}

#[test]
fn each_slot_follows_its_own_volume() {
    let mut world = Testbed::new(&["a", "b", "c"]);
    let spec = |image: &str| {
        with_volume("db", "data-{{.Task.Slot}}", Follow::Require).replicas(3).image(image).build()
    };
    let db = world.service(spec("db:1"));
    world.settle(HOUR);
    let before = places(&world, &db);
    assert_eq!(before.iter().collect::<BTreeSet<_>>().len(), 3, "{before:?}");
    world.service(spec("db:2"));
    world.settle(HOUR);
    assert_eq!(places(&world, &db), before);
    drain(&mut world, &before[1], true);
    assert_eq!(places(&world, &db), [before[0].clone(), before[2].clone()]);
    drain(&mut world, &before[1], false);
    assert_eq!(places(&world, &db), before);
    let names: Vec<_> = world.view().volumes().map(|v| v.spec.annotations.name.clone()).collect();
    assert_eq!(names.len(), 3, "{names:?}");
    let used = crate::volume::control::services_with(&world.view(), "data-2");
    assert_eq!(used, ["db"]);
}

/// Volumes from a release that did not record copies: the stored tasks show which copy is the newest.
#[test]
fn an_upgrade_finds_the_newest_copy() {
    let mut world = Testbed::new(&["a", "b"]);
    let db = world.service(with_volume("db", "data", Follow::Prefer).build());
    world.settle(HOUR);
    let first = places(&world, &db).remove(0);
    drain(&mut world, &first, true);
    drain(&mut world, &first, false);
    let second = places(&world, &db).remove(0);
    assert_ne!(first, second);
    let id = volume_id(&world, "data");
    world.change(|d| {
        let mut volume = Volume::clone(d.volume(&id).unwrap());
        (volume.copies, volume.generation) = (Default::default(), 0);
        d.put_volume(volume);
    });
    world.loops = crate::testbed::Loops::restore(&world.view());
    world.settle(HOUR);
    assert_eq!(newest(&world, "data"), second);
    assert_eq!(world.view().volume(&id).unwrap().copies.len(), 2);
}

#[test]
fn a_volume_made_anew_does_not_have_the_copies_of_its_namesake() {
    let mut world = Testbed::new(&["a", "b"]);
    let db = database(&mut world, "db", "data");
    world.settle(HOUR);
    world.service(service("db").build());
    world.settle(HOUR);
    let id = volume_id(&world, "data");
    world.change(|d| crate::volume::control::remove(d, &id, &BTreeSet::new()).unwrap());
    let other = database(&mut world, "other", "data");
    world.loops.copies = Copies::restore(&world.view());
    world.settle(HOUR);
    let home = places(&world, &other);
    let copies: Vec<_> = world.view().volume(&id).unwrap().copies.keys().map(ToString::to_string).collect();
    assert_eq!(copies, home, "{}", world.tasks(&db));
}
