//! Limits of a container of one node. `update` can change some of them.

use swarm_gateway_model::request::create::{Host, OfDevice, Restart, UlimitField};
use swarm_types::container::Ulimit;

use crate::setting::SettingFlags;
use crate::{decimal, label, size, ulimit};

/// Limits that can be changed later.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct LimitFlags {
    /// Number of CPUs, e.g. 1.5
    #[arg(long, value_name = "N", value_parser = decimal::cpus)]
    cpus: Option<u64>,
    /// CPU shares (relative weight) [default: 1024]
    #[arg(short, long, value_name = "N")]
    cpu_shares: Option<u64>,
    /// Period of --cpu-quota in microseconds [default: 100000]
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<u64>,
    /// CPU time per period, in microseconds
    #[arg(long, value_name = "MICROSECONDS", allow_hyphen_values = true)]
    cpu_quota: Option<u64>,
    /// Period of --cpu-rt-runtime in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_period: Option<u64>,
    /// Real-time CPU time per period, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_runtime: Option<u64>,
    /// CPUs to use, e.g. 0-3 or 0,1
    #[arg(long, value_name = "LIST", default_value = "", hide_default_value = true)]
    cpuset_cpus: String,
    /// Memory nodes to use, e.g. 0-1
    #[arg(long, value_name = "LIST", default_value = "", hide_default_value = true)]
    cpuset_mems: String,
    /// Memory limit, e.g. 512m
    #[arg(short, long, value_name = "BYTES", value_parser = size::parse)]
    memory: Option<u64>,
    /// Memory soft limit, which applies when the node is low on memory
    #[arg(long, value_name = "BYTES", value_parser = size::parse)]
    memory_reservation: Option<u64>,
    /// Limit of memory plus swap; -1: unlimited swap
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true, value_parser = swap)]
    memory_swap: Option<i64>,
    /// Maximum number of processes; -1: no limit
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    pids_limit: Option<i64>,
    /// Block I/O weight (relative), from 10 to 1000
    #[arg(long, value_name = "N")]
    blkio_weight: Option<u16>,
}

/// Limits that apply from the container's creation on.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct FixedLimitFlags {
    /// Block I/O weight of one device: /dev/DISK:WEIGHT
    #[arg(long, value_name = "DEVICE:N", value_parser = of_device)]
    blkio_weight_device: Vec<(String, u64)>,
    /// Limit the read rate of a device, in bytes per second: /dev/DISK:10m
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = of_device)]
    device_read_bps: Vec<(String, u64)>,
    /// Limit the write rate of a device, in bytes per second
    #[arg(long, value_name = "DEVICE:BYTES", value_parser = of_device)]
    device_write_bps: Vec<(String, u64)>,
    /// Limit the reads from a device per second
    #[arg(long, value_name = "DEVICE:N", value_parser = of_device)]
    device_read_iops: Vec<(String, u64)>,
    /// Limit the writes to a device per second
    #[arg(long, value_name = "DEVICE:N", value_parser = of_device)]
    device_write_iops: Vec<(String, u64)>,
    /// Memory swappiness, from 0 to 100
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    memory_swappiness: Option<i64>,
    /// Kernel memory limit: no longer supported by Linux
    #[arg(long, value_name = "BYTES", value_parser = size::parse, hide_short_help = true)]
    kernel_memory: Option<u64>,
    /// Disable the OOM killer: processes wait for memory instead
    #[arg(long)]
    oom_kill_disable: bool,
    #[command(flatten)]
    settings: SettingFlags,
    /// Ulimit of each process: NAME=SOFT[:HARD], e.g. nofile=65536
    #[arg(long, value_name = "LIMIT", value_parser = ulimit::parse)]
    ulimit: Vec<Ulimit>,
    /// Kernel parameter in the container's namespaces, e.g. net.core.somaxconn=1024
    #[arg(long, value_name = "NAME=VALUE", value_parser = label::parse)]
    sysctl: Vec<(String, String)>,
    /// size=BYTES: size limit of the container's writable layer. Requires xfs or ext4 with the mount option prjquota
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    storage_opt: Vec<(String, String)>,
    /// Windows only: not supported
    #[arg(long, value_name = "N", hide_short_help = true)]
    cpu_count: Option<u64>,
    /// Windows only: not supported
    #[arg(long, value_name = "N", hide_short_help = true)]
    cpu_percent: Option<u64>,
    /// Windows only: not supported
    #[arg(long, value_name = "BYTES", value_parser = size::parse, hide_short_help = true)]
    io_maxbandwidth: Option<u64>,
    /// Windows only: not supported
    #[arg(long, value_name = "N", hide_short_help = true)]
    io_maxiops: Option<u64>,
}

/// Parses a size, or -1 for no limit.
pub fn swap(text: &str) -> Result<i64, String> {
    if text == "-1" {
        return Ok(-1);
    }
    i64::try_from(size::parse(text)?).map_err(|_| format!("`{text}` is too large"))
}

/// Parses the path of a device and a number or size.
fn of_device(text: &str) -> Result<(String, u64), String> {
    let (path, value) = text
        .split_once(':')
        .filter(|(path, _)| path.starts_with("/dev/"))
        .ok_or_else(|| format!("`{text}` is not /dev/DISK:VALUE, e.g. /dev/sda:10m"))?;
    Ok((path.to_owned(), size::parse(value)?))
}

impl LimitFlags {
    /// Returns the fields of `HostConfig` that `update` can change.
    pub fn host(&self, restart: Option<Restart>) -> Host {
        Host {
            nano_cpus: self.cpus,
            cpu_shares: self.cpu_shares,
            cpu_period: self.cpu_period,
            cpu_quota: self.cpu_quota,
            cpu_realtime_period: self.cpu_rt_period,
            cpu_realtime_runtime: self.cpu_rt_runtime,
            cpuset_cpus: self.cpuset_cpus.clone(),
            cpuset_mems: self.cpuset_mems.clone(),
            memory: self.memory,
            memory_reservation: self.memory_reservation,
            memory_swap: self.memory_swap,
            pids_limit: self.pids_limit,
            blkio_weight: self.blkio_weight.map(u64::from),
            restart_policy: restart.unwrap_or_default(),
            ..Host::default()
        }
    }
}

impl FixedLimitFlags {
    pub(super) fn apply(&self, host: &mut Host) {
        let weight = |(path, weight): (String, u64)| OfDevice { path, weight, rate: 0 };
        let rate = |(path, rate): (String, u64)| OfDevice { path, weight: 0, rate };
        host.blkio_weight_device = self.blkio_weight_device.iter().cloned().map(weight).collect();
        host.blkio_device_read_bps = self.device_read_bps.iter().cloned().map(rate).collect();
        host.blkio_device_write_bps = self.device_write_bps.iter().cloned().map(rate).collect();
        host.blkio_device_read_iops = self.device_read_iops.iter().cloned().map(rate).collect();
        host.blkio_device_write_iops = self.device_write_iops.iter().cloned().map(rate).collect();
        host.memory_swappiness = self.memory_swappiness;
        host.kernel_memory = self.kernel_memory;
        host.oom_kill_disable = self.oom_kill_disable;
        // The API writes -1 for no limit.
        let number = |limit: u64| i64::try_from(limit).unwrap_or(-1);
        let limit = |one: &Ulimit| UlimitField {
            name: one.name.clone(),
            soft: number(one.soft),
            hard: number(one.hard),
        };
        host.ulimits = self.ulimit.iter().map(limit).collect();
        host.storage_opt = self.storage_opt.iter().cloned().collect();
        host.settings.sysctls = self.sysctl.iter().cloned().collect();
        self.settings.apply(&mut host.settings);
    }

    /// Refuses the flags that only nodes with Windows have, as Docker's client does.
    pub(super) fn check(&self) -> Result<(), String> {
        let of_windows = [
            ("cpu-count", self.cpu_count),
            ("cpu-percent", self.cpu_percent),
            ("io-maxbandwidth", self.io_maxbandwidth),
            ("io-maxiops", self.io_maxiops),
        ];
        match of_windows.iter().find(|(_, value)| value.is_some()) {
            Some((name, _)) => {
                Err(format!("--{name} is for Windows, and the node runs Linux: remove the flag"))
            }
            None => Ok(()),
        }
    }
}
