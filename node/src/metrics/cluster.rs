//! Metrics of the node in its cluster, and of the cluster itself, under the names of Docker's daemon.

use std::time::Duration;

use prometheus::proto::MetricFamily;
use swarm_manager_server::monitoring::counts::ClusterCounts;
use swarm_types::time::Timestamp;
use swarm_worker_executor::task_access::{OperationCount, Work};

use super::exposition::{Kind, Labels, Page};

/// The machine, as `docker info` shows it.
#[derive(Debug, Clone, Default)]
pub(super) struct Engine {
    pub(super) version: String,
    pub(super) architecture: String,
    pub(super) kernel: String,
    pub(super) os: String,
    pub(super) id: String,
    pub(super) cpus: u64,
    pub(super) memory_bytes: u64,
    /// Number of containers that run, are paused, and have ended.
    pub(super) containers: [u64; 3],
}

/// Adds the metrics of the daemon.
pub(super) fn add_engine(page: &mut Page, engine: &Engine, work: &Work) {
    let labels = Labels::of(&[
        ("version", &engine.version),
        ("architecture", &engine.architecture),
        ("kernel", &engine.kernel),
        ("os", &engine.os),
        ("os_type", "linux"),
        ("graphdriver", "overlayfs"),
        ("daemon_id", &engine.id),
    ]);
    page.family("engine_daemon_engine_info", Kind::Gauge, "The daemon and its machine.").add(&labels, 1);
    page.single("engine_daemon_engine_cpus_cpus", Kind::Gauge, "Number of CPUs.", engine.cpus);
    let help = "Total memory of the machine.";
    page.single("engine_daemon_engine_memory_bytes", Kind::Gauge, help, engine.memory_bytes);
    let help = "Containers in each state.";
    let mut states = page.family("engine_daemon_container_states_containers", Kind::Gauge, help);
    for (state, count) in ["running", "paused", "stopped"].iter().zip(engine.containers) {
        states.add(&Labels::of(&[("state", state)]), count);
    }
    drop(states);
    add_operations(
        page,
        "engine_daemon_container_actions_seconds",
        "Operations on containers.",
        &work.containers,
    );
    add_operations(page, "engine_daemon_network_actions_seconds", "Connections to networks.", &work.networks);
    let help = "Health checks.";
    page.single("engine_daemon_health_checks_total", Kind::Counter, help, work.health_checks);
    let help = "Health checks that failed.";
    page.single("engine_daemon_health_checks_failed_total", Kind::Counter, help, work.failed_health_checks);
}

fn add_operations(page: &mut Page, name: &str, help: &str, all: &[OperationCount]) {
    let mut family = page.family(name, Kind::Summary, help);
    for one in all {
        let labels = Labels::of(&[("action", one.name)]);
        family.add_summary(&labels, one.total.as_secs_f64(), one.count);
    }
}

/// A node in its cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Membership {
    pub(crate) node_id: String,
    pub(crate) cluster_id: String,
    /// Name of the node that users see.
    pub(crate) name: String,
    /// End of its certificate.
    pub(crate) cert_expires: Timestamp,
    /// Time from the issue of that certificate to its end.
    pub(crate) cert_life: Duration,
    /// Numbers of the cluster, on a manager.
    pub(crate) counts: Option<ClusterCounts>,
    /// Metrics of its manager.
    pub(crate) control_plane: Vec<MetricFamily>,
}

/// Adds the metrics of the node in its cluster and, on the leader, those of the cluster.
pub(super) fn add(page: &mut Page, member: &Membership) {
    // Boards join the metrics of a machine with this one.
    let labels = Labels::of(&[
        ("node_id", &member.node_id),
        ("node_name", &member.name),
        ("container_label_com_docker_swarm_node_id", &member.node_id),
    ]);
    page.family("node_meta", Kind::Gauge, "Node ID and name.").add(&labels, 1);
    let labels = Labels::of(&[("swarm_id", &member.cluster_id), ("node_id", &member.node_id)]);
    page.family("swarm_node_info", Kind::Gauge, "Cluster ID and node ID.").add(&labels, 1);
    let is_manager = u8::from(member.counts.is_some());
    page.single("swarm_node_manager", Kind::Gauge, "1 if the node is a manager.", is_manager);
    let help = "Expiry time of the certificate.";
    let ends = Duration::from_millis(member.cert_expires.as_millis()).as_secs();
    let mut certificates = page.family("swarm_certificate_not_after_seconds", Kind::Gauge, help);
    certificates.add(&Labels::of(&[("name", "node")]), ends);
    drop(certificates);
    let help = "Total validity period of the certificate.";
    let mut lives = page.family("swarm_certificate_life_seconds", Kind::Gauge, help);
    lives.add(&Labels::of(&[("name", "node")]), member.cert_life.as_secs());
    drop(lives);
    member.control_plane.iter().for_each(|family| page.add(family));
    let Some(counts) = &member.counts else { return };
    page.single(
        "swarm_manager_leader",
        Kind::Gauge,
        "1 if the manager is the leader.",
        u8::from(counts.is_leader),
    );
    // Only from the leader, so that a sum over all managers is right.
    if counts.is_leader {
        add_counts(page, counts);
    }
}

fn add_counts(page: &mut Page, counts: &ClusterCounts) {
    for (name, help, all) in [
        ("swarm_manager_nodes", "Nodes in each state.", &counts.nodes),
        ("swarm_manager_tasks_total", "Tasks in each state.", &counts.tasks),
    ] {
        let mut family = page.family(name, Kind::Gauge, help);
        all.iter().for_each(|(state, count)| family.add(&Labels::of(&[("state", state)]), *count));
    }
    let services = u64::try_from(counts.services.len()).unwrap_or(u64::MAX);
    let (reachable, managers) = counts.managers;
    for (name, help, count) in [
        ("swarm_manager_services_total", "Services.", services),
        ("swarm_manager_networks_total", "Networks.", counts.networks),
        ("swarm_manager_secrets_total", "Secrets.", counts.secrets),
        ("swarm_manager_configs_total", "Configs.", counts.configs),
        ("swarm_managers", "Managers.", managers),
        ("swarm_managers_reachable", "Managers reachable from the leader.", reachable),
    ] {
        page.single(name, Kind::Gauge, help, count);
    }
    let help = "Desired and running tasks of each service.";
    let mut replicas = page.family("swarm_service_replicas", Kind::Gauge, help);
    for service in &counts.services {
        let labels = Labels::of(&[("service", &service.name), ("stack", &service.stack)]);
        replicas.add(&labels.with("state", "wanted"), service.wanted);
        replicas.add(&labels.with("state", "running"), service.running);
    }
}
