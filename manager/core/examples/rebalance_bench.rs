//! Measures an automatic round of the rebalancer in a balanced cluster.
//!
//! `cargo run --release -p swarm-manager-core --example rebalance_bench [SERVICES] [NODES]`

#![allow(clippy::print_stdout, clippy::disallowed_methods, clippy::disallowed_types)]

use std::time::{Duration, Instant};

use swarm_manager_core::context::Context;
use swarm_manager_core::control_loop::ControlLoop;
use swarm_manager_core::plan::Plan;
use swarm_manager_core::service::rebalance::Rebalancer;
use swarm_manager_core::store::{Draft, Event, Object, Store};
use swarm_types::cluster::Cluster;
use swarm_types::id::{IdSource, Seed};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::time::Timestamp;

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const REPLICAS: u64 = 3;
const ROUNDS: usize = 101;

/// Returns the median time of a round. A constraint keeps the tasks off the last node if `is_constrained`.
fn measure(services: u64, nodes: u64, is_constrained: bool) -> Duration {
    let (mut store, mut ids) = (Store::default(), IdSource::new(Seed(1)));
    let mut draft = Draft::new(store.view(), NOW);
    let mut cluster = Cluster { id: "c".into(), ..Cluster::default() };
    cluster.spec.auto_rebalance = true;
    draft.put_cluster(cluster);
    for n in 0..nodes {
        draft.put_node(testing::node(&format!("n{n}")));
    }
    let used = nodes - u64::from(is_constrained);
    for n in 0..services {
        let mut spec = testing::service(&format!("s{n}")).replicas(REPLICAS);
        if is_constrained {
            spec = spec.constraint(&format!("node.hostname!=n{used}"));
        }
        let service = Service { id: ids.next_id().into(), spec: spec.build(), ..Service::default() };
        for slot in 1..=REPLICAS {
            let (id, node) = (ids.next_id().into(), format!("n{}", (n * REPLICAS + slot) % used).into());
            let spec = service.spec.task.clone();
            let mut task = Task { id, service: service.id, slot, node, spec, ..Task::default() };
            (task.desired_state, task.status.state) = (TaskState::Running, TaskState::Running);
            draft.put_task(task);
        }
        draft.put_service(service);
    }
    store.apply_owned(1, draft.into_transaction()).expect("the transaction applies");
    let view = store.view();
    let event = Event::Created(Object::Cluster(view.cluster().expect("it was created").clone()));
    let mut rebalancer = Rebalancer::restore(&view);
    let round = |_| {
        let (mut plan, began) = (Plan::new(view.clone(), NOW), Instant::now());
        rebalancer.observe(&event);
        rebalancer.plan(&mut plan, &mut Context { now: NOW, ids: &mut ids });
        assert!(plan.is_empty(), "the cluster is balanced");
        began.elapsed()
    };
    let mut times: Vec<Duration> = (0..ROUNDS).map(round).collect();
    times.sort();
    times[ROUNDS / 2]
}

fn main() {
    let number = |at, default| std::env::args().nth(at).and_then(|text| text.parse().ok()).unwrap_or(default);
    let (services, nodes) = (number(1, 1000), number(2, 10).max(2));
    let [plain, constrained] = [false, true].map(|is_constrained| measure(services, nodes, is_constrained));
    println!(
        "{services} services on {nodes} nodes: {plain:.2?} a round, {constrained:.2?} with a constraint"
    );
}
