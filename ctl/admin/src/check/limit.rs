//! Warnings about limits of tasks that their nodes cannot enforce.

use std::collections::BTreeSet;

use swarm_ctl_base::client::Client;
use swarm_types::task::Task;
use swarm_types::task::resources::unenforced;

use super::finding::Cluster;

pub(super) async fn print(client: &Client, cluster: &Cluster) {
    let nodes = cluster.nodes.iter().map(|facts| &facts.node);
    let nodes: Vec<_> = nodes.filter(|node| !node.description.missing_controllers.is_empty()).collect();
    if nodes.is_empty() {
        return;
    }
    let Ok(stored) = client.stored_tasks(Vec::new(), Vec::new()).await else { return };
    let mut warnings = BTreeSet::new();
    for task in stored.tasks.into_iter().filter_map(|task| Task::try_from(task).ok()).filter(Task::is_live) {
        let Some(node) = nodes.iter().find(|node| node.id == task.node) else { continue };
        let missing =
            node.description.missing_controllers.iter().filter(|name| task.spec.resources.limits.needs(name));
        warnings.extend(missing.map(|name| unenforced(name, node.display_name())));
    }
    client.warnings.print(&Vec::from_iter(warnings));
}
