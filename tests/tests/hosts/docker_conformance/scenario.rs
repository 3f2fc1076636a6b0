//! The requests of the comparison. Constraints choose the nodes, and no task is restarted, so that each run has the same tasks.

use serde_json::{Value, json};
use swarm_tests::hosts::until;

use super::session::{MANAGER, Session, WORKER};

pub(super) const IMAGE: &str = "demo:1";
const SECOND: u64 = 1_000_000_000;
const SLEEP: &str = "trap 'exit 0' TERM; trap : HUP; echo started; while :; do sleep 1d & wait; done";

pub(super) fn run(s: &mut Session<'_>) {
    s.end_step("new cluster");
    errors(s);
    let data = objects(s);
    modes(s, &data);
    settings(s);
    jobs(s);
    updates(s);
    failed_releases(s);
    health(s);
    for path in
        ["/secrets/token", "/configs/settings", "/networks/front", "/networks/back", "/networks/nodes"]
    {
        s.send(MANAGER, "", &format!("DELETE {path}"), &Value::Null);
    }
    s.end_step("remove objects");
}

fn errors(s: &mut Session<'_>) {
    for path in ["/services", "/tasks", "/nodes", "/secrets", "/configs"] {
        s.send(WORKER, "worker", &format!("GET {path}"), &Value::Null);
        s.send(MANAGER, "missing", &format!("GET {path}/nope"), &Value::Null);
    }
    for host in [MANAGER, WORKER] {
        for request in ["GET /networks/nope", "GET /containers/nope/json", "DELETE /volumes/nope?force=1"] {
            s.send(host, "missing", request, &Value::Null);
        }
    }
    s.send(WORKER, "worker", "POST /services/create", &service("web", "worker", SLEEP));
    s.end_step("errors");
}

/// Creates networks, a secret and a config, and labels a node. Returns the IDs of the secret and the config.
fn objects(s: &mut Session<'_>) -> [Value; 2] {
    let ipam = json!({"Options": {"a": "b"}, "Config": [{"Subnet": "10.77.0.0/24"}]});
    let front = json!({"Name": "front", "Driver": "overlay", "Attachable": true, "Labels": {"team": "a"}, "IPAM": ipam});
    s.send(MANAGER, "front", "POST /networks/create", &front);
    s.send(MANAGER, "duplicate", "POST /networks/create", &front);
    s.send(
        MANAGER,
        "back",
        "POST /networks/create",
        &json!({"Name": "back", "Driver": "overlay", "Internal": true}),
    );
    s.send(
        MANAGER,
        "nodes",
        "POST /networks/create",
        &json!({"Name": "nodes", "Driver": "bridge", "Scope": "swarm"}),
    );
    let ids = [("secrets", "token"), ("configs", "settings")].map(|(kind, name)| {
        let spec = json!({"Name": name, "Data": "dmFsdWU=", "Labels": {"team": "a"}});
        let created = s.send(MANAGER, "", &format!("POST /{kind}/create"), &spec);
        s.send(MANAGER, "duplicate", &format!("POST /{kind}/create"), &spec);
        created["ID"].clone()
    });
    s.end_step("create objects");
    let worker = s.engines[WORKER].get("/info")["Swarm"]["NodeID"].as_str().unwrap().to_owned();
    for path in ["/secrets/token", "/configs/settings", &format!("/nodes/{worker}")] {
        update(s, path, "", |spec| spec["Labels"] = json!({"team": "b"}));
        let spec = s.engines[MANAGER].get(path)["Spec"].clone();
        s.send(MANAGER, "outdated", &format!("POST {path}/update?version=1"), &spec);
    }
    s.end_step("label objects");
    ids
}

/// Returns the spec of a service with one task on the node with this role.
fn service(name: &str, role: &str, script: &str) -> Value {
    json!({
        "Name": name,
        "TaskTemplate": {
            "ContainerSpec": {"Image": IMAGE, "Args": ["sh", "-c", script]},
            "RestartPolicy": {"Condition": "none"},
            "Placement": {"Constraints": [format!("node.role=={role}")]},
        },
        "Mode": {"Replicated": {"Replicas": 1}},
    })
}

fn create(s: &mut Session<'_>, spec: &Value) {
    let created = s.send(MANAGER, spec["Name"].as_str().unwrap(), "POST /services/create", spec);
    assert!(created["ID"].is_string(), "{created}");
}

/// Reads the spec of an object, and sends it back with a change.
fn update(s: &mut Session<'_>, path: &str, query: &str, change: impl FnOnce(&mut Value)) {
    let mut object = s.engines[MANAGER].get(path);
    change(&mut object["Spec"]);
    let request = format!("POST {path}/update?version={}{query}", object["Version"]["Index"]);
    s.send(MANAGER, "", &request, &object["Spec"]);
}

fn roll_back(s: &mut Session<'_>) {
    update(s, "/services/web", "&rollback=previous", |_| {});
}

fn until_update(s: &Session<'_>, state: &str) {
    let status = || s.engines[MANAGER].get("/services/web")["UpdateStatus"]["State"].clone();
    until(&format!("the update is {state}"), || status() == state);
}

fn remove_services(s: &mut Session<'_>, step: &str) {
    for service in s.engines[MANAGER].list("/services") {
        s.send(MANAGER, "", &format!("DELETE /services/{}", service["ID"].as_str().unwrap()), &Value::Null);
    }
    until("no container is left", || {
        s.engines.iter().all(|engine| engine.list("/containers/json?all=1").is_empty())
    });
    s.end_step(step);
}

/// A service of each mode, and on each kind of network.
fn modes(s: &mut Session<'_>, [secret, config]: &[Value; 2]) {
    let file = |name: &str| json!({"Name": name, "UID": "0", "GID": "0", "Mode": 0o444});
    let agent = json!({
        "Name": "agent", "Labels": {"team": "a"}, "Mode": {"Global": {}},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": IMAGE, "Labels": {"logs": "yes"}, "Init": false, "StopGracePeriod": 3 * SECOND,
                "Hostname": "{{.Service.Name}}-host", "Env": ["SERVICE={{.Service.Name}}", "ZONE=a b"],
                "Mounts": [
                    {"Type": "volume", "Source": "{{.Service.Name}}-data", "Target": "/data"},
                    {"Type": "bind", "Source": "/usr/share", "Target": "/share", "ReadOnly": true},
                ],
                "Secrets": [{"File": file("token"), "SecretID": secret, "SecretName": "token"}],
                "Configs": [{"File": file("/settings"), "ConfigID": config, "ConfigName": "settings"}],
            },
            "Resources": {"Limits": {"MemoryBytes": 64 << 20}},
            "Networks": [{"Target": "front", "Aliases": ["probe"]}],
            "LogDriver": {"Name": "json-file", "Options": {"env": "ZONE", "labels": "logs"}},
        },
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]},
    });
    create(s, &agent);
    // As Terraform's provider sends it.
    let mut plain = service("plain", "worker", SLEEP);
    plain["Mode"] = json!({});
    plain["TaskTemplate"]["ContainerSpec"]["Isolation"] = "default".into();
    create(s, &plain);
    s.send(MANAGER, "duplicate", "POST /services/create", &plain);
    let mut direct = service("direct", "manager", "");
    direct["TaskTemplate"]["ContainerSpec"] = json!({"Image": IMAGE});
    direct["EndpointSpec"] =
        json!({"Ports": [{"TargetPort": 80, "PublishedPort": 8081, "PublishMode": "host"}]});
    create(s, &direct);
    for (name, network) in [("db", "back"), ("monitor", "host"), ("cache", "nodes")] {
        let mut spec = service(name, "worker", SLEEP);
        spec["TaskTemplate"]["Networks"] = json!([{"Target": network}]);
        spec["EndpointSpec"] = json!({"Mode": "dnsrr"});
        create(s, &spec);
    }
    let names =
        ["agent", "agent", "plain", "direct", "db", "monitor", "cache"].map(|name| format!("{name} running"));
    s.until_tasks(&names.each_ref().map(String::as_str));
    for request in
        ["GET /services/plain?insertDefaults=true", "DELETE /secrets/token", "DELETE /networks/front"]
    {
        s.send(MANAGER, "in use", request, &Value::Null);
    }
    s.end_step("create services");
    remove_services(s, "remove services");
}

/// A service with the empty objects that Docker's CLI sends, and one with many settings.
fn settings(s: &mut Session<'_>) {
    let mut empty = service("empty", "worker", SLEEP);
    let template = &mut empty["TaskTemplate"];
    template["Resources"] = json!({"Limits": {}, "Reservations": {}});
    template["ContainerSpec"]["DNSConfig"] = json!({});
    template["ContainerSpec"]["Mounts"] = json!([{"Type": "volume", "Source": "plain", "Target": "/plain"}]);
    empty["EndpointSpec"] = json!({"Mode": "vip"});
    create(s, &empty);
    let container = json!({
        "Image": IMAGE, "Command": ["sh", "-c"], "Args": [SLEEP], "Dir": "/www", "User": "1000:1000", "Groups": ["1001"],
        "StopSignal": "SIGTERM", "StopGracePeriod": 2 * SECOND, "ReadOnly": true, "Init": true, "Hosts": ["192.0.2.7 db"],
        "DNSConfig": {"Search": ["example.test"]}, "CapabilityDrop": ["CAP_CHOWN"], "Sysctls": {"net.core.somaxconn": "512"},
        "Ulimits": [{"Name": "nofile", "Soft": 512, "Hard": 1024}],
        "Mounts": [
            {"Type": "volume", "Source": "labelled", "Target": "/a", "VolumeOptions": {"NoCopy": true, "Labels": {"team": "a"}}},
            {"Type": "bind", "Source": "/usr/share", "Target": "/b", "BindOptions": {"Propagation": "rprivate"}},
            {"Type": "tmpfs", "Target": "/c", "TmpfsOptions": {"SizeBytes": 1 << 20}},
            {"Type": "tmpfs", "Target": "/d"},
        ],
    });
    let policy = json!({"Parallelism": 2, "Delay": SECOND, "FailureAction": "continue", "MaxFailureRatio": 0.5, "Order": "start-first"});
    let full = json!({
        "Name": "full", "UpdateConfig": policy, "RollbackConfig": policy,
        "TaskTemplate": {
            "ContainerSpec": container,
            "Resources": {"Limits": {"NanoCPUs": SECOND / 2, "Pids": 100}, "Reservations": {"MemoryBytes": 8 << 20}},
            "RestartPolicy": {"Condition": "on-failure", "Delay": SECOND, "MaxAttempts": 3, "Window": 9 * SECOND},
            "Placement": {
                "Constraints": ["node.role == worker"], "MaxReplicas": 2,
                "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.team"}}],
            },
        },
    });
    create(s, &full);
    s.until_tasks(&["empty running", "full running"]);
    s.end_step("create services with settings");
    for path in ["/services/empty", "/services/full"] {
        update(s, path, "", |_| {});
    }
    s.end_step("send the settings back");
    remove_services(s, "remove services with settings");
}

fn jobs(s: &mut Session<'_>) {
    for (name, mode) in [("once", json!({"ReplicatedJob": {}})), ("each", json!({"GlobalJob": {}}))] {
        let mut spec = service(name, "worker", "true");
        spec["Mode"] = mode;
        create(s, &spec);
    }
    s.until_tasks(&["once complete", "each complete"]);
    s.end_step("run jobs");
    remove_services(s, "remove jobs");
}

fn web(failure_action: &str, monitor: u64) -> Value {
    let mut spec = service("web", "worker", SLEEP);
    spec["UpdateConfig"] = json!({"Parallelism": 1, "FailureAction": failure_action, "Monitor": monitor});
    spec["RollbackConfig"] = json!({"Parallelism": 1, "Monitor": SECOND / 10});
    spec
}

fn updates(s: &mut Session<'_>) {
    let path = "/services/web";
    create(s, &web("pause", SECOND / 10));
    s.until_tasks(&["web running"]);
    roll_back(s);
    s.end_step("create");
    update(s, path, "", |_| {});
    s.end_step("unchanged update");
    roll_back(s);
    s.end_step("rollback of an unchanged update");
    update(s, path, "", |spec| spec["Mode"]["Replicated"]["Replicas"] = 2.into());
    s.until_tasks(&["web running", "web running"]);
    s.end_step("scale");
    roll_back(s);
    s.until_tasks(&["web running"]);
    s.end_step("rollback of a scale");
    remove_services(s, "remove a scaled service");
    let release = |spec: &mut Value| spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["V=2"]);
    create(s, &web("pause", SECOND / 10));
    s.until_tasks(&["web running"]);
    update(s, path, "", release);
    until_update(s, "completed");
    s.end_step("release");
    roll_back(s);
    until_update(s, "rollback_completed");
    s.end_step("rollback of a release");
    update(s, path, "", release);
    until_update(s, "completed");
    s.end_step("second release");
    update(s, path, "", |_| {});
    s.end_step("unchanged update after a release");
    roll_back(s);
    s.end_step("rollback of an unchanged update after a release");
    remove_services(s, "remove a released service");
}

fn failed_releases(s: &mut Session<'_>) {
    let fail = |spec: &mut Value| spec["TaskTemplate"]["ContainerSpec"]["Args"][2] = "sleep 1; exit 3".into();
    create(s, &web("pause", 60 * SECOND));
    s.until_tasks(&["web running"]);
    update(s, "/services/web", "", fail);
    until_update(s, "paused");
    s.end_step("failed release");
    roll_back(s);
    until_update(s, "rollback_completed");
    s.end_step("rollback of a failed release");
    update(s, "/services/web", "", |spec| {
        fail(spec);
        spec["UpdateConfig"]["FailureAction"] = "rollback".into();
    });
    s.until_tasks(&["web shutdown", "web failed", "web shutdown", "web failed", "web running"]);
    until_update(s, "rollback_completed");
    s.end_step("automatic rollback");
    remove_services(s, "remove a failed service");
}

/// The life of a container with a health check.
fn health(s: &mut Session<'_>) {
    let mut spec = service("slow", "worker", SLEEP);
    spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"] =
        json!({"Test": ["CMD", "test", "-e", "/ready"], "Interval": SECOND / 2, "Retries": 1000});
    spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["ZONE=a b"]);
    spec["TaskTemplate"]["LogDriver"] = json!({"Name": "json-file", "Options": {"env": "ZONE"}});
    create(s, &spec);
    s.until_tasks(&["slow starting"]);
    until("the container is listed", || !s.engines[WORKER].list("/containers/json").is_empty());
    let path =
        format!("/containers/{}", s.engines[WORKER].list("/containers/json")[0]["Id"].as_str().unwrap());
    until("a check has failed", || {
        s.engines[WORKER].get(&format!("{path}/json"))["State"]["Health"]["FailingStreak"] != 0
    });
    // Go's zero time, which Dozzle sends.
    s.send(
        WORKER,
        "",
        &format!("GET {path}/logs?stdout=1&details=1&since=-62135596800.000000000"),
        &Value::Null,
    );
    s.end_step("starting");
    let (status, exec) =
        s.engines[WORKER].call(&format!("POST {path}/exec"), &json!({"Cmd": ["touch", "/ready"]}));
    assert_eq!(status, 201, "{exec}");
    s.engines[WORKER]
        .call(&format!("POST /exec/{}/start", exec["Id"].as_str().unwrap()), &json!({"Detach": true}));
    s.until_tasks(&["slow running"]);
    s.send(WORKER, "", &format!("POST {path}/kill?signal=HUP"), &Value::Null);
    s.send(WORKER, "running", &format!("DELETE {path}"), &Value::Null);
    s.end_step("healthy");
    s.send(WORKER, "", &format!("POST {path}/kill"), &Value::Null);
    s.until_tasks(&["slow failed"]);
    s.send(WORKER, "exited", &format!("POST {path}/kill"), &Value::Null);
    s.end_step("exited");
    s.send(WORKER, "exited", &format!("DELETE {path}"), &Value::Null);
    s.end_step("remove the container");
    remove_services(s, "remove its service");
}
