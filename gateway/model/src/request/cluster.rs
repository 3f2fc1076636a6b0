//! Requests about the cluster and its settings.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use swarm_types::cluster::ClusterSpec;
use swarm_types::node::Availability;

use swarm_types::container::LogDriver;

use super::create::Driver;
use super::{Refused, invalid, nanos};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Spec {
    name: String,
    labels: Option<BTreeMap<String, String>>,
    orchestration: Orchestration,
    raft: Raft,
    dispatcher: Dispatcher,
    #[serde(rename = "CAConfig")]
    ca: Ca,
    encryption_config: Encryption,
    task_defaults: TaskDefaults,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TaskDefaults {
    log_driver: Option<Driver>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Orchestration {
    task_history_retention_limit: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Raft {
    snapshot_interval: u64,
    keep_old_snapshots: Option<u64>,
    log_entries_for_slow_followers: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Dispatcher {
    heartbeat_period: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Ca {
    node_cert_expiry: i64,
    force_rotate: u64,
    #[serde(rename = "ExternalCAs")]
    external: Vec<Value>,
    #[serde(rename = "SigningCACert")]
    cert: String,
    #[serde(rename = "SigningCAKey")]
    key: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Encryption {
    auto_lock_managers: Option<bool>,
}

/// Body of `POST /swarm/init`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Init {
    /// `ip|interface[:port]`.
    pub listen_addr: String,
    /// `ip|interface[:port]`.
    pub advertise_addr: String,
    /// `ip|interface`.
    pub data_path_addr: String,
    /// Creates a new cluster from this manager's state, without the other managers.
    pub force_new_cluster: bool,
    data_path_port: u16,
    default_addr_pool: Vec<String>,
    subnet_size: u8,
    auto_lock_managers: bool,
    availability: String,
    spec: Spec,
}

/// Body of `POST /swarm/join`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Join {
    /// `ip|interface[:port]`.
    pub listen_addr: String,
    /// `ip|interface[:port]`.
    pub advertise_addr: String,
    /// `ip|interface`.
    pub data_path_addr: String,
    /// Addresses of managers as `host:port`.
    pub remote_addrs: Vec<String>,
    /// The secret token that authorizes the node to join.
    pub join_token: String,
    availability: String,
}

/// Body of `POST /swarm/unlock`.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Unlock {
    /// `SWMKEY-1-…`.
    pub unlock_key: String,
}

impl Init {
    /// Returns the settings of the new cluster.
    ///
    /// # Errors
    /// A setting is invalid or not supported.
    pub fn spec(&self) -> Result<ClusterSpec, Refused> {
        let mut out = ClusterSpec::default();
        self.spec.apply(&mut out)?;
        out.autolock |= self.auto_lock_managers;
        if self.data_path_port > 0 {
            out.data_path_port = self.data_path_port;
        }
        if self.subnet_size > 0 {
            out.subnet_size = self.subnet_size;
        }
        if !self.default_addr_pool.is_empty() {
            let pool = |text: &String| {
                text.parse()
                    .map_err(|_| Refused::Invalid(format!("DefaultAddrPool: `{text}` is not a subnet")))
            };
            out.address_pools = self.default_addr_pool.iter().map(pool).collect::<Result<_, _>>()?;
        }
        Ok(out)
    }
    /// Returns the settings of a cluster that `ForceNewCluster` has recovered. Clients also send their defaults, which must
    /// not unlock the managers or remove labels.
    ///
    /// # Errors
    /// A setting is invalid, or cannot change after the cluster was created.
    pub fn recovered_spec(&self, stored: &ClusterSpec) -> Result<ClusterSpec, Refused> {
        let (given, mut out) = (self.spec()?, stored.clone());
        let has_other_port = self.data_path_port > 0 && given.data_path_port != stored.data_path_port;
        if has_other_port || !self.default_addr_pool.is_empty() && given.address_pools != stored.address_pools
        {
            return invalid(
                "DataPathPort and DefaultAddrPool cannot be changed after the cluster is created",
            );
        }
        self.spec.apply(&mut out)?;
        (out.autolock, out.force_rotate) = (stored.autolock || given.autolock, stored.force_rotate);
        if out.annotations.labels.is_empty() {
            out.annotations.labels.clone_from(&stored.annotations.labels);
        }
        Ok(out)
    }
    /// Returns whether the node accepts tasks.
    ///
    /// # Errors
    /// The value is unknown.
    pub fn availability(&self) -> Result<Availability, Refused> {
        super::node::availability(&self.availability)
    }
}

impl Join {
    /// Returns whether the node accepts tasks.
    ///
    /// # Errors
    /// The value is unknown.
    pub fn availability(&self) -> Result<Availability, Refused> {
        super::node::availability(&self.availability)
    }
}

/// Applies the body of `POST /swarm/update` to the stored settings. Fields with the value 0 leave them unchanged.
///
/// # Errors
/// The body is malformed, or a setting is invalid or not supported.
pub fn read_change(body: Value, stored: &ClusterSpec) -> Result<ClusterSpec, Refused> {
    let mut out = stored.clone();
    super::read::<Spec>(body)?.apply(&mut out)?;
    Ok(out)
}

impl Spec {
    fn apply(&self, out: &mut ClusterSpec) -> Result<(), Refused> {
        let ca = &self.ca;
        if !(ca.external.is_empty() && ca.cert.is_empty() && ca.key.is_empty()) {
            return invalid("CAConfig: external CAs are not supported: the cluster generates its own CA");
        }
        if !self.name.is_empty() {
            out.annotations.name.clone_from(&self.name);
        }
        if let Some(labels) = &self.labels {
            out.annotations.labels.clone_from(labels);
        }
        out.task_history_limit =
            self.orchestration.task_history_retention_limit.unwrap_or(out.task_history_limit);
        out.autolock = self.encryption_config.auto_lock_managers.unwrap_or(out.autolock);
        out.max_snapshots = self.raft.keep_old_snapshots.unwrap_or(out.max_snapshots);
        if let Some(driver) = &self.task_defaults.log_driver {
            out.log_driver = Some(LogDriver { name: driver.name.clone(), options: driver.options.clone() });
        }
        if self.raft.snapshot_interval > 0 {
            out.snapshot_interval = self.raft.snapshot_interval;
        }
        if self.raft.log_entries_for_slow_followers > 0 {
            out.slow_follower_entries = self.raft.log_entries_for_slow_followers;
        }
        if self.dispatcher.heartbeat_period != 0 {
            out.heartbeat_period = nanos("Dispatcher.HeartbeatPeriod", self.dispatcher.heartbeat_period)?;
        }
        if ca.node_cert_expiry != 0 {
            out.cert_expiry = nanos("CAConfig.NodeCertExpiry", ca.node_cert_expiry)?;
        }
        if ca.force_rotate != 0 {
            out.force_rotate = ca.force_rotate;
        }
        Ok(())
    }
}
