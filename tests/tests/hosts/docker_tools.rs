//! What a manager's socket adds to Docker's API: the containers of other nodes, and the label that hides them.

use serde_json::Value;
use swarm_tests::hosts::{Hosts, until};

const CREATE: &str = "service create -q --no-resolve-image --update-monitor 100ms --stop-grace-period 100ms";

#[test]
fn a_manager_shows_other_nodes_unless_its_client_has_the_node_scope() {
    let hosts = Hosts::patient(1, 1);
    let web =
        "--name web --constraint node.role==worker --restart-condition none --container-label team=shop";
    hosts.ok(
        "m1",
        &format!(
            "{CREATE} {web} demo:1 sh -c 'trap \"echo reloaded\" HUP; while :; do sleep 1d & wait; done'"
        ),
    );
    let id = hosts.until_running("m1", "web", 1).remove(0).id;
    scopes(&hosts, &id);
    of_another_node(&hosts, &id);
    connected_later(&hosts);
    hosts.end();
}

/// Runs curl on the manager, in the container of a service if one is named.
fn curl(h: &Hosts, service: Option<&str>, request: &str) -> String {
    let curl = format!("curl -sg --unix-socket {} {request}", h.cluster.docker_socket("m1").display());
    let ended = match service {
        Some(service) => h.ctl("m1", &format!("exec {service} -- busybox chroot /host /usr/bin/{curl}")),
        None => h.sh("m1", &curl),
    };
    assert_eq!(ended.code, 0, "{curl}\n{ended}");
    ended.out
}

/// Returns all past events of a container.
fn events(h: &Hosts, service: Option<&str>, id: &str) -> Vec<Value> {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    let text = curl(h, service, &format!("'http://docker/events?since=0&until={now:.3}'"));
    let all = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    all.filter(|event| event["Actor"]["ID"] == id).collect()
}

fn scopes(h: &Hosts, remote: &str) {
    let mounts =
        "--mount type=bind,src=/var/run/docker.sock,dst=/docker.sock --mount type=bind,src=/,dst=/host,ro";
    let global = format!("--mode global --constraint node.role==manager {mounts} demo:1 sleep 1d");
    let hint = "swarmd.docker-api.scope=node";
    for (name, label, is_scoped) in [("all", "a=b", false), ("own", hint, true)] {
        let created = h.ctl("m1", &format!("{CREATE} --name {name} --container-label {label} {global}"));
        assert_eq!((created.code, created.err.contains(hint)), (0, !is_scoped), "{created}");
        let own = h.until_running("m1", name, 1).remove(0).id;
        let listed = curl(h, Some(name), "http://docker/containers/json");
        assert_eq!((listed.contains(&own), listed.contains(remote)), (true, !is_scoped), "{listed}");
        assert_eq!(events(h, Some(name), remote).is_empty(), is_scoped);
        let starts = events(h, Some(name), &own).into_iter().filter(|event| event["Action"] == "start");
        assert_eq!(starts.map(|event| event["scope"].clone()).collect::<Vec<_>>(), ["local"]);
    }
    h.ok("m1", "service rm all own");
}

fn of_another_node(h: &Hosts, id: &str) {
    let start = events(h, None, id).into_iter().find(|event| event["Action"] == "start").unwrap();
    let attributes = &start["Actor"]["Attributes"];
    assert_eq!((&attributes["team"], &attributes["name"]), (&"shop".into(), &format!("web.1.{id}").into()));
    h.ok("m1", &format!("docker kill -s HUP {id}"));
    h.until_log("m1", "web", "reloaded");
    h.refused("m1", &format!("docker kill {id}"), "is on another node");
    h.refused("m1", &format!("docker rm -f {id}"), "belongs to service web");
    h.ok("w1", &format!("docker kill {id}"));
    h.until_task("m1", "web", "Failed", "137");
    let is_listed = |host| h.ok(host, "docker ps -aq --no-trunc").contains(id);
    assert!(is_listed("m1") && is_listed("w1"));
    h.ok("m1", &format!("docker rm {id}"));
    assert!(!is_listed("m1") && !is_listed("w1"));
    h.until_log("m1", "web", "reloaded");
    until("the signal is audited", || h.ok("m1", "events --audit").contains("signal"));
}

/// A container of `run` finds the services of a network to which it is connected by name while it runs.
fn connected_later(h: &Hosts) {
    h.ok("m1", "network create --attachable tools");
    h.ok("m1", &format!("{CREATE} --name site --network tools demo:1"));
    h.ok("m1", "run -d --name debug --stop-timeout 0 demo:1 sleep 1d");
    let resolvers = || h.ok("m1", "exec debug -- cat /etc/resolv.conf");
    let before = resolvers();
    h.ok("m1", "network connect tools debug");
    until("the container reaches the service", || {
        h.ctl("m1", "exec debug -- busybox timeout 3 wget -qO- http://site/").code == 0
    });
    h.refused("m1", "network connect tools debug", "is already attached to network");
    h.ok("m1", "network disconnect tools debug");
    assert_eq!(resolvers(), before);
    h.ok("m1", "create --name later --network tools demo:1");
    h.ok("m1", "network connect --alias second tools later");
    assert!(h.ok("m1", "docker inspect later").contains("\"second\""));
    h.ok("m1", "rm -f debug later");
}
