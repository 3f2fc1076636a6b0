//! Throughput of one connection between tasks on two hosts, compared with one between the hosts themselves (a
//! veth pair and a bridge, without our networks).

use std::time::Duration;

use anyhow::{Context, Result};

use super::spot::at;
use super::stage::{HOST_SINK, SINK, Stage};
use crate::Order;
use crate::sample::Sample;
use crate::table::{Peer, Row, Target, Unit};

pub(crate) async fn run(order: &Order, stage: &Stage) -> Result<Vec<Row>> {
    let ways = [
        ("raw", stage.host("w1"), at(stage.host_addr("w2")?, HOST_SINK)),
        ("clear", stage.task("far")?, at(stage.addr("web", "app")?, SINK)),
        ("encrypted", stage.task("far")?, at(stage.addr("web", "secret")?, SINK)),
    ];
    let lasts = Duration::from_millis(order.times(1500, 800) as u64);
    let mut rates = [Vec::new(), Vec::new(), Vec::new()];
    for (name, from, to) in &ways {
        from.pour(*to, Duration::from_millis(50)).await.with_context(|| format!("the first, {name}"))?;
    }
    for _ in 0..order.times(9, 3) {
        for ((name, from, to), rates) in ways.iter().zip(&mut rates) {
            rates.push(from.pour(*to, lasts).await.with_context(|| (*name).to_owned())?);
        }
    }
    let [raw, clear, encrypted] = rates;
    let row = |name, ours: Vec<f64>| {
        let raw = Peer::in_turns("direct", &ours, &raw);
        Row::new(name, Unit::GigabitsPerSecond, Sample::of(ours)).peer(raw)
    };
    Ok(vec![
        row("one TCP connection on an unencrypted overlay network", clear).target(Target::RatioAtLeast(0.75)),
        row("the same with WireGuard in user space", encrypted),
    ])
}
