//! Duration of commands: `docker` with our socket and with `dockerd`, and `swarmctl`.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::task::block_in_place;

use super::Order;
use super::cluster::{Rig, image_name, sleepers};
use super::docker_hosts::Hosts;
use super::http::Connection;
use super::place;
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};

/// Number of services in a listing, and of tasks of each.
const SERVICES: usize = 10;
const REPLICAS: u64 = 2;
/// Number of services of a stack.
const STACK: usize = 50;
/// Number of containers whose usage is read, and for how long.
const WATCHED: u64 = 100;
const WATCH: Duration = Duration::from_secs(10);
const LIMIT: Duration = Duration::from_secs(120);

/// Returns the milliseconds that a command takes; fails if the command does.
pub(super) fn timed(command: &mut Command) -> Result<f64> {
    let began = Instant::now();
    let said = command.stdin(Stdio::null()).output().with_context(|| format!("run {command:?}"))?;
    let took = began.elapsed().as_secs_f64() * 1e3;
    ensure!(said.status.success(), "{command:?}: {}", String::from_utf8_lossy(&said.stderr));
    Ok(took)
}

pub(super) fn docker(socket: &Path, words: &[&str]) -> Command {
    let mut command = Command::new("docker");
    command.arg("-H").arg(format!("unix://{}", socket.display())).args(words);
    command
}

/// Returns a `swarmctl` command for the daemon of a host.
pub(super) fn swarmctl(order: &Order, rig: &Rig, host: &str, words: &[&str]) -> Command {
    let mut command = Command::new(order.programs.join("swarmctl"));
    command.arg("-H").arg(format!("unix://{}", rig.cluster.socket(host).display())).args(words);
    command
}

/// Runs two measurements in turns, `count` times each.
pub(super) fn turns(
    count: usize,
    mut ours: impl FnMut() -> Result<f64>,
    mut theirs: Option<impl FnMut() -> Result<f64>>,
) -> Result<(Vec<f64>, Vec<f64>)> {
    let (mut mine, mut peers) = (Vec::new(), Vec::new());
    for _ in 0..count {
        mine.push(ours()?);
        if let Some(theirs) = &mut theirs {
            peers.push(theirs()?);
        }
    }
    Ok((mine, peers))
}

pub(super) fn row(name: &str, (ours, theirs): (Vec<f64>, Vec<f64>), target: Target) -> Row {
    let peer = if theirs.is_empty() { Peer::None } else { Peer::in_turns("Docker", &ours, &theirs) };
    Row::new(name, Unit::Milliseconds, Sample::of(ours)).peer(peer).target(target)
}

/// Returns the milliseconds until the complete answer.
fn answered(connection: &mut Connection, path: &str) -> Result<f64> {
    let began = Instant::now();
    connection.exchange("GET", path, "application/json", &[])?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

/// `docker service ls` and `docker ps`.
pub(crate) async fn api(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::up(order, 1).await?;
    let own = rig.api(&rig.leader().await?);
    let mut world = own.watch().await?;
    for n in 0..SERVICES {
        let service = own.create(sleepers(&format!("s{n}"), REPLICAS)).await.context("create")?;
        let all = |world: &super::api::World| world.running(&service).count() as u64 == REPLICAS;
        world.until("all running", LIMIT, all).await?;
    }
    block_in_place(|| {
        let hosts = if order.peers { Some(Hosts::up()?) } else { None };
        if let Some(hosts) = &hosts {
            super::docker::services(hosts, SERVICES, REPLICAS)?;
        }
        let socket = rig.cluster.docker_socket("m1");
        let theirs = hosts.as_ref().map(|hosts| hosts.socket(0));
        let mut rows = Vec::new();
        for words in [&["service", "ls"][..], &["ps"]] {
            let peer = theirs.as_ref().map(|socket| || timed(&mut docker(socket, words)));
            let took = turns(order.times(20, 5), || timed(&mut docker(&socket, words)), peer)?;
            let name = format!("`docker {}` with {SERVICES} services", words.join(" "));
            rows.push(row(&name, took, Target::RatioAtMost(0.5)).detail());
        }
        // The client's own start takes most of that time: measure the answers alone too.
        for path in ["/services?status=true", "/containers/json"] {
            let mut ours = Connection::open(&socket)?;
            let mut peer = theirs.as_ref().map(|socket| Connection::open(socket)).transpose()?;
            let peer = peer.as_mut().map(|peer| || answered(peer, path));
            let took = turns(order.times(100, 20), || answered(&mut ours, path), peer)?;
            rows.push(row(&format!("`GET {path}`"), took, Target::RatioAtMost(0.5)).detail());
        }
        Ok(rows)
    })
}

/// `exec` on this host and on another one; `stats`.
pub(crate) async fn reach(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::of(order, 1, 1).await?;
    let own = rig.api(&rig.leader().await?);
    let mut world = own.watch().await?;
    let service = own.create(sleepers("reach", WATCHED)).await.context("create")?;
    let all = |world: &super::api::World| world.running(&service).count() as u64 == WATCHED;
    world.until("all running", LIMIT, all).await?;
    let on = |host: &str| {
        let is_it = |node: &&swarm_proto::v1::Node| {
            node.description.as_ref().is_some_and(|about| about.hostname == host)
        };
        let node = world.nodes.values().find(is_it).map(|node| node.id.clone()).unwrap_or_default();
        let task = world.running(&service).find(|task| task.node_id == node);
        task.map(|task| task.id.clone()).with_context(|| format!("a task on {host}"))
    };
    let (here, there) = (on("m1")?, on("w1")?);
    block_in_place(|| {
        let exec = |task: &str| timed(&mut swarmctl(order, &rig, "m1", &["exec", task, "true"]));
        let times = order.times(20, 5);
        let (near, far) = turns(times, || exec(&here), Some(|| exec(&there)))?;
        let above = far.iter().zip(&near).map(|(far, near)| far - near).collect();
        let hosts = if order.peers { Some(Hosts::up()?) } else { None };
        let theirs = match &hosts {
            Some(hosts) => {
                let socket = hosts.socket(0);
                timed(&mut docker(&socket, &["run", "-d", "--name", "peer", image_name(), "sleep", "1d"]))?;
                Some(move || timed(&mut docker(&socket, &["exec", "peer", "true"])))
            }
            None => None,
        };
        let exec_true = turns(times, || exec(&here), theirs)?;
        Ok(vec![
            Row::new(
                "`exec` on another host, above the same on this one",
                Unit::Milliseconds,
                Sample::of(above),
            )
            .target(Target::AtMost(50.0))
            .diagnostic(),
            row("`exec` of `true`", exec_true, Target::RatioAtMost(0.3)).detail(),
            Row::new("CPU for `stats` of 100 containers", Unit::Percent, Sample::one(stats(order, &rig)?))
                .target(Target::AtMost(1.0))
                .diagnostic(),
        ])
    })
}

/// Additional CPU use of all hosts while `swarmctl stats` runs.
fn stats(order: &Order, rig: &Rig) -> Result<f64> {
    let used = || {
        let before = rig.cpu()?;
        std::thread::sleep(WATCH);
        Ok::<_, anyhow::Error>(rig.cpu()? - before)
    };
    let idle = used()?;
    let mut command = swarmctl(order, rig, "m1", &["stats"]);
    let mut client =
        command.stdin(Stdio::null()).stdout(Stdio::null()).spawn().context("run swarmctl stats")?;
    let watched = used();
    client.kill().context("end swarmctl stats")?;
    client.wait().context("end swarmctl stats")?;
    Ok((watched? - idle) / WATCH.as_secs_f64() * 100.0)
}

/// `stack deploy` of a file with many services, until they are submitted.
pub(crate) async fn stack(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::up(order, 1).await?;
    rig.leader().await?;
    let dir = place::directory()?;
    let file = stack_file(dir.path())?;
    let file = file.to_str().context("a path of text")?;
    block_in_place(|| {
        let hosts = if order.peers { Some(Hosts::up()?) } else { None };
        let (mut mine, mut peers) = (0, 0);
        let ours = || {
            mine += 1;
            let name = format!("s{mine}");
            let words = ["stack", "deploy", "--detach", "--resolve-image", "never", "-c", file, &name];
            let took = timed(&mut swarmctl(order, &rig, "m1", &words))?;
            timed(&mut swarmctl(order, &rig, "m1", &["stack", "rm", &name]))?;
            Ok(took)
        };
        let theirs = hosts.as_ref().map(|hosts| {
            let socket = hosts.socket(0);
            move || {
                peers += 1;
                let name = format!("s{peers}");
                let words = ["stack", "deploy", "--resolve-image", "never", "-c", file, &name];
                let took = timed(&mut docker(&socket, &words))?;
                timed(&mut docker(&socket, &["stack", "rm", &name]))?;
                Ok(took)
            }
        });
        let took = turns(order.times(5, 2), ours, theirs)?;
        let name = format!("`stack deploy` of {STACK} services, until submitted");
        Ok(vec![row(&name, took, Target::AtMost(300.0)).detail()])
    })
}

/// Writes a stack file of services without tasks, because only their submission is measured.
fn stack_file(dir: &Path) -> Result<PathBuf> {
    let mut text = String::from("version: '3.8'\nservices:\n");
    for n in 0..STACK {
        let image = image_name();
        writeln!(text, "  s{n}: {{image: '{image}', command: sleep 1d, deploy: {{replicas: 0}}}}")?;
    }
    let path = dir.join("stack.yml");
    fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
    Ok(path)
}
