//! Costs that must not grow with the size of a stack or of a cluster.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use nix::sched::{CloneFlags, setns};
use serde_json::{Value, json};
use tokio::task::block_in_place;

use super::client::{swarmctl, timed};
use super::cluster::{Rig, image_name};
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};
use super::{Order, place, web_server};

const SERVICES: u16 = 200;
const FIRST_PORT: u16 = 10_000;
/// One of this many services is probed, with this pause and time limit.
const PROBED: usize = 10;
const PAUSE: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_millis(300);
const TASKS: usize = 400;
const LIMIT: Duration = Duration::from_secs(240);

/// Measures for how long a service of one task is unreachable while it is replaced, alone and with its whole stack.
pub(crate) async fn stack(order: &Order) -> Result<Vec<Row>> {
    let rig = Rig::up(order, 1).await?;
    let leader = rig.leader().await?;
    let dir = place::directory()?;
    let run = |words: &[&str]| timed(&mut swarmctl(order, &rig, &leader, words));
    let deploy = |version: usize| {
        let file = dir.path().join("stack.yaml");
        write_stack(&file, version)?;
        run(&["stack", "deploy", "--resolve-image", "never", "-c", &file.to_string_lossy(), "x"])
    };
    let (mut alone, mut together, mut unchanged) = (Vec::new(), Vec::new(), Vec::new());
    block_in_place(|| {
        deploy(0)?;
        for round in 0..order.times(3, 1) {
            unchanged.push(deploy(round)?);
            alone.push(longest_gap(&rig, 1, || run(&["service", "update", "--force", "x_s0"]))?);
            together.push(longest_gap(&rig, SERVICES, || deploy(round + 1))?);
        }
        anyhow::Ok(())
    })?;
    Ok(vec![
        Row::new(
            "longest gap of a single replica while a deploy replaces 200",
            Unit::Seconds,
            Sample::of(together),
        )
        .peer(Peer::Now("alone", Sample::of(alone)))
        .target(Target::RatioAtMost(3.0)),
        Row::new(
            "`swarmctl stack deploy` of 200 services without a change",
            Unit::Milliseconds,
            Sample::of(unchanged),
        )
        .diagnostic(),
    ])
}

/// The subnet is given so that earlier releases can be measured too.
fn write_stack(file: &Path, version: usize) -> Result<()> {
    let service = |n: u16| {
        let service = json!({
            "image": image_name(), "command": web_server::ARGS, "environment": {"V": version.to_string()},
            "stop_signal": "SIGKILL", "ports": [format!("{}:80", FIRST_PORT + n)],
        });
        (format!("s{n}"), service)
    };
    let services: serde_json::Map<String, Value> = (0..SERVICES).map(service).collect();
    let networks = json!({"default": {"ipam": {"config": [{"subnet": "10.77.0.0/20"}]}}});
    Ok(std::fs::write(file, json!({"services": services, "networks": networks}).to_string())?)
}

/// Returns the longest time in seconds between two connections to any of the first `services`, during a change.
fn longest_gap(rig: &Rig, services: u16, change: impl FnOnce() -> Result<f64>) -> Result<f64> {
    let worker = rig.cluster.hosts().iter().find(|host| host.name == "w1").context("find the worker")?;
    let client = rig.cluster.daemon_pid("m1").context("find the daemon of m1")?;
    let is_over = AtomicBool::new(false);
    let probe = |port: u16| {
        setns(File::open(format!("/proc/{client}/ns/net"))?, CloneFlags::CLONE_NEWNET)?;
        let (mut last, mut gap) = (Instant::now(), Duration::ZERO);
        while !is_over.load(Ordering::Relaxed) {
            if TcpStream::connect_timeout(&SocketAddr::from((worker.address, port)), PATIENCE).is_ok() {
                (gap, last) = (gap.max(last.elapsed()), Instant::now());
            }
            std::thread::sleep(PAUSE);
        }
        anyhow::Ok(gap.max(last.elapsed()))
    };
    std::thread::scope(|scope| {
        let ports = (FIRST_PORT..FIRST_PORT + services).step_by(PROBED);
        let probes: Vec<_> = ports.map(|port| scope.spawn(move || probe(port))).collect();
        let changed = change();
        is_over.store(true, Ordering::Relaxed);
        changed?;
        let mut longest = Duration::ZERO;
        for probe in probes {
            longest = longest.max(probe.join().map_err(|_| anyhow!("a probe panicked"))??);
        }
        Ok(longest.as_secs_f64())
    })
}

/// Result of starting [`TASKS`] tasks.
struct Start {
    wall_s: f64,
    cpu_s: f64,
    created: f64,
}

/// Measures the start of the same tasks on one overlay network, on few hosts and on many.
pub(crate) async fn hosts(order: &Order) -> Result<Vec<Row>> {
    let count = order.times(100, 30);
    let (mut few, mut many) = (Vec::new(), Vec::new());
    for _ in 0..order.times(3, 1) {
        few.push(Box::pin(start(order, 10)).await?);
        many.push(Box::pin(start(order, count)).await?);
    }
    let row = |name: String, unit, value: fn(&Start) -> f64| {
        let sample = |all: &[Start]| Sample::of(all.iter().map(value).collect());
        Row::new(name, unit, sample(&many)).peer(Peer::Now("10 hosts:", sample(&few)))
    };
    Ok(vec![
        row(format!("start {TASKS} tasks on {count} hosts"), Unit::Seconds, |one| one.wall_s),
        row("CPU of all hosts for that".into(), Unit::CpuSeconds, |one| one.cpu_s)
            .target(Target::RatioAtMost(3.0)),
        row("tasks created".into(), Unit::Count, |one| one.created)
            .target(Target::AtMost(TASKS as f64))
            .diagnostic(),
    ])
}

async fn start(order: &Order, hosts: usize) -> Result<Start> {
    let rig = Rig::up(order, hosts - 3).await?;
    let leader = rig.leader().await?;
    let run = |line: &str| {
        block_in_place(|| timed(&mut swarmctl(order, &rig, &leader, &Vec::from_iter(line.split(' ')))))
    };
    run("network create --subnet 10.77.0.0/20 ov")?;
    let mut world = rig.api(&leader).watch().await?;
    let (before, began) = (rig.cpu()?, Instant::now());
    let (image, args) = (image_name(), web_server::ARGS.join(" "));
    run(&format!(
        "service create -qd --name t --network ov --stop-signal SIGKILL --replicas {TASKS} {image} {args}"
    ))?;
    let created = std::cell::RefCell::new(BTreeSet::new());
    let all_run = |world: &super::api::World| {
        created.borrow_mut().extend(world.tasks.keys().cloned());
        let service = world.tasks.values().next().map(|task| task.service_id.as_str());
        service.is_some_and(|service| world.running(service).count() >= TASKS)
    };
    let seen = world.until("all tasks running", LIMIT, all_run).await?;
    let (wall_s, cpu_s) = (seen.duration_since(began).as_secs_f64(), rig.cpu()? - before);
    let created = created.borrow().len();
    eprintln!("   {hosts} hosts: {wall_s:.1} s, {cpu_s:.1} CPU s, {created} tasks created");
    Ok(Start { wall_s, cpu_s, created: created as f64 })
}
