//! No two services publish the same port, and no two live tasks use the same host port of a node. A task that is only
//! prepared until the one that it relieves has ended there opens none yet.

use std::sync::Arc;

use swarm_manager_core::slot::succession::takes_place;
use swarm_manager_core::store::View;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::task::Task;

use crate::reach;

/// Checks all services and nodes.
///
/// # Errors
/// Names the second user of a port.
pub fn check(view: &View) -> Result<(), String> {
    let mut ingress: Vec<(Port, &str)> = Vec::new();
    for service in view.services() {
        let name = service.spec.annotations.name.as_str();
        for port in service.endpoint.ports.iter().filter(|p| p.mode == PublishMode::Ingress) {
            reach::met_if(!ingress.is_empty());
            if let Some((_, other)) = ingress.iter().find(|(other, _)| other.collides_with(port)) {
                return Err(format!("{name} and {other} publish {}", port.published));
            }
            ingress.push((*port, name));
        }
    }
    for node in view.nodes() {
        let mut open: Vec<(Port, String)> = Vec::new();
        let opens = |t: &&Arc<Task>| t.status.state.consumes_resources() && !takes_place(view, t);
        for task in view.tasks_on_node(&node.id).filter(opens) {
            for port in &task.spec.host_ports {
                reach::met();
                if let Some((_, other)) = open.iter().find(|(other, _)| other.collides_with(port)) {
                    return Err(format!("{} and {other} open {} on {}", task.id, port.published, node.id));
                }
                open.push((*port, task.id.to_string()));
            }
        }
    }
    Ok(())
}
