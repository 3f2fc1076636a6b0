//! The control plane with thousands of nodes: three real managers, and real agents whose containers are simulated.

mod fleet;
mod workload;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use swarm_proto::v1;
use tokio::time::sleep;
use v1::node_status::State;

use super::api::Api;
use super::cluster::Rig;
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};
use super::{Order, cpu, failover};
use fleet::Fleet;
pub(crate) use fleet::{WORD, serve};
use workload::Workload;

/// Numbers of agents. The targets are those of the last one.
const STEPS: [usize; 3] = [500, 2000, 5000];
/// Variable with other numbers, separated by commas.
const STEPS_VARIABLE: &str = "SWARM_BENCH_AGENTS";
/// Two rounds of the alerts, which call every node.
const REST: Duration = Duration::from_secs(30);
/// Time for the cluster to settle. Twice that is more than four heartbeats of the largest one.
const AFTERMATH: Duration = Duration::from_secs(15);
const LIMIT: Duration = Duration::from_secs(400);
const LEADER_MEMORY: Target = Target::AtMost(2048.0);
/// Memory in MiB that a run leaves to the machine.
const RESERVE: f64 = 6144.0;

/// Measures each size with services on networks of their own.
pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    Box::pin(measure(order, &STEPS[..order.times(STEPS.len(), 1)], false)).await
}

/// Measures one size with a published port for each service, which every node forwards.
pub(crate) async fn with_ports(order: &Order) -> Result<Vec<Row>> {
    Box::pin(measure(order, &[order.times(STEPS[1], STEPS[0])], true)).await
}

async fn measure(order: &Order, steps: &[usize], has_ports: bool) -> Result<Vec<Row>> {
    let steps = match std::env::var(STEPS_VARIABLE) {
        Ok(list) => list.split(',').map(str::parse).collect::<Result<_, _>>().context(STEPS_VARIABLE)?,
        Err(_) => steps.to_vec(),
    };
    let (mut rows, mut first) = (Vec::new(), None);
    for agents in steps {
        let mut step = Step::begin(order, agents, has_ports).await?;
        let per_task = Box::pin(step.deploy()).await?;
        let base = Peer::Now("first step", Sample::one(*first.get_or_insert(per_task)));
        let cost = row("CPU of the three managers for each task", Unit::CpuMicroseconds, per_task);
        step.push(cost.peer(base).target(Target::RatioAtMost(2.0)));
        step.rest().await?;
        Box::pin(step.lose_leader()).await?;
        Box::pin(step.lose_agents()).await?;
        rows.append(&mut step.rows);
    }
    Ok(rows)
}

/// One cluster and its results. The fields are dropped in this order.
struct Step {
    /// Nine tenths of the agents.
    staying: Fleet,
    /// The other agents, until they are lost.
    leaving: Option<Fleet>,
    rig: Rig,
    workload: Workload,
    agents: usize,
    rows: Vec<Row>,
}

impl Step {
    /// Starts the managers and joins the agents. With published ports there is a real worker too, which shows their cost for a
    /// node.
    async fn begin(order: &Order, agents: usize, has_ports: bool) -> Result<Step> {
        let rig = Rig::up(order, usize::from(has_ports)).await?;
        let api = rig.api(&rig.leader().await?);
        for node in api.nodes().await?.into_iter().filter_map(|entry| entry.node) {
            drain(&api, &node.id).await?;
        }
        let workload = Workload::new(agents, has_ports);
        workload.prepare(&api).await?;
        let tokens =
            api.control.clone().get_join_tokens(v1::GetJoinTokensRequest::default()).await?.into_inner();
        let (began, lost) = (Instant::now(), agents / 10);
        let staying = Fleet::start(&rig, &tokens, lost..agents).await?;
        let leaving = Some(Fleet::start(&rig, &tokens, 0..lost).await?);
        let mut step = Step { staying, leaving, rig, workload, agents, rows: Vec::new() };
        step.until_connected("").await?;
        // An agent is connected before its state is committed, and that change must not count as a failure.
        while states(&api).await?.iter().any(|(_, state, _)| *state != State::Ready) {
            pause(began, "all agents to be Ready").await?;
        }
        step.push(seconds("until all agents have joined", began).diagnostic());
        Ok(step)
    }

    /// Deploys all services, and returns the managers' CPU microseconds for each task.
    async fn deploy(&mut self) -> Result<f64> {
        let api = self.rig.api(&self.leader().await?.0);
        let nodes = states(&api).await?;
        let (managers, agents, began) = (self.managers_cpu()?, self.usage().await?.cpu_s, Instant::now());
        let all_run = async {
            self.workload.create(&api).await?;
            self.workload.until_running(&api).await
        };
        let latencies = workload::probe_during(&api, Box::pin(all_run)).await?;
        self.push(seconds("until all tasks run", began).target(Target::AtMost(120.0)));
        let (managers, usage) = (self.managers_cpu()? - managers, self.usage().await?);
        let [scaling, inspecting] = latencies;
        let latency = |name: &str, sample| {
            let row = Row::new(format!("{name} another service meanwhile, p99"), Unit::Seconds, sample);
            row.p99().target(Target::AtMost(1.0))
        };
        self.push(latency("scaling", scaling));
        self.push(latency("inspecting", inspecting).diagnostic());
        let changed = states(&api).await?.difference(&nodes).count();
        self.push(none("living nodes given up in the deploy", changed));
        self.push(row("CPU of all agents", Unit::CpuSeconds, usage.cpu_s - agents).diagnostic());
        self.push(row("memory of all agents", Unit::MiB, usage.memory_mib).diagnostic());
        if let Some(worker) = self.rig.cluster.daemon_pid("w1") {
            let (cpu, memory) = (cpu::of_process(worker)?, cpu::memory(worker, "Rss")?);
            self.push(row("CPU of a real worker's daemon", Unit::CpuSeconds, cpu).diagnostic());
            self.push(row("memory of a real worker's daemon", Unit::MiB, memory));
        }
        Ok(managers * 1e6 / self.workload.tasks() as f64)
    }

    async fn rest(&mut self) -> Result<()> {
        sleep(AFTERMATH).await;
        let leader = self.leader().await?.0;
        let follower =
            self.rig.managers().into_iter().find(|host| *host != leader).context("find a follower")?;
        let pids = [self.pid(&leader)?, self.pid(&follower)?];
        let before = cpu::of_process(pids[0])?;
        sleep(REST).await;
        let percent = (cpu::of_process(pids[0])? - before) / REST.as_secs_f64() * 100.0;
        self.push(row("CPU of the leader at rest", Unit::Percent, percent).target(Target::AtMost(50.0)));
        let [leader, follower] = [cpu::memory(pids[0], "Rss")?, cpu::memory(pids[1], "Rss")?];
        self.push(row("memory of the leader", Unit::MiB, leader).target(LEADER_MEMORY));
        self.push(row("memory of a follower", Unit::MiB, follower));
        Ok(())
    }

    async fn lose_leader(&mut self) -> Result<()> {
        let (leader, addr) = self.leader().await?;
        let api = self.other_than(&leader)?;
        let (tasks, nodes) = (self.workload.task_ids(&api).await?, states(&api).await?);
        let (rig, began) = (&self.rig, Instant::now());
        // Without the cut, the kernel would close the connections, and the agents would notice the loss at once.
        let lose_power =
            || rig.cluster.cut(&leader).and_then(|()| rig.cluster.kill(&leader)).context("kill the leader");
        let gap = failover::gap(rig, &leader, 0, lose_power).await?.as_secs_f64();
        let resumed = row("the leader loses power: until writes resume", Unit::Seconds, gap);
        self.push(resumed.target(Target::AtMost(3.0)));
        self.until_connected(&addr).await?;
        self.push(seconds("until all agents are connected again", began));
        sleep(AFTERMATH * 2).await;
        let changed = states(&api).await?.difference(&nodes).count();
        self.push(none("living nodes given up after that", changed));
        let new = self.workload.task_ids(&api).await?.difference(&tasks).count();
        self.push(none("tasks replaced after that", new));
        let memory = cpu::memory(self.pid(&self.leader().await?.0)?, "Rss")?;
        self.push(row("memory of the next leader", Unit::MiB, memory).target(LEADER_MEMORY).diagnostic());
        self.rig.cluster.start(&leader).with_context(|| format!("start {leader}"))?;
        self.rig.cluster.heal(&leader).with_context(|| format!("connect {leader}"))?;
        // Nodes that were late for the new leader count as an overload for 16 heartbeats, in which others are given up slowly.
        sleep(AFTERMATH + Duration::from_millis(16 * self.agents as u64)).await;
        self.workload.until_running(&api).await
    }

    async fn lose_agents(&mut self) -> Result<()> {
        let api = self.rig.api(&self.leader().await?.0);
        let began = Instant::now();
        drop(self.leaving.take());
        // The agents are asked, because the managers count the lost tasks as running until they give up the nodes.
        while self.staying.status("").await?.containers < self.workload.tasks() {
            pause(began, "the tasks of the lost agents").await?;
        }
        self.workload.until_running(&api).await?;
        let row = seconds("a tenth of the agents is lost: until their tasks run", began);
        self.push(row.target(Target::AtMost(30.0)));
        Ok(())
    }

    /// Waits until each agent has a session with a manager at another address than `former`.
    async fn until_connected(&mut self, former: &str) -> Result<()> {
        let began = Instant::now();
        loop {
            let mut connected = self.staying.status(former).await?.connected;
            if let Some(leaving) = &mut self.leaving {
                connected += leaving.status(former).await?.connected;
            }
            if connected == self.agents {
                return Ok(());
            }
            pause(began, "all agents to connect").await.with_context(|| format!("{connected} are"))?;
        }
    }

    async fn usage(&mut self) -> Result<fleet::Status> {
        let mut all = self.staying.status("").await?;
        if let Some(leaving) = &mut self.leaving {
            let other = leaving.status("").await?;
            (all.cpu_s, all.memory_mib) = (all.cpu_s + other.cpu_s, all.memory_mib + other.memory_mib);
        }
        Ok(all)
    }

    /// Returns the host and the address of the leader.
    async fn leader(&self) -> Result<(String, String)> {
        let managers = self.rig.managers();
        let running = managers.iter().find(|host| self.pid(host).is_ok()).context("no manager runs")?;
        let leads = |entry: v1::NodeEntry| {
            let manager = entry.manager.filter(|manager| manager.leader)?;
            Some((entry.node?.description?.hostname, manager.addr))
        };
        self.rig.api(running).nodes().await?.into_iter().find_map(leads).context("find the leader")
    }

    fn other_than(&self, host: &str) -> Result<Api> {
        let other = self.rig.managers().into_iter().find(|other| other != host);
        Ok(self.rig.api(&other.context("find another manager")?))
    }

    fn pid(&self, host: &str) -> Result<i32> {
        self.rig.cluster.daemon_pid(host).with_context(|| format!("the daemon of {host} has ended"))
    }

    fn managers_cpu(&self) -> Result<f64> {
        self.rig.managers().iter().map(|host| cpu::of_process(self.pid(host)?)).sum()
    }

    /// Prints the row at once, because a step takes minutes.
    fn push(&mut self, row: Row) {
        let ports = if self.workload.has_ports { ", with ports" } else { "" };
        let row = row.column(format!("{} agents{ports}", self.agents));
        eprintln!("   ... {}", row.line());
        self.rows.push(row);
    }
}

fn row(name: &str, unit: Unit, value: f64) -> Row {
    Row::new(name, unit, Sample::one(value))
}

fn seconds(name: &str, since: Instant) -> Row {
    row(name, Unit::Seconds, since.elapsed().as_secs_f64())
}

/// Returns the row of a count that must be zero.
fn none(name: &str, count: usize) -> Row {
    row(name, Unit::Count, count as f64).target(Target::AtMost(0.0))
}

/// Keeps tasks off a real node.
async fn drain(api: &Api, id: &str) -> Result<()> {
    let node = api.nodes().await?.into_iter().filter_map(|entry| entry.node).find(|node| node.id == id);
    let node = node.context("find the node")?;
    let spec = node.spec.map(|spec| v1::NodeSpec { availability: v1::Availability::Drain.into(), ..spec });
    let request =
        v1::UpdateNodeRequest { node_id: node.id, version: node.meta.unwrap_or_default().version, spec };
    api.control.clone().update_node(request).await.map(drop).context("drain a node")
}

/// Returns each simulated node with its state and the start of that, so that a node which was Down for a moment differs.
async fn states(api: &Api) -> Result<BTreeSet<(String, State, u64)>> {
    let nodes = api.nodes().await?.into_iter().filter(|entry| entry.manager.is_none());
    let state = |node: v1::Node| node.status.map(|status| (node.id, status.state(), status.since_ms));
    Ok(nodes.filter_map(|entry| state(entry.node?)).collect())
}

/// Waits between two checks. Fails after [`LIMIT`], or if the machine runs short of memory.
async fn pause(began: Instant, what: &str) -> Result<()> {
    if began.elapsed() > LIMIT {
        bail!("wait for {what}: not in {} s", LIMIT.as_secs());
    }
    let free = cpu::available_memory()?;
    ensure!(
        free > RESERVE,
        "wait for {what}: only {free:.0} MiB of memory are left; set {STEPS_VARIABLE} lower"
    );
    sleep(Duration::from_millis(500)).await;
    Ok(())
}
