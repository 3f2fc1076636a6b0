use std::sync::Arc;

use swarm_proto::v1;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::Task;
use swarm_types::task::resources::Limits;

use super::*;
use crate::request;
use crate::standalone::Standalone;

/// Expected effect of a field that a client sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The container runs differently, and `inspect` returns the field.
    Kept,
    /// Docker for Linux ignores the field too. `inspect` returns it.
    Shown,
    /// The answer has a warning that contains the field's name. `inspect` returns the field.
    Warned,
}
use Fate::{Kept, Shown, Warned};

/// All documented fields of `Config`, with an example value of each.
fn config_fields() -> Vec<(&'static str, Value, Fate)> {
    vec![
        ("Hostname", json!("db"), Kept),
        ("Domainname", json!("d.example"), Kept),
        ("User", json!("1:1"), Kept),
        ("AttachStdin", json!(true), Shown),
        ("AttachStdout", json!(true), Shown),
        ("AttachStderr", json!(true), Shown),
        // Published ports are in another field.
        ("ExposedPorts", json!({"80/tcp": {}}), Shown),
        ("Tty", json!(true), Kept),
        ("OpenStdin", json!(true), Kept),
        ("StdinOnce", json!(true), Shown),
        ("Env", json!(["A=1"]), Kept),
        ("Cmd", json!(["sleep", "1d"]), Kept),
        ("Healthcheck", json!({"Test": ["CMD", "true"], "Interval": 5_000_000_000_u64}), Kept),
        ("ArgsEscaped", json!(true), Shown),
        ("Volumes", json!({"/x": {}}), Kept),
        ("WorkingDir", json!("/tmp"), Kept),
        ("Entrypoint", json!(["sh"]), Kept),
        ("NetworkDisabled", json!(true), Kept),
        ("MacAddress", json!("02:42:ac:11:00:99"), Kept),
        ("OnBuild", json!(["RUN true"]), Shown),
        ("Labels", json!({"a": "b"}), Kept),
        ("StopSignal", json!("SIGINT"), Kept),
        ("StopTimeout", json!(7), Kept),
        ("Shell", json!(["/bin/sh", "-c"]), Shown),
    ]
}

/// All documented fields of `HostConfig`, with an example value of each.
fn host_fields() -> Vec<(&'static str, Value, Fate)> {
    let device =
        json!([{"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/f", "CgroupPermissions": "rwm"}]);
    let of_device = json!([{"Path": "/dev/sda", "Rate": 1}]);
    let log = json!({"Type": "syslog", "Config": {"tag": "x"}});
    vec![
        ("Binds", json!(["/srv:/s:ro", "data:/data"]), Kept),
        ("ContainerIDFile", json!("/tmp/id"), Shown),
        ("LogConfig", log, Kept),
        ("NetworkMode", json!("host"), Kept),
        ("PortBindings", json!({"80/tcp": [{"HostIp": "0.0.0.0", "HostPort": "8080"}]}), Kept),
        ("RestartPolicy", json!({"Name": "on-failure", "MaximumRetryCount": 3}), Kept),
        ("AutoRemove", json!(true), Kept),
        ("VolumeDriver", json!("local"), Shown),
        ("VolumesFrom", json!(["db:ro"]), Kept),
        ("ConsoleSize", json!([24, 80]), Shown),
        ("CapAdd", json!(["NET_ADMIN"]), Kept),
        ("CapDrop", json!(["MKNOD"]), Kept),
        ("CgroupnsMode", json!("host"), Kept),
        ("Dns", json!(["10.0.0.53"]), Kept),
        ("DnsOptions", json!(["ndots:1"]), Kept),
        ("DnsSearch", json!(["x.example"]), Kept),
        ("ExtraHosts", json!(["a:10.0.0.1"]), Kept),
        ("GroupAdd", json!(["1010"]), Kept),
        ("IpcMode", json!("container:db"), Kept),
        ("Cgroup", json!("x"), Shown),
        ("Links", json!(["/db:/box/sql"]), Kept),
        ("OomScoreAdj", json!(100), Kept),
        ("PidMode", json!("container:db"), Kept),
        ("Privileged", json!(true), Kept),
        ("PublishAllPorts", json!(true), Kept),
        ("ReadonlyRootfs", json!(true), Kept),
        ("SecurityOpt", json!(["no-new-privileges"]), Kept),
        ("UTSMode", json!("host"), Kept),
        ("UsernsMode", json!("host"), Kept),
        ("ShmSize", json!(33_554_432), Kept),
        ("Runtime", json!("io.containerd.runc.v2"), Shown),
        ("Isolation", json!("default"), Shown),
        ("MaskedPaths", json!(["/proc/kcore"]), Kept),
        ("ReadonlyPaths", json!([]), Kept),
        ("Mounts", json!([{"Type": "tmpfs", "Target": "/t"}]), Kept),
        ("Tmpfs", json!({"/t": "size=1m"}), Kept),
        ("StorageOpt", json!({"size": "1G"}), Kept),
        ("Sysctls", json!({"net.core.somaxconn": "512"}), Kept),
        ("Annotations", json!({"a": "b"}), Shown),
        ("CpuShares", json!(512), Kept),
        ("Memory", json!(67_108_864), Kept),
        ("NanoCpus", json!(500_000_000), Kept),
        ("CgroupParent", json!("/x"), Kept),
        ("BlkioWeight", json!(300), Kept),
        ("BlkioWeightDevice", json!([{"Path": "/dev/sda", "Weight": 10}]), Kept),
        ("BlkioDeviceReadBps", of_device.clone(), Kept),
        ("BlkioDeviceWriteBps", of_device.clone(), Kept),
        ("BlkioDeviceReadIOps", of_device.clone(), Kept),
        ("BlkioDeviceWriteIOps", of_device, Kept),
        // The period of `CpuQuota`, without effect by itself.
        ("CpuPeriod", json!(50_000), Shown),
        ("CpuQuota", json!(50_000), Kept),
        ("CpuRealtimePeriod", json!(1), Kept),
        ("CpuRealtimeRuntime", json!(1), Kept),
        ("CpusetCpus", json!("0"), Kept),
        ("CpusetMems", json!("0"), Kept),
        ("Devices", device, Kept),
        ("DeviceCgroupRules", json!(["c 1:3 rwm"]), Kept),
        ("DeviceRequests", json!([{"Count": -1, "Capabilities": [["gpu"]]}]), Kept),
        ("KernelMemory", json!(1), Warned),
        ("KernelMemoryTCP", json!(1), Warned),
        ("MemoryReservation", json!(33_554_432), Kept),
        ("MemorySwap", json!(-1), Kept),
        ("MemorySwappiness", json!(10), Kept),
        ("OomKillDisable", json!(true), Kept),
        ("Init", json!(true), Kept),
        ("PidsLimit", json!(50), Kept),
        ("Ulimits", json!([{"Name": "nofile", "Soft": 100, "Hard": 200}]), Kept),
        // Only for Windows, as the next three.
        ("CpuCount", json!(1), Shown),
        ("CpuPercent", json!(1), Shown),
        ("IOMaximumIOps", json!(1), Shown),
        ("IOMaximumBandwidth", json!(1), Shown),
    ]
}

/// Creates a container with one field set. Returns the request and the output of `inspect`.
fn create(part: &str, field: &str, value: &Value) -> Result<(request::standalone::Wanted, Value), String> {
    let mut body = json!({"Image": "busybox:1", "HostConfig": {}});
    match part {
        "Config" => body[field] = value.clone(),
        _ => body[part][field] = value.clone(),
    }
    let wanted = request::standalone::read(body, "box").map_err(|e| e.to_string())?;
    let settings = wanted.settings.to_string();
    let shown = inspect(v1::StandaloneContainer { settings, ..wanted.container.clone() });
    Ok((request::standalone::Wanted { settings: Value::Null, ..wanted }, shown))
}

fn inspect(container: v1::StandaloneContainer) -> Value {
    let (task, standalone): (Task, Standalone) = crate::standalone::read(container).unwrap();
    let status = swarm_types::task::ContainerStatus::default();
    let (node, service) = (None, None);
    let (task, standalone, container) = (&task, Some(&standalone), &status);
    TaskContainer { task, container, node, service, networks: &[], standalone }.inspect()
}

#[test]
fn every_field_has_its_effect_or_is_named() {
    let parts =
        [("Config", config_fields(), config_defaults()), ("HostConfig", host_fields(), host_defaults())];
    for (part, fields, known) in parts {
        let names: std::collections::BTreeSet<&str> = fields.iter().map(|(name, ..)| *name).collect();
        let known = known.keys().map(String::as_str).filter(|name| *name != "Image").collect();
        assert_eq!(names, known, "a value for each field of {part}");
        for (field, value, fate) in fields {
            let plain = create(part, "", &Value::Null).unwrap().0;
            let made = create(part, field, &value);
            let (made, shown) = made.unwrap_or_else(|why| panic!("{field}: {why}"));
            let is_named = made.warnings.iter().any(|warning| warning.contains(field));
            let is_other = request::standalone::Wanted { warnings: vec![], ..made } != plain;
            let found = match (is_named, is_other) {
                (true, _) => Warned,
                (false, true) => Kept,
                (false, false) => Shown,
            };
            assert_eq!((found, &shown[part][field]), (fate, &value), "{part}.{field}");
        }
    }
}

#[test]
fn a_swappiness_of_zero_is_kept() {
    let (_, shown) = create("HostConfig", "MemorySwappiness", &json!(0)).unwrap();
    assert_eq!(shown["HostConfig"]["MemorySwappiness"], 0);
    assert_eq!(
        create("HostConfig", "", &Value::Null).unwrap().1["HostConfig"]["MemorySwappiness"],
        Value::Null
    );
}

#[test]
fn what_changed_since_is_shown() {
    let body =
        json!({"Image": "i", "HostConfig": {"Memory": 1000, "CpuQuota": 50_000, "Binds": ["data:/d"]}});
    let wanted = request::standalone::read(body, "box").unwrap();
    let settings = wanted.settings.to_string();
    let mut container = v1::StandaloneContainer { settings, ..wanted.container };
    assert_eq!(inspect(container.clone())["HostConfig"]["CpuQuota"], 50_000);
    let limits = Limits { memory_bytes: 2000, nano_cpus: 2_000_000_000, ..Limits::default() };
    container.task.as_mut().unwrap().spec.as_mut().unwrap().limits = Some((&limits).into());
    let settings = StandaloneSettings { cpus: "0".into(), cpu_shares: 512, ..StandaloneSettings::default() };
    container.task.as_mut().unwrap().spec.as_mut().unwrap().standalone = Some((&settings).into());
    container.set_restart(v1::standalone_container::Restart::Always);
    let host = inspect(container)["HostConfig"].clone();
    assert_eq!(
        (&host["Memory"], &host["NanoCpus"], &host["CpuQuota"]),
        (&json!(2000), &json!(2_000_000_000), &json!(0))
    );
    assert_eq!((&host["CpusetCpus"], &host["CpuShares"]), (&json!("0"), &json!(512)));
    assert_eq!((&host["RestartPolicy"]["Name"], &host["Binds"]), (&json!("always"), &json!(["data:/d"])));
}

/// Older versions stored no request. A client that recreates such a container from `inspect` must get the same one.
#[test]
fn a_container_without_its_request_is_made_again_whole() {
    let host = json!({
        "Binds": ["/srv:/s:rslave,ro", "data:/data:nocopy"], "Dns": ["10.0.0.53"], "ShmSize": 1000, "Init": true,
        "Mounts": [{"Type": "tmpfs", "Target": "/t"}, {"Type": "bind", "Source": "/a", "Target": "/b"}],
        "ExtraHosts": ["a:10.0.0.1", "b:host-gateway"], "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": -1}],
        "SecurityOpt": ["no-new-privileges"], "CapAdd": ["NET_ADMIN"], "PidMode": "host", "Memory": 5000,
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}}, "PidsLimit": 9, "NanoCpus": 7,
        "PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "8080"}]}, "Sysctls": {"net.a": "1"},
        "Devices": [{"PathOnHost": "/dev/fuse"}], "GroupAdd": ["5"], "RestartPolicy": {"Name": "always"},
    });
    let body = json!({
        "Image": "i", "Cmd": ["a", "b"], "Entrypoint": ["sh"], "Env": ["A=1"], "StopTimeout": 7, "Hostname": "h",
        "Volumes": {"/x": {}}, "Healthcheck": {"Test": ["CMD", "true"]}, "HostConfig": host, "Labels": {"a": "b"},
    });
    let old = request::standalone::read(body, "box").unwrap().container;
    let shown = inspect(old.clone());
    let mut again = shown["Config"].clone();
    again["HostConfig"] = shown["HostConfig"].clone();
    let again = request::standalone::read(again, "box").unwrap();
    let spec = |container: v1::StandaloneContainer| {
        let mut task = crate::standalone::read(container).unwrap().0;
        let spec = Arc::make_mut(&mut task.spec);
        spec.container.mounts.sort_by_key(|mount| mount.target.clone());
        task.spec
    };
    assert_eq!(spec(again.container), spec(old));
    assert_eq!(again.warnings, [""; 0]);
}
