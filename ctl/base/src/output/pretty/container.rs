//! Summary of a service's containers. Leaves out settings with default values.

use swarm_types::container::health::{HealthSpec, HealthTest};
use swarm_types::container::setting::{SETTINGS, Value};
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{ContainerSpec, Follow, LogDriver, Mount, MountKind, Privileges};
use swarm_types::service::Service;

use super::Sheet;
use crate::output::human;

/// Adds the container's settings.
pub(super) fn spec(out: &mut Sheet, service: &Service) {
    let container = &service.spec.task.container;
    out.title("ContainerSpec:");
    out.line(" Image:", &container.image);
    out.some(" Entrypoint:", &container.entrypoint.join(" "));
    out.some(" Args:", &container.args.join(" "));
    out.some(" Env:", &container.env.join(" "));
    out.some(" Dir:", &container.dir);
    out.some(" User:", &container.user);
    out.some(" Hostname:", &container.hostname);
    if container.read_only {
        out.line(" Read Only:", "true");
    }
    out.some(" Stop Signal:", &container.stop_signal);
    if let Some(period) = container.stop_grace_period {
        out.line(" Stop Grace Period:", human::go_duration(period));
    }
    for (key, value) in &container.labels {
        out.line(" Label:", format!("{key}={value}"));
    }
    for one in &container.mounts {
        out.line(" Mount:", mount(one));
    }
    for data in &container.data {
        let pinned = if data.is_pinned { " (pinned)" } else { "" };
        let word = human::capital(data.kind.as_str());
        out.line(&format!(" {word}:"), format!("{} <- {}{pinned}", data.path(), data.name));
    }
    for host in &container.hosts {
        out.line(" Host:", format!("{}:{}", host.name, host.ip));
    }
    settings(out, container);
    privileges(out, &container.privileges);
    health(out, &container.health);
    log(out, &container.log);
    let restart = &service.spec.task.restart;
    out.title("RestartPolicy:");
    out.line(" Condition:", restart.condition.as_str());
    out.line(" Delay:", human::go_duration(restart.delay));
    if let Some(limit) = restart.max_delay {
        out.line(" Max delay:", human::go_duration(limit));
    }
    out.line(" Max attempts:", restart.max_attempts);
    if !restart.window.is_zero() {
        out.line(" Window:", human::go_duration(restart.window));
    }
}

fn mount(mount: &Mount) -> String {
    let source = match &mount.kind {
        MountKind::Tmpfs { .. } => "tmpfs".to_owned(),
        MountKind::Bind { .. } if mount.is_cache() => format!("{}, a cache", mount.source),
        MountKind::Bind { .. } => mount.source.clone(),
        MountKind::Volume(_) if mount.source.is_empty() => "a new volume for each task".to_owned(),
        MountKind::Volume(volume) => {
            let follow = match volume.follow {
                Follow::Require => ", where its data is",
                Follow::Prefer | Follow::Unset => "",
            };
            format!("volume {}{follow}", mount.source)
        }
    };
    let read_only = if mount.read_only { " (read only)" } else { "" };
    format!("{} <- {source}{read_only}", mount.target)
}

fn settings(out: &mut Sheet, spec: &ContainerSpec) {
    out.some(" Groups:", &spec.groups.join(" "));
    for (key, _) in [(" Init:", spec.init), (" TTY:", spec.tty)].iter().filter(|(_, is_on)| *is_on) {
        out.line(key, "true");
    }
    let limit = |n: u64| if n == u64::MAX { "unlimited".to_owned() } else { n.to_string() };
    for one in &spec.ulimits {
        out.line(" Ulimit:", format!("{}={}:{}", one.name, limit(one.soft), limit(one.hard)));
    }
    for setting in SETTINGS.iter().filter(|setting| !(setting.value)(spec).is_default()) {
        let title = format!(" {}:", setting.title);
        match (setting.value)(spec) {
            Value::Number(number) => out.line(&title, number),
            Value::Size(bytes) => out.line(&title, human::binary(bytes)),
            Value::Words(words) => out.line(&title, words.join(" ")),
            Value::Addresses(all) => {
                out.line(&title, all.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "));
            }
            Value::Pairs(pairs) => {
                pairs.iter().for_each(|(name, value)| out.line(&title, format!("{name}={value}")));
            }
        }
    }
}

fn privileges(out: &mut Sheet, p: &Privileges) {
    out.some(" Capabilities Added:", &p.cap_add.join(" "));
    out.some(" Capabilities Dropped:", &p.cap_drop.join(" "));
    let rights = [
        (p.privileged, "privileged"),
        (p.userns == Userns::Host, "userns=host"),
        (p.userns == Userns::Private, "userns=private"),
        (p.userns == Userns::Required, "userns=required"),
        (p.no_new_privileges, "no-new-privileges"),
        (p.no_seccomp, "seccomp=unconfined"),
        (p.host_pid, "pid=host"),
        (p.host_ipc, "ipc=host"),
    ];
    let rights: Vec<_> = rights.iter().filter(|(is_on, _)| *is_on).map(|(_, word)| *word).collect();
    out.some(" Security:", &rights.join(" "));
    out.some(" Security Labels:", &p.labels.options().join(" "));
    for (source, how) in &p.labels.relabel {
        out.line(" Relabel:", format!("{source}:{}", how.as_str()));
    }
    for device in &p.devices {
        out.line(" Device:", format!("{} <- {} ({})", device.target, device.source, device.access));
    }
}

fn health(out: &mut Sheet, spec: &HealthSpec) {
    if *spec == HealthSpec::default() {
        return;
    }
    out.title("Healthcheck:");
    match &spec.test {
        HealthTest::Inherit => out.line(" Test:", "the image's"),
        HealthTest::Off => out.line(" Test:", "none"),
        HealthTest::Exec(words) => out.line(" Test:", words.join(" ")),
        HealthTest::Shell(line) => out.line(" Test:", line),
    }
    let times = [
        (" Interval:", spec.interval),
        (" Timeout:", spec.timeout),
        (" Start Period:", spec.start_period),
        (" Start Interval:", spec.start_interval),
    ];
    for (key, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
        out.line(key, human::go_duration(time));
    }
    if spec.retries > 0 {
        out.line(" Retries:", spec.retries);
    }
}

fn log(out: &mut Sheet, log: &LogDriver) {
    if *log == LogDriver::default() {
        return;
    }
    out.title("Log Driver:");
    out.some(" Name:", &log.name);
    for (key, value) in &log.options {
        out.line(" Option:", format!("{key}={value}"));
    }
}

/// Adds resource limits and reservations.
pub(super) fn resources(out: &mut Sheet, service: &Service) {
    let r = &service.spec.task.resources;
    let generic = &service.spec.task.generic;
    if *r == Default::default() && generic.is_empty() {
        return;
    }
    out.title("Resources:");
    let mut part = |title: &str, nano: u64, memory: u64| {
        if nano > 0 || memory > 0 {
            out.title(title);
        }
        if nano > 0 {
            out.line("  CPU:", human::cpus(nano));
        }
        if memory > 0 {
            out.line("  Memory:", human::binary(memory));
        }
    };
    part(" Reservations:", r.reservations.nano_cpus, r.reservations.memory_bytes);
    part(" Limits:", r.limits.nano_cpus, r.limits.memory_bytes);
    if r.limits.pids > 0 {
        if (r.limits.nano_cpus, r.limits.memory_bytes) == (0, 0) {
            out.title(" Limits:");
        }
        out.line("  PIDs:", r.limits.pids);
    }
    for (kind, number) in generic {
        out.line(" Reserved:", format!("{kind}={number}"));
    }
}
