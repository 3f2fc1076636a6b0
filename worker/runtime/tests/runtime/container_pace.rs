//! Measures the time to create containers, and prints the figures without checking them:
//! `SWARM_TEST_SHIM=target/release/swarmd-shim cargo test -p swarm-worker-runtime --test runtime -- container_pace --nocapture`

#![allow(clippy::print_stdout, reason = "prints figures for people")]

use std::time::{Duration, Instant};

use swarm_worker_runtime::container::ContainerConfig;
use swarm_worker_runtime::container::config::Limits;

use crate::support::{Place, within};

const RUNS: usize = 30;

fn report(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let mean = times.iter().sum::<Duration>() / u32::try_from(times.len()).expect("few");
    println!(
        "{what:<24} mean {mean:>10.2?}  p50 {:>10.2?}  max {:>10.2?}",
        times[times.len() / 2],
        times[times.len() - 1]
    );
}

#[tokio::test]
async fn pace() {
    let place = Place::default();
    let limits = Limits { nano_cpus: 500_000_000, memory_bytes: 64 << 20, pids: 100, ..Limits::default() };
    let (mut start, mut kill, mut remove) = (Vec::new(), Vec::new(), Vec::new());
    for n in 0..RUNS {
        let limits = limits.clone();
        let (id, config) = (format!("c{n}"), ContainerConfig { limits, ..place.config(&["sleep", "1000"]) });
        let begun = Instant::now();
        place.begin(&id, config).await.expect("start");
        start.push(begun.elapsed());
    }
    let memory = memory_of(&crate::support::processes_naming(&place.dir.path().display().to_string()));
    for n in 0..RUNS {
        let id = format!("c{n}");
        let begun = Instant::now();
        within(place.containers.kill(&id)).await.expect("kill");
        kill.push(begun.elapsed());
        place.containers.remove(&id).await.expect("remove");
        remove.push(begun.elapsed());
    }
    report("create + start", start);
    report("kill + wait", kill);
    report("kill + wait + remove", remove);
    println!("supervisor PSS KiB       {memory:?}");
    place.assert_clean();
}

/// Returns the lowest and the highest proportional set size of the processes, in KiB.
fn memory_of(pids: &[i32]) -> (u64, u64) {
    let pss = |pid: &i32| {
        // A process that has exited since it was listed is left out.
        let text = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
        let line = text.lines().find_map(|l| l.strip_prefix("Pss:"))?;
        Some(line.trim().trim_end_matches(" kB").parse::<u64>().expect("a size in kB"))
    };
    let all: Vec<u64> = pids.iter().filter_map(pss).collect();
    all.iter().copied().min().zip(all.iter().copied().max()).expect("no supervisor was measured")
}
