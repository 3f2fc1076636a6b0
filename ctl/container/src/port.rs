//! Shows the published ports of a container.

use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;

use super::subject::task_instead;

fn route(container: &str) -> Route {
    Route::new(&["containers", container, "json"])
}

/// Prints all ports with their addresses on the node, or the addresses of one, given as `PORT[/PROTOCOL]`.
pub async fn port(api: &DockerApi, container: &str, port: Option<String>) -> Outcome {
    let mut about = match api.get_raw(route(container)).await {
        Ok(about) => about,
        Err(failure) => {
            let id = task_instead(api, container, failure).await?;
            output::note("`swarmctl service ls` shows the ports that a service publishes on all nodes");
            api.get_raw(route(&id)).await?
        }
    };
    let ports = about["NetworkSettings"]["Ports"].take();
    let wanted = port.map(|port| if port.contains('/') { port } else { format!("{port}/tcp") });
    let mut lines = Vec::new();
    for (target, bindings) in ports.as_object().into_iter().flatten() {
        for binding in bindings.as_array().into_iter().flatten() {
            let text = |field: &str| binding[field].as_str().unwrap_or_default().to_owned();
            let (ip, port) = (text("HostIp"), text("HostPort"));
            let addr = if ip.contains(':') { format!("[{ip}]:{port}") } else { format!("{ip}:{port}") };
            match &wanted {
                Some(wanted) if wanted == target => lines.push(addr),
                Some(_) => {}
                None => lines.push(format!("{target} -> {addr}")),
            }
        }
    }
    if let Some(port) = wanted.filter(|_| lines.is_empty()) {
        return Err(Failure::Refused(format!("no public port '{port}' published for {container}")));
    }
    lines.iter().for_each(|line| output::line(line));
    Ok(())
}
