//! Events of standalone containers and of the networks that this node has alone, for clients such as `docker events`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use futures::StreamExt;
use swarm_types::container::health::HealthState;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::Network;

use super::{Container, Shared, StandaloneContainers, State, lock};
use crate::event_log::{EventLog, Subject, health_event};

impl StandaloneContainers {
    /// Returns the log of the node's events.
    pub fn events(&self) -> &Arc<EventLog> {
        &self.shared.events
    }

    /// Sends the event of a restart, after the container was stopped and started again by one command.
    pub fn send_restart(&self, container_id: &str) {
        if let Ok(container) = self.shared.look(container_id, |entry| entry.container.clone()) {
            self.shared.tell("restart", &container);
        }
    }
}

impl Shared {
    pub(super) fn tell(&self, action: &'static str, container: &Container) {
        self.events.send(action, Subject::Container(Box::new(container.clone())));
    }

    /// Sends the events of this node's images from now on, until the daemon ends.
    pub(super) fn send_of_images(self: &Arc<Self>) {
        let (mut images, shared) = (self.executor.images().events(), Arc::downgrade(self));
        self.spawn(async move {
            while let Some(event) = images.next().await {
                let Some(shared) = shared.upgrade() else { return };
                shared.events.send(event.action, Subject::Image(event));
            }
        });
    }

    /// Sends an event of a network. `container_id`: container that was connected or disconnected, or else empty.
    pub(super) fn send_of_network(&self, action: &'static str, network: Arc<Network>, container_id: &str) {
        self.events.send(action, Subject::Network { network, container_id: container_id.to_owned() });
    }

    /// Sends the events for the difference between two states of a container. As in Docker, a container is connected
    /// to its networks before its start, and disconnected after its end.
    pub(super) fn send_difference(&self, before: &Container, after: &Container) {
        let networks = self.executor.networks().of_node();
        let send = |action: &'static str, changed: Vec<NetworkId>| {
            for network in changed.iter().filter_map(|id| networks.get(id)) {
                self.send_of_network(action, Arc::clone(network), &after.container_id);
            }
        };
        send("connect", connections_without(after, before));
        between(before, after).for_each(|action| self.tell(action, after));
        send("disconnect", connections_without(before, after));
    }

    /// Sends an event that is no change of the container's record.
    pub(super) fn tell_of(&self, id: TaskId, action: &'static str) {
        if let Some(entry) = lock(&self.all).by_id.get(&id) {
            self.tell(action, &entry.container);
        }
    }

    /// Sends the event of a signal.
    pub(super) fn send_kill(&self, id: TaskId, signal: i32) {
        if let Some(entry) = lock(&self.all).by_id.get(&id) {
            self.events.send("kill", Subject::Signal(Box::new(entry.container.clone()), signal));
        }
    }

    /// Sends an event for each change of a running container's health. Never returns.
    pub(super) async fn watch_health(&self, id: TaskId) -> Infallible {
        let (mut changes, mut last) = (self.executor.health_changes(), HealthState::Starting);
        loop {
            changes.borrow_and_update();
            let state = self.executor.health(id).map_or(last, |health| health.state);
            if state != last {
                last = state;
                self.tell_of(id, health_event(state));
            }
            if changes.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }
}

/// Returns the networks to which a container is connected in one state, but not in the other.
fn connections_without(state: &Container, other: &Container) -> Vec<NetworkId> {
    let networks = |container: &Container| -> BTreeSet<NetworkId> {
        let status = container.task.status.container.iter();
        status.flat_map(|status| &status.attachments).map(|place| place.network).collect()
    };
    networks(state).difference(&networks(other)).copied().collect()
}

/// Returns the Docker events for the difference between two states of a container.
fn between(before: &Container, after: &Container) -> impl Iterator<Item = &'static str> + use<> {
    let name = |container: &Container| container.task.service_annotations.name.clone();
    let renamed = (name(before) != name(after)).then_some("rename");
    let died = (before.finished != after.finished).then_some("die");
    let status = after.task.status.container.as_ref();
    let out_of_memory = died.and(status).filter(|status| status.oom_killed).map(|_| "oom");
    let moved = match (before.state, after.state) {
        (State::Paused, State::Running) => Some("unpause"),
        (before, State::Running) if before != State::Running => Some("start"),
        (State::Running, State::Paused) => Some("pause"),
        _ => None,
    };
    [renamed, out_of_memory, died, moved].into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use swarm_types::id::Seed;
    use swarm_types::network::Attachment;
    use swarm_types::task::ContainerStatus;
    use swarm_types::time::{Clock, Timestamp};

    use super::super::tests::Still;
    use super::*;
    use crate::event_log::{Event, PAST};
    use crate::fake::FakeExecutor;

    #[tokio::test]
    async fn the_last_events_are_kept_for_later_clients() {
        let dir = tempfile::tempdir().unwrap();
        let executor = FakeExecutor::new("n");
        let daemon =
            StandaloneContainers::open(dir.path().into(), executor, Arc::new(Still), Seed(7)).unwrap();
        let container = |n: usize| Container { container_id: n.to_string(), ..Container::default() };
        (0..=PAST).for_each(|n| daemon.shared.tell("start", &container(n)));
        let (past, mut next) = daemon.events().since(Still.now());
        let id = |event: &Event| match &event.subject {
            Subject::Container(container) => container.container_id.clone(),
            other => panic!("{other:?}"),
        };
        assert_eq!((past.len(), id(&past[0]).as_str()), (PAST, "1"));
        assert!(daemon.events().since(Timestamp(Still.now().0 + 1)).0.is_empty());
        daemon.shared.tell("die", &container(7));
        assert_eq!(next.try_recv().map(|event| id(&event)).unwrap(), "7");
        assert!(next.try_recv().is_err(), "the past events come once");
    }

    #[test]
    fn a_container_is_connected_from_its_start_to_its_end() {
        let on = |networks: &[&str]| {
            let place = |id: &&str| Attachment { network: NetworkId::new(id), ..Attachment::default() };
            let attachments = networks.iter().map(place).collect();
            let mut container = Container::default();
            container.task.status.container = Some(ContainerStatus { attachments, ..Default::default() });
            container
        };
        let [created, started, moved] = [Container::default(), on(&["a", "b"]), on(&["b", "c"])];
        let ids = |ids: &[&str]| ids.iter().map(NetworkId::new).collect::<Vec<_>>();
        assert_eq!(connections_without(&started, &created), ids(&["a", "b"]));
        assert!(connections_without(&created, &started).is_empty());
        assert_eq!(connections_without(&moved, &started), ids(&["c"]));
        assert_eq!(connections_without(&started, &moved), ids(&["a"]));
    }
}
