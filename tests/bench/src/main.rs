//! `cargo xtask bench`: runs benchmarks, and prints the tables of `docs/benchmarks.md` and the missed targets.
//!
//! Each benchmark has a file. They share the cluster, the peers to compare with, and the report.
#![allow(clippy::print_stdout, reason = "prints a table for people")]

mod address;
mod agents;
mod api;
mod client;
mod cluster;
mod cpu;
mod deploy;
mod docker;
mod docker_hosts;
mod etcd;
mod failover;
mod http;
mod https;
mod idle;
mod images;
mod kv;
mod large;
mod logs;
mod loss;
mod machine;
mod member;
mod network;
mod outage;
mod place;
mod program;
mod rate;
mod report;
mod restart;
mod run;
mod sample;
mod scheduler;
mod size;
mod standby;
mod start;
mod table;
mod ui;
mod web_server;
mod writes;

use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};

use machine::Machine;
use report::{Report, Section};
use table::Row;
use tokio::signal::unix::{SignalKind, signal};

const HELP: &str = "\
cargo xtask bench [NAME…] [--peers] [--quick]

  size       programs of the packages, after `cargo xtask dist`
  start      create + start of one container, against bare crun (and runc)
  writes     log writes of 256 B, three managers on loopback with fsync, against etcd
  scheduler  decisions a second, alone
  idle       memory and CPU of a cluster that does nothing; of a container's supervisor
  deploy     100 web servers on four hosts until all answer, in each kind of network and as a stack, against Docker Swarm
  gap        time for which a service is unreachable in a deploy of 200, against alone; that deploy without a change
  hosts      400 tasks on one overlay network: 100 hosts (30 with --quick) against 10
  agents     500, 2 000 and 5 000 agents (500 with --quick) with 30 simulated tasks each: a deploy, rest, the power loss
             of the leader and of a tenth of them. SWARM_BENCH_AGENTS=N,N… sets other sizes
  ports      the same with 2 000 agents (500 with --quick) and a published port for each service
  restart    container killed -> its replacement runs, delay 0
  rate       services created a second, 1 and 8 clients
  failover   leader killed -> next write accepted; clean hand-over
  loss       host killed -> Down -> its tasks run elsewhere
  outage     requests that fail or take over 2 s when a host fails
  address    a floating address after a power loss, against keepalived; in a drain; through an upgrade
  run        `docker run` on a bridge network, one after the other and 100 at once, against dockerd
  logs       lines that `gelf` and `fluentd` deliver over TCP, against dockerd
  api        `docker service ls` and `docker ps`, against dockerd
  reach      `exec` here and on another host, against Docker's; `stats` of 100 containers
  stack      `stack deploy` of 50 services until they are submitted, against Docker Swarm
  ui         the web interface with 500 services and 5 000 tasks: first picture, scrolling, a change, ten tabs
  images     pull of 200 MB in ten layers, build of ten steps, against dockerd
  standby    age of a standby copy, freeze and CPU with 50 000 files and with 100 000 extents, written and idle
  http       requests by HTTPS through the proxy of a node, against nginx and haproxy; Caddy and Traefik if in PATH
  network    virtual addresses and published ports against no way in between and haproxy; throughput; a
             thousand services; names; a dead task among a hundred nodes; rules flushed -> repaired

Without a name: all of them. Needs root. `cargo xtask bench build` measures build times instead.
--peers   installs Debian's docker.io, containerd, runc, crun and etcd and measures them in the same run.
          A `dockerd` that is first in PATH is taken instead
--quick   fewer repetitions
`network` and `http` install Debian's haproxy, `http` nginx, and `address` keepalived, in any case: targets are ratios to them.";

/// Options of the command line.
pub(crate) struct Order {
    pub(crate) peers: bool,
    pub(crate) quick: bool,
    /// Directory of swarmd, swarmd-shim and swarmctl.
    pub(crate) programs: PathBuf,
}

impl Order {
    /// Returns the number of repetitions: `full`, or `quick` with `--quick`.
    pub(crate) fn times(&self, full: usize, quick: usize) -> usize {
        if self.quick { quick } else { full }
    }
}

type Rows<'a> = Pin<Box<dyn Future<Output = Result<Vec<Row>>> + 'a>>;
type Bench = for<'a> fn(&'a Order) -> Rows<'a>;

/// Benchmarks with little load come first.
const BENCHES: &[(&str, Section, Bench)] = &[
    ("size", Section::Clusters, |order| Box::pin(async move { size::run(order) })),
    ("start", Section::Deploys, |order| Box::pin(start::run(order))),
    ("writes", Section::Clusters, |order| Box::pin(writes::run(order))),
    ("scheduler", Section::Clusters, |order| Box::pin(scheduler::run(order))),
    ("idle", Section::Clusters, |order| Box::pin(idle::run(order))),
    ("deploy", Section::Deploys, |order| Box::pin(deploy::run(order))),
    ("restart", Section::Failures, |order| Box::pin(restart::run(order))),
    ("rate", Section::Clusters, |order| Box::pin(rate::run(order))),
    ("failover", Section::Failures, |order| Box::pin(failover::run(order))),
    ("loss", Section::Failures, |order| Box::pin(loss::run(order))),
    ("outage", Section::Failures, |order| Box::pin(outage::run(order))),
    ("address", Section::Failures, |order| Box::pin(address::run(order))),
    ("run", Section::Deploys, |order| Box::pin(run::run(order))),
    ("logs", Section::Clusters, |order| Box::pin(logs::run(order))),
    ("api", Section::Clusters, |order| Box::pin(client::api(order))),
    ("reach", Section::Clusters, |order| Box::pin(client::reach(order))),
    ("stack", Section::Deploys, |order| Box::pin(client::stack(order))),
    ("ui", Section::Clusters, |order| Box::pin(ui::run(order))),
    ("images", Section::Deploys, |order| Box::pin(images::run(order))),
    ("standby", Section::Volumes, |order| Box::pin(standby::files(order))),
    ("standby", Section::Volumes, |order| Box::pin(standby::extents(order))),
    ("http", Section::Networks, |order| Box::pin(https::run(order))),
    // one name for several parts, each of which may fail alone
    ("network", Section::Networks, |order| Box::pin(network::names(order))),
    ("network", Section::Networks, |order| Box::pin(network::scale(order))),
    ("network", Section::Networks, |order| Box::pin(network::traffic(order))),
    ("network", Section::Networks, |order| Box::pin(network::deaths(order))),
    ("gap", Section::Deploys, |order| Box::pin(large::stack(order))),
    ("hosts", Section::Deploys, |order| Box::pin(large::hosts(order))),
    ("agents", Section::LargeClusters, |order| Box::pin(agents::run(order))),
    ("ports", Section::LargeClusters, |order| Box::pin(agents::with_ports(order))),
];

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the benchmarks of the command line.
fn run(words: &[String]) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("start tokio")?;
    if let [first, rest @ ..] = words
        && first == member::WORD
    {
        return runtime.block_on(member::run(rest));
    }
    if let [first, rest @ ..] = words
        && first == agents::WORD
    {
        return runtime.block_on(agents::serve(rest));
    }
    if let [first, rest @ ..] = words
        && first == start::WORD
    {
        return start::serve(rest);
    }
    if words == [docker_hosts::WORD] {
        return docker_hosts::serve();
    }
    if let [first, rest @ ..] = words
        && let Some(ended) = network::part(first, rest)
    {
        return ended;
    }
    if words.iter().any(|word| word == "--help" || word == "-h" || word == "help") {
        println!("{HELP}");
        return Ok(());
    }
    let names: Vec<&str> = words.iter().map(String::as_str).filter(|word| !word.starts_with('-')).collect();
    if let Some(name) = names.iter().find(|name| !BENCHES.iter().any(|(known, ..)| known == *name)) {
        bail!("no bench `{name}`\n\n{HELP}");
    }
    if let Some(flag) =
        words.iter().find(|word| word.starts_with('-') && !["--peers", "--quick"].contains(&word.as_str()))
    {
        bail!("no flag `{flag}`\n\n{HELP}");
    }
    let has = |flag: &str| words.iter().any(|word| word == flag);
    let order = Order { peers: has("--peers"), quick: has("--quick"), programs: program::directory()? };
    runtime.block_on(async {
        let mut told = signal(SignalKind::terminate()).context("listen for signals")?;
        // after Ctrl-C too, dropping the values removes clusters and processes
        tokio::select! {
            ended = measure(&order, &names) => ended,
            _ = tokio::signal::ctrl_c() => bail!("interrupted; what was up is removed"),
            _ = told.recv() => bail!("told to end; what was up is removed"),
        }
    })
}

async fn measure(order: &Order, names: &[&str]) -> Result<()> {
    if order.peers {
        program::install_peers()?;
    }
    let machine = Machine::look();
    println!("{machine}");
    println!("swarmd   {}", program::version(&order.programs.join("swarmd"))?);
    if order.peers {
        println!("docker   {}", program::version(&program::dockerd()?)?);
    }
    let mut report = Report::default();
    let mut broken = Vec::new();
    for (name, section, bench) in BENCHES.iter().filter(|(name, ..)| names.is_empty() || names.contains(name))
    {
        eprintln!("== {name} ({})", machine::load());
        match bench(order).await {
            Ok(rows) => {
                rows.iter().for_each(|row| eprintln!("   {}", row.line()));
                report.add(*section, rows);
            }
            Err(error) => {
                eprintln!("   FAILED: {error:#}");
                broken.push(*name);
            }
        }
    }
    print!("\n{report}");
    report.missed().for_each(|row| println!("{}", row.line()));
    println!("load at the end: {}", machine::load());
    if broken.is_empty() { Ok(()) } else { bail!("benches that failed: {}", broken.join(" ")) }
}
