//! Limits whose files some kernels lack: block I/O, swappiness, real-time processes, no OOM killer.

use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use nix::sys::stat::{major, minor};
use swarm_types::standalone::kernel_limits::{DeviceValue, KernelLimits, REAL_TIME_PERIOD_US};
use swarm_worker_shim::config::ControlFile;

use super::{Controllers, Hierarchy, Version, below, within};

const RUNTIME: &str = "cpu.rt_runtime_us";
const PERIOD: &str = "cpu.rt_period_us";

impl Hierarchy {
    /// True for the hierarchy of version 1 that has only block I/O. Containers without such a limit have no group in it.
    pub(super) fn is_block_io(&self) -> bool {
        self.version == Version::V1 && self.controllers.iter().all(|name| name == "blkio")
    }
}

/// A limit by its name in Docker, with the files that set it on different machines.
type Setting = (&'static str, Vec<ControlFile>);

fn file(controller: &str, file: &str, value: impl ToString) -> ControlFile {
    ControlFile { controller: controller.to_owned(), file: file.to_owned(), value: value.to_string() }
}

/// Returns the files for all limits. A machine has only those of its version of control groups, or none.
///
/// # Errors
/// A device does not exist, or is no block device.
fn settings(limits: &KernelLimits) -> Result<Vec<Setting>, String> {
    let mut all = block_io(limits)?;
    if let Some(percent) = limits.swappiness {
        all.push((
            "MemorySwappiness (--memory-swappiness)",
            vec![file("memory", "memory.swappiness", percent)],
        ));
    }
    if limits.no_oom_kill {
        all.push(("OomKillDisable (--oom-kill-disable)", vec![file("memory", "memory.oom_control", 1)]));
    }
    for (name, value, path) in [
        ("CpuRealtimePeriod (--cpu-rt-period)", limits.real_time_period_us, PERIOD),
        ("CpuRealtimeRuntime (--cpu-rt-runtime)", limits.real_time_runtime_us, RUNTIME),
    ] {
        if value > 0 {
            all.push((name, vec![file("cpu", path, value)]));
        }
    }
    Ok(all)
}

fn block_io(limits: &KernelLimits) -> Result<Vec<Setting>, String> {
    let mut all = Vec::new();
    if limits.io_weight > 0 {
        let (own, unified) = (limits.io_weight, unified_weight(limits.io_weight));
        let files = vec![
            file("blkio", "blkio.weight", own),
            file("blkio", "blkio.bfq.weight", own),
            file("io", "io.weight", format!("default {unified}")),
            file("io", "io.bfq.weight", own),
        ];
        all.push(("BlkioWeight (--blkio-weight)", files));
    }
    for DeviceValue { path, value } in &limits.io_weights {
        let (device, unified) = (device(path)?, unified_weight(*value));
        let files = vec![
            file("blkio", "blkio.weight_device", format!("{device} {value}")),
            file("blkio", "blkio.bfq.weight_device", format!("{device} {value}")),
            file("io", "io.weight", format!("{device} {unified}")),
            file("io", "io.bfq.weight", format!("{device} {value}")),
        ];
        all.push(("BlkioWeightDevice (--blkio-weight-device)", files));
    }
    for (name, devices, old, key) in [
        ("BlkioDeviceReadBps (--device-read-bps)", &limits.read_bytes, "read_bps", "rbps"),
        ("BlkioDeviceWriteBps (--device-write-bps)", &limits.write_bytes, "write_bps", "wbps"),
        ("BlkioDeviceReadIOps (--device-read-iops)", &limits.read_operations, "read_iops", "riops"),
        ("BlkioDeviceWriteIOps (--device-write-iops)", &limits.write_operations, "write_iops", "wiops"),
    ] {
        for DeviceValue { path, value } in devices {
            let device = device(path)?;
            // Only version 1 takes 0 for no limit.
            let unified = if *value == 0 { "max".to_owned() } else { value.to_string() };
            let files = vec![
                file("blkio", &format!("blkio.throttle.{old}_device"), format!("{device} {value}")),
                file("io", "io.max", format!("{device} {key}={unified}")),
            ];
            all.push((name, files));
        }
    }
    Ok(all)
}

/// Converts a weight of version 1 (10 to 1000) to one of version 2 (1 to 10000), as runc does.
fn unified_weight(weight: u64) -> u64 {
    1 + weight.saturating_sub(10) * 9999 / 990
}

/// Returns the numbers of a block device, as `8:0`.
fn device(path: &str) -> Result<String, String> {
    let about = fs::metadata(path).map_err(|e| format!("open device {path} of the host: {e}"))?;
    match about.file_type().is_block_device() {
        true => Ok(format!("{}:{}", major(about.rdev()), minor(about.rdev()))),
        false => Err(format!("{path} on the host is not a block device")),
    }
}

impl Controllers {
    /// Returns the files to write for these limits, without those that this machine lacks, and a warning for each limit
    /// that it cannot enforce.
    ///
    /// # Errors
    /// A device does not exist, or is no block device.
    pub fn kernel_limits(
        &self,
        parent: &str,
        limits: &KernelLimits,
    ) -> Result<(Vec<ControlFile>, Vec<String>), String> {
        let (mut found, mut warnings) = (Vec::new(), Vec::new());
        for (name, files) in settings(limits)? {
            let before = found.len();
            found.extend(files.into_iter().filter(|file| self.has_file(parent, file)));
            if found.len() == before {
                warnings.push(format!("{name} has no effect: the kernel of this node does not support it."));
            }
        }
        Ok((found, warnings))
    }

    fn has_file(&self, parent: &str, file: &ControlFile) -> bool {
        let Some(hierarchy) = self.with(&file.controller) else { return false };
        let place = match hierarchy.version {
            // The group of the containers may not exist yet.
            Version::V1 => hierarchy.mount.clone(),
            // The root lacks the limits that the groups below it have.
            Version::V2 => within(&hierarchy.mount, parent),
        };
        place.join(&file.file).exists()
    }

    /// Gives the parent groups the time that a container with these files needs for real-time processes. The kernel
    /// gives a new group none, and its children get no more than it has.
    pub(crate) fn reserve_real_time(&self, parent: &str, files: &[ControlFile]) {
        let value = |name: &str| files.iter().find(|file| file.file == name)?.value.parse::<u64>().ok();
        let (Some(hierarchy), Some(runtime)) = (self.with("cpu"), value(RUNTIME)) else { return };
        let period = value(PERIOD).unwrap_or(REAL_TIME_PERIOD_US).max(1);
        let more = runtime.saturating_mul(REAL_TIME_PERIOD_US).div_ceil(period);
        reserve(&within(&hierarchy.mount, parent), &hierarchy.mount, more);
    }
}

/// Raises the time of a group, and before that of its parents, so that `more` microseconds per second are free in it. If
/// the machine has no such time left, the start of the container fails later, with the name of the file.
fn reserve(group: &Path, root: &Path, more: u64) {
    let Some(parent) = group.parent().filter(|_| group != root) else { return };
    let used: u64 = below(group).iter().map(|child| number(&child.join(RUNTIME))).sum();
    let (needed, own) = (used + more, number(&group.join(RUNTIME)));
    if needed > own {
        reserve(parent, root, needed - own);
        let _raised = fs::write(group.join(RUNTIME), needed.to_string());
    }
}

/// Returns the number in a file; 0 if there is none.
fn number(file: &Path) -> u64 {
    fs::read_to_string(file).ok().and_then(|text| text.trim().parse().ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits() -> KernelLimits {
        KernelLimits { io_weight: 1000, swappiness: Some(0), no_oom_kill: true, ..KernelLimits::default() }
    }

    fn machine(dir: &Path, version: Version, controllers: &[&str], files: &[&str]) -> Controllers {
        let below = if version == Version::V1 { dir.to_owned() } else { dir.join("p") };
        fs::create_dir_all(&below).unwrap();
        files.iter().for_each(|file| fs::write(below.join(file), "").unwrap());
        let controllers = controllers.iter().map(|name| (*name).to_owned()).collect();
        Controllers {
            hierarchies: vec![Hierarchy {
                mount: dir.to_owned(),
                version,
                controllers,
                options: String::new(),
            }],
        }
    }

    #[test]
    fn a_limit_without_a_file_gives_a_warning() {
        let shown = |files: Vec<ControlFile>| -> Vec<String> {
            files.iter().map(|file| format!("{}={}", file.file, file.value)).collect()
        };
        let dir = tempfile::tempdir().unwrap();
        let old = ["memory.swappiness", "memory.oom_control"];
        let old = machine(&dir.path().join("1"), Version::V1, &["memory"], &old);
        let (files, warnings) = old.kernel_limits("/p", &limits()).unwrap();
        assert_eq!(shown(files), ["memory.swappiness=0", "memory.oom_control=1"]);
        assert!(warnings.len() == 1 && warnings[0].contains("--blkio-weight"), "{warnings:?}");
        let new = machine(&dir.path().join("2"), Version::V2, &["io", "memory"], &["io.weight"]);
        let (files, warnings) = new.kernel_limits("/p", &limits()).unwrap();
        assert_eq!((shown(files), warnings.len()), (vec!["io.weight=default 10000".to_owned()], 2));
    }

    #[test]
    fn only_block_devices_have_rates() {
        let rate = |path: &str| {
            let one = DeviceValue { path: path.into(), value: 5 };
            settings(&KernelLimits { read_bytes: vec![one], ..KernelLimits::default() })
        };
        assert!(rate("/dev/null").unwrap_err().contains("not a block device"));
        assert!(rate("/dev/no-such").unwrap_err().contains("/dev/no-such"));
    }

    #[test]
    fn parents_get_the_real_time_that_their_groups_lack() {
        let dir = tempfile::tempdir().unwrap();
        let group = |name: &str, runtime: &str| {
            fs::create_dir_all(dir.path().join(name)).unwrap();
            fs::write(dir.path().join(name).join(RUNTIME), runtime).unwrap();
        };
        group("", "950000");
        group("a", "100");
        group("a/b", "50");
        group("a/b/c", "40");
        let read = |name: &str| number(&dir.path().join(name).join(RUNTIME));
        reserve(&dir.path().join("a/b"), dir.path(), 10);
        assert_eq!((read("a"), read("a/b")), (100, 50), "there is enough");
        reserve(&dir.path().join("a/b"), dir.path(), 100);
        assert_eq!((read(""), read("a"), read("a/b")), (950_000, 140, 140));
    }
}
