//! Reads the state of the cluster, for comparison with a stack's files.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::{
    DataKind as WireKind, GetServiceHistoryRequest, GetServiceRequest, ListDataRequest, ListNetworksRequest,
    ListServicesRequest, ListVolumesRequest,
};
use swarm_stack::plan::{Cluster, is_of};
use swarm_types::data::DataObject;
use swarm_types::defaults;
use swarm_types::id::ServiceId;
use swarm_types::network::Network;
use swarm_types::service::Service;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::service::version::ServiceVersion;
use swarm_types::task::policy::RestartCondition;
use swarm_types::volume::Volume;

use super::record;
use crate::progress::settled;
use crate::settings;

pub async fn read(client: &Client) -> Outcome<Cluster> {
    let (mut a, mut b, mut c, mut d, mut e) =
        (client.control(), client.control(), client.control(), client.control(), client.control());
    let list = |kind: WireKind| ListDataRequest { kind: kind.into(), all: false, knows_stacks: true };
    let (networks, volumes, secrets, configs, services) = tokio::try_join!(
        a.list_networks(ListNetworksRequest {}),
        b.list_volumes(ListVolumesRequest {}),
        c.list_data(list(WireKind::Secret)),
        d.list_data(list(WireKind::Config)),
        e.list_services(ListServicesRequest {}),
    )?;
    let data = secrets.into_inner().data.into_iter().chain(configs.into_inner().data);
    let mut cluster = Cluster {
        networks: all::<_, Network>(networks.into_inner().networks)?,
        volumes: all::<_, Volume>(volumes.into_inner().volumes.into_iter().filter_map(|entry| entry.volume))?,
        data: all::<_, DataObject>(data.filter_map(|entry| entry.object))?,
        services: all::<_, Service>(
            services.into_inner().services.into_iter().filter_map(|entry| entry.service),
        )?,
        ..Cluster::default()
    };
    // It concerns only services that have got the daemon's socket.
    let mut mounts = cluster.services.iter().flat_map(|service| &service.spec.task.container.mounts);
    if mounts.any(|mount| mount.source == defaults::SOCKET) {
        cluster.adoption = settings::read(client).await?.adoption.unwrap_or_default();
    }
    Ok(cluster)
}

/// Reads the cluster like [`read`], with the record of a stack.
pub(super) async fn read_stack(stack: &str, client: &Client) -> Outcome<Cluster> {
    let (cluster, records) = tokio::try_join!(read(client), record::list(stack, client))?;
    Ok(Cluster { record: records.into_iter().find(|record| record.name == stack), ..cluster })
}

/// Reads the cluster like [`read_stack`], and what has become of the last deploy of a stack. Also returns its services that are
/// [`settled`].
pub(super) async fn read_with_results(
    stack: &str,
    client: &Client,
) -> Outcome<(Cluster, BTreeSet<ServiceId>)> {
    let mut cluster = read_stack(stack, client).await?;
    let is_own = |service: &Service| is_of(&service.spec.annotations.labels, stack);
    let settled =
        settled(client, &Vec::from_iter(cluster.services.iter().filter(|service| is_own(service)))).await;
    let own = cluster.services.iter_mut().filter(|service| is_own(service) && !settled.contains(&service.id));
    let results = own.map(|service| async move {
        if service.is_rolled_back_automatically() {
            service.versions = versions(service, client).await?;
        }
        Outcome::Ok(has_given_up(service, client).await?.then(|| service.spec.annotations.name.clone()))
    });
    cluster.given_up = futures::future::try_join_all(results).await?.into_iter().flatten().collect();
    Ok((cluster, settled))
}

/// Adds the versions of all services of a stack.
pub(super) async fn add_versions(stack: &str, cluster: &mut Cluster, client: &Client) -> Outcome {
    let own = cluster.services.iter_mut().filter(|service| is_of(&service.spec.annotations.labels, stack));
    let reads = own.map(|service| async move {
        service.versions = versions(service, client).await?;
        Outcome::Ok(())
    });
    futures::future::try_join_all(reads).await.map(drop)
}

/// Returns the versions of a service.
async fn versions(service: &Service, client: &Client) -> Outcome<Vec<Arc<ServiceVersion>>> {
    let request = GetServiceHistoryRequest { reference: service.id.to_string() };
    let entries = client.control().get_service_history(request).await?.into_inner().versions;
    let versions = all::<_, ServiceVersion>(entries.into_iter().filter_map(|entry| entry.version))?;
    Ok(versions.into_iter().map(Arc::new).collect())
}

/// True if a task of the service has failed, and its restart policy allows no other one.
async fn has_given_up(service: &Service, client: &Client) -> Outcome<bool> {
    let policy = &service.spec.task.restart;
    if policy.condition != RestartCondition::None && policy.max_attempts == 0 {
        return Ok(false);
    }
    let request = GetServiceRequest { reference: service.id.to_string() };
    let entry = client.control().get_service(request).await?.into_inner().entry;
    let rollout = entry.and_then(|entry| Rollout::try_from(entry.rollout?).ok());
    Ok(matches!(rollout, Some(Rollout::Failed(failure)) if failure.cause == Cause::NotRestarted))
}

fn all<W, T: TryFrom<W, Error = swarm_proto::convert::Malformed>>(
    wire: impl IntoIterator<Item = W>,
) -> Outcome<Vec<T>> {
    wire.into_iter().map(|one| T::try_from(one).map_err(Failure::from)).collect()
}

/// Same message as in Docker.
pub(super) fn nothing_found(stack: &str) -> Failure {
    Failure::NotFound(format!("nothing found in stack: {stack}"))
}
