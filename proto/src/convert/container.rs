//! Container specs with their privileges, DNS settings, health checks and mounts.

use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthState, HealthStatus, HealthTest};
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{
    ContainerNetwork, ContainerSpec, Device, DnsSettings, Follow, HostName, LogDriver, Mount, MountKind,
    Privileges, Propagation, Ulimit, VolumeMount,
};
use swarm_types::data::DataReference;

use super::{Malformed, ms};
use crate::v1;
use v1::mount::Kind;

impl From<&ContainerSpec> for v1::ContainerSpec {
    fn from(c: &ContainerSpec) -> Self {
        let (network, network_of) = match c.network {
            ContainerNetwork::Loopback => (v1::ContainerNetwork::Loopback, String::new()),
            ContainerNetwork::Bridge => (v1::ContainerNetwork::Bridge, String::new()),
            ContainerNetwork::Host => (v1::ContainerNetwork::Host, String::new()),
            ContainerNetwork::Container(id) => (v1::ContainerNetwork::Loopback, id.to_string()),
        };
        v1::ContainerSpec {
            image: c.image.clone(),
            entrypoint: c.entrypoint.clone(),
            args: c.args.clone(),
            env: c.env.clone(),
            hostname: c.hostname.clone(),
            dir: c.dir.clone(),
            user: c.user.clone(),
            labels: c.labels.clone(),
            mounts: c.mounts.iter().map(Into::into).collect(),
            stop_signal: c.stop_signal.clone(),
            stop_grace_period_ms: c.stop_grace_period.map(ms),
            read_only: c.read_only,
            network: network.into(),
            network_of,
            hosts: c.hosts.iter().map(Into::into).collect(),
            data: c.data.iter().map(Into::into).collect(),
            // Default values are omitted, to save space with a million tasks.
            health: (c.health != HealthSpec::default()).then(|| (&c.health).into()),
            groups: c.groups.clone(),
            tty: c.tty,
            open_stdin: c.open_stdin,
            no_pull: c.no_pull,
            init: c.init,
            privileges: (c.privileges != Privileges::default()).then(|| (&c.privileges).into()),
            ulimits: c.ulimits.iter().map(ulimit).collect(),
            sysctls: c.sysctls.clone(),
            dns: (c.dns != DnsSettings::default()).then(|| (&c.dns).into()),
            oom_score_adj: c.oom_score_adj,
            shm_bytes: c.shm_bytes,
            cpu_shares: c.cpu_shares,
            log: (c.log != LogDriver::default()).then(|| (&c.log).into()),
        }
    }
}

fn ulimit(limit: &Ulimit) -> v1::Ulimit {
    v1::Ulimit { name: limit.name.clone(), soft: limit.soft, hard: limit.hard }
}

impl From<&HostName> for v1::HostName {
    fn from(host: &HostName) -> Self {
        v1::HostName { name: host.name.clone(), ip: host.ip.to_string() }
    }
}

impl TryFrom<v1::HostName> for HostName {
    type Error = Malformed;
    fn try_from(host: v1::HostName) -> Result<Self, Malformed> {
        Ok(HostName { ip: host.ip.parse().map_err(|e| Malformed::new("ip", e))?, name: host.name })
    }
}

impl TryFrom<v1::ContainerSpec> for ContainerSpec {
    type Error = Malformed;
    fn try_from(c: v1::ContainerSpec) -> Result<Self, Malformed> {
        let network = v1::ContainerNetwork::try_from(c.network).map_err(|e| Malformed::new("network", e))?;
        let mounts = c.mounts.into_iter().map(Mount::try_from).collect::<Result<_, _>>();
        let hosts = c.hosts.into_iter().map(HostName::try_from).collect::<Result<_, _>>();
        let data = c.data.into_iter().map(DataReference::try_from).collect::<Result<_, _>>();
        let ulimit = |limit: v1::Ulimit| Ulimit { name: limit.name, soft: limit.soft, hard: limit.hard };
        Ok(ContainerSpec {
            image: c.image,
            entrypoint: c.entrypoint,
            args: c.args,
            env: c.env,
            hostname: c.hostname,
            dir: c.dir,
            user: c.user,
            labels: c.labels,
            mounts: mounts.map_err(|e: Malformed| e.within("mounts"))?,
            stop_signal: c.stop_signal,
            stop_grace_period: c.stop_grace_period_ms.map(Duration::from_millis),
            read_only: c.read_only,
            network: match network {
                _ if !c.network_of.is_empty() => ContainerNetwork::Container(
                    c.network_of.parse().map_err(|e| Malformed::new("network_of", e))?,
                ),
                v1::ContainerNetwork::Loopback => ContainerNetwork::Loopback,
                v1::ContainerNetwork::Bridge => ContainerNetwork::Bridge,
                v1::ContainerNetwork::Host => ContainerNetwork::Host,
            },
            hosts: hosts.map_err(|e: Malformed| e.within("hosts"))?,
            data: data.map_err(|e: Malformed| e.within("data"))?,
            health: c.health.map(HealthSpec::try_from).transpose()?.unwrap_or_default(),
            groups: c.groups,
            tty: c.tty,
            open_stdin: c.open_stdin,
            no_pull: c.no_pull,
            init: c.init,
            privileges: c.privileges.map(Privileges::from).unwrap_or_default(),
            ulimits: c.ulimits.into_iter().map(ulimit).collect(),
            sysctls: c.sysctls,
            dns: c.dns.map(DnsSettings::try_from).transpose()?.unwrap_or_default(),
            oom_score_adj: c.oom_score_adj,
            shm_bytes: c.shm_bytes,
            cpu_shares: c.cpu_shares,
            log: c.log.map(Into::into).unwrap_or_default(),
        })
    }
}

impl From<&Mount> for v1::Mount {
    fn from(m: &Mount) -> Self {
        let kind = match &m.kind {
            MountKind::Bind { propagation, recursive, writable_below, make_source, follow } => {
                Kind::Bind(v1::BindOptions {
                    propagation: propagation.as_str().into(),
                    non_recursive: !recursive,
                    writable_below: *writable_below,
                    make_source: *make_source,
                    must_follow: *follow == Follow::Require,
                    may_leave: *follow == Follow::Prefer,
                })
            }
            MountKind::Tmpfs { size_bytes, mode, options } => Kind::Tmpfs(v1::TmpfsOptions {
                size_bytes: *size_bytes,
                mode: *mode,
                options: options.clone(),
            }),
            MountKind::Volume(v) => Kind::Volume(v1::VolumeOptions {
                no_copy: v.no_copy,
                subpath: v.subpath.clone(),
                driver: v.driver.clone(),
                options: v.options.clone(),
                labels: v.labels.clone(),
                generation: v.generation,
                needs_reflinks: v.needs_reflinks,
                needs_lease: v.needs_lease,
                must_follow: v.follow == Follow::Require,
                may_leave: v.follow == Follow::Prefer,
            }),
        };
        v1::Mount {
            source: m.source.clone(),
            target: m.target.clone(),
            read_only: m.read_only,
            kind: Some(kind),
        }
    }
}

fn follow(must_follow: bool, may_leave: bool) -> Follow {
    match (must_follow, may_leave) {
        (true, _) => Follow::Require,
        (false, true) => Follow::Prefer,
        (false, false) => Follow::Unset,
    }
}

impl TryFrom<v1::Mount> for Mount {
    type Error = Malformed;
    fn try_from(m: v1::Mount) -> Result<Self, Malformed> {
        let kind = match super::required(m.kind, "kind")? {
            Kind::Bind(b) => MountKind::Bind {
                propagation: Propagation::parse(&b.propagation).ok_or_else(|| {
                    Malformed::new("propagation", format!("unknown value `{}`", b.propagation))
                })?,
                recursive: !b.non_recursive,
                writable_below: b.writable_below,
                make_source: b.make_source,
                follow: follow(b.must_follow, b.may_leave),
            },
            Kind::Tmpfs(t) => MountKind::Tmpfs { size_bytes: t.size_bytes, mode: t.mode, options: t.options },
            Kind::Volume(v) => MountKind::Volume(VolumeMount {
                no_copy: v.no_copy,
                subpath: v.subpath,
                driver: v.driver,
                options: v.options,
                labels: v.labels,
                generation: v.generation,
                needs_reflinks: v.needs_reflinks,
                needs_lease: v.needs_lease,
                follow: follow(v.must_follow, v.may_leave),
            }),
        };
        Ok(Mount { kind, source: m.source, target: m.target, read_only: m.read_only })
    }
}

impl From<&HealthSpec> for v1::HealthSpec {
    fn from(h: &HealthSpec) -> Self {
        v1::HealthSpec {
            test: h.test.to_words(),
            interval_ms: ms(h.interval),
            timeout_ms: ms(h.timeout),
            retries: h.retries,
            start_period_ms: ms(h.start_period),
            start_interval_ms: ms(h.start_interval),
        }
    }
}

impl TryFrom<v1::HealthSpec> for HealthSpec {
    type Error = Malformed;
    fn try_from(h: v1::HealthSpec) -> Result<Self, Malformed> {
        let test = HealthTest::from_words(&h.test);
        Ok(HealthSpec {
            test: test.ok_or_else(|| Malformed::new("health.test", format!("unknown form {:?}", h.test)))?,
            interval: Duration::from_millis(h.interval_ms),
            timeout: Duration::from_millis(h.timeout_ms),
            retries: h.retries,
            start_period: Duration::from_millis(h.start_period_ms),
            start_interval: Duration::from_millis(h.start_interval_ms),
        })
    }
}

impl From<&HealthStatus> for v1::HealthStatus {
    fn from(h: &HealthStatus) -> Self {
        use v1::health_status::State;
        let state = match h.state {
            HealthState::Starting => State::Starting,
            HealthState::Healthy => State::Healthy,
            HealthState::Unhealthy => State::Unhealthy,
        };
        v1::HealthStatus {
            state: state.into(),
            failing_streak: h.failing_streak,
            exit_code: h.exit_code,
            output: h.output.clone(),
            is_provisional: h.is_provisional,
        }
    }
}

impl TryFrom<v1::HealthStatus> for HealthStatus {
    type Error = Malformed;
    fn try_from(h: v1::HealthStatus) -> Result<Self, Malformed> {
        use v1::health_status::State;
        Ok(HealthStatus {
            state: match State::try_from(h.state).map_err(|e| Malformed::new("health.state", e))? {
                State::Starting => HealthState::Starting,
                State::Healthy => HealthState::Healthy,
                State::Unhealthy => HealthState::Unhealthy,
            },
            failing_streak: h.failing_streak,
            exit_code: h.exit_code,
            output: h.output,
            is_provisional: h.is_provisional,
        })
    }
}

impl From<&Privileges> for v1::Privileges {
    fn from(p: &Privileges) -> Self {
        let device = |d: &Device| v1::Device {
            source: d.source.clone(),
            target: d.target.clone(),
            access: d.access.clone(),
        };
        let userns = match p.userns {
            Userns::Unset => v1::Userns::Unset,
            Userns::Host => v1::Userns::Host,
            Userns::Private | Userns::Required => v1::Userns::Private,
        };
        v1::Privileges {
            userns: userns.into(),
            userns_required: p.userns == Userns::Required,
            cap_add: p.cap_add.clone(),
            cap_drop: p.cap_drop.clone(),
            no_new_privileges: p.no_new_privileges,
            no_seccomp: p.no_seccomp,
            labels: super::security_label::label_options(&p.labels),
            privileged: p.privileged,
            devices: p.devices.iter().map(device).collect(),
            host_pid: p.host_pid,
            host_ipc: p.host_ipc,
        }
    }
}

impl From<v1::Privileges> for Privileges {
    fn from(p: v1::Privileges) -> Self {
        let device = |d: v1::Device| Device { source: d.source, target: d.target, access: d.access };
        let userns = match p.userns() {
            v1::Userns::Unset => Userns::Unset,
            v1::Userns::Host => Userns::Host,
            v1::Userns::Private if p.userns_required => Userns::Required,
            v1::Userns::Private => Userns::Private,
        };
        Privileges {
            userns,
            cap_add: p.cap_add,
            cap_drop: p.cap_drop,
            no_new_privileges: p.no_new_privileges,
            no_seccomp: p.no_seccomp,
            labels: p.labels.map(Into::into).unwrap_or_default(),
            privileged: p.privileged,
            devices: p.devices.into_iter().map(device).collect(),
            host_pid: p.host_pid,
            host_ipc: p.host_ipc,
        }
    }
}

impl From<&DnsSettings> for v1::DnsSettings {
    fn from(d: &DnsSettings) -> Self {
        v1::DnsSettings {
            servers: d.servers.iter().map(ToString::to_string).collect(),
            search: d.search.clone(),
            options: d.options.clone(),
        }
    }
}

impl TryFrom<v1::DnsSettings> for DnsSettings {
    type Error = Malformed;
    fn try_from(d: v1::DnsSettings) -> Result<Self, Malformed> {
        Ok(DnsSettings {
            servers: super::network::addrs(&d.servers, "dns.servers")?,
            search: d.search,
            options: d.options,
        })
    }
}

impl From<&LogDriver> for v1::LogDriver {
    fn from(log: &LogDriver) -> Self {
        v1::LogDriver { name: log.name.clone(), options: log.options.clone() }
    }
}

impl From<v1::LogDriver> for LogDriver {
    fn from(log: v1::LogDriver) -> Self {
        LogDriver { name: log.name, options: log.options }
    }
}
