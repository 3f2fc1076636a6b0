//! The container of a service in an export.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::container::setting::{SETTINGS, Value};
use swarm_types::container::user_namespace::{Userns, has_host_label};
use swarm_types::container::{ContainerSpec, Device, Ulimit};
use swarm_types::data::{DataKind, DataReference};
use swarm_types::service::ServiceSpec;

use super::mount;
use super::objects::{Objects, labels};
use super::tree::{Mapping, Yaml, duration};
use crate::extension::Extension;
use crate::plan::fields::container::{host, security_options};

/// Adds the program and its environment.
pub(super) fn program(entry: &mut Mapping, spec: &ContainerSpec) {
    entry.put("entrypoint", Yaml::words(&spec.entrypoint));
    entry.put("command", Yaml::words(&spec.args));
    entry.put("working_dir", &spec.dir);
    entry.put("user", &spec.user);
    entry.put("hostname", &spec.hostname);
    let pairs =
        spec.env.iter().map(|one| one.split_once('=').map_or((one.as_str(), None), |(a, b)| (a, Some(b))));
    let mut environment = Mapping::default();
    for (name, value) in pairs.collect::<BTreeMap<_, _>>() {
        environment.set(name, value.map_or_else(|| Yaml::literal("null"), Yaml::from));
    }
    entry.put("environment", environment);
}

/// Adds mounts, secrets and configs.
pub(super) fn files(entry: &mut Mapping, spec: &ServiceSpec, objects: &Objects<'_>) {
    mount::write(entry, spec, objects);
    for (key, kind) in [("secrets", DataKind::Secret), ("configs", DataKind::Config)] {
        let references = spec.task.container.data.iter().filter(|one| one.kind == kind);
        entry.put(key, Yaml::list(references.map(|one| reference(one, objects))));
    }
}

fn reference(reference: &DataReference, objects: &Objects<'_>) -> Yaml {
    let DataReference { kind: _, id: _, name, target, uid, gid, mode, is_pinned } = reference;
    let (key, target) = (objects.data(reference), if target.is_empty() { name } else { target });
    let mut more = Mapping::default();
    more.put_if(target != key, "target", target);
    more.put_if(*uid > 0, "uid", uid.to_string());
    more.put_if(*gid > 0, "gid", gid.to_string());
    more.put_if(*mode != 0o444, "mode", Yaml::Literal(format!("0{mode:o}")));
    more.literal("pinned", *is_pinned);
    more.literal(Extension::KeepVersion.name(), !is_pinned && objects.is_outdated(reference));
    more.after("source", key)
}

/// Adds the remaining settings.
pub(super) fn settings(entry: &mut Mapping, service: &ServiceSpec, objects: &Objects<'_>) {
    let spec = &service.task.container;
    entry.put("healthcheck", health(&spec.health));
    entry.put("stop_signal", &spec.stop_signal);
    spec.stop_grace_period.iter().for_each(|time| entry.set("stop_grace_period", duration(*time)));
    entry.literal("init", spec.init);
    entry.literal("read_only", spec.read_only);
    entry.literal("tty", spec.tty);
    entry.literal("stdin_open", spec.open_stdin);
    entry.put("group_add", Yaml::words(&spec.groups));
    entry.put("extra_hosts", Yaml::list(spec.hosts.iter().map(host)));
    let privileges = &spec.privileges;
    entry.literal("privileged", privileges.privileged);
    entry.put("cap_add", Yaml::words(privileges.cap_add.iter().map(|name| name.trim_start_matches("CAP_"))));
    entry
        .put("cap_drop", Yaml::words(privileges.cap_drop.iter().map(|name| name.trim_start_matches("CAP_"))));
    entry.put("security_opt", Yaml::words(security_options(privileges)));
    entry.put("devices", Yaml::list(privileges.devices.iter().map(device)));
    entry.put_if(privileges.host_pid, "pid", "host");
    entry.put_if(privileges.host_ipc, "ipc", "host");
    // The deploy of a user who is limited to stacks keeps an admin's exemption, and may not ask for it.
    let is_implied = has_host_label(&service.annotations.labels) || objects.cluster.is_limited;
    entry.put_if(privileges.userns == Userns::Host && !is_implied, "userns_mode", "host");
    let [mut ulimits, mut logging]: [Mapping; 2] = Default::default();
    spec.ulimits.iter().for_each(|one| ulimits.set(&one.name, ulimit(one)));
    entry.put("ulimits", ulimits);
    for setting in SETTINGS {
        let key = setting.compose;
        match (setting.value)(spec) {
            Value::Number(number) => entry.literal(key, number),
            Value::Size(bytes) => entry.size(key, bytes),
            Value::Words(words) => entry.put(key, Yaml::words(words)),
            Value::Addresses(all) => entry.put(key, Yaml::words(all)),
            Value::Pairs(pairs) => entry.put(key, Mapping::of_texts(pairs)),
        }
    }
    logging.put("driver", &spec.log.name);
    logging.put("options", Mapping::of_texts(&spec.log.options));
    entry.put("logging", logging);
    entry.put("labels", labels(&spec.labels));
}

fn health(
    HealthSpec { test, interval, timeout, retries, start_period, start_interval }: &HealthSpec,
) -> Mapping {
    let mut entry = Mapping::default();
    match test.to_words().as_slice() {
        _ if *test == HealthTest::Off => entry.literal("disable", true),
        [kind, line] if kind == "CMD-SHELL" && line != "NONE" => entry.set("test", line),
        words => entry.put("test", Yaml::words(words)),
    }
    entry.time("interval", *interval, Duration::ZERO);
    entry.time("timeout", *timeout, Duration::ZERO);
    entry.literal("retries", *retries);
    entry.time("start_period", *start_period, Duration::ZERO);
    entry.time("start_interval", *start_interval, Duration::ZERO);
    entry
}

fn device(Device { source, target, access }: &Device) -> String {
    match access.as_str() {
        "rwm" => format!("{source}:{target}"),
        _ => format!("{source}:{target}:{access}"),
    }
}

fn ulimit(Ulimit { name: _, soft, hard }: &Ulimit) -> Yaml {
    let number = |limit: u64| if limit == u64::MAX { Yaml::literal(-1) } else { Yaml::literal(limit) };
    if soft == hard {
        return number(*soft);
    }
    let mut both = Mapping::default();
    both.set("soft", number(*soft));
    both.set("hard", number(*hard));
    both.into()
}
