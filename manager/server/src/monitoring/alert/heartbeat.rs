//! Heartbeats: the leader requests a URL regularly, so that a service outside the cluster notices the loss of all managers.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::alert;
use swarm_types::alert::MessageFormat;
use tokio::time::{Instant, sleep};

use super::message;
use super::refusal::Refusal;
use crate::shared::Shared;

/// Time between two heartbeats: half of the minute that monitoring services expect by default.
const PERIOD: Duration = Duration::from_secs(30);
/// Interval at which new receivers are noticed.
const TICK: Duration = Duration::from_secs(2);
/// Time limit for a request.
const LIMIT: Duration = Duration::from_secs(10);

/// Sends heartbeats whenever this manager leads. Never returns.
pub(super) async fn run(shared: &Shared) {
    let mut sent_at = BTreeMap::<String, Instant>::new();
    loop {
        sleep(TICK).await;
        sent_at.retain(|_, at| at.elapsed() < PERIOD);
        let view = shared.state.view();
        let receivers = view.cluster().into_iter().flat_map(|cluster| &cluster.alerts.receivers);
        let due = receivers
            .filter(|(name, one)| one.format == MessageFormat::Heartbeat && !sent_at.contains_key(*name));
        let due: Vec<(String, String)> = due.map(|(name, one)| (name.clone(), one.url.clone())).collect();
        drop(view);
        // The barrier shows that a majority still follows this leader.
        if due.is_empty() || shared.hands_over() || shared.barrier().await.is_err() {
            continue;
        }
        sent_at.extend(due.iter().map(|(name, _)| (name.clone(), Instant::now())));
        join_all(due.iter().map(|(name, url)| beat(shared, name, url))).await;
    }
}

async fn beat(shared: &Shared, receiver: &str, url: &str) {
    let result = send(url).await;
    // If a write fails, the next heartbeat repeats it.
    let _later = match (result, alert::has_trouble(&shared.state.view(), receiver)) {
        (Ok(()), true) => shared.write(|draft, _| alert::delivered(draft, receiver, false)).await,
        (Err(Refusal { why, .. }), false) => {
            tracing::warn!(receiver, error = why, "heartbeat cannot be sent, will retry");
            shared.write(|draft, _| alert::heartbeat_failed(draft, receiver, &why)).await
        }
        (Ok(()), false) | (Err(_), true) => Ok(()),
    };
}

/// Sends one heartbeat. It contains nothing about the cluster.
pub(super) async fn send(url: &str) -> Result<(), Refusal> {
    message::request(|client| client.get(url).timeout(LIMIT)).await
}
