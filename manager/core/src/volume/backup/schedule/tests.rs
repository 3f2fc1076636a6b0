use swarm_types::cluster::Cluster;
use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::id::ClusterId;
use swarm_types::testing::service;
use swarm_types::time::schedule::Schedule;
use swarm_types::volume::backup::{BackupPolicy, BackupTarget, Keep, PolicyChange};

use super::*;
use crate::store::Draft;
use crate::testbed::Testbed;
use crate::volume::backup::{change_policy, failed, obstacle, saved, set_policy, set_target, tested};

const HOUR: Duration = Duration::from_secs(3600);

fn policy(schedule: &str, method: BackupMethod) -> BackupPolicy {
    BackupPolicy { schedule: Some(Schedule::parse(schedule).unwrap()), method, ..BackupPolicy::default() }
}

/// A database on two volumes, `data` and `log`, and another service with `other`.
fn world() -> Testbed {
    let mut world = Testbed::new(&["a", "b"]);
    let mounting = |service_name: &str, names: &[&str]| {
        let mounts = names.iter().map(|name| {
            let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
            Mount { kind, source: (*name).to_owned(), target: format!("/{name}"), read_only: false }
        });
        let mounts: Vec<Mount> = mounts.collect();
        service(service_name).with(|_, task| task.container.mounts = mounts).build()
    };
    world.service(mounting("db", &["data", "log"]));
    world.service(mounting("web", &["other"]));
    world.settle(HOUR);
    world
}

fn id(world: &Testbed, name: &str) -> VolumeId {
    world.view().volume_by_name(name).unwrap().id
}

fn plan(world: &mut Testbed, name: &str, policy: BackupPolicy) {
    let id = id(world, name);
    world.change(|draft| set_policy(draft, &id, policy).unwrap());
}

fn set_place(world: &mut Testbed) {
    world.change(|draft| {
        let mut cluster = draft.cluster().map(|cluster| Cluster::clone(cluster)).unwrap_or_default();
        cluster.backup_target.url = "/backups".into();
        draft.put_cluster(cluster);
    });
}

/// Returns the names of the volumes of each job that is due.
fn jobs(world: &Testbed) -> Vec<String> {
    let view = world.view();
    let name = |id: &VolumeId| view.volume(id).unwrap().spec.annotations.name.clone();
    let mut names: Vec<Vec<String>> =
        due(&view, world.now).iter().map(|job| job.volumes.iter().map(name).collect()).collect();
    names.iter_mut().for_each(|names| names.sort());
    names.sort();
    names.iter().map(|names| names.join("+")).collect()
}

#[test]
fn volumes_of_one_task_are_saved_together_when_one_is_due() {
    let mut world = world();
    plan(&mut world, "data", policy("daily", BackupMethod::Freeze));
    plan(&mut world, "log", policy("weekly", BackupMethod::Freeze));
    assert!(jobs(&world).is_empty(), "there is no place for copies");
    set_place(&mut world);
    assert_eq!(jobs(&world), ["data+log"]);
    plan(&mut world, "other", policy("hourly", BackupMethod::Stop));
    assert_eq!(jobs(&world), ["data+log", "other"]);
    plan(&mut world, "log", policy("daily", BackupMethod::Dump("cat /log".into())));
    assert_eq!(jobs(&world), ["data", "log", "other"]);
}

#[test]
fn labels_of_tasks_decide_unless_a_user_has() {
    let mut world = world();
    let stopped = ("docker-volume-backup.stop-during-backup".to_owned(), "service1".to_owned());
    let kind = MountKind::Volume(VolumeMount::default());
    let mount = Mount { kind, source: "cache".into(), target: "/cache".into(), read_only: false };
    let labelled = service("cache").with(|_, task| {
        task.container.mounts = vec![mount];
        task.container.labels = [stopped].into();
    });
    world.service(labelled.build());
    world.settle(HOUR);
    let method_of = |world: &Testbed, name: &str| {
        let view = world.view();
        method(&view, view.volume_by_name(name).unwrap())
    };
    assert_eq!(method_of(&world, "cache"), BackupMethod::Stop);
    assert_eq!(method_of(&world, "other"), BackupMethod::Freeze);
    plan(&mut world, "cache", policy("daily", BackupMethod::Labelled));
    assert_eq!(method_of(&world, "cache"), BackupMethod::Stop);
    plan(&mut world, "cache", policy("daily", BackupMethod::Freeze));
    assert_eq!(method_of(&world, "cache"), BackupMethod::Freeze);
}

#[test]
fn a_saved_volume_is_due_at_the_next_time_of_its_schedule() {
    let mut world = world();
    set_place(&mut world);
    plan(&mut world, "other", policy("hourly", BackupMethod::Freeze));
    let (other, began) = (id(&world, "other"), world.now);
    world.change(|draft| saved(draft, &[(other, "s1".into())], began));
    assert!(jobs(&world).is_empty());
    world.now = began.plus(HOUR);
    assert_eq!(jobs(&world), ["other"]);
    // A clock was wrong when the copy was made.
    let ahead = world.now.plus(HOUR * 9000);
    world.change(|draft| saved(draft, &[(other, "s2".into())], ahead));
    assert_eq!(jobs(&world), ["other"]);
}

#[test]
fn a_volume_whose_node_is_down_is_not_due_and_gets_late() {
    let mut world = world();
    set_place(&mut world);
    plan(&mut world, "other", policy("hourly", BackupMethod::Freeze));
    let (other, began) = (id(&world, "other"), world.now);
    world.change(|draft| saved(draft, &[(other, "s1".into())], began));
    let (node, _) = world.view().volume(&other).unwrap().newest().unwrap();
    world.set_state(node.as_str(), NodeState::Down);
    assert!(due(&world.view(), began.plus(HOUR * 2)).is_empty());
    let late =
        |hours| late_since(&world.view(), world.view().volume(&other).unwrap(), began.plus(HOUR * hours));
    assert_eq!((late(1), late(3)), (None, Some(began)));
}

#[test]
fn only_copies_of_this_cluster_are_given_up() {
    let mut world = world();
    plan(
        &mut world,
        "other",
        BackupPolicy { keep: Keep::parse("1d").unwrap(), ..policy("daily", BackupMethod::Freeze) },
    );
    let (other, day) = (id(&world, "other"), HOUR * 24);
    let start = Timestamp(1_795_000_000_000);
    let copies: Vec<Found> = (0..5).map(|n| found(&format!("s{n}"), start.plus(day * n))).collect();
    let own: Vec<Saved> = copies[1..].iter().map(|copy| (other, copy.id.clone())).collect();
    world.change(|draft| saved(draft, &own, Timestamp(5)));
    let view = world.view();
    let outdated =
        |new, days| outdated(&view, view.volume(&other).unwrap(), &copies, new, start.plus(day * days));
    assert_eq!(outdated("s4", 4), ["s1", "s2"]);
    assert_eq!(outdated("s3", 3), ["s1"], "s4 is dated ahead");
    assert!(
        super::outdated(&view, view.volume_by_name("data").unwrap(), &copies, "", start.plus(day * 9))
            .is_empty()
    );
}

fn found(id: &str, at: Timestamp) -> Found {
    Found { id: id.into(), at, origin: Origin::Own, is_requested: false }
}

#[test]
fn a_new_copy_does_not_replace_the_good_one_of_the_same_day() {
    let mut world = world();
    plan(&mut world, "other", policy("daily", BackupMethod::Freeze));
    let (other, start) = (id(&world, "other"), Timestamp(1_795_000_000_000));
    let after = |hours| start.plus(HOUR * hours);
    // The volume is saved, files are deleted, and a user saves what is there before a restore.
    let mut copies = vec![found("good", after(0)), found("broken", after(1))];
    copies[1].is_requested = true;
    for day in 1..9 {
        copies.push(found(&format!("d{day}"), after(day * 24)));
    }
    let own: Vec<Saved> = copies.iter().map(|copy| (other, copy.id.clone())).collect();
    world.change(|draft| saved(draft, &own, Timestamp(5)));
    let view = world.view();
    let volume = view.volume(&other).unwrap();
    let goes = |hours| {
        let known: Vec<Found> = copies.iter().filter(|copy| copy.at <= after(hours)).cloned().collect();
        let new = known.iter().max_by_key(|copy| copy.at).unwrap().id.clone();
        outdated(&view, volume, &known, &new, after(hours))
    };
    for hours in [1, 24, 48, 6 * 24, 7 * 24] {
        assert!(goes(hours).is_empty(), "after {hours} hours: {:?}", goes(hours));
    }
    assert_eq!(goes(8 * 24), ["good", "broken"], "the requested copy counts like others after a week");
}

#[test]
fn a_copy_is_tested_each_week_and_a_damaged_one_is_replaced() {
    let mut world = world();
    set_place(&mut world);
    plan(&mut world, "other", policy("monthly", BackupMethod::Freeze));
    let (other, now) = (id(&world, "other"), world.now);
    assert_eq!(test_due(&world.view(), now), None);
    world.change(|draft| saved(draft, &[(other, "s1".into())], now));
    let copy = test_due(&world.view(), now).unwrap();
    assert_eq!(copy, (other, "s1".into()));
    world.change(|draft| tested(draft, &copy, None));
    assert_eq!(test_due(&world.view(), world.now.plus(HOUR * 24 * 6)), None);
    assert!(test_due(&world.view(), world.now.plus(HOUR * 24 * 8)).is_some());
    assert!(jobs(&world).is_empty());
    world.change(|draft| tested(draft, &copy, Some("a file was cut")));
    assert_eq!(jobs(&world), ["other"]);
    let view = world.view();
    let backups = &view.volume(&other).unwrap().backups;
    assert_eq!((backups.copies.len(), backups.error.as_str()), (0, "a file was cut"));
}

#[test]
fn a_user_gets_the_last_copy_before_a_time() {
    let copies = [("aa", 10), ("ab", 30), ("b", 20)].map(|(id, at)| found(id, Timestamp(at)));
    let of = |id: &str, until| chosen(&copies, id, Timestamp(until)).unwrap_or_default();
    assert_eq!([of("", 0), of("", 29), of("aa", 0), of("a", 20), of("", 9)], ["ab", "b", "aa", "aa", ""]);
}

#[test]
fn a_copy_of_another_cluster_is_chosen_only_by_its_id() {
    let copy = |id: &str, at, origin| Found { origin, ..found(id, Timestamp(at)) };
    let (own, other) = (copy("a1", 10, Origin::Own), copy("b1", 20, Origin::Other));
    let of = |copies: &[Found], id| chosen(copies, id, Timestamp::ZERO);
    assert_eq!(of(&[own.clone(), other.clone()], ""), Ok("a1".into()));
    assert_eq!(of(&[own.clone(), other.clone()], "b"), Ok("b1".into()));
    assert_eq!(of(std::slice::from_ref(&other), ""), Err(NotChosen::OfOthers));
    assert_eq!(of(&[], ""), Err(NotChosen::Missing));
    // Another program has made them, and the newest data may be in there.
    let later = copy("c1", 30, Origin::Unknown);
    assert_eq!(of(&[own.clone(), later.clone()], ""), Err(NotChosen::Unknown));
    assert_eq!(of(&[own.clone(), Found { at: Timestamp(5), ..later }], ""), Ok("a1".into()));

    let mut world = world();
    set_place(&mut world);
    let id = id(&world, "other");
    world.change(|draft| {
        let cluster = draft.cluster().map(|cluster| Cluster::clone(cluster)).unwrap_or_default();
        draft.put_cluster(Cluster { id: ClusterId::new("c1"), ..cluster });
        saved(draft, &[(id, "s1".into())], Timestamp(5));
    });
    let view = world.view();
    let made_by = |cluster: &str, snapshot| origin(&view, cluster, "other", snapshot);
    assert_eq!(made_by("c1", "s2"), Origin::Own);
    assert_eq!([made_by("", "s1"), made_by("", "s2")], [Origin::Own, Origin::Unknown]);
    assert_eq!(made_by("another", "s1"), Origin::Other);
}

#[test]
fn a_failure_is_recorded_once_and_followed_by_a_growing_pause() {
    let mut world = world();
    let other = id(&world, "other");
    world.change(|draft| failed(draft, &[other], "disk full"));
    let mut again = Draft::new(world.view(), world.now);
    failed(&mut again, &[other], "disk full");
    assert!(again.is_empty(), "the same reason is written twice");
    let (mut pauses, mut now) = (Pauses::default(), Timestamp(1));
    let mut waits = Vec::new();
    for _ in 0..8 {
        pauses.note(&[other], false, now);
        assert!(!pauses.allow(&[other], now));
        let wait = (1..).find(|minutes| pauses.allow(&[other], now.plus(FIRST_PAUSE * *minutes))).unwrap();
        waits.push(wait);
        now = now.plus(FIRST_PAUSE * wait);
    }
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
    pauses.note(&[other], true, now);
    assert!(pauses.allow(&[other], now));
}

/// Sets the first target of a cluster of this release, and returns the next 03:00.
fn set_first_target(world: &mut Testbed) -> Timestamp {
    let version = swarm_types::cluster::version::Version::CURRENT;
    world.change(|draft| {
        draft.put_cluster(Cluster { id: "c".into(), version, ..Cluster::default() });
        set_target(draft, &BackupTarget { url: "/backups".into(), ..BackupTarget::default() }).unwrap();
    });
    Schedule::parse("daily").unwrap().next(world.now)
}

fn obstacle_of(world: &Testbed, name: &str) -> String {
    obstacle::text(&world.view(), world.view().volume_by_name(name).unwrap()).unwrap_or_default()
}

#[test]
fn a_first_target_saves_volumes_from_the_next_night_on() {
    let mut world = world();
    let kind = MountKind::Volume(VolumeMount { follow: Follow::Prefer, ..VolumeMount::default() });
    let cache = Mount { kind, source: "cache".into(), target: "/cache".into(), read_only: false };
    world.service(service("cache").with(|_, task| task.container.mounts = vec![cache]).build());
    world.settle(HOUR);
    let night = set_first_target(&mut world);
    assert!(jobs(&world).is_empty() && obstacle_of(&world, "data").is_empty());
    world.now = night;
    assert_eq!(jobs(&world), ["data+log", "other"]);
    assert!(due(&world.view(), night).iter().all(|job| job.freeze_limit == Some(Duration::from_secs(2))));

    let (other, keep) =
        (id(&world, "other"), PolicyChange::read(None, Some("3d".into()), None, None).unwrap());
    world.change(|draft| drop(change_policy(draft, &other, &keep).unwrap()));
    assert_eq!(jobs(&world), ["data+log", "other"], "a retention alone is no decision on the schedule");
    plan(&mut world, "other", BackupPolicy::default());
    plan(&mut world, "log", policy("hourly", BackupMethod::Stop));
    assert_eq!(jobs(&world), ["data+log"]);
    assert!(matches!(
        &due(&world.view(), night)[..],
        [Job { method: BackupMethod::Stop, freeze_limit: None, .. }]
    ));
}

#[test]
fn a_failed_default_backup_fails_the_check_and_is_repeated_only_at_night() {
    let mut world = world();
    let (night, other) = (set_first_target(&mut world), id(&world, "other"));
    world.change(|draft| failed(draft, &[other], "not saved within 2 s"));
    assert!(obstacle_of(&world, "other").contains("not saved within 2 s. Without a schedule"));
    let is_due =
        |hours| due(&world.view(), night.plus(HOUR * hours)).iter().any(|job| job.volumes == [other]);
    assert_eq!([1, 9, 24].map(is_due), [true, false, true]);
}

#[test]
fn the_default_deletes_only_its_own_backups() {
    let mut world = world();
    let (night, other) = (set_first_target(&mut world), id(&world, "other"));
    let copy = |id: &str, at, is_requested| Found { id: id.into(), at, origin: Origin::Own, is_requested };
    let copies = [
        copy("earlier", Timestamp(1), false),
        copy("earlier too", Timestamp(2), false),
        copy("nightly", night, false),
        copy("manual", night.plus(HOUR), true),
        copy("repeated", night.plus(HOUR * 2), false),
    ];
    world.change(|draft| copies.iter().for_each(|copy| saved(draft, &[(other, copy.id.clone())], copy.at)));
    let view = world.view();
    assert_eq!(
        outdated(&view, view.volume(&other).unwrap(), &copies, "", night.plus(HOUR * 2400)),
        ["nightly"]
    );
}

#[test]
fn a_cluster_that_had_a_target_needs_a_decision() {
    let mut world = world();
    set_place(&mut world);
    let target = BackupTarget { url: "/elsewhere".into(), ..BackupTarget::default() };
    world.change(|draft| set_target(draft, &target).unwrap());
    world.now = world.now.plus(HOUR * 48);
    assert!(jobs(&world).is_empty());
    assert!(obstacle_of(&world, "other").starts_with("has data and is not backed up"));
    plan(&mut world, "other", BackupPolicy::default());
    assert_eq!(obstacle_of(&world, "other"), "");
}
