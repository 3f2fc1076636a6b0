//! Concurrent clients call all managers during random faults, and their history is checked.
//!
//! `SWARM_TEST_SECONDS` sets the duration, `SWARM_TEST_SEED` the seed.

mod client;
mod watcher;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::sleep;
use std::time::Duration;

use swarm_tests::history::{History, Outcome};
use swarm_tests::hosts::{Hosts, PATIENCE, until};
use tokio::task::JoinSet;

use super::churn::{self, Dice};
use super::random_fault::Fault;
use client::{Client, Recorder};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const SECONDS: u64 = 15;
/// Time after which each client of a manager gives a call up. The short ones keep calling a manager that hangs, and the
/// long one receives the manager's own errors.
const DEADLINES: [Duration; 3] =
    [Duration::from_millis(700), Duration::from_secs(2), Duration::from_secs(20)];
/// A run of ten minutes or more fails with fewer faults or responses per minute.
const FAULTS_PER_MINUTE: u64 = 10;
const RESPONSES_PER_MINUTE: u64 = 2000;

#[test]
fn the_api_is_linearizable_during_faults() {
    let seconds = churn::from_env("SWARM_TEST_SECONDS").unwrap_or(SECONDS);
    let seed = churn::seed("SWARM_TEST_SEED");
    let mut hosts = Hosts::up(3, 0);
    hosts.expect_log(&["node is down"]);
    // A manager that was down then often needs a snapshot.
    hosts.ok("m1", "update --snapshot-interval 100");
    let recorder = Recorder::new();
    let faults = std::thread::scope(|scope| {
        let faults = scope.spawn(|| cause_faults(&hosts, &recorder, seed, Duration::from_secs(seconds)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(run_clients(&hosts, &recorder, seed, || faults.is_finished()));
        faults.join().unwrap()
    });
    let history = std::mem::take(&mut *recorder.history.lock().unwrap());
    println!("{} faults: {:?}", faults.len(), tally(faults.iter()));
    let responses = summarize(&history);
    if let Err(violation) = history.check() {
        panic!("{violation}");
    }
    let minutes = if seconds >= 600 { seconds / 60 } else { 0 };
    assert!(faults.len() as u64 >= FAULTS_PER_MINUTE * minutes, "too few faults: is the machine busy?");
    assert!(responses > RESPONSES_PER_MINUTE * minutes, "too few responses: is the machine busy?");
    hosts.end();
}

fn cause_faults(h: &Hosts, recorder: &Recorder, seed: u64, duration: Duration) -> Vec<Fault> {
    let (mut dice, mut faults) = (Dice::new(seed), Vec::new());
    let goes_on = |_: &u32| recorder.now() < duration && !recorder.is_stopping.load(Ordering::Relaxed);
    for round in (0..).take_while(goes_on) {
        let leader = h.until_leader(dice.pick(&MANAGERS), "");
        sleep(dice.millis(500..2000));
        let (together, length) = match round % 4 {
            // Two managers then believe that they lead, which random faults rarely achieve.
            0 => (vec![(leader.as_str(), Fault::Suspended)], dice.millis(3000..4500)),
            _ => (random_faults(&leader, &mut dice), dice.millis(200..4500)),
        };
        println!("{:.1?}: {leader} leads; {together:?} for {length:.1?}", recorder.now());
        all_at_once(h, &together, length);
        faults.extend(together.iter().map(|(_, fault)| *fault));
    }
    faults
}

fn random_faults<'a>(leader: &'a str, dice: &mut Dice) -> Vec<(&'a str, Fault)> {
    let first = if dice.below(3) == 0 { dice.pick(&MANAGERS) } else { leader };
    let hosts = [first].into_iter().chain(MANAGERS.into_iter().filter(|host| *host != first));
    // Most faults leave a quorum, which commits writes that the third manager lacks.
    let count = dice.pick(&[1, 1, 1, 1, 1, 1, 2, 3]);
    hosts.take(count).map(|host| (host, Fault::random(dice, true))).collect()
}

fn all_at_once(h: &Hosts, faults: &[(&str, Fault)], length: Duration) {
    match faults.split_first() {
        Some(((host, fault), rest)) => fault.during(h, host, Box::new(|| all_at_once(h, rest, length))),
        None => sleep(length),
    }
}

async fn run_clients(h: &Hosts, recorder: &Arc<Recorder>, seed: u64, is_over: impl Fn() -> bool) {
    let (mut clients, mut watchers) = (JoinSet::new(), JoinSet::new());
    let mut seeds = Dice::new(!seed);
    for manager in MANAGERS {
        let mut client = || Client::new(h, manager, recorder.clone(), seeds.below(usize::MAX) as u64);
        for deadline in DEADLINES {
            clients.spawn(client().run(deadline));
        }
        for scope in watcher::Scope::ALL {
            watchers.spawn(watcher::run(client(), scope));
        }
    }
    while !is_over() {
        // A client ends early only if it has panicked.
        if let Some(Err(error)) = clients.try_join_next() {
            recorder.is_stopping.store(true, Ordering::Relaxed);
            std::panic::resume_unwind(error.into_panic());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    recorder.is_stopping.store(true, Ordering::Relaxed);
    clients.join_all().await;
    until("the last write succeeds", || {
        h.ctl(
            "m1",
            &format!("service create -d --no-resolve-image --replicas 0 --name {} demo:1", watcher::LAST),
        );
        h.ctl("m1", &format!("service inspect {}", watcher::LAST)).code == 0
    });
    let ended = tokio::time::timeout(PATIENCE, watchers.join_all()).await;
    ended.expect("a watch reports neither the last write nor an error");
}

/// Prints the size of the history, and returns the number of responses that say something about the state.
fn summarize(history: &History) -> u64 {
    let outcomes = tally(history.operations.iter().map(|operation| operation.outcome));
    let has_result = |outcome: &Outcome| ![Outcome::Unavailable, Outcome::Unknown].contains(outcome);
    let responses = outcomes.iter().filter(|(outcome, _)| has_result(outcome)).map(|(_, count)| count).sum();
    let events: usize = history.watches.iter().map(|watch| watch.events.len()).sum();
    println!("{} operations, {responses} with a result: {outcomes:?}", history.operations.len());
    println!("{} watches with {events} events", history.watches.len());
    assert!(events > 0, "no watch has reported a write");
    responses
}

fn tally<T: Ord>(all: impl Iterator<Item = T>) -> BTreeMap<T, u64> {
    let mut counts = BTreeMap::new();
    all.for_each(|one| *counts.entry(one).or_default() += 1);
    counts
}
