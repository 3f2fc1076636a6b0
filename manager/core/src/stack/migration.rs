//! Migration: writes the record of each stack whose last deploy was made before all managers ran 0.6.0.
//!
//! Reads:   the services and volumes of such a stack; its config `STACK.removed`, with the removals of that deploy.
//! Writes:  the Stack; the networks of removed services; deletes that config.
//! Never:   writes a service or a task, or anything that 0.6.0 cannot read; overrides a record.
//! Start:   [`stacks`], [`migrate`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::cluster::version::Version;
use swarm_types::data::{DataKind, DataObject, DataSpec};
use swarm_types::image::name::without_digest;
use swarm_types::meta::{STACK_LABEL, revision};
use swarm_types::network::NetworkSpec;
use swarm_types::service::{Service, UpdateState};
use swarm_types::stack::{Deploy, DeployState, DeployedService, Removal, RemovalKind, RemovedService, Stack};
use swarm_types::time::Timestamp;

use super::unrecorded::{self, Pruned};
use super::{is_in, record_of};
use crate::context::Context;
use crate::control::{Denied, data, network};
use crate::service::versions;
use crate::store::{Draft, View};

/// First cluster version at which no leader can have left such a stack.
const MIGRATED: Version = Version(8);
/// End of the name of the config.
const CONFIG_SUFFIX: &str = ".removed";
/// Label of the config after a rollback has restored its objects.
const RESTORED_LABEL: &str = "swarmd.stack.restored";

/// Content of the config.
#[derive(Debug, Clone, Default)]
pub struct Removed {
    /// Services, whose `deploy` is ignored.
    pub services: Vec<RemovedService>,
    /// Networks that were removed with them.
    pub networks: Vec<NetworkSpec>,
}

fn is_due(view: &View) -> bool {
    view.cluster().is_some_and(|cluster| cluster.version < MIGRATED)
}

/// Returns the stack whose removals a config has.
fn stack_of(kind: DataKind, spec: &DataSpec) -> Option<&str> {
    let stack = spec.annotations.name.strip_suffix(CONFIG_SUFFIX)?;
    (kind == DataKind::Config && is_in(&spec.annotations.labels, stack)).then_some(stack)
}

fn config<'a>(view: &'a View, stack: &str) -> Option<&'a Arc<DataObject>> {
    let named = view.data_by_name(DataKind::Config, &format!("{stack}{CONFIG_SUFFIX}"));
    named.filter(|config| stack_of(config.kind, &config.spec) == Some(stack))
}

/// Denies a config that a later leader would migrate. Its author would choose what an admin's rollback creates.
pub(crate) fn check_data(view: &View, kind: DataKind, spec: &DataSpec) -> Result<(), Denied> {
    match stack_of(kind, spec).filter(|_| is_due(view)) {
        Some(stack) => Err(Denied::Precondition(format!(
            "config {stack}{CONFIG_SUFFIX} is reserved for the removals of stack {stack}: upgrade swarmctl to {}",
            Version::CURRENT
        ))),
        None => Ok(()),
    }
}

/// Returns the names of the stacks to migrate.
pub fn stacks(view: &View) -> Vec<String> {
    if !is_due(view) {
        return Vec::new();
    }
    let numbered =
        view.services().filter(|one| swarm_types::stack::unrecorded::last_deploy([&***one].into_iter()) > 0);
    let of_services = numbered.filter_map(|one| Some(one.spec.annotations.labels.get(STACK_LABEL)?.as_str()));
    let of_configs = view.data().filter_map(|one| stack_of(one.kind, &one.spec));
    let all = BTreeSet::from_iter(of_services.chain(of_configs));
    all.into_iter().filter(|name| record_of(view, name).is_none()).map(str::to_owned).collect()
}

/// Writes the record of a stack, unless it has one. `decode` reads the content of its config.
pub fn migrate(draft: &mut Draft, name: &str, decode: impl Fn(&[u8]) -> Removed, ctx: &mut Context<'_>) {
    if record_of(draft, name).is_some() {
        return;
    }
    let config = config(draft, name).cloned();
    let deploy = config.as_ref().map_or(0, |config| revision(&config.spec.annotations.labels));
    let unrestored =
        config.as_ref().filter(|config| !config.spec.annotations.labels.contains_key(RESTORED_LABEL));
    let Removed { services, networks } = unrestored.map_or_default(|config| decode(&config.spec.content.0));
    let own = services.into_iter().filter(|one| is_in(&one.spec.annotations.labels, name));
    let pruned = Pruned { deploy, services: own.map(|one| RemovedService { deploy, ..one }).collect() };
    let number = unrecorded::last_deploy(draft, name).max(deploy);
    let mut stack = unrecorded::adopt(draft, name, number, &pruned);
    stack.deploys.push(last_deploy(draft, &stack, number));
    for spec in networks.into_iter().filter(|spec| is_needed(&stack, spec)) {
        // A network of that name may exist. If its subnet is taken instead, the rollback names what it lacks, as it did before.
        let _not_created = network::create(draft, spec, ctx);
    }
    if let Some(config) = config {
        // A user may have given it to a service. It does no harm then, and `stack rm` removes it.
        let _in_use = data::remove(draft, &config.id);
    }
    draft.put_stack(stack);
}

/// True for a network of a removed service. A record has only its name, because a prune now keeps such a network.
fn is_needed(stack: &Stack, spec: &NetworkSpec) -> bool {
    let mut names = stack.removed_services().iter().flat_map(|one| &one.networks);
    is_in(&spec.annotations.labels, &stack.name) && names.any(|name| *name == spec.annotations.name)
}

/// Returns the last deploy of a stack. One that has not clearly worked is running, so that the leader's loop judges it.
fn last_deploy(view: &View, stack: &Stack, number: u64) -> Deploy {
    let services = unrecorded::judged_services(view, &stack.name);
    let is_requested = |service: &Service| versions::requested(service).revision() == number;
    let is_withdrawn =
        |service: &Service| service.withdrawn_spec().is_some_and(|spec| spec.revision() == number);
    let changed = Vec::from_iter(services.iter().filter(|one| is_requested(one) || is_withdrawn(one)));
    let removed = stack.removed_services().iter().filter(|one| one.deploy == number);
    let removals = Vec::from_iter(removed.map(|one| {
        let name = one.spec.annotations.name.clone();
        Removal { kind: RemovalKind::Service, id: String::new(), name, is_done: true }
    }));
    let state = match changed.iter().all(|one| is_requested(one) && has_worked(one)) {
        true if changed.is_empty() && removals.is_empty() => DeployState::Undone,
        true => DeployState::Succeeded,
        false => DeployState::Running,
    };
    let member = |service: &Service| {
        let is_changed = is_requested(service) || is_withdrawn(service);
        DeployedService {
            id: service.id,
            name: service.spec.annotations.name.clone(),
            version: service.versions.last().map_or(0, |version| version.number),
            image: without_digest(&versions::requested(service).task.container.image).to_owned(),
            is_changed,
            has_succeeded: !is_changed || is_requested(service) && has_worked(service),
        }
    };
    let mut members = Vec::from_iter(services.iter().map(member));
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let versions = services.iter().flat_map(|service| &service.versions);
    let first =
        versions.filter(|one| one.spec.revision() == number && !one.at.is_zero()).min_by_key(|one| one.at);
    let started_at = first.map_or(Timestamp::ZERO, |version| version.at);
    let point = stack.return_point.as_ref().filter(|point| point.snapshots_before == number);
    Deploy {
        number,
        author: first.map_or_default(|version| version.author.clone()),
        started_at,
        attempted_at: started_at,
        attempted_after: changed.iter().map(|one| one.spec_at.saturating_sub(1)).min().unwrap_or_default(),
        state,
        services: members,
        removals,
        snapshots: point.map_or_default(|point| point.snapshots.clone()),
        ..Deploy::default()
    }
}

fn has_worked(service: &Service) -> bool {
    let is_updating = service.update_state() == Some(UpdateState::Updating);
    let is_proven = service.versions.last().is_some_and(|version| !version.is_unproven);
    is_proven && !is_updating && !service.is_paused()
}
