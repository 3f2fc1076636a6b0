//! Clients of Docker's API: the SDK for Python, Ansible, `docker-compose` and Prometheus from Debian, Compose's plugin,
//! and the Rust crate `bollard`. Their files are in `tests/clients`.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use bollard::exec::{CreateExecOptions, StartExecResults};
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{
    CreateContainerOptions, ListServicesOptions, RemoveContainerOptions, StartContainerOptions,
};
use bollard::{API_DEFAULT_VERSION, Docker};
use futures::StreamExt;
use serde_json::Value;
use swarm_tests::hosts::{Hosts, Said, run, until};

/// Variable with the path of Compose 2 or later, which Debian lacks.
const COMPOSE_2: &str = "SWARM_COMPOSE";
/// Variable with the path of buildx, without which Compose 5 takes the classic builder.
const BUILDX: &str = "SWARM_BUILDX";

#[test]
fn clients_for_docker_work() {
    let hosts = Hosts::patient(1, 1);
    sdk(&hosts);
    compose(&hosts);
    old_compose(&hosts);
    compose_2(&hosts);
    compose_builds(&hosts);
    ansible(&hosts);
    prometheus(&hosts);
    rust(&hosts);
    // Makes the requests of Traefik, Portainer and cAdvisor about the services that the other clients created.
    ok(&hosts, "/usr/bin/python3", &[&file("watchers.py").display().to_string()]);
    hosts.end();
}

fn file(name: &str) -> PathBuf {
    std::path::absolute("clients").unwrap().join(name)
}

/// Runs a program with the settings by which clients find the daemon of m1.
fn client(h: &Hosts, program: &str, words: &[&str]) -> Said {
    let mut command = Command::new(program);
    command.args(words).current_dir(h.scratch()).env("HOME", h.scratch()).stdin(Stdio::null());
    command.env_remove("DOCKER_CONFIG");
    command.env("DOCKER_HOST", format!("unix://{}", h.cluster.docker_socket("m1").display()));
    run(command, std::time::Duration::from_secs(120))
}

fn ok(h: &Hosts, program: &str, words: &[&str]) -> String {
    let said = client(h, program, words);
    assert_eq!(said.code, 0, "{program} {words:?}\n{said}");
    said.out
}

/// Debian's Python, because the SDK is a Debian package.
fn sdk(h: &Hosts) {
    ok(h, "/usr/bin/python3", &[&file("sdk.py").display().to_string()]);
}

fn compose(h: &Hosts) {
    let file = file("compose.yml").display().to_string();
    let compose = |words: &str| {
        let words: Vec<&str> = ["-p", "shop", "-f", &file].into_iter().chain(words.split(' ')).collect();
        ok(h, "/usr/bin/docker-compose", &words)
    };
    compose("up -d");
    let found = compose("exec -T web nslookup db");
    assert!(found.contains("Address"), "{found}");
    compose("up -d --scale db=2");
    assert_eq!(compose("ps -q").lines().count(), 3);
    compose("down -v");
}

/// A changed service keeps its data, though its volume has no name.
fn old_compose(h: &Hosts) {
    let file = file("compose-old.yml").display().to_string();
    let compose = |turn: &str, words: &[&str]| {
        let turn = format!("TURN={turn}");
        let first = [turn.as_str(), "/usr/bin/docker-compose", "-p", "old", "-f", &file];
        ok(h, "/usr/bin/env", &[&first, words].concat())
    };
    compose("1", &["up", "-d"]);
    compose("1", &["exec", "-T", "db", "sh", "-c", "echo kept > /data/x"]);
    compose("2", &["up", "-d"]);
    assert_eq!(compose("2", &["exec", "-T", "db", "sh", "-c", "cat /data/x; echo $TURN"]), "kept\n2\n");
    assert_eq!(compose("2", &["exec", "-T", "backup", "cat", "/data/x"]), "kept\n");
    compose("2", &["exec", "-T", "web", "busybox", "ping", "-c1", "database"]);
    compose("2", &["down", "-v"]);
}

/// A second `up` keeps the containers, one with a changed setting keeps their data, and `down -v` leaves nothing.
fn compose_2(h: &Hosts) {
    let Some(program) = std::env::var(COMPOSE_2).ok().filter(|path| !path.is_empty()) else {
        swarm_sys::testing::skip_missing(&format!("{COMPOSE_2} does not name the binary of Compose 2"));
        return;
    };
    for line in ["create --name seed demo:1", "commit --change 'VOLUME /keep' seed demo:volume", "rm seed"] {
        let said = h.docker("m1", line);
        assert_eq!(said.code, 0, "{line}: {said}");
    }
    let file = file("compose-2.yml").display().to_string();
    let compose_in = |turn: &str, words: &str| {
        let first = [turn, program.as_str(), "-p", "site", "-f", &file];
        let words: Vec<&str> = first.into_iter().chain(words.split(' ')).collect();
        ok(h, "/usr/bin/env", &words)
    };
    let compose = |words: &str| compose_in("TURN=1", words);
    let containers = || compose("ps -aq").lines().map(str::to_owned).collect::<BTreeSet<_>>();
    compose("up -d");
    let first = containers();
    assert_eq!(first.len(), 2, "{first:?}");
    // Through the inner network, by an alias, from the file with the content of the configuration.
    compose("exec -T web nslookup database");
    assert_eq!(compose("exec -T db wget -qO- http://web/site.conf"), "greeting = hello\n");
    compose("up -d");
    assert_eq!(containers(), first);
    // All at once, though one is linked to the other.
    compose("restart");
    compose("exec -T web busybox ping -c1 pg");
    compose_in("TURN=2", "up -d");
    assert_eq!(compose("exec -T db ls /keep"), "1\n2\n");
    compose("exec -T web busybox ping -c1 pg");
    compose("down -v");
    for list in ["ps -a", "network ls", "volume ls"] {
        let left = h.docker("m1", &format!("{list} -q --filter label=com.docker.compose.project=site"));
        assert_eq!((left.code, left.out.as_str()), (0, ""), "{list}: {left}");
    }
}

/// Makes buildx a plugin of the clients. Compose asks for its version, which conda-forge's build does not have.
fn install_buildx(h: &Hosts) {
    let Some(program) = std::env::var(BUILDX).ok().filter(|path| !path.is_empty()) else {
        swarm_sys::testing::skip_missing(&format!("{BUILDX} does not name the binary of buildx"));
        return;
    };
    let folder = h.scratch().join(".docker/cli-plugins");
    std::fs::create_dir_all(&folder).unwrap();
    let script = format!(
        "#!/bin/sh\n[ \"$1\" = docker-cli-plugin-metadata ] || exec '{program}' \"$@\"\n\
         '{program}' \"$1\" | sed 's/v0.0.0+unknown/v0.34.0/'\n"
    );
    let plugin = folder.join("docker-buildx");
    std::fs::write(&plugin, script).unwrap();
    std::fs::set_permissions(&plugin, std::fs::Permissions::from_mode(0o755)).unwrap();
}

/// Compose builds with BuildKit's protocol, and gets the same image from the classic builder.
fn compose_builds(h: &Hosts) {
    let Some(program) = std::env::var(COMPOSE_2).ok().filter(|path| !path.is_empty()) else { return };
    install_buildx(h);
    assert_eq!(h.docker("m1", "tag demo:1 redis").code, 0);
    let file = file("compose-build/compose.yml").display().to_string();
    let compose = |setting: &str, words: &str| {
        let first = [setting, program.as_str(), "-p", "built", "-f", &file];
        let words: Vec<&str> = first.into_iter().chain(words.split(' ')).collect();
        ok(h, "/usr/bin/env", &words)
    };
    // Compose gives the images of both builders different labels.
    let layers = || h.docker("m1", "image inspect built-web --format {{.RootFS.Layers}}").out;
    compose("DOCKER_BUILDKIT=1", "up -d --build");
    let first = (layers(), compose("DOCKER_BUILDKIT=1", "ps -aq"));
    compose("DOCKER_BUILDKIT=1", "exec -T web wget -qO- http://db:6379/hosts");
    let page = compose("DOCKER_BUILDKIT=1", "exec -T redis wget -qO- http://web/");
    assert_eq!(page, "<p>\nhello\n");
    compose("DOCKER_BUILDKIT=1", "up -d --build");
    assert_eq!((layers(), compose("DOCKER_BUILDKIT=1", "ps -aq")), first, "nothing has changed");
    compose("DOCKER_BUILDKIT=0", "build");
    assert_eq!(layers(), first.0);
    compose("DOCKER_BUILDKIT=1", "down -v");
    assert_eq!(h.docker("m1", "image rm redis built-web").code, 0);
}

fn ansible(h: &Hosts) {
    let file = file("playbook.yml").display().to_string();
    let play = || ok(h, "/usr/bin/ansible-playbook", &["-i", "localhost,", &file]);
    play();
    let again = play();
    assert!(again.contains("changed=0"), "{again}");
}

/// Prometheus finds the services that the playbook created.
fn prometheus(h: &Hosts) {
    let socket = h.cluster.docker_socket("m1");
    let role = |role: &str| {
        let found = format!("[{{host: 'unix://{}', role: {role}, refresh_interval: 1s}}]", socket.display());
        format!("- {{job_name: {role}, dockerswarm_sd_configs: {found}}}\n")
    };
    let config = format!("scrape_configs:\n{}{}{}", role("services"), role("tasks"), role("nodes"));
    let path = h.scratch().join("prometheus.yml");
    std::fs::write(&path, config).unwrap();
    let words = [
        "/usr/bin/prometheus".to_owned(),
        format!("--config.file={}", path.display()),
        format!("--storage.tsdb.path={}", h.scratch().join("prometheus").display()),
        "--web.listen-address=127.0.0.1:9090".to_owned(),
    ];
    let mut command = h.cluster.command("m1", &words.map(Into::into)).unwrap();
    let mut server =
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let count = |targets: &Value, role: &str| {
        let targets = targets["data"]["activeTargets"].as_array().into_iter().flatten();
        targets.filter(|target| target["scrapePool"] == role).count()
    };
    until("Prometheus has found all", || {
        let said = h.sh("m1", "curl -s http://127.0.0.1:9090/api/v1/targets");
        let targets = serde_json::from_str(&said.out).unwrap_or_default();
        // Two tasks, each on the ingress network and on its own.
        [("services", 1), ("tasks", 4), ("nodes", 2)].iter().all(|(role, n)| count(&targets, role) == *n)
    });
    server.kill().unwrap();
    server.wait().unwrap();
}

fn rust(h: &Hosts) {
    let socket = h.cluster.docker_socket("m1").display().to_string();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let docker = Docker::connect_with_unix(&socket, 60, API_DEFAULT_VERSION).unwrap();
        let docker = docker.negotiate_version().await.unwrap();
        let body = ContainerCreateBody {
            image: Some("demo:1".into()),
            cmd: Some(vec!["sleep".into(), "1000".into()]),
            ..Default::default()
        };
        let id = docker.create_container(None::<CreateContainerOptions>, body).await.unwrap().id;
        docker.start_container(&id, None::<StartContainerOptions>).await.unwrap();
        let program = CreateExecOptions {
            cmd: Some(vec!["echo", "hello"]),
            attach_stdout: Some(true),
            ..Default::default()
        };
        let exec = docker.create_exec(&id, program).await.unwrap().id;
        let StartExecResults::Attached { mut output, .. } = docker.start_exec(&exec, None).await.unwrap()
        else {
            panic!("its output was asked for")
        };
        assert_eq!(output.next().await.unwrap().unwrap().to_string(), "hello\n");
        let force = RemoveContainerOptions { force: true, ..Default::default() };
        docker.remove_container(&id, Some(force)).await.unwrap();
        assert!(!docker.list_services(None::<ListServicesOptions>).await.unwrap().is_empty());
    });
}
