//! Last part of a removal: waits until the tasks have stopped, and their networks are gone.
//!
//! The managers remove the networks themselves. The request of the client then finds them gone, or tells why they stay.

use std::collections::BTreeMap;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::retry::{Follower, Next};
use swarm_proto::v1::watch_event::Kind;
use swarm_proto::v1::watch_message::Message;
use swarm_proto::v1::{
    ListServicesRequest, RemoveNetworkRequest, WatchMessage, WatchRequest, cluster_change::Change,
    object::Object,
};
use swarm_stack::plan::is_of;
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;

use super::change;
use crate::progress::WaitFlags;

/// Waits until no task of the stack's removed services is left, then removes these networks.
pub(super) async fn networks(
    client: &Client,
    stack: &str,
    networks: Vec<String>,
    wait: &WaitFlags,
) -> Outcome {
    if wait.detach {
        return Ok(());
    }
    tokio::select! {
        outcome = stopped(client, stack) => outcome?,
        _ = tokio::signal::ctrl_c() => {
            output::note(&format!("Tasks are still stopping. Run `swarmctl stack rm {stack}` again to wait for them and the networks."));
            return Err(Failure::Exit(130));
        }
    }
    remove(client, &networks, wait).await
}

async fn remove(client: &Client, networks: &[String], wait: &WaitFlags) -> Outcome {
    for name in networks {
        let change = Change::RemoveNetwork(RemoveNetworkRequest { reference: name.clone() });
        match change::apply(client, vec![change], false).await {
            Ok(_) | Err(Failure::NotFound(_)) if wait.quiet => {}
            Ok(_) | Err(Failure::NotFound(_)) => output::line(&format!("Removing network {name}")),
            Err(failure) => return Err(failure),
        }
    }
    Ok(())
}

/// Waits until the tasks of removed services have stopped. Tasks of the stack's remaining services do not count.
async fn stopped(client: &Client, stack: &str) -> Outcome {
    let services = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    let kept: Vec<String> = services.into_iter().filter_map(|entry| Some(entry.service?.id)).collect();
    let mut follower = Follower::<WatchMessage>::new();
    loop {
        let mut leaving =
            Leaving { stack, kept: &kept, tasks: BTreeMap::new(), down: BTreeMap::new(), is_synced: false };
        loop {
            let next = follower
                .next(|| async move { client.control().watch(WatchRequest::default()).await })
                .await?;
            match next {
                Next::Message(message) => {
                    if leaving.take(message)? {
                        return Ok(());
                    }
                }
                Next::End => {
                    follower.ended_early("the manager ended the watch").await?;
                    break;
                }
                Next::Broken => break,
            }
        }
    }
}

/// Tasks of removed services that have not stopped yet.
struct Leaving<'a> {
    stack: &'a str,
    kept: &'a [String],
    /// Names and nodes by task id.
    tasks: BTreeMap<String, (String, NodeId)>,
    /// Host names of nodes that are down, by id.
    down: BTreeMap<NodeId, String>,
    is_synced: bool,
}

impl Leaving<'_> {
    /// Processes a message of the watch stream. Returns true if no task is left.
    fn take(&mut self, message: WatchMessage) -> Outcome<bool> {
        match message.message {
            Some(Message::Synced(_)) => self.is_synced = true,
            Some(Message::Current(object)) => self.put(object.object)?,
            Some(Message::Event(event)) => {
                match (event.kind(), event.object.and_then(|object| object.object)) {
                    (Kind::Deleted, Some(Object::Task(task))) => drop(self.tasks.remove(&task.id)),
                    (Kind::Created | Kind::Updated, object) => self.put(object)?,
                    (Kind::Deleted | Kind::Passing, _) => {}
                }
            }
            Some(Message::Rollout(_)) | None => {}
        }
        let hangs = |(name, node): &(String, NodeId)| Some((name.clone(), self.down.get(node)?.clone()));
        match self.tasks.values().map(hangs).collect::<Option<Vec<_>>>() {
            Some(all) if self.is_synced => match all.first() {
                None => Ok(true),
                Some((task, node)) => Err(Failure::Refused(format!(
                    "task {task} cannot be stopped: its node {node} is down. The rest of the stack can be removed once the node is back or has been removed (`swarmctl node rm --force {node}`): then run `swarmctl stack rm {}` again",
                    self.stack
                ))),
            },
            _ => Ok(false),
        }
    }

    fn put(&mut self, object: Option<Object>) -> Outcome {
        let task = match object {
            Some(Object::Task(task)) => Task::try_from(task)?,
            Some(Object::Node(node)) => {
                let node = Node::try_from(node)?;
                match node.status.state {
                    NodeState::Down => drop(self.down.insert(node.id, node.description.hostname.clone())),
                    _ => drop(self.down.remove(&node.id)),
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        let is_ours = is_of(&task.service_annotations.labels, self.stack)
            && !self.kept.iter().any(|id| id == task.service.as_str());
        if is_ours && task.is_live() {
            self.tasks.insert(task.id.to_string(), (task.name(), task.node));
        } else {
            self.tasks.remove(task.id.as_str());
        }
        Ok(())
    }
}
