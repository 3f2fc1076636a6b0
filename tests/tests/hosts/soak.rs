//! Postgres and nginx on five hosts, with deploys, schedules, backups and faults in rounds. No confirmed row may be
//! lost, requests may fail only during a fault, and the use of resources must not grow.
//!
//! `SWARM_TEST_SECONDS` sets the duration, `SWARM_TEST_SEED` the seed, and `SWARM_TEST_IMAGES` the image archives.

mod shop;
mod usage;
mod warnings;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use swarm_tests::hosts::{Hosts, Load, Report, Traffic, until};

use super::churn::{self, Dice};
use super::probe::{addr, page_from};
use super::random_fault::Fault;
use shop::{Release, Shop};
use warnings::FaultTimes;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const NODES: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];
/// Hosts whose daemons are killed. A restart would hide the leaks of the others.
const RESTARTED: [&str; 2] = ["m3", "w2"];
const PORT: u16 = 8080;
/// The second half then has two measurements of each manager in the same role.
const LEAST_ROUNDS: usize = 6;

#[derive(Debug, Default)]
struct Counts {
    good_deploys: u64,
    broken_deploys: u64,
    backups: usize,
    faults: u64,
    answered_without_faults: u64,
    answered_during_faults: u64,
    failed_during_faults: usize,
}

#[test]
#[ignore = "takes half an hour: `cargo xtask prove reliability/soak`"]
fn nothing_is_lost_and_nothing_leaks() {
    let duration =
        Duration::from_secs(churn::from_env("SWARM_TEST_SECONDS").expect("SWARM_TEST_SECONDS is set"));
    let mut dice = Dice::new(churn::seed("SWARM_TEST_SEED"));
    let mut hosts = Hosts::up(3, 2);
    hosts.expect_log(&["node is down", "cluster backup cannot be copied"]);
    let h = &hosts;
    // The Raft log then reaches its full size in the first half.
    h.ok("m1", "update --snapshot-interval 100");
    let mut shop = Shop::open(h);
    until_serving(h, &shop);
    let (began, mut counts, mut samples) = (Instant::now(), Counts::default(), Vec::new());
    let mut fault_times = FaultTimes::default();
    while began.elapsed() < duration || samples.len() < LEAST_ROUNDS {
        let round = samples.len();
        println!("round {round}, after {} s", began.elapsed().as_secs());
        let (preview, via) = (format!("preview-{round}"), dice.pick(&MANAGERS));
        let report = under_load(h, || {
            planned_work(&mut shop, via, &mut dice, &mut counts);
            shop.deploy_preview(via, &preview);
        });
        assert_eq!([report.failures, report.refused].concat(), [""; 0], "requests failed without a fault");
        counts.answered_without_faults += report.answered;

        let report = under_load(h, || fault(h, &mut shop, round, &mut dice, &mut fault_times));
        counts.faults += 1;
        counts.answered_during_faults += report.answered;
        counts.failed_during_faults += report.failures.len() + report.refused.len();

        shop.remove_preview(via, &preview);
        shop.check_rows(&shop.confirmed());
        let leader = h.until_leader("m1", "");
        samples.push(NODES.map(|host| usage::measure(h, host, host == leader)));
    }
    println!("{} rounds in {} s: {counts:?}", samples.len(), began.elapsed().as_secs());
    let leaks = usage::leaks(&NODES, &samples);
    shop.check_schedules(began.elapsed(), counts.backups);
    shop.check_restore();
    assert!(leaks.is_empty(), "not flat in the second half:\n{}", leaks.join("\n"));
    for line in hosts.complaints().into_iter().filter(|line| fault_times.explain(line)) {
        println!("during a fault: {line}");
        hosts.expect_log(&[&line]);
    }
    hosts.end();
}

fn planned_work(shop: &mut Shop<'_>, via: &str, dice: &mut Dice, counts: &mut Counts) {
    if let Some(broken) = dice.pick(&[None, None, Some(Release::Exits), Some(Release::Unhealthy)]) {
        shop.deploy(via, broken);
        counts.broken_deploys += 1;
    }
    shop.deploy(via, Release::Good);
    counts.good_deploys += 1;
    shop.back_up(via);
    counts.backups += 1;
}

/// Causes a fault, half of the time in the middle of a deploy, and waits until the cluster has recovered.
fn fault(h: &Hosts, shop: &mut Shop<'_>, round: usize, dice: &mut Dice, times: &mut FaultTimes) {
    let host = dice.pick(&NODES);
    let (host, fault) = match round {
        // The database crashes once, before the measurements count.
        0 => ("w1", Fault::PowerLoss),
        _ => (host, Fault::random(dice, RESTARTED.contains(&host))),
    };
    let (length, is_deploying) = (dice.millis(1000..12_000), dice.below(2) == 0);
    if is_deploying {
        shop.start_deploy();
        std::thread::sleep(dice.millis(0..2000));
    }
    println!("{fault:?} on {host} for {length:.1?}{}", if is_deploying { ", during a deploy" } else { "" });
    times.record(|| fault.during(h, host, Box::new(|| std::thread::sleep(length))));
    until_serving(h, shop);
}

fn until_serving(h: &Hosts, shop: &Shop<'_>) {
    NODES.iter().for_each(|host| h.until_node("m1", host, "Status", "Ready"));
    shop.until_converged();
    let rows = shop.confirmed().len();
    until("the database confirms rows", || shop.confirmed().len() > rows);
    for host in NODES {
        let target = format!("{}:{PORT}", addr(h, host));
        until(&format!("{host} reaches every task"), || {
            (0..NODES.len()).all(|_| page_from(h, "client", &target).is_some())
        });
    }
}

/// Sends requests to the published port of every node while `work` runs.
fn under_load(h: &Hosts, work: impl FnOnce()) -> Report {
    let targets = NODES.map(|host| SocketAddr::from((addr(h, host), PORT))).into();
    let traffic =
        Traffic::start(h.inside("client"), Load { targets, fresh_per_second: 50, kept: 0, long: (0, 0) });
    work();
    traffic.stop()
}
