//! The cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::alert::Alerts;
use swarm_types::cluster::admin_certificate::{AdminCertificate, Suspension, Validity};
use swarm_types::cluster::rebalancing::{FailedMove, Rebalancing};
use swarm_types::cluster::version::Version;
use swarm_types::cluster::{Cluster, ClusterSpec, JoinTokens, NextRoot, RootCa, UnlockKey};
use swarm_types::id::NodeId;
use swarm_types::network::published_ports::{ModeOrigin, PublishedPorts};
use swarm_types::time::Timestamp;
use swarm_types::volume::backup::BackupTarget;
use swarm_types::web::WebAccess;

use super::network::{net, short, texts};
use super::{Malformed, id, ms, nested, required};
use crate::v1;

/// Reads the setting. Releases without it apply no rules of the host.
pub(super) fn published_ports(text: &str) -> Result<PublishedPorts, Malformed> {
    match text {
        "" => Ok(PublishedPorts::Open),
        _ => text.parse::<PublishedPorts>().map_err(|e| Malformed::new("published_ports", e)),
    }
}

pub(super) fn mode_origin(is_chosen: bool) -> ModeOrigin {
    if is_chosen { ModeOrigin::User } else { ModeOrigin::Default }
}

impl From<&Suspension> for v1::Suspension {
    fn from(s: &Suspension) -> Self {
        Self {
            until_ms: s.until.0,
            confirmed: s.confirmed.iter().map(ToString::to_string).collect(),
            has_sso: s.has_sso,
        }
    }
}

impl TryFrom<v1::Suspension> for Suspension {
    type Error = Malformed;
    fn try_from(s: v1::Suspension) -> Result<Self, Malformed> {
        let confirmed = s.confirmed.iter().map(|name| id(name, "suspension.confirmed"));
        Ok(Self {
            until: Timestamp(s.until_ms),
            confirmed: confirmed.collect::<Result<_, _>>()?,
            has_sso: s.has_sso,
        })
    }
}

impl From<&ClusterSpec> for v1::ClusterSpec {
    fn from(s: &ClusterSpec) -> Self {
        v1::ClusterSpec {
            annotations: Some((&s.annotations).into()),
            task_history_limit: s.task_history_limit,
            heartbeat_period_ms: ms(s.heartbeat_period),
            cert_expiry_ms: ms(s.cert_expiry),
            user_namespaces: s.user_namespaces,
            user_namespaces_required: s.user_namespaces_required,
            volume_pool: s.volume_pool,
            log_driver: s.log_driver.as_ref().map(Into::into),
            snapshot_interval: s.snapshot_interval,
            max_snapshots: s.max_snapshots,
            address_pools: texts(&s.address_pools),
            subnet_size: s.subnet_size.into(),
            data_path_port: s.data_path_port.into(),
            published_ports: s.published_ports.as_str().into(),
            published_ports_chosen: s.published_ports_origin.map(|origin| origin == ModeOrigin::User),
            adoption: s.adoption.as_ref().map(Into::into),
            key_rotation_ms: ms(s.key_rotation),
            node_down_grace_ms: Some(ms(s.node_down_grace)),
            auto_rebalance: s.auto_rebalance,
            restart_max_delay_ms: ms(s.restart_max_delay),
            slow_follower_entries: Some(s.slow_follower_entries),
            trusted_proxies: super::trusted_proxy::nets(&s.trusted_proxies),
            trusted_proxy_sends: super::trusted_proxy::sends(&s.trusted_proxies),
            force_rotate: s.force_rotate,
            autolock: Some(s.autolock),
            sender_level: Version::CURRENT.0,
            // Without these, a 0.6.0 leader restores settings that the user has removed.
            knows_level_5: true,
            knows_level_6: true,
            knows_level_7: true,
        }
    }
}

impl TryFrom<v1::ClusterSpec> for ClusterSpec {
    type Error = Malformed;
    fn try_from(s: v1::ClusterSpec) -> Result<Self, Malformed> {
        // Clusters from releases without networks do not have these fields.
        let default = ClusterSpec::default();
        let pools = s.address_pools.iter().map(|text| net(text, "address_pools"));
        let pools = pools.collect::<Result<Vec<_>, Malformed>>()?;
        let subnet_size = u8::try_from(s.subnet_size).map_err(|e| Malformed::new("subnet_size", e))?;
        let data_path_port = short(s.data_path_port, "data_path_port")?;
        Ok(ClusterSpec {
            annotations: required(s.annotations, "annotations")?.into(),
            task_history_limit: s.task_history_limit,
            heartbeat_period: Duration::from_millis(s.heartbeat_period_ms),
            cert_expiry: Duration::from_millis(s.cert_expiry_ms),
            user_namespaces: s.user_namespaces,
            user_namespaces_required: s.user_namespaces_required,
            volume_pool: s.volume_pool,
            log_driver: s.log_driver.map(Into::into),
            snapshot_interval: s.snapshot_interval,
            max_snapshots: s.max_snapshots,
            address_pools: if pools.is_empty() { default.address_pools } else { pools },
            subnet_size: if subnet_size == 0 { default.subnet_size } else { subnet_size },
            data_path_port: if data_path_port == 0 { default.data_path_port } else { data_path_port },
            published_ports: published_ports(&s.published_ports)?,
            published_ports_origin: s.published_ports_chosen.map(mode_origin),
            adoption: s.adoption.map(TryInto::try_into).transpose()?,
            key_rotation: match s.key_rotation_ms {
                0 => default.key_rotation,
                ms => Duration::from_millis(ms),
            },
            trusted_proxies: super::trusted_proxy::read(&s.trusted_proxies, &s.trusted_proxy_sends)?,
            force_rotate: s.force_rotate,
            autolock: s.autolock.unwrap_or(default.autolock),
            auto_rebalance: s.auto_rebalance,
            restart_max_delay: Duration::from_millis(s.restart_max_delay_ms),
            slow_follower_entries: s.slow_follower_entries.unwrap_or(default.slow_follower_entries),
            node_down_grace: s.node_down_grace_ms.map_or(default.node_down_grace, Duration::from_millis),
        })
    }
}

/// Only for the Raft log, as it includes the secrets of the cluster. Responses use [`v1::Cluster::public`].
impl From<&Cluster> for v1::Cluster {
    fn from(c: &Cluster) -> Self {
        v1::Cluster {
            id: c.id.to_string(),
            meta: Some(c.meta.into()),
            acme: c.acme.as_ref().map(Into::into),
            certificates: c.certificates.iter().map(|(name, order)| (name.clone(), order.into())).collect(),
            middlewares: c.middlewares.0.clone(),
            spec: Some((&c.spec).into()),
            root_cert_pem: c.root_ca.cert_pem.clone(),
            root_key_pem: c.root_ca.key_pem.clone(),
            worker_token: c.join_tokens.worker.clone(),
            manager_token: c.join_tokens.manager.clone(),
            key_epoch: c.key_epoch,
            key_epoch_at_ms: c.key_epoch_at.0,
            managers_admitted: c.managers_admitted,
            backup_keys: c.backup_keys.0.clone(),
            backup_key_shown: c.backup_key_shown,
            restored_at_ms: c.restored_at.0,
            old_certs_until_ms: c.old_certs_until.0,
            removed_nodes: c.removed_nodes.iter().map(|(n, t)| (n.to_string(), t.0)).collect(),
            revoked_admins: c.revoked_admins.iter().map(|(n, t)| (n.to_string(), t.0)).collect(),
            host_operators: c.host_operators.iter().cloned().collect(),
            suspension: c.suspension.as_ref().map(Into::into),
            admin_certificates: c
                .admin_certificates
                .iter()
                .map(|(serial, certificate)| (serial.clone(), certificate.into()))
                .collect(),
            next_root: c.next_root.as_ref().map(Into::into),
            alerts: (c.alerts != Alerts::default()).then(|| (&c.alerts).into()),
            backup_target: (c.backup_target != BackupTarget::default()).then(|| (&c.backup_target).into()),
            cluster_version: c.version.0,
            directories: c.directories.iter().map(|(path, one)| (path.clone(), one.into())).collect(),
            rebalancing: (c.rebalancing != Rebalancing::default()).then(|| (&c.rebalancing).into()),
            addresses: super::floating::write(&c.addresses),
            web: (c.web != WebAccess::default()).then(|| (&c.web).into()),
            unlock_key: c.unlock_key.text.clone(),
            unlock_key_version: c.unlock_key.version,
        }
    }
}

impl From<&AdminCertificate> for v1::AdminCertificate {
    fn from(c: &AdminCertificate) -> Self {
        v1::AdminCertificate {
            name: c.name.to_string(),
            issued_ms: c.validity.issued.0,
            expires_ms: c.validity.expires.0,
            used_ms: c.used.0,
            is_temporary: c.is_temporary,
            is_for_docker: c.is_for_docker,
            renews: c.renews.clone(),
            rights: c.rights.clone(),
        }
    }
}

impl TryFrom<v1::AdminCertificate> for AdminCertificate {
    type Error = Malformed;
    fn try_from(c: v1::AdminCertificate) -> Result<Self, Malformed> {
        Ok(AdminCertificate {
            name: id(&c.name, "admin_certificates.name")?,
            validity: Validity { issued: Timestamp(c.issued_ms), expires: Timestamp(c.expires_ms) },
            used: Timestamp(c.used_ms),
            is_temporary: c.is_temporary,
            is_for_docker: c.is_for_docker,
            renews: c.renews,
            rights: c.rights,
        })
    }
}

impl From<&Rebalancing> for v1::Rebalancing {
    fn from(r: &Rebalancing) -> Self {
        let failure = |one: &FailedMove| v1::FailedMove { at_ms: one.at.0, text: one.text.clone() };
        v1::Rebalancing {
            is_requested: r.is_requested,
            requested_at_ms: r.requested_at.0,
            service_ids: r.services.iter().map(ToString::to_string).collect(),
            failures: r.failures.iter().map(|(service, one)| (service.to_string(), failure(one))).collect(),
        }
    }
}

impl TryFrom<v1::Rebalancing> for Rebalancing {
    type Error = Malformed;
    fn try_from(r: v1::Rebalancing) -> Result<Self, Malformed> {
        let services = r.service_ids.iter().map(|service| id(service, "rebalancing.service_ids"));
        let failures = r.failures.into_iter().map(|(service, one)| {
            Ok((
                id(&service, "rebalancing.failures")?,
                FailedMove { at: Timestamp(one.at_ms), text: one.text },
            ))
        });
        Ok(Rebalancing {
            is_requested: r.is_requested,
            requested_at: Timestamp(r.requested_at_ms),
            services: services.collect::<Result<_, Malformed>>()?,
            failures: failures.collect::<Result<_, Malformed>>()?,
        })
    }
}

impl From<&NextRoot> for v1::NextRoot {
    fn from(next: &NextRoot) -> Self {
        v1::NextRoot {
            cert_pem: next.ca.cert_pem.clone(),
            key_pem: next.ca.key_pem.clone(),
            cross_cert_pem: next.cross_cert_pem.clone(),
            trusted_by: next.trusted_by.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<v1::NextRoot> for NextRoot {
    type Error = Malformed;
    fn try_from(next: v1::NextRoot) -> Result<Self, Malformed> {
        let nodes = next.trusted_by.iter().map(|node| id(node, "trusted_by"));
        Ok(NextRoot {
            ca: RootCa { cert_pem: next.cert_pem, key_pem: next.key_pem },
            cross_cert_pem: next.cross_cert_pem,
            trusted_by: nodes.collect::<Result<_, Malformed>>()?,
        })
    }
}

impl v1::Cluster {
    /// Returns the cluster without private keys and tokens, for responses.
    pub fn public(cluster: &Cluster) -> Self {
        let next = cluster.next_root.as_ref();
        // A client sends back the spec that it has read, and has not chosen a mode by that.
        let spec = v1::ClusterSpec { published_ports_chosen: None, ..(&cluster.spec).into() };
        v1::Cluster {
            spec: Some(spec),
            next_root: next.map(|next| v1::NextRoot { key_pem: String::new(), ..next.into() }),
            acme: None,
            certificates: BTreeMap::new(),
            middlewares: BTreeMap::new(),
            root_key_pem: String::new(),
            worker_token: String::new(),
            manager_token: String::new(),
            backup_keys: Vec::new(),
            alerts: None,
            backup_target: None,
            rebalancing: None,
            directories: BTreeMap::new(),
            addresses: BTreeMap::new(),
            web: None,
            unlock_key: String::new(),
            ..cluster.into()
        }
    }
}

impl TryFrom<v1::Cluster> for Cluster {
    type Error = Malformed;
    fn try_from(c: v1::Cluster) -> Result<Self, Malformed> {
        let times = |all: &BTreeMap<String, u64>, field| {
            let time = |(name, at): (&String, &u64)| Ok((id::<NodeId>(name, field)?, Timestamp(*at)));
            all.iter().map(time).collect::<Result<BTreeMap<_, _>, Malformed>>()
        };
        let removed_nodes = times(&c.removed_nodes, "removed_nodes")?;
        let revoked_admins = times(&c.revoked_admins, "revoked_admins")?;
        let certificates = c.admin_certificates.into_iter();
        let certificates = certificates.map(|(serial, certificate)| Ok((serial, certificate.try_into()?)));
        Ok(Cluster {
            id: id(&c.id, "id")?,
            meta: required(c.meta, "meta")?.into(),
            acme: c.acme.map(Into::into),
            certificates: c.certificates.into_iter().map(|(name, order)| (name, order.into())).collect(),
            middlewares: swarm_types::domain::middleware::Middlewares(c.middlewares),
            spec: nested(c.spec, "spec")?,
            root_ca: RootCa { cert_pem: c.root_cert_pem, key_pem: c.root_key_pem },
            join_tokens: JoinTokens { worker: c.worker_token, manager: c.manager_token },
            key_epoch: c.key_epoch,
            key_epoch_at: Timestamp(c.key_epoch_at_ms),
            managers_admitted: c.managers_admitted,
            backup_keys: swarm_types::cluster::BackupKeys(c.backup_keys),
            backup_key_shown: c.backup_key_shown,
            restored_at: Timestamp(c.restored_at_ms),
            old_certs_until: Timestamp(c.old_certs_until_ms),
            removed_nodes,
            revoked_admins,
            host_operators: c.host_operators.into_iter().collect(),
            suspension: c.suspension.map(TryInto::try_into).transpose()?,
            admin_certificates: certificates.collect::<Result<_, Malformed>>()?,
            next_root: c.next_root.map(TryInto::try_into).transpose()?,
            alerts: c.alerts.unwrap_or_default().into(),
            backup_target: c.backup_target.unwrap_or_default().into(),
            version: Version(c.cluster_version),
            directories: c.directories.into_iter().map(|(path, one)| (path, one.into())).collect(),
            rebalancing: c.rebalancing.unwrap_or_default().try_into()?,
            addresses: super::floating::read(c.addresses, "addresses")?,
            web: c.web.unwrap_or_default().try_into()?,
            unlock_key: UnlockKey { text: c.unlock_key, version: c.unlock_key_version },
        })
    }
}
