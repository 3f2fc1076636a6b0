//! Placement of tasks with bind mounts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::container::{Follow, Mount, MountKind, Propagation};
use swarm_types::id::ServiceId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::testing::service;
use swarm_types::volume::directory::PathReport;

use super::choice::choose;
use super::survey::Survey;
use crate::testbed::Testbed;
use crate::volume::left::{Change, effects};

const SECOND: Duration = Duration::from_secs(1);
const FILES: PathReport =
    PathReport { has_files: true, is_shared: false, identity: 0, is_volatile: false, file_system: 0 };

pub(crate) fn bind(source: &str, read_only: bool) -> Mount {
    let kind = MountKind::Bind {
        propagation: Propagation::default(),
        recursive: true,
        writable_below: false,
        make_source: true,
        follow: Follow::Unset,
    };
    Mount { kind, source: source.into(), target: "/data".into(), read_only }
}

/// Conducts the survey that is due. `report` gets a node and a path.
pub(crate) fn answer(world: &mut Testbed, report: impl Fn(&str, &str) -> PathReport) {
    let survey = Survey::due(&world.view(), world.now);
    let answers = survey.questions.iter().map(|(node, paths)| {
        (*node, paths.iter().map(|path| (path.clone(), report(node.as_str(), path))).collect())
    });
    world.change(|draft| survey.record(draft, &answers.collect()));
}

fn spec(name: &str, replicas: u64, read_only: bool) -> ServiceSpec {
    let mounted = service(name).replicas(replicas).with(|spec, task| {
        spec.annotations.labels.insert(STACK_LABEL.into(), "app".into());
        task.container.mounts = vec![bind("/srv/", read_only)];
    });
    mounted.build()
}

/// Three nodes, on which running writers create files.
struct World {
    bed: Testbed,
    disks: BTreeMap<String, PathReport>,
}

impl World {
    fn new(nodes: &[&str], report: PathReport) -> World {
        let mut bed = Testbed::new(&["a", "b", "c"]);
        bed.change(|draft| assert!(draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() })));
        World { bed, disks: nodes.iter().map(|node| ((*node).to_owned(), report)).collect() }
    }

    fn settle(&mut self) {
        for _ in 0..30 {
            self.bed.settle(SECOND);
            for task in self.bed.view().tasks().filter(|task| task.is_up()) {
                let writes = task.spec.container.mounts.iter().any(|mount| !mount.read_only);
                self.disks.entry(task.node.to_string()).or_default().has_files |= writes;
            }
            answer(&mut self.bed, |node, _| self.disks.get(node).copied().unwrap_or_default());
        }
    }

    fn deploy(&mut self, spec: ServiceSpec) -> ServiceId {
        let id = self.bed.service(spec);
        self.settle();
        id
    }

    /// Drains these nodes, and activates the others.
    fn drain(&mut self, nodes: &str) {
        for name in ["a", "b", "c"] {
            let availability = if nodes.contains(name) { Availability::Drain } else { Availability::Active };
            self.bed.edit_node(name, |node| node.spec.availability = availability);
        }
        self.settle();
    }

    fn wanted(&self, id: &ServiceId) -> Vec<Arc<Task>> {
        self.bed
            .view()
            .tasks_of_service(id)
            .filter(|task| task.is_wanted() && task.status.reason != TaskReason::NodeDown)
            .cloned()
            .collect()
    }

    /// Returns the node of each slot, or `-` if it waits.
    fn nodes(&self, id: &ServiceId) -> String {
        self.wanted(id).iter().map(|task| if task.is_up() { task.node.as_str() } else { "-" }).collect()
    }

    /// Lets the running tasks of a service report a write. `follows_changes`: false for a service of an earlier release.
    fn write(&mut self, id: &ServiceId, follows_changes: bool) {
        let tasks = self.wanted(id);
        self.bed.change(|draft| {
            draft.put_service(Service { follows_changes, ..Service::clone(draft.service(id).unwrap()) });
            for mut task in tasks.iter().map(|task| Task::clone(task)) {
                task.status.container.get_or_insert_default().changed_mounts = vec!["/data".into()];
                draft.put_task(task);
            }
        });
        self.settle();
    }

    fn choose(&mut self, node: Option<&str>) -> Result<(), String> {
        let mut result = Ok(());
        self.bed.change(|draft| result = choose(draft, "/srv", node.map(Into::into)));
        self.settle();
        result.map_err(|denied| denied.to_string())
    }
}

#[test]
fn a_slot_returns_to_its_directory_or_waits() {
    let mut world = World::new(&[], FILES);
    let id = world.deploy(spec("db", 1, false));
    world.deploy(service("busy").replicas(3).constraint("node.hostname==a").build());
    let mut next = spec("db", 1, false);
    Arc::make_mut(&mut next.task).force_update = 1;
    world.deploy(next);
    assert_eq!(world.nodes(&id), "a");
    let warning = effects(&world.bed.view(), &"a".into(), Change::Drain, world.bed.now).concat();
    assert!(
        warning.starts_with("service db will wait, because the data of directory /srv is on a (drained)"),
        "{warning}"
    );
    assert!(world.choose(None).unwrap_err().contains("in use by task db.1"));
    world.drain("a");
    assert_eq!(world.wanted(&id)[0].status.reason, TaskReason::WaitsForData);
    world.drain("");
    assert_eq!(world.nodes(&id), "a");
    world.bed.change(|draft| assert!(draft.delete_node(&"a".into())));
    world.settle();
    assert!(world.wanted(&id)[0].status.err.contains("is on a (removed from the cluster)"));
    world.choose(None).unwrap();
    assert_eq!(world.nodes(&id), "b");
}

#[test]
fn the_directory_that_a_slot_has_left_for_a_copy_needs_a_choice() {
    let mut world = World::new(&["c"], FILES);
    let id = world.deploy(spec("db", 1, false));
    assert_eq!(world.nodes(&id), "c");
    world.disks.insert("b".into(), FILES);
    world.drain("c");
    assert_eq!(world.nodes(&id), "b");
    world.drain("");
    world.bed.set_state("b", NodeState::Down);
    world.settle();
    assert!(world.wanted(&id)[0].status.err.contains("`swarmctl volume use --node c /srv`"));
    assert!(world.choose(Some("a")).unwrap_err().contains("no files"));
    world.choose(Some("c")).unwrap();
    world.bed.set_state("b", NodeState::Ready);
    world.settle();
    assert_eq!(world.nodes(&id), "c");
    world.drain("c");
    assert_eq!(world.nodes(&id), "-", "the late report of b's task changes nothing");
}

#[test]
fn provided_shared_and_read_only_paths_pin_nothing() {
    let empty = PathReport::default();
    for (report, read_only) in [
        (FILES, false),
        (PathReport { is_shared: true, ..empty }, false),
        (PathReport { identity: 7, ..empty }, false),
        (FILES, true),
    ] {
        let mut world = World::new(&["a", "c"], report);
        let id = world.deploy(spec("web", 1, read_only));
        for (drained, expected) in [("a", "c"), ("c", "a"), ("a", "c")] {
            world.drain(drained);
            assert_eq!(world.nodes(&id), expected, "{report:?}");
        }
    }
}

#[test]
fn readers_run_only_where_the_files_are_if_there_are_any() {
    for (nodes, before, after) in [(&[][..], "ab", "cb"), (&["a"], "aa", "--")] {
        let mut world = World::new(nodes, FILES);
        let id = world.deploy(spec("web", 2, true));
        assert_eq!(world.nodes(&id), before);
        world.drain("a");
        assert_eq!(world.nodes(&id), after);
        assert_eq!(world.wanted(&id)[0].status.err.contains("the files of /srv are on a:"), after == "--");
        world.choose(None).unwrap();
        assert!(!world.nodes(&id).contains('-'));
    }
}

#[test]
fn files_elsewhere_count_until_the_replica_has_changed_its_own() {
    let shared = PathReport { is_shared: true, ..FILES };
    for (report, replicas, follows_changes, expected) in
        [(FILES, 1, true, "-"), (FILES, 1, false, "c"), (shared, 1, true, "c"), (FILES, 2, true, "cc")]
    {
        let mut world = World::new(&["a", "c"], report);
        world.drain("b");
        let id = world.deploy(spec("db", replicas, false));
        world.write(&id, follows_changes);
        world.drain("ab");
        assert_eq!(world.nodes(&id), expected, "{report:?} {replicas} {follows_changes}");
    }
}

#[test]
fn caches_and_directories_in_memory_tie_nothing() {
    for (is_volatile, follow) in [(true, Follow::Unset), (false, Follow::Prefer)] {
        let mut world = World::new(&["a", "b", "c"], PathReport { is_volatile, ..PathReport::default() });
        let mut spec = spec("browser", 1, false);
        Arc::make_mut(&mut spec.task).container.mounts[0].choose_follow(follow);
        let id = world.deploy(spec.clone());
        world.write(&id, true);
        world.drain("a");
        assert_eq!(world.nodes(&id), "b");
        assert_eq!(
            world.wanted(&id)[0].spec.container.mounts,
            spec.task.container.mounts,
            "it may be created"
        );
    }
}

#[test]
fn a_directory_that_had_files_may_be_emptied_but_not_lost() {
    let filled = PathReport { identity: 1, file_system: 7, ..FILES };
    let emptied = PathReport { has_files: false, ..filled };
    for (later, expected) in [
        (emptied, "a"),
        (PathReport { identity: 0, ..emptied }, "-"),
        (PathReport { file_system: 8, ..emptied }, "-"),
    ] {
        let mut world = World::new(&["a"], filled);
        let id = world.deploy(spec("db", 1, false));
        world.drain("a");
        world.disks.insert("a".into(), later);
        world.settle();
        world.drain("bc");
        assert_eq!(world.nodes(&id), expected, "{later:?}");
        let task = world.wanted(&id).remove(0);
        if expected == "a" {
            assert_eq!(task.filled_directories, [("/srv".to_owned(), 7)].into(), "the node checks again");
            continue;
        }
        assert!(task.status.err.contains("on a, directory /srv had files"), "{}", task.status.err);
        world.choose(None).unwrap();
        assert_eq!(world.nodes(&id), "a");
    }
}

#[test]
fn a_reader_follows_the_writer_that_has_left_its_node() {
    let mut world = World::new(&[], FILES);
    let (db, dump) = (world.deploy(spec("db", 1, false)), world.deploy(spec("dump", 1, true)));
    assert_eq!([world.nodes(&db), world.nodes(&dump)], ["a", "a"]);
    world.deploy(spec("db", 0, false));
    world.deploy(spec("dump", 0, true));
    world.disks.insert("b".into(), FILES);
    world.drain("a");
    world.deploy(spec("db", 1, false));
    world.drain("");
    world.deploy(spec("dump", 1, true));
    assert_eq!([world.nodes(&db), world.nodes(&dump)], ["b", "b"]);
}

#[test]
fn services_of_a_stack_meet_at_a_new_directory_but_not_at_a_common_one() {
    for (nodes, expected) in [(&[][..], 1), (&["a", "b", "c"], 3)] {
        let mut world = World::new(nodes, FILES);
        let ids = ["app", "cron", "web"].map(|name| world.bed.service(spec(name, 1, name == "web")));
        world.settle();
        assert_eq!(ids.iter().map(|id| world.nodes(id)).collect::<BTreeSet<_>>().len(), expected);
    }
}

#[test]
fn replicas_spread_and_share_directories_unless_each_needs_a_node() {
    let mut world = World::new(&[], FILES);
    let id = world.deploy(spec("web", 2, false));
    for (drained, expected) in [("", "ab"), ("a", "bb"), ("b", "aa")] {
        world.drain(drained);
        assert_eq!(world.nodes(&id), expected);
    }
    let mut world = World::new(&[], FILES);
    let mut separate = spec("broker", 2, false);
    Arc::make_mut(&mut separate.task).placement.max_replicas_per_node = 1;
    let id = world.deploy(separate);
    for (drained, expected) in [("ab", "--"), ("a", "-b"), ("", "ab")] {
        world.drain(drained);
        assert_eq!(world.nodes(&id), expected);
    }
}

#[test]
fn the_only_replica_keeps_its_directory_in_another_slot() {
    let mut world = World::new(&[], FILES);
    let id = world.deploy(spec("db", 2, false));
    world.bed.set_task(&world.wanted(&id)[0], TaskState::Failed);
    world.deploy(spec("db", 1, false));
    assert_eq!(world.wanted(&id)[0].slot, 2);
    for replicas in [0, 1] {
        world.deploy(spec("db", replicas, false));
    }
    assert_eq!((world.wanted(&id)[0].slot, world.nodes(&id).as_str()), (1, "b"));
}
