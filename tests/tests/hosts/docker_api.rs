//! Docker's command line with our daemons.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use swarm_tests::hosts::{Hosts, until};

/// Typical commands from the creation of a cluster to its end.
#[test]
fn dockers_client_drives_a_cluster() {
    let hosts = Hosts::bare(1, 1);
    found_and_join(&hosts);
    hosts.load();
    objects(&hosts);
    services(&hosts);
    containers(&hosts);
    standalone(&hosts);
    of_one_node(&hosts);
    volumes(&hosts);
    stacks(&hosts);
    remote_client(&hosts);
    leave(&hosts);
    hosts.end();
}

/// Runs a command that must succeed; returns its output.
fn ok(h: &Hosts, host: &str, line: &str) -> String {
    let said = h.docker(host, line);
    assert_eq!(said.code, 0, "{host}$ docker {line}\n{said}");
    said.out.trim().to_owned()
}

fn refused(h: &Hosts, host: &str, line: &str, why: &str) {
    let said = h.docker(host, line);
    assert!(
        said.code != 0 && said.err.contains(why),
        "{host}$ docker {line}\nnot refused with `{why}`:\n{said}"
    );
}

fn found_and_join(h: &Hosts) {
    assert_eq!(ok(h, "m1", "info --format '{{.Swarm.LocalNodeState}}'"), "inactive");
    refused(h, "m1", "node ls", "This node is not a swarm manager");
    let address = h.address("m1");
    let said = ok(h, "m1", &format!("swarm init --advertise-addr {}", address.trim_end_matches(":2377")));
    assert!(
        said.contains("Swarm initialized") && said.contains("docker swarm join --token SWMTKN-1-"),
        "{said}"
    );
    refused(h, "m1", "swarm init", "already part of a swarm");
    let token = ok(h, "m1", "swarm join-token -q worker");
    assert!(
        ok(h, "w1", &format!("swarm join --token {token} {address}")).contains("joined a swarm as a worker")
    );
    refused(h, "w1", "service ls", "Worker nodes can't be used");
    until("both nodes are ready", || ok(h, "m1", "node ls --format '{{.Status}}'") == "Ready\nReady");
    ok(h, "m1", "node update --label-add disk=ssd w1");
    assert_eq!(ok(h, "m1", "node inspect --format '{{.Spec.Labels.disk}} {{.Spec.Role}}' w1"), "ssd worker");
}

fn objects(h: &Hosts) {
    assert_eq!(ok(h, "m1", "network create -d overlay --attachable front").len(), 25);
    let row = "network ls --filter name=front --format '{{.Name}} {{.Driver}} {{.Scope}}'";
    assert_eq!(ok(h, "m1", row), "front overlay swarm");
    std::fs::write(h.scratch().join("secret"), "s3cret").unwrap();
    ok(h, "m1", "secret create db secret");
    ok(h, "m1", "config create conf secret");
    refused(h, "m1", "config create conf secret", "already exists");
    assert_eq!(ok(h, "m1", "secret ls --format '{{.Name}}'"), "db");
}

fn services(h: &Hosts) {
    let run = "sh -c 'cat /run/secrets/db; echo; exec sleep 1d'";
    let create = "service create --name web --replicas 2 --network front --secret db --env A=1 --no-resolve-image --stop-grace-period 100ms";
    let said = ok(h, "m1", &format!("{create} --update-monitor 100ms demo:1 {run}"));
    assert!(said.contains("converged"), "{said}");
    assert_eq!(ok(h, "m1", "service ls --format '{{.Name}} {{.Replicas}}'"), "web 2/2");
    until("logs of both tasks", || ok(h, "m1", "service logs --raw web").matches("s3cret").count() == 2);
    assert!(ok(h, "m1", "service logs web").contains("web.1."), "lines name their task");
    refused(h, "m1", "secret rm db", "in use");
    ok(h, "m1", "service scale web=3");
    let before = ok(h, "m1", "service ps -q --filter desired-state=running web");
    assert_eq!(before.lines().count(), 3);
    ok(h, "m1", "service update --label-add team=a web");
    assert_eq!(
        ok(h, "m1", "service ps -q --filter desired-state=running web"),
        before,
        "no task was replaced"
    );
    ok(h, "m1", "service update --env-add B=2 --update-parallelism 0 web");
    let env = "service inspect --format '{{json .Spec.TaskTemplate.ContainerSpec.Env}}' web";
    // Docker's client edits them in a map, so their order is random.
    let all: std::collections::BTreeSet<String> = serde_json::from_str(&ok(h, "m1", env)).unwrap();
    assert_eq!(all.into_iter().collect::<Vec<_>>(), ["A=1", "B=2"]);
    ok(h, "m1", "service rollback web");
    assert_eq!(ok(h, "m1", env), r#"["A=1"]"#);
    // The client waits for all tasks, but the update has replaced only one.
    let fails = "--args 'sh -c \"exit 4\"' --update-failure-action rollback --update-monitor 1s --restart-max-attempts 1";
    assert!(ok(h, "m1", &format!("service update {fails} web")).contains("converged"));
    assert_eq!(ok(h, "m1", "service inspect --format '{{.UpdateStatus.State}}' web"), "rollback_completed");
}

/// A manager answers for the containers of tasks on every node.
fn containers(h: &Hosts) {
    let all = ok(h, "m1", "ps -q --filter label=com.docker.swarm.service.name=web");
    assert_eq!(all.lines().count(), 3);
    for id in all.lines() {
        assert_eq!(ok(h, "m1", &format!("exec {id} cat /run/secrets/db")), "s3cret");
        assert_eq!(ok(h, "m1", &format!("inspect --format '{{{{.State.Running}}}}' {id}")), "true");
    }
    let first = all.lines().next().unwrap();
    assert_eq!(h.docker("m1", &format!("exec {first} sh -c 'exit 7'")).code, 7);
    assert_eq!(ok(h, "m1", &format!("exec -t {first} echo hi")).trim_end(), "hi", "a terminal without input");
    assert_eq!(ok(h, "m1", "service rm web"), "web");
}

/// `docker run`: containers of one node, which reach each other over the networks of the cluster.
fn standalone(h: &Hosts) {
    assert_eq!(ok(h, "m1", "run --rm demo:1 echo hi"), "hi");
    assert_eq!(h.docker("m1", "run --rm demo:1 sh -c 'exit 7'").code, 7);
    let socket = "/var/run/docker.sock";
    ok(h, "m1", &format!("run --rm -v {socket}:{socket} demo:1 test -S {socket}"));
    ok(h, "m1", "run -d --name tool --network front --network-alias db --restart always demo:1 sleep 1d");
    refused(h, "m1", "run -d --name tool demo:1 sleep 1d", "already in use");
    let found = ok(h, "w1", "run --rm --network front demo:1 nslookup db");
    let addr = ok(h, "m1", "inspect -f '{{.NetworkSettings.Networks.front.IPAddress}}' tool");
    assert!(!addr.is_empty() && found.contains(&addr), "{addr}: {found}");
    refused(h, "m1", "rm tool", "stop the container");
    late_reader(h);
    changed(h);
    neighbours(h);
    isolated(h);
    ok(h, "m1", "stop -t 0 tool");
    refused(h, "m1", "run --rm --network container:tool demo:1 true", "non running container");
    assert_eq!(ok(h, "m1", "ps -a --filter name=tool --format '{{.State}}'"), "exited");
    ok(h, "m1", "rm tool");
}

/// Docker's SDK for Python loses output that it gets in one read with the headers, however late it reads them.
fn late_reader(h: &Hosts) {
    let post = |path: &str, connection: &str, body: &str| {
        let mut stream = UnixStream::connect(h.cluster.socket("m1")).unwrap();
        let head = format!("POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: {connection}\r\n");
        write!(stream, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        stream
    };
    let command = r#"{"Cmd": ["sh", "-c", "echo hello; echo > /dev/shm/printed"]}"#;
    let created = std::io::read_to_string(post("/containers/tool/exec", "close", command)).unwrap();
    let id = created.rsplit('"').nth(1).unwrap();
    let mut stream = post(&format!("/exec/{id}/start"), "Upgrade\r\nUpgrade: tcp", "{}");
    until("the program has printed", || h.docker("m1", "exec tool test -e /dev/shm/printed").code == 0);
    let mut first = [0; 4096];
    let length = stream.read(&mut first).unwrap();
    assert!(first[..length].ends_with(b"\r\n\r\n"), "{}", String::from_utf8_lossy(&first[..length]));
    let output = std::io::read_to_string(stream).unwrap();
    assert!(output.ends_with("hello\n"), "{output:?}");
}

/// Networks and volumes that one node has alone, on a manager and on a worker.
fn of_one_node(h: &Hosts) {
    for host in ["m1", "w1"] {
        assert_eq!(ok(h, host, "network create own").len(), 64);
        refused(h, host, "network create own", "network with name own already exists");
        let row = "network ls --filter name=own --format '{{.Driver}} {{.Scope}}'";
        assert_eq!(ok(h, host, row), "bridge local");
        ok(h, host, "run -d --name server --network own demo:1 sleep 1d");
        let addr = ok(h, host, "inspect -f '{{.NetworkSettings.Networks.own.IPAddress}}' server");
        let found = ok(h, host, "run --rm --network own demo:1 nslookup server");
        assert!(!addr.is_empty() && found.contains(&addr), "{addr}: {found}");
        let on = ok(h, host, "network inspect -f '{{range $id, $_ := .Containers}}{{$id}}{{end}}' own");
        assert_eq!(on, ok(h, host, "ps -q --no-trunc --filter name=server"));
        ok(h, host, "network connect bridge server");
        ok(h, host, "network disconnect bridge server");
        refused(h, host, "network rm own", "has active endpoints");
        let device =
            "run --rm --network own --mac-address 02:42:ac:11:00:99 demo:1 busybox ip link show eth0";
        assert!(ok(h, host, device).contains("02:42:ac:11:00:99"));
        ok(h, host, "volume create kept");
        ok(h, host, "run --rm -v kept:/d demo:1 touch /d/x");
        assert_eq!(ok(h, host, "run --rm -v kept:/d demo:1 ls /d"), "x");
        ok(h, host, "create --name user -v kept:/d demo:1");
        refused(h, host, "volume rm kept", "remove kept: volume is in use");
        ok(h, host, "rm user");
        ok(h, host, "volume rm kept");
        refused(h, host, "volume inspect kept", "such volume");
    }
    refused(h, "m1", "service create --network own demo:1", "only this node has it");
    for host in ["m1", "w1"] {
        ok(h, host, "rm -f server");
        ok(h, host, "network rm own");
    }
}

/// `docker run` uses the volumes of the cluster, and removed volumes are gone.
fn volumes(h: &Hosts) {
    ok(h, "m1", "volume create -o type=tmpfs -o device=tmpfs -o o=size=3m --label a=b fast");
    let mounts = ok(h, "m1", "run --rm -v fast:/t demo:1 busybox grep ' /t ' /proc/mounts");
    assert!(mounts.starts_with("tmpfs") && mounts.contains("size=3072k"), "{mounts}");
    ok(h, "m1", "volume create -o type=none -o o=bind -o device=/nowhere wrong");
    refused(h, "m1", "run --rm -v wrong:/t demo:1 true", "mount volume wrong (/nowhere)");
    ok(h, "m1", "volume rm wrong");
    ok(h, "m1", "volume create wrong");
    ok(h, "m1", "run --name user -v wrong:/t demo:1 touch /t/old");
    refused(h, "m1", "volume rm wrong", "in use by container");
    ok(h, "m1", "rm user");
    let place = ok(h, "m1", "volume inspect -f '{{.Mountpoint}}' wrong");
    assert!(std::path::Path::new(&place).join("old").exists(), "{place}");
    ok(h, "m1", "volume rm wrong");
    assert_eq!(ok(h, "m1", "run --rm -v wrong:/t demo:1 ls /t"), "", "gone is gone");
    let nameless = ok(h, "m1", "volume create");
    let pruned = ok(h, "m1", "volume prune -f");
    assert!(pruned.contains(&nameless) && !pruned.contains("wrong"), "{pruned}");
    let pruned = ok(h, "m1", "volume prune -af");
    assert!(pruned.contains("wrong") && pruned.contains("fast"), "{pruned}");
    assert_eq!(ok(h, "m1", "volume ls -q"), "");
}

/// Containers that share the network of `tool`, or volumes that outlive their first user.
fn neighbours(h: &Hosts) {
    let name = ok(h, "m1", "exec tool hostname");
    assert_eq!(ok(h, "m1", "run --rm --network container:tool demo:1 hostname"), name);
    let addrs = "busybox ip -o addr";
    let own = ok(h, "m1", &format!("exec tool {addrs}"));
    assert_eq!(ok(h, "m1", &format!("run --rm --network container:tool demo:1 {addrs}")), own);
    ok(h, "m1", "create --name store -v /data demo:1 true");
    ok(h, "m1", "run --rm --volumes-from store demo:1 sh -c 'echo kept > /data/x'");
    refused(h, "m1", "run --rm --volumes-from store:ro demo:1 touch /data/y", "Read-only");
    let volume = ok(h, "m1", "inspect -f '{{(index .Mounts 0).Name}}' store");
    ok(h, "m1", "rm store");
    assert_eq!(ok(h, "m1", &format!("run --rm -v {volume}:/old demo:1 cat /old/x")), "kept");
    assert!(ok(h, "m1", "volume prune -f").contains(&volume));
    ok(h, "m1", "run --name other -v /data demo:1 true");
    ok(h, "m1", "rm -v other");
    assert_eq!(ok(h, "m1", "volume ls -q"), "", "they go with -v and with --rm");
}

/// Containers that share namespaces with `donor`, and limits and filters of their own.
fn isolated(h: &Hosts) {
    ok(h, "m1", "run -d --name donor --ipc shareable demo:1 sh -c 'echo x > /dev/shm/x; exec sleep 1d'");
    let first = ok(h, "m1", "run --rm --pid container:donor demo:1 busybox cat /proc/1/cmdline");
    assert!(first.contains("sleep"), "{first}");
    until("the memory has its file", || {
        h.docker("m1", "run --rm --ipc container:donor demo:1 busybox cat /dev/shm/x").out.trim() == "x"
    });
    refused(h, "m1", "run --rm --ipc container:tool demo:1 true", "non-shareable IPC");
    let id = ok(h, "m1", "inspect -f '{{.Id}}' donor");
    ok(h, "m1", "create --name joined --pid container:donor demo:1 true");
    let mode = "inspect -f '{{.HostConfig.PidMode}}' joined";
    assert_eq!(ok(h, "m1", mode), format!("container:{id}"));
    ok(h, "m1", "rm -f donor");
    refused(h, "m1", "start joined", "non running container");
    ok(h, "m1", "rm joined");
    let mounts = "run --rm --security-opt systempaths=unconfined demo:1 busybox cat /proc/mounts";
    assert!(!ok(h, "m1", mounts).contains(" /proc/"), "no path is masked");
    let filter = r#"{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}"#;
    let run = "run --rm --security-opt seccomp=/tmp/filter.json demo:1 busybox mkdir /x";
    let file = std::env::temp_dir().join(format!("swarmd-filter-{}.json", std::process::id()));
    std::fs::write(&file, filter).expect("write the profile");
    refused(h, "m1", &run.replace("/tmp/filter.json", &file.display().to_string()), "not permitted");
    std::fs::remove_file(&file).expect("remove the profile");
}

/// A container with a fixed address on an internal network only, and new limits while it runs.
fn changed(h: &Hosts) {
    ok(h, "m1", "network create -d overlay --attachable --internal --subnet 10.78.0.0/24 inner");
    ok(h, "m1", "run -d --name inside --network inner --ip 10.78.0.50 --restart always demo:1 sleep 1d");
    let found = ok(h, "m1", "run --rm --network inner demo:1 nslookup inside");
    assert!(found.contains("10.78.0.50"), "{found}");
    let routes = ok(h, "m1", "exec inside busybox ip route");
    assert!(routes.contains("10.78.0.0/24") && !routes.contains("default"), "{routes}");
    ok(h, "m1", "run -d --name well --health-cmd true --health-interval 200ms demo:1 sleep 1d");
    until("it is healthy", || {
        ok(h, "m1", "ps --filter name=well --format '{{.Status}}'").contains("(healthy)")
    });
    ok(h, "m1", "rm -f well");
    ok(h, "m1", "update --memory 32m --memory-swap 64m inside");
    assert_eq!(ok(h, "m1", "inspect -f '{{.HostConfig.Memory}}' inside"), "33554432");
    ok(h, "m1", "network connect front inside");
    ok(h, "m1", "restart -t 0 inside");
    let routes = ok(h, "m1", "exec inside busybox ip route");
    assert!(routes.contains("default"), "on a network that is not internal it has a way out: {routes}");
    ok(h, "m1", "kill inside");
    ok(h, "m1", "start inside");
    assert_eq!(ok(h, "m1", "exec inside echo hi"), "hi", "it had ended when it was started again");
    ok(h, "m1", "rm -f inside");
    ok(h, "m1", "network rm inner");
}

fn stacks(h: &Hosts) {
    let file = r#"version: "3.8"
services:
  api: {image: "demo:1", command: sleep 1d, stop_grace_period: 100ms, networks: [back], deploy: {replicas: 2}}
networks: {back: {driver: overlay}}
"#;
    std::fs::write(h.scratch().join("stack.yml"), file).unwrap();
    let said = ok(h, "m1", "stack deploy --resolve-image never -c stack.yml shop");
    assert!(said.contains("Creating service shop_api"), "{said}");
    until("the stack runs", || ok(h, "m1", "stack services --format '{{.Replicas}}' shop") == "2/2");
    let tasks = ok(h, "m1", "stack ps -q shop");
    let again = ok(h, "m1", "stack deploy --resolve-image never -c stack.yml shop");
    assert!(again.contains("Updating service shop_api"), "{again}");
    assert_eq!(ok(h, "m1", "stack ps -q shop"), tasks, "nothing has changed");
    ok(h, "m1", "stack rm shop");
    until("the stack is gone", || ok(h, "m1", "service ls -q").is_empty());
}

/// Docker's client on another host, with an admin's certificate.
fn remote_client(h: &Hosts) {
    let dir = h.scratch().join("certificates").display().to_string();
    let said = h.ok("m1", &format!("admin-cert alice --docker {dir}"));
    let address = h.address("m1");
    assert!(said.contains(&format!("DOCKER_HOST=tcp://{address}")), "{said}");
    let remote = |line: &str| {
        let variables = format!("DOCKER_HOST=tcp://{address} DOCKER_TLS_VERIFY=1 DOCKER_CERT_PATH={dir}");
        h.sh("w1", &format!("{variables} ${{SWARM_DOCKER:-docker}} {line}"))
    };
    let ok = |line: &str| {
        let said = remote(line);
        assert_eq!(said.code, 0, "{line}\n{said}");
        said.out.trim().to_owned()
    };
    assert_eq!(ok("node ls -q").lines().count(), 2);
    assert_eq!(ok("run --rm demo:1 hostname").len(), 12);
    let id = ok("run -d demo:1 sleep 1d");
    assert_eq!(ok(&format!("exec {id} echo hi")), "hi");
    let state = h.docker("m1", &format!("inspect -f '{{{{.State.Running}}}}' {id}"));
    assert_eq!(state.out.trim(), "true", "it runs on the host that was asked");
    // Docker's client takes over the whole connection for this program.
    let open = std::thread::scope(|scope| {
        let open = scope.spawn(|| remote(&format!("exec {id} sleep 2d")));
        until("the program runs", || h.docker("m1", &format!("top {id}")).out.contains("sleep 2d"));
        h.ok("m1", "admin-cert --revoke alice");
        open.join().expect("the client ends")
    });
    for said in [open, remote("ps")] {
        assert!(said.code != 0 && (said.err + &said.out).contains("was revoked"));
    }
    until("the program has ended", || !h.docker("m1", &format!("top {id}")).out.contains("sleep 2d"));
    assert_eq!(h.docker("m1", &format!("rm -f {id}")).code, 0);
}

fn leave(h: &Hosts) {
    refused(h, "m1", "swarm leave", "last manager");
    ok(h, "w1", "swarm leave");
    until("the node is down", || ok(h, "m1", "node ls --format '{{.Status}}' --filter name=w1") == "Down");
    ok(h, "m1", "node rm w1");
    ok(h, "m1", "swarm leave --force");
}
