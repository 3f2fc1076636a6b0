//! Requests by HTTPS through the proxy of a node, nginx, haproxy, Caddy and Traefik, in turns, to the same server. All of them
//! run on the loopback interface, with TLS 1.3, a thread or process for each CPU, and one log line for each request.

mod installed;
mod load;
mod proxy;

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::Order;
use super::sample::Sample;
use super::table::{Peer, Row, Target, Unit};
use super::{cpu, place, program};
use load::{Kind, Load, Measured};
use proxy::{NAME, Proxies, Proxy};

/// Duration of one turn.
const TURN: Duration = Duration::from_secs(2);
/// Time limit for the first answer of a proxy, and the duration of an attempt.
const READY: Duration = Duration::from_secs(10);
const ATTEMPT: Duration = Duration::from_millis(100);
/// Requests for each second at which latencies are compared: about half of what one processor serves.
const RATE: f64 = 3000.0;

/// Requests of a row.
struct Case {
    name: &'static str,
    kind: Kind,
    path: &'static str,
}

const CASES: [Case; 3] = [
    Case { name: "an HTTPS request of 1 kB", kind: Kind::Kept, path: "/1k" },
    Case { name: "an HTTPS request of 1 kB on a new connection", kind: Kind::New, path: "/1k" },
    Case { name: "an HTTPS request of 1 MB", kind: Kind::Kept, path: "/1m" },
];

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    program::install(&[("nginx", "nginx"), ("haproxy", "haproxy")])
        .context("install proxies to measure against")?;
    // For this client and, as they inherit it, for the proxies.
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let dir = place::directory()?;
    let proxies = Proxies::start(order, dir.path()).context("start the proxies")?;
    for proxy in &proxies.all {
        until_ready(&proxies, proxy).await.with_context(|| format!("start {}", proxy.name))?;
    }
    let mut rows = Vec::new();
    for case in &CASES {
        rows.extend(costs(order, &proxies, case).await.with_context(|| case.name)?);
    }
    rows.extend(latencies(order, &proxies).await.context("measure latencies")?);
    rows.extend(idle(order, &proxies).await.context("measure idle connections")?);
    Ok(rows)
}

/// Waits until a proxy forwards requests. Traefik listens before it has its routes and certificates.
async fn until_ready(proxies: &Proxies, proxy: &Proxy) -> Result<()> {
    let (load, end) = (Load::to(proxy.addr, &proxies.root), Instant::now() + READY);
    loop {
        match load.run(Kind::Kept, "/1k", ATTEMPT, None).await {
            Err(_) if Instant::now() < end => tokio::time::sleep(ATTEMPT).await,
            answered => return answered.map(drop),
        }
    }
}

/// Returns a row for each peer. `values`: those of all proxies, in their order. Only the first one, nginx, has the target.
fn compared(
    proxies: &Proxies,
    values: &[Vec<f64>],
    target: Target,
    row: impl Fn(&'static str, &[f64]) -> Row,
) -> Vec<Row> {
    let targets = std::iter::once(target).chain(std::iter::repeat_with(|| Target::None));
    let peers = proxies.all.iter().zip(values).skip(1).zip(targets);
    peers.map(|((proxy, theirs), target)| row(proxy.name, theirs).target(target)).collect()
}

/// Measures the CPU time of a request: ours in turns with each peer.
async fn costs(order: &Order, proxies: &Proxies, case: &Case) -> Result<Vec<Row>> {
    let mut costs: Vec<Vec<f64>> = vec![Vec::new(); proxies.all.len()];
    let mut rates = Vec::new();
    for _ in 0..order.times(5, 2) {
        for (proxy, costs) in proxies.all.iter().zip(&mut costs) {
            let before = proxy.sum(cpu::of_process)?;
            let measured = Load::to(proxy.addr, &proxies.root).run(case.kind, case.path, TURN, None).await;
            let measured = measured.with_context(|| format!("through {}", proxy.name))?;
            let used = proxy.sum(cpu::of_process)? - before;
            costs.push(used * 1e6 / measured.count());
            if proxy.name == NAME {
                rates.push(measured.count() / measured.seconds);
            }
        }
    }
    let ours = &costs[0];
    let mut rows = compared(proxies, &costs, Target::RatioAtMost(1.0), |peer, theirs| {
        let row = Row::new(format!("CPU of {}", case.name), Unit::CpuMicroseconds, Sample::of(ours.clone()));
        row.peer(Peer::in_turns(peer, ours, theirs))
    });
    rows.push(Row::new(format!("rate of {}", case.name), Unit::PerSecond, Sample::of(rates)).diagnostic());
    Ok(rows)
}

/// Measures how much longer than without a proxy 99 of 100 requests take at most.
async fn latencies(order: &Order, proxies: &Proxies) -> Result<Vec<Row>> {
    let mut added: Vec<Vec<f64>> = vec![Vec::new(); proxies.all.len()];
    for _ in 0..order.times(5, 2) {
        let p99 = async |load: Load| -> Result<f64> {
            let Measured { latencies, .. } = load.run(Kind::Kept, "/1k", TURN, Some(RATE)).await?;
            Ok(Sample::of(latencies).percentile(99) * 1e3)
        };
        let direct = p99(Load::without_tls(proxies.server)).await?;
        for (proxy, added) in proxies.all.iter().zip(&mut added) {
            added.push(p99(Load::to(proxy.addr, &proxies.root)).await? - direct);
        }
    }
    Ok(compared(proxies, &added, Target::AtMost(1.0), |peer, theirs| {
        let row = Row::new(
            "latency that HTTPS adds at 3000/s, p99",
            Unit::Milliseconds,
            Sample::of(added[0].clone()),
        );
        row.peer(Peer::Now(peer, Sample::of(theirs.to_vec()))).detail()
    }))
}

/// Measures the memory that idle connections need, before and after their first request.
async fn idle(order: &Order, proxies: &Proxies) -> Result<Vec<Row>> {
    let count = order.times(10_000, 2000);
    let memory = async |proxy: &Proxy| -> Result<[f64; 2]> {
        let before = proxy.sum(|pid| cpu::memory(pid, "Pss"))?;
        let load = Load::to(proxy.addr, &proxies.root);
        let mut open = load.open(count).await.with_context(|| format!("through {}", proxy.name))?;
        let unused = proxy.sum(|pid| cpu::memory(pid, "Pss"))? - before;
        load::request_each(&mut open, "/1k").await.with_context(|| format!("through {}", proxy.name))?;
        Ok([unused, proxy.sum(|pid| cpu::memory(pid, "Pss"))? - before])
    };
    let (ours, nginx) = (memory(&proxies.all[0]).await?, memory(&proxies.all[1]).await?);
    let rows = ["without a request", "after a request"].into_iter().zip(ours.into_iter().zip(nginx));
    let row = |(since, (ours, nginx))| {
        let name = format!("memory of {count} idle HTTPS connections {since}");
        let row = Row::new(name, Unit::MiB, Sample::one(ours));
        row.peer(Peer::Now("nginx", Sample::one(nginx))).target(Target::RatioAtMost(1.0)).detail()
    };
    Ok(rows.map(row).collect())
}
