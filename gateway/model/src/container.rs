//! JSON of a container's settings.

use serde_json::{Map, Value, json};
use swarm_types::container::health::{HealthSpec, HealthStatus};
use swarm_types::container::user_namespace::Userns;
use swarm_types::container::{ContainerSpec, HOST_GATEWAY, Mount, MountKind, Privileges, VolumeMount};
use swarm_types::data::{DataKind, DataReference};

use crate::container_setting;
use crate::inspect::{labels, list, nanos, number, text};

/// Returns the `ContainerSpec` of a service or task.
pub(crate) fn spec(spec: &ContainerSpec) -> Value {
    let mut out = Map::new();
    text(&mut out, "Image", &spec.image);
    if !spec.labels.is_empty() {
        out.insert("Labels".into(), labels(&spec.labels));
    }
    list(&mut out, "Command", &spec.entrypoint);
    list(&mut out, "Args", &spec.args);
    text(&mut out, "Hostname", &spec.hostname);
    list(&mut out, "Env", &spec.env);
    text(&mut out, "Dir", &spec.dir);
    text(&mut out, "User", &spec.user);
    if spec.read_only {
        out.insert("ReadOnly".into(), true.into());
    }
    if !spec.mounts.is_empty() {
        out.insert("Mounts".into(), spec.mounts.iter().map(mount).collect());
    }
    let hosts = spec.hosts.iter().map(|host| match host.ip {
        HOST_GATEWAY => format!("host-gateway {}", host.name),
        ip => format!("{ip} {}", host.name),
    });
    list(&mut out, "Hosts", &hosts.collect::<Vec<_>>());
    text(&mut out, "StopSignal", &spec.stop_signal);
    let grace = spec.stop_grace_period.unwrap_or(swarm_types::defaults::STOP_GRACE_PERIOD);
    out.insert("StopGracePeriod".into(), nanos(grace));
    if spec.health != HealthSpec::default() {
        out.insert("Healthcheck".into(), health(&spec.health));
    }
    references(&mut out, &spec.data);
    settings(&mut out, spec);
    privileges(&mut out, &spec.privileges);
    Value::Object(out)
}

/// Returns a mount in the format of requests and `inspect`.
pub fn mount(mount: &Mount) -> Value {
    let mut out = Map::new();
    let kind = match mount.kind {
        MountKind::Bind { .. } => "bind",
        MountKind::Tmpfs { .. } => "tmpfs",
        MountKind::Volume(_) => "volume",
    };
    out.insert("Type".into(), kind.into());
    text(&mut out, "Source", &mount.source);
    text(&mut out, "Target", &mount.target);
    if mount.read_only {
        out.insert("ReadOnly".into(), true.into());
    }
    match &mount.kind {
        MountKind::Bind { propagation, recursive, writable_below, make_source, follow } => {
            let mut options = json!({"Propagation": propagation.as_str(), "NonRecursive": !recursive});
            if *writable_below {
                options["ReadOnlyNonRecursive"] = true.into();
            }
            if *make_source {
                options["CreateMountpoint"] = true.into();
            }
            if !follow.as_str().is_empty() {
                options["Follow"] = follow.as_str().into();
            }
            out.insert("BindOptions".into(), options);
        }
        MountKind::Tmpfs { size_bytes, mode, options } => {
            let mut all = json!({"SizeBytes": size_bytes, "Mode": mode});
            if !options.is_empty() {
                all["Options"] =
                    options.iter().map(|option| option.splitn(2, '=').collect::<Vec<_>>()).collect();
            }
            out.insert("TmpfsOptions".into(), all);
        }
        MountKind::Volume(volume) => {
            let options = volume_options(volume);
            if options.as_object().is_some_and(|options| !options.is_empty()) {
                out.insert("VolumeOptions".into(), options);
            }
        }
    }
    Value::Object(out)
}

fn volume_options(volume: &VolumeMount) -> Value {
    let mut out = Map::new();
    if volume.no_copy {
        out.insert("NoCopy".into(), true.into());
    }
    text(&mut out, "Subpath", &volume.subpath);
    if !volume.labels.is_empty() {
        out.insert("Labels".into(), labels(&volume.labels));
    }
    if !volume.driver.is_empty() || !volume.options.is_empty() {
        let driver = json!({"Name": volume.driver, "Options": labels(&volume.options)});
        out.insert("DriverConfig".into(), driver);
    }
    text(&mut out, "Follow", volume.follow.as_str());
    Value::Object(out)
}

/// Returns a health check. Omitted durations (zero) stand for the defaults, as in Docker.
pub fn health(spec: &HealthSpec) -> Value {
    let mut out = Map::new();
    list(&mut out, "Test", &spec.test.to_words());
    let times = [
        ("Interval", spec.interval),
        ("Timeout", spec.timeout),
        ("StartPeriod", spec.start_period),
        ("StartInterval", spec.start_interval),
    ];
    for (key, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
        out.insert(key.into(), nanos(time));
    }
    number(&mut out, "Retries", spec.retries.into());
    Value::Object(out)
}

/// Returns the current state of a container's health check.
pub(crate) fn health_status(health: &HealthStatus) -> Value {
    let mut out = Map::new();
    out.insert("Status".into(), health.state.as_str().into());
    out.insert("FailingStreak".into(), health.failing_streak.into());
    out.extend(health.exit_code.map(|code| ("ExitCode".to_owned(), code.into())));
    text(&mut out, "Output", &health.output);
    Value::Object(out)
}

fn references(out: &mut Map<String, Value>, all: &[DataReference]) {
    for (kind, key) in [(DataKind::Secret, "Secret"), (DataKind::Config, "Config")] {
        let one = |data: &DataReference| {
            let target = if data.target.is_empty() { &data.name } else { &data.target };
            json!({
                "File": {
                    "Name": target, "UID": data.uid.to_string(), "GID": data.gid.to_string(), "Mode": data.mode,
                },
                format!("{key}ID"): data.id.to_string(),
                format!("{key}Name"): data.name,
            })
        };
        let found: Vec<Value> = all.iter().filter(|data| data.kind == kind).map(one).collect();
        if !found.is_empty() {
            out.insert(format!("{key}s"), found.into());
        }
    }
}

fn settings(out: &mut Map<String, Value>, spec: &ContainerSpec) {
    list(out, "Groups", &spec.groups);
    for (key, _) in [("TTY", spec.tty), ("OpenStdin", spec.open_stdin), ("Init", spec.init)]
        .into_iter()
        .filter(|(_, is_on)| *is_on)
    {
        out.insert(key.into(), true.into());
    }
    if !spec.ulimits.is_empty() {
        out.insert("Ulimits".into(), ulimits(spec));
    }
    container_setting::show(out, spec);
}

pub(crate) fn ulimits(spec: &ContainerSpec) -> Value {
    let one = |limit: &swarm_types::container::Ulimit| {
        // Docker represents "unlimited" as -1.
        let number = |n: u64| i64::try_from(n).unwrap_or(-1);
        json!({"Name": limit.name, "Soft": number(limit.soft), "Hard": number(limit.hard)})
    };
    spec.ulimits.iter().map(one).collect()
}

/// Adds capabilities and security options in Docker's format. Privileges that Docker's services lack get additional
/// fields.
fn privileges(out: &mut Map<String, Value>, p: &Privileges) {
    list(out, "CapabilityAdd", &p.cap_add);
    list(out, "CapabilityDrop", &p.cap_drop);
    let mut inner = Map::new();
    if p.no_new_privileges {
        inner.insert("NoNewPrivileges".into(), true.into());
    }
    if p.no_seccomp {
        inner.insert("Seccomp".into(), json!({"Mode": "unconfined"}));
    }
    crate::security_label::show(&mut inner, &p.labels);
    if !inner.is_empty() {
        out.insert("Privileges".into(), inner.into());
    }
    if p.privileged {
        out.insert("Privileged".into(), true.into());
    }
    for (key, _) in [("PidMode", p.host_pid), ("IpcMode", p.host_ipc)].into_iter().filter(|(_, is_on)| *is_on)
    {
        out.insert(key.into(), "host".into());
    }
    match p.userns {
        Userns::Unset => {}
        Userns::Host => text(out, "UsernsMode", "host"),
        Userns::Private | Userns::Required => text(out, "UsernsMode", "private"),
    }
    if !p.devices.is_empty() {
        out.insert("Devices".into(), p.devices.iter().map(crate::settings::device).collect());
    }
}

/// Returns the log driver and its options, or `None` if the spec has neither.
pub(crate) fn log_driver(spec: &ContainerSpec) -> Option<Value> {
    let log = &spec.log;
    if log.name.is_empty() && log.options.is_empty() {
        return None;
    }
    Some(json!({"Name": log.name, "Options": labels(&log.options)}))
}
