//! `docker events`: streams events of the cluster and this node.

mod of_task;

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use serde_json::{Value, json};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::image_reference::is_like;
use swarm_gateway_model::node_network::shown_id;
use swarm_gateway_model::{standalone, task_container};
use swarm_proto::v1;
use swarm_types::image::name::is_same;
use tokio_stream::wrappers::BroadcastStream;
use tonic::Status;

use self::of_task::TaskEvents;
use super::log::seconds;
use super::until::Until;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::Outcome;
use crate::reply::{self, Broken, Reply};

/// Kinds of objects that have a filter of their own.
const OBJECTS: [&str; 7] = ["config", "container", "network", "node", "secret", "service", "volume"];

/// Scope of an event: `swarm` for the whole cluster or `local` for this node.
type Scope = &'static str;
type Events = BoxStream<'static, Result<(Scope, v1::ClusterEvent), Status>>;
type Past = Vec<(Scope, v1::ClusterEvent)>;

pub(crate) async fn stream(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filters = call.filters()?;
    let until = Until::of(daemon, call)?;
    // The daemon takes 0 for "no past events".
    let since_ms = (!call.text("since").is_empty()).then_some(seconds(call.text("since"))?.max(1));
    let (mut past, mut new) = of_node(daemon, since_ms, until.may_follow()).await?;
    let info = daemon.info().await?;
    if info.is_manager {
        let (of_cluster, next) = of_cluster(daemon, &info.node_id, since_ms, until.may_follow()).await?;
        past.extend(of_cluster);
        new = futures::stream::select(next, new).boxed();
    }
    past.sort_by_key(|(_, event)| event.at_ms);
    let all = futures::stream::iter(past).map(Ok).chain(new);
    let shown = all.take_until(until.reached()).filter_map(move |event| {
        let line = match event {
            Ok((scope, event)) if !until.is_before(event.at_ms) && fits(&filters, scope, &event) => {
                Some(Ok(Bytes::from(format!("{}\n", object(scope, &event)))))
            }
            Ok(_) => None,
            Err(e) => Some(Err(Broken::from(e.message().to_owned()))),
        };
        std::future::ready(line)
    });
    Ok(reply::stream("application/json", shown))
}

/// Returns the events of the cluster: those since a time, if the client requests any, and new ones if `follow` is set.
async fn of_cluster(
    daemon: &Daemon,
    node: &str,
    since_ms: Option<u64>,
    follow: bool,
) -> Outcome<(Past, Events)> {
    let now_ms = daemon.now().as_millis();
    let (without_tasks, mut tasks) = (daemon.has_node_scope, TaskEvents::new(daemon, node));
    let (mut past, mut after) = (Vec::new(), None);
    if let Some(since_ms) = since_ms {
        let request = v1::EventsRequest { since_ms, without_tasks, ..Default::default() };
        let mut events = cluster_events(daemon, request).await?;
        while let Some((scope, event)) = events.try_next().await? {
            after = event.position;
            past.extend(tasks.translate(event).await.map(|event| (scope, event)));
        }
    }
    if !follow {
        return Ok((past, futures::stream::empty().boxed()));
    }
    let since_ms = if after.is_some() { 0 } else { now_ms };
    let mut events =
        cluster_events(daemon, v1::EventsRequest { since_ms, after, follow, without_tasks }).await?;
    let new = async_stream::try_stream! {
        while let Some((scope, event)) = events.try_next().await? {
            if let Some(event) = tasks.translate(event).await {
                yield (scope, event);
            }
        }
    };
    Ok((past, new.boxed()))
}

async fn cluster_events(daemon: &Daemon, request: v1::EventsRequest) -> Outcome<Events> {
    let messages = daemon.control().events(request).await?.into_inner();
    let event = |message: Result<v1::EventsResponse, Status>| {
        let event = match message {
            Ok(v1::EventsResponse { message: Some(v1::events_response::Message::Event(event)) }) => {
                Some(Ok(("swarm", event)))
            }
            Ok(_) => None,
            Err(e) => Some(Err(e)),
        };
        std::future::ready(event)
    };
    Ok(messages.filter_map(event).boxed())
}

/// Returns the events of this node's images, networks and containers: those since a time that it still has, if
/// the client requests any, and new ones if `follow` is set.
async fn of_node(daemon: &Daemon, since_ms: Option<u64>, follow: bool) -> Outcome<(Past, Events)> {
    let mut past = Vec::new();
    if since_ms.is_none() && !follow {
        return Ok((past, futures::stream::empty().boxed()));
    }
    let request = v1::WatchContainersRequest { since_ms: since_ms.unwrap_or(0), only_past: !follow };
    let mut messages = daemon.standalone().watch_containers(request).await?.into_inner();
    while since_ms.is_some()
        && let Some(event) = messages.message().await?
        // An empty event separates the new ones.
        && !event.action.is_empty()
    {
        past.extend(of_object(event));
    }
    if !follow {
        return Ok((past, futures::stream::empty().boxed()));
    }
    let new = messages.filter_map(|event| std::future::ready(event.map(of_object).transpose()));
    // The prunes end with the other events of the node.
    let new = new.map(Some).chain(futures::stream::iter([None]));
    let all = futures::stream::select(new, of_prunes(daemon).map(Some));
    let all = all.take_while(|event| std::future::ready(event.is_some())).filter_map(std::future::ready);
    Ok((past, all.boxed()))
}

fn of_object(event: v1::ContainerEvent) -> Option<(Scope, v1::ClusterEvent)> {
    let event = match (event.image_id.is_empty(), event.network_id.is_empty()) {
        (false, _) => of_image(event),
        (true, false) => of_network(event),
        (true, true) => of_container(event)?,
    };
    Some(("local", event))
}

/// Sends the event of a prune that has freed `bytes`. `kind`: the objects, such as `image`.
pub(super) fn pruned(daemon: &Daemon, kind: &str, bytes: u64) {
    // An error means that no client listens.
    let _unheard = daemon.prunes.send(v1::ClusterEvent {
        at_ms: daemon.now().as_millis(),
        r#type: kind.to_owned(),
        action: "prune".into(),
        attributes: [("reclaimed".to_owned(), bytes.to_string())].into(),
        ..v1::ClusterEvent::default()
    });
}

/// Returns the events of prunes, without end.
fn of_prunes(daemon: &Daemon) -> Events {
    let events = BroadcastStream::new(daemon.prunes.subscribe());
    events.filter_map(|event| std::future::ready(event.ok().map(|event| Ok(("local", event))))).boxed()
}

fn of_image(event: v1::ContainerEvent) -> v1::ClusterEvent {
    v1::ClusterEvent {
        at_ms: event.at_ms,
        r#type: "image".into(),
        action: event.action,
        id: event.image_id,
        attributes: [("name".to_owned(), event.image_name)].into(),
        ..v1::ClusterEvent::default()
    }
}

fn of_network(event: v1::ContainerEvent) -> v1::ClusterEvent {
    let mut attributes: BTreeMap<String, String> =
        [("name".to_owned(), event.network_name), ("type".to_owned(), event.network_driver)].into();
    if !event.network_container_id.is_empty() {
        attributes.insert("container".into(), event.network_container_id);
    }
    v1::ClusterEvent {
        at_ms: event.at_ms,
        r#type: "network".into(),
        action: event.action,
        id: shown_id(event.network_id.as_str().into()),
        attributes,
        ..v1::ClusterEvent::default()
    }
}

fn of_container(event: v1::ContainerEvent) -> Option<v1::ClusterEvent> {
    let (task, own) = standalone::read(event.container.clone()?).ok()?;
    let mut attributes = task_container::labels_of(&task);
    attributes.insert("name".into(), task.full_name());
    attributes.insert("image".into(), task.spec.container.image.clone());
    if event.action == "die" {
        let exit_code = task.status.container.map(|container| container.exit_code).unwrap_or_default();
        attributes.insert("exitCode".into(), exit_code.to_string());
        attributes.insert("execDuration".into(), own.finished.since(own.started).as_secs().to_string());
    }
    if event.signal != 0 {
        attributes.insert("signal".into(), event.signal.to_string());
    }
    Some(v1::ClusterEvent {
        at_ms: event.at_ms,
        r#type: "container".into(),
        action: event.action,
        id: event.container?.container_id,
        attributes: attributes.into_iter().collect(),
        ..v1::ClusterEvent::default()
    })
}

fn fits(filters: &Filters, scope: Scope, event: &v1::ClusterEvent) -> bool {
    let (kind, action) = (event.r#type.as_str(), event.action.as_str());
    let attribute = |name: &str| event.attributes.get(name).map(String::as_str).unwrap_or_default();
    let labels = event.attributes.clone().into_iter().collect();
    // Matches the beginning of an id or a name.
    let is_object = |of: &str| {
        filters.any(of, |wanted| {
            of == kind && (event.id.starts_with(wanted) || attribute("name").starts_with(wanted))
        })
    };
    // The filter `image` also selects events of the image's containers.
    let image = attribute(if kind == "container" { "image" } else { "name" });
    let is_image = |wanted: &str| {
        matches!(kind, "image" | "container")
            && (event.id == wanted || is_same(image, wanted) || is_like(wanted, image))
    };
    filters.any("type", |wanted| wanted == kind)
        // Some actions have a suffix, such as `health_status: healthy`.
        && filters.any("event", |wanted| action.split(':').next() == Some(wanted) || wanted == action)
        && filters.any("scope", |wanted| wanted == scope)
        && filters.labels(&labels)
        && OBJECTS.into_iter().all(is_object)
        && filters.any("image", is_image)
}

fn object(scope: Scope, event: &v1::ClusterEvent) -> Value {
    let (kind, action) = (event.r#type.as_str(), event.action.as_str());
    let mut out = json!({
        "Type": kind, "Action": action, "Actor": {"ID": event.id, "Attributes": event.attributes},
        "scope": scope, "time": event.at_ms / 1000, "timeNano": event.at_ms.saturating_mul(1_000_000),
    });
    if kind == "container" {
        // Fields of the API before version 1.22, which some clients still read.
        out["id"] = event.id.clone().into();
        out["status"] = action.into();
        out["from"] = event.attributes.get("image").map(String::as_str).into();
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_names_the_network_and_the_container() {
        let event = of_network(v1::ContainerEvent {
            at_ms: 1_500,
            action: "connect".into(),
            network_id: "0123456789abcdef01234567".into(),
            network_name: "shop".into(),
            network_driver: "bridge".into(),
            network_container_id: "c0ffee".into(),
            ..Default::default()
        });
        let shown = object("local", &event);
        assert_eq!(shown["Type"], "network");
        assert_eq!(shown["Action"], "connect");
        assert_eq!(shown["Actor"]["ID"].as_str().unwrap().len(), 64);
        let attributes = json!({"name": "shop", "type": "bridge", "container": "c0ffee"});
        assert_eq!(shown["Actor"]["Attributes"], attributes);
    }
}
