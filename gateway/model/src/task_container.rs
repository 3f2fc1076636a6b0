//! JSON of a container for `docker ps` and `docker inspect`.

mod network;

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use swarm_types::meta::Labels;
use swarm_types::network::Network;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::text::human;
use swarm_types::time::Timestamp;

use crate::image::{command, volumes};
use crate::mount_point::mounts;
use crate::standalone::Standalone;
use crate::summary::{ContainerSummary, HostConfig, NetworkSettings, PortSummary};

/// A container of a task or user, with the objects that its JSON refers to.
#[derive(Debug, Clone, Copy)]
pub struct TaskContainer<'a> {
    /// The task. A standalone container has one without a service.
    pub task: &'a Task,
    /// State of the container.
    pub container: &'a ContainerStatus,
    /// Node of the container, if known.
    pub node: Option<&'a Node>,
    /// Service of the task, if it still exists.
    pub service: Option<&'a Service>,
    /// All networks of the cluster, and those that the called node has alone.
    pub networks: &'a [Network],
    /// Additional fields of a standalone container, `None` for a task's.
    pub standalone: Option<&'a Standalone>,
}

impl TaskContainer<'_> {
    /// Returns Docker's name of the container's state.
    pub fn state(&self) -> &'static str {
        if let Some(standalone) = self.standalone {
            return standalone.state;
        }
        match self.task.status.state {
            TaskState::Running => "running",
            state if state.is_terminal() => "exited",
            _ => "created",
        }
    }

    /// Returns the labels of the spec and, for a task's container, the labels by which tools find the containers of a
    /// service.
    pub fn labels(&self) -> Labels {
        if self.standalone.is_some() { self.task.spec.container.labels.clone() } else { labels_of(self.task) }
    }

    /// Returns the container's entry in `docker ps`. `image_id` and `config` are those of its image; empty and null if the
    /// node does not have it.
    pub fn summary(&self, now: Timestamp, image_id: &str, config: &Value) -> ContainerSummary {
        let task = self.task;
        let spec = &task.spec.container;
        ContainerSummary {
            id: self.container.container_id.clone(),
            names: vec![format!("/{}", task.full_name())],
            image: spec.image.clone(),
            image_id: image_id.to_owned(),
            command: command(&spec.entrypoint, &spec.args, config),
            created: (task.meta.created_at.as_millis() / 1000).cast_signed(),
            ports: self.shown_ports(config),
            labels: self.labels(),
            state: self.state().to_owned(),
            status: self.status(now),
            host_config: HostConfig { network_mode: self.network_mode() },
            network_settings: NetworkSettings { networks: self.addresses(false) },
            // Compose 2 finds the volumes of the container here that it replaces.
            mounts: mounts(task, &volumes(config)),
            size_rw: None,
            size_root_fs: None,
        }
    }

    /// Returns the status in Docker's format, such as `Up 5 minutes`.
    fn status(&self, now: Timestamp) -> String {
        let status = &self.task.status;
        let health = self.container.health.as_ref();
        let health = health.map(|health| format!(" ({})", health_word(health.state.as_str())));
        let health = health.unwrap_or_default();
        if let Some(standalone) = self.standalone {
            return standalone.status(now, self.container.exit_code, &health);
        }
        match self.state() {
            "running" => format!("Up {}{health}", human::duration(now.since(status.running_since))),
            "exited" => {
                format!("Exited ({}) {} ago", self.container.exit_code, human::duration(now.since(status.at)))
            }
            _ => "Created".into(),
        }
    }

    /// Returns the ports published by the container itself or by its service.
    pub fn ports(&self) -> impl Iterator<Item = &Port> {
        let published = self.service.into_iter().flat_map(|service| &service.endpoint.ports);
        self.container.ports.iter().chain(published.filter(|port| port.mode == PublishMode::Ingress))
    }

    /// Returns the exposed ports of the container's request, such as `80/tcp`. The image may expose more.
    pub fn exposed(&self) -> Vec<String> {
        let config = self.standalone.and_then(|own| own.sent("Config"));
        let ports = config.and_then(|config| config.get("ExposedPorts")?.as_object());
        ports.into_iter().flat_map(|ports| ports.keys().cloned()).collect()
    }

    /// Returns the published ports and, while the container runs, those that it or its image only exposes.
    fn shown_ports(&self, config: &Value) -> Vec<PortSummary> {
        let one = |port: &Port| PortSummary {
            ip: port.host_ip.map_or_else(|| "0.0.0.0".to_owned(), |ip| ip.to_string()),
            private_port: port.target,
            public_port: Some(port.published),
            protocol: port.protocol.as_str().to_owned(),
        };
        let mut shown: Vec<PortSummary> = self.ports().map(one).collect();
        if !matches!(self.state(), "running" | "paused") {
            return shown;
        }
        let of_image = config["config"]["ExposedPorts"].as_object().into_iter().flatten();
        let mut exposed = BTreeSet::new();
        for text in self.exposed().iter().chain(of_image.map(|(text, _)| text)) {
            let Ok((numbers, protocol)) = swarm_types::text::port::exposed(text) else { continue };
            exposed.extend(numbers.map(|number| (number, protocol.as_str())));
        }
        for port in self.ports() {
            exposed.remove(&(port.target, port.protocol.as_str()));
        }
        shown.extend(exposed.into_iter().map(|(number, kind)| PortSummary {
            private_port: number,
            protocol: kind.to_owned(),
            ..PortSummary::default()
        }));
        shown
    }

    /// Returns the output of `docker inspect`.
    pub fn inspect(&self) -> Value {
        let mut shown = self.inspect_task();
        let reason = self.task.spec.container.privileges.userns.reason_for_none(self.container);
        shown["WithoutUserns"] = reason.unwrap_or_default().into();
        if let Some(standalone) = self.standalone {
            standalone.add_to(&mut shown);
        }
        let networks = shown["NetworkSettings"]["Networks"].as_object();
        let first = networks.and_then(|all| all.values().next());
        // Clients written for a single network read its fields only here.
        let first = first.cloned().unwrap_or_else(|| json!({"IPPrefixLen": 0, "GlobalIPv6PrefixLen": 0}));
        let fields = ["IPAddress", "IPPrefixLen", "Gateway", "MacAddress", "EndpointID"];
        for field in fields.into_iter().chain(["GlobalIPv6Address", "GlobalIPv6PrefixLen", "IPv6Gateway"]) {
            let value = &first[field];
            shown["NetworkSettings"][field] = if value.is_null() { "".into() } else { value.clone() };
        }
        shown
    }

    fn inspect_task(&self) -> Value {
        let (task, spec) = (self.task, &self.task.spec.container);
        let program = spec.entrypoint.iter().chain(&spec.args).collect::<Vec<_>>();
        let security = self.container.security.as_deref().cloned().unwrap_or_default();
        json!({
            "Id": self.container.container_id, "Created": task.meta.created_at.to_string(),
            "Path": program.first(), "Args": program.iter().skip(1).collect::<Vec<_>>(),
            "State": self.full_state(),
            "Image": spec.image, "Name": format!("/{}", task.full_name()), "RestartCount": 0,
            "Driver": "overlayfs", "GraphDriver": {"Name": "overlayfs", "Data": null}, "Platform": "linux",
            "MountLabel": security.mount_label, "ProcessLabel": security.process_label, "AppArmorProfile": security.apparmor_profile,
            "HostConfig": self.host_config(), "LogPath": "", "ResolvConfPath": "", "HostnamePath": "", "HostsPath": "", "ExecIDs": null,
            "Mounts": mounts(task, &[]),
            "Config": self.config(),
            "NetworkSettings": {
                "Ports": self.port_map(), "Networks": self.addresses(true), "SandboxKey": "", "Bridge": "", "HairpinMode": false,
                "SandboxID": if self.container.pid == 0 { "" } else { task.id.as_str() }, "LinkLocalIPv6Address": "",
                "LinkLocalIPv6PrefixLen": 0, "SecondaryIPAddresses": null, "SecondaryIPv6Addresses": null,
            },
            "Node": {"ID": task.node.as_str(), "Name": self.node.map(Node::display_name)},
        })
    }

    fn full_state(&self) -> Value {
        let (status, state) = (&self.task.status, self.state());
        let ended = if state == "exited" { status.at } else { Timestamp::ZERO };
        // Docker has only the exit code for this.
        let error = if status.reason == TaskReason::Killed { "" } else { status.err.as_str() };
        let mut out = json!({
            "Status": state, "Running": state == "running", "Paused": false, "Restarting": false, "Dead": false,
            "OOMKilled": self.container.oom_killed, "Pid": self.container.pid, "ExitCode": self.container.exit_code,
            "Error": error, "StartedAt": time(status.running_since), "FinishedAt": time(ended),
        });
        if let Some(health) = &self.container.health {
            let exit_code = health.exit_code.unwrap_or(-1);
            out["Health"] = json!({
                "Status": health.state.as_str(), "FailingStreak": health.failing_streak,
                "Log": [{"Start": time(status.at), "End": time(status.at), "ExitCode": exit_code, "Output": health.output}],
            });
        }
        out
    }

    fn port_map(&self) -> Value {
        let mut out = Map::new();
        for port in &self.container.ports {
            let ip = port.host_ip.map_or_else(|| "0.0.0.0".to_owned(), |ip| ip.to_string());
            let binding = json!([{"HostIp": ip, "HostPort": port.published.to_string()}]);
            out.insert(format!("{}/{}", port.target, port.protocol.as_str()), binding);
        }
        Value::Object(out)
    }
}

/// Returns the labels of a task's container.
pub fn labels_of(task: &Task) -> Labels {
    let mut all = task.spec.container.labels.clone();
    if task.is_standalone() {
        return all;
    }
    let own = [
        ("node.id", task.node.to_string()),
        ("service.id", task.service.to_string()),
        ("service.name", task.service_annotations.name.clone()),
        ("task", String::new()),
        ("task.id", task.id.to_string()),
        ("task.name", task.full_name()),
    ];
    all.extend(own.map(|(key, value)| (format!("com.docker.swarm.{key}"), value)));
    all
}

/// Removes the short id of the container from its aliases in the output of `inspect`, as Docker does since version 1.45 of
/// its API. docker-compose 1 uses an older one, and expects the short id.
pub fn without_short_id(shown: &mut Value) {
    let id: String = shown["Id"].as_str().unwrap_or_default().chars().take(12).collect();
    let networks = shown["NetworkSettings"]["Networks"].as_object_mut();
    for (_, network) in networks.into_iter().flatten() {
        let aliases = network["Aliases"].as_array().into_iter().flatten();
        let aliases: Vec<Value> = aliases.filter(|alias| **alias != id).cloned().collect();
        // Docker returns null for an empty list.
        network["Aliases"] = if aliases.is_empty() { Value::Null } else { aliases.into() };
    }
}

/// Formats a time. Returns Go's zero time for "never".
pub(crate) fn time(at: Timestamp) -> String {
    if at.is_zero() { "0001-01-01T00:00:00Z".into() } else { at.to_string() }
}

fn health_word(state: &str) -> &str {
    if state == "starting" { "health: starting" } else { state }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::labels;

    #[test]
    fn the_status_has_dockers_times() {
        let mut task = Task::default();
        task.status.state = TaskState::Running;
        task.status.running_since = Timestamp(1000);
        let container = ContainerStatus::default();
        let shown = TaskContainer {
            task: &task,
            container: &container,
            node: None,
            service: None,
            networks: &[],
            standalone: None,
        };
        assert_eq!(shown.summary(Timestamp(1000 + 50 * 60_000), "", &Value::Null).status, "Up 50 minutes");
    }

    #[test]
    fn an_entry_of_a_list_has_its_fields_in_order() {
        let task = Task { id: "t1".into(), service: "s1".into(), slot: 1, ..Task::default() };
        let container = ContainerStatus { container_id: "c1".into(), ..ContainerStatus::default() };
        let shown = TaskContainer {
            task: &task,
            container: &container,
            node: None,
            service: None,
            networks: &[],
            standalone: None,
        };
        let expected = json!({
            "Id": "c1", "Names": [format!("/{}", task.full_name())], "Image": "", "ImageID": "sha256:1", "Command": "",
            "Created": 0, "Ports": [], "Labels": labels(&shown.labels()), "State": "created", "Status": "Created",
            "HostConfig": {"NetworkMode": "none"}, "NetworkSettings": {"Networks": shown.addresses(false)}, "Mounts": [],
        });
        assert_eq!(
            json!(shown.summary(Timestamp(0), "sha256:1", &Value::Null)).to_string(),
            expected.to_string()
        );
    }

    #[test]
    fn tools_find_a_services_containers_by_label() {
        let mut task = Task { id: "t1".into(), service: "s1".into(), slot: 1, ..Task::default() };
        let annotations = swarm_types::meta::Annotations { name: "web".into(), ..Default::default() };
        task.service_annotations = annotations.into();
        task.status.state = TaskState::Running;
        let container = ContainerStatus { container_id: "c1".into(), ..ContainerStatus::default() };
        let shown = TaskContainer {
            task: &task,
            container: &container,
            node: None,
            service: None,
            networks: &[],
            standalone: None,
        };
        let value = shown.inspect();
        assert_eq!(value["Config"]["Labels"]["com.docker.swarm.service.name"], "web");
        assert_eq!((&value["Name"], &value["State"]["Running"]), (&json!("/web.1.t1"), &json!(true)));
    }

    #[test]
    fn running_containers_show_the_ports_that_are_only_exposed() {
        let protocol = swarm_types::network::endpoint::Protocol::Tcp;
        let port = Port { protocol, target: 80, published: 8080, mode: PublishMode::Host, ..Port::default() };
        let container = ContainerStatus { ports: vec![port], ..ContainerStatus::default() };
        let config = json!({"config": {"ExposedPorts": {"80/tcp": {}, "443/tcp": {}, "80/udp": {}}}});
        let published = json!({"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"});
        let all = json!([published, {"PrivatePort": 80, "Type": "udp"}, {"PrivatePort": 443, "Type": "tcp"}]);
        for (state, expected) in [(TaskState::Running, all), (TaskState::Failed, json!([published]))] {
            let mut task = Task::default();
            task.status.state = state;
            let shown = TaskContainer {
                task: &task,
                container: &container,
                node: None,
                service: None,
                networks: &[],
                standalone: None,
            };
            assert_eq!(json!(shown.summary(Timestamp(0), "", &config).ports), expected);
        }
    }
}
