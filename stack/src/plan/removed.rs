//! Record of the services and networks that a deploy removes, from which `stack rollback` restores them. It is stored
//! in a config of the stack until the next deploy that changes something.

use std::collections::BTreeSet;

use swarm_types::data::{DataKind, DataObject};
use swarm_types::network::NetworkSpec;
use swarm_types::service::Service;

use super::{Cluster, Plan, Step, last_revision, revision};
use crate::specs::StackService;

pub use swarm_types::meta::{RESTORED_LABEL, removal_record as name};

/// Change to the record of removed objects.
#[derive(Debug, Clone, Default)]
pub enum Record {
    /// Keep the record as it is.
    #[default]
    Unchanged,
    /// Remove the record, which is outdated.
    Removed,
    /// Replace the record.
    Written(Removed),
}

/// Objects that a deploy removes, with the specs to create them again.
#[derive(Debug, Clone, Default)]
pub struct Removed {
    /// Number of the deploy.
    pub revision: u64,
    /// Networks of the stack.
    pub networks: Vec<NetworkSpec>,
    /// Services, with references to their current secrets and configs.
    pub services: Vec<StackService>,
}

/// Returns the config with the record, if there is one.
pub fn find<'a>(stack: &str, cluster: &'a Cluster) -> Option<&'a DataObject> {
    cluster.data_named(DataKind::Config, &name(stack))
}

/// Returns the number of the deploy whose removals can be restored; none if they already are.
pub fn to_restore(record: &DataObject) -> Option<u64> {
    let labels = &record.spec.annotations.labels;
    (!labels.contains_key(RESTORED_LABEL)).then(|| revision(labels))
}

/// Records the services and networks that a plan removes. Secrets and configs of removed services are kept as long as
/// the services can be restored, because the content of a secret cannot be read and stored elsewhere. `kept` contains
/// those of services that earlier deploys removed.
pub fn keep(plan: &mut Plan, stack: &str, cluster: &Cluster, kept: &BTreeSet<(DataKind, String)>) -> Record {
    let old = find(stack, cluster);
    let own = name(stack);
    plan.steps.retain(|step| !matches!(step, Step::RemoveData(DataKind::Config, name) if *name == own));
    let removed: Vec<&Service> = plan.steps.iter().filter_map(removed_service).collect();
    let stays = |step: &Step, names: &BTreeSet<(DataKind, String)>| match step {
        Step::RemoveData(kind, name) => names.contains(&(*kind, name.clone())),
        _ => false,
    };
    if removed.is_empty() {
        if plan.steps.iter().all(|step| stays(step, kept)) {
            plan.steps.clear();
            return Record::Unchanged;
        }
        return if old.is_some() { Record::Removed } else { Record::Unchanged };
    }
    let is_removed = |network: &NetworkSpec| {
        let name = &network.annotations.name;
        plan.steps.iter().any(|step| matches!(step, Step::RemoveNetwork(gone) if gone == name))
    };
    let networks = cluster.networks.iter().map(|network| &network.spec).filter(|spec| is_removed(spec));
    let before = old.map(|old| revision(&old.spec.annotations.labels)).unwrap_or_default();
    let record = Removed {
        revision: last_revision(cluster.services_of(stack)).max(before) + 1,
        networks: networks.cloned().collect(),
        services: removed.iter().map(|service| as_new(service, cluster)).collect(),
    };
    let used: BTreeSet<_> = record.services.iter().flat_map(|service| data_of(&service.spec)).collect();
    plan.steps.retain(|step| !stays(step, &used));
    Record::Written(record)
}

fn removed_service(step: &Step) -> Option<&Service> {
    match step {
        Step::RemoveService(service) => Some(service),
        _ => None,
    }
}

/// Returns the names of the secrets and configs that a service uses.
pub fn data_of(spec: &swarm_types::service::ServiceSpec) -> impl Iterator<Item = (DataKind, String)> {
    let certificates = spec.certificates.values().map(|secret| (DataKind::Secret, secret.clone()));
    spec.task.container.data.iter().map(|data| (data.kind, data.name.clone())).chain(certificates)
}

fn as_new(service: &Service, cluster: &Cluster) -> StackService {
    let name = |id| {
        let network = cluster.networks.iter().find(|network| network.id == id);
        network.map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone())
    };
    let networks = service.spec.task.networks.iter().map(|attachment| name(attachment.network)).collect();
    StackService { spec: service.spec.clone(), networks, pull_policy: None }
}
