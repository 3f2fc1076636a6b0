//! Container specs: program, environment, privileges and limits.

use std::net::IpAddr;
use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::container::security_label::{LabelOptions, Relabel};
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{
    ContainerSpec, Device, DnsSettings, HOST_GATEWAY, HostName, LogDriver, Privileges, Ulimit,
};

use super::{NAMESPACE_LABEL, Scope};
use swarm_types::meta::Labels;
use swarm_types::valid;

use crate::model::{Healthcheck, Logging, PullPolicy, Service};
use crate::node::quoted;
use crate::value::Context;

impl Scope<'_> {
    /// Returns the spec of a service's containers, without the network.
    pub(super) fn container(&self, service: &Service, context: &mut Context<'_>) -> ContainerSpec {
        let mut labels = service.labels.0.clone();
        labels.insert(NAMESPACE_LABEL.to_owned(), self.stack.to_owned());
        let env = service.environment.iter();
        ContainerSpec {
            image: service.image.clone().unwrap_or_default(),
            entrypoint: service.entrypoint.clone().unwrap_or_default().0,
            args: service.command.clone().unwrap_or_default().0,
            // A name alone removes the image's variable.
            env: env
                .map(|(name, value)| value.as_ref().map_or(name.clone(), |v| format!("{name}={v}")))
                .collect(),
            hostname: service.hostname.clone().unwrap_or_default(),
            dir: service.working_dir.clone().unwrap_or_default(),
            user: service.user.clone().unwrap_or_default(),
            labels,
            mounts: self.mounts(service, context),
            stop_signal: service.stop_signal.clone().unwrap_or_default(),
            stop_grace_period: service.stop_grace_period.map(|time| time.0),
            read_only: service.read_only,
            hosts: hosts(service),
            data: self.references(service, context),
            health: service.healthcheck.as_ref().map(|check| health(check, context)).unwrap_or_default(),
            groups: service.group_add.clone(),
            tty: service.tty,
            open_stdin: service.stdin_open,
            no_pull: service.pull_policy == Some(PullPolicy::Never),
            init: service.init.is_some_and(|flag| flag.0),
            privileges: privileges(service, context),
            ulimits: ulimits(service),
            dns: dns(service, context),
            log: service.logging.as_ref().map(|logging| log(logging, context)).unwrap_or_default(),
            ..service.settings()
        }
    }
}

fn hosts(service: &Service) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for (name, addresses) in &service.extra_hosts.0 {
        for address in addresses {
            // Only an IP address or `host-gateway` is left: the parser has rejected all other values.
            let ip = address.parse::<IpAddr>().unwrap_or(HOST_GATEWAY);
            hosts.push(HostName { name: name.clone(), ip });
        }
    }
    hosts
}

fn health(check: &Healthcheck, context: &mut Context<'_>) -> HealthSpec {
    let words = check.test.as_ref().map(|test| test.0.clone()).unwrap_or_default();
    let test = match HealthTest::from_words(&words) {
        _ if check.disable => HealthTest::Off,
        Some(test) => test,
        None => {
            let text = "healthcheck.test: expected [CMD, PROGRAM, ARG…], [CMD-SHELL, \"command\"] or NONE";
            context.error(check.at, text);
            return HealthSpec::default();
        }
    };
    if test == HealthTest::Off {
        return HealthSpec { test, ..HealthSpec::default() };
    }
    let time = |time: Option<crate::value::scalar::Time>| time.map_or(Duration::ZERO, |time| time.0);
    HealthSpec {
        test,
        interval: time(check.interval),
        timeout: time(check.timeout),
        retries: check.retries.and_then(|n| n.try_into().ok()).unwrap_or_default(),
        start_period: time(check.start_period),
        start_interval: time(check.start_interval),
    }
}

fn privileges(service: &Service, context: &mut Context<'_>) -> Privileges {
    let capability = |name: &String| {
        let name = name.trim().to_ascii_uppercase();
        if name == "ALL" || name.starts_with("CAP_") { name } else { format!("CAP_{name}") }
    };
    let device = |device: &crate::model::DeviceMapping| {
        let source = device.source.clone().unwrap_or_default();
        Device {
            target: device.target.clone().unwrap_or_else(|| source.clone()),
            access: device.permissions.clone().unwrap_or_else(|| "rwm".to_owned()),
            source,
        }
    };
    let mut privileges = Privileges {
        userns: userns(service, context),
        cap_add: service.cap_add.iter().map(capability).collect(),
        cap_drop: service.cap_drop.iter().map(capability).collect(),
        privileged: service.privileged,
        devices: service.devices.iter().map(device).collect(),
        host_pid: is_host("pid", service.pid.as_deref(), service, context),
        host_ipc: is_host("ipc", service.ipc.as_deref(), service, context),
        ..Privileges::default()
    };
    for option in &service.security_opt {
        match option.replace('=', ":").as_str() {
            "no-new-privileges" | "no-new-privileges:true" => privileges.no_new_privileges = true,
            "no-new-privileges:false" => {}
            "seccomp:unconfined" => privileges.no_seccomp = true,
            _ if LabelOptions::is_option(option) => {
                if let Err(why) = privileges.labels.set(option) {
                    context.warning(
                        service.at,
                        format!("security_opt: {} has no effect: {why}", quoted(option)),
                    );
                }
            }
            _ => {
                let text = format!(
                    "security_opt: {} has no effect: the supported options are no-new-privileges, \
                     seccomp:unconfined, apparmor and label",
                    quoted(option)
                );
                context.warning(service.at, text);
            }
        }
    }
    privileges.labels.relabel = service.volumes.iter().filter_map(relabelled).collect();
    privileges
}

/// Returns the choice of `userns_mode`. Reports a warning for other values than `host`.
fn userns(service: &Service, context: &mut Context<'_>) -> Userns {
    match service.userns_mode.as_deref() {
        Some("host") => Userns::Host,
        None | Some("") => Userns::Unset,
        Some(other) => {
            let text = format!("userns_mode: {} has no effect: its only value is `host`", quoted(other));
            context.warning(service.at, text);
            Userns::Unset
        }
    }
}

/// Returns the source of a bind mount with `z` or `Z`.
fn relabelled(mount: &crate::model::Mount) -> Option<(String, Relabel)> {
    let how = Relabel::parse(mount.bind.as_ref()?.selinux.as_deref()?)?;
    Some((mount.source.clone()?, how))
}

/// True for `host`. Reports a warning for namespaces of other containers, which cannot be shared.
fn is_host(key: &str, value: Option<&str>, service: &Service, context: &mut Context<'_>) -> bool {
    match value {
        Some("host") => true,
        None | Some("" | "private" | "shareable") => false,
        Some(other) => {
            let text = format!(
                "{key}: {} has no effect: tasks can share it only with their node (`host`)",
                quoted(other)
            );
            context.warning(service.at, text);
            false
        }
    }
}

fn ulimits(service: &Service) -> Vec<Ulimit> {
    let number = |limit: Option<i64>| limit.and_then(|limit| u64::try_from(limit).ok());
    let limits = service.ulimits.iter().map(|(name, limit)| {
        // -1 means unlimited. If one of the two limits is missing, the other one applies to both.
        let (soft, hard) = (limit.soft.or(limit.hard), limit.hard.or(limit.soft));
        Ulimit {
            name: name.clone(),
            soft: number(soft).unwrap_or(u64::MAX),
            hard: number(hard).unwrap_or(u64::MAX),
        }
    });
    limits.collect()
}

fn dns(service: &Service, context: &mut Context<'_>) -> DnsSettings {
    let servers = service.dns.iter().filter_map(|text| {
        let address = text.trim_matches(['[', ']']).parse().ok();
        if address.is_none() {
            context.error(service.at, format!("dns: {} is not a valid IP address", quoted(text)));
        }
        address
    });
    let servers = servers.collect();
    DnsSettings { servers, search: service.dns_search.0.clone(), options: service.dns_opt.clone() }
}

/// Returns the log settings. A driver that cannot be used is only a warning, and replaced by the default driver.
fn log(logging: &Logging, context: &mut Context<'_>) -> LogDriver {
    let name = logging.driver.clone().unwrap_or_default();
    let (options, odd): (Labels, Labels) =
        logging.options.0.clone().into_iter().partition(|(key, _)| valid::is_log_option(&name, key));
    let driver = LogDriver { name, options };
    if let Err(error) = valid::log(&driver) {
        // An invalid size is reported as an error.
        if valid::log_rotation(&driver.options).is_ok() {
            let text = format!(
                "logging: {}; the built-in driver is used: read the logs with `swarmctl service logs`",
                error.problem
            );
            context.warning(logging.at, text);
        }
        return LogDriver::default();
    }
    for key in odd.keys() {
        context.warning(logging.at, format!("logging: the option `{key}` has no effect"));
    }
    driver
}
