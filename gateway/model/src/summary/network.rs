//! An entry of `GET /networks`, with which `docker network inspect` begins too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use swarm_types::meta::Labels;

use super::nullable;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NetworkSummary {
    pub name: String,
    pub id: String,
    /// Empty for `host` and `none`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub created: String,
    pub scope: String,
    pub driver: String,
    #[serde(rename = "EnableIPv4", default = "before_docker_28")]
    pub has_ipv4: bool,
    #[serde(rename = "EnableIPv6")]
    pub has_ipv6: bool,
    #[serde(rename = "IPAM", default)]
    pub ipam: Ipam,
    pub internal: bool,
    #[serde(default)]
    pub attachable: bool,
    #[serde(default)]
    pub ingress: bool,
    #[serde(default)]
    pub config_from: ConfigFrom,
    #[serde(default)]
    pub config_only: bool,
    /// Empty in a list.
    #[serde(default, deserialize_with = "nullable")]
    pub containers: Map<String, Value>,
    #[serde(default, deserialize_with = "nullable")]
    pub options: Labels,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
}

/// Every network had IPv4 then.
fn before_docker_28() -> bool {
    true
}

/// The addresses of a network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[serde(default)]
pub struct Ipam {
    pub driver: String,
    pub options: Option<Labels>,
    #[serde(deserialize_with = "nullable")]
    pub config: Vec<IpamConfig>,
}

/// A subnet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IpamConfig {
    #[serde(default)]
    pub subnet: String,
    #[serde(rename = "IPRange", default, skip_serializing_if = "Option::is_none")]
    pub range: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub auxiliary_addresses: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConfigFrom {
    pub network: String,
}
