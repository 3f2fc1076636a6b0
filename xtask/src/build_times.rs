//! `bench build`: measures cold builds in an empty target directory, and the time from an edit to its unit tests.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::program::{self, show};
use crate::{package, workspace};

/// The file whose change is measured. Only its modification time changes.
const EDITED: &str = "manager/core/src/lib.rs";
/// Number of units in the list of the slowest ones.
const SLOWEST: usize = 10;
/// Unit of the CPU times in `/proc` (`USER_HZ`).
const TICK: Duration = Duration::from_millis(10);

pub fn run() -> Result<()> {
    package::install(package::BUILD)?;
    // Downloads are not measured.
    program::cargo(&["fetch", "--locked"])?;
    let target = program::built("build-times")?;
    let remove = || fs::remove_dir_all(&target).with_context(|| format!("remove {}", target.display()));
    if target.exists() {
        remove()?;
    }
    let mut rows = Vec::new();
    let mut units: Vec<(f64, String)> = Vec::new();
    for (name, mut build) in [
        ("demo", workspace::build_swarm()),
        ("tests after it", workspace::build_tests()),
        ("privileged tests", workspace::build_privileged_tests()),
    ] {
        rows.push(measure(name, build.arg("--timings").env("CARGO_TARGET_DIR", &target))?);
        let report = fs::read_to_string(target.join("cargo-timings/cargo-timing.html"));
        units.extend(units_of(&report.context("read the timing report of cargo")?)?);
    }
    rows.push(measure_edit(&target)?);
    remove()?;
    println!("\n{:<26}{:>8}{:>8}\n{}", "build", "wall", "CPU", rows.join("\n"));
    println!("\nslowest units");
    units.sort_by(|a, b| b.0.total_cmp(&a.0));
    for (seconds, name) in units.iter().take(SLOWEST) {
        println!("{seconds:>6.0} s  {name}");
    }
    Ok(())
}

/// Measures the command of `CONTRIBUTING.md`. Its first run compiles the dependencies, and is not measured.
fn measure_edit(target: &Path) -> Result<String> {
    let mut test = program::cargo_command();
    test.args(["test", "--quiet", "-p", "swarm-manager-core"]).env("CARGO_TARGET_DIR", target);
    show(&mut test)?;
    let file = fs::File::open(EDITED).with_context(|| format!("open {EDITED}"))?;
    let modified = file.metadata()?.modified()?;
    show(Command::new("touch").arg(EDITED))?;
    let row = measure("edit in manager/core", &mut test);
    // Otherwise the next build in the usual target directory would compile the crate again.
    file.set_modified(modified).with_context(|| format!("restore the modification time of {EDITED}"))?;
    row
}

/// Runs a command, and returns a row with its wall time and CPU time.
fn measure(name: &str, command: &mut Command) -> Result<String> {
    let cpu = || {
        let stat = fs::read_to_string("/proc/self/stat").context("read /proc/self/stat")?;
        cpu_of_children(&stat).context("parse /proc/self/stat")
    };
    let (began, cpu_before) = (Instant::now(), cpu()?);
    show(command)?;
    Ok(format!("{name:<26}{:>6} s{:>6} s", began.elapsed().as_secs(), (cpu()? - cpu_before).as_secs()))
}

/// Returns the CPU time of all children that have exited: `cutime` and `cstime` in proc_pid_stat(5).
fn cpu_of_children(stat: &str) -> Option<Duration> {
    // These are the fields 16 and 17, and the first one after the name is field 3.
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(13);
    let mut ticks = || fields.next()?.parse::<u32>().ok();
    Some(TICK * (ticks()? + ticks()?))
}

/// Returns the seconds and the name of each unit in the report of `cargo build --timings`.
fn units_of(report: &str) -> Result<Vec<(f64, String)>> {
    const UNKNOWN: &str = "the timing report of this version of cargo has an unknown format";
    let (_, data) = report.split_once("const UNIT_DATA =").context(UNKNOWN)?;
    let first = serde_json::Deserializer::from_str(data).into_iter::<Vec<Value>>().next();
    let unit = |unit: &Value| {
        let name = format!("{} {}", unit["name"].as_str()?, unit["target"].as_str()?.trim());
        Some((unit["duration"].as_f64()?, name.trim_end().to_owned()))
    };
    let units = first.context(UNKNOWN)?.context(UNKNOWN)?;
    units.iter().map(unit).collect::<Option<Vec<_>>>().context(UNKNOWN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_is_that_of_the_children() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 90 80 0 0 11 12 1300 200 20 0 1 0";
        assert_eq!(cpu_of_children(stat), Some(Duration::from_secs(15)));
        assert_eq!(cpu_of_children("7 (a) S 1"), None);
    }

    #[test]
    fn units_are_read_from_the_timing_report() {
        let report = r#"<script>const UNIT_DATA = [
            {"name": "ring", "target": "", "duration": 2.5},
            {"name": "swarm-ctl", "target": " lib (test)", "duration": 40}
        ];
        const CONCURRENCY_DATA = [];</script>"#;
        let expected = [(2.5, "ring".to_owned()), (40.0, "swarm-ctl lib (test)".to_owned())];
        assert_eq!(units_of(report).unwrap(), expected);
        assert!(units_of("<html>").is_err());
    }
}
