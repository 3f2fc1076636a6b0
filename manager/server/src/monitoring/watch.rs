//! Watches: the present state, then every change, without a gap.

mod by_service;

pub(crate) use by_service::{ServiceWatch, ServiceWatches};

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use swarm_manager_core::store::{Event, Object, View};
use swarm_proto::v1;
use swarm_types::id::ServiceId;
use swarm_types::task::Task;
use tokio::sync::broadcast;
use tonic::Status;
use v1::watch_event::Kind;
use v1::watch_message::Message;

/// Most updates kept for a slow watcher; one that falls further behind has to start again.
pub(crate) const WINDOW: usize = 16_384;

/// An update for watchers.
#[derive(Debug, Clone)]
pub enum Notification {
    /// A committed change.
    Committed(Event),
    /// A transient state of a task, which is not stored.
    Passing(Arc<Task>),
}

/// The response to a watch.
pub type WatchStream = Pin<Box<dyn Stream<Item = Result<v1::WatchMessage, Status>> + Send>>;

/// Source of the updates of a watch.
pub(crate) enum Updates {
    /// Updates of all objects.
    All(broadcast::Receiver<Notification>),
    /// Updates of one service and its tasks.
    Service(ServiceId, ServiceWatch),
}

impl Updates {
    /// Returns the next update; `None` if some were lost.
    async fn next(&mut self) -> Option<Notification> {
        match self {
            Updates::All(receiver) => receiver.recv().await.ok(),
            Updates::Service(_, watch) => watch.next().await,
        }
    }
}

/// Streams the objects of `view` that `updates` is about, then the later changes.
pub(crate) fn watch(
    view: View,
    mut updates: Updates,
    passing: impl Fn(&Task) -> Option<Task> + Send + 'static,
) -> WatchStream {
    let service = match &updates {
        Updates::All(_) => None,
        Updates::Service(id, _) => Some(*id),
    };
    Box::pin(async_stream::stream! {
        for object in current(&view, service.as_ref(), &passing) {
            yield Ok(message(Message::Current(object)));
        }
        drop(view);
        yield Ok(message(Message::Synced(true)));
        while let Some(notification) = updates.next().await {
            yield Ok(message(Message::Event(wire(&notification))));
        }
        yield Err(Status::data_loss("the watch fell behind: start it again"));
    })
}

fn message(message: Message) -> v1::WatchMessage {
    v1::WatchMessage { message: Some(message) }
}

fn current(
    view: &View,
    service: Option<&ServiceId>,
    passing: &dyn Fn(&Task) -> Option<Task>,
) -> Vec<v1::Object> {
    let task = |t: &Arc<Task>| object_out(&Object::Task(passing(t).map_or_else(|| t.clone(), Into::into)));
    if let Some(id) = service {
        let own = view.service(id).map(|s| object_out(&Object::Service(s.clone())));
        return own.into_iter().chain(view.tasks_of_service(id).map(task)).collect();
    }
    let nodes = view.nodes().map(|n| object_out(&Object::Node(n.clone())));
    let services = view.services().map(|s| object_out(&Object::Service(s.clone())));
    let cluster = view.cluster().map(|c| object_out(&Object::Cluster(c.clone())));
    cluster.into_iter().chain(nodes).chain(services).chain(view.tasks().map(task)).collect()
}

fn wire(notification: &Notification) -> v1::WatchEvent {
    let (kind, object) = match notification {
        Notification::Committed(event) => {
            let (kind, object) = change(event);
            (kind, object_out(object))
        }
        Notification::Passing(task) => (Kind::Passing, object_out(&Object::Task(task.clone()))),
    };
    v1::WatchEvent { kind: kind.into(), object: Some(object) }
}

/// Returns the kind of an event, and the latest state of its object.
fn change(event: &Event) -> (Kind, &Object) {
    match event {
        Event::Created(object) => (Kind::Created, object),
        Event::Updated { new, .. } => (Kind::Updated, new),
        Event::Deleted(object) => (Kind::Deleted, object),
    }
}

/// Converts an object for users: the cluster and data objects without their secrets.
pub fn object_out(object: &Object) -> v1::Object {
    use v1::object::Object as Wire;
    let object = match object {
        Object::Cluster(c) => Wire::Cluster(v1::Cluster::public(c)),
        Object::Node(n) => Wire::Node(n.as_ref().into()),
        Object::Network(n) => Wire::Network(n.as_ref().into()),
        Object::Service(s) => Wire::Service(s.as_ref().into()),
        Object::Task(t) => Wire::Task(t.as_ref().into()),
        Object::Data(d) => Wire::Data(v1::DataObject::public(d)),
        Object::Volume(v) => Wire::Volume(v.as_ref().into()),
    };
    v1::Object { object: Some(object) }
}
