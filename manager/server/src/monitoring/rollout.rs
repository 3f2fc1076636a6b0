//! Adds the result of a service's last change to the watch of that service.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use swarm_manager_core::service::rollout::{self, Since};
use swarm_manager_core::service::update::trial_phase;
use swarm_proto::v1;
use swarm_types::id::ServiceId;
use swarm_types::service::rollout::Rollout;
use tokio::time::Instant;
use v1::watch_message::Message;

use crate::monitoring::watch::WatchStream;
use crate::shared::Shared;

/// Longest time between two readings: the result also depends on nodes, whose events are not in this watch.
const READ_EVERY: Duration = Duration::from_secs(1);
/// Pause after a reading, as a multiple of its duration: a reading takes time in proportion to the number of tasks.
const PAUSE_FACTOR: u32 = 10;

/// Returns `events` with the first result before them, and each later one after the events that led to it. `version`: that
/// of the store when the watch began.
pub(crate) fn add_to(
    mut events: WatchStream,
    shared: Arc<Shared>,
    service: ServiceId,
    version: u64,
) -> WatchStream {
    let since = Since { version, at: shared.now() };
    Box::pin(async_stream::stream! {
        let mut sent = v1::Rollout::from(&Rollout::InProgress);
        yield Ok(message(&sent));
        let (mut due, mut earliest) = (Instant::now(), Instant::now());
        loop {
            let event = tokio::select! {
                biased;
                event = events.next() => Some(event),
                () = tokio::time::sleep_until(due) => None,
            };
            match event {
                Some(Some(event)) => {
                    due = earliest;
                    yield event;
                }
                Some(None) => return,
                None => {
                    let began = Instant::now();
                    let (rollout, valid) = read(&shared, &service, since);
                    earliest = Instant::now() + began.elapsed() * PAUSE_FACTOR;
                    due = earliest.max(began + valid);
                    if rollout != sent {
                        sent = rollout;
                        yield Ok(message(&sent));
                    }
                }
            }
        }
    })
}

/// Returns the result with the phase of a trial, and the time after which it is read again.
fn read(shared: &Shared, service: &ServiceId, since: Since) -> (v1::Rollout, Duration) {
    let (view, now) = (shared.state.view(), shared.now());
    let service = view.service(service);
    let (rollout, changes_at) =
        service.map(|service| rollout::read(&view, service, since, now)).unwrap_or_default();
    let phase = service.and_then(|service| trial_phase(&view, service, now));
    let rollout = v1::Rollout::from(&rollout).with_trial(phase);
    (rollout, changes_at.map_or(READ_EVERY, |at| at.since(now).min(READ_EVERY)))
}

fn message(rollout: &v1::Rollout) -> v1::WatchMessage {
    v1::WatchMessage { message: Some(Message::Rollout(rollout.clone())) }
}
