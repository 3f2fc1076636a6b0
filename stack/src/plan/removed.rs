//! Record of the services that a deploy removes, from which `stack rollback` restores them. It is stored in a config of
//! the stack as long as a rollback would undo that deploy.

use std::collections::BTreeSet;

use swarm_types::data::{DataKind, DataObject};
use swarm_types::service::Service;

use super::prune::{Needed, needs, spare};
use super::{Cluster, Plan, Step, last_deploy, last_good, revision};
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

/// Services that a deploy removes, with the specs to create them again.
#[derive(Debug, Clone, Default)]
pub struct Removed {
    /// Number of the deploy.
    pub revision: u64,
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

/// Records the services that a plan removes. Their secrets, configs and networks stay as long as they can be restored.
/// `recorded` contains those of the services in the present record.
pub fn keep(plan: &mut Plan, stack: &str, cluster: &Cluster, recorded: &BTreeSet<Needed>) -> Record {
    let own = name(stack);
    plan.steps.retain(|step| !matches!(step, Step::RemoveData(DataKind::Config, name) if *name == own));
    if !plan.is_new_deploy {
        spare(plan, recorded);
        return Record::Unchanged;
    }
    let removed = plan.steps.iter().filter_map(removed_service);
    let services: Vec<StackService> = removed.map(|service| as_new(service, cluster)).collect();
    let number = last_deploy(stack, cluster) + 1;
    // The rollback of this deploy also undoes the failed one that has written the record.
    if services.is_empty()
        && find(stack, cluster).and_then(to_restore) > Some(last_good(stack, cluster, number))
    {
        spare(plan, recorded);
        return Record::Unchanged;
    }
    if services.is_empty() {
        return if find(stack, cluster).is_some() { Record::Removed } else { Record::Unchanged };
    }
    spare(plan, &services.iter().flat_map(|service| needs(&service.spec, cluster)).collect());
    Record::Written(Removed { revision: number, services })
}

fn removed_service(step: &Step) -> Option<&Service> {
    match step {
        Step::RemoveService(service) => Some(service),
        _ => None,
    }
}

fn as_new(service: &Service, cluster: &Cluster) -> StackService {
    let name = |id| {
        let network = cluster.networks.iter().find(|network| network.id == id);
        network.map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone())
    };
    let networks = service.spec.task.networks.iter().map(|attachment| name(attachment.network)).collect();
    StackService { spec: service.spec.clone(), networks, ..StackService::default() }
}
