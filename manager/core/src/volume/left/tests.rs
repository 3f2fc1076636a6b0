use std::time::Duration;

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::node::NodeState;
use swarm_types::testing::{SpecBuilder, service};

use super::*;
use crate::control::node;
use crate::testbed::{Testbed, runs};
use crate::volume;
use crate::volume::control::{Choice, forget_copy, holder, use_copy};

const HOUR: Duration = Duration::from_secs(3600);
const MINUTE: Duration = Duration::from_secs(60);

fn with_volume(name: &str, volume: &str, follow: Follow) -> SpecBuilder {
    let kind = MountKind::Volume(VolumeMount { follow, ..VolumeMount::default() });
    let mount = Mount { kind, source: volume.into(), target: format!("/{volume}"), read_only: false };
    service(name).with(|_, task| task.container.mounts.push(mount))
}

/// Returns the nodes of the running tasks with their notices.
fn places(world: &Testbed, service: &ServiceId) -> Vec<(String, String)> {
    let view = world.view();
    let running = view.tasks_of_service(service).filter(|task| runs(task));
    running.map(|task| (task.node.to_string(), task.notice.clone())).collect()
}

fn place(world: &Testbed, service: &ServiceId) -> String {
    places(world, service).remove(0).0
}

fn other(node: &str) -> &'static str {
    if node == "a" { "b" } else { "a" }
}

/// Drains a node as the leader does, and carries out the moves that begin with it.
fn drain(world: &mut Testbed, id: &str) -> usize {
    let (id, mut moves) = (NodeId::from(id), Vec::new());
    world.change(|d| {
        let (version, mut spec) = (d.node(&id).unwrap().meta.version, d.node(&id).unwrap().spec.clone());
        spec.availability = Availability::Drain;
        node::update(d, &id, version, spec, &[]).unwrap();
        moves = take_along(d, &id);
    });
    world.settle(HOUR);
    for (volume, moving) in &moves {
        let mut moving = *moving;
        world.change(|d| moving = volume::moving::stop(d, volume, &moving).unwrap());
        world.settle(MINUTE);
        world.change(|d| moving = volume::moving::arrive(d, volume, &moving).unwrap());
        world.settle(MINUTE);
        world.change(|d| volume::moving::end(d, volume, &moving));
    }
    world.settle(HOUR);
    moves.len()
}

#[test]
fn a_cache_comes_along_when_its_node_is_drained() {
    let mut world = Testbed::new(&["a", "b"]);
    let web = world.service(with_volume("web", "cache", Follow::Prefer).build());
    world.settle(HOUR);
    let from = place(&world, &web);
    let to = other(&from);
    let effects = effects(&world.view(), &from.as_str().into(), Change::Drain, world.now);
    assert_eq!(
        effects,
        [format!("the data of volume cache moves from {from} to {to}, and service web with it")]
    );
    // The task goes on while its data is copied.
    let mut moves = Vec::new();
    world.edit_node(&from, |node| node.spec.availability = Availability::Drain);
    world.change(|d| moves = take_along(d, &from.as_str().into()));
    world.settle(HOUR);
    assert_eq!(place(&world, &web), from);
    // The copy fails, so the task starts without it, and the notice names that.
    world.change(|d| volume::moving::end(d, &moves[0].0, &moves[0].1));
    world.settle(HOUR);
    let (node, notice) = places(&world, &web).remove(0);
    assert_eq!(node, to);
    assert!(notice.ends_with(&format!("its data is on {from} (drained)")), "{notice}");
    // Now it succeeds.
    world.edit_node(&from, |node| node.spec.availability = Availability::Active);
    assert_eq!(drain(&mut world, to), 1);
    assert_eq!(places(&world, &web), [(from, String::new())]);
}

#[test]
fn the_effects_are_known_before_a_node_is_lost() {
    let mut world = Testbed::new(&["a", "b"]);
    let specs =
        [("web", "cache", Follow::Prefer), ("db", "data", Follow::Require), ("old", "rows", Follow::Unset)];
    let ids = specs.map(|(name, volume, follow)| {
        world.service(with_volume(name, volume, follow).constraint("node.labels.first==yes").build())
    });
    world.edit_node("a", |node| drop(node.spec.annotations.labels.insert("first".into(), "yes".into())));
    world.settle(HOUR);
    assert!(ids.iter().all(|id| place(&world, id) == "a"));
    world.edit_node("b", |node| drop(node.spec.annotations.labels.insert("first".into(), "yes".into())));
    let drained = effects(&world.view(), &"a".into(), Change::Drain, world.now);
    let waits = |volume: &str, service: &str| {
        format!(
            "the data of volume {volume} stays on a, and service {service} waits for it: move it with `swarmctl volume \
             move {volume} b`"
        )
    };
    for effect in [
        "the data of volume cache moves from a to b, and service web with it",
        &waits("data", "db"),
        &waits("rows", "old"),
    ] {
        assert!(drained.iter().any(|line| line == effect), "{effect} in {drained:?}");
    }
    let lost = effects(&world.view(), &"a".into(), Change::Removal, world.now).join("\n");
    world.set_state("a", NodeState::Down);
    world.change(|d| node::remove(d, &"a".into(), true).unwrap());
    world.settle(HOUR);
    let [web, db, old] = ids.map(|id| places(&world, &id));
    assert!(db.is_empty() && old.is_empty(), "they wait");
    let (node, notice) = &web[0];
    assert_eq!(node, "b");
    assert_eq!(notice, "volume cache is empty here: its data is on a (removed from the cluster)");
    assert!(
        lost.contains(&format!("service web continues on b without its newest data: {notice}")),
        "{lost}"
    );
    for service in ["db", "old"] {
        assert!(lost.contains(&format!("service {service} waits: the data of volume ")), "{lost}");
    }
}

#[test]
fn a_move_and_an_update_decide_on_the_node_of_caches_too() {
    for follow in [Follow::Unset, Follow::Prefer, Follow::Require] {
        let mut world = Testbed::new(&["a", "b", "c"]);
        let spec = |image: &str| with_volume("db", "data", follow).image(image).reserve(3, 6000);
        let db = world.service(spec("db:1").build());
        world.settle(HOUR);
        let from = place(&world, &db);
        let id = world.view().volume_by_name("data").unwrap().id;
        let to = if from == "b" { "c" } else { "b" };
        let mut moving = None;
        world.change(|d| moving = Some(volume::moving::begin(d, &id, to.into()).unwrap()));
        let mut moving = moving.unwrap();
        world.change(|d| moving = volume::moving::stop(d, &id, &moving).unwrap());
        world.settle(HOUR);
        assert!(places(&world, &db).is_empty(), "{follow:?}: no task starts before the data has arrived");
        world.change(|d| moving = volume::moving::arrive(d, &id, &moving).unwrap());
        world.settle(MINUTE);
        world.change(|d| volume::moving::end(d, &id, &moving));
        assert_eq!(place(&world, &db), to, "{follow:?}");
        // The old task still holds the memory of its node when the new one is placed.
        world.service(spec("db:2").build());
        world.settle(HOUR);
        assert_eq!(places(&world, &db), [(to.to_owned(), String::new())], "{follow:?}");
    }
}

#[test]
fn a_cache_leaves_a_full_node_and_shows_the_copy() {
    let mut world = Testbed::new(&["a", "b"]);
    let spec =
        |replicas| with_volume("web", "cache", Follow::Prefer).reserve(3, 1).replicas(replicas).build();
    let web = world.service(spec(1));
    world.settle(HOUR);
    let from = place(&world, &web);
    world.service(spec(0));
    world.settle(HOUR);
    let at = format!("node.hostname=={from}");
    world.service(service("big").reserve(3, 1).constraint(&at).build());
    world.settle(HOUR);
    world.service(spec(1));
    world.settle(HOUR);
    let notice = format!("volume cache is empty here: its data is on {from}");
    assert_eq!(places(&world, &web), [(other(&from).to_owned(), notice)]);
}

#[test]
fn a_cache_that_a_database_uses_too_is_none() {
    let mut world = Testbed::new(&["a", "b"]);
    let ids = [("db", Follow::Require), ("web", Follow::Prefer)]
        .map(|(name, follow)| world.service(with_volume(name, "data", follow).build()));
    world.settle(HOUR);
    let home = place(&world, &ids[0]);
    assert_eq!(place(&world, &ids[1]), home);
    world.set_state(&home, NodeState::Down);
    world.settle(Duration::from_secs(3 * 24 * 3600));
    assert!(
        ids.iter().all(|id| places(&world, id).is_empty()),
        "its copy would be the newest for the database"
    );
}

#[test]
fn copies_of_removed_nodes_leave_the_record() {
    let mut world = Testbed::new(&["a", "b", "c"]);
    let db = world.service(with_volume("db", "data", Follow::Require).build());
    world.settle(HOUR);
    let (home, id) = (place(&world, &db), world.view().volume_by_name("data").unwrap().id);
    let lost_at = world.now;
    world.set_state(&home, NodeState::Down);
    world.settle(HOUR);
    let shown = crate::scheduler::advice::minute(lost_at);
    assert!(
        world.tasks(&db).contains(&format!("(not ready), last used {shown}: wait for {home}")),
        "{}",
        world.tasks(&db)
    );
    assert!(!world.tasks(&db).contains("--empty"), "{}", world.tasks(&db));
    let removed = NodeId::from(home.as_str());
    world.change(|d| node::remove(d, &removed, true).unwrap());
    world.settle(HOUR);
    assert!(places(&world, &db).is_empty());
    assert!(
        world.tasks(&db).contains(&format!("(removed from the cluster), last used {shown}")),
        "{}",
        world.tasks(&db)
    );
    world.change(|d| {
        let refused = use_copy(d, &id, Choice::Of(removed)).unwrap_err().to_string();
        assert!(refused.contains("was removed from the cluster"), "{refused}");
        use_copy(d, &id, Choice::Empty).unwrap();
    });
    world.settle(HOUR);
    let next = place(&world, &db);
    let volume = world.view().volume(&id).unwrap().clone();
    assert_eq!(
        volume.copies.keys().map(ToString::to_string).collect::<Vec<_>>(),
        std::slice::from_ref(&next)
    );
    // A record that an earlier release has kept can be removed by the id that lists show.
    let lost = NodeId::from("7f3a9b2c1d");
    world.change(|d| {
        let mut volume = Volume::clone(&volume);
        volume.nodes.insert(lost);
        d.put_volume(volume);
    });
    let view = world.view();
    assert_eq!(holder(&view, view.volume(&id).unwrap(), "7f3a9b").unwrap(), lost);
    assert!(holder(&view, view.volume(&id).unwrap(), "7f3x").is_err());
    world.change(|d| forget_copy(d, &id, &lost).unwrap());
    assert!(!world.view().volume(&id).unwrap().nodes.contains(&lost));
}
