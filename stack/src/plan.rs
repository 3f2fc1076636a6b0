//! Plan of a deploy: the changes that `--dry-run` and `stack diff` show and `stack deploy` makes.
//!
//! [`plan`] compares the specs of a stack with the state of the cluster. `compare` converts a service's new spec to the
//! form in which managers store it, `equivalent` ignores differences without a meaning,
//! `fields` lists the differences of two specs with the key names of stack files,
//! `declared` has what the record keeps of the files, `prune` selects what is removed, `refusal` finds changes that cannot be made, and `rollback` undoes a deploy.

mod collector;
mod compare;
mod declared;
mod equivalent;
mod external;
pub(crate) mod fields;
mod prune;
mod refusal;
mod rollback;
mod volume;

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::cluster::adoption::Adoption;
use swarm_types::data::{DataKind, DataObject, DataSpec};
use swarm_types::meta::Labels;
use swarm_types::network::{Network, NetworkSpec};
use swarm_types::service::Service;
use swarm_types::stack::{Declarations, Stack};
use swarm_types::volume::{Volume, VolumeSpec};

use crate::specs::{NAMESPACE_LABEL, StackService, StackSpec};
pub use fields::{Difference, differences};
pub use prune::{Needed, removal};
pub use refusal::refusals;
pub use rollback::{Return, is_undone, last_deploy, return_point, way_back};
pub use swarm_types::meta::revision;
pub use volume::standby_note;

/// State of the cluster: the objects of this stack and of others.
#[derive(Debug, Clone, Default)]
pub struct Cluster {
    pub networks: Vec<Network>,
    pub volumes: Vec<Volume>,
    /// Newest version of each secret and config. Secrets have no content here.
    pub data: Vec<DataObject>,
    /// Those of the stack need their `versions` for a rollback and for removals, or if the managers have rolled them back.
    pub services: Vec<Service>,
    /// The managers' record of the stack, if they have one.
    pub record: Option<Stack>,
    /// Names of the services with a task that has failed and is not restarted.
    pub given_up: BTreeSet<String>,
    /// Names of the secrets whose content differs from that in the stack's files.
    pub changed_secrets: BTreeSet<String>,
    /// True if the user is limited to stacks, and sees only their objects.
    pub is_limited: bool,
    /// Stacks in which the managers replace Docker's socket.
    pub adoption: Adoption,
}

/// Changes of a deploy, in this order.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// Changes; empty if the cluster matches the files.
    pub steps: Vec<Step>,
    /// Differences to the files that the deploy leaves as they are, with the reason.
    pub notes: Vec<String>,
    /// Settings in the files that the user may not have, and that the deploy leaves out.
    pub warnings: Vec<String>,
    /// Names of the services that need no change.
    pub unchanged: Vec<String>,
    /// Objects that are no longer in the files, and stay because a rollback needs them.
    pub kept: Vec<Needed>,
    /// True if services get the number of a new deploy. Otherwise the steps at most finish the last one.
    pub is_new_deploy: bool,
    /// Number of the deploy.
    pub number: u64,
    /// What the record of the stack is to keep of the files.
    pub declared: Declarations,
    /// True if the record has something else.
    pub changes_record: bool,
}

impl Plan {
    /// False if the managers need not be called.
    pub fn has_effect(&self) -> bool {
        !self.steps.is_empty() || self.is_new_deploy || self.changes_record
    }
}

/// A change of the cluster.
#[derive(Debug, Clone)]
pub enum Step {
    /// Create a network.
    CreateNetwork(NetworkSpec),
    /// Create a volume.
    CreateVolume(VolumeSpec),
    /// Change how a volume is saved.
    UpdateVolume(VolumeSpec, Vec<Difference>),
    /// Create a secret or config.
    CreateData(DataKind, DataSpec),
    /// Create the next version of a secret or config, or change its labels.
    UpdateData {
        /// Secret or config.
        kind: DataKind,
        /// New spec.
        spec: DataSpec,
        /// Existing labels to remove.
        remove_labels: Vec<String>,
        /// Differences to the existing object.
        differences: Vec<Difference>,
    },
    /// Create a service.
    CreateService(Box<StackService>),
    /// Change the spec of a service.
    UpdateService {
        /// Existing service.
        old: Box<Service>,
        /// New spec.
        new: Box<StackService>,
        /// Differences between the two.
        differences: Vec<Difference>,
    },
    /// Send the spec of a service again, which resumes its paused or held update and replaces tasks that have failed permanently.
    RetryService {
        /// Existing service.
        old: Box<Service>,
        /// Its spec.
        new: Box<StackService>,
    },
    /// Remove a service that is no longer in the files.
    RemoveService(Box<Service>),
    /// Remove a secret or config that is no longer in the files.
    RemoveData(DataKind, String),
    /// Remove a network that is no longer in the files. It can be removed once no task uses it.
    RemoveNetwork(String),
}

impl Step {
    /// True for a step that removes a service, a secret or a config.
    pub fn is_removal(&self) -> bool {
        matches!(self, Step::RemoveService(_) | Step::RemoveData(..))
    }
}

impl Cluster {
    /// Returns the services of a stack.
    pub fn services_of<'a>(&'a self, stack: &'a str) -> impl Iterator<Item = &'a Service> {
        self.services.iter().filter(move |service| is_of(&service.spec.annotations.labels, stack))
    }
    pub(crate) fn data_named(&self, kind: DataKind, name: &str) -> Option<&DataObject> {
        let same =
            |data: &&DataObject| data.kind == kind && data.spec.annotations.name.eq_ignore_ascii_case(name);
        self.data.iter().find(same)
    }
    pub(crate) fn network_named(&self, name: &str) -> Option<&Network> {
        self.networks.iter().find(|network| network.spec.annotations.name == name)
    }
    pub(crate) fn volume_named(&self, name: &str) -> Option<&Volume> {
        self.volumes.iter().find(|volume| volume.spec.annotations.name == name)
    }
}

/// True if the labels contain the name of this stack.
pub fn is_of(labels: &Labels, stack: &str) -> bool {
    labels.get(NAMESPACE_LABEL).is_some_and(|name| name == stack)
}

/// Returns the changes that make the cluster match the files of a stack. `prune`: remove objects that are no longer in
/// the files.
///
/// # Errors
/// External objects of the stack do not exist, an existing network lacks a protection, or another stack has taken the name of
/// a volume. All of them are listed.
pub fn plan(stack: &StackSpec, cluster: &Cluster, prune: bool) -> Result<Plan, Vec<String>> {
    let missing = stack.external.iter().filter_map(|one| external::missing(one, &stack.name, cluster));
    let unprotected = stack.networks.iter().filter_map(|spec| unprotected_network(spec, cluster));
    let taken = stack.volumes.iter().filter_map(|spec| volume::of_shorter_stack(spec, &stack.name, cluster));
    let refusals: Vec<String> = missing.chain(unprotected).chain(taken).collect();
    if !refusals.is_empty() {
        return Err(refusals);
    }
    let mut plan = Plan { notes: external::new_volumes(&stack.external, cluster), ..Plan::default() };
    plan.declared = declared::of(stack, cluster);
    plan.changes_record = cluster.record.as_ref().is_some_and(|record| record.declared != plan.declared);
    for spec in &stack.networks {
        match cluster.network_named(&spec.annotations.name) {
            None => plan.steps.push(Step::CreateNetwork(spec.clone())),
            Some(network) => plan.notes.extend(kept_network(&network.spec, spec)),
        }
    }
    for spec in &stack.volumes {
        plan.notes.extend(volume::notes(cluster.volume_named(&spec.annotations.name), spec));
        match cluster.volume_named(&spec.annotations.name) {
            None => plan.steps.push(Step::CreateVolume(spec.clone())),
            Some(old) => {
                plan.notes.extend(kept_volume(&old.spec, spec));
                plan.steps.extend(volume::update(&old.spec, spec));
            }
        }
    }
    plan.notes.extend(volume::failover_notes(stack, cluster));
    for (kind, spec) in &stack.data {
        plan.steps.extend(data(*kind, spec, cluster));
    }
    // They come first, so that they release what only one service can have.
    let removals = if prune { prune::services(stack, cluster) } else { Vec::new() };
    plan.is_new_deploy = removals.iter().any(|step| !prune::is_waiting(step, cluster))
        || prune::takes_back_removal(stack, cluster);
    plan.steps.extend(removals);
    services(stack, cluster, &mut plan);
    plan.is_new_deploy |= rollback::accepts_failure(&stack.name, cluster, &plan.steps);
    number(&mut plan, last_deploy(&stack.name, cluster));
    if prune {
        prune::objects(stack, cluster, &mut plan);
    }
    Ok(plan)
}

/// Returns the refusal of a protection that an existing network lacks.
fn unprotected_network(new: &NetworkSpec, cluster: &Cluster) -> Option<String> {
    let name = &new.annotations.name;
    let old = &cluster.network_named(name)?.spec;
    let (protection, as_it_is) = if new.internal && !old.internal {
        ("internal", "remove `internal`")
    } else if new.encrypted && !old.encrypted && old.driver == new.driver {
        ("encrypted", "set `driver_opts: {encrypted: \"false\"}`")
    } else {
        return None;
    };
    Some(format!(
        "network {name} exists and is not {protection}, and a network cannot be changed: give it another `name` \
         so that the deploy creates a new one, or {as_it_is} to use it as it is"
    ))
}

/// Returns a note if an existing network differs from the files: networks cannot be changed while tasks use them.
fn kept_network(old: &NetworkSpec, new: &NetworkSpec) -> Option<String> {
    let differences = fields::network(old, new);
    let name = &new.annotations.name;
    (!differences.is_empty()).then(|| {
        format!(
            "network {name} is left unchanged, but differs from the files ({}): remove the stack to \
             recreate it, or give the network another `name`",
            fields::list(&differences)
        )
    })
}

fn kept_volume(old: &VolumeSpec, new: &VolumeSpec) -> Option<String> {
    let name = &new.annotations.name;
    (old.options != new.options).then(|| {
        format!(
            "volume {name} is left unchanged, but differs from the files (driver_opts): remove it, with \
             its data, to recreate it, or give the volume another `name`"
        )
    })
}

fn data(kind: DataKind, spec: &DataSpec, cluster: &Cluster) -> Option<Step> {
    let Some(old) = cluster.data_named(kind, &spec.annotations.name) else {
        return Some(Step::CreateData(kind, spec.clone()));
    };
    let mut differences = fields::labels(&old.spec.annotations.labels, &spec.annotations.labels);
    if is_changed(kind, spec, cluster) {
        let (from, to) = (format!("version {}", old.revision), format!("version {}", old.revision + 1));
        differences.push(Difference { field: "content".into(), old: from, new: to });
    }
    let is_gone = |label: &&String| !spec.annotations.labels.contains_key(*label);
    let remove_labels = old.spec.annotations.labels.keys().filter(is_gone).cloned().collect();
    (!differences.is_empty()).then(|| Step::UpdateData {
        kind,
        spec: spec.clone(),
        remove_labels,
        differences,
    })
}

/// True if the content of an existing secret or config is to change.
fn is_changed(kind: DataKind, spec: &DataSpec, cluster: &Cluster) -> bool {
    let name = &spec.annotations.name;
    match kind {
        DataKind::Secret => cluster.changed_secrets.contains(name),
        DataKind::Config => {
            cluster.data_named(kind, name).is_some_and(|old| old.spec.content != spec.content)
        }
    }
}

fn services(stack: &StackSpec, cluster: &Cluster, plan: &mut Plan) {
    let changed = |(kind, spec): &&(DataKind, DataSpec)| is_changed(*kind, spec, cluster);
    let changed: BTreeSet<(DataKind, &str)> = stack
        .data
        .iter()
        .filter(changed)
        .map(|(kind, spec)| (*kind, spec.annotations.name.as_str()))
        .collect();
    let last = last_deploy(&stack.name, cluster);
    let is_in_effect = !is_undone(&stack.name, cluster, last.saturating_sub(1));
    for service in &stack.services {
        let name = &service.spec.annotations.name;
        let mut new = service.clone();
        let old =
            cluster.services_of(&stack.name).find(|old| old.spec.annotations.name.eq_ignore_ascii_case(name));
        if cluster.is_limited {
            plan.warnings.extend(collector::limit(&mut new.spec, old.map(|old| &old.spec)));
        }
        let Some(old) = old else {
            plan.is_new_deploy = true;
            plan.steps.push(Step::CreateService(Box::new(new)));
            continue;
        };
        plan.notes.extend(compare::keep_replicas(&mut new, &old.spec));
        cluster.adoption.apply(&mut new.spec);
        compare::keep_restarts(&mut new.spec, &old.spec);
        compare::keep_versions(&mut new, &old.spec, &changed);
        equivalent::keep_form(&mut new, &old.spec, cluster);
        compare::keep_userns(&mut new.spec, &old.spec, cluster.is_limited);
        let stored = compare::as_stored(&new, old, cluster);
        let is_same = equivalent::is_same(&stored, &old.spec);
        let mut differences =
            if is_same { Vec::new() } else { differences(&old.spec, &stored, &cluster.networks) };
        let data = stored.task.container.data.iter();
        let new_versions =
            data.filter(|data| !data.is_pinned && changed.contains(&(data.kind, data.name.as_str())));
        differences.extend(new_versions.map(|data| Difference {
            field: format!("{}s.{}", data.kind.as_str(), data.name),
            old: "as it was".into(),
            new: "new content".into(),
        }));
        // The files accept the rollback of one service. That state gets a number, so that a later rollback can return to it.
        let is_accepted = is_in_effect && old.last_deploy == last && old.spec.revision() < last;
        // The update repeats a release whose step has failed, or dismisses it.
        if !differences.is_empty() || !is_same || old.pending().is_some() || is_accepted {
            plan.is_new_deploy |= !changed.is_empty() || !repeats(&new, old, &stack.name, cluster);
            plan.steps.push(Step::UpdateService {
                old: Box::new(old.clone()),
                new: Box::new(new),
                differences,
            });
        } else if old.is_paused() || may_wait_in_vain(old, cluster) || cluster.given_up.contains(name) {
            new.spec.annotations.labels.clone_from(&old.spec.annotations.labels);
            Arc::make_mut(&mut new.spec.task).container.labels.clone_from(&old.spec.task.container.labels);
            plan.steps.push(Step::RetryService { old: Box::new(old.clone()), new: Box::new(new) });
        } else {
            plan.unchanged.push(name.clone());
        }
    }
}

/// True if a release is held, and a dependency may have been rolled back or stopped since. A retry accepts it as it is now.
fn may_wait_in_vain(service: &Service, cluster: &Cluster) -> bool {
    let is_dependency = |other: &&Service| {
        service
            .spec
            .depends_on
            .iter()
            .any(|one| one.service.eq_ignore_ascii_case(&other.spec.annotations.name))
    };
    service.is_held()
        && cluster
            .services
            .iter()
            .filter(is_dependency)
            .any(|other| other.spec_version > 1 || other.previous_spec().is_some())
}

/// True if the last deploy requested the same spec, and the managers have rolled it back.
fn repeats(new: &StackService, old: &Service, stack: &str, cluster: &Cluster) -> bool {
    old.withdrawn_spec().is_some_and(|spec| {
        let attempted = Service { spec: spec.clone(), ..Service::default() };
        revision(&spec.annotations.labels) == last_deploy(stack, cluster)
            && compare::as_stored(new, &attempted, cluster) == *spec
    })
}

/// Labels the new specs with the number of their deploy. `last`: that of the last one.
fn number(plan: &mut Plan, last: u64) {
    let number = last + u64::from(plan.is_new_deploy);
    plan.number = number;
    for step in &mut plan.steps {
        match step {
            Step::CreateService(new) | Step::UpdateService { new, .. } => {
                compare::set_revision(&mut new.spec, number)
            }
            // If it works now, that is the result of this deploy.
            Step::RetryService { new, .. } if plan.is_new_deploy => {
                compare::set_revision(&mut new.spec, number)
            }
            _ => {}
        }
    }
}
