//! Converts the resource limits of a service, in the service itself or below `deploy.resources`.

use swarm_ctl_flags::standalone::limit::swap;
use swarm_gateway_model::request::create::{Host, OfDevice, UlimitField};
use swarm_stack::model::{BlockLimit, BlockWeight, Service, Ulimit};

/// Adds the limits to the fields of `HostConfig`.
pub(crate) fn apply(service: &Service, host: &mut Host) -> Result<(), String> {
    resources(service, host);
    let swap = service.memswap_limit.as_deref().map(swap).transpose();
    host.memory_swap = swap.map_err(|why| format!("memswap_limit: {why}"))?;
    host.memory_swappiness = service.mem_swappiness.map(|percent| i64::try_from(percent).unwrap_or(i64::MAX));
    host.oom_kill_disable = service.oom_kill_disable;
    let quota = service.cpu_quota.map(u64::try_from).transpose();
    host.cpu_quota = quota.map_err(|_| "cpu_quota must not be negative: remove it for no limit")?;
    let period = service.cpu_period.as_deref().map(|text| text.trim_end_matches("us").parse::<u64>());
    host.cpu_period = period.transpose().map_err(|_| "cpu_period must be a number of microseconds")?;
    host.cpuset_cpus = service.cpuset.clone().unwrap_or_default();
    host.device_cgroup_rules.clone_from(&service.device_cgroup_rules);
    host.storage_opt =
        service.storage_opt.iter().map(|(key, value)| (key.clone(), value.as_str().into())).collect();
    let ulimit = |(name, limit): (&String, &Ulimit)| {
        let soft = limit.soft.or(limit.hard).unwrap_or_default();
        UlimitField { name: name.clone(), soft, hard: limit.hard.unwrap_or(soft) }
    };
    host.ulimits = service.ulimits.iter().map(ulimit).collect();
    disks(service, host);
    Ok(())
}

/// Adds the limits that have two keys. The one below `deploy.resources` takes precedence.
fn resources(service: &Service, host: &mut Host) {
    let resources = service.deploy.as_ref().and_then(|deploy| deploy.resources.as_ref());
    let limits = resources.and_then(|resources| resources.limits.as_ref());
    let reserved = resources.and_then(|resources| resources.reservations.as_ref());
    let limit_of = |new: Option<u64>, old: Option<u64>| new.filter(|value| *value > 0).or(old);
    let memory = limits.and_then(|limits| limits.memory).map(|size| size.0);
    host.memory = limit_of(memory, service.mem_limit.map(|size| size.0));
    let cpus = limits.and_then(|limits| limits.cpus).map(|cpus| cpus.0);
    host.nano_cpus = limit_of(cpus, service.cpus.map(|cpus| cpus.0));
    let memory = reserved.and_then(|reserved| reserved.memory).map(|size| size.0);
    host.memory_reservation = limit_of(memory, service.mem_reservation.map(|size| size.0));
    let pids = limits.and_then(|limits| limits.pids).filter(|pids| *pids > 0);
    host.pids_limit = pids.or(service.pids_limit);
}

fn disks(service: &Service, host: &mut Host) {
    let Some(disks) = &service.blkio_config else { return };
    let weight = |disk: &BlockWeight| OfDevice {
        path: disk.path.clone().unwrap_or_default(),
        weight: disk.weight.unwrap_or_default(),
        rate: 0,
    };
    let rate = |disk: &BlockLimit| OfDevice {
        path: disk.path.clone().unwrap_or_default(),
        weight: 0,
        rate: disk.rate.map_or(0, |rate| rate.0),
    };
    host.blkio_weight = disks.weight;
    host.blkio_weight_device = disks.weight_device.iter().map(weight).collect();
    host.blkio_device_read_bps = disks.device_read_bps.iter().map(rate).collect();
    host.blkio_device_read_iops = disks.device_read_iops.iter().map(rate).collect();
    host.blkio_device_write_bps = disks.device_write_bps.iter().map(rate).collect();
    host.blkio_device_write_iops = disks.device_write_iops.iter().map(rate).collect();
}
