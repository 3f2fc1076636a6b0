//! Changes that a deploy does not make, and for which the remedy is in its files, which the managers do not see.

use swarm_types::service::ServiceSpec;

use super::{Cluster, Plan, Step, declared, prune};
use crate::specs::StackSpec;

/// Returns the reasons why a plan cannot be applied, each with its remedy.
pub fn refusals(stack: &StackSpec, cluster: &Cluster, plan: &Plan) -> Vec<String> {
    let mut all = declared::missing_variables(stack, cluster);
    all.extend(plan.steps.iter().filter_map(other_mode));
    if plan.steps.iter().any(|step| matches!(step, Step::RemoveService(_))) {
        return all;
    }
    for old in prune::leftovers(stack, cluster) {
        let name = &old.spec.annotations.name;
        let remedy = "is no longer in the files: add --prune to remove it";
        all.extend(stack.services.iter().filter_map(|new| {
            let (what, taker) = (contested(&old.spec, &new.spec)?, &new.spec.annotations.name);
            Some(format!("service {taker} needs {what}, which is already in use by service {name}. That service {remedy}"))
        }));
    }
    all
}

fn other_mode(step: &Step) -> Option<String> {
    let Step::UpdateService { old, new, .. } = step else { return None };
    let (from, to) = (old.spec.mode.as_str(), new.spec.mode.as_str());
    (from != to).then(|| {
        format!(
            "service mode change is not allowed: {} is {from} and cannot become {to}; rename it in the files, and deploy \
             with --prune",
            old.spec.annotations.name
        )
    })
}

/// Returns a port or domain of `old` that `new` needs.
fn contested(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    let port = old.endpoint.ports.iter().find(|port| new.endpoint.ports.iter().any(|own| own.excludes(port)));
    let domain = old.domains.iter().find(|domain| new.domains.iter().any(|own| own.clashes(domain)));
    let domain = domain.map(|domain| format!("domain {}{}", domain.name, domain.path));
    port.map(|port| format!("port {}", port.published)).or(domain)
}
