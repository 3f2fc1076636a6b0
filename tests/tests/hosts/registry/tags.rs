//! The image that a service runs when a client of Docker's API sends a tag.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};
use swarm_tests::hosts::{Hosts, WanRegistry, until};

use super::{APP, change_password, ok};

const TAG: &str = "127.0.0.1:5000/team/app:latest";
const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";

/// For each request to a service that runs v2: the release that it runs afterwards, and a part of the warning. The registry
/// has v2, has v3, or is unreachable.
const TABLE: [(&str, [(&str, &str); 3]); 6] = [
    ("tag", [("v2", ""), ("v3", ""), ("v2", "may be outdated")]),
    ("forced", [("v2", ""), ("v3", ""), ("v2", "may be outdated")]),
    ("digest", [("v2", ""), ("v2", ""), ("v2", "")]),
    ("unchanged", [("v2", ""), ("v2", "update --force"), ("v2", "")]),
    ("labelled", [("v2", ""), ("v2", ""), ("v2", "")]),
    ("rollback", [("v2", ""), ("v2", ""), ("v2", "")]),
];

fn call(h: &Hosts, request: &str, body: &str) -> Value {
    let mut stream = UnixStream::connect(h.cluster.socket("m1")).unwrap();
    let head = format!("{request} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n");
    write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    assert!(response.starts_with("HTTP/1.1 20"), "{request}: {response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn inspect(h: &Hosts, name: &str) -> Value {
    call(h, &format!("GET /services/{name}"), "")
}

fn create(h: &Hosts, name: &str, image: &str) {
    let spec = json!({
        "Name": name, "Mode": {"Global": {}}, "UpdateConfig": {"Monitor": 1_000_000},
        "TaskTemplate": {
            "ContainerSpec": {"Image": image, "Args": ["sleep", "1000"], "StopGracePeriod": 1_000_000},
            "Networks": [{"Target": "host"}], "Placement": {"Constraints": ["node.labels.open!=no"]},
        },
    });
    assert_eq!(call(h, "POST /services/create", &spec.to_string())["Warnings"], json!([]), "{name}");
}

/// Sends the spec back with a change, and returns the warnings.
fn update(h: &Hosts, name: &str, query: &str, change: impl FnOnce(&mut Value)) -> String {
    let mut service = inspect(h, name);
    change(&mut service["Spec"]);
    let request = format!("POST /services/{name}/update?version={}{query}", service["Version"]["Index"]);
    let response = call(h, &request, &service["Spec"].to_string());
    response["Warnings"].as_array().unwrap().iter().map(|one| one.as_str().unwrap()).collect()
}

fn force(spec: &mut Value) {
    let count = &mut spec["TaskTemplate"]["ForceUpdate"];
    *count = (count.as_u64().unwrap_or(0) + 1).into();
}

fn image(name: &str) -> impl FnOnce(&mut Value) {
    move |spec| *spec.pointer_mut(IMAGE).unwrap() = name.into()
}

/// Waits for the end of an update and for `count` tasks, and returns the release on each node.
fn releases(h: &Hosts, name: &str, count: usize) -> BTreeMap<String, String> {
    until("the update has ended", || {
        inspect(h, name)["UpdateStatus"]["State"].as_str().is_none_or(|state| state.ends_with("completed"))
    });
    let tasks = h.until_running("m1", name, count).into_iter();
    tasks.map(|task| (task.node, h.ok("m1", &format!("exec {} sh -c 'echo -n $RELEASE'", task.id)))).collect()
}

fn build(h: &Hosts, tag: &str, release: &str) {
    std::fs::create_dir_all(h.scratch().join("app")).unwrap();
    std::fs::write(h.scratch().join("app/Dockerfile"), format!("FROM demo:1\nENV RELEASE={release}\n"))
        .unwrap();
    ok(h, &format!("build -q -t {tag} app"));
}

fn move_tag(registry: &WanRegistry, release: &str) {
    let mut state = registry.state();
    let manifest = state.manifests[release].clone();
    state.manifests.insert("latest".into(), manifest);
    state.is_down = false;
}

fn pinned(registry: &WanRegistry, release: &str) -> String {
    let all = &registry.state().manifests;
    let digest = all.keys().find(|name| name.starts_with("sha256:") && all[*name] == all[release]);
    format!("{TAG}@{}", digest.unwrap())
}

/// Starts a private registry with three releases. The cluster has its login, and no request of these tests sends it.
fn registry(h: &Hosts, workers: &[&str]) -> WanRegistry {
    let registry = WanRegistry::start(&h.inside("m1"));
    workers.iter().for_each(|worker| registry.listen(&h.inside(worker)));
    change_password(h, &registry, "secret");
    for release in ["v1", "v2", "v3"] {
        build(h, &format!("{APP}:{release}"), release);
        ok(h, &format!("image push {APP}:{release}"));
        ok(h, &format!("image rm --node m1 {APP}:{release}"));
    }
    ok(h, &format!("service create -d --with-registry-auth --replicas 0 --name login {APP}:v1"));
    registry
}

/// m1 runs the services. After the requests they also start on w1, whose tag is v1 as on m1, and on w2, which has no image.
#[test]
fn each_request_with_each_registry_on_each_node() {
    let hosts = Hosts::up(1, 2);
    let (h, workers) = (&hosts, ["w1", "w2"]);
    let registry = registry(h, &workers);
    let (v1, v2) = (pinned(&registry, "v1"), pinned(&registry, "v2"));
    let open =
        |value| workers.map(|node| h.ok("m1", &format!("node update --label-add open={value} {node}")));
    for (column, state) in ["current", "moved", "unreachable"].into_iter().enumerate() {
        open("no");
        h.ok("m1", "image prune -a -f");
        move_tag(&registry, "v1");
        ok(h, &format!("image pull --node m1 --node w1 {TAG}"));
        move_tag(&registry, "v2");
        for (name, _) in TABLE {
            create(h, name, if name == "tag" { &v2 } else { TAG });
        }
        let before = TABLE.map(|(name, _)| h.until_running("m1", name, 1).remove(0).id);
        update(h, "rollback", "", image(&v1));
        until("v1 runs", || releases(h, "rollback", 1)["m1"] == "v1");
        move_tag(&registry, if state == "current" { "v2" } else { "v3" });
        registry.state().is_down = state == "unreachable";
        for (name, row) in TABLE {
            let warnings = match name {
                "tag" => update(h, name, "", image(TAG)),
                "forced" => update(h, name, "", force),
                "digest" => update(h, name, "", image(&v2)),
                "unchanged" => update(h, name, "", |_| {}),
                "labelled" => update(h, name, "", |spec| spec["Labels"] = json!({"a": "b"})),
                _ => update(h, name, "&rollback=previous", |_| {}),
            };
            let part = row[column].1;
            assert!(
                warnings.contains(part) && warnings.is_empty() == part.is_empty(),
                "{name}, {state}: {warnings}"
            );
            let sent = if name == "digest" { &v2 } else { TAG };
            assert_eq!(inspect(h, name)["Spec"].pointer(IMAGE).unwrap(), sent, "{name}, {state}");
        }
        open("yes");
        for ((name, row), before) in TABLE.into_iter().zip(before) {
            let (found, release) = (releases(h, name, 3), row[column].0);
            assert!(found.values().all(|one| one == release), "{name}, {state}: {found:?}");
            let is_kept = h.running("m1", name).iter().any(|task| task.id == before);
            assert_eq!(
                is_kept,
                release == "v2" && !["forced", "rollback"].contains(&name),
                "{name}, {state}"
            );
            h.ok("m1", &format!("service rm {name}"));
        }
        h.until_no_containers();
    }
    hosts.end();
}

#[test]
fn tags_that_need_no_registry() {
    let hosts = Hosts::up(1, 1);
    let h = &hosts;
    let registry = registry(h, &["w1"]);
    let runs =
        |name, release| assert_eq!(Vec::from_iter(releases(h, name, 2).values()), [release; 2], "{name}");
    create(h, "web", &pinned(&registry, "v1"));
    runs("web", "v1");
    h.ok("m1", &format!("service update -q --image {} web", pinned(&registry, "v2")));
    registry.state().is_down = true;
    h.ok("m1", &format!("service update -q --no-resolve-image --image {TAG} web"));
    runs("web", "v2");
    create(h, "older", &pinned(&registry, "v1"));
    runs("older", "v1");
    h.ok("m1", "service restart -q web");
    runs("web", "v2");

    let own = format!("{APP}:own");
    build(h, &own, "first");
    create(h, "built", &own);
    runs("built", "first");
    build(h, &own, "second");
    assert_eq!(update(h, "built", "", force), "");
    h.ok("m1", "service update -q built");
    runs("built", "second");

    // This archive has the digest of an image from the registry.
    ok(h, &format!("image save -o app.tar {TAG}"));
    ok(h, "image load -i app.tar");
    create(h, "loaded", TAG);
    runs("loaded", "v2");

    h.ok("m1", "node update --label-add open=no m1");
    ok(h, "image build -q --node w1 -t local:1 app");
    create(h, "worker", "local:1");
    assert_eq!(releases(h, "worker", 1)["w1"], "second");
    hosts.end();
}

/// Each client deploys the tag: first to a new service, and then again after each change of the registry.
#[test]
fn all_clients_pin_a_tag_alike() {
    let hosts = Hosts::up(1, 0);
    let h = &hosts;
    let registry = registry(h, &[]);
    let file = format!("services: {{web: {{image: '{TAG}', deploy: {{replicas: 0}}}}}}");
    std::fs::write(h.scratch().join("stack.yaml"), file).unwrap();
    move_tag(&registry, "v1");
    ok(h, &format!("service create -d --replicas 0 --name own {TAG}"));
    let spec = json!({"Name": "api", "Mode": {"Replicated": {"Replicas": 0}}, "TaskTemplate": {"ContainerSpec": {"Image": TAG}}});
    call(h, "POST /services/create", &spec.to_string());
    for (state, release, warning, has_downloads) in [
        ("unchanged", "v1", "", false),
        ("moved", "v2", "", true),
        ("unchanged", "v2", "", false),
        ("unreachable", "v2", "may be outdated", false),
    ] {
        move_tag(&registry, release);
        registry.state().is_down = state == "unreachable";
        registry.state().manifest_downloads = 0;
        for name in ["own", "app_web", "api"] {
            let printed = match name {
                "own" => ok(h, &format!("service update -d --image {TAG} own")).err,
                "app_web" => ok(h, "stack deploy -d -c stack.yaml app").err,
                // Intended difference: a Docker client sends its tag with each update, so only a release resolves it.
                _ => update(h, name, "", force),
            };
            assert_eq!(
                printed.contains("may be outdated"),
                !warning.is_empty(),
                "{name}, {state}: {printed}"
            );
            let shown: Value = serde_json::from_str(&h.ok("m1", &format!("service inspect {name}"))).unwrap();
            let task = &shown[0]["Spec"]["TaskTemplate"];
            // `inspect` shows the tag that a Docker client has sent.
            let images = h.ok("m1", &format!("service history {name} --format '{{{{.Image}}}}'"));
            assert_eq!(images.lines().last(), Some(pinned(&registry, release).as_str()), "{name}, {state}");
            // Intended difference: a Docker client chooses the platforms itself.
            assert_eq!(task["Placement"]["Platforms"][0].is_object(), name != "api", "{name}, {state}");
        }
        assert_eq!(registry.state().manifest_downloads, usize::from(has_downloads), "{state}");
    }
    hosts.end();
}
