//! The web interface in Chromium, with 500 services and 5 000 tasks on simulated nodes. `web/page/bench.js` drives the browser.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use swarm_types::meta::STACK_LABEL;
use swarm_types::task::state::TaskState;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use super::api::World;
use super::cluster::sleepers;
use super::network::nodes::Cluster;
use super::sample::Sample;
use super::table::{Row, Target, Unit};
use super::{Order, place};

pub(crate) const WORD: &str = "simulated-services";
const NODES: usize = 25;
const STACKS: usize = 50;
const SERVICES: usize = 500;
const REPLICAS: usize = 10;
const LIMIT: Duration = Duration::from_secs(300);

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    let folder = place::directory()?;
    let mut nodes = Command::new(std::env::current_exe().context("find this program")?);
    nodes.arg(WORD).arg(folder.path()).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut nodes = nodes.spawn().context("start the nodes")?;
    let mut lines = BufReader::new(nodes.stdout.take().context("their output")?).lines();
    let socket = lines.next_line().await?.context("the nodes have ended")?;
    let mut browser = Command::new("node");
    browser.arg("bench.js").arg(nodes.id().context("the nodes have ended")?.to_string());
    browser.arg(order.times(9, 3).to_string()).current_dir("web/page");
    browser.env("SWARMCTL", order.programs.join("swarmctl")).env("SWARM_HOST", format!("unix://{socket}"));
    let browser = browser.stderr(Stdio::inherit()).stdout(Stdio::piped()).kill_on_drop(true).spawn();
    let output = tokio::time::timeout(LIMIT, browser.context("start node")?.wait_with_output()).await??;
    nodes.kill().await.context("stop the nodes")?;
    ensure!(output.status.success(), "the browser: {}", output.status);
    let mut figures: BTreeMap<String, Vec<f64>> = serde_json::from_slice(&output.stdout)?;
    let mut row = |key: &str, name: &str, unit, target| {
        let values = figures.remove(key).with_context(|| format!("no figure for {key}"))?;
        anyhow::Ok(Row::new(name, unit, Sample::of(values)).target(target))
    };
    Ok(vec![
        row(
            "firstPicture",
            "the web interface shows 500 services with 5000 tasks",
            Unit::Milliseconds,
            Target::AtMost(1000.0),
        )?,
        row("allTasks", "it has all tasks", Unit::Milliseconds, Target::None)?.diagnostic(),
        row("frame", "a frame while it scrolls, p99", Unit::Milliseconds, Target::AtMost(50.0))?
            .p99()
            .diagnostic(),
        row("change", "it shows a task of `service scale`", Unit::Milliseconds, Target::AtMost(200.0))?
            .diagnostic(),
        row("tabs", "memory of the daemons for ten tabs", Unit::Megabytes, Target::AtMost(10.0))?
            .diagnostic(),
        row("tabsAtOnce", "the same if they open at once", Unit::Megabytes, Target::AtMost(10.0))?
            .diagnostic(),
    ])
}

/// Runs the nodes with their services. Prints the socket of the manager when all tasks run.
pub(crate) fn simulate(words: &[String]) -> Result<()> {
    let [folder] = words else { bail!("{WORD} FOLDER") };
    swarm_sys::tls::install_provider();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start tokio")?;
    runtime.block_on(async {
        let cluster = Cluster::start(Path::new(folder), Path::new(folder), 1, NODES).await?;
        cluster.joined().await?;
        for number in 0..SERVICES {
            let stack = format!("app{}", number % STACKS);
            let mut spec = sleepers(&format!("{stack}_part{}", number / STACKS), REPLICAS as u64);
            spec.annotations.get_or_insert_default().labels.insert(STACK_LABEL.into(), stack);
            cluster.api.create(spec).await.context("create a service")?;
        }
        let all_run = |world: &World| {
            let states =
                world.tasks.values().filter_map(|task| task.status.as_ref().map(|status| status.state));
            states.filter(|state| *state == TaskState::Running.number()).count() == SERVICES * REPLICAS
        };
        cluster.api.watch().await?.until("all running", LIMIT, all_run).await?;
        println!("{}", cluster.socket().display());
        std::future::pending().await
    })
}
