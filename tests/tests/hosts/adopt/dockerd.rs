//! A Docker swarm on the hosts of a test, beside their swarmd.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use swarm_tests::hosts::{Hosts, poll, run, until, words};

use super::Output;
use crate::docker_conformance::engine::Engine;

pub(super) const HOSTS: [&str; 3] = ["m1", "w1", "w2"];

pub(super) struct Dockerds {
    directory: PathBuf,
    cgroup: String,
    daemons: Vec<Child>,
}

impl Dockerds {
    /// Starts a swarm whose manager is m1. Each host has its own daemon at [`Dockerds::socket`].
    pub(super) fn start(hosts: &Hosts) -> Dockerds {
        let (directory, cgroup) =
            (hosts.scratch().to_owned(), format!("swarm-adopt-{}", hosts.cluster.name()));
        let mut all = Dockerds { directory, cgroup, daemons: Vec::new() };
        let (script, dockerd) = (
            Path::new("bench/src/docker_host.sh").canonicalize().unwrap(),
            swarm_sys::testing::program("dockerd"),
        );
        std::fs::create_dir(all.directory.join("own")).unwrap();
        for host in HOSTS {
            let own = all.directory.join(host);
            std::fs::create_dir(&own).unwrap();
            let bound =
                hosts.sh(host, &format!("mount --bind {} {}/own", own.display(), all.directory.display()));
            assert_eq!(bound.code, 0, "{bound}");
            let line = format!(
                "unshare --mount --ipc --pid --fork --kill-child --mount-proc sh {} {host} {} /{}/{host} {}",
                script.display(),
                own.display(),
                all.cgroup,
                dockerd.display()
            );
            let argv: Vec<OsString> = words(&line).into_iter().map(Into::into).collect();
            all.daemons
                .push(hosts.cluster.command(host, &argv).unwrap().stdin(Stdio::null()).spawn().unwrap());
        }
        let address = |host| hosts.address(host).replace(":2377", "");
        HOSTS.iter().for_each(|host| until("dockerd responds", || all.run(host, "info").code == 0));
        all.ok("m1", &format!("swarm init --advertise-addr {}", address("m1")));
        let token = all.ok("m1", "swarm join-token -q worker");
        for host in &HOSTS[1..] {
            all.ok(
                host,
                &format!(
                    "swarm join --advertise-addr {} --token {} {}",
                    address(host),
                    token.trim(),
                    address("m1")
                ),
            );
        }
        all
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.directory.join("own/docker.sock")
    }

    pub(super) fn volume(&self, host: &str, name: &str) -> PathBuf {
        self.directory.join(format!("{host}/data/volumes/{name}/_data"))
    }

    fn run(&self, host: &str, line: &str) -> Output {
        let mut command = Command::new("docker");
        command
            .arg("-H")
            .arg(format!("unix://{}/{host}/docker.sock", self.directory.display()))
            .args(words(line));
        command.env("DOCKER_CONFIG", self.directory.join("client")).stdin(Stdio::null());
        run(command, Duration::from_secs(120))
    }

    pub(super) fn ok(&self, host: &str, line: &str) -> String {
        let result = self.run(host, line);
        assert_eq!(result.code, 0, "{host}$ docker {line}\n{result}");
        result.out
    }

    pub(super) fn get(&self, host: &str, path: &str) -> Value {
        Engine::new(self.directory.join(host).join("docker.sock")).get(path)
    }

    /// Returns the hosts and IDs of the running containers whose names begin with this text.
    pub(super) fn containers(&self, name: &str) -> Vec<(&'static str, String)> {
        let of_host = |host: &'static str| {
            let ids = self.ok(host, &format!("ps -q --filter name=^{name}"));
            ids.lines().map(|id| (host, id.to_owned())).collect::<Vec<_>>()
        };
        HOSTS.into_iter().flat_map(of_host).collect()
    }

    /// Returns the answers on which `adopt` bases its plan, without the join tokens.
    pub(super) fn answers(&self) -> Value {
        let mut swarm = json!({ "swarm": { "DataPathPort": self.get("m1", "/swarm")["DataPathPort"] } });
        for list in ["nodes", "services", "tasks", "networks", "secrets", "configs"] {
            swarm[list] = self.get("m1", &format!("/{list}"));
        }
        let metrics = self.get("m1", "/services/metrics");
        let id = metrics["Spec"]["TaskTemplate"]["Networks"][0]["Target"].as_str().unwrap();
        swarm["networks"]
            .as_array_mut()
            .unwrap()
            .push(json!({ "Id": id, "Name": self.get("m1", &format!("/networks/{id}"))["Name"] }));
        let host = |host: &&str| {
            let info = self.get(host, "/info");
            let some = |json: &Value, keys: &[&str]| {
                Value::from_iter(keys.iter().map(|key| (*key, json[key].clone())))
            };
            let mut known =
                some(&info, &["SecurityOptions", "DockerRootDir", "DefaultRuntime", "LoggingDriver"]);
            known["Swarm"] = some(&info["Swarm"], &["NodeID", "ControlAvailable"]);
            json!({
                "info": known,
                "images": self.get(host, "/images/json"),
                "containers": self.get(host, "/containers/json"),
                "volumes": self.get(host, "/system/df?type=volume")["Volumes"],
            })
        };
        let all = json!({ "swarm": swarm, "hosts": Value::from_iter(HOSTS.iter().map(host)) }).to_string();
        serde_json::from_str(&all.replace(self.directory.to_str().unwrap(), "/srv")).unwrap()
    }
}

impl Drop for Dockerds {
    fn drop(&mut self) {
        // Each is the parent of a PID namespace, whose processes end with it.
        for daemon in &mut self.daemons {
            daemon.kill().and_then(|()| daemon.wait()).ok();
        }
        let line =
            format!("find /sys/fs/cgroup -depth -type d -path '*/{}*' -exec rmdir {{}} +", self.cgroup);
        let remove =
            || Command::new("sh").args(["-c", &line]).output().is_ok_and(|output| output.status.success());
        let is_removed = poll(Duration::from_secs(30), remove);
        assert!(is_removed || std::thread::panicking(), "the control groups of Docker are left");
    }
}
