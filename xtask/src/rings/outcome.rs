//! Measures the steps of a run, and prints their results.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::progress;
use crate::test_output::Count;

/// Result and duration of a ring, or of the compilation.
pub struct Outcome {
    name: &'static str,
    took: Duration,
    /// CPU time of the whole machine meanwhile. The daemons of test hosts are no children of this process.
    cpu_s: Option<u64>,
    count: Count,
    pub result: Result<()>,
}

pub fn timed(name: &'static str, run: impl FnOnce(&mut Count) -> Result<()>) -> Outcome {
    let (began, cpu_before) = (Instant::now(), cpu_ticks());
    let mut count = Count::default();
    let result = progress::during(name, || run(&mut count));
    let took = began.elapsed();
    match &result {
        Ok(()) if count.passed == 0 && count.skipped > 0 => println!("== {name}: skipped"),
        Ok(()) => println!("== {name}: passed in {} s", took.as_secs()),
        Err(error) => println!("== {name}: FAILED in {} s: {error:#}", took.as_secs()),
    }
    let cpu_s = cpu_ticks().zip(cpu_before).map(|(after, before)| after.saturating_sub(before) / 100);
    Outcome { name, took, cpu_s, count, result }
}

/// Returns the time for which all processors were busy, in hundredths of a second: see proc_stat(5).
fn cpu_ticks() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/stat").ok()?;
    let fields: Vec<_> = text.lines().next()?.split_whitespace().collect();
    // user, nice, system, irq, softirq
    [1, 2, 3, 6, 7].into_iter().map(|index| fields.get(index)?.parse::<u64>().ok()).sum()
}

/// Prints the failures, the time of each ring and, in the last line, the total number of tests, so that the end of a
/// long output contains the whole result.
pub fn summary(outcomes: &[Outcome]) -> Result<()> {
    outcomes.iter().flat_map(|one| &one.count.reasons).for_each(|reason| println!("{reason}"));
    for reason in outcomes.iter().flat_map(|one| &one.count.skip_reasons) {
        println!("skipped: {reason}");
    }
    println!("\n{:<10}{:>7}{:>9}{:>9}{:>9}{:>9}", "ring", "time", "CPU", "passed", "failed", "skipped");
    for Outcome { name, took, cpu_s, count, .. } in outcomes {
        let Count { passed, failed, skipped, .. } = count;
        let cpu = cpu_s.map_or("unknown".to_owned(), |seconds| format!("{seconds} s"));
        println!("{name:<10}{:>5} s{cpu:>9}{passed:>9}{failed:>9}{skipped:>9}", took.as_secs());
    }
    let broken: Vec<_> = outcomes.iter().filter(|one| one.result.is_err()).map(|one| one.name).collect();
    let sum = |field: fn(&Count) -> u64| outcomes.iter().map(|one| field(&one.count)).sum::<u64>();
    let skipped = sum(|count| count.skipped);
    let skipped = if skipped == 0 { String::new() } else { format!(", {skipped} skipped") };
    // a ring that did not compile has no failed tests, but counts as one failure
    let failed = sum(|count| count.failed).max(broken.len() as u64);
    println!("{} passed, {failed} failed{skipped}", sum(|count| count.passed));
    if broken.is_empty() { Ok(()) } else { bail!("failed: {}", broken.join(" ")) }
}
