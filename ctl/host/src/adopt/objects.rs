//! Creates the node labels, networks, volumes, configs and services of a plan in this cluster.

use swarm_ctl_admin::node;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::stack::change::apply;
use swarm_proto::v1::cluster_change::Change;
use swarm_proto::v1::{
    ApplyResponse, CreateDataRequest, CreateNetworkRequest, CreateServiceRequest, CreateVolumeRequest,
    DataKind as WireKind, ServiceSpec, UpdateDataRequest,
};
use swarm_types::data::{DataKind, DataSpec};
use swarm_types::node::NodeSpec;

use super::plan::{Plan, PlannedService};
use super::site::Site;

/// Creates all but secrets and services.
pub(super) async fn copy(plan: &Plan<'_>, site: &Site<'_>) -> Outcome {
    output::note("Copying node labels, networks and configs");
    for (id, labels) in &plan.node_labels {
        let Some(host) = site.facts.hosts.get(id) else { continue };
        let add = |spec: &mut NodeSpec| {
            spec.annotations.labels.extend(labels.clone());
            true
        };
        node::change::change(&site.client, host.node.id.as_str(), add).await?;
    }
    // Networks that keep their subnets come first, so that the others are not given one of those.
    let mut networks = Vec::from_iter(&plan.networks);
    networks.sort_by_key(|spec| spec.subnets.is_empty());
    let networks = networks
        .into_iter()
        .map(|spec| Change::CreateNetwork(CreateNetworkRequest { spec: Some(spec.into()) }));
    let volumes = plan
        .volumes
        .iter()
        .map(|one| Change::CreateVolume(CreateVolumeRequest { spec: Some((&one.spec).into()) }));
    let changes: Vec<Change> = networks.chain(volumes).collect();
    if !changes.is_empty() {
        site.client.warnings.print(&apply(&site.client, changes, false).await?.warnings);
    }
    for config in plan.data.iter().filter(|one| one.kind == DataKind::Config) {
        put_data(site, DataKind::Config, &config.spec).await?;
    }
    Ok(())
}

/// Creates a secret or config. One that exists is never changed.
pub(super) async fn put_data(site: &Site<'_>, kind: DataKind, spec: &DataSpec) -> Outcome {
    let (cluster, name, wire) = (&site.facts.cluster, &spec.annotations.name, WireKind::from(kind).into());
    if !cluster.data.iter().any(|one| one.kind == kind && one.spec.annotations.name == *name) {
        let create = Change::CreateData(CreateDataRequest { kind: wire, spec: Some(spec.into()) });
        return apply(&site.client, vec![create], false).await.map(drop);
    }
    // Only the managers can compare secrets.
    let content = Some(spec.content.0.to_vec().into());
    let update =
        UpdateDataRequest { kind: wire, reference: name.clone(), content, ..UpdateDataRequest::default() };
    let compared = apply(&site.client, vec![Change::UpdateData(update)], true).await?;
    if !compared.changes.iter().any(|change| change.changed) {
        return Ok(());
    }
    let mut references = cluster.services.iter().flat_map(|service| &service.spec.task.container.data);
    let differs = format!("{} {name} has other content in this cluster than in Docker", kind.as_str());
    if references.any(|one| one.kind == kind && one.name == *name) {
        output::warnings(&[format!("{differs}, and keeps it because services use it")]);
        return Ok(());
    }
    Err(Failure::Refused(format!("{differs}: remove it with `swarmctl {} rm {name}`", kind.as_str())))
}

/// Creates all services, or none.
pub(super) async fn deploy(plan: &Plan<'_>, client: &Client, dry_run: bool) -> Outcome<ApplyResponse> {
    let create = |service: &PlannedService<'_>| {
        let mut spec = ServiceSpec::from(&service.spec);
        let attachments = spec.task.iter_mut().flat_map(|task| &mut task.networks);
        attachments
            .zip(&service.networks)
            .for_each(|(attachment, name)| attachment.network_id.clone_from(name));
        Change::CreateService(CreateServiceRequest { spec: Some(spec) })
    };
    apply(client, plan.services.iter().map(create).collect(), dry_run).await
}
