//! Time until 100 web servers answer on four hosts that have the image: in each kind of network, and in the life of a stack.
//!
//! Both sides get the same requests, by Docker's API and the `docker` command, and are observed in the same way.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::cluster::{Rig, image_name};
use super::docker_hosts::{Hosts, until};
use super::http::Connection;
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};
use super::{Order, client, place, web_server};

const REPLICAS: usize = 100;
/// Number of services of the stack, which share the replicas.
const SERVICES: usize = 25;

/// Rows in the order in which [`Side::round`] measures them.
const ROWS: [&str; 7] = [
    "start 100 web servers on the default bridge",
    "start 100 web servers on an overlay network",
    "start 100 web servers with a published port",
    "start 100 web servers right after removing 100",
    "deploy a stack of 25 services with four tasks and a port each",
    "deploy that stack unchanged",
    "replace all tasks of that stack",
];

/// Positions of the rows that the manual leaves out.
const DETAILS: [usize; 2] = [0, 3];
/// Position of the row with an overlay network, which also has a target in seconds.
const OVERLAY: usize = 1;
/// Position of the deploy without a change, most of whose time is that of the client.
const UNCHANGED: usize = 5;

/// Cost of one measurement.
#[derive(Clone, Copy)]
struct Cost {
    wall_s: f64,
    cpu_s: f64,
}

/// A cluster of swarmd or of Docker.
struct Side<'a> {
    /// Docker's API on the leader.
    socket: PathBuf,
    /// Returns the CPU seconds that all hosts have used.
    cpu: &'a dyn Fn() -> Result<f64>,
}

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::up(order, 1).await?;
    let socket = rig.cluster.docker_socket(&rig.leader().await?);
    block_in_place(|| {
        let ours = Side { socket, cpu: &|| rig.cpu() }.rounds(order.times(5, 3))?;
        drop(rig);
        let mut theirs = Vec::new();
        if order.peers {
            let hosts = Hosts::up()?;
            theirs = Side { socket: hosts.socket(0), cpu: &|| hosts.cpu() }.rounds(order.times(3, 1))?;
        }
        let [overlay, _] = rows(OVERLAY, &ours, &[]);
        let all = (0..ROWS.len()).flat_map(|n| rows(n, &ours, &theirs));
        Ok(all.chain([overlay.target(Target::AtMost(1.5)).diagnostic()]).collect())
    })
}

/// Returns the time and the CPU time of the n-th measurement.
fn rows(n: usize, ours: &[Vec<Cost>], theirs: &[Vec<Cost>]) -> [Row; 2] {
    let row = |name: &str, unit, value: fn(Cost) -> f64| {
        let sample = |rounds: &[Vec<Cost>]| Sample::of(rounds.iter().map(|round| value(round[n])).collect());
        let peer = if theirs.is_empty() { Peer::None } else { Peer::Now("Docker", sample(theirs)) };
        Row::new(name, unit, sample(ours)).peer(peer)
    };
    let ratio = if n == UNCHANGED { 1.0 } else { 0.2 };
    let time = row(ROWS[n], Unit::Seconds, |cost| cost.wall_s).target(Target::RatioAtMost(ratio));
    let cpu = row(&format!("CPU of all hosts to {}", ROWS[n]), Unit::CpuSeconds, |cost| cost.cpu_s);
    [if DETAILS.contains(&n) { time.detail() } else { time }, cpu.detail()]
}

impl Side<'_> {
    fn rounds(&self, count: usize) -> Result<Vec<Vec<Cost>>> {
        (0..count).map(|round| self.round(round)).collect()
    }

    fn round(&self, round: usize) -> Result<Vec<Cost>> {
        let name = |word: &str| format!("{word}{round}");
        let mut costs = vec![self.create(&name("bridge"), None, &json!([]))?];
        self.clear()?;
        costs.push(self.create(&name("overlay"), Some(&name("first")), &json!([]))?);
        self.clear()?;
        costs.push(self.create(&name("port"), None, &json!([{"TargetPort": 80, "PublishedPort": 8080}]))?);
        self.api()?.delete(&format!("/services/{}", name("port")))?;
        costs.push(self.create(&name("next"), Some(&name("second")), &json!([]))?);
        self.clear()?;
        for version in ["old", "old", "new"] {
            costs.push(self.deploy(&name("shop"), &name(version))?);
        }
        self.clear()?;
        Ok(costs)
    }

    fn api(&self) -> Result<Connection> {
        Connection::open(&self.socket)
    }

    /// Measures the creation of a service, with that of its overlay network if it has one.
    fn create(&self, name: &str, network: Option<&str>, ports: &Value) -> Result<Cost> {
        let container = json!({
            "Image": image_name(), "Args": web_server::ARGS, "Env": [web_server::variable(name)], "StopSignal": "SIGKILL",
        });
        let networks: Vec<Value> = network.iter().map(|name| json!({"Target": name})).collect();
        let service = json!({
            "Name": name,
            "TaskTemplate": {"ContainerSpec": container, "Networks": networks},
            "Mode": {"Replicated": {"Replicas": REPLICAS}},
            "EndpointSpec": {"Ports": ports},
        });
        self.measure(name, || {
            let mut api = self.api()?;
            if let Some(name) = network {
                api.post("/networks/create", &json!({"Name": name, "Driver": "overlay"}))?;
            }
            api.post("/services/create", &service).map(drop)
        })
    }

    /// Measures `docker stack deploy` of a file whose tasks have this mark.
    fn deploy(&self, stack: &str, mark: &str) -> Result<Cost> {
        let service = |n: usize| {
            let service = json!({
                "image": image_name(), "command": web_server::ARGS, "environment": [web_server::variable(mark)],
                "stop_signal": "SIGKILL", "ports": [format!("{}:80", 9000 + n)],
                "deploy": {"replicas": REPLICAS / SERVICES},
            });
            (format!("web{n}"), service)
        };
        let services: serde_json::Map<String, Value> = (0..SERVICES).map(service).collect();
        let dir = place::directory()?;
        let file = dir.path().join("stack.yaml");
        std::fs::write(&file, json!({"version": "3.8", "services": services}).to_string())?;
        let mut command =
            client::docker(&self.socket, &["stack", "deploy", "--resolve-image", "never", "-c"]);
        self.measure(mark, || client::timed(command.arg(&file).arg(stack)).map(drop))
    }

    /// Measures a change until the managers count all tasks as running, and each server with this mark has answered.
    fn measure(&self, mark: &str, change: impl FnOnce() -> Result<()>) -> Result<Cost> {
        let (before, began) = ((self.cpu)()?, Instant::now());
        change()?;
        let (mut api, mut servers) = (self.api()?, web_server::Answers::of(mark));
        until("all servers to answer", || {
            let services = api.get("/services?status=true")?;
            let services = services.as_array().into_iter().flatten();
            let running: u64 = services.filter_map(|one| one["ServiceStatus"]["RunningTasks"].as_u64()).sum();
            Ok(running >= REPLICAS as u64 && servers.count() >= REPLICAS)
        })?;
        let cost = Cost { wall_s: began.elapsed().as_secs_f64(), cpu_s: (self.cpu)()? - before };
        eprintln!("   {mark}: {:.2} s", cost.wall_s);
        Ok(cost)
    }

    /// Removes all services, and waits until their tasks are gone.
    fn clear(&self) -> Result<()> {
        let mut api = self.api()?;
        for service in api.get("/services")?.as_array().into_iter().flatten() {
            api.delete(&format!("/services/{}", service["ID"].as_str().unwrap_or_default()))?;
        }
        until("the tasks to be gone", || Ok(api.get("/tasks")?.as_array().is_none_or(Vec::is_empty)))
    }
}
