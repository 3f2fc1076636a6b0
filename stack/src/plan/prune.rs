//! Objects of a stack that are no longer in its files. Those that a rollback needs stay until a later prune.

use std::collections::BTreeSet;
use std::fmt;

use swarm_types::data::DataKind;
use swarm_types::service::{Service, ServiceSpec, UpdateState};
use swarm_types::stack::{Declarations, RemovalKind, Stack};

use super::rollback::return_point;
use super::{Cluster, Plan, Step, is_of};
use crate::specs::StackSpec;

/// An object without which a service cannot have a spec.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Needed {
    /// A secret or config, by name.
    Data(DataKind, String),
    /// A network, by name.
    Network(String),
}

impl fmt::Display for Needed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Needed::Data(kind, name) => write!(f, "{} {name}", kind.as_str()),
            Needed::Network(name) => write!(f, "network {name}"),
        }
    }
}

/// Returns the objects that a stored spec needs.
fn needs<'a>(spec: &'a ServiceSpec, cluster: &'a Cluster) -> impl Iterator<Item = Needed> {
    let data = spec.task.container.data.iter().map(|data| Needed::Data(data.kind, data.name.clone()));
    let certificates =
        spec.certificates.values().map(|secret| Needed::Data(DataKind::Secret, secret.clone()));
    let networks = cluster
        .networks
        .iter()
        .filter(|network| spec.task.networks.iter().any(|own| own.network == network.id));
    data.chain(certificates)
        .chain(networks.map(|network| Needed::Network(network.spec.annotations.name.clone())))
}

/// Takes the removals of these objects out of a plan.
fn spare(plan: &mut Plan, needed: &BTreeSet<Needed>) {
    plan.steps.retain(|step| {
        let object = match step {
            Step::RemoveData(kind, name) => Needed::Data(*kind, name.clone()),
            Step::RemoveNetwork(name) => Needed::Network(name.clone()),
            _ => return true,
        };
        plan.kept.extend(needed.get(&object).cloned());
        !needed.contains(&object)
    });
}

/// Returns the services of the stack that are no longer in the files.
pub(super) fn leftovers<'a>(stack: &'a StackSpec, cluster: &'a Cluster) -> impl Iterator<Item = &'a Service> {
    cluster.services_of(&stack.name).filter(|old| {
        let name = &old.spec.annotations.name;
        !stack.services.iter().any(|new| new.spec.annotations.name.eq_ignore_ascii_case(name))
    })
}

/// True if the last deploy is already going to remove this service, as when a cancelled job is run again.
pub(super) fn is_waiting(step: &Step, cluster: &Cluster) -> bool {
    let mut waiting = cluster.record.iter().flat_map(Stack::waiting_removals);
    matches!(step, Step::RemoveService(old) if waiting.any(|removal| removal.id == old.id.as_str()))
}

/// True if the last deploy has yet to remove an object that is in the files again. Only another deploy can prevent that.
pub(super) fn takes_back_removal(stack: &StackSpec, cluster: &Cluster) -> bool {
    cluster.record.iter().flat_map(Stack::waiting_removals).any(|removal| {
        let is_it = |name: &str| name.eq_ignore_ascii_case(&removal.name);
        match removal.kind {
            RemovalKind::Service => stack.services.iter().any(|one| is_it(&one.spec.annotations.name)),
            RemovalKind::Data(kind) => {
                stack.data.iter().any(|(own, one)| *own == kind && is_it(&one.annotations.name))
            }
            RemovalKind::Network => stack.networks.iter().any(|one| is_it(&one.annotations.name)),
        }
    })
}

/// Returns the steps that remove a stack, except for its volumes and what its last deploy declared external.
pub fn removal(stack: &str, cluster: &Cluster) -> Vec<Step> {
    let nothing = StackSpec { name: stack.to_owned(), ..StackSpec::default() };
    let declared = cluster.record.as_ref().map(|record| record.declared.clone()).unwrap_or_default();
    [services(&nothing, cluster), other_leftovers(&nothing, &declared, cluster)].concat()
}

/// Returns the removals of services.
pub(super) fn services(stack: &StackSpec, cluster: &Cluster) -> Vec<Step> {
    leftovers(stack, cluster).map(|old| Step::RemoveService(Box::new(old.clone()))).collect()
}

/// Returns the removals of secrets, configs and networks. External objects stay even if they have the stack's label, which a
/// user who is limited to it must give them.
fn other_leftovers(stack: &StackSpec, declared: &Declarations, cluster: &Cluster) -> Vec<Step> {
    let mut steps = Vec::new();
    for old in cluster.data.iter().filter(|old| is_of(&old.spec.annotations.labels, &stack.name)) {
        let name = &old.spec.annotations.name;
        let is_external = declared
            .external_data
            .iter()
            .any(|(kind, own)| *kind == old.kind && own.eq_ignore_ascii_case(name));
        if !is_external
            && !stack.data.iter().any(|(kind, new)| *kind == old.kind && new.annotations.name == *name)
        {
            steps.push(Step::RemoveData(old.kind, name.clone()));
        }
    }
    for old in cluster.networks.iter().filter(|old| is_of(&old.spec.annotations.labels, &stack.name)) {
        let name = &old.spec.annotations.name;
        let is_external =
            [name.as_str(), old.id.as_str()].iter().any(|own| declared.external_networks.contains(*own));
        if !is_external && !stack.networks.iter().any(|new| new.annotations.name == *name) {
            steps.push(Step::RemoveNetwork(name.clone()));
        }
    }
    steps
}

/// Adds those removals to a plan that has the steps of the services.
pub(super) fn objects(stack: &StackSpec, cluster: &Cluster, plan: &mut Plan) {
    plan.steps.extend(other_leftovers(stack, &plan.declared, cluster));
    let specs = cluster.services_of(&stack.name).flat_map(|service| rollback_specs(service, plan));
    let good = return_point(&stack.name, cluster, plan.number);
    let undone = cluster.services_of(&stack.name).filter(|service| service.spec.revision() > good);
    let versions = undone.filter_map(|service| Some(&service.version_at(good)?.spec));
    let mut needed: BTreeSet<Needed> =
        specs.flatten().chain(versions).flat_map(|spec| needs(spec, cluster)).collect();
    for removed in cluster.record.iter().flat_map(Stack::removed_services).filter(|one| one.deploy > good) {
        needed.extend(
            needs(&removed.spec, cluster).chain(removed.networks.iter().cloned().map(Needed::Network)),
        );
    }
    spare(plan, &needed);
}

/// Returns the specs to which a service may return after a plan.
fn rollback_specs<'a>(service: &'a Service, plan: &Plan) -> [Option<&'a ServiceSpec>; 2] {
    let is_it = |other: &Service| other.spec.annotations.name == service.spec.annotations.name;
    // Managers keep the previous spec as long as the present one has not worked.
    let is_on_trial =
        service.is_unproven() || service.is_paused() || service.update_state() == Some(UpdateState::Updating);
    let of_step = plan.steps.iter().find_map(|step| match step {
        Step::RemoveService(old) if is_it(old) => Some([Some(&service.spec), None]),
        Step::UpdateService { old, .. } if is_it(old) => {
            Some([Some(&service.spec), service.rollback_spec().filter(|_| is_on_trial)])
        }
        _ => None,
    });
    of_step.unwrap_or([None, service.rollback_spec()])
}
