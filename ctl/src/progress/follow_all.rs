//! Waits for the changes of several services.

use std::collections::BTreeSet;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::Wait;
use super::board::Board;
use super::follow::{WaitFlags, Watcher, nodes};
use super::screen::Screen;
use crate::client::Client;
use crate::error::{Failure, Outcome, Several};
use crate::level::list_older_managers;
use crate::output;

/// A service to wait for.
#[derive(Debug, Clone)]
pub(crate) struct Followed {
    pub(crate) id: String,
    pub(crate) name: String,
    /// Names of services that must run before this one starts.
    pub(crate) depends_on: Vec<String>,
    pub(crate) wait: Wait,
}

/// Shows the progress until the changes of all services have succeeded or failed. Prints each failure at once and
/// continues to wait for services that the failed one does not hold back. Returns an error at the end if any has failed.
pub(crate) async fn follow_all(client: &Client, services: Vec<Followed>, flags: &WaitFlags) -> Outcome {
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
    let one = |at: usize| {
        let (service, place) = (&services[at], Board::place(&board, at));
        async move {
            let screen = Screen::on_board(place);
            let mut watcher = Watcher::new(client, &service.id, screen, service.wait.clone(), nodes.clone());
            (at, watcher.run().await, watcher.is_serving())
        }
    };
    let mut open: BTreeSet<usize> = (0..services.len()).collect();
    let mut running: FuturesUnordered<_> = (0..services.len()).map(one).collect();
    let mut several = Several::new();
    while let Some((at, outcome, is_serving)) = running.next().await {
        if !open.remove(&at) {
            continue;
        }
        let place = Board::place(&board, at);
        if outcome.is_ok() {
            place.end("converged");
            continue;
        }
        place.reveal();
        place.end("failed");
        several.note(outcome);
        // Earlier releases wait for a service that serves, and do not report that the wait is in vain.
        let is_serving =
            is_serving && Box::pin(list_older_managers(client)).await.unwrap_or_default().is_empty();
        let held = if is_serving { BTreeSet::new() } else { dependents(services, &services[at].name) };
        for waiting in held {
            if open.remove(&waiting) {
                let place = Board::place(&board, waiting);
                place.reveal();
                place.end(&format!("waits for {}, which has failed", services[at].name));
            }
        }
        if open.is_empty() {
            break;
        }
    }
    several.finish()
}

/// Returns the indexes of the services that depend on a service, directly or through others.
fn dependents(services: &[Followed], name: &str) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut names = vec![name];
    while let Some(name) = names.pop() {
        for (at, service) in services.iter().enumerate() {
            let waits = service.depends_on.iter().any(|other| other.eq_ignore_ascii_case(name));
            if waits && found.insert(at) {
                names.push(&service.name);
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_waits_for_a_failed_service_is_found() {
        let service = |name: &str, depends_on: &[&str]| Followed {
            id: name.into(),
            name: name.into(),
            depends_on: depends_on.iter().map(ToString::to_string).collect(),
            wait: Wait::default(),
        };
        let all =
            [service("db", &[]), service("api", &["db"]), service("web", &["API"]), service("log", &[])];
        assert_eq!(dependents(&all, "db"), [1, 2].into());
        assert_eq!(dependents(&all, "web"), [].into());
    }
}
