//! Resource limits in requests of `docker run` and `docker update`.

use serde_json::Value;
use swarm_types::standalone::isolation::Isolation;
use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::resources::Limits;
use swarm_types::text::size;

use crate::request::create::Host;
use crate::request::{Refused, invalid, read};

/// Reads the limits of `POST /containers/{id}/update`. Those that are 0 or empty stay unchanged.
///
/// # Errors
/// The body is malformed, or has settings that cannot be changed.
pub fn limits(body: &Value) -> Result<(Limits, StandaloneSettings), Refused> {
    const KNOWN: [&str; 14] = [
        "BlkioWeight",
        "CpuPeriod",
        "CpuQuota",
        "CpuRealtimePeriod",
        "CpuRealtimeRuntime",
        "CpuShares",
        "CpusetCpus",
        "CpusetMems",
        "Memory",
        "MemoryReservation",
        "MemorySwap",
        "NanoCpus",
        "PidsLimit",
        "RestartPolicy",
    ];
    let is_given = |value: &Value| match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(items) => !items.is_empty(),
        other => *other != 0 && *other != "",
    };
    let others = body.as_object().into_iter().flatten();
    let others = others.filter(|(key, value)| !KNOWN.contains(&key.as_str()) && is_given(value));
    let others: Vec<&str> = others.map(|(key, _)| key.as_str()).collect();
    match others.is_empty() {
        true => {
            let host = read::<Host>(body.clone())?;
            Ok((
                host.limits(),
                StandaloneSettings { kernel_limits: host.kernel_limits(), ..host.standalone("") },
            ))
        }
        false => invalid(format!(
            "{}: only the memory, CPU and PID limits and the restart policy of a container can be updated",
            others.join(", ")
        )),
    }
}

/// Returns the limits from the request that created a container.
pub(crate) fn limits_sent(host_config: &Value) -> Limits {
    read::<Host>(host_config.clone()).map(|host| host.limits()).unwrap_or_default()
}

/// Returns the processors, in billionths, that a quota in each period allows, both in microseconds. The default period
/// is 0.1 seconds.
pub fn cpu_limit(period_us: u64, quota_us: u64) -> u64 {
    quota_us.saturating_mul(1_000_000_000) / if period_us == 0 { 100_000 } else { period_us }
}

impl Host {
    pub(super) fn limits(&self) -> Limits {
        Limits {
            nano_cpus: match self.cpu_quota.unwrap_or_default() {
                0 => self.nano_cpus.unwrap_or_default(),
                quota => cpu_limit(self.cpu_period.unwrap_or_default(), quota),
            },
            memory_bytes: self.memory.unwrap_or_default(),
            pids: self.pids_limit.and_then(|pids| u64::try_from(pids).ok()).unwrap_or(0),
        }
    }

    pub(super) fn standalone(&self, domain_name: &str) -> StandaloneSettings {
        StandaloneSettings {
            domain_name: domain_name.to_owned(),
            cpu_shares: self.cpu_shares.unwrap_or_default(),
            cpus: self.cpuset_cpus.clone(),
            memory_nodes: self.cpuset_mems.clone(),
            memory_reservation_bytes: self.memory_reservation.unwrap_or_default(),
            memory_and_swap_bytes: self.memory_swap.unwrap_or_default(),
            isolation: Isolation::default(),
            kernel_limits: KernelLimits::default(),
            disk_bytes: 0,
        }
    }

    /// Returns the limit of the container's files in bytes; 0: none.
    pub(super) fn disk_bytes(&self) -> Result<u64, Refused> {
        let mut bytes = 0;
        for (key, value) in &self.storage_opt {
            if !key.eq_ignore_ascii_case("size") {
                return invalid(format!(
                    "StorageOpt (--storage-opt) {key}: only size is supported, such as size=10G"
                ));
            }
            bytes = size::parse(value)
                .map_err(|why| Refused::Invalid(format!("--storage-opt size={value}: {why}")))?;
        }
        Ok(bytes)
    }
}
