//! Cost of the path to a published port without our rules, with namespaces and devices only: no connection
//! tracking, no address translation. The client has a route to the task's own address through the host that it
//! would call. No set of rules can make the path cheaper.
//!
//! Also the cost without anything of ours: the called host only routes, and the server runs on the other host
//! itself. No method of sending packets through one host to another is cheaper.

use std::net::SocketAddrV4;

use anyhow::{Context, Result};
use swarm_worker_network_plan::address::{CALLS, REPLIES, VXLAN, Version, label};

use super::paths::{Call, take_turns};
use super::proxy::{self, Proxy};
use super::spot::{Kind, Spot, at};
use super::stage::{HOST_PAGE, PAGE, Stage};
use crate::Order;
use crate::sample::Sample;
use crate::table::{Peer, Row, Unit};

const HOSTS: [&str; 2] = ["w1", "w2"];

/// Must be the last measurement, because it removes the rules.
pub(crate) async fn run(order: &Order, stage: &Stage) -> Result<Vec<Row>> {
    let _still = Still::all(stage)?;
    let sandboxes = bare(stage)?;
    let task = stage.addr("web", "ingress")?;
    let [server, of_host] = stage.servers();
    let mut rows = Vec::new();
    for (name, entry) in [("same host", "w2"), ("cross host", "w1")] {
        lead(stage, &sandboxes, entry)?;
        let name = format!("published port, {name}, without any rule");
        rows.extend(against_haproxy(order, stage, &name, entry, (at(task, PAGE), server)).await?);
    }
    let other = at(stage.host_addr("w2")?, HOST_PAGE);
    route(stage)?;
    let name = "another host behind a host that only routes";
    rows.extend(against_haproxy(order, stage, name, "w1", (other, of_host)).await?);
    Ok(rows)
}

/// Calls a server from outside, in turns with haproxy on the host in between, which connects to the same
/// server.
async fn against_haproxy(
    order: &Order,
    stage: &Stage,
    name: &str,
    entry: &str,
    (to, server): (SocketAddrV4, u32),
) -> Result<[Row; 2]> {
    let proxy = Proxy::start(&stage.host(entry), to)?;
    let mut plain = Call::of(to, &[server]);
    let mut haproxy = Call::of(at(stage.host_addr(entry)?, proxy::PORT), &[server, proxy.pid()]);
    let client = stage.host("client");
    for call in [&plain, &haproxy] {
        call.reach(&client).await.with_context(|| name.to_owned())?;
    }
    take_turns(order, &mut [(&client, vec![&mut plain, &mut haproxy])]).await?;
    Ok([(Kind::Kept, "a kept connection"), (Kind::New, "a new connection")].map(|(kind, what)| {
        let (ours, theirs) = (plain.cost(kind), haproxy.cost(kind));
        let name = format!("{name}: CPU of a request on {what}");
        let row = Row::new(name, Unit::CpuMicroseconds, Sample::of(ours.to_vec()));
        row.peer(Peer::in_turns("haproxy", ours, theirs)).detail()
    }))
}

/// Daemons that are stopped as long as the value lives, so that they repair nothing.
struct Still<'a>(&'a Stage);

impl Still<'_> {
    fn all(stage: &Stage) -> Result<Still<'_>> {
        let still = Still(stage);
        for host in HOSTS {
            stage.cluster().pause(host).with_context(|| format!("stop the daemon of {host}"))?;
        }
        Ok(still)
    }
}

impl Drop for Still<'_> {
    fn drop(&mut self) {
        for host in HOSTS {
            self.0.cluster().resume(host).unwrap_or_else(|error| eprintln!("let {host} go on: {error}"));
        }
    }
}

/// Removes all rules on the path. Returns the ingress namespaces of both hosts.
fn bare(stage: &Stage) -> Result<[Spot; 2]> {
    let sandboxes = [stage.sandbox(HOSTS[0], "ingress")?, stage.sandbox(HOSTS[1], "ingress")?];
    for sandbox in &sandboxes {
        sandbox.shell(&format!("ip rule del priority {REPLIES} && ip rule del priority {CALLS}"))?;
    }
    let hosts = HOSTS.map(|host| stage.host(host));
    for spot in hosts.iter().chain(&sandboxes).chain([&stage.task("web")?]) {
        spot.shell("nft flush ruleset")?;
    }
    Ok(sandboxes)
}

/// Adds routes from the client to the task through a host, and back on the same path.
fn lead(stage: &Stage, sandboxes: &[Spot; 2], entry: &str) -> Result<()> {
    let (task, client) = (stage.addr("web", "ingress")?, stage.host_addr("client")?);
    stage.host("rt").shell(&format!("ip route replace {task} via {}", stage.host_addr(entry)?))?;
    if entry == HOSTS[1] {
        return Ok(());
    }
    let (index, own) = stage.entry(entry)?;
    let via = label(Version::V4, index);
    for to in [client, own] {
        sandboxes[1].shell(&format!("ip route replace {to} via {via} dev {VXLAN} onlink"))?;
    }
    Ok(())
}

/// Adds routes from the client to w2 through w1, and back on the same path, because the answer must come from
/// the called address.
fn route(stage: &Stage) -> Result<()> {
    let (client, w1, w2) = (stage.host_addr("client")?, stage.host_addr("w1")?, stage.host_addr("w2")?);
    // ICMP redirects would announce the shorter path to both.
    stage
        .host("w1")
        .shell("for file in /proc/sys/net/ipv4/conf/*/send_redirects; do echo 0 > $file; done")?;
    stage.host("rt").shell(&format!("ip route replace {w2}/32 via {w1}"))?;
    stage.host("w2").shell(&format!("ip route replace {client}/32 via {w1}"))?;
    Ok(())
}
