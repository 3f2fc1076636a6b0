//! List of the nodes with metrics, for Prometheus's `http_sd_configs`.

use serde_json::{Value, json};
use swarm_manager_server::monitoring::counts::MetricsTarget;

/// Returns the list. Its labels have the names of Prometheus's own discovery of Swarm nodes; it drops them unless a rule
/// keeps them, so they cannot collide with those of the metrics.
pub(super) fn list(all: &[MetricsTarget]) -> Value {
    let entry = |target: &MetricsTarget| {
        json!({
            "targets": [target.addr.to_string()],
            "labels": {
                "__meta_dockerswarm_node_id": target.id.to_string(),
                "__meta_dockerswarm_node_hostname": target.name,
                "__meta_dockerswarm_node_address": target.addr.ip().to_string(),
            },
        })
    };
    all.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_its_port() {
        let target = MetricsTarget {
            id: "n1".into(),
            name: "w\"1".into(),
            addr: "[2001:db8::1]:9323".parse().unwrap(),
        };
        let listed = list(&[target]);
        assert_eq!(listed[0]["targets"], json!(["[2001:db8::1]:9323"]));
        assert_eq!(listed[0]["labels"]["__meta_dockerswarm_node_hostname"], "w\"1");
        assert_eq!(list(&[]).to_string(), "[]");
    }
}
