//! JSON of the cluster and its settings, without secrets.

use serde_json::{Value, json};
use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::id::NodeId;

use crate::inspect::{head, labels, nanos};

/// Returns the cluster without its join tokens.
pub fn cluster(cluster: &Cluster) -> Value {
    let mut out = head(cluster.id, &cluster.meta);
    let settings = &cluster.spec;
    let pools: Vec<String> = settings.address_pools.iter().map(ToString::to_string).collect();
    out.insert("Spec".into(), spec(settings));
    out.insert("TLSInfo".into(), json!({"TrustRoot": cluster.trusted_roots()}));
    out.insert("RootRotationInProgress".into(), cluster.next_root.is_some().into());
    out.insert("DataPathPort".into(), settings.data_path_port.into());
    out.insert("DefaultAddrPool".into(), pools.into());
    out.insert("SubnetSize".into(), settings.subnet_size.into());
    Value::Object(out)
}

/// Returns the certificate authorities that a node trusts, in the form of the cluster's `TLSInfo`.
pub fn node_authorities(cluster: &Cluster, node: NodeId) -> Value {
    let is_behind = cluster.next_root.as_ref().is_some_and(|next| !next.trusted_by.contains(&node));
    json!({"TrustRoot": if is_behind { cluster.root_ca.cert_pem.clone() } else { cluster.trusted_roots() }})
}

fn spec(spec: &ClusterSpec) -> Value {
    json!({
        "Name": spec.annotations.name,
        "Labels": labels(&spec.annotations.labels),
        "Orchestration": {"TaskHistoryRetentionLimit": spec.task_history_limit},
        "Raft": {
            "SnapshotInterval": spec.snapshot_interval, "KeepOldSnapshots": spec.max_snapshots,
            "LogEntriesForSlowFollowers": spec.slow_follower_entries,
        },
        "Dispatcher": {"HeartbeatPeriod": nanos(spec.heartbeat_period)},
        "CAConfig": {"NodeCertExpiry": nanos(spec.cert_expiry), "ForceRotate": spec.force_rotate},
        "TaskDefaults": spec.log_driver.as_ref().map_or(json!({}), |log| {
            json!({"LogDriver": {"Name": log.name, "Options": labels(&log.options)}})
        }),
        "EncryptionConfig": {"AutoLockManagers": spec.autolock},
    })
}
