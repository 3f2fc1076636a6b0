//! A client that watches services through one manager, and records the events.

use std::sync::atomic::Ordering;
use std::time::Duration;

use swarm_proto::v1::{self, object::Object, watch_event::Kind, watch_message::Message};
use swarm_tests::history::{Action, Event, KEYS, Outcome, Watch};

use super::client::{Client, name, read};

/// Service that is created after all other writes.
pub(super) const LAST: &str = "last";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scope {
    /// All objects, until the watch fails.
    Lasting,
    /// All objects, with frequent restarts: a write can be lost or repeated between the initial state and the events.
    Restarted,
    /// One service, which managers serve with other code.
    Service,
}

impl Scope {
    pub(super) const ALL: [Scope; 3] = [Scope::Lasting, Scope::Restarted, Scope::Service];
}

pub(super) async fn run(mut client: Client, scope: Scope) {
    loop {
        let key = (scope == Scope::Service).then(|| client.dice.below(KEYS));
        let limit = if scope == Scope::Lasting { Duration::MAX } else { client.dice.millis(50..1000) };
        let mut watch = Watch { manager: client.manager, key, ..Watch::default() };
        // However a watch ends, what it has received must be right.
        let _ended = tokio::time::timeout(limit, receive(&mut client, &mut watch)).await;
        let is_stopping = client.recorder.is_stopping.load(Ordering::Relaxed);
        let is_last = if scope == Scope::Lasting { watch.is_complete } else { is_stopping };
        if watch.synced > Duration::ZERO {
            client.recorder.history.lock().unwrap().watches.push(watch);
        }
        if is_last {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn receive(client: &mut Client, watch: &mut Watch) -> Result<(), tonic::Status> {
    let called = client.recorder.now();
    let request = v1::WatchRequest { service: watch.key.map(name).unwrap_or_default(), ..Default::default() };
    let mut stream = client.control.watch(request).await?.into_inner();
    while let Some(message) = stream.message().await? {
        let (object, kind) = match message.message.unwrap() {
            Message::Current(object) => (object, None),
            Message::Event(event) => (event.object.clone().unwrap(), Some(event.kind())),
            Message::Synced(_) => {
                let get = |key| Action::Get { key, found: watch.initial[key] };
                client.record(called, watch.key.map_or(Action::List(watch.initial), get), Outcome::Done);
                watch.synced = client.recorder.now();
                continue;
            }
            Message::Rollout(_) => panic!("a rollout was not requested"),
        };
        let Some(Object::Service(service)) = object.object else { continue };
        if service.spec.as_ref().unwrap().annotations.as_ref().unwrap().name == LAST {
            watch.is_complete = true;
            break;
        }
        let ((key, entry), is_removal) = (read(&service), kind == Some(Kind::Deleted));
        match kind {
            None => watch.initial[key] = Some(entry),
            Some(_) => watch.events.push(Event { received: client.recorder.now(), key, entry, is_removal }),
        }
        if is_removal && watch.key.is_some() {
            break;
        }
    }
    Ok(())
}
