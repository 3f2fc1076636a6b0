//! Passes updates of a service and its tasks to the watches of that service alone. A client that deploys a stack has a
//! watch for each service: if all of them got every update, the work would grow with the square of their number.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use swarm_manager_core::store::Object;
use swarm_sys::lock;
use swarm_types::id::ServiceId;
use tokio::sync::mpsc;

use super::{Notification, WINDOW};

/// A service, and the number of one of its watches.
type Key = (ServiceId, u64);

/// The watches of single services.
#[derive(Debug, Default, Clone)]
pub(crate) struct ServiceWatches(Arc<Mutex<Senders>>);

#[derive(Debug, Default)]
struct Senders {
    all: BTreeMap<Key, mpsc::Sender<Notification>>,
    next_number: u64,
}

/// Receiver of the updates of one service.
#[derive(Debug)]
pub(crate) struct ServiceWatch {
    key: Key,
    updates: mpsc::Receiver<Notification>,
    watches: ServiceWatches,
}

impl ServiceWatches {
    pub(crate) fn subscribe(&self, service: ServiceId) -> ServiceWatch {
        let (sender, updates) = mpsc::channel(WINDOW);
        let mut senders = lock(&self.0);
        let key = (service, senders.next_number);
        senders.next_number += 1;
        senders.all.insert(key, sender);
        ServiceWatch { key, updates, watches: self.clone() }
    }

    /// Sends an update to the watches of its service, and ends those that have fallen behind.
    pub(crate) fn send(&self, notification: &Notification) {
        let Some(service) = service_of(notification) else { return };
        let mut senders = lock(&self.0);
        let own = senders.all.range((service, 0)..=(service, u64::MAX));
        let full = own.filter(|(_, sender)| sender.try_send(notification.clone()).is_err());
        for key in full.map(|(key, _)| *key).collect::<Vec<_>>() {
            senders.all.remove(&key);
        }
    }
}

impl ServiceWatch {
    /// Returns the next update; `None` if some were lost.
    pub(crate) async fn next(&mut self) -> Option<Notification> {
        self.updates.recv().await
    }
}

impl Drop for ServiceWatch {
    fn drop(&mut self) {
        lock(&self.watches.0).all.remove(&self.key);
    }
}

fn service_of(notification: &Notification) -> Option<ServiceId> {
    match notification {
        Notification::Passing(task) => Some(task.service),
        Notification::Committed(event) => match super::change(event).1 {
            Object::Service(service) => Some(service.id),
            Object::Task(task) => Some(task.service),
            Object::Cluster(_)
            | Object::Node(_)
            | Object::Network(_)
            | Object::Data(_)
            | Object::Volume(_)
            | Object::Stack(_) => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use swarm_manager_core::store::Event;
    use swarm_types::task::Task;

    use super::*;

    fn task(service: &str) -> Arc<Task> {
        Arc::new(Task { service: service.into(), ..Task::default() })
    }

    #[tokio::test]
    async fn an_update_reaches_the_watches_of_its_service_alone() {
        let watches = ServiceWatches::default();
        let [mut first, mut second, mut other] = ["web", "web", "db"].map(|id| watches.subscribe(id.into()));
        watches.send(&Notification::Passing(task("web")));
        watches.send(&Notification::Committed(Event::Deleted(Object::Task(task("web")))));
        for watch in [&mut first, &mut second] {
            assert!(matches!(watch.next().await, Some(Notification::Passing(_))));
            assert!(matches!(watch.next().await, Some(Notification::Committed(_))));
        }
        assert!(other.next().now_or_never().is_none());
        drop((first, second));
        assert_eq!(lock(&watches.0).all.len(), 1);
    }

    #[tokio::test]
    async fn a_watch_that_falls_behind_ends_without_a_gap() {
        let watches = ServiceWatches::default();
        let (mut watch, notification) = (watches.subscribe("web".into()), Notification::Passing(task("web")));
        (0..=WINDOW).for_each(|_| watches.send(&notification));
        assert!(watch.next().await.is_some());
        watches.send(&notification);
        let mut count = 1;
        while watch.next().await.is_some() {
            count += 1;
        }
        assert_eq!(count, WINDOW);
    }
}
