//! The cluster object: settings, certificate authority and join tokens.
//!
//! Files in reading order: `admin_certificate.rs`, `backup_file.rs`, `version.rs`, `upgrade.rs`, `rebalancing.rs`, `port_conflict.rs`.

pub mod admin_certificate;
pub mod backup_file;
pub mod build;
pub mod port_conflict;
pub mod rebalancing;
pub mod upgrade;
pub mod version;

pub mod adoption;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;

use crate::alert::Alerts;
use crate::cluster::admin_certificate::AdminCertificate;
use crate::cluster::version::Version;
use crate::defaults;
use crate::id::{ClusterId, NodeId};
use crate::meta::{Annotations, Meta};
use crate::network::floating::FloatingAddress;
use crate::network::published_ports::{ModeOrigin, PublishedPorts};
use crate::time::Timestamp;
use crate::volume::backup::BackupTarget;

/// The cluster as stored. There is exactly one, named `default`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cluster {
    /// Id of the cluster: the O (organization) of every certificate.
    pub id: ClusterId,
    /// Version and times.
    pub meta: Meta,
    /// Settings.
    pub spec: ClusterSpec,
    /// Cluster version, as stored: see [`Version::effective`].
    pub version: Version,
    /// Account at the authority that issues the certificates of domains; none: the cluster's own authority does.
    pub acme: Option<crate::domain::acme::AcmeAccount>,
    /// State of these certificates, by name.
    pub certificates: BTreeMap<String, crate::domain::acme::CertificateOrder>,
    /// Middlewares and servers transports that labels and domains name as `NAME@file`.
    pub middlewares: crate::domain::middleware::Middlewares,
    /// Root certificate and key that sign all other certificates.
    pub root_ca: RootCa,
    /// Authority that replaces `root_ca` when all nodes trust it.
    pub next_root: Option<NextRoot>,
    /// Tokens that a node presents to join.
    pub join_tokens: JoinTokens,
    /// Key generation of the encrypted tunnels. Each increase makes the nodes create new keys.
    pub key_epoch: u64,
    /// Time of the last increase of `key_epoch`.
    pub key_epoch_at: Timestamp,
    /// Number of managers admitted so far. Two managers that are admitted at the same moment conflict in this counter,
    /// so there are never more than [`defaults::MAX_MANAGERS`].
    pub managers_admitted: u64,
    /// Time until which certificates from before the last reduction of `cert_expiry` can still be valid.
    pub old_certs_until: Timestamp,
    /// Removed nodes, each with the time until which its certificate is refused: by then it has expired.
    pub removed_nodes: BTreeMap<NodeId, Timestamp>,
    /// Admins whose certificates were revoked, with the time: certificates issued up to then are refused.
    pub revoked_admins: BTreeMap<NodeId, Timestamp>,
    /// Certificates of admins that are valid, by serial number.
    pub admin_certificates: BTreeMap<String, AdminCertificate>,
    /// Operators who keep their host access when they get a new certificate or invitation, although the last one has ended.
    pub host_operators: BTreeSet<String>,
    /// Access that the last restore has suspended.
    pub suspension: Option<admin_certificate::Suspension>,
    /// Keys that open the cluster's backups.
    pub backup_keys: BackupKeys,
    /// True if a user has seen the newest backup key: otherwise no backup can be opened once the cluster is lost.
    pub backup_key_shown: bool,
    /// Key that managers need after a restart.
    pub unlock_key: UnlockKey,
    /// Time at which the cluster was restored from a backup; zero: never.
    pub restored_at: Timestamp,
    /// Alerts, and where messages about them go.
    pub alerts: Alerts,
    /// Place for the backups of volumes.
    pub backup_target: BackupTarget,
    /// State of the rebalancing of tasks.
    pub rebalancing: rebalancing::Rebalancing,
    /// Floating addresses with their holders.
    pub addresses: BTreeMap<IpAddr, FloatingAddress>,
    /// Logins to the web interface.
    pub web: crate::web::WebAccess,
    /// Sources of bind mounts, by path.
    pub directories: BTreeMap<String, crate::volume::directory::Directory>,
}

impl Cluster {
    /// True if new services, containers and builds get user namespaces.
    pub fn has_user_namespaces(&self) -> bool {
        self.spec.user_namespaces == Some(true)
    }

    /// Returns the certificates of the authorities that nodes trust, PEM: two while the authority changes, the next one
    /// last.
    pub fn trusted_roots(&self) -> String {
        let next = self.next_root.as_ref().map(|next| next.ca.cert_pem.as_str());
        self.root_ca.cert_pem.clone() + next.unwrap_or_default()
    }
}

/// Settings of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterSpec {
    /// Name and labels.
    pub annotations: Annotations,
    /// Number of ended tasks kept in each slot; negative: all.
    pub task_history_limit: i64,
    /// Time between two heartbeats of an agent.
    pub heartbeat_period: Duration,
    /// Longest time that the tasks of a node stay on it while its daemon is silent and its host answers; zero: none.
    pub node_down_grace: Duration,
    /// Limit of the growing restart delay for services without their own; zero: the delay does not grow.
    pub restart_max_delay: Duration,
    /// True if tasks are rebalanced without a request.
    pub auto_rebalance: bool,
    /// Lifetime of a node's certificate.
    pub cert_expiry: Duration,
    /// True if new services, containers and builds get user namespaces. None: off, in a cluster that began with a release
    /// without them; in a request: no choice.
    pub user_namespaces: Option<bool>,
    /// True if the tasks of new and changed services do not start without one. None: false; in a request: no choice.
    pub user_namespaces_required: Option<bool>,
    /// True if all new volumes are on a file system with reflinks. None: off; in a request: no choice.
    pub volume_pool: Option<bool>,
    /// Log driver of new tasks whose service names none. None: `local`; in a request: no choice, and an empty name removes it.
    pub log_driver: Option<crate::container::LogDriver>,
    /// Number of Raft log entries between two snapshots.
    pub snapshot_interval: u64,
    /// Number of old snapshots kept beside the newest.
    pub max_snapshots: u64,
    /// Number of Raft log entries kept before a snapshot, for managers that are a little behind.
    pub slow_follower_entries: u64,
    /// Address pools for the subnets of networks that are created without one.
    pub address_pools: Vec<IpNet>,
    /// Prefix length of the subnets taken from the pools.
    pub subnet_size: u8,
    /// UDP port of VXLAN.
    pub data_path_port: u16,
    /// Rules of the hosts' firewalls that hold for published ports.
    pub published_ports: PublishedPorts,
    /// Origin of that mode; none: not recorded, and unchanged in an update.
    pub published_ports_origin: Option<ModeOrigin>,
    /// What was adopted from Docker Swarm. None: nothing; in a request: no choice, and an empty value removes it.
    pub adoption: Option<adoption::Adoption>,
    /// Lifetime of the tunnels' keys: after this time the nodes create new ones.
    pub key_rotation: Duration,
    /// Balancers in front of the cluster, which name the clients of domains.
    pub trusted_proxies: Vec<crate::domain::trusted_proxy::TrustedProxy>,
    /// `CAConfig.ForceRotate` of Docker's API: a client requests a new certificate authority with another number.
    pub force_rotate: u64,
    /// True if managers need the unlock key after a restart.
    pub autolock: bool,
}

impl ClusterSpec {
    /// Prefix length of the ingress network if it is taken from `pool`: a quarter of the pool, because each node and
    /// each task with outbound access needs an address there, whatever other networks it is on. The subnet is no larger
    /// than the default ingress subnet, and no smaller than those of other networks.
    pub fn ingress_size(&self, pool: &IpNet) -> u8 {
        let usual = defaults::ingress_subnet().prefix_len();
        (pool.prefix_len() + 2).min(self.subnet_size).max(usual)
    }
}

impl ClusterSpec {
    /// Returns the origin of `published_ports`. No release that does not record it had `strict` as its default.
    pub fn port_mode_origin(&self) -> ModeOrigin {
        self.published_ports_origin.unwrap_or(match self.published_ports {
            PublishedPorts::Strict => ModeOrigin::User,
            PublishedPorts::Open | PublishedPorts::Firewall => ModeOrigin::Default,
        })
    }
}

impl Default for ClusterSpec {
    fn default() -> Self {
        Self {
            annotations: Annotations { name: "default".into(), ..Annotations::default() },
            task_history_limit: defaults::TASK_HISTORY_LIMIT,
            heartbeat_period: defaults::HEARTBEAT_PERIOD,
            node_down_grace: defaults::NODE_DOWN_GRACE,
            restart_max_delay: Duration::ZERO,
            auto_rebalance: false,
            cert_expiry: defaults::CERT_EXPIRY,
            user_namespaces: None,
            user_namespaces_required: None,
            volume_pool: None,
            log_driver: None,
            snapshot_interval: defaults::SNAPSHOT_INTERVAL,
            max_snapshots: 0,
            slow_follower_entries: defaults::SLOW_FOLLOWER_ENTRIES,
            address_pools: vec![defaults::address_pool()],
            subnet_size: defaults::SUBNET_SIZE,
            data_path_port: defaults::DATA_PATH_PORT,
            published_ports: PublishedPorts::Strict,
            published_ports_origin: Some(ModeOrigin::Default),
            adoption: None,
            key_rotation: defaults::KEY_ROTATION,
            trusted_proxies: Vec::new(),
            force_rotate: 0,
            autolock: false,
        }
    }
}

/// The certificate authority. `Debug` omits the private key.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct RootCa {
    /// Certificate, PEM.
    pub cert_pem: String,
    /// Private key, PEM.
    pub key_pem: String,
}

impl fmt::Debug for RootCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootCa").field("cert_pem", &self.cert_pem).finish_non_exhaustive()
    }
}

/// The authority that replaces the present one. Certificates are issued by it already.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NextRoot {
    /// Certificate and key.
    pub ca: RootCa,
    /// Certificate for its key from the present authority, PEM, for nodes that trust only that one.
    pub cross_cert_pem: String,
    /// Nodes that have confirmed that they trust it.
    pub trusted_by: BTreeSet<NodeId>,
}

/// Join tokens. `Debug` omits them, as they are secrets.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct JoinTokens {
    /// Token with which a node joins as a worker.
    pub worker: String,
    /// Token with which a node joins as a manager.
    pub manager: String,
}

impl fmt::Debug for JoinTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinTokens(..)")
    }
}

/// Secret keys that open backups, the newest first. Backups are made for the newest one. `Debug` omits them.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct BackupKeys(pub Vec<String>);

impl fmt::Debug for BackupKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupKeys({})", self.0.len())
    }
}

/// Key with which managers encrypt their keys on disk. `Debug` omits it.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct UnlockKey {
    /// `SWMKEY-1-…`; empty: the keys are in the clear.
    pub text: String,
    /// Number of changes of the key so far.
    pub version: u64,
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UnlockKey({})", self.version)
    }
}
