//! The first lessons of a course about Docker, typed with `swarmctl` alone: from a container to a stack.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::symlink;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_tests::hosts::{Hosts, Said, run, until, words};

#[test]
fn a_course_needs_no_other_client() {
    let hosts = Hosts::bare(1, 0);
    images(&hosts);
    containers(&hosts);
    files_of_run(&hosts);
    files(&hosts);
    called_as_docker(&hosts);
    compose(&hosts);
    compose_in_the_foreground(&hosts);
    compose_watch(&hosts);
    stack(&hosts);
    hosts.end();
}

/// Runs a command that must succeed; returns its output without the last line end.
fn ok(h: &Hosts, line: &str) -> String {
    h.ok("m1", line).trim_end().to_owned()
}

fn images(h: &Hosts) {
    let archive = h.image_file("demo:1");
    assert_eq!(ok(h, &format!("load -i {}", archive.display())), "Loaded image: demo:1");
    let folder = h.scratch().join("site");
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(
        folder.join("Dockerfile"),
        "FROM demo:1\nARG WORD\nRUN echo $WORD > /word\nEXPOSE 81\nCOPY page /page\n",
    )
    .unwrap();
    std::fs::write(folder.join("page"), "hello").unwrap();
    let id = ok(h, &format!("build -q -t site:1 --build-arg WORD=built {}", folder.display()));
    assert_eq!(ok(h, "run --rm site:1 cat /word /page"), "built\nhello");
    let again = "build -q --compress --force-rm --cache-from site:1 --build-arg WORD=built";
    assert_eq!(ok(h, &format!("{again} {}", folder.display())), id, "all steps come from the cache");
    assert!(ok(h, "history --no-trunc site:1").contains("COPY"));
    ok(h, "tag site:1 site:2");
    let names = ok(h, "images --format '{{.Repository}}:{{.Tag}}'");
    assert!(["demo:1", "site:1", "site:2"].iter().all(|name| names.contains(name)), "{names}");
    assert_eq!(ok(h, "docker image inspect -f '{{.Id}}' site:2"), id);
    let saved = h.scratch().join("site.tar");
    ok(h, &format!("save -o {} site:2", saved.display()));
    assert_eq!(ok(h, "rmi site:2"), "Untagged: site:2");
    assert_eq!(ok(h, &format!("load -i {}", saved.display())), "Loaded image: site:2");
    h.refused("m1", "rmi nope", "No such image: nope");
    let said = h.ctl("m1", "run --pull never nope");
    assert!(said.code == 125 && said.err.contains("No such image"), "{said}");
}

fn containers(h: &Hosts) {
    assert_eq!(ok(h, "run --rm demo:1 echo hi"), "hi");
    assert_eq!(h.ctl("m1", "run --rm demo:1 sh -c 'exit 7'").code, 7);
    assert_eq!(h.ctl("m1", "run --rm demo:1 nope").code, 127);
    let id = ok(h, "run -d --name web -p 8080:80 -e A=1 demo:1 sh -c 'echo up; exec sleep 1d'");
    assert_eq!(id.len(), 64);
    assert_eq!(ok(h, "port web"), "80/tcp -> 0.0.0.0:8080");
    // Commands for tasks take the container too, and list it.
    until("the output is in the log", || ok(h, "logs web") == "up");
    assert_eq!(ok(h, "exec web sh -c 'echo $A'"), "1");
    assert_eq!(h.ctl("m1", "exec web sh -c 'exit 5'").code, 5);
    assert_eq!(ok(h, "inspect -f '{{.State.Status}}' web"), "running");
    assert!(ok(h, "top web").contains("sleep 1d"));
    assert_eq!(ok(h, "container ls --format '{{.Names}} {{.Image}}'"), "web demo:1");
    for (line, state) in [
        ("pause web", "paused"),
        ("unpause web", "running"),
        ("restart --signal KILL web", "running"),
        ("kill --signal KILL web", "exited"),
        ("start web", "running"),
        ("stop --signal KILL web", "exited"),
    ] {
        assert_eq!(ok(h, line), "web");
        until(line, || ok(h, "container inspect -f '{{.State.Status}}' web") == state);
    }
    assert_eq!(ok(h, "wait web"), "137");
    ok(h, "rename web old");
    assert_eq!(ok(h, "container ls -a --format '{{.Names}}'"), "old");
    assert_eq!(ok(h, "rm old"), "old");
    ok(h, "run -d --publish-all --name open site:1 sleep 1d");
    let ports = ok(h, "port open");
    assert!(ports.contains("81/tcp -> 0.0.0.0:"), "{ports}");
    ok(h, "rm -f open");
    h.refused("m1", "rm old", "Error response from daemon: No such container: old");
}

/// Files that `run` reads and writes, and a client that ends before the container.
fn files_of_run(h: &Hosts) {
    let (id_file, labels) = (h.scratch().join("id"), h.scratch().join("labels"));
    std::fs::write(&labels, "team=shop\n").unwrap();
    let files = format!("--cidfile {} --label-file {}", id_file.display(), labels.display());
    let id = ok(h, &format!("run -d {files} demo:1 sh -c 'while :; do echo up; sleep 0.1; done'"));
    assert_eq!(std::fs::read_to_string(&id_file).unwrap(), id);
    assert_eq!(ok(h, &format!("container inspect -f '{{{{.Config.Labels.team}}}}' {id}")), "shop");

    let script = "sh -c 'trap exit TERM; while :; do echo up; sleep 0.1; done'";
    for (line, container, status) in [
        (format!("container attach --no-stdin --sig-proxy=false {id}"), id.as_str(), "running"),
        (format!("run --name alone --sig-proxy=false demo:1 {script}"), "alone", "running"),
        (format!("run --name told demo:1 {script}"), "told", "exited"),
    ] {
        let mut client = h.ctl_command("m1", &line);
        let mut client = client.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let mut first = [0; 3];
        let mut output = client.stdout.take().unwrap();
        output.read_exact(&mut first).unwrap();
        assert_eq!(&first, b"up\n");
        kill(Pid::from_raw(i32::try_from(client.id()).unwrap()), Signal::SIGTERM).unwrap();
        client.wait().unwrap();
        let found = ok(h, &format!("container inspect -f '{{{{.State.Status}}}}' {container}"));
        assert_eq!(found, status, "{line}");
        ok(h, &format!("rm -f {container}"));
    }
}

fn files(h: &Hosts) {
    let page = h.scratch().join("site/page");
    assert_eq!(ok(h, "create --name tool demo:1 cat /text").len(), 64);
    ok(h, &format!("cp --archive {} tool:/text", page.display()));
    assert_eq!(ok(h, "start --attach tool"), "hello");
    assert!(ok(h, "diff tool").contains("A /text"));
    let copy = h.scratch().join("copy");
    ok(h, &format!("cp tool:/text {}", copy.display()));
    assert_eq!(std::fs::read_to_string(&copy).unwrap(), "hello");
    let archive = h.scratch().join("tool.tar");
    ok(h, &format!("export -o {} tool", archive.display()));
    ok(h, &format!("import {} tool:1", archive.display()));
    assert_eq!(ok(h, "run --rm tool:1 cat /text"), "hello");
    assert!(ok(h, "container prune -f").contains("Deleted Containers"));
}

/// Runs `swarmctl` by a link with the name `docker`.
fn docker(h: &Hosts, line: &str) -> Said {
    let link = h.scratch().join("docker");
    let given = h.ctl_command("m1", "");
    if !link.exists() {
        symlink(given.get_program(), &link).unwrap();
    }
    let mut command = std::process::Command::new(link);
    command.args(words(line)).env("DOCKER_HOST", format!("unix://{}", h.cluster.socket("m1").display()));
    command.env("DOCKER_CONFIG", h.scratch().join("settings")).stdin(std::process::Stdio::null());
    command.env("SWARM_CONFIG_DIR", h.scratch().join("contexts"));
    run(command, Duration::from_secs(30))
}

fn called_as_docker(h: &Hosts) {
    let ok = |line: &str| {
        let said = docker(h, line);
        assert_eq!(said.code, 0, "docker {line}\n{said}");
        said.out.trim_end().to_owned()
    };
    assert!(ok("--version").starts_with("Docker version 28."));
    ok("network create shop");
    ok("run -d --name db --network shop demo:1 sleep 1d");
    // `swarmctl ps` and `swarmctl network ls` would show tasks and the networks of the cluster.
    assert_eq!(ok("ps --latest --format '{{.Names}} {{.Networks}}'"), "db shop");
    assert!(ok("network ls --format '{{.Name}} {{.Scope}}'").contains("shop local"));
    ok("rm -f db");
    ok("network rm shop");
    assert!(
        ok("history --human=false --format '{{.Size}}' demo:1")
            .lines()
            .all(|size| size.parse::<u64>().is_ok())
    );
    assert!(ok("images --tree").contains("demo:1"));
    assert!(ok("builder prune -f").starts_with("Total reclaimed space: "));
    assert_eq!(ok("plugin ls --format '{{.Name}}'"), "");
    let socket = format!("unix://{}", h.cluster.socket("m1").display());
    assert_eq!(ok("context inspect -f '{{.Endpoints.docker.Host}}'"), socket);
    ok("context create far --docker host=unix:///run/far.sock --description 'the shop'");
    assert!(ok("context ls --format '{{.Name}} {{.Description}}'").contains("far the shop"));
    ok("context rm far");
    for (line, why) in [
        ("volume create --type block disk", "(CSI) are not supported"),
        ("start --checkpoint one --checkpoint-dir /tmp db", "checkpoints are not supported"),
        ("swarm update --external-ca url=https://ca", "uses its built-in CA"),
        ("manifest inspect demo:1", "imagetools inspect"),
        ("plugin install x", "does not support plugins"),
    ] {
        let said = docker(h, line);
        assert!(said.code != 0 && said.err.contains(why), "docker {line}\n{said}");
    }
    let plugins = h.scratch().join("settings/cli-plugins");
    std::fs::create_dir_all(&plugins).unwrap();
    let about = r#"{"SchemaVersion":"0.1.0","Vendor":"test"}"#;
    let text = format!(
        "#!/bin/sh\nif [ \"$1\" = docker-cli-plugin-metadata ]; then echo '{about}'; else echo \"$DOCKER_HOST $*\"; fi\n"
    );
    std::fs::write(plugins.join("docker-hello"), text).unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(plugins.join("docker-hello"), mode).unwrap();
    assert_eq!(ok("hello up -d"), format!("unix://{} hello up -d", h.cluster.socket("m1").display()));
    assert_ne!(docker(h, "nope").code, 0);
}

/// A project of a site that is built, a database and a volume.
fn compose(h: &Hosts) {
    let file = h.scratch().join("site/compose.yaml");
    let text = "
name: course
x-end: &end {stop_signal: KILL}
services:
  web:
    <<: *end
    build: {context: ., args: {WORD: composed}}
    command: sh -c 'cat /word /data/name; exec sleep 1d'
    depends_on: {db: {condition: service_healthy}}
    volumes: ['data:/data']
  db:
    <<: *end
    image: demo:1
    command: sh -c 'echo Ada > /data/name; exec sleep 1d'
    healthcheck: {test: test -s /data/name, interval: 1s}
    volumes: ['data:/data']
volumes: {data: {}}
";
    std::fs::write(&file, text).unwrap();
    let compose = |line: &str| ok(h, &format!("compose -f {} {line}", file.display()));
    compose("up -d");
    assert_eq!(
        compose("ps --format '{{.Name}} {{.Service}} {{.State}}'"),
        "course-db-1 db running\ncourse-web-1 web running"
    );
    until("the output is in the log", || compose("logs --no-log-prefix web") == "composed\nAda");
    assert_eq!(compose("exec -T web cat /data/name"), "Ada");
    let id = compose("ps -q web");
    compose("up -d");
    assert_eq!(compose("ps -q web"), id, "nothing has changed");
    std::fs::write(&file, text.replace("exec sleep 1d", "exec sleep 2d")).unwrap();
    compose("up -d web");
    assert_ne!(compose("ps -q web"), id);
    compose("down -v --rmi local");
    for line in ["ps -a --format '{{.Names}}'", "volume ls -q", "network ls --format '{{.Name}}'"] {
        assert!(!docker(h, line).out.contains("course"), "{line}");
    }
}

/// The output of a container that others wait for is shown before they start, and its last lines if they do not.
fn compose_in_the_foreground(h: &Hosts) {
    let file = h.scratch().join("site/waiting.yaml");
    let text = "
name: waiting
services:
  web:
    image: demo:1
    command: echo served
    depends_on: {db: {condition: service_healthy}}
  db:
    image: demo:1
    command: sh -c 'echo initialized; until test -e /go; do sleep 0.1; done; exec sleep 1d'
    stop_signal: KILL
    healthcheck: {test: test -e /go, interval: 1s, start_period: 1m, start_interval: 100ms}
";
    std::fs::write(&file, text).unwrap();
    let line = format!("compose -f {}", file.display());
    let mut client = h.ctl_command("m1", &format!("{line} up --no-log-prefix --exit-code-from web"));
    let mut client =
        client.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut output = BufReader::new(client.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(output.next().unwrap(), "initialized");
    assert_eq!(ok(h, &format!("{line} ps --services")), "db");
    ok(h, &format!("{line} exec -T db touch /go"));
    assert_eq!(output.next().unwrap(), "served");
    assert!(client.wait().unwrap().success());
    std::fs::write(&file, text.replace("until test -e /go; do sleep 0.1; done; exec sleep 1d", "exit 3"))
        .unwrap();
    let failed = h.ctl("m1", &format!("{line} up --no-log-prefix"));
    assert!(failed.code == 1 && failed.err.contains("dependency db of web failed to start"), "{failed}");
    assert!(failed.out.starts_with("initialized\n"), "{failed}");
    ok(h, &format!("{line} down"));
}

/// Changed and deleted files reach a container, and `events` shows its restart.
fn compose_watch(h: &Hosts) {
    let folder = h.scratch().join("watched");
    std::fs::create_dir_all(folder.join("conf")).unwrap();
    std::fs::write(folder.join("conf/old"), "").unwrap();
    let text = r#"
services:
  web:
    build: {dockerfile_inline: "FROM demo:1\nRUN busybox ln -s busybox /bin/rm"}
    command: sleep 1d
    stop_signal: KILL
    develop:
      watch:
        - {action: sync, path: src, target: /srv/src, ignore: ['*.log']}
        - {action: sync+restart, path: conf, target: /conf, initial_sync: true}
"#;
    std::fs::write(folder.join("compose.yaml"), text).unwrap();
    let line = format!("compose -p watched -f {}/compose.yaml", folder.display());
    let output = |command: &str| {
        let mut client = h.ctl_command("m1", &format!("{line} {command}"));
        let mut client = client.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(client.stdout.take().unwrap()).lines().map(Result::unwrap);
        (client, lines)
    };
    let (mut client, mut lines) = output("watch");
    assert_eq!(lines.next().unwrap(), "Watch enabled");
    let inside = |command: &str| ok(h, &format!("{line} exec -T web sh -c '{command}'"));
    assert_eq!(inside("ls /conf"), "old");
    let (mut events, mut happened) = output("events --since 1h --json web");
    std::fs::create_dir(folder.join("src")).unwrap();
    std::fs::write(folder.join("src/page"), "new").unwrap();
    std::fs::write(folder.join("src/a.log"), "").unwrap();
    until("the page is there", || inside("cat /srv/src/* || true") == "new");
    assert_eq!(inside("ls /srv/src"), "page");
    std::fs::rename(folder.join("conf/old"), folder.join("conf/new")).unwrap();
    lines.find(|line| line == "service(s) [\"web\"] restarted").unwrap();
    assert_eq!(inside("ls /conf"), "new");
    let is_start = |line: &String| line.contains("\"action\":\"start\"");
    assert_eq!(happened.by_ref().filter(is_start).take(2).count(), 2);
    for client in [&mut client, &mut events] {
        kill(Pid::from_raw(client.id().cast_signed()), Signal::SIGINT).unwrap();
        assert_eq!(client.wait().unwrap().code(), Some(130));
    }
    ok(h, &format!("{line} down"));
}

fn stack(h: &Hosts) {
    h.init("m1", "");
    let file = h.scratch().join("stack.yml");
    std::fs::write(&file, "services:\n  web:\n    image: demo:1\n    command: sleep 1d\n").unwrap();
    ok(h, &format!("stack deploy -c {} shop", file.display()));
    assert!(ok(h, "ps --format '{{.Names}}'").contains("shop_web.1"));
    ok(h, "stack rm shop");
    assert!(docker(h, "swarm join-token worker").out.contains("\n    docker swarm join --token SWMTKN-1-"));
    assert!(docker(h, "swarm ca").out.starts_with("-----BEGIN CERTIFICATE-----"));
    assert_eq!(docker(h, "swarm unlock-key").code, 1);
    assert_eq!(docker(h, "stack services nope").code, 0);
}
