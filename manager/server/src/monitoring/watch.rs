//! Watches: the present state, then every change, without a gap or a duplicate.

mod by_service;

pub(crate) use by_service::{ServiceWatch, ServiceWatches};

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use swarm_manager_core::store::{Event, Object, View};
use swarm_proto::v1;
use swarm_types::id::ServiceId;
use swarm_types::image::name::without_digest;
use swarm_types::meta::STACK_LABEL;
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
            Updates::All(receiver) => loop {
                // The records of stacks are no objects of this stream.
                match receiver.recv().await.ok()? {
                    Notification::Committed(event) if matches!(event.latest(), Object::Stack(_)) => {}
                    notification => break Some(notification),
                }
            },
            Updates::Service(_, watch) => watch.next().await,
        }
    }
}

/// Streams the objects of `view` that `updates` is about, then the later changes.
pub(crate) fn watch(
    view: View,
    mut updates: Updates,
    has_brief_tasks: bool,
    passing: impl Fn(&Task) -> Option<Task> + Send + 'static,
) -> WatchStream {
    let service = match &updates {
        Updates::All(_) => None,
        Updates::Service(id, _) => Some(*id),
    };
    let convert = if has_brief_tasks { brief_object_out } else { object_out };
    Box::pin(async_stream::stream! {
        let objects = current(&view, service.as_ref(), &passing);
        drop(view);
        // One at a time: the messages of a large cluster take megabytes for each watcher.
        for object in objects {
            yield Ok(message(Message::Current(convert(&object))));
        }
        yield Ok(message(Message::Synced(true)));
        while let Some(notification) = updates.next().await {
            yield Ok(message(Message::Event(wire(&notification, convert))));
        }
        yield Err(Status::data_loss("the watch fell behind: start it again"));
    })
}

fn message(message: Message) -> v1::WatchMessage {
    v1::WatchMessage { message: Some(message) }
}

fn current(view: &View, service: Option<&ServiceId>, passing: &dyn Fn(&Task) -> Option<Task>) -> Vec<Object> {
    let task = |t: &Arc<Task>| Object::Task(passing(t).map_or_else(|| t.clone(), Into::into));
    if let Some(id) = service {
        let own = view.service(id).cloned().map(Object::Service);
        return own.into_iter().chain(view.tasks_of_service(id).map(task)).collect();
    }
    let nodes = view.nodes().cloned().map(Object::Node);
    let services = view.services().cloned().map(Object::Service);
    let cluster = view.cluster().cloned().map(Object::Cluster);
    cluster.into_iter().chain(nodes).chain(services).chain(view.tasks().map(task)).collect()
}

fn wire(notification: &Notification, convert: fn(&Object) -> v1::Object) -> v1::WatchEvent {
    let (kind, object) = match notification {
        Notification::Committed(event) => {
            let (kind, object) = change(event);
            (kind, convert(object))
        }
        Notification::Passing(task) => (Kind::Passing, convert(&Object::Task(task.clone()))),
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
        Object::Stack(s) => Wire::Stack(s.as_ref().into()),
    };
    v1::Object { object: Some(object) }
}

/// Does the same as [`object_out`], but leaves out most of what a task repeats of its service.
fn brief_object_out(object: &Object) -> v1::Object {
    let mut converted = object_out(object);
    if let Some(v1::object::Object::Task(task)) = &mut converted.object {
        let spec = task.spec.take().unwrap_or_default();
        let reservations = spec.reservations.filter(|reserved| *reserved != v1::Resources::default());
        let name = |image: &str| without_digest(image).to_owned();
        let container =
            spec.container.map(|one| v1::ContainerSpec { image: name(&one.image), ..Default::default() });
        task.spec = Some(v1::TaskSpec { reservations, container, ..v1::TaskSpec::default() });
        task.attachments.clear();
        // The filter for users of single stacks reads this label.
        task.service_annotations.iter_mut().for_each(|all| all.labels.retain(|key, _| key == STACK_LABEL));
    }
    converted
}

#[cfg(test)]
mod tests {
    use swarm_types::testing;

    use super::*;

    #[test]
    fn a_brief_task_keeps_its_image_its_reservations_and_its_stack() {
        let mut spec = testing::service("web").reserve(1, 64).build();
        spec.annotations.labels.extend([(STACK_LABEL.into(), "shop".into()), ("team".into(), "a".into())]);
        let task = Task { spec: spec.task, service_annotations: spec.annotations.into(), ..Task::default() };
        let Some(v1::object::Object::Task(brief)) = brief_object_out(&Object::Task(task.into())).object
        else {
            panic!("a task stays a task");
        };
        let (spec, annotations) = (brief.spec.unwrap(), brief.service_annotations.unwrap());
        let image = v1::ContainerSpec { image: "image:1".into(), ..Default::default() };
        assert_eq!((spec.container, spec.reservations.unwrap().memory_bytes), (Some(image), 64 << 20));
        assert_eq!(annotations.name, "web");
        assert_eq!(Vec::from_iter(annotations.labels), [(STACK_LABEL.to_owned(), "shop".to_owned())]);
    }
}
