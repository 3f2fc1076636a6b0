//! The contents of a volume with a standby copy in the simulator: see `swarm_tests_sim::sim::data`.
#![allow(clippy::print_stdout)]

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use swarm_tests_sim::reach::{self, Reached, Suite};
use swarm_tests_sim::sim::data;

const SEEDS: u64 = 60;

/// Runs a seed. A failure is printed immediately, because a long run may be interrupted.
fn run(seed: u64) -> Result<u64, String> {
    let outcome = std::panic::catch_unwind(|| data::run(seed));
    outcome
        .unwrap_or_else(|_| Err(format!("seed {seed}: panic")))
        .inspect_err(|failure| println!("{failure}"))
}

#[test]
fn confirmed_writes_survive_planned_work_and_every_loss_is_reported() {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let (first, seeds) = (number("SIM_BASE").unwrap_or(0), number("SIM_DATA_SEEDS").unwrap_or(SEEDS));
    let (next, began) = (AtomicU64::new(first), Instant::now());
    let reached = Mutex::new(Reached::default());
    let work = || -> Vec<(u64, Result<u64, String>)> {
        let own = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let outcomes = own.take_while(|seed| *seed < first + seeds).map(|seed| (seed, run(seed))).collect();
        reached.lock().unwrap().add(reach::take());
        outcomes
    };
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let count = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let threads: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    let failed: Vec<u64> =
        outcomes.iter().filter(|(_, outcome)| outcome.is_err()).map(|(seed, _)| *seed).collect();
    let takeovers: u64 = outcomes.into_iter().filter_map(|(_, outcome)| outcome.ok()).sum();
    println!(
        "{seeds} seeds from {first} in {:.1?}: {takeovers} takeovers, {} failed",
        began.elapsed(),
        failed.len()
    );
    assert!(failed.is_empty(), "failed seeds: {failed:?}; repeat one with SIM_BASE=SEED SIM_DATA_SEEDS=1");
    // A single seed may have none.
    assert!(takeovers >= seeds.saturating_sub(5), "only {takeovers} takeovers in {seeds} seeds");
    if seeds >= SEEDS {
        reached.into_inner().unwrap().require(Suite::Data);
    }
}
