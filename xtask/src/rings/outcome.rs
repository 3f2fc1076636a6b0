//! Measures the steps of a run, and prints their results.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::progress;
use crate::test_output::Count;

/// Result and duration of a ring, or of the compilation.
pub struct Outcome {
    name: &'static str,
    took: Duration,
    count: Count,
    pub result: Result<()>,
}

pub fn timed(name: &'static str, run: impl FnOnce(&mut Count) -> Result<()>) -> Outcome {
    let began = Instant::now();
    let mut count = Count::default();
    let result = progress::during(name, || run(&mut count));
    let took = began.elapsed();
    match &result {
        Ok(()) if count.passed == 0 && count.skipped > 0 => println!("== {name}: skipped"),
        Ok(()) => println!("== {name}: passed in {} s", took.as_secs()),
        Err(error) => println!("== {name}: FAILED in {} s: {error:#}", took.as_secs()),
    }
    Outcome { name, took, count, result }
}

/// Prints the failures, the time of each ring and, in the last line, the total number of tests, so that the end of a
/// long output contains the whole result.
pub fn summary(outcomes: &[Outcome]) -> Result<()> {
    outcomes.iter().flat_map(|one| &one.count.reasons).for_each(|reason| println!("{reason}"));
    for reason in outcomes.iter().flat_map(|one| &one.count.skip_reasons) {
        println!("skipped: {reason}");
    }
    println!("\n{:<10}{:>7}{:>9}{:>9}{:>9}", "ring", "time", "passed", "failed", "skipped");
    for Outcome { name, took, count, .. } in outcomes {
        let Count { passed, failed, skipped, .. } = count;
        println!("{name:<10}{:>5} s{passed:>9}{failed:>9}{skipped:>9}", took.as_secs());
    }
    let broken: Vec<_> = outcomes.iter().filter(|one| one.result.is_err()).map(|one| one.name).collect();
    let sum = |field: fn(&Count) -> u64| outcomes.iter().map(|one| field(&one.count)).sum::<u64>();
    let (skipped, left_to_all) = (sum(|count| count.skipped), sum(|count| count.left_to_all));
    if left_to_all > 0 {
        println!(
            "`cargo xtask test --all` runs {left_to_all} slower tests too, and those in emulated machines."
        );
    }
    let skipped = if skipped == 0 { String::new() } else { format!(", {skipped} skipped") };
    // a ring that did not compile has no failed tests, but counts as one failure
    let failed = sum(|count| count.failed).max(broken.len() as u64);
    println!("{} passed, {failed} failed{skipped}", sum(|count| count.passed));
    if broken.is_empty() { Ok(()) } else { bail!("failed: {}", broken.join(" ")) }
}
