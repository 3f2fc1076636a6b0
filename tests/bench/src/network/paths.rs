//! Requests on four paths to a task: cost of a virtual address and of a published port, compared with a direct
//! connection and with haproxy in the same place.
//!
//! The same client calls all three in turns, and they lead to the same server (`direct` of published ports: to
//! one on the task's host). CPU time is that of client, server, haproxy and the kernel's packet threads.

use std::net::SocketAddrV4;
use std::time::Duration;

use anyhow::{Context, Result};

use super::proxy::{self, Proxy};
use super::spot::{Kind, Spot, at};
use super::stage::{HOST_PAGE, PAGE, PUBLISHED, Stage};
use crate::sample::Sample;
use crate::table::{Peer, Row, Target, Unit};
use crate::{Order, cpu};

/// CPU time of a request, relative to haproxy's.
const CPU_RATIO: f64 = 0.6;
/// Long enough that the start of a client does not matter.
const TURN: Duration = Duration::from_millis(600);

/// One method of calling the server.
pub(crate) struct Call {
    to: SocketAddrV4,
    /// Processes whose CPU time counts, besides the client's.
    pids: Vec<u32>,
    rates: [Vec<f64>; 2],
    micros: [Vec<f64>; 2],
}

impl Call {
    pub(crate) fn of(to: SocketAddrV4, pids: &[u32]) -> Call {
        Call { to, pids: pids.to_vec(), rates: Default::default(), micros: Default::default() }
    }

    async fn measure(&mut self, from: &Spot, kind: Kind, lasts: Duration) -> Result<()> {
        let before = cpu::of_traffic(&self.pids)?;
        let calls = from.call(self.to, kind, lasts).await?;
        let used = cpu::of_traffic(&self.pids)? - before + calls.cpu;
        self.rates[kind as usize].push(calls.requests / calls.seconds);
        self.micros[kind as usize].push(used * 1e6 / calls.requests);
        Ok(())
    }

    /// Waits until the server answers.
    pub(crate) async fn reach(&self, from: &Spot) -> Result<()> {
        from.reach(self.to).await.with_context(|| format!("reach {}", self.to))
    }

    fn rate(&self, kind: Kind) -> &[f64] {
        &self.rates[kind as usize]
    }

    /// Returns the microseconds of CPU time for a request, in each turn.
    pub(crate) fn cost(&self, kind: Kind) -> &[f64] {
        &self.micros[kind as usize]
    }
}

/// Client with three methods of calling the server.
struct Way {
    name: &'static str,
    from: Spot,
    direct: Call,
    ours: Call,
    haproxy: Call,
    /// Lowest rates relative to `direct`, with kept connections and with new ones.
    least: [f64; 2],
}

pub(crate) async fn run(order: &Order, stage: &Stage) -> Result<Vec<Row>> {
    let app = at(stage.addr("web", "app")?, PAGE);
    let ingress = at(stage.addr("web", "ingress")?, PAGE);
    let proxies = [
        Proxy::start(&stage.task("near")?, app)?,
        Proxy::start(&stage.task("far")?, app)?,
        Proxy::start(&stage.host("w2"), ingress)?,
        Proxy::start(&stage.host("w1"), ingress)?,
    ];
    let mut ways = ways(stage, &proxies)?;
    for way in &ways {
        for call in [&way.direct, &way.ours, &way.haproxy] {
            call.reach(&way.from).await.context(way.name)?;
        }
    }
    let mut callers: Vec<_> = ways
        .iter_mut()
        .map(|way| (&way.from, vec![&mut way.direct, &mut way.ours, &mut way.haproxy]))
        .collect();
    take_turns(order, &mut callers).await?;
    Ok(ways.iter().flat_map(|way| [way.rows(Kind::Kept), way.rows(Kind::New)]).flatten().collect())
}

/// Measures all calls of all clients in turns.
pub(crate) async fn take_turns(order: &Order, callers: &mut [(&Spot, Vec<&mut Call>)]) -> Result<()> {
    for _ in 0..order.times(9, 3) {
        // Changes the order, so that the aftereffects of one call do not always hit the same next one.
        callers.iter_mut().for_each(|(_, calls)| calls.reverse());
        for kind in [Kind::Kept, Kind::New] {
            for (from, calls) in &mut *callers {
                for call in calls {
                    call.measure(from, kind, TURN).await.with_context(|| format!("call {}", call.to))?;
                }
            }
        }
    }
    Ok(())
}

fn ways(stage: &Stage, proxies: &[Proxy; 4]) -> Result<Vec<Way>> {
    let [task, host] = stage.servers();
    let [near, far, same, cross] = proxies.each_ref().map(Proxy::pid);
    let (direct, vip) = (at(stage.addr("web", "app")?, PAGE), at(stage.vip("web", "app")?, PAGE));
    let beside = at(std::net::Ipv4Addr::LOCALHOST, proxy::PORT);
    let (w1, w2) = (stage.host_addr("w1")?, stage.host_addr("w2")?);
    let within = |name, from, proxy, least| Way {
        name,
        from,
        direct: Call::of(direct, &[task]),
        ours: Call::of(vip, &[task]),
        haproxy: Call::of(beside, &[task, proxy]),
        least,
    };
    let inward = |name, entry, proxy, least| Way {
        name,
        from: stage.host("client"),
        direct: Call::of(at(w2, HOST_PAGE), &[host]),
        ours: Call::of(at(entry, PUBLISHED), &[task]),
        haproxy: Call::of(at(entry, proxy::PORT), &[task, proxy]),
        least,
    };
    Ok(vec![
        within("virtual address, same host", stage.task("near")?, near, [0.65, 0.55]),
        within("virtual address, cross host", stage.task("far")?, far, [0.65, 0.55]),
        inward("published port, same host", w2, same, [0.65, 0.55]),
        inward("published port, cross host", w1, cross, [0.38, 0.23]),
    ])
}

impl Way {
    fn rows(&self, kind: Kind) -> [Row; 3] {
        let what = if kind == Kind::Kept { "a request" } else { "a new connection" };
        let row = |name: String, unit, ours: &[f64], peer, theirs: &[f64]| {
            Row::new(name, unit, Sample::of(ours.to_vec())).peer(Peer::in_turns(peer, ours, theirs))
        };
        let cost = |peer, theirs: &Call| {
            let name = format!("CPU of {what}, {}", self.name);
            row(name, Unit::CpuMicroseconds, self.ours.cost(kind), peer, theirs.cost(kind))
        };
        let name = format!("rate of {what}, {}", self.name);
        let rate = row(name, Unit::PerSecond, self.ours.rate(kind), "direct", self.direct.rate(kind));
        let proxied = cost("haproxy", &self.haproxy).target(Target::RatioAtMost(CPU_RATIO));
        // without a target: separates the cost from the time that a busy machine makes the processes wait
        let direct = cost("direct", &self.direct);
        let rate = rate.target(Target::RatioAtLeast(self.least[kind as usize])).diagnostic();
        match kind {
            Kind::Kept => [rate, proxied, direct],
            Kind::New => [rate, proxied.detail(), direct.diagnostic()],
        }
    }
}
