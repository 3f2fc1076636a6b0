//! Planted faults of the service `web`. The cluster has the nodes w1 and w2, each with 4 CPUs and 8 GiB.

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::node::Node;
use swarm_types::service::Dependency;
use swarm_types::task::policy::RestartCondition;

use super::*;
use crate::control::cluster::Founding;

/// A part of the reason, a part of one remedy, and the fault.
pub(super) type Case = (&'static str, &'static str, fn(&mut Testbed));

pub(super) const ALL: [&[Case]; 7] = [CPU, MEMORY, AVAILABILITY, CONSTRAINTS, LIMITS, REQUIREMENTS, FAILURES];

const ZONE_A: &str = "node.labels.zone==a";
const ON_W1: &str = "node.hostname==w1";

fn other() -> SpecBuilder {
    testing::service("other")
}

fn both(world: &mut Testbed, edit: fn(&mut Node)) {
    ["w1", "w2"].into_iter().for_each(|node| world.edit_node(node, edit));
}

fn down(world: &mut Testbed, node: &str) {
    world.set_state(node, NodeState::Down);
    world.settle(SETTLE);
}

fn one_per_node(replicas: u64) -> SpecBuilder {
    web().replicas(replicas).with(|_, task| task.placement.max_replicas_per_node = 1)
}

fn with_gpus(number: u64) -> SpecBuilder {
    web().with(|_, task| task.generic = [("gpu".to_owned(), number)].into())
}

fn with_port(spec: SpecBuilder) -> SpecBuilder {
    let port = Port { published: 8081, target: 80, mode: PublishMode::Host, ..Port::default() };
    spec.with(|spec, _| spec.endpoint.ports = vec![port])
}

pub(super) fn with_data(spec: SpecBuilder) -> SpecBuilder {
    let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
    let mount = Mount { kind, source: "data".into(), target: "/data".into(), read_only: false };
    spec.with(|_, task| task.container.mounts = vec![mount])
}

/// Replaces the cluster by one with an ingress network.
fn with_ingress(world: &mut Testbed) {
    *world = Testbed::new(&[]);
    world.change(|draft| {
        let founding = Founding { cluster: "c".into(), node: "m".into(), ..Founding::default() };
        control::cluster::found(draft, founding).unwrap();
        draft.delete_node(&"m".into());
    });
    ["w1", "w2"].into_iter().for_each(|name| world.node(testing::node(name)));
}

const CPU: &[Case] = &[
    ("w1, w2: insufficient CPU: needs 5, 4 free", "--reserve-cpu 4 web", |w| run(w, web().reserve(5, 0))),
    ("needs 3, 1 free", "--reserve-cpu 1 web", |w| run(w, web().replicas(3).reserve(3, 0))),
    ("needs 4, 0 free", "service scale web=2", |w| run(w, web().replicas(3).reserve(4, 0))),
    ("web.3, web.4, web.5 and 1 more", "--reserve-cpu 0.5 web", |w| run(w, web().replicas(6).reserve(3, 0))),
    ("needs 2, 1 free", "join 1 new node with at least 2 CPUs", |w| {
        run(w, other().replicas(2).reserve(3, 0));
        run(w, web().reserve(2, 0));
    }),
    ("web.w2: pending", "--reserve-cpu 4 web", |w| run(w, web().global().reserve(5, 0))),
    ("w2: insufficient CPU: needs 2, 1 free", "--reserve-cpu 1 web", |w| {
        w.edit_node("w2", |node| node.description.resources.nano_cpus = 1_000_000_000);
        run(w, web().global().reserve(2, 0));
    }),
];

const MEMORY: &[Case] = &[
    ("needs 10 GiB, 8 GiB free", "--reserve-memory 8192m", |w| run(w, web().reserve(0, 10240))),
    ("needs 6 GiB, 2 GiB free", "--reserve-memory 2048m", |w| run(w, web().replicas(3).reserve(0, 6144))),
    ("needs 8 GiB, 0 B free", "--reserve-memory 0m", |w| run(w, web().replicas(3).reserve(0, 8192))),
    ("2 of 5 tasks running", "--reserve-memory 1024m", |w| run(w, web().replicas(5).reserve(0, 6144))),
    ("4 free; insufficient memory", "--reserve-cpu 4 --reserve-memory 8192m", |w| {
        run(w, web().reserve(5, 10240));
    }),
    ("needs 4 GiB, 1 GiB free", "--reserve-memory 1024m", |w| {
        run(w, other().replicas(2).reserve(0, 7168));
        run(w, web().reserve(0, 4096));
    }),
    ("w1: insufficient memory: needs 10 GiB, 2 GiB free", "--reserve-memory 8192m", |w| {
        w.edit_node("w1", |node| node.description.resources.memory_bytes = 2 << 30);
        run(w, web().reserve(0, 10240));
    }),
    // A new node gets the task of the global service first.
    ("needs 6 GiB, 4 GiB free", "with at least 10240 MiB", |w| {
        run(w, other().global().reserve(0, 4096));
        run(w, web().reserve(0, 6144));
    }),
    ("no longer suitable", "--constraint-rm node.hostname==w1", |w| {
        run(w, web().reserve(0, 6144).constraint(ON_W1));
        w.edit_node("w1", |node| node.description.resources.memory_bytes = 4 << 30);
        w.settle(SETTLE);
    }),
];

const AVAILABILITY: &[Case] = &[
    ("w1, w2: drained", "--availability active w1", |w| {
        both(w, |node| node.spec.availability = Availability::Drain);
        run(w, web());
    }),
    ("w1, w2: paused", "--availability active w1", |w| {
        both(w, |node| node.spec.availability = Availability::Pause);
        run(w, web().replicas(3));
    }),
    ("w1, w2: not ready: node is down", "on w1: start", |w| {
        down(w, "w1");
        down(w, "w2");
        run(w, web());
    }),
    ("w1: not ready", "--availability active w2", |w| {
        down(w, "w1");
        drain(w, "w2");
        run(w, web());
    }),
    ("node is down; drained", "swarmd; swarmctl node update --availability active w1", |w| {
        down(w, "w1");
        drain(w, "w1");
        run(w, web().constraint(ON_W1));
    }),
    ("node is unknown", "on w1: start", |w| {
        w.set_state("w1", NodeState::Unknown);
        run(w, web().constraint(ON_W1));
    }),
    ("node w1 was drained", "--availability active w1", |w| {
        run(w, web().constraint(ON_W1));
        drain(w, "w1");
    }),
    ("w2: max replicas per node reached: 1", "--availability active w1", |w| {
        run(w, one_per_node(2));
        drain(w, "w1");
    }),
    ("w2: paused", "--availability active w2 (all 2 tasks start)", |w| {
        w.edit_node("w2", |node| node.spec.availability = Availability::Pause);
        run(w, web().replicas(4).reserve(0, 4096));
    }),
    // So does a node that becomes active.
    ("drained; insufficient memory: needs 6 GiB, 4 GiB free", "--reserve-memory 4096m", |w| {
        both(w, |node| node.spec.availability = Availability::Drain);
        run(w, other().global().reserve(0, 4096));
        run(w, web().reserve(0, 6144));
    }),
];

const CONSTRAINTS: &[Case] = &[
    ("zone==a (no such label)", "--label-add zone=a w1", |w| run(w, web().constraint(ZONE_A))),
    ("zone==a (the label is b)", "--constraint-rm node.labels.zone==a", |w| {
        label(w, "w1", "zone", "b");
        label(w, "w2", "zone", "b");
        run(w, web().constraint(ZONE_A));
    }),
    ("w2: constraint not satisfied", "--label-add zone=a w2", |w| {
        label(w, "w1", "zone", "b");
        run(w, web().constraint(ZONE_A));
    }),
    ("node.hostname==w9", "--constraint-rm node.hostname==w9", |w| {
        run(w, web().constraint("node.hostname==w9"))
    }),
    ("node.role==manager", "--constraint-rm", |w| run(w, web().constraint("node.role==manager"))),
    ("engine.labels.gpu==yes", "--constraint-rm", |w| run(w, web().constraint("engine.labels.gpu==yes"))),
    ("node.platform.arch==arm64", "--constraint-rm", |w| {
        run(w, web().constraint("node.platform.arch==arm64"))
    }),
    ("zone!=a (the label is a)", "--constraint-rm 'node.labels.zone!=a'", |w| {
        label(w, "w1", "zone", "a");
        label(w, "w2", "zone", "a");
        run(w, web().constraint("node.labels.zone!=a"));
    }),
    ("label); constraint not satisfied", "zone=a w1; swarmctl node update --label-add disk=ssd w1", |w| {
        run(w, web().constraint(ZONE_A).constraint("node.labels.disk==ssd"));
    }),
    ("zone==b", "zone=a w1; swarmctl service update --constraint-rm node.labels.zone==b", |w| {
        run(w, web().constraint(ZONE_A).constraint("node.labels.zone==b"));
    }),
    ("w1: drained", "--availability active w1", |w| {
        label(w, "w1", "zone", "a");
        drain(w, "w1");
        run(w, web().constraint(ZONE_A));
    }),
    ("no such label", "--constraint-rm node.labels.zone==a", |w| {
        run(w, other().replicas(2).constraint("node.labels.zone!=a"));
        run(w, web().constraint(ZONE_A));
    }),
    ("no task on 2 nodes", "--label-add zone=a w1", |w| run(w, web().global().constraint(ZONE_A))),
    ("room==a b", "--label-add 'room=a b' w1", |w| run(w, web().constraint("node.labels.room==a b"))),
    ("node w1 was no longer suitable", "--label-add zone=a w1", |w| {
        label(w, "w1", "zone", "a");
        run(w, web().constraint(ZONE_A));
        w.edit_node("w1", |node| node.spec.annotations.labels.clear());
        w.settle(SETTLE);
    }),
];

const LIMITS: &[Case] = &[
    ("max replicas per node reached: 1", "--replicas-max-per-node 2", |w| run(w, one_per_node(3))),
    ("2 of 7 tasks running", "--replicas-max-per-node 4", |w| run(w, one_per_node(7))),
    ("already in use: 8081/tcp", "--publish-add target=80,protocol=tcp,mode=host", |w| {
        with_ingress(w);
        run(w, with_port(web().replicas(3)));
    }),
    ("already in use: 8081/tcp", "--publish-rm published=8081,target=80", |w| {
        with_ingress(w);
        run(w, with_port(other().global()));
        run(w, with_port(web()));
    }),
    ("w2: insufficient gpu: needs 2, 1 free", "--generic-resource-add gpu=1", |w| {
        w.edit_node("w2", |node| node.description.generic = [("gpu".to_owned(), 1)].into());
        run(w, with_gpus(2));
    }),
    ("insufficient gpu: needs 1, 0 free", "--generic-resource-rm gpu", |w| run(w, with_gpus(1))),
];

const REQUIREMENTS: &[Case] = &[
    ("does not allow tasks with host access", "on w1: restart swarmd with --allow-host-access", |w| {
        run(w, web().with(|_, task| task.container.privileges.privileged = true));
    }),
    ("unsupported platform: linux/x86_64", "join 1 new node for linux/arm64", |w| {
        let platform = Platform { os: "linux".into(), architecture: "arm64".into() };
        run(w, web().with(|_, task| task.placement.platforms = vec![platform]));
    }),
    ("w2: does not have the newest data of volume data", "volume move --to w2 data", |w| {
        run(w, with_data(web()));
        drain(w, "w1");
    }),
    ("the data of volume data is on w1 (not ready)", "on w1: start", |w| {
        run(w, with_data(web()));
        down(w, "w1");
    }),
    ("waits for service other to run", "--label-add zone=a w1 (other: the task starts)", |w| {
        run(w, other().constraint(ZONE_A));
        let dependency = Dependency { service: "other".into(), ..Dependency::default() };
        run(w, web().with(|spec, _| spec.depends_on = vec![dependency]));
    }),
];

const FAILURES: &[Case] = &[
    ("killed at its memory limit of 64 MiB", "--limit-memory 128m", |w| {
        run(w, web().with(|_, task| task.resources.limits.memory_bytes = 64 << 20));
        fail(w, true);
    }),
    ("after the restart delay of 1h0m0s", "--restart-delay 5s", |w| {
        run(w, web().with(|_, task| task.restart.delay = Duration::from_secs(3600)));
        fail(w, false);
    }),
    ("the restart condition is none", "service restart web", |w| {
        run(w, web().with(|_, task| task.restart.condition = RestartCondition::None));
        fail(w, false);
    }),
    ("the limit of 1 restart was reached", "service restart web", |w| {
        run(w, web().with(|_, task| task.restart.max_attempts = 1));
        fail(w, false);
        w.settle(SETTLE);
        fail(w, false);
    }),
    ("update paused due to failure", "service rollback web", |w| {
        run(w, web().replicas(2));
        w.broken.push("bad".into());
        run(w, web().replicas(2).image("bad"));
    }),
    ("needs 10 GiB, 8 GiB free", "service rollback web", |w| {
        run(w, web());
        run(w, web().reserve(0, 10240));
    }),
];
