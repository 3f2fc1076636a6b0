//! Checks of container settings for capabilities, devices, resource limits, logs and health checks.

use std::time::Duration;

use super::{Invalid, invalid, no_nul};
use crate::container::health::{HealthSpec, HealthTest};
use crate::container::{self, ContainerSpec, Device, Ulimit};

/// Names of the resource limits of processes (`ulimit` in Docker).
const ULIMITS: [&str; 16] = [
    "as",
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
];

/// Capabilities of capabilities(7), without `CAP_`.
const CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

pub(super) fn confinement(spec: &ContainerSpec) -> Result<(), Invalid> {
    let privileges = &spec.privileges;
    for (field, names) in [("cap-add", &privileges.cap_add), ("cap-drop", &privileges.cap_drop)] {
        let is_name = |name: &str| {
            name == "ALL" || name.strip_prefix("CAP_").is_some_and(|bare| CAPABILITIES.contains(&bare))
        };
        if let Some(odd) = names.iter().find(|name| !is_name(name)) {
            return invalid(
                field,
                format!("unknown capability `{odd}`: see capabilities(7), e.g. CAP_NET_ADMIN"),
            );
        }
    }
    privileges.devices.iter().try_for_each(device)?;
    privileges.labels.check().or_else(|why| invalid("security-opt", why))?;
    spec.ulimits.iter().try_for_each(ulimit)?;
    container::setting::check(spec)?;
    for group in &spec.groups {
        if group.is_empty() {
            return invalid("group", "a group needs a name or number");
        }
        no_nul("group", group)?;
    }
    super::log(&spec.log)?;
    health(&spec.health)
}

fn device(device: &Device) -> Result<(), Invalid> {
    let is_path = |path: &str| path.starts_with("/dev/") && !path.split('/').any(|part| part == "..");
    if !is_path(&device.source) || !is_path(&device.target) {
        return invalid(
            "device",
            format!("`{}:{}`: device paths must be under /dev", device.source, device.target),
        );
    }
    match !device.access.is_empty() && device.access.chars().all(|c| "rwm".contains(c)) {
        true => Ok(()),
        false => invalid("device", format!("access `{}`: use `r`, `w` and `m`", device.access)),
    }
}

fn ulimit(limit: &Ulimit) -> Result<(), Invalid> {
    if !ULIMITS.contains(&limit.name.as_str()) {
        return invalid("ulimit", format!("`{}`: valid names are {}", limit.name, ULIMITS.join(", ")));
    }
    match limit.soft <= limit.hard {
        true => Ok(()),
        false => invalid("ulimit", format!("{}: the soft limit is above the hard limit", limit.name)),
    }
}

fn health(spec: &HealthSpec) -> Result<(), Invalid> {
    let times = [
        ("health-interval", spec.interval),
        ("health-timeout", spec.timeout),
        ("health-start-period", spec.start_period),
        ("health-start-interval", spec.start_interval),
    ];
    let short = |time: Duration| !time.is_zero() && time < Duration::from_millis(1);
    if let Some((field, _)) = times.iter().find(|(_, time)| short(*time)) {
        return invalid(*field, "must be 0 (the default) or at least 1ms");
    }
    let is_empty = match &spec.test {
        HealthTest::Shell(line) => line.trim().is_empty(),
        HealthTest::Exec(words) => words.first().is_none_or(String::is_empty),
        HealthTest::Inherit | HealthTest::Off => false,
    };
    if is_empty {
        return invalid("health-cmd", "the command is empty; --no-healthcheck disables health checks");
    }
    let has_times = times.iter().any(|(_, time)| !time.is_zero()) || spec.retries != 0;
    match spec.test == HealthTest::Off && has_times {
        true => invalid("no-healthcheck", "conflicts with the other --health options"),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(change: impl FnOnce(&mut ContainerSpec)) -> String {
        let mut spec = ContainerSpec::default();
        change(&mut spec);
        confinement(&spec).err().map(|e| e.field).unwrap_or_default()
    }

    #[test]
    fn refusals_name_the_field() {
        assert_eq!(field(|_| ()), "");
        assert_eq!(field(|c| c.privileges.cap_add = vec!["CAP_NET_ADMIN".into(), "ALL".into()]), "");
        for odd in ["net_admin", "CAP_NET_ADMN", "CAP_"] {
            assert_eq!(field(|c| c.privileges.cap_drop = vec![odd.into()]), "cap-drop", "{odd}");
        }
        let limit = |name: &str, soft, hard| vec![Ulimit { name: name.into(), soft, hard }];
        assert_eq!(field(|c| c.ulimits = limit("nofile", 1, 2)), "");
        assert_eq!(field(|c| c.ulimits = limit("nofile", 2, 1)), "ulimit");
        assert_eq!(field(|c| c.ulimits = limit("files", 1, 2)), "ulimit");
        assert_eq!(field(|c| c.oom_score_adj = 1001), "oom-score-adj");
        assert_eq!(field(|c| c.log.name = "splunk".into()), "log-driver");
        assert_eq!(field(|c| drop(c.log.options.insert("syslog-address".into(), "x".into()))), "log-opt");
        let option =
            |key: &str, value: &str| field(|c| drop(c.log.options.insert(key.to_owned(), value.to_owned())));
        for (key, good, odd) in [
            ("max-size", ["10.5m", "1 GB", "20K", ""], ["lots", "-1", "0"]),
            ("max-file", ["3", "1", " 9 ", ""], ["x", "-1", "0"]),
        ] {
            assert!(good.iter().all(|value| option(key, value).is_empty()), "{key}");
            assert!(odd.iter().all(|value| option(key, value) == "log-opt"), "{key}");
        }
        assert_eq!(field(|c| c.health.interval = Duration::from_micros(5)), "health-interval");
        assert_eq!(field(|c| c.health.test = HealthTest::Shell(" ".into())), "health-cmd");
        let device =
            |source: &str| Device { source: source.into(), target: "/dev/x".into(), access: "rwm".into() };
        assert_eq!(field(|c| c.privileges.devices = vec![device("/dev/kvm")]), "");
        assert_eq!(field(|c| c.privileges.devices = vec![device("/etc/passwd")]), "device");
    }

    #[test]
    fn no_healthcheck_stands_alone() {
        let off = |retries| {
            field(|c| c.health = HealthSpec { test: HealthTest::Off, retries, ..HealthSpec::default() })
        };
        assert_eq!((off(0).as_str(), off(3).as_str()), ("", "no-healthcheck"));
    }
}
