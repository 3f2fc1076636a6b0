//! Prints what is running twice a minute, so that a log shows the difference between a long ring and a stuck one.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Step {
    finished: usize,
    /// Number of tests; 0 if it is unknown.
    total: usize,
}

type Steps = BTreeMap<&'static str, Step>;

fn steps() -> MutexGuard<'static, Steps> {
    static RUNNING: Mutex<Steps> = Mutex::new(BTreeMap::new());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the thread that prints. It ends with the process.
pub fn start_printing() {
    let began = Instant::now();
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(INTERVAL);
            let text = line(began.elapsed(), &steps());
            println!("{text}");
        }
    });
}

/// Lists a step as running while `run` runs.
pub fn during<T>(name: &'static str, run: impl FnOnce() -> T) -> T {
    steps().insert(name, Step::default());
    let result = run();
    steps().remove(name);
    result
}

pub fn set_total(name: &'static str, total: usize) {
    steps().entry(name).and_modify(|step| step.total = total);
}

pub fn count_test(name: &'static str) {
    steps().entry(name).and_modify(|step| step.finished += 1);
}

fn line(elapsed: Duration, steps: &Steps) -> String {
    let describe = |(name, step): (&&str, &Step)| match step.total {
        0 => format!("{name} is running"),
        total => format!("{name}: {} of {total} tests done", step.finished),
    };
    let (seconds, steps) = (elapsed.as_secs(), steps.iter().map(describe).collect::<Vec<_>>());
    format!("   [{}:{:02}] {}", seconds / 60, seconds % 60, steps.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_all_that_runs() {
        let steps = [("hosts", Step { finished: 7, total: 106 }), ("lints", Step::default())].into();
        assert_eq!(
            line(Duration::from_secs(125), &steps),
            "   [2:05] hosts: 7 of 106 tests done; lints is running"
        );
    }
}
