//! Tests of standby copies with all control loops and the leases of a leader.
//!
//! Reads:   everything.
//! Writes:  everything, through the testbed.
//! Never:   is part of a build.
//! Start:   [`World`].

use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::container::{Mount, VolumeMount};
use swarm_types::id::ServiceId;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::assignment::AssignmentChange;
use swarm_types::task::state::TaskState;
use swarm_types::testing::{SpecBuilder, service};
use swarm_types::volume::VolumeSpec;
use swarm_types::volume::standby::{Lease, MANAGER_EXTENSION};

use super::*;
use crate::backup::restore::{Restoring, restore};
use crate::node::dispatcher::Assignments;
use crate::scheduler::needs::Needs;
use crate::store::Draft;
use crate::testbed::Testbed;
use crate::volume;
use crate::volume::control::Choice;
use crate::volume::standby::lease::Leases;
use crate::volume::standby::{self, Settings};

mod last_copy;
mod takeover;
mod together;

const SECOND: Duration = Duration::from_secs(1);
const GRANTED: Option<Lease> = Some(Lease::For(Duration::from_secs(8)));

/// Three nodes, and a service `db` on `w1`.
struct World {
    bed: Testbed,
    leases: Leases,
    db: ServiceId,
}

fn with_volumes(name: &str, volumes: &[&str]) -> SpecBuilder {
    let mount = |name: &&str| Mount {
        kind: MountKind::Volume(VolumeMount::default()),
        source: (*name).into(),
        target: format!("/{name}"),
        read_only: false,
    };
    service(name).with(|_, task| task.container.mounts = volumes.iter().map(mount).collect())
}

impl World {
    /// `volumes`: their names and numbers of standby copies.
    fn new(volumes: &[(&str, u32)]) -> World {
        let mut bed = Testbed::new(&["w1", "w2", "w3"]);
        for (name, standby) in volumes {
            let mut spec = VolumeSpec { standby: *standby, ..VolumeSpec::default() };
            spec.annotations.name = (*name).into();
            bed.change(|draft| assert!(volume::control::create(draft, spec).is_ok()));
        }
        let leases = Leases::new(&bed.view(), Duration::ZERO);
        let names: Vec<&str> = volumes.iter().map(|(name, _)| *name).collect();
        let db = bed.service(with_volumes("db", &names).build());
        bed.settle(SECOND);
        assert_eq!(bed.spread(&db), "w1:1 w2:0 w3:0");
        World { bed, leases, db }
    }

    fn uptime(&self) -> Duration {
        self.bed.now.since(Timestamp::ZERO)
    }
    fn volume(&self) -> Arc<Volume> {
        self.bed.view().volume_by_name("data").unwrap().clone()
    }
    fn state(&self) -> Standby {
        self.volume().standby.as_deref().unwrap().clone()
    }
    /// Returns the task that is wanted on a node.
    fn task(&self, node: &str) -> Arc<Task> {
        self.bed.view().tasks_on_node(&node.into()).find(|task| task.is_wanted()).unwrap().clone()
    }
    fn renew(&mut self, task: &Task) -> Option<Lease> {
        let uptime = self.uptime();
        self.leases.renew(&self.bed.view(), &task.node, &task.id, self.bed.now, uptime)
    }
    fn copy(&mut self) {
        let (job, now) = (standby::due(&self.bed.view()).remove(0), self.bed.now);
        self.bed.change(|draft| standby::copied(draft, &job, "s1".into(), now).unwrap());
    }
    /// Takes the steps of the leader's driver; returns true after a failover.
    fn drive(&mut self) -> bool {
        let (uptime, leases, mut is_done) = (self.uptime(), &mut self.leases, false);
        self.bed.change(|draft| leases.maintain(draft, uptime));
        for job in failover::due(&self.bed.view()) {
            self.bed.change(|draft| is_done |= leases.fail_over(draft, &job, uptime));
        }
        self.bed.settle_now();
        is_done
    }
}

#[test]
fn the_copy_takes_over_when_the_lease_has_ended() {
    for state in [NodeState::Down, NodeState::Unknown] {
        let mut world = World::new(&[("data", 1), ("logs", 1)]);
        let old = world.task("w1");
        assert_eq!(standby::due(&world.bed.view())[0].volumes, ["data", "logs"]);
        world.copy();
        world.bed.settle(3 * SECOND);
        assert_eq!(world.renew(&old), GRANTED);
        world.bed.set_state("w1", state);
        world.bed.settle(Duration::from_millis(8999));
        assert!(!world.drive());
        world.bed.settle(Duration::from_millis(1));
        assert!(world.drive());
        assert_eq!(world.bed.spread(&world.db), "w1:0 w2:1 w3:0");
        let new = world.task("w2");
        assert_eq!(
            new.notice,
            "started with the standby copy of volume data from w1: at most 12 s are missing"
        );
        assert_eq!((world.renew(&old), world.renew(&new)), (Some(Lease::Refused), GRANTED));
        assert_eq!(world.state().node, "w3".into());

        world.bed.set_state("w1", NodeState::Ready);
        world.bed.settle(5 * SECOND);
        for data in failover::returned(&world.bed.view()) {
            world.bed.change(|draft| failover::set_aside(draft, &data, "kept"));
        }
        world.bed.loops = crate::testbed::Loops::restore(&world.bed.view());
        world.bed.settle(SECOND);
        let volume = world.volume();
        assert_eq!(volume.failovers[&NodeId::from("w1")].kept_as.as_deref(), Some("kept"));
        assert_eq!(Vec::from_iter(volume.copies.keys().map(NodeId::as_str)), ["w2"]);
    }
}

#[test]
fn a_new_leader_waits_for_an_extension_and_then_lowers_the_bound() {
    let mut world = World::new(&[("data", 1)]);
    let (task, id) = (world.task("w1"), world.volume().id);
    world.copy();
    world.bed.change(|draft| standby::extend(draft, &id, MANAGER_EXTENSION));
    assert!(!world.leases.is_extended(&world.volume()));
    assert_eq!(world.renew(&task), Some(Lease::For(285 * SECOND)));
    assert!(world.leases.is_extended(&world.volume()));
    world.bed.settle(100 * SECOND);
    world.copy();
    world.leases = Leases::new(&world.bed.view(), world.uptime());
    world.bed.set_state("w1", NodeState::Down);
    for (wait, longest) in [(290, 300), (1, 9), (8, 9)] {
        world.bed.settle(wait * SECOND);
        assert!(!world.drive());
        assert_eq!(world.state().longest.as_secs(), longest);
    }
    world.bed.settle(SECOND);
    assert!(world.drive());
}

#[test]
fn no_lease_is_granted_while_a_failover_may_still_be_applied() {
    let mut world = World::new(&[("data", 1)]);
    let task = world.task("w1");
    world.copy();
    world.bed.set_state("w1", NodeState::Unknown);
    let (mut draft, uptime) = (Draft::new(world.bed.view(), world.bed.now), world.uptime());
    let job = failover::due(&draft).remove(0);
    assert!(world.leases.fail_over(&mut draft, &job, uptime));
    world.bed.set_state("w1", NodeState::Ready);
    assert_eq!(world.renew(&task), None);
    assert!(!world.drive());
    assert_eq!(world.renew(&task), GRANTED);
    assert!(world.bed.try_commit(&draft.into_transaction()).is_err());
}

#[test]
fn a_failover_needs_a_copy_of_every_volume() {
    for (is_copied, why) in [
        (false, "there is no complete standby copy"),
        (true, "task db.1 also waits for volume logs, which has no copy on w2"),
    ] {
        let mut world = World::new(&[("data", 1), ("logs", 0)]);
        if is_copied {
            world.copy();
        }
        world.bed.set_state("w1", NodeState::Down);
        world.bed.settle(60 * SECOND);
        assert!(!world.drive());
        assert_eq!(world.state().error, format!("no failover from node w1: {why}"));
    }
}

#[test]
fn tasks_from_before_are_replaced_before_the_first_copy() {
    let mut world = World::new(&[("data", 0)]);
    let (old, id) = (world.task("w1"), world.volume().id);
    assert_eq!(world.renew(&old), Some(Lease::Unlimited));
    let (on, mut warnings) = (Settings { standby: Some(1), snapshots: None }, Vec::new());
    world.bed.change(|draft| warnings = standby::update(draft, &id, on).unwrap());
    let expected = [
        "the tasks of volume data stop when the managers are unreachable for more than 8s",
        "task db.1 is replaced by one that runs with a lease",
    ];
    assert_eq!(warnings, expected);
    world.bed.passes();
    assert_eq!(world.state().unleased, BTreeSet::from([old.id]));
    assert!(standby::due(&world.bed.view()).is_empty());
    world.bed.settle(SECOND);
    assert_eq!(standby::due(&world.bed.view()).len(), 1);
    let new = world.task("w1");
    assert!(new.id != old.id && new.status.state == TaskState::Running);
    let (sent, _) = Assignments::default().register(&world.bed.view(), new.node, "s".into(), |_| false);
    let needs_lease = |change: &AssignmentChange| {
        let AssignmentChange::Update(task) = change else { return false };
        let kind = &task.spec.container.mounts[0].kind;
        task.id == new.id && matches!(kind, MountKind::Volume(v) if v.needs_lease && v.needs_reflinks)
    };
    assert!(sent.message.changes.iter().any(needs_lease));
}

#[test]
fn an_empty_volume_elsewhere_waits_for_the_lease_too() {
    let mut world = World::new(&[("data", 1)]);
    let (old, id, now) = (world.task("w1"), world.volume().id, world.bed.now);
    let job = standby::due(&world.bed.view()).remove(0);
    assert_eq!(world.renew(&old), GRANTED);
    world.bed.set_state("w1", NodeState::Down);
    world.bed.settle(SECOND);
    world.bed.change(|draft| volume::control::use_copy(draft, &id, Choice::Empty).unwrap());
    world.bed.passes();
    let new = world.task("w2");
    assert!(standby::copied(&mut Draft::new(world.bed.view(), now), &job, "s1".into(), now).is_err());
    world.drive();
    assert_eq!(world.renew(&new), None);
    world.bed.settle(8 * SECOND);
    world.drive();
    assert_eq!((world.renew(&old), world.renew(&new)), (Some(Lease::Refused), GRANTED));
}

#[test]
fn a_global_service_and_a_standby_copy_exclude_each_other() {
    let mut world = World::new(&[("data", 1), ("logs", 0)]);
    let mut draft = Draft::new(world.bed.view(), world.bed.now);
    let mut spec = with_volumes("agent", &["data"]).global().build();
    let denied = crate::control::admission::admit(&mut draft, &ServiceId::default(), &mut spec).unwrap_err();
    assert!(denied.to_string().contains("the global service agent uses it"), "{denied}");
    world.bed.service(with_volumes("agent", &["logs"]).global().build());
    let mut draft = Draft::new(world.bed.view(), world.bed.now);
    let id = draft.volume_by_name("logs").unwrap().id;
    assert!(standby::update(&mut draft, &id, Settings { standby: Some(1), snapshots: None }).is_err());
}

#[test]
fn a_task_from_before_a_failover_delays_no_restore_and_no_copy() {
    let mut world = World::new(&[("data", 1)]);
    let (old, id) = (world.task("w1"), world.volume().id);
    world.copy();
    world.bed.set_state("w1", NodeState::Unknown);
    let (job, uptime, leases) =
        (failover::due(&world.bed.view()).remove(0), world.uptime(), &mut world.leases);
    world.bed.change(|draft| assert!(leases.fail_over(draft, &job, uptime)));
    // Without agents: that of the silent node reports nothing.
    world.bed.passes();
    let new = world.task("w2");
    assert!(users(&world.bed.view(), "data").iter().any(|task| task.id == old.id));
    let running = crate::volume::backup::running_users(&world.bed.view(), "data");
    assert_eq!(Vec::from_iter(running.iter().map(|task| task.node.as_str())), ["w2"]);

    for copies in [0, 1] {
        let settings = Settings { standby: Some(copies), snapshots: None };
        world.bed.change(|draft| assert!(standby::update(draft, &id, settings).is_ok()));
        world.bed.passes();
    }
    assert_eq!(world.state().unleased, BTreeSet::from([new.id]));
}

#[test]
fn a_name_that_depends_on_the_node_and_a_standby_copy_exclude_each_other() {
    let mut world = World::new(&[("a-w2-3", 1), ("agent-a", 1), ("b-w3", 0)]);
    for (source, is_global, why) in [
        ("a-{{.Node.Hostname}}-{{.Task.Slot}}", false, "does not depend on the node"),
        ("{{.Service.Name}}-a", true, "the global service agent uses it"),
    ] {
        let mut spec = with_volumes("agent", &[source]);
        if is_global {
            spec = spec.global();
        }
        let mut draft = Draft::new(world.bed.view(), world.bed.now);
        let admitted = crate::control::admission::admit(&mut draft, &ServiceId::default(), &mut spec.build());
        let denied = admitted.unwrap_err().to_string();
        assert!(denied.contains(why), "{denied}");
    }
    let mut spec = with_volumes("cache", &["b-{{.Node.ID}}"]).build();
    let mut draft = Draft::new(world.bed.view(), world.bed.now);
    assert!(crate::control::admission::admit(&mut draft, &ServiceId::default(), &mut spec).is_ok());
    world.bed.service(spec);
    let mut draft = Draft::new(world.bed.view(), world.bed.now);
    let id = draft.volume_by_name("b-w3").unwrap().id;
    let denied =
        standby::update(&mut draft, &id, Settings { standby: Some(1), snapshots: None }).unwrap_err();
    assert!(denied.to_string().contains("service cache mounts it as `b-{{.Node.ID}}`"), "{denied}");
}

#[test]
fn a_restart_policy_that_may_leave_tasks_stopped_is_named() {
    let mut world = World::new(&[("data", 0)]);
    let once =
        with_volumes("once", &["data"]).with(|_, task| task.restart.condition = RestartCondition::None);
    world.bed.service(once.build());
    world.bed.service(with_volumes("few", &["data"]).with(|_, task| task.restart.max_attempts = 3).build());
    let (mut draft, id) = (Draft::new(world.bed.view(), world.bed.now), world.volume().id);
    let warnings = standby::update(&mut draft, &id, Settings { standby: Some(1), snapshots: None }).unwrap();
    for start in ["service once has the restart condition none", "service few limits restart attempts"] {
        assert!(warnings.iter().any(|warning| warning.starts_with(start)), "{warnings:?}");
    }
}

#[test]
fn in_a_restored_cluster_a_user_chooses_the_data() {
    let mut world = World::new(&[("data", 1)]);
    let (task, id, uptime) = (world.task("w1"), world.volume().id, world.uptime());
    let mut draft = Draft::new(world.bed.view(), world.bed.now.plus(SECOND));
    let cluster = draft.cluster().map(|cluster| Cluster::clone(cluster)).unwrap_or_default();
    draft.put_cluster(cluster);
    restore(&mut draft, Restoring { node: "n".into(), ..Restoring::default() }).unwrap();
    for name in ["w1", "w2", "w3"] {
        let mut node = Node::clone(draft.node(&name.into()).unwrap());
        node.status.state = NodeState::Ready;
        draft.put_node(node);
    }
    let fits = |view: &View| {
        let needs = Needs::of(view, &task);
        ["w1", "w2"].map(|name| needs.missing(view.node(&name.into()).unwrap()).is_none())
    };
    assert_eq!(fits(&draft), [false, false]);
    assert_eq!(world.leases.renew(&draft, &task.node, &task.id, draft.now(), uptime), Some(Lease::Refused));
    assert!(standby::due(&draft).is_empty(), "older data does not become the standby copy");
    let denied = crate::volume::moving::begin(&mut draft, &id, "w2".into()).unwrap_err().to_string();
    assert!(denied.contains("swarmctl volume use --node NODE data"), "{denied}");

    let mut draft = Draft::new(View::clone(&draft), draft.now().plus(SECOND));
    let mut ended = Task::clone(&task);
    ended.status.state = TaskState::Failed;
    draft.put_task(ended);
    volume::control::found_data(&mut draft, &id, "w2".into());
    volume::control::use_copy(&mut draft, &id, Choice::Of("w2".into())).unwrap();
    assert_eq!(fits(&draft), [false, true]);
}
