//! Rebalancing after a rolling reboot, on request or automatically, with changes of the leader.
#![allow(clippy::print_stdout, clippy::unwrap_used)]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use swarm_tests_sim::invariants::settles;
use swarm_tests_sim::sim::Sim;
use swarm_tests_sim::sim::command::Command;
use swarm_tests_sim::sim::workload::service;
use swarm_types::cluster::ClusterSpec;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::UpdateOrder;

/// Number of seeds in a test run, unless `SIM_REBALANCE_SEEDS` is set.
const SEEDS: u64 = 24;

fn some_spec(sim: &mut Sim, name: &str) -> ServiceSpec {
    let mut spec = service(name, 1 + sim.dice.below(8), "app:1");
    if sim.dice.below(2) == 0 {
        spec.update.order = UpdateOrder::StartFirst;
    }
    spec.update.parallelism = sim.dice.below(3);
    spec.update.monitor = Duration::from_millis(500 + sim.dice.below(3000));
    let task = Arc::make_mut(&mut spec.task);
    match sim.dice.below(8) {
        0 => task.placement.constraints.push(Constraint::parse("node.hostname!=n1").unwrap()),
        1 => task.resources.reservations.memory_bytes = 1 << 30,
        2 => task.placement.max_replicas_per_node = 3,
        _ => {}
    }
    spec
}

fn settle(sim: &mut Sim) -> Result<(), String> {
    let mut rest = Ok(());
    sim.run_while(600_000, |sim| {
        rest = settles::check(sim);
        rest.is_ok()
    });
    sim.broken.as_ref().map_or(rest, |broken| Err(format!("{}: {}", broken.invariant, broken.text)))
}

/// Returns a service without requirements whose tasks on two nodes differ by more than one.
fn uneven(sim: &Sim) -> Option<String> {
    let view = sim.view();
    let is_free = |spec: &ServiceSpec| {
        spec.task.placement == Default::default()
            && spec.task.resources == Default::default()
            && spec.mode != Mode::Replicated { replicas: 1 }
    };
    view.services().filter(|service| is_free(&service.spec)).find_map(|service| {
        let on = |id| view.tasks_on_node(id).filter(|t| t.service == service.id && t.is_wanted()).count();
        let counts: Vec<usize> =
            view.nodes().filter(|node| node.takes_tasks()).map(|node| on(&node.id)).collect();
        (counts.iter().max()? - counts.iter().min()? > 1)
            .then(|| format!("{}: {counts:?}", service.spec.annotations.name))
    })
}

/// Returns the number of moves.
fn run(seed: u64) -> Result<u64, String> {
    let mut sim = Sim::new(seed);
    let auto_rebalance = seed.is_multiple_of(4);
    let task_history_limit = i64::try_from(sim.dice.below(6)).unwrap();
    let workers = 2 + usize::try_from(sim.dice.below(4)).unwrap();
    sim.found(3, workers, ClusterSpec { auto_rebalance, task_history_limit, ..ClusterSpec::default() });
    settle(&mut sim)?;
    for n in 0..=sim.dice.below(6) {
        let spec = some_spec(&mut sim, &format!("s{n}"));
        sim.want(Command::Create(spec));
    }
    settle(&mut sim)?;
    for host in 0..sim.hosts.len() {
        sim.shut_down(host, Some(1000));
        sim.run_while(60_000, |sim| !sim.hosts[host].up);
        sim.run_until(sim.now_ms + 2000);
        settle(&mut sim)?;
    }
    if auto_rebalance {
        sim.run_while(320_000, |sim| sim.invariants.moves.moved > 0);
    } else {
        sim.want(Command::Rebalance);
    }
    for _ in 0..sim.dice.below(3) {
        let pause = sim.dice.below(3000);
        sim.run_until(sim.now_ms + pause);
        if let Some(leader) = sim.leading_host() {
            sim.kill(leader, false);
            sim.boot(leader);
        }
    }
    if auto_rebalance {
        sim.run_while(900_000, |sim| uneven(sim).is_none());
    } else {
        // A request skips the services of a node that is not ready at that moment.
        settle(&mut sim)?;
        sim.want(Command::Rebalance);
    }
    settle(&mut sim)?;
    if let Some(service) = uneven(&sim) {
        return Err(format!("uneven: {service}"));
    }
    // It ends: within some minutes, there is one without a move.
    let is_quiet = |_| {
        let before = sim.invariants.moves.moved;
        sim.run_until(sim.now_ms + if auto_rebalance { 60_000 } else { 10_000 });
        sim.invariants.moves.moved == before
    };
    if !(0..if auto_rebalance { 10 } else { 1 }).any(is_quiet) {
        return Err("tasks keep moving".into());
    }
    settle(&mut sim).map(|()| sim.invariants.moves.moved)
}

#[test]
fn rebalancing_ends_with_even_services() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let (first, seeds) = (number("SIM_BASE").unwrap_or(0), number("SIM_REBALANCE_SEEDS").unwrap_or(SEEDS));
    let next = AtomicU64::new(first);
    let work = || -> Vec<Result<u64, String>> {
        let own = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let own = own.take_while(|seed| *seed < first + seeds);
        own.map(|seed| run(seed).map_err(|why| format!("seed {seed}: {why}"))).collect()
    };
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let moved: u64 = outcomes.iter().flatten().sum();
    let failed: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
    println!("{seeds} seeds from {first}: {moved} moves, {} failed", failed.len());
    assert!(failed.is_empty(), "repeat one with SIM_BASE=SEED SIM_REBALANCE_SEEDS=1:\n{}", failed.join("\n"));
    assert!(moved >= seeds.saturating_sub(5), "only {moved} moves in {seeds} seeds");
}
