//! The level that added each field and value of the stored messages.
//!
//! A field or enum value that is added to a released message needs a row here: `proto/tests/proto/levels.rs` prints the missing
//! ones. The fields of a new message need none, because the row of the field that holds the message covers them.

use prost::Message;
use swarm_types::alert::MessageFormat;
use swarm_types::cluster::ClusterSpec;
use swarm_types::container::LogDriver;
use swarm_types::time::schedule::Schedule;

use crate::v1;

/// Consequence of the loss of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Its use raises the level of the cluster and is refused while a manager is older. Updates by older clients keep it.
    Setting,
    /// A setting that clients offer in every request, and that managers store only if they all support it.
    Offer,
    /// Older managers and clients may drop it with all that it contains: a status, or a value that managers derive again.
    Harmless,
}

/// A field or value, with the level that added it.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// Level of the first release that has it.
    pub level: u32,
    /// `Message.field` or `Enum.VALUE`, as in the `.proto` files.
    pub name: &'static str,
    /// Consequence of its loss.
    pub kind: Kind,
    /// True if the field is older, and the row is about some of its values.
    pub is_value: bool,
    /// Decides on the encoded message that has the field whether the setting is in use. `None`: unless it is absent, zero
    /// or false.
    pub when: Option<fn(&[u8]) -> bool>,
}

const fn setting(level: u32, name: &'static str) -> Row {
    Row { level, name, kind: Kind::Setting, is_value: false, when: None }
}

const fn offer(level: u32, name: &'static str) -> Row {
    Row { kind: Kind::Offer, ..setting(level, name) }
}

const fn harmless(level: u32, name: &'static str) -> Row {
    Row { kind: Kind::Harmless, ..setting(level, name) }
}

const fn setting_if(level: u32, name: &'static str, when: fn(&[u8]) -> bool) -> Row {
    Row { when: Some(when), ..setting(level, name) }
}

const fn value(level: u32, name: &'static str, when: fn(&[u8]) -> bool) -> Row {
    Row { is_value: true, ..setting_if(level, name, when) }
}

/// All rows, by level.
pub static TABLE: &[Row] = &[
    // 207b6d1
    setting(1, "AttachmentSpec.addrs"),
    setting(1, "BindOptions.make_source"),
    setting(1, "BindOptions.writable_below"),
    setting(1, "Change.put_data"),
    setting(1, "Change.put_volume"),
    setting(1, "Cluster.revoked_admins"),
    setting_if(1, "ClusterSpec.node_down_grace_ms", has_own_grace),
    setting(1, "ContainerSpec.data"),
    setting(1, "ContainerSpec.dns"),
    setting(1, "ContainerSpec.groups"),
    setting(1, "ContainerSpec.health"),
    setting(1, "ContainerSpec.hosts"),
    setting(1, "ContainerSpec.init"),
    setting(1, "ContainerSpec.log"),
    setting(1, "ContainerSpec.network_of"),
    setting(1, "ContainerSpec.no_pull"),
    setting(1, "ContainerSpec.oom_score_adj"),
    setting(1, "ContainerSpec.open_stdin"),
    setting_if(1, "ContainerSpec.privileges", has_privileges),
    setting(1, "ContainerSpec.shm_bytes"),
    setting(1, "ContainerSpec.sysctls"),
    setting(1, "ContainerSpec.tty"),
    setting(1, "ContainerSpec.ulimits"),
    setting(1, "Mount.volume"),
    setting(1, "Object.data"),
    setting(1, "Object.volume"),
    setting(1, "Placement.spread"),
    setting(1, "ServiceSpec.depends_on"),
    setting(1, "ServiceSpec.global_job"),
    setting(1, "ServiceSpec.replicated_job"),
    setting(1, "ServiceSpec.rollback"),
    setting(1, "TaskSpec.generic"),
    harmless(1, "ContainerStatus.health"),
    harmless(1, "Key.data"),
    harmless(1, "Key.volume"),
    harmless(1, "Network.last_given"),
    harmless(1, "Network.released_by"),
    harmless(1, "Node.spec_at"),
    harmless(1, "NodeDescription.allows_host_access"),
    harmless(1, "NodeDescription.container_level"),
    harmless(1, "NodeDescription.generic"),
    harmless(1, "Service.spec_at"),
    harmless(1, "StandalonePlace.aliases"),
    harmless(1, "StandaloneWish.aliases"),
    harmless(1, "Task.notice"),
    harmless(1, "TaskSpec.job"),
    harmless(1, "Transaction.accesses"),
    // ff0f340
    setting(2, "Cluster.acme"),
    setting_if(2, "Cluster.alerts", has_alert_settings),
    setting(2, "Cluster.backup_key_shown"),
    setting(2, "Cluster.backup_target"),
    setting(2, "Cluster.next_root"),
    setting(2, "Cluster.unlock_key"),
    setting(2, "ClusterSpec.autolock"),
    setting(2, "ClusterSpec.force_rotate"),
    setting_if(2, "ClusterSpec.slow_follower_entries", has_own_follower_entries),
    setting(2, "ClusterSpec.trusted_proxies"),
    setting(2, "ServiceSpec.certificates"),
    setting(2, "ServiceSpec.domains"),
    setting(2, "TaskSpec.standalone"),
    setting(2, "TmpfsOptions.options"),
    setting(2, "VolumeSpec.backup"),
    harmless(2, "Cluster.backup_keys"),
    harmless(2, "Cluster.certificates"),
    harmless(2, "Cluster.restored_at_ms"),
    harmless(2, "Cluster.unlock_key_version"),
    harmless(2, "ContainerStatus.exposed"),
    harmless(2, "Node.removed_volumes"),
    harmless(2, "NodeDescription.metrics_addr"),
    harmless(2, "NodeStatus.reason"),
    harmless(2, "ServiceSpec.knows_domains"),
    harmless(2, "ServiceSpec.sent"),
    harmless(2, "TaskStatus.reason"),
    harmless(2, "Volume.backups"),
    harmless(2, "Volume.copies"),
    harmless(2, "Volume.emptied_at_ms"),
    harmless(2, "Volume.generation"),
    harmless(2, "Volume.left_at_ms"),
    harmless(2, "Volume.moving"),
    harmless(2, "VolumeOptions.generation"),
    harmless(2, "VolumeOptions.may_leave"),
    // 0.2.0
    setting_if(3, "Cluster.admin_certificates", has_limited_certificate),
    setting(3, "Cluster.middlewares"),
    setting_if(3, "ClusterSpec.published_ports", closes_ports),
    setting(3, "ClusterSpec.trusted_proxy_sends"),
    setting(3, "ClusterSpec.user_namespaces"),
    setting(3, "ClusterSpec.volume_pool"),
    setting(3, "ContainerSpec.cpu_shares"),
    setting_if(3, "Domain.all_rules", is_not_from_label),
    setting_if(3, "Domain.user_header", is_not_from_label),
    setting(3, "Port.restricted_published"),
    setting(3, "Port.restricted_target"),
    setting(3, "Privileges.labels"),
    setting(3, "Service.pending"),
    setting(3, "ServiceSpec.pre_deploy"),
    setting(3, "ServiceSpec.schedule"),
    setting(3, "Volume.standby"),
    setting(3, "VolumeSpec.snapshots"),
    setting(3, "VolumeSpec.standby"),
    value(3, "VolumeBackupPolicy.schedule", has_extended_schedule),
    Row { when: Some(has_user_namespace), ..offer(3, "Privileges.userns") },
    offer(3, "TaskSpec.node_bridge"),
    harmless(3, "Alerts.troubles"),
    harmless(3, "Change.kept_versions"),
    harmless(3, "ContainerStatus.security"),
    harmless(3, "ContainerStatus.without_userns"),
    harmless(3, "Domain.ends_within_word"),
    harmless(3, "NodeDescription.engine_build"),
    harmless(3, "Service.migration"),
    harmless(3, "Service.runs"),
    harmless(3, "Service.versions"),
    harmless(3, "ServiceSpec.knows_node_bridge"),
    harmless(3, "ServiceSpec.knows_pre_deploy"),
    harmless(3, "ServiceSpec.knows_schedule"),
    harmless(3, "SnapshotChunk.audit"),
    harmless(3, "Task.origin"),
    harmless(3, "Task.run_ms"),
    harmless(3, "TaskStatus.Reason.WAITS_FOR_DATA"),
    harmless(3, "TaskStatus.Reason.WAITS_FOR_VOLUME"),
    harmless(3, "Transaction.author"),
    harmless(3, "Volume.deploy_snapshot"),
    harmless(3, "Volume.failovers"),
    harmless(3, "VolumeOptions.needs_lease"),
    harmless(3, "VolumeOptions.needs_reflinks"),
    // 0.3.0
    setting(4, "ClusterSpec.user_namespaces_required"),
    setting(4, "Privileges.userns_required"),
    setting(4, "Service.login_routes"),
    setting(4, "Service.stack_scoped"),
    value(4, "AlertReceiver.format", is_heartbeat),
    harmless(4, "Alerts.outage_began_ms"),
    harmless(4, "Alerts.outage_ended_ms"),
    harmless(4, "ClusterSpec.sender_level"),
    harmless(4, "Node.outdated_tags"),
    harmless(4, "NodeDescription.disk_error"),
    harmless(4, "NodeDescription.is_shutting_down"),
    harmless(4, "Service.opened_by_rollback"),
    harmless(4, "ServiceSpec.sender_level"),
    harmless(4, "SnapshotChunk.level"),
    harmless(4, "Volume.restore_error"),
    harmless(4, "VolumeBackupPolicy.extended_schedule"),
    harmless(4, "VolumeStandby.absence"),
    harmless(4, "VolumeStandby.obstacle"),
    harmless(4, "VolumeStandby.previous"),
    // 0.4.0
    setting(5, "ClusterSpec.auto_rebalance"),
    setting(5, "ClusterSpec.restart_max_delay_ms"),
    setting_if(5, "RestartPolicy.max_delay_ms", has_max_delay),
    harmless(5, "Cluster.rebalancing"),
    harmless(5, "ClusterSpec.knows_level_5"),
    harmless(5, "NodeDescription.host_reserve"),
    harmless(5, "Service.is_previous_unproven"),
    harmless(5, "Service.is_unproven"),
    harmless(5, "ServiceSpec.knows_level_5"),
    harmless(5, "Task.attempt_failures"),
    setting(6, "Cluster.addresses"),
    setting(6, "Cluster.web"),
    setting(6, "ClusterSpec.log_driver"),
    value(6, "ContainerSpec.log", has_newer_log_driver),
    harmless(6, "ClusterSpec.knows_level_6"),
    harmless(6, "ContainerStatus.image_volumes"),
    harmless(6, "NodeDescription.disk_pressure"),
    harmless(6, "NodeDescription.named_resources"),
    harmless(6, "NetworkDescription.floating"),
    harmless(6, "NetworkSpec.ipam_options"),
    harmless(6, "Service.is_repeated"),
    harmless(6, "Service.last_deploy"),
    harmless(6, "Service.release"),
    harmless(6, "ServiceVersion.is_unproven"),
    harmless(6, "Task.default_log"),
    // The node starts no task whose resource is in use, or is missing.
    harmless(6, "Task.named_resources"),
    // 0.6.0. Without these, a trial is repeated, or its monitoring period begins when its tasks run.
    harmless(7, "HealthStatus.is_provisional"),
    harmless(7, "Release.trial"),
    harmless(7, "TaskStatus.confirmed_at_ms"),
    harmless(7, "TaskStatus.unhealthy_since_ms"),
    harmless(7, "TaskStatus.Reason.KILLED"),
    // Without these, a task counts as running after ten seconds at most.
    harmless(7, "ContainerStatus.listening"),
    harmless(7, "Task.awaited"),
    // Managers derive these again from the tasks and from the nodes' reports.
    harmless(7, "Cluster.directories"),
    harmless(7, "Node.directories"),
    harmless(7, "Task.assigned_at_ms"),
    harmless(7, "Task.attempt_rejections"),
    // Without these, the release of a task follows from its spec.
    harmless(7, "Service.release_number"),
    harmless(7, "Service.previous_release_number"),
    harmless(7, "Task.release_number"),
    setting(7, "ClusterSpec.adoption"),
    harmless(7, "ClusterSpec.knows_level_7"),
    setting(7, "Change.put_stack"),
    setting(7, "Key.stack"),
    setting(7, "Object.stack"),
    // Without these, a warning is printed, a network stays, and only nodes order the writers of a volume.
    harmless(7, "Cluster.founder_level"),
    harmless(7, "Network.is_removed"),
    harmless(7, "Service.earlier_writers"),
    harmless(7, "TaskStatus.Reason.WAITS_FOR_GPU"),
    harmless(7, "Task.attempt_failing_since_ms"),
    // Without them, a revocation that finds no login names those that it may have missed.
    harmless(7, "BrowserLogin.aliases"),
    setting(7, "SsoProvider.no_groups_scope"),
    setting(7, "SsoProvider.trust_email"),
    // 0.7.0. Without this, `strict` applies to adopted ports too, and `check` asks for a mode again.
    harmless(8, "ClusterSpec.published_ports_chosen"),
    value(8, "Port.host_ip", is_on_one_ip_version),
    setting(8, "Cluster.suspension"),
    value(8, "AdminCertificate.rights", |one| has_no_host(&read::<v1::AdminCertificate>(one).rights)),
    value(8, "BrowserLogin.rights", |one| has_no_host(&read::<v1::BrowserLogin>(one).rights)),
    value(8, "SsoProvider.rules", |one| {
        read::<v1::SsoProvider>(one).rules.iter().any(|rule| has_no_host(rule))
    }),
    // Without this, an operator whose certificate has expired needs `--host-access` again.
    harmless(8, "Cluster.host_operators"),
];

fn read<M: Message + Default>(bytes: &[u8]) -> M {
    M::decode(bytes).unwrap_or_default()
}

fn has_own_grace(spec: &[u8]) -> bool {
    let default = ClusterSpec::default().node_down_grace.as_millis();
    read::<v1::ClusterSpec>(spec).node_down_grace_ms.is_some_and(|ms| u128::from(ms) != default)
}

fn has_own_follower_entries(spec: &[u8]) -> bool {
    let default = ClusterSpec::default().slow_follower_entries;
    read::<v1::ClusterSpec>(spec).slow_follower_entries.is_some_and(|entries| entries != default)
}

/// Zero is a choice.
fn has_max_delay(policy: &[u8]) -> bool {
    read::<v1::RestartPolicy>(policy).max_delay_ms.is_some()
}

fn is_on_one_ip_version(port: &[u8]) -> bool {
    read::<v1::Port>(port).host_ip.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

fn has_no_host(rights: &str) -> bool {
    rights.ends_with(",no-host")
}

fn closes_ports(spec: &[u8]) -> bool {
    read::<v1::ClusterSpec>(spec).published_ports != "open"
}

/// The user namespace has its own row.
fn has_privileges(container: &[u8]) -> bool {
    let privileges = read::<v1::ContainerSpec>(container).privileges.unwrap_or_default();
    v1::Privileges { userns: 0, userns_required: false, ..privileges } != v1::Privileges::default()
}

fn has_newer_log_driver(container: &[u8]) -> bool {
    read::<v1::ContainerSpec>(container).log.is_some_and(|log| LogDriver::from(log).needs_level())
}

fn has_user_namespace(privileges: &[u8]) -> bool {
    read::<v1::Privileges>(privileges).userns() == v1::Userns::Private
}

/// The leader raises the alerts themselves again.
fn has_alert_settings(cluster: &[u8]) -> bool {
    let alerts = read::<v1::Cluster>(cluster).alerts.unwrap_or_default();
    !alerts.receivers.is_empty() || !alerts.silences.is_empty()
}

fn is_heartbeat(receiver: &[u8]) -> bool {
    read::<v1::AlertReceiver>(receiver).format == MessageFormat::Heartbeat.as_str()
}

/// The certificates of admins are listed again when they are used.
fn has_limited_certificate(cluster: &[u8]) -> bool {
    read::<v1::Cluster>(cluster).admin_certificates.values().any(|listed| !listed.rights.is_empty())
}

/// An older manager closes a domain from labels, and a newer one reads the labels again.
fn is_not_from_label(domain: &[u8]) -> bool {
    !read::<v1::Domain>(domain).from_label
}

fn has_extended_schedule(policy: &[u8]) -> bool {
    Schedule::parse(&read::<v1::VolumeBackupPolicy>(policy).schedule).is_ok_and(|times| times.level() > 0)
}
