//! Compares this node's networks with the planned ones.

use swarm_proto::v1;
use swarm_worker_executor::NetworkService;
use tonic::Status;

use super::status;

/// Returns the domains that this node serves.
pub(super) async fn served(networks: &dyn NetworkService) -> Result<v1::ListServedDomainsResponse, Status> {
    let domains = networks.served_domains().await.map_err(status)?;
    Ok(v1::ListServedDomainsResponse { domains: domains.iter().map(Into::into).collect() })
}

/// Checks whether another machine has an address.
pub(super) async fn probe(
    networks: &dyn NetworkService,
    address: &str,
) -> Result<v1::ProbeAddressResponse, Status> {
    let addr = swarm_types::network::floating::parse(address).map_err(Status::invalid_argument)?;
    Ok(v1::ProbeAddressResponse {
        mac: networks.probe_address(addr).await.map_err(status)?.unwrap_or_default(),
    })
}

/// Returns the differences and problems of one network, or of all if the id is empty.
pub(super) async fn check(
    networks: &dyn NetworkService,
    network: &str,
) -> Result<v1::CheckOwnNetworksResponse, Status> {
    let malformed = |e| Status::invalid_argument(format!("check networks: {e}"));
    let network = if network.is_empty() { None } else { Some(network.parse().map_err(malformed)?) };
    let differences = networks.check(network).await.map_err(status)?;
    let mut problems = networks.status().borrow().problems.clone();
    problems.extend(networks.host_problems().await);
    Ok(v1::CheckOwnNetworksResponse {
        differences: differences.iter().map(Into::into).collect(),
        problems: problems.iter().map(Into::into).collect(),
    })
}

/// Answers `NodeApi.FindClosedPorts`.
pub(super) async fn closed_ports(
    networks: &dyn NetworkService,
    request: v1::FindClosedPortsRequest,
) -> Result<v1::FindClosedPortsResponse, Status> {
    let ports = request.ports.into_iter().map(TryInto::try_into).collect::<Result<_, _>>();
    let ports = ports.map_err(|e| Status::invalid_argument(format!("find closed ports: {e}")))?;
    let problems = networks.closed_ports(ports).await.map_err(status)?;
    Ok(v1::FindClosedPortsResponse { problems: problems.iter().map(Into::into).collect() })
}

/// Answers `NodeApi.CheckFirewall`.
pub(super) async fn check_firewall(
    networks: &dyn NetworkService,
    request: v1::CheckFirewallRequest,
) -> Result<v1::CheckFirewallResponse, Status> {
    let check =
        request.try_into().map_err(|e| Status::invalid_argument(format!("check the firewall: {e}")))?;
    let changes = networks.check_firewall(check).await.map_err(status)?;
    Ok(v1::CheckFirewallResponse { changes: changes.into_iter().map(Into::into).collect() })
}
