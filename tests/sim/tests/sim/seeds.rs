//! Runs the simulator with many seeds, and checks that a seed can be replayed.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_tests_sim::reach::{self, Reached, Suite};
use swarm_tests_sim::sim::run::run;

/// Number of seeds in a test run, unless `SIM_SEEDS` is set. `cargo xtask sim` runs others.
const SEEDS: u64 = 100;

fn number(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

/// `SIM_BASE` sets the first seed. Failing seeds are printed with the command that replays them.
#[test]
fn nothing_breaks_on_any_seed() {
    let (base, seeds) = (number("SIM_BASE", 1_000_000), number("SIM_SEEDS", SEEDS));
    let next = AtomicU64::new(0);
    let broken = Mutex::new(Vec::new());
    // All runs together must reach these states, which no single run has to: otherwise the faults miss their
    // target.
    let (resyncs, joined) = (AtomicU64::new(0), AtomicU64::new(0));
    let (with_secrets, moved, takeovers) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    let failed_trials = AtomicU64::new(0);
    let reached = Mutex::new(Reached::default());
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, std::num::NonZero::get) {
            scope.spawn(|| {
                loop {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    if n >= seeds {
                        return;
                    }
                    // A panic would end this thread without naming the seed.
                    let Ok(outcome) = std::panic::catch_unwind(|| run(base + n, false)) else {
                        broken.lock().unwrap().push(format!("seed {} panicked", base + n));
                        continue;
                    };
                    reached.lock().unwrap().add(reach::take());
                    resyncs.fetch_add(outcome.resyncs, Ordering::Relaxed);
                    joined.fetch_add(outcome.joined as u64, Ordering::Relaxed);
                    with_secrets.fetch_add(outcome.with_secrets, Ordering::Relaxed);
                    moved.fetch_add(outcome.moved, Ordering::Relaxed);
                    takeovers.fetch_add(outcome.takeovers, Ordering::Relaxed);
                    failed_trials.fetch_add(outcome.failed_trials, Ordering::Relaxed);
                    if outcome.broken.is_some() {
                        // The long form must not keep a failure until its end.
                        eprintln!("seed {} failed", outcome.seed);
                        broken.lock().unwrap().push(outcome.to_string());
                    }
                }
            });
        }
    });
    let broken = broken.into_inner().unwrap();
    assert!(broken.is_empty(), "{} of {seeds} seeds:\n{}", broken.len(), broken.join("\n"));
    if seeds >= SEEDS {
        reached.into_inner().unwrap().require(Suite::Seeds);
        assert!(resyncs.into_inner() > seeds / 10, "no agent missed a message and asked for all of them");
        assert!(joined.into_inner() > seeds / 10, "no machine joined");
        assert!(with_secrets.into_inner() > seeds, "hardly a task had a secret");
        assert!(moved.into_inner() > 0, "no task was rebalanced");
        assert!(takeovers.into_inner() > seeds * 2, "the floating address hardly moved");
        assert!(failed_trials.into_inner() > 0, "no release failed after it had begun to run");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [7, 8] {
        let (one, two) = (run(seed, false), run(seed, true));
        assert_eq!((one.hash, one.steps), (two.hash, two.steps), "telling it changes nothing either");
        assert!(one.steps > 1000 && one.done > 0, "something happened: {one}");
    }
    assert_ne!(run(7, false).hash, run(8, false).hash);
}
