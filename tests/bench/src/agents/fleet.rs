//! Many agents in one process on the host `client`. Each joins with the token and has its own certificate and connection.
//!
//! `bench agent-fleet ADDR FIRST END DIR` reads the token from its input. It answers each further line with its [`Status`], and
//! ends with the input.

use std::ops::Range;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures::{StreamExt, TryStreamExt, stream};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, raise};
use swarm_node::{SystemClock, join_without_daemon};
use swarm_proto::v1;
use swarm_types::id::Seed;
use swarm_types::time::Clock;
use swarm_worker_agent::fake::FakeExecutor;
use swarm_worker_agent::{Agent, Handle, Settings};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::cluster::Rig;
use crate::cpu;

pub(crate) const WORD: &str = "agent-fleet";
/// Joins at a time: fewer than a manager accepts without a certificate.
const JOINS: usize = 16;
const JOIN_ATTEMPTS: usize = 5;

/// State of a fleet.
pub(super) struct Status {
    /// Agents with a session.
    pub(super) connected: usize,
    /// Running containers.
    pub(super) containers: usize,
    pub(super) cpu_s: f64,
    pub(super) memory_mib: f64,
}

/// Process of a fleet, which dies when this is dropped.
pub(super) struct Fleet {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    _process: Child,
    _dir: TempDir,
}

impl Fleet {
    /// Starts the agents with these numbers, and returns when all have joined.
    pub(super) async fn start(
        rig: &Rig,
        tokens: &v1::GetJoinTokensResponse,
        numbers: Range<usize>,
    ) -> Result<Fleet> {
        // In memory, so that the journals of all nodes do not share the managers' disk.
        let dir = tempfile::Builder::new().prefix("swarm-bench-").tempdir_in("/dev/shm")?;
        let addr = tokens.manager_addrs.first().context("find a manager")?;
        let words = [WORD, addr, &numbers.start.to_string(), &numbers.end.to_string()].map(Into::into);
        let argv = [&[std::env::current_exe()?.into()], &words[..], &[dir.path().into()]].concat();
        let mut command = Command::from(rig.cluster.command("client", &argv)?);
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start the agents")?;
        let (input, output) = process.stdin.take().zip(process.stdout.take()).context("open the pipes")?;
        let mut fleet = Fleet { input, output: BufReader::new(output).lines(), _process: process, _dir: dir };
        fleet.input.write_all(format!("{}\n", tokens.worker).as_bytes()).await?;
        fleet.status("").await?;
        Ok(fleet)
    }

    /// Returns the state. Sessions with the manager at `former` do not count.
    pub(super) async fn status(&mut self, former: &str) -> Result<Status> {
        self.input.write_all(format!("{former}\n").as_bytes()).await.context("the agents have ended")?;
        let line = self.output.next_line().await?.context("the agents have ended")?;
        let (connected, containers, cpu_s, memory_mib) = serde_json::from_str(&line)?;
        Ok(Status { connected, containers, cpu_s, memory_mib })
    }
}

/// Runs a fleet.
pub(crate) async fn serve(words: &[String]) -> Result<()> {
    let [addr, first, end, dir] = words else { bail!("{WORD} ADDR FIRST END DIR") };
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let token = read_line().await?.context("read the token")?;
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let joins =
        stream::iter(first.parse()?..end.parse()?).map(|n| join(addr, &token, n, Path::new(dir), &clock));
    let (mut joins, mut running, mut nodes) = (joins.buffer_unordered(JOINS), JoinSet::new(), Vec::new());
    while let Some((agent, handle, executor)) = joins.try_next().await? {
        running.spawn(Box::pin(agent.run(CancellationToken::new())));
        nodes.push((handle.status(), executor, handle));
    }
    let pid = std::process::id().cast_signed();
    while let Some(former) = read_line().await? {
        let managers = nodes.iter().filter_map(|(status, ..)| status.borrow().manager.clone());
        let connected = managers.filter(|manager| *manager != former).count();
        let containers: usize = nodes.iter().map(|(_, executor, _)| executor.running().len()).sum();
        println!(
            "{}",
            serde_json::json!([connected, containers, cpu::of_process(pid)?, cpu::resident_memory(pid)?])
        );
    }
    // All agents are lost at once.
    Ok(raise(Signal::SIGKILL)?)
}

async fn read_line() -> Result<Option<String>> {
    Ok(tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?.transpose()?)
}

async fn join(
    addr: &str,
    token: &str,
    number: u64,
    dir: &Path,
    clock: &Arc<dyn Clock>,
) -> Result<(Agent, Handle, Arc<FakeExecutor>)> {
    let name = format!("agent{number}");
    let mut attempts = 1..JOIN_ATTEMPTS;
    let (node, managers, dialer) = loop {
        match join_without_daemon(addr, token, &name, clock).await {
            Ok(joined) => break joined,
            Err(error) if attempts.next().is_some() => eprintln!("   {name} joins again: {error:#}"),
            Err(error) => return Err(error.context(format!("join {name}"))),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    let executor = FakeExecutor::new(&name);
    executor.fake_networks().discard_sets();
    // Without a port of the tunnel, so that the leader sends no probes to its addresses.
    executor.fake_networks().change_status(|status| {
        (status.description.encryption, status.description.keys) =
            ("kernel".into(), vec![format!("{number:042}0=")]);
    });
    let state_dir = dir.join(&name);
    std::fs::create_dir(&state_dir)?;
    let settings = Settings { node, state_dir, managers };
    let (agent, handle) = Agent::new(settings, dialer, executor.clone(), clock.clone(), Seed(number));
    Ok((agent, handle, executor))
}
