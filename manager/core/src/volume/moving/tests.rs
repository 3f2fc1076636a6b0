use std::time::Duration;

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::id::ServiceId;
use swarm_types::task::state::TaskState;
use swarm_types::testing::{SpecBuilder, service};
use swarm_types::volume::snapshot::DeploySnapshot;
use swarm_types::volume::standby::{Failover, Standby, StandbyCopy};

use super::start::PLACED_WITHIN;
use super::*;
use crate::testbed::{Testbed, runs};
use crate::volume::left::Change;

const HOUR: Duration = Duration::from_secs(3600);
const SECOND: Duration = Duration::from_secs(1);

fn spec(image: &str) -> SpecBuilder {
    service("db").image(image).with(|_, task| {
        let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
        task.container.mounts =
            vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
    })
}

/// A cluster of two nodes, with a database whose volume `data` is being moved.
struct Moving {
    world: Testbed,
    db: ServiceId,
    id: VolumeId,
    moving: VolumeMove,
}

impl Moving {
    fn begin() -> Moving {
        Moving::after([spec("db:1")])
    }
    /// Begins the move after these deploys, the last of which is that of the database.
    fn after(specs: impl IntoIterator<Item = SpecBuilder>) -> Moving {
        let (mut world, mut db) = (Testbed::new(&["a", "b"]), ServiceId::default());
        for spec in specs {
            db = world.service(spec.build());
            world.settle(HOUR);
        }
        let volume = world.view().volume_by_name("data").unwrap().clone();
        let (from, _) = volume.newest().unwrap();
        let to: NodeId = if from == "a".into() { "b".into() } else { "a".into() };
        let mut moving = None;
        world.change(|d| moving = Some(begin(d, &volume.id, to).unwrap()));
        Moving { world, db, id: volume.id, moving: moving.unwrap() }
    }
    fn step(&mut self, step: fn(&mut Draft, &VolumeId, &VolumeMove) -> Result<VolumeMove, Denied>) {
        let (id, moving) = (self.id, self.moving);
        let mut next = None;
        self.world.change(|d| next = Some(step(d, &id, &moving).unwrap()));
        self.moving = next.unwrap();
    }
    fn next(&self) -> Action {
        let view = self.world.view();
        next(&view, view.volume(&self.id).unwrap(), &self.moving, self.world.now)
    }
    fn places(&self) -> Vec<NodeId> {
        let view = self.world.view();
        view.tasks_of_service(&self.db).filter(|task| runs(task)).map(|task| task.node).collect()
    }
    fn newest(&self) -> NodeId {
        self.world.view().volume(&self.id).unwrap().newest().unwrap().0
    }
    /// Returns a draft in which the volume is changed.
    fn draft(&self, change: impl FnOnce(&mut Volume)) -> Draft {
        let mut draft = Draft::new(self.world.view(), self.world.now);
        let mut volume = Volume::clone(draft.volume(&self.id).unwrap());
        change(&mut volume);
        draft.put_volume(volume);
        draft
    }
    fn end(&mut self) {
        let (id, moving) = (self.id, self.moving);
        self.world.change(|d| end(d, &id, &moving));
        assert_eq!(self.world.view().volume(&id).unwrap().moving, None);
    }
}

#[test]
fn tasks_run_until_the_rest_is_copied_and_start_with_the_data() {
    let mut m = Moving::begin();
    let (from, to) = (m.moving.from, m.moving.to);
    m.world.settle(HOUR);
    assert_eq!((m.places(), m.next()), (vec![from], Action::Copy), "the service is not stopped");
    m.step(stop);
    assert_eq!(m.next(), Action::Wait(None), "its task still runs");
    m.world.settle(HOUR);
    assert_eq!((m.places(), m.next()), (vec![], Action::Copy));
    assert!(m.world.tasks(&m.db).contains("a volume is being moved"), "{}", m.world.tasks(&m.db));
    assert_eq!(m.newest(), from, "until all has arrived");
    m.step(arrive);
    assert!(matches!(m.next(), Action::Wait(Some(_))), "{:?}", m.next());
    m.world.settle(SECOND);
    assert_eq!((m.places(), m.next()), (vec![to], Action::End));
    m.end();
    m.world.settle(HOUR);
    assert_eq!((m.places(), m.newest()), (vec![to], to));
    let volume = m.world.view().volume(&m.id).unwrap().clone();
    assert_eq!(
        volume.older().iter().map(|(node, _)| *node).collect::<Vec<_>>(),
        [from],
        "the old copy stays"
    );
}

#[test]
fn a_recovered_cluster_repeats_no_operation_and_waits_for_a_choice() {
    use crate::backup::restore::{Restoring, continue_alone, restore};
    use crate::volume::control::{Choice, use_copy};
    use swarm_types::volume::snapshot::DeploySnapshot;

    for (is_restore, is_rollback) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut m = Moving::begin();
        let (id, from) = (m.id, m.moving.from);
        m.world.change(|draft| {
            if is_rollback {
                let snapshot = DeploySnapshot { restoring: Some("new".into()), ..DeploySnapshot::default() };
                let moving = VolumeMove { step: MoveStep::Stopped, purpose: Purpose::Restore, ..m.moving };
                let volume = Volume { moving: Some(moving), ..Volume::clone(draft.volume(&id).unwrap()) };
                draft.put_volume(Volume { deploy_snapshot: Some(Box::new(snapshot)), ..volume });
                assert_eq!(crate::volume::stack_data::rollback::open(draft).len(), 1);
            }
            draft.put_cluster(Default::default());
            match is_restore {
                true => restore(draft, Restoring { node: "new".into(), ..Restoring::default() }).unwrap(),
                false => assert!(!continue_alone(draft, &from)),
            }
        });
        m.world.set_state(from.as_str(), NodeState::Ready);
        m.world.change(|draft| assert_eq!(resume(draft, draft.now()), []));
        m.world.settle(HOUR);
        assert_eq!(crate::volume::stack_data::rollback::open(&m.world.view()), []);
        assert_eq!(m.places(), []);
        let view = m.world.view();
        let waiting = view.tasks_of_service(&m.db).find(|task| task.is_wanted()).unwrap();
        assert!(
            waiting.status.err.ends_with("`swarmctl volume use --node NODE data`"),
            "{}",
            waiting.status.err
        );
        m.world.change(|draft| use_copy(draft, &id, Choice::Of(from)).unwrap());
        m.world.settle(HOUR);
        assert_eq!(m.places(), [from]);
    }
}

#[test]
fn the_new_node_may_fetch_the_image_before_the_tasks_come() {
    let m = Moving::begin();
    let may_have = |image| crate::image::source::may_have(&m.world.view(), &m.moving.to, image);
    assert!(may_have("db:1"));
    assert!(!may_have("private:1"));
}

#[test]
fn tasks_return_if_they_do_not_start_there() {
    let mut m = Moving::begin();
    m.step(stop);
    m.world.settle(SECOND);
    m.world.broken.push("db:1".into());
    m.step(arrive);
    m.world.settle(SECOND);
    let Action::GoBack(why) = m.next() else { panic!("{:?}", m.next()) };
    assert!(why.starts_with("task db.1 did not start there"), "{why}");
    m.world.broken.clear();
    m.step(go_back);
    m.world.settle(HOUR);
    assert_eq!((m.next(), m.places()), (Action::End, vec![m.moving.from]), "{}", m.world.tasks(&m.db));
    m.end();
    m.world.settle(HOUR);
    assert_eq!((m.places(), m.newest()), (vec![m.moving.from], m.moving.from));
}

#[test]
fn a_node_that_takes_no_tasks_gives_the_data_back() {
    let mut m = Moving::begin();
    m.step(stop);
    m.world.settle(SECOND);
    let to = m.moving.to.to_string();
    m.world.edit_node(&to, |node| node.spec.availability = swarm_types::node::Availability::Drain);
    m.step(arrive);
    m.world.settle(SECOND);
    assert!(matches!(m.next(), Action::Wait(Some(_))), "it may take a moment");
    m.world.settle(PLACED_WITHIN);
    let Action::GoBack(why) = m.next() else { panic!("{:?}", m.next()) };
    assert!(why.contains("task db.1 cannot run there"), "{why}");
    m.step(go_back);
    m.world.settle(HOUR);
    assert_eq!(m.places(), [m.moving.from]);
}

#[test]
fn a_task_that_has_run_there_stays_there() {
    let mut m = Moving::begin();
    m.step(stop);
    m.world.settle(SECOND);
    m.step(arrive);
    m.world.settle(SECOND);
    let task = m.world.view().tasks_of_service(&m.db).find(|task| runs(task)).unwrap().clone();
    m.world.set_task(&task, TaskState::Failed);
    assert_eq!(m.next(), Action::End, "it may have written data");
}

#[test]
fn a_volume_without_tasks_has_arrived_at_once() {
    let mut m = Moving::begin();
    m.world.service(spec("db:1").replicas(0).build());
    m.world.settle(HOUR);
    m.step(stop);
    m.step(arrive);
    assert_eq!(m.next(), Action::End);
}

#[test]
fn volumes_of_one_service_are_moved_one_after_the_other() {
    let mut m = Moving::begin();
    m.end();
    let (from, to) = (m.moving.from, m.moving.to);
    m.world.service(
        spec("db:2")
            .with(|_, task| {
                let mut second = task.container.mounts[0].clone();
                (second.source, second.target) = ("log".into(), "/log".into());
                task.container.mounts.push(second);
            })
            .build(),
    );
    m.world.settle(HOUR);
    assert_eq!(m.places(), [from]);
    for (name, places) in [("data", vec![]), ("log", vec![to])] {
        m.id = m.world.view().volume_by_name(name).unwrap().id;
        let (id, mut moving) = (m.id, None);
        m.world.change(|d| moving = Some(begin(d, &id, to).unwrap()));
        m.moving = moving.unwrap();
        m.step(stop);
        m.world.settle(SECOND);
        m.step(arrive);
        m.world.settle(SECOND);
        assert_eq!((m.next(), m.places()), (Action::End, places), "{name}: {}", m.world.tasks(&m.db));
        m.end();
    }
}

#[test]
fn a_new_leader_copies_again_while_tasks_run() {
    let mut m = Moving::begin();
    m.step(stop);
    m.world.settle(HOUR);
    assert!(m.places().is_empty());
    let mut resumed = Vec::new();
    m.world.change(|d| resumed = resume(d, d.now()));
    let (id, moving) = resumed.remove(0);
    assert_eq!((id, moving.step, moving.began_at), (m.id, MoveStep::Copying, m.moving.began_at));
    m.world.change(|d| {
        let stale = stop(d, &id, &m.moving).unwrap_err().to_string();
        assert!(stale.contains("the move was aborted"), "the former leader: {stale}");
    });
    m.moving = moving;
    m.world.settle(HOUR);
    assert_eq!((m.places(), m.next()), (vec![moving.from], Action::Copy));
}

#[test]
fn a_move_ends_when_a_node_goes_down() {
    for is_source in [true, false] {
        let mut m = Moving::begin();
        let node = if is_source { m.moving.from } else { m.moving.to }.to_string();
        m.world.set_state(&node, NodeState::Down);
        assert_eq!(m.next(), Action::GiveUp(format!("node {node} is down")));
    }
}

#[test]
fn a_volume_is_not_moved_where_its_service_may_not_run() {
    let mut world = Testbed::new(&["a", "b"]);
    let db = world.service(spec("db:1").constraint("node.hostname==a").build());
    world.settle(HOUR);
    let id = world.view().volume_by_name("data").unwrap().id;
    world.change(|d| {
        let why = begin(d, &id, "b".into()).unwrap_err().to_string();
        assert!(why.contains("service db uses volume data, and its constraints exclude node b"), "{why}");
    });
    world.settle(HOUR);
    assert_eq!(world.spread(&db), "a:1 b:0", "the service was not stopped");
}

#[test]
fn a_drain_names_a_node_for_the_data() {
    let mut world = Testbed::new(&["a", "b", "c"]);
    world.service(spec("db:1").constraint("node.hostname!=b").build());
    world.settle(HOUR);
    let view = world.view();
    let volume = view.volume_by_name("data").unwrap();
    let (from, _) = volume.newest().unwrap();
    let other = if from == "a".into() { "c" } else { "a" };
    let effects =
        |world: &Testbed, change| crate::volume::left::effects(&world.view(), &from, change, world.now);
    let drained = effects(&world, Change::Drain);
    assert!(drained[0].ends_with(&format!("`swarmctl volume move data {other}`")), "{drained:?}");
    // A removed node can send nothing any more.
    let removed = effects(&world, Change::Removal);
    assert!(removed[0].ends_with("start empty with `swarmctl volume use --empty data`"), "{removed:?}");
}

#[test]
fn passes_are_repeated_as_long_as_they_get_shorter() {
    let again =
        |passes: &[u64]| copies_again(&passes.iter().copied().map(Duration::from_millis).collect::<Vec<_>>());
    for (passes, expected) in [
        (&[][..], true),
        (&[900], false),
        (&[60_000], true),
        (&[60_000, 1000], false),
        (&[60_000, 5000], true),
        (&[60_000, 5000, 5000], false),
        (&[60_000, 40_000, 30_000, 20_000, 10_000, 5000], false),
    ] {
        assert_eq!(again(passes), expected, "{passes:?}");
    }
}

#[test]
fn only_a_volume_that_needs_reflinks_moves_within_its_node() {
    let mut m = Moving::begin();
    m.end();
    let (id, node) = (m.id, m.moving.from);
    let why = begin(&mut m.draft(|_| {}), &id, node).unwrap_err().to_string();
    assert!(why.ends_with("is already on node a"), "{why}");
    let mut moving = None;
    m.world.change(|d| {
        let mut volume = Volume::clone(d.volume(&id).unwrap());
        volume.spec.snapshots = true;
        d.put_volume(volume);
        moving = Some(begin(d, &id, node).unwrap());
    });
    m.moving = moving.unwrap();
    m.step(stop);
    m.world.settle(HOUR);
    assert_eq!((m.places(), m.next()), (vec![], Action::Copy));
    m.step(arrive);
    m.world.settle(SECOND);
    assert_eq!((m.places(), m.next()), (vec![node], Action::End));
}

#[test]
fn a_move_is_refused_if_the_node_has_data_from_before_a_failover() {
    let mut m = Moving::begin();
    m.end();
    let (id, to) = (m.id, m.moving.to);
    let after_failover = |kept_as: Option<String>| {
        let failover = Failover { kept_as, ..Failover::default() };
        begin(&mut m.draft(|volume| volume.failovers = [(to, failover)].into()), &id, to)
    };
    assert!(after_failover(None).unwrap_err().to_string().contains("not been set aside yet"));
    after_failover(Some("data.before".into())).unwrap();
}

#[test]
fn the_standby_node_has_a_base_and_may_fetch_the_image() {
    let mut m = Moving::begin();
    m.end();
    let copy = Some(StandbyCopy { snapshot: "s1".into(), ..StandbyCopy::default() });
    for (node, expected) in [(m.moving.to, Some(SnapshotId::new("s1"))), (NodeId::new("c"), None)] {
        let draft =
            m.draft(|volume| volume.standby = Some(Box::new(Standby { node, copy, ..Standby::default() })));
        assert_eq!(base(draft.volume(&m.id).unwrap(), &m.moving), expected);
        assert_eq!(crate::image::source::may_have(&draft, &m.moving.to, "db:1"), expected.is_some());
    }
}

#[test]
fn a_new_leader_leaves_the_tasks_of_a_rollback_stopped() {
    let m = Moving::begin();
    let moving = Some(VolumeMove { purpose: Purpose::Restore, step: MoveStep::Stopped, ..m.moving });
    let snapshot = DeploySnapshot { restoring: Some("s1".into()), ..DeploySnapshot::default() };
    let mut draft =
        m.draft(|volume| (volume.moving, volume.deploy_snapshot) = (moving, Some(Box::new(snapshot))));
    assert!(resume(&mut draft, m.world.now).is_empty());
    assert_eq!(draft.volume(&m.id).unwrap().moving, moving);
}

#[test]
fn a_pinned_database_that_fails_on_the_new_node_returns_although_its_reader_runs() {
    let reader = spec("web:1").with(|spec, task| {
        (spec.annotations.name, task.container.mounts[0].read_only) = ("web".into(), true)
    });
    let pinned = |node| spec("db:1").constraint(&format!("node.hostname=={node}"));
    let mut m = Moving::after([reader, pinned("a"), pinned("b")]);
    assert_eq!(users(&m.world.view(), "data")[0].service, m.db, "the writer comes first");
    let refusal = services_allow(&m.world.view(), "data", &"a".into()).unwrap_err().to_string();
    assert!(refusal.contains("`swarmctl service update --constraint-rm node.hostname==b db`"), "{refusal}");
    m.step(stop);
    m.world.settle(HOUR);
    m.world.crashing.push("db:1".into());
    m.step(arrive);
    m.world.settle(SECOND);
    assert!(matches!(m.next(), Action::GoBack(why) if why.contains("did not start")), "{:?}", m.next());
    m.step(go_back);
    m.world.crashing.clear();
    m.world.settle(HOUR);
    m.end();
    m.world.settle(HOUR);
    assert_eq!(m.places(), ["a".into()]);
}
