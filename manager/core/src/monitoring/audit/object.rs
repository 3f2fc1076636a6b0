//! Fields that users set in objects other than services, by their keys in stack files or their flags.
//!
//! Reads:   the given object; the cluster, and names of nodes.
//! Writes:  nothing.
//! Never:   reads the content of a secret or config.
//! Start:   [`cluster`].

use std::collections::BTreeSet;

use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::data::DataObject;
use swarm_types::id::NodeId;
use swarm_types::network::NetworkSpec;
use swarm_types::node::NodeSpec;
use swarm_types::text::duration;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::backup::BackupMethod;

use super::field::Fields;
use crate::store::View;

pub(super) fn node(spec: &NodeSpec) -> Fields {
    let NodeSpec { annotations, role, availability } = spec;
    let mut fields = Fields::default();
    fields.show("name", &annotations.name);
    fields.show("role", role.as_str());
    fields.show("availability", availability.as_str());
    fields.pairs("labels", &annotations.labels);
    fields
}

pub(super) fn network(spec: &NetworkSpec) -> Fields {
    let mut fields = Fields::default();
    fields.show("driver", spec.driver.as_str());
    for (key, is_set) in [
        ("internal", spec.internal),
        ("attachable", spec.attachable),
        ("enable_ipv6", spec.ipv6),
        ("ingress", spec.ingress),
    ] {
        fields.show(key, if is_set { "true" } else { "" });
    }
    fields.show("driver_opts.encrypted", spec.encrypted);
    fields.pairs("driver_opts", &spec.options);
    fields.list("ipam.config", spec.subnets.iter().map(|subnet| subnet.subnet));
    fields.pairs("labels", &spec.annotations.labels);
    fields
}

pub(super) fn data(data: &DataObject) -> Fields {
    let mut fields = Fields::default();
    fields.show("version", data.revision);
    fields.pairs("labels", &data.spec.annotations.labels);
    fields
}

pub(super) fn volume(volume: &Volume, view: &View, is_by_user: bool) -> Fields {
    let mut fields = Fields::default();
    fields.show("driver", &volume.spec.driver);
    fields.pairs("driver_opts", &volume.spec.options);
    fields.pairs("labels", &volume.spec.annotations.labels);
    fields.show("x-snapshots", if volume.spec.snapshots { "true" } else { "" });
    if volume.spec.standby > 0 {
        fields.show("x-standby", volume.spec.standby);
    }
    if is_by_user && volume.newest().is_none() {
        fields.show("emptied", time(volume.emptied_at));
    }
    if let Some((node, _)) = volume.newest().filter(|_| is_by_user) {
        fields.show("node", view.node_name(&node));
    }
    if is_by_user {
        let holders: BTreeSet<&NodeId> = volume.nodes.iter().chain(volume.copies.keys()).collect();
        fields.list("copies", holders.into_iter().map(|node| view.node_name(node)));
    }
    if let Some(policy) = &volume.spec.backup {
        fields.show("x-backup.schedule", policy.schedule_text());
        fields.show("x-backup.keep", policy.keep);
        fields.show("x-backup.method", policy.method.as_str());
        if let BackupMethod::Dump(command) = &policy.method {
            fields.hide("x-backup.dump", command);
        }
    }
    fields
}

/// Returns the fields of the cluster before or after the change that has led to `view`.
pub(super) fn cluster(cluster: &Cluster, view: &View, is_by_user: bool) -> Fields {
    let mut fields = Fields::default();
    settings(&mut fields, &cluster.spec);
    keys(&mut fields, cluster);
    if is_by_user {
        fields.show("network-keys", cluster.key_epoch);
        expiring(&mut fields, cluster, view);
    }
    if let Some(account) = &cluster.acme {
        fields.show("authority", &account.directory);
        fields.show("authority.mail", &account.mail);
        fields.hide("authority.dns-hook", &account.dns_hook);
    }
    if let Some(provider) = &cluster.web.provider {
        fields.show("ui.sso.issuer", &provider.issuer);
        fields.show("ui.sso.client-id", &provider.client_id);
        fields.hide("ui.sso.client-secret", &provider.client_secret);
        fields.hide("ui.sso.ca", &provider.roots_pem);
        fields.list("ui.sso.scopes", provider.scopes.iter());
        fields.show("ui.sso.groups-claim", &provider.groups_claim);
        for (key, value) in
            [("trust-email", provider.trust_email), ("no-groups-scope", provider.no_groups_scope)]
        {
            fields.show(format!("ui.sso.{key}"), if value == Some(true) { "true" } else { "" });
        }
        for (number, rule) in (1..).zip(&provider.rules) {
            fields.show(format!("ui.sso.rule.{number}"), rule);
        }
    }
    fields.list("ui.sso.blocked", cluster.web.blocked.keys());
    fields.list("addresses", cluster.addresses.keys());
    for (addr, address) in &cluster.addresses {
        fields.list(&format!("addresses.{addr}.constraints"), address.spec.constraints.iter());
        fields.show(format!("addresses.{addr}.hook"), &address.spec.hook);
        fields.show(format!("addresses.{addr}.holder"), view.node_name(&address.holder));
    }
    for (key, value) in &cluster.middlewares.0 {
        fields.hide(key.as_str(), value);
    }
    for (name, receiver) in &cluster.alerts.receivers {
        fields.show(format!("receivers.{name}"), receiver.format.as_str());
        fields.hide(format!("receivers.{name}.url"), &receiver.url);
        fields.hide(format!("receivers.{name}.smtp"), &receiver.smtp);
    }
    let target = &cluster.backup_target;
    fields.show("backup-target", if target.is_refused { "none" } else { target.url.as_str() });
    fields.hide("backup-target.password", &target.password);
    for (name, value) in &target.login {
        fields.hide(format!("backup-target.login.{name}"), value);
    }
    fields.show("rebalance.requested", time(cluster.rebalancing.requested_at));
    fields.show("restored", time(cluster.restored_at));
    for name in cluster.suspension.iter().flat_map(|suspension| &suspension.confirmed) {
        fields.show(format!("confirmed.{name}"), "yes");
    }
    fields
}

fn settings(fields: &mut Fields, spec: &ClusterSpec) {
    fields.pairs("labels", &spec.annotations.labels);
    fields.show("task-history-limit", spec.task_history_limit);
    fields.show("dispatcher-heartbeat", duration::format(spec.heartbeat_period));
    fields.show("node-down-grace", duration::format(spec.node_down_grace));
    fields.show("rebalance", if spec.auto_rebalance { "auto" } else { "" });
    if !spec.restart_max_delay.is_zero() {
        fields.show("restart-max-delay", duration::format(spec.restart_max_delay));
    }
    fields.show("cert-expiry", duration::format(spec.cert_expiry));
    match (spec.user_namespaces, spec.user_namespaces_required) {
        (Some(true), Some(true)) => fields.show("user-namespaces", "require"),
        (is_on, _) => fields.show("user-namespaces", is_on == Some(true)),
    }
    fields.show("volume-pool", if spec.volume_pool == Some(true) { "on" } else { "" });
    if let Some(driver) = &spec.log_driver {
        fields.show("log-driver", &driver.name);
        fields.pairs("log-opt", &driver.options);
    }
    fields.show("snapshot-interval", spec.snapshot_interval);
    fields.show("max-snapshots", spec.max_snapshots);
    fields.show("log-entries-for-slow-followers", spec.slow_follower_entries);
    fields.list("default-addr-pool", spec.address_pools.iter());
    fields.show("default-addr-pool-mask-length", spec.subnet_size);
    fields.show("data-path-port", spec.data_path_port);
    fields.show("published-ports", spec.published_ports.as_str());
    if let Some(adoption) = &spec.adoption {
        fields.list("adopted-stacks", adoption.stacks.iter());
        fields.list("adopted-port", adoption.ports.iter());
    }
    fields.show("key-rotation", duration::format(spec.key_rotation));
    fields.list("trust-proxy", spec.trusted_proxies.iter());
    fields.show("autolock", spec.autolock);
}

fn keys(fields: &mut Fields, cluster: &Cluster) {
    let root = cluster.next_root.as_ref().map_or(&cluster.root_ca, |next| &next.ca);
    fields.hide("ca", &root.cert_pem);
    fields.hide("join-token.worker", &cluster.join_tokens.worker);
    fields.hide("join-token.manager", &cluster.join_tokens.manager);
    fields.hide("unlock-key", &cluster.unlock_key.text);
    fields.hide("backup-key", cluster.backup_keys.0.join(" "));
}

/// Adds the entries that expire. Any write of the cluster may drop expired ones, which is no change by its author.
fn expiring(fields: &mut Fields, cluster: &Cluster, view: &View) {
    let now = view.newest_time();
    for (serial, one) in cluster.admin_certificates.iter().filter(|(_, one)| one.validity.expires > now) {
        fields.show(
            format!("admin-cert.{}.{serial}", one.name),
            format!("until {} {}", one.validity.expires, one.rights).trim_end(),
        );
    }
    for (id, login) in cluster.web.logins.iter().filter(|(_, login)| login.expires > now) {
        let text =
            format!("{} until {} {} {}", login.kind.as_str(), login.expires, login.rights, login.address);
        fields.show(format!("ui.login.{}.{id}", login.user), text.trim_end());
    }
    for (name, at) in &cluster.revoked_admins {
        if view.cluster().is_some_and(|newest| newest.revoked_admins.contains_key(name)) {
            fields.show(format!("admin-cert.{name}.revoked"), at);
        }
    }
    for (name, until) in cluster.alerts.silences.iter().filter(|(_, until)| **until > now) {
        fields.show(format!("silences.{name}"), format!("until {until}"));
    }
}

fn time(at: Timestamp) -> String {
    if at.is_zero() { String::new() } else { at.to_string() }
}
