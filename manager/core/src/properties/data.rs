//! Law: no task starts with an older copy of a volume, or none, while a node with a newer one can take it.

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::volume::directory::PathReport;

use super::*;
use crate::volume::directory::tests::{answer, bind};

const FOLLOWS: [Follow; 3] = [Follow::Unset, Follow::Prefer, Follow::Require];

/// Returns a service with volume `v0` or `v1`, or a volume for each slot. From shape 36 on it has a directory instead.
fn with_volume(n: u8, replicas: u8, image: u8, shape: u8) -> ServiceSpec {
    let source = ["v0", "v1", "own-{{.Task.Slot}}"][usize::from(shape % 3)];
    let follow = FOLLOWS[usize::from(shape / 3 % 3)];
    let kind = MountKind::Volume(VolumeMount { follow, ..VolumeMount::default() });
    let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only: false };
    let mount = if shape < 36 { mount } else { bind(&format!("/{source}"), follow == Follow::Prefer) };
    let builder = service(&format!("s{n}")).image(&format!("i{image}")).replicas(replicas.into());
    let builder = builder.reserve(u64::from(shape / 9 % 2) * 3, 1024);
    builder
        .with(|spec, task| {
            task.container.mounts = vec![mount];
            if shape / 18 % 2 == 1 {
                spec.update.order = UpdateOrder::StartFirst;
            }
        })
        .build()
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        3 => (0u8..3, 0u8..4, 0u8..3, 0u8..72)
            .prop_map(|(name, replicas, image, shape)| Op::Service { name, replicas, image, shape, reach: 0 }),
        2 => (0u8..3, 0u8..3).prop_map(|(n, state)| Op::NodeState(n, state)),
        2 => (0u8..3, 0u8..3).prop_map(|(n, to)| Op::Availability(n, to)),
        1 => (0u8..3).prop_map(Op::RemoveNode),
        4 => Just(Op::Agents),
        5 => Just(Op::Pass),
        1 => (0u16..20_000).prop_map(Op::Wait),
    ]
}

/// Checks the tasks that a pass has placed. `before`: the view on which the pass began.
fn check_copies(before: &View, after: &View) -> Reached {
    let mut reached = Reached::new();
    let is_placed = |task: &&Arc<Task>| {
        task.status.state == TaskState::Assigned
            && before.task(&task.id).is_none_or(|old| old.status.state < TaskState::Assigned)
    };
    for task in after.tasks().filter(is_placed) {
        for volume in volumes(&task.spec, Owner::of(task)) {
            let known = after.volume_by_name(&volume.name).and_then(|known| known.newest());
            let Some((home, _)) = known.filter(|(home, _)| *home != task.node) else { continue };
            reached.insert("a start without the newest data");
            let name = task.name();
            assert!(!volume.mount.follow.waits(), "{name} starts on {}, its data is on {home}", task.node);
            assert!(!task.notice.is_empty(), "{name} starts without the newest data, and has no notice");
            let is_idle = before.tasks_on_node(&home).chain(after.tasks_on_node(&home)).all(|t| !t.is_live());
            let takes_tasks = after.node(&home).is_some_and(|node| {
                node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
            });
            assert!(
                !is_idle || !takes_tasks,
                "{name} starts on {}, and {home} with its data is idle",
                task.node
            );
        }
    }
    reached
}

fn play(ops: &[Op]) -> Reached {
    let mut reached = Reached::new();
    let mut world = world(&["n0", "n1", "n2"]);
    assert!(world.view().cluster().is_some(), "it has the record of the directories");
    for op in ops {
        let before = world.view();
        match *op {
            Op::Service { name, replicas, image, shape, .. } => {
                world.service(with_volume(name, replicas, image, shape));
            }
            Op::Agents => {
                world.agents();
                answer(&mut world, |node, path| PathReport {
                    has_files: path == "/v1" && node != "n0",
                    ..PathReport::default()
                });
            }
            _ => perform(&mut world, op),
        }
        reached.extend(check_copies(&before, &world.view()));
        reached.extend(check_loops(&world));
    }
    check_rest(&mut world, Duration::from_secs(3 * 24 * 3600));
    reached
}

#[test]
fn a_replacement_keeps_its_reason_while_the_returned_node_has_not_reported() {
    let service = Op::Service { name: 0, replicas: 3, image: 0, shape: 29, reach: 0 };
    play(&[service, Op::Pass, Op::Agents, Op::NodeState(1, 1), Op::Pass, Op::NodeState(1, 0)]);
}

#[test]
fn no_task_starts_with_an_older_copy() {
    let claims = [&DATA_LOOPS[..], &["a start without the newest data"]].concat();
    check_cases(256, prop::collection::vec(op(), 1..50), &claims, |ops| play(&ops));
}
