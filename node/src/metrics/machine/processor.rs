//! Processors, load, pressure and paging.

use super::super::exposition::{Kind, Labels, Page};
use super::{Read, scaled};

/// Modes of a processor, in the order of `/proc/stat`.
const MODES: [&str; 8] = ["user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal"];
/// Seconds of a clock tick in `/proc/stat`. User space sees 100 ticks a second on every architecture of ours.
const TICK: f64 = 0.01;

pub(super) fn add(page: &mut Page, read: Read<'_>) {
    add_stat(page, &read("/proc/stat"));
    let load = read("/proc/loadavg");
    for (minutes, value) in [1, 5, 15].iter().zip(load.split_whitespace()) {
        if let Ok(value) = value.parse::<f64>() {
            let help = format!("Load average of {minutes} min.");
            page.single(&format!("node_load{minutes}"), Kind::Gauge, &help, value);
        }
    }
    for what in ["cpu", "memory", "io"] {
        add_pressure(page, what, &read(&format!("/proc/pressure/{what}")));
    }
    add_paging(page, &read("/proc/vmstat"));
}

fn add_stat(page: &mut Page, text: &str) {
    let mut processors = 0_u32;
    let mut times = page.family("node_cpu_seconds_total", Kind::Counter, "Time each CPU spent in each mode.");
    for line in text.lines().filter_map(|line| line.strip_prefix("cpu")) {
        let Some((cpu, ticks)) = line.split_once(' ').filter(|(cpu, _)| cpu.parse::<u32>().is_ok()) else {
            continue;
        };
        processors += 1;
        let labels = Labels::of(&[("cpu", cpu)]);
        for (mode, ticks) in MODES.iter().zip(ticks.split_whitespace()) {
            times.add(&labels.with("mode", mode), scaled(ticks.parse().unwrap_or(0), TICK));
        }
    }
    drop(times);
    if processors > 0 {
        // The name is cAdvisor's.
        page.single("machine_cpu_cores", Kind::Gauge, "Number of logical CPUs.", processors);
    }
    for (field, name, kind, help) in [
        ("ctxt", "node_context_switches_total", Kind::Counter, "Context switches."),
        ("intr", "node_intr_total", Kind::Counter, "Interrupts."),
        ("processes", "node_forks_total", Kind::Counter, "Started processes and threads."),
        ("btime", "node_boot_time_seconds", Kind::Gauge, "Boot time."),
        ("procs_running", "node_procs_running", Kind::Gauge, "Runnable processes."),
        ("procs_blocked", "node_procs_blocked", Kind::Gauge, "Processes blocked on I/O."),
    ] {
        let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(' '));
        let value = value.and_then(|value| value.split(' ').next()?.parse::<u64>().ok());
        if let Some(value) = value {
            page.single(name, kind, help, value);
        }
    }
}

/// Adds the time for which processes waited: the line `some avg10=0.00 avg60=0.00 avg300=0.00 total=12`, in microseconds.
fn add_pressure(page: &mut Page, what: &str, text: &str) {
    for (line, name) in [("some ", "waiting"), ("full ", "stalled")] {
        let total = text.lines().find_map(|found| found.strip_prefix(line)?.rsplit_once("total="));
        if let Some(micros) = total.and_then(|(_, total)| total.parse::<u64>().ok()) {
            let help = format!("Time for which processes were {name} for {what}.");
            let name = format!("node_pressure_{what}_{name}_seconds_total");
            page.single(&name, Kind::Counter, &help, scaled(micros, 1e-6));
        }
    }
}

fn add_paging(page: &mut Page, text: &str) {
    for line in text.lines() {
        let Some((name, value)) = line.split_once(' ') else { continue };
        let is_wanted = ["oom_kill", "pgfault", "pgmajfault", "pgpgin", "pgpgout", "pswpin", "pswpout"];
        if let (true, Ok(value)) = (is_wanted.contains(&name), value.parse::<u64>()) {
            let help = format!("Field {name} of /proc/vmstat.");
            page.single(&format!("node_vmstat_{name}"), Kind::Untyped, &help, value);
        }
    }
}
