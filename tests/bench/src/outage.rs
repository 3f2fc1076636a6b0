//! Requests that fail or are slow when one of the three hosts of a service fails. They go through a healthy host.

use std::ffi::OsString;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::task::block_in_place;

use super::client::{swarmctl, timed};
use super::cluster::{Rig, image_name};
use super::docker_hosts::until;
use super::sample::Sample;
use super::table::{Row, Target, Unit};
use super::{Order, program, web_server};

/// Time between two requests on each path.
const INTERVAL: Duration = Duration::from_millis(100);
/// Requests in a row that must succeed before the fault.
const WARM_UP: usize = 30;
const CURL: [&str; 6] = ["curl", "-fsk", "--noproxy", "*", "--max-time", "2"];
const CLOSE_PORTS: [&str; 2] = [
    "nft",
    "add table inet t; add chain inet t i { type filter hook prerouting priority -400; }; \
     add rule inet t i udp dport 4789-4790 drop",
];

#[derive(Clone, Copy)]
enum Fault {
    Worker,
    OnlyManager,
    Firewall,
}

pub(crate) async fn run(order: &Order) -> Result<Vec<Row>> {
    let (count, mut rows) = (order.times(450, 100), Vec::new());
    for (fault, name) in [
        (Fault::Worker, "a worker loses power"),
        (Fault::OnlyManager, "the only manager loses power"),
        (Fault::Firewall, "a worker's UDP ports are closed"),
    ] {
        let rig = Rig::of(order, 1, 2).await?;
        let [port, domain] = block_in_place(move || ours(order, &rig, fault, count))?;
        let name = format!(
            "of {count} requests each to a port and a domain, those that fail or take 2 s when {name}"
        );
        let lost = Row::new(name, Unit::Count, Sample::one(port + domain)).target(Target::AtMost(5.0));
        rows.push(if matches!(fault, Fault::Worker) { lost } else { lost.diagnostic() });
    }
    Ok(rows)
}

fn ours(order: &Order, rig: &Rig, fault: Fault, count: usize) -> Result<[f64; 2]> {
    let (image, args) = (image_name(), web_server::ARGS.join(" "));
    let create =
        format!("service create -q --name web --mode global -p 8080:80 --domain app.test {image} {args}");
    timed(&mut swarmctl(order, rig, "m1", &Vec::from_iter(create.split(' '))))?;
    let on =
        |host, words: &[&str]| rig.cluster.command(host, &Vec::from_iter(words.iter().map(OsString::from)));
    let entry = rig.cluster.hosts().iter().find(|host| host.name == "w1").context("find w1")?.address;
    let (port, name) = (format!("http://{entry}:8080/"), format!("app.test:443:{entry}"));
    let curl = |words: &[&str]| on("client", &[&CURL, words].concat());
    let mut paths = [curl(&[&port])?, curl(&["--resolve", &name, "https://app.test/"])?];
    measure(&mut paths, count, || match fault {
        Fault::Worker => Ok(rig.cluster.kill("w2")?),
        Fault::OnlyManager => Ok(rig.cluster.kill("m1")?),
        Fault::Firewall => program::run(&mut on("w2", &CLOSE_PORTS)?).map(drop),
    })
}

/// Returns how many of `count` requests on each path fail after the fault.
fn measure<const N: usize>(
    paths: &mut [Command; N],
    count: usize,
    fault: impl FnOnce() -> Result<()>,
) -> Result<[f64; N]> {
    for path in &mut *paths {
        path.stdout(Stdio::null());
    }
    until("all requests to succeed", || Ok(failures(paths, WARM_UP)? == [0; N]))?;
    fault()?;
    Ok(failures(paths, count)?.map(f64::from))
}

fn failures<const N: usize>(paths: &mut [Command; N], count: usize) -> Result<[u32; N]> {
    let (mut next, mut requests, mut failed) = (Instant::now(), Vec::new(), [0; N]);
    for _ in 0..count {
        for (n, path) in paths.iter_mut().enumerate() {
            requests.push((n, path.spawn().context("start curl")?));
        }
        next += INTERVAL;
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }
    for (n, mut request) in requests {
        failed[n] += u32::from(!request.wait()?.success());
    }
    Ok(failed)
}
