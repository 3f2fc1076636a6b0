//! Asks a node about the effect of its host's firewall on published ports.

use std::time::Duration;

use ipnet::IpNet;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::CheckFirewallRequest;
use swarm_types::network::Network;
use swarm_types::network::firewall_check::{FirewallChange, FirewallCheck};
use swarm_types::node::Node;

/// Time limit of the call.
const LIMIT: Duration = Duration::from_secs(60);

pub fn ingress_subnets(networks: &[Network]) -> Vec<IpNet> {
    let ingress = networks.iter().filter(|network| network.spec.ingress);
    ingress.flat_map(|network| &network.subnets).map(|subnet| subnet.net).collect()
}

pub async fn check(client: &Client, node: &Node, check: &FirewallCheck) -> Outcome<Vec<FirewallChange>> {
    if check.ports.is_empty() {
        return Ok(Vec::new());
    }
    let mut api = client.node_api(node.id.as_str());
    let answer = tokio::time::timeout(LIMIT, api.check_firewall(CheckFirewallRequest::from(check))).await;
    let answer = answer.map_err(|_| Failure::Refused(format!("no response within {} s", LIMIT.as_secs())))?;
    Ok(answer?.into_inner().changes.into_iter().map(Into::into).collect())
}
