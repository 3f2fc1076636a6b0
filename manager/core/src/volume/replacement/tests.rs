//! Updates that replace the mounts of a running service.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::container::{Follow, MountKind, VolumeMount};
use swarm_types::testing::service;
use swarm_types::volume::VolumeSpec;

use super::*;
use crate::control;
use crate::testbed::Testbed;
use crate::volume::control::{Choice, create, use_copy};
use crate::volume::directory::choice::choose;
use crate::volume::directory::tests::{answer, bind};

/// Returns the mount of a volume or directory at `/data`.
fn mount(source: &str) -> Mount {
    let mut volume = VolumeMount::default();
    if source == "nfs" {
        volume.options = [("type", "nfs"), ("device", ":/x"), ("o", "addr=10.0.0.1")]
            .map(|(a, b)| (a.into(), b.into()))
            .into();
    }
    let directory = bind(source, false);
    if source.starts_with('/') { directory } else { Mount { kind: MountKind::Volume(volume), ..directory } }
}

fn spec(mounts: &[Mount]) -> ServiceSpec {
    service("db").with(|_, task| task.container.mounts = mounts.to_vec()).build()
}

/// Returns a cluster in which the service runs on `a`.
fn running(mounts: &[Mount]) -> Testbed {
    let mut bed = Testbed::new(&["a", "b"]);
    bed.change(|draft| assert!(draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() })));
    bed.service(spec(mounts));
    for _ in 0..2 {
        bed.settle(Duration::from_secs(1));
        answer(&mut bed, |_, _| PathReport::default());
    }
    bed
}

/// Returns `ok`, or the warnings or the refusal. `files`: `NODE:PLACE` for each place with files, `NODE?` for a silent node.
fn update(bed: &Testbed, mounts: &[Mount], files: &str) -> String {
    let (view, spec) = (bed.view(), spec(mounts));
    let old = Arc::clone(view.service_by_name("db").unwrap());
    let updated = Vec::from_iter(is_possible(&view, &old.id, &spec).then_some(old.id));
    let mut draft = Draft::new(view.clone(), bed.now);
    control::service::update(&mut draft, &old.id, old.meta.version, spec).unwrap();
    let (replacements, mut answers) = (Replacements::of(&draft, &updated), Answers::new());
    let has = |word: String| files.split(' ').any(|own| own == word);
    for (node, places) in replacements.questions().into_iter().filter(|(node, _)| !has(format!("{node}?"))) {
        for place in places {
            let has_files = has(format!("{node}:{}", place.name()));
            answers.insert((node, place), PathReport { has_files, ..PathReport::default() });
        }
    }
    match replacements.judge(&view, &answers) {
        Ok(warnings) if warnings.is_empty() => "ok".into(),
        Ok(warnings) => warnings.concat(),
        Err(refusal) => refusal.to_string(),
    }
}

#[test]
fn the_answers_on_both_places_decide() {
    for (old, new, files, expected) in [
        ("/old", "/new", "a:/old", "directory /old has files on a, but directory /new is missing or empty"),
        ("/old", "/new", "a:/old b?", "`swarmctl volume use --empty /new` first"),
        ("/old", "/new", "a:/old b:/new", "ok"),
        ("/old", "/new", "b:/old", "ok"),
        ("/old", "/old/", "a:/old", "ok"),
        ("/old", "/new", "a?", "may start without its data at /data: it gets directory /new instead of"),
        ("/old", "new", "a:/old", "`swarmctl volume create new && swarmctl volume use --empty new`"),
        ("old", "new", "a:old a:new", "swarmctl volume use --node a new`"),
        ("old", "new", "a:old a:new b:new", "ok"),
        ("old", "new", "", "ok"),
        ("old", "", "a:old", "volume old has files on a, and would no longer be mounted"),
        ("old", "nfs", "a:old", "the nodes cannot look into volume nfs"),
        ("nfs", "new", "", "the nodes cannot look into volume nfs"),
        ("old-{{.Task.Slot}}", "new-{{.Task.Slot}}", "a:old-1", "but volume new-1 is missing"),
    ] {
        let result = update(&running(&[mount(old)]), &[mount(new)], files);
        assert!(
            result == expected || expected != "ok" && result.contains(expected),
            "{old} {new} {files}: {result}"
        );
    }
}

#[test]
fn caches_readers_and_data_that_stays_mounted_are_exempt() {
    for (old, new) in [("old", "new"), ("/old", "/new")] {
        let cache = |source| {
            let mut mount = mount(source);
            mount.choose_follow(Follow::Prefer);
            mount
        };
        let aside = Mount { target: "/previous".into(), read_only: true, ..mount(old) };
        for (before, after) in [
            (cache(old), vec![mount(new)]),
            (mount(old), vec![cache(new)]),
            (Mount { read_only: true, ..mount(old) }, vec![mount(new)]),
            (mount(old), vec![mount(new), aside]),
        ] {
            assert_eq!(update(&running(&[before]), &after, &format!("a:{old}")), "ok", "{after:?}");
        }
    }
}

#[test]
fn volume_use_accepts_an_empty_place_beforehand() {
    let mut bed = running(&[mount("old")]);
    bed.change(|draft| {
        choose(draft, "/new", None).unwrap();
        let mut spec = VolumeSpec::default();
        spec.annotations.name = "new".into();
        let id = create(draft, spec).unwrap();
        use_copy(draft, &id, Choice::Empty).unwrap();
    });
    for (new, is_accepted) in [("/new", true), ("new", true), ("/other", false)] {
        assert_eq!(update(&bed, &[mount(new)], "a:old") == "ok", is_accepted, "{new}");
    }
}

#[test]
fn a_directory_that_was_only_read_may_be_dropped() {
    let mut bed = running(&[mount("/etc/localtime")]);
    assert_ne!(update(&bed, &[], "a:/etc/localtime"), "ok", "the writes of an earlier release are unknown");
    bed.change(|draft| {
        let service = Service::clone(draft.service_by_name("db").unwrap());
        draft.put_service(Service { follows_changes: true, ..service });
    });
    assert_eq!(update(&bed, &[], "a:/etc/localtime"), "ok");
}
