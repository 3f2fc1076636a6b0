//! Waits for the changes of several services.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use tokio::time::{Instant, sleep};

use super::Wait;
use super::board::Board;
use super::follow::{WaitFlags, Watcher, nodes};
use super::screen::Screen;
use super::start_order::StartOrder;

/// Pause before a service is watched again, in case the managers report the same failure at once.
const PAUSE: Duration = Duration::from_millis(200);

/// A service to wait for.
#[derive(Debug, Clone)]
pub struct Followed {
    pub id: String,
    pub name: String,
    /// Names of services that must run before this one starts.
    pub depends_on: Vec<String>,
    pub wait: Wait,
}

impl Followed {
    fn waits_for(&self, name: &str) -> bool {
        self.depends_on.iter().any(|other| other.eq_ignore_ascii_case(name))
    }
}

/// Result of the wait for one service.
struct Ended {
    outcome: Outcome,
    /// True if a task of the service runs.
    is_serving: bool,
    /// True if the change has failed because it waits for another service.
    is_held: bool,
    /// True if it has failed because the programs of a new service keep ending.
    keeps_ending: bool,
}

/// Shows the progress until the changes of all services have succeeded or failed. Prints a service's own failure as soon
/// as it counts ([`StartOrder`]), and continues to wait for services that it does not hold back. Returns an error at the end if
/// any has failed.
pub async fn follow_all(client: &Client, services: Vec<Followed>, flags: &WaitFlags) -> Outcome {
    if flags.detach || services.is_empty() {
        return Ok(());
    }
    tokio::select! {
        outcome = all(client, &services, flags) => outcome,
        _ = tokio::signal::ctrl_c() => {
            output::note("Operation continuing in background.\nUse `swarmctl stack ps` to check progress.");
            Err(Failure::Exit(130))
        }
    }
}

async fn all(client: &Client, services: &[Followed], flags: &WaitFlags) -> Outcome {
    let names = services.iter().map(|service| (service.name.clone(), service.wait.unchanged_at.is_none()));
    let board = Board::new(names, flags.quiet);
    let nodes = &nodes(client).await;
    let one = |at: usize, pause: Duration| {
        let (service, place) = (&services[at], Board::place(&board, at));
        async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            let screen = Screen::on_board(place);
            let mut watcher = Watcher::new(client, &service.id, screen, service.wait.clone(), nodes.clone());
            let outcome = watcher.run().await;
            let (is_serving, is_held) = (watcher.is_serving(), watcher.is_held());
            (at, Ended { outcome, is_serving, is_held, keeps_ending: watcher.keeps_ending() })
        }
    };
    let mut open: BTreeSet<usize> = (0..services.len()).collect();
    let mut running: FuturesUnordered<_> = (0..services.len()).map(|at| one(at, Duration::ZERO)).collect();
    let mut several = Several::new();
    let mut ended = BTreeMap::new();
    let mut order = StartOrder::new(services.len(), Instant::now());
    while !open.is_empty() {
        let Some((at, Ended { outcome, is_serving, .. })) = take_next(services, &open, &mut ended) else {
            let Some((at, result)) = running.next().await else { break };
            let (service, was_restarting) = (&services[at], order.is_restarting(at));
            if result.keeps_ending {
                dependents(services, &service.name).into_iter().for_each(|held| order.hold(held));
                if order.tolerates_exit(at, service.wait.patience, Instant::now()) {
                    running.push(one(at, PAUSE));
                    continue;
                }
            }
            record(&mut order, at, &result);
            // The services that it has held back can start now.
            if was_restarting && result.outcome.is_ok() {
                for held in dependents(services, &service.name) {
                    order.release(held);
                    if ended.get(&held).is_some_and(|result: &Ended| result.is_held) {
                        ended.remove(&held);
                        running.push(one(held, Duration::ZERO));
                    }
                }
            }
            ended.insert(at, result);
            continue;
        };
        open.remove(&at);
        let place = Board::place(&board, at);
        if outcome.is_ok() {
            place.end("converged");
            continue;
        }
        place.reveal();
        place.end("failed");
        several.note(outcome);
        let held = if is_serving { BTreeSet::new() } else { dependents(services, &services[at].name) };
        for waiting in held {
            if open.remove(&waiting) {
                let place = Board::place(&board, waiting);
                place.reveal();
                place.end(&format!("waits for {}, which has failed", services[at].name));
            }
        }
    }
    several.finish()
}

fn record(order: &mut StartOrder, at: usize, result: &Ended) {
    match &result.outcome {
        Ok(()) => order.converge(at, Instant::now()),
        Err(_) if result.is_held => order.hold(at),
        Err(_) => order.fail(at),
    }
}

/// Removes the next result to report. The watches of a failed service and of those that it holds back end in any order, so
/// the latter wait for the result of their dependencies. Those in a cycle would wait for each other.
fn take_next(
    services: &[Followed],
    open: &BTreeSet<usize>,
    ended: &mut BTreeMap<usize, Ended>,
) -> Option<(usize, Ended)> {
    ended.retain(|at, _| open.contains(at));
    let has_open_dependency = |service: &Followed| {
        let mut awaited = open.iter().filter(|other| service.waits_for(&services[**other].name));
        awaited.any(|other| !dependents(services, &service.name).contains(other))
    };
    let (&at, _) =
        ended.iter().find(|(at, result)| !result.is_held || !has_open_dependency(&services[**at]))?;
    ended.remove_entry(&at)
}

/// Returns the indexes of the services that depend on a service, directly or through others.
fn dependents(services: &[Followed], name: &str) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut names = vec![name];
    while let Some(name) = names.pop() {
        for (at, service) in services.iter().enumerate() {
            if service.waits_for(name) && found.insert(at) {
                names.push(&service.name);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str, depends_on: &[&str]) -> Followed {
        Followed {
            id: name.into(),
            name: name.into(),
            depends_on: depends_on.iter().map(ToString::to_string).collect(),
            wait: Wait::default(),
        }
    }

    /// Returns the order of the reports for watches that fail in the given order, each with its `is_held`.
    fn reported(services: &[Followed], failures: &[(usize, bool)]) -> Vec<usize> {
        let (mut open, mut ended): (BTreeSet<_>, _) = ((0..services.len()).collect(), BTreeMap::new());
        let mut order = Vec::new();
        for &(at, is_held) in failures {
            let outcome = Err(Failure::Exit(1));
            ended.insert(at, Ended { outcome, is_serving: false, is_held, keeps_ending: false });
            while let Some((at, _)) = take_next(services, &open, &mut ended) {
                open.remove(&at);
                order.push(at);
            }
        }
        order
    }

    #[test]
    fn a_held_service_is_reported_after_its_dependencies() {
        let chain = [service("web", &["api"]), service("api", &["DB"]), service("db", &[])];
        assert_eq!(reported(&chain, &[(0, true), (1, true), (2, false)]), [2, 1, 0]);
        assert_eq!(reported(&chain, &[(0, false)]), [0], "a failure of its own is reported at once");
        assert_eq!(reported(&[service("web", &["other"])], &[(0, true)]), [0], "not in this deploy");
        let cycle = [service("a", &["b"]), service("b", &["a"]), service("c", &["a"])];
        assert_eq!(reported(&cycle, &[(2, true), (0, true)]), [0, 2]);
    }

    #[test]
    fn who_waits_for_a_failed_service_is_found() {
        let all =
            [service("db", &[]), service("api", &["db"]), service("web", &["API"]), service("log", &[])];
        assert_eq!(dependents(&all, "db"), [1, 2].into());
        assert_eq!(dependents(&all, "web"), [].into());
    }
}
