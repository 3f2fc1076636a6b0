//! Events of the cluster, for `swarmctl events`. All managers derive the same events with the same numbers from the
//! log, so that a reader can continue at another manager without a gap.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::stream::BoxStream;
use prost::Message as _;
use swarm_manager_core::monitoring;
use swarm_manager_core::monitoring::event::ClusterEvent;
use swarm_proto::v1;
use swarm_types::time::Timestamp;
use tokio::sync::watch;
use tonic::Status;
use v1::events_response::Message;

use crate::raft::state::Applied;

/// Action of the event for a snapshot that a user has taken.
pub(crate) const SNAPSHOT_TAKEN: &str = "snapshot";
/// Action of the event for a snapshot that a user has removed.
pub(crate) const SNAPSHOT_REMOVED: &str = "snapshot-remove";
/// Most events that a manager keeps in memory, about 250 bytes each.
const KEPT: usize = 20_000;
/// Most events that are copied at a time.
const BATCH: usize = 500;

type Position = (u64, u32);

/// The newest events of the cluster.
pub(crate) struct History {
    inner: Mutex<Inner>,
    /// Position of the newest event.
    newest: watch::Sender<Position>,
}

#[derive(Default)]
struct Inner {
    /// Encoded, because the message with its map of attributes takes five times the memory.
    events: VecDeque<(Position, Box<[u8]>)>,
    /// `events` contains all events after this position.
    complete_after: Position,
}

impl Default for History {
    fn default() -> Self {
        History { inner: Mutex::default(), newest: watch::Sender::new((0, 0)) }
    }
}

impl History {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the events of applied log entries.
    pub(crate) fn add(&self, applied: &[Applied]) {
        let mut inner = self.lock();
        for entry in applied {
            let changes = entry.events.iter().filter_map(monitoring::event::describe).map(changed);
            let accesses = entry.accesses.iter().map(accessed);
            for (number, mut event) in (1..).zip(changes.chain(accesses)) {
                event.position = Some(v1::EventPosition { index: entry.index, number });
                event.at_ms = entry.at.0;
                inner.push(event);
            }
        }
        if let Some(&(last, _)) = inner.events.back() {
            drop(inner);
            self.newest.send_replace(last);
        }
    }

    /// Drops all events, because a snapshot replaced the state as of `index`: earlier events are unknown.
    pub(crate) fn restart(&self, index: u64) {
        *self.lock() = Inner { events: VecDeque::new(), complete_after: (index, u32::MAX) };
    }

    /// Returns the next events after a position, and the position after which none is missing.
    fn after(&self, position: Position) -> (Vec<v1::ClusterEvent>, Position) {
        let inner = self.lock();
        let first = inner.events.partition_point(|(at, _)| *at <= position);
        let decode = |encoded: &[u8]| v1::ClusterEvent::decode(encoded).expect("this process has encoded it");
        let events = inner.events.range(first..).take(BATCH).map(|(_, encoded)| decode(encoded)).collect();
        (events, inner.complete_after)
    }
}

impl Inner {
    fn push(&mut self, event: v1::ClusterEvent) {
        if self.events.len() == KEPT
            && let Some((oldest, _)) = self.events.pop_front()
        {
            self.complete_after = oldest;
        }
        self.events.push_back((position(&event), event.encode_to_vec().into()));
    }
}

fn position(event: &v1::ClusterEvent) -> Position {
    event.position.map_or((0, 0), |position| (position.index, position.number))
}

fn changed(event: ClusterEvent) -> v1::ClusterEvent {
    let ClusterEvent { kind, action, id, attributes } = event;
    v1::ClusterEvent { r#type: kind.into(), action: action.into(), id, attributes, ..Default::default() }
}

pub(crate) fn accessed(access: &v1::TaskAccess) -> v1::ClusterEvent {
    let attributes = [("name", &access.task_name), ("user", &access.user), ("detail", &access.detail)];
    let attributes = attributes.into_iter().filter(|(_, value)| !value.is_empty());
    // Snapshots are not in the store either, so their changes are in the log as accesses.
    let is_volume = [SNAPSHOT_TAKEN, SNAPSHOT_REMOVED].contains(&access.action.as_str());
    v1::ClusterEvent {
        r#type: if is_volume { "volume" } else { "task" }.into(),
        action: access.action.clone(),
        id: access.task_id.clone(),
        attributes: attributes.map(|(name, value)| (name.to_owned(), value.clone())).collect(),
        ..Default::default()
    }
}

/// Streams the requested events.
pub(crate) fn stream(
    history: Arc<History>,
    request: v1::EventsRequest,
) -> BoxStream<'static, Result<v1::EventsResponse, Status>> {
    let since = Timestamp(request.since_ms);
    let mut at = request.after.map_or((0, 0), |after| (after.index, after.number));
    // A request for a time, not a position, gets no report of events that are missing before it.
    let mut reports_gaps = request.after.is_some();
    let mut newest = history.newest.subscribe();
    Box::pin(async_stream::stream! {
        loop {
            newest.mark_unchanged();
            let (events, complete_after) = history.after(at);
            if at < complete_after && reports_gaps {
                let text = "some events are missing: this manager no longer has them";
                yield Ok(response(Message::Gap(text.into())));
            }
            let is_end = events.is_empty();
            for event in events {
                at = position(&event);
                reports_gaps = true;
                if event.at_ms >= since.0 && !(request.without_tasks && event.r#type == "task") {
                    yield Ok(response(Message::Event(event)));
                }
            }
            if !is_end {
                continue;
            }
            // Events that are dropped from here on are reported as missing.
            at = at.max(complete_after);
            reports_gaps = true;
            if !request.follow || newest.changed().await.is_err() {
                return;
            }
        }
    })
}

fn response(message: Message) -> v1::EventsResponse {
    v1::EventsResponse { message: Some(message) }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use swarm_manager_core::store::{Event, Object};
    use swarm_types::testing;

    use super::*;

    fn entry(index: u64, names: &[&str]) -> Applied {
        let node = |name: &&str| Event::Created(Object::Node(Arc::new(testing::node(name))));
        let events = names.iter().map(node).collect();
        Applied { index, at: Timestamp(index * 1000), events, accesses: Vec::new() }
    }

    async fn ids(history: &Arc<History>, request: v1::EventsRequest) -> Vec<String> {
        let messages = stream(history.clone(), request).map(|message| match message.unwrap().message {
            Some(Message::Event(event)) => event.id,
            Some(Message::Gap(_)) => "gap".into(),
            None => panic!("an empty message"),
        });
        messages.collect().await
    }

    fn after(index: u64, number: u32) -> v1::EventsRequest {
        v1::EventsRequest { after: Some(v1::EventPosition { index, number }), ..Default::default() }
    }

    #[tokio::test]
    async fn a_reader_goes_on_at_any_manager() {
        let [one, other] = [(); 2].map(|()| Arc::new(History::default()));
        one.add(&[entry(3, &["a", "b"]), entry(5, &["c"])]);
        other.add(&[entry(3, &["a", "b"])]);
        other.add(&[entry(5, &["c"])]);
        for history in [&one, &other] {
            assert_eq!(ids(history, v1::EventsRequest::default()).await, ["a", "b", "c"]);
            assert_eq!(ids(history, after(3, 1)).await, ["b", "c"]);
            assert_eq!(ids(history, after(5, 1)).await, [""; 0]);
            let since = v1::EventsRequest { since_ms: 5000, ..Default::default() };
            assert_eq!(ids(history, since).await, ["c"]);
        }
    }

    #[tokio::test]
    async fn lost_events_are_reported_to_the_client_that_misses_them() {
        let history = Arc::new(History::default());
        history.restart(4);
        history.add(&[entry(5, &["c"])]);
        assert_eq!(ids(&history, after(3, 1)).await, ["gap", "c"]);
        assert_eq!(ids(&history, after(5, 1)).await, [""; 0]);
        assert_eq!(ids(&history, v1::EventsRequest::default()).await, ["c"]);
        let many: Vec<_> = (6..).take(KEPT).map(|index| entry(index, &["x"])).collect();
        history.add(&many);
        assert_eq!(ids(&history, after(4, 1)).await.first().map(String::as_str), Some("gap"));
        assert_eq!(ids(&history, after(5, 1)).await.len(), KEPT);
    }

    #[tokio::test]
    async fn the_events_of_tasks_can_be_left_out() {
        let history = Arc::new(History::default());
        let access = v1::TaskAccess { task_id: "t".into(), action: "exec".into(), ..Default::default() };
        history.add(&[Applied { accesses: vec![access], ..entry(1, &["a"]) }, entry(2, &["b"])]);
        assert_eq!(ids(&history, v1::EventsRequest::default()).await, ["a", "t", "b"]);
        let request = v1::EventsRequest { without_tasks: true, ..Default::default() };
        assert_eq!(ids(&history, request).await, ["a", "b"]);
    }

    #[tokio::test]
    async fn followers_get_each_event_once() {
        let history = Arc::new(History::default());
        history.add(&[entry(1, &["a"])]);
        let mut messages = stream(history.clone(), v1::EventsRequest { follow: true, ..Default::default() });
        let mut next = async || match messages.next().await.unwrap().unwrap().message {
            Some(Message::Event(event)) => event.id,
            other => panic!("{other:?}"),
        };
        assert_eq!(next().await, "a");
        history.add(&[entry(2, &["b"]), entry(3, &["c"])]);
        assert_eq!((next().await, next().await), ("b".into(), "c".into()));
    }
}
