//! Finds the settings that an export has lost, by planning its deploy.

use std::sync::Arc;

use swarm_types::service::Service;

use crate::load::{Choice, Isolated, load};
use crate::plan::{Cluster, Difference, Step, fields, plan};
use crate::specs::{NAMESPACE_LABEL, REVISION_LABEL, specs};

/// Stack in which services that have none are tried.
const TRIAL: &str = "s";

/// Returns a warning for each change that a deploy of the text would make.
pub(super) fn of_stack(text: &str, stack: &str, cluster: &Cluster) -> Vec<String> {
    steps(text, stack, cluster).map_or_else(|errors| errors, |all| all.iter().filter_map(warning).collect())
}

/// Does the same as [`of_stack`] for services that are in no stack.
pub(super) fn of_services(text: &str, services: &[&Service], cluster: &Cluster) -> Vec<String> {
    let names = Vec::from_iter(services.iter().map(|service| service.spec.annotations.name.as_str()));
    let member = |service: &&Service| {
        let mut spec = service.spec.clone();
        spec.annotations.name = format!("{TRIAL}_{}", spec.annotations.name);
        spec.annotations.labels.insert(NAMESPACE_LABEL.into(), TRIAL.into());
        spec.annotations.labels.remove(REVISION_LABEL);
        for one in spec.depends_on.iter_mut().filter(|one| names.contains(&one.service.as_str())) {
            one.service = format!("{TRIAL}_{}", one.service);
        }
        Service { spec, ..Service::default() }
    };
    let cluster = Cluster { services: services.iter().map(member).collect(), ..cluster.clone() };
    let lost = |step: &Step| {
        let Step::UpdateService { old, differences, .. } = step else { return None };
        // The stack adds its default network, and aliases for the former names.
        let is_lost = |one: &&Difference| !one.field.starts_with("network") && !is_bookkeeping(one);
        let differences = Vec::from_iter(differences.iter().filter(is_lost).cloned());
        let name = &old.spec.annotations.name[TRIAL.len() + 1..];
        (!differences.is_empty()).then(|| of_fields(&format!("service {name}"), &differences))
    };
    let mut warnings = steps(text, TRIAL, &cluster)
        .map_or_else(|errors| errors, |all| all.iter().filter_map(lost).collect());
    warnings.push(format!(
        "a deploy of this file creates new services, whose names begin with that of the stack. Remove the old ones first, so that \
         no volume or port is used twice: swarmctl service rm {}",
        names.join(" ")
    ));
    warnings
}

/// Returns the steps of a deploy with `--prune`, or the reasons why there is none.
fn steps(text: &str, stack: &str, cluster: &Cluster) -> Result<Vec<Step>, Vec<String>> {
    let source = Isolated(text.as_bytes().to_vec());
    let choice = Choice { name: Some(stack.into()), files: vec!["-".into()], ..Choice::default() };
    let loaded = load(&choice, &source);
    let specs = specs(&loaded, stack, &source);
    let errors = loaded.errors.iter().chain(&specs.errors);
    let errors = errors
        .map(|error| format!("line {} must be corrected before a deploy: {}", error.at.line, error.text));
    let mut spec = specs.stack.clone().ok_or_else(|| Vec::from_iter(errors))?;
    // What the command does for an image that the service already has.
    for new in &mut spec.services {
        let name = &new.spec.annotations.name;
        let Some(old) = cluster.services_of(stack).find(|old| old.spec.annotations.name == *name) else {
            continue;
        };
        let task = Arc::make_mut(&mut new.spec.task);
        task.container.image.clone_from(&old.spec.task.container.image);
        if task.placement.platforms.is_empty() {
            task.placement.platforms.clone_from(&old.spec.task.placement.platforms);
        }
    }
    Ok(plan(&spec, cluster, true)?.steps)
}

fn warning(step: &Step) -> Option<String> {
    match step {
        Step::UpdateService { old, .. } if old.pending().is_some() => Some(format!(
            "service {} has a release whose pre-deploy step has not succeeded: the file has the running one, and its deploy \
             cancels the other",
            old.spec.annotations.name
        )),
        Step::UpdateService { old, differences, .. } => {
            let name = &old.spec.annotations.name;
            let differences = Vec::from_iter(differences.iter().filter(|one| !is_bookkeeping(one)).cloned());
            Some(match (differences.is_empty(), old.spec.revision() < old.last_deploy) {
                (false, _) => of_fields(&format!("service {name}"), &differences),
                (true, true) => format!(
                    "service {name} was rolled back without its stack: a deploy replaces no task, but records this state as the \
                     one to which `stack rollback` returns"
                ),
                (true, false) => format!(
                    "a stack file cannot express all settings of service {name}, so a deploy updates it"
                ),
            })
        }
        Step::UpdateVolume(spec, differences) => {
            Some(of_fields(&format!("volume {}", spec.annotations.name), differences))
        }
        Step::UpdateData { kind, spec, differences, .. } => {
            Some(of_fields(&format!("{} {}", kind.as_str(), spec.annotations.name), differences))
        }
        Step::CreateService(new) => Some(format!(
            "the names of a stack's services begin with that of the stack: a deploy creates {} as a new service, and --prune \
             removes the old one",
            new.spec.annotations.name
        )),
        // The file declares only what exists, and all that the stack has. Any deploy retries a service that has failed.
        Step::CreateNetwork(_)
        | Step::CreateVolume(_)
        | Step::CreateData(..)
        | Step::RetryService { .. }
        | Step::RemoveService(_)
        | Step::RemoveData(..)
        | Step::RemoveNetwork(_) => None,
    }
}

/// True for the labels with which a deploy records the file.
fn is_bookkeeping(difference: &Difference) -> bool {
    let label = difference.field.strip_prefix("deploy.labels.");
    label.is_some_and(|label| [crate::IMAGE_LABEL, crate::REPLICAS_LABEL].contains(&label))
}

fn of_fields(object: &str, differences: &[Difference]) -> String {
    format!(
        "a stack file cannot express all settings of {object}, so a deploy changes {}",
        fields::list(differences)
    )
}
