//! Commands for floating addresses.

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use swarm_manager_core::address::status::{self, Status as AddressStatus};
use swarm_manager_core::address::{self, control, holder};
use swarm_manager_core::store::{Draft, View};
use swarm_proto::v1::{self, address_entry::State};
use swarm_types::id::NodeId;
use swarm_types::network::floating::{self, FloatingAddress, FloatingSpec};
use tonic::Status;

use crate::call::status::{denied, malformed};
use crate::shared::Shared;

/// Time limit for a node to probe an address, and the number of nodes that are tried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBING_NODES: usize = 3;

pub(super) async fn add(
    shared: &Shared,
    request: v1::AddAddressRequest,
) -> Result<v1::AddAddressResponse, Status> {
    let addr = floating::parse(&request.address).map_err(Status::invalid_argument)?;
    let spec = FloatingSpec::try_from(request.spec.unwrap_or_default()).map_err(malformed)?;
    shared.barrier().await?;
    let view = shared.state.view();
    control::add(&mut Draft::new(view.clone(), shared.now()), addr, &spec).map_err(|e| denied(&e))?;
    let refuse = |reason| Status::failed_precondition(format!("cannot add {addr}: {reason}"));
    if !spec.hook.is_empty() {
        check_hook(&spec.hook, &view.node_name(&shared.node)).map_err(refuse)?;
    } else if address::all(&view).all(|(other, _)| other != addr) {
        check_unused(shared, &view, addr, &spec).await.map_err(refuse)?;
    }
    shared.write(|draft, _| control::add(draft, addr, &spec)).await?;
    tracing::info!(%addr, "floating address added");
    Ok(v1::AddAddressResponse {})
}

fn check_hook(path: &str, leader: &str) -> Result<(), String> {
    let why = match std::fs::metadata(path) {
        Ok(file) if file.is_file() && file.permissions().mode() & 0o111 != 0 => return Ok(()),
        Ok(_) => "not an executable file".to_owned(),
        Err(e) => e.to_string(),
    };
    Err(format!("hook {path} cannot run on {leader}: {why}: install it on every manager"))
}

/// Checks that no machine outside the cluster has the address.
async fn check_unused(shared: &Shared, view: &View, addr: IpAddr, spec: &FloatingSpec) -> Result<(), String> {
    let nodes: Vec<NodeId> =
        holder::candidates(view, addr, spec).take(PROBING_NODES).map(|node| node.id).collect();
    let mut failure = String::new();
    for node in nodes {
        let request = v1::ProbeAddressRequest { address: addr.to_string() };
        let probe = async { shared.node_api(node).await?.probe_address(request).await };
        let why = match tokio::time::timeout(PROBE_TIMEOUT, probe).await {
            Ok(Ok(response)) if response.get_ref().mac.is_empty() => return Ok(()),
            Ok(Ok(response)) => {
                let mac = response.into_inner().mac;
                return Err(format!(
                    "another machine already has it (MAC address {mac}): choose an unused address"
                ));
            }
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => "no response: try again".to_owned(),
        };
        failure = format!("node {} cannot check that it is unused: {why}", view.node_name(&node));
    }
    Err(failure)
}

pub(super) async fn remove(
    shared: &Shared,
    request: v1::RemoveAddressRequest,
) -> Result<v1::RemoveAddressResponse, Status> {
    let addr = floating::parse(&request.address).map_err(Status::invalid_argument)?;
    shared.write(|draft, _| control::remove(draft, addr)).await?;
    tracing::info!(%addr, "floating address removed");
    Ok(v1::RemoveAddressResponse {})
}

pub(super) fn list(view: &View) -> v1::ListAddressesResponse {
    v1::ListAddressesResponse {
        addresses: address::all(view).map(|(addr, one)| entry(view, addr, one)).collect(),
    }
}

fn entry(view: &View, addr: IpAddr, address: &FloatingAddress) -> v1::AddressEntry {
    let (state, problem, remedy) = match status::of(view, addr, address) {
        AddressStatus::Active => (State::Active, String::new(), String::new()),
        AddressStatus::Pending(text) => (State::Pending, text, String::new()),
        AddressStatus::Failed(problem, remedy) => (State::Failed, problem, remedy),
    };
    v1::AddressEntry {
        address: addr.to_string(),
        spec: Some((&address.spec).into()),
        node_id: address.holder.to_string(),
        node_name: view.node_name(&address.holder),
        since_ms: address.since.0,
        state: state.into(),
        problem,
        remedy,
        warning: status::warning(view, addr, address).unwrap_or_default(),
    }
}
