//! Readable summaries of objects for `inspect --pretty`.

mod container;
mod data;
mod standby;

use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::domain::rule::Rules;
use swarm_types::meta::Labels;
use swarm_types::network::Network;
use swarm_types::network::port_source::PortSources;
use swarm_types::node::Node;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Mode, Service};
use swarm_types::task::policy::UpdatePolicy;
use swarm_types::time::Timestamp;

use super::{human, inspect};
pub use data::{data, volume};
pub use standby::{standby_copy, volume_states};

struct Sheet(String);

impl Sheet {
    fn line(&mut self, key: &str, value: impl std::fmt::Display) {
        self.title(&format!("{key:<24}{value}"));
    }
    fn some(&mut self, key: &str, value: &str) {
        if !value.is_empty() {
            self.line(key, value);
        }
    }
    fn title(&mut self, title: &str) {
        self.0.push_str(&super::one_line(title));
        self.0.push('\n');
    }
    fn labels(&mut self, labels: &Labels) {
        if !labels.is_empty() {
            self.title("Labels:");
        }
        for (key, value) in labels {
            self.title(&format!(" - {key}={value}"));
        }
    }
}

/// Returns the lines with the result of a service's last change.
pub fn rollout(rollout: &Rollout) -> String {
    let mut out = Sheet(String::new());
    out.line("Rollout:", rollout.as_str());
    if let Rollout::Failed(failure) = rollout {
        out.line(" Message:", &failure.message);
    }
    out.0
}

/// Returns the summary of a service. `networks`: source for the names of networks.
pub fn service(service: &Service, networks: &[Network], now: Timestamp) -> String {
    let mut out = Sheet(String::new());
    let spec = &service.spec;
    out.line("ID:", service.id);
    out.line("Name:", &spec.annotations.name);
    out.labels(&spec.annotations.labels);
    out.line("Service Mode:", human::capital(spec.mode.as_str()));
    match spec.mode {
        Mode::Replicated { replicas } => out.line(" Replicas:", replicas),
        Mode::ReplicatedJob { completions, concurrent } => {
            out.line(" Total Completions:", completions);
            out.line(" Max Concurrent:", concurrent);
        }
        Mode::Global | Mode::GlobalJob => {}
    }
    schedule(&mut out, service, now);
    if let Some(status) = &service.shown_update_status() {
        out.title("UpdateStatus:");
        out.line(" State:", status.state.as_str());
        out.line(" Started:", human::ago(status.started_at, now));
        if !status.completed_at.is_zero() {
            out.line(" Completed:", human::ago(status.completed_at, now));
        }
        out.line(" Message:", &status.message);
    }
    placement(&mut out, service);
    if !spec.mode.is_job() {
        policy(&mut out, "UpdateConfig:", "Update", &spec.update);
    }
    if let Some(rollback) = &spec.rollback {
        policy(&mut out, "RollbackConfig:", "Rollback", rollback);
    }
    if let Some(step) = &spec.pre_deploy {
        out.title("PreDeploy:");
        out.line(" Command:", step.command.join(" "));
        out.line(" Timeout:", human::go_duration(step.timeout));
        if !step.on_rollback.is_empty() {
            out.line(" On rollback:", step.on_rollback.join(" "));
        }
    }
    container::spec(&mut out, service);
    container::resources(&mut out, service);
    reached(&mut out, service, networks);
    out.0
}

fn schedule(out: &mut Sheet, service: &Service, now: Timestamp) {
    let Some(schedule) = &service.spec.schedule else { return };
    out.line("Schedule:", super::schedule::in_words(service, now));
    out.line(" Overlap:", schedule.overlap.as_str());
    out.line(" History:", schedule.history);
    let times =
        [(" Deadline:", schedule.deadline), (" Jitter:", schedule.jitter), (" Timeout:", schedule.timeout)];
    for (key, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
        out.line(key, human::go_duration(time));
    }
}

fn policy(out: &mut Sheet, title: &str, word: &str, policy: &UpdatePolicy) {
    out.title(title);
    out.line(" Parallelism:", policy.parallelism);
    out.line(" Delay:", human::go_duration(policy.delay));
    out.line(" On failure:", inspect::action(policy.failure_action));
    out.line(" Monitoring Period:", human::go_duration(policy.monitor));
    out.line(" Max failure ratio:", f64::from(policy.max_failure_permille) / 1000.0);
    out.line(&format!(" {word} order:"), inspect::order(policy.order));
}

/// Adds networks, endpoint mode and ports in Docker's format, and the virtual addresses, which Docker omits.
fn reached(out: &mut Sheet, service: &Service, networks: &[Network]) {
    let name = |id: &swarm_types::id::NetworkId| {
        let known = networks.iter().find(|network| network.id == *id);
        known.map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone())
    };
    let own = match service.spec.task.container.network {
        _ if service.spec.task.is_on_node_bridge() => Some("bridge".to_owned()),
        ContainerNetwork::Loopback | ContainerNetwork::Container(_) => None,
        ContainerNetwork::Bridge => Some("bridge".to_owned()),
        ContainerNetwork::Host => Some("host".to_owned()),
    };
    let attached = service.spec.task.networks.iter().map(|attachment| name(&attachment.network));
    out.some("Networks:", &own.into_iter().chain(attached).collect::<Vec<_>>().join(" "));
    let spec = &service.spec.endpoint;
    out.line("Endpoint Mode:", spec.mode.as_str());
    if spec.balance != swarm_types::network::endpoint::Balance::default() {
        out.line(" Balance:", spec.balance.as_str());
    }
    if !spec.weight_label.is_empty() {
        out.line(" Weight:", format!("node.labels.{}", spec.weight_label));
    }
    for (id, addrs) in &service.endpoint.vips {
        let addrs: Vec<_> = addrs.iter().map(ToString::to_string).collect();
        out.line(" Virtual IP:", format!("{} on {}", addrs.join(" "), name(id)));
    }
    let ports = &service.endpoint.ports;
    let ports = if ports.is_empty() { &spec.ports } else { ports };
    if !ports.is_empty() {
        out.title("Ports:");
    }
    let sources = PortSources::of_service(service);
    for one in ports {
        // 0 if the managers have not assigned a port yet, or if each node selects its own.
        let published = if one.published == 0 { "-".to_owned() } else { one.published.to_string() };
        out.line(" PublishedPort =", published);
        out.line("  Protocol =", one.protocol.as_str());
        out.line("  TargetPort =", one.target);
        out.line("  PublishMode =", one.mode.as_str());
        if let Some(ip) = one.host_ip {
            out.line("  HostIP =", ip);
        }
        if let Some(nets) = sources.admitted(one, ports) {
            out.line("  From =", super::port::source_list(nets));
        }
    }
    if !service.spec.domains.is_empty() {
        out.title("Domains:");
    }
    for domain in &service.spec.domains {
        let port = if domain.port == 0 { String::new() } else { format!(" -> port {}", domain.port) };
        let options = options(&domain.rules);
        out.title(&format!(" https://{}{}{port}{options}", domain.name, domain.path));
    }
    for (name, secret) in &service.spec.certificates {
        out.title(&format!(" certificate of {name}: secret {secret}"));
    }
}

/// Returns the options of a domain in parentheses; of users only their names, because hashes help to find passwords.
fn options(rules: &Rules) -> String {
    let options = rules.without_hashes();
    if options.is_empty() { options } else { format!(" ({options})") }
}

fn placement(out: &mut Sheet, service: &Service) {
    let placement = &service.spec.task.placement;
    if placement.constraints.is_empty() && placement.spread.is_empty() && placement.max_replicas_per_node == 0
    {
        return;
    }
    out.title("Placement:");
    let constraints: Vec<_> = placement.constraints.iter().map(ToString::to_string).collect();
    if !constraints.is_empty() {
        out.line(" Constraints:", format!("[{}]", constraints.join(" ")));
    }
    for over in &placement.spread {
        out.line(" Preference:", format!("spread={over}"));
    }
    if placement.max_replicas_per_node > 0 {
        out.line(" Max Replicas Per Node:", placement.max_replicas_per_node);
    }
}

/// Returns the summary of a node with the problems of its networks.
pub fn node(
    node: &Node,
    manager: Option<&v1::ManagerStatus>,
    problems: &[v1::NetworkProblem],
    now: Timestamp,
) -> String {
    let mut out = Sheet(String::new());
    out.line("ID:", node.id);
    out.some("Name:", &node.spec.annotations.name);
    out.labels(&node.spec.annotations.labels);
    out.line("Hostname:", &node.description.hostname);
    out.line(
        "Joined at:",
        format!("{} ({} ago)", node.meta.created_at, human::duration(now.since(node.meta.created_at))),
    );
    out.title("Status:");
    out.line(" State:", human::capital(node.status.state.as_str()));
    out.some(" Message:", &node.status.message);
    out.line(" Availability:", human::capital(node.spec.availability.as_str()));
    out.line(" Address:", &node.status.addr);
    if let Some(manager) = manager {
        out.title("Manager Status:");
        out.line(" Address:", &manager.addr);
        out.line(" Raft Status:", if manager.reachable { "Reachable" } else { "Unreachable" });
        out.line(" Leader:", if manager.leader { "Yes" } else { "No" });
    }
    let network = &node.description.network;
    out.title("Network:");
    if node.index > 0 {
        out.line(" Index:", node.index);
    }
    let addr = network.data_addr.map_or_else(|| node.status.addr.clone(), |addr| addr.to_string());
    out.some(" Data Path Address:", &addr);
    out.some(" Entry Address:", &node.entry.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "));
    out.line(" Encryption:", if network.encryption.is_empty() { "none" } else { &network.encryption });
    out.line(" Tunnel Keys:", network.keys.len());
    out.some(" Settings For:", &network.configs.keys().cloned().collect::<Vec<_>>().join(" "));
    for problem in problems {
        out.line(" Problem:", format!("{}: {}", problem.subject, problem.text));
    }
    out.title("Platform:");
    out.line(" Operating System:", &node.description.platform.os);
    out.line(" Architecture:", &node.description.platform.architecture);
    out.title("Resources:");
    let (capacity, reserve) = (node.description.capacity(), node.description.host_reserve);
    out.line(" CPUs:", human::cpus(capacity.nano_cpus));
    out.line(" Memory:", human::binary(capacity.memory_bytes));
    if capacity != node.description.resources {
        out.title("Host Reserve:");
        out.line(" CPUs:", human::cpus(reserve.nano_cpus));
        out.line(" Memory:", human::binary(reserve.memory_bytes));
    }
    out.line("Engine Version:", &node.description.engine_version);
    if !node.description.engine_build.is_empty() {
        out.line("Engine Build:", &node.description.engine_build);
    }
    out.0
}
