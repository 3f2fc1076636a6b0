//! Stacks without a record, whose last deploy was made before all managers ran 0.6.0. A config of the stack has the services
//! that this deploy has removed, as long as a rollback would undo it.

use std::collections::BTreeSet;

use swarm_types::data::{DataKind, DataObject};
use swarm_types::service::Service;
use swarm_types::stack::released;
use swarm_types::stack::writer::taken_over;

use super::prune::{Needed, spare};
use super::{Cluster, Plan, Return, Step, revision};
use crate::specs::StackService;

pub use swarm_types::stack::released::{RESTORED_LABEL, removal_record as name};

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

fn number_in_config(stack: &str, cluster: &Cluster) -> u64 {
    find(stack, cluster).map_or(0, |config| revision(&config.spec.annotations.labels))
}

pub(super) fn last_deploy(stack: &str, cluster: &Cluster) -> u64 {
    released::last_deploy(cluster.services_of(stack)).max(number_in_config(stack, cluster))
}

pub(super) fn last_good(stack: &str, cluster: &Cluster, number: u64) -> u64 {
    released::last_good(&Vec::from_iter(cluster.services_of(stack)), number, number_in_config(stack, cluster))
}

/// True if the rollback of the first deploy leaves something: Docker's client or `service create` may have made the stack.
pub(super) fn has_older_state(stack: &str, cluster: &Cluster, way: &[Return<'_>]) -> bool {
    let removed = way.iter().filter(|step| matches!(step, Return::Remove(_))).count();
    removed < cluster.services_of(stack).count() || find(stack, cluster).is_some()
}

/// True if the client has to make the removals of a plan after its pre-deploy steps. It makes none of them wait if a service takes
/// over the data of a removed one.
pub fn defers_removals(plan: &Plan, cluster: &Cluster) -> bool {
    let changes = || {
        plan.steps.iter().filter_map(|step| match step {
            Step::CreateService(new) => Some((None, &new.spec)),
            Step::UpdateService { old, new, .. } => Some((Some(&old.spec), &new.spec)),
            _ => None,
        })
    };
    let is_replaced =
        |giver: &Service| changes().any(|(old, new)| !taken_over(&giver.spec, old, new).is_empty());
    !cluster.keeps_deploys
        && changes().any(|(_, new)| new.pre_deploy.is_some())
        && plan.steps.iter().any(Step::is_removal)
        && !plan.steps.iter().filter_map(removed_service).any(is_replaced)
}

/// Returns the change of the config for a plan. `recorded` contains the secrets, configs and networks of the services in the
/// present one, which stay as long as those can be restored.
pub fn keep(plan: &mut Plan, stack: &str, cluster: &Cluster, recorded: &BTreeSet<Needed>) -> Record {
    let own = name(stack);
    plan.steps.retain(|step| !matches!(step, Step::RemoveData(DataKind::Config, name) if *name == own));
    if !plan.is_new_deploy {
        spare(plan, recorded);
        return Record::Unchanged;
    }
    let removed = plan.steps.iter().filter_map(removed_service);
    let services: Vec<StackService> = removed.map(|service| as_new(service, cluster)).collect();
    let number = plan.number;
    // The rollback of this deploy also undoes the failed one that has written the record.
    let is_needed = find(stack, cluster).and_then(to_restore) > Some(last_good(stack, cluster, number));
    if is_needed && (services.is_empty() || cluster.keeps_deploys) {
        spare(plan, recorded);
        return Record::Unchanged;
    }
    if services.is_empty() {
        return if find(stack, cluster).is_some() { Record::Removed } else { Record::Unchanged };
    }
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
