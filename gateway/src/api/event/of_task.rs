//! Events of the containers on other nodes, which a manager derives from those of their tasks.

use std::collections::BTreeMap;

use swarm_gateway_model::task_container::labels_of;
use swarm_proto::v1;
use swarm_types::meta::Labels;

use crate::daemon::Daemon;

/// Translates the cluster's events for one client.
pub(super) struct TaskEvents {
    /// Reads this manager's own state: the labels of a task never change.
    daemon: Daemon,
    node: String,
    /// Labels of the containers that have started and not ended. A task may be deleted as soon as it ends.
    labels: BTreeMap<String, Labels>,
}

impl TaskEvents {
    /// `node`: the id of this node.
    pub(super) fn new(daemon: &Daemon, node: &str) -> Self {
        TaskEvents { daemon: daemon.stale(), node: node.to_owned(), labels: BTreeMap::new() }
    }

    /// Returns the event of a task as that of its container, and other events in Docker's form. Returns none for a task without a
    /// node, and for one of this node, which reports its containers itself.
    pub(super) async fn translate(&mut self, mut event: v1::ClusterEvent) -> Option<v1::ClusterEvent> {
        if event.r#type != "task" {
            // Docker has no attribute for the lack of an update state, and none for its removal.
            let is_removed = event.attributes.get("updatestate.new").is_some_and(String::is_empty);
            event.attributes.retain(|name, value| {
                !(name.starts_with("updatestate.") && (is_removed || value.is_empty()))
            });
            return Some(event);
        }
        let action = match event.action.as_str() {
            "running" => "start",
            "complete" | "failed" | "shutdown" => "die",
            "remove" => "destroy",
            other => other,
        };
        // Accesses such as `exec` have only the task's name.
        let is_state = event.attributes.contains_key("service");
        if is_state && event.attributes.get("node").is_none_or(|node| *node == self.node) {
            return None;
        }
        let mut labels = self.labels.remove(&event.id);
        if labels.is_none() && matches!(action, "start" | "die") {
            labels = crate::api::task::get(&self.daemon, &event.id).await.ok().map(|task| labels_of(&task));
        }
        if let Some(name) = event.attributes.get_mut("name").filter(|_| is_state) {
            *name = format!("{name}.{}", event.id);
        }
        for (key, value) in labels.iter().flatten() {
            event.attributes.entry(key.clone()).or_insert_with(|| value.clone());
        }
        if let Some(labels) = labels.filter(|_| action == "start" || !is_state) {
            self.labels.insert(event.id.clone(), labels);
        }
        Some(v1::ClusterEvent { r#type: "container".into(), action: action.to_owned(), ..event })
    }
}
