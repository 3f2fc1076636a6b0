//! Secrets and configs: creation, new versions, removal.
//!
//! Reads:   secrets, configs and the services that use them.
//! Writes:  DataObject; the services that follow a name, when it gets a newer version.
//! Never:   changes the content of an existing version.
//! Start:   [`create`], [`update`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::data::{Content, DataKind, DataObject, DataSpec};
use swarm_types::id::DataId;
use swarm_types::meta::Labels;
use swarm_types::service::Service;
use swarm_types::service::pre_deploy::Step;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::valid;

use super::Denied;
use crate::context::Context;
use crate::domain::certificate::user_of;
use crate::domain::label_domain;
use crate::service::consequence::with_consequences;
use crate::service::rotation;
use crate::stack::migration;
use crate::store::{Draft, View};

/// Creates a secret or config.
///
/// # Errors
/// Fails if the spec is invalid, or the name is taken.
pub fn create(
    draft: &mut Draft,
    kind: DataKind,
    spec: DataSpec,
    ctx: &mut Context<'_>,
) -> Result<DataId, Denied> {
    valid::data(kind, &spec)?;
    migration::check_data(draft, kind, &spec)?;
    if let Some(other) = draft.data_by_name(kind, &spec.annotations.name) {
        let name = other.spec.annotations.name.clone();
        return Err(Denied::AlreadyExists { kind: kind.as_str(), name });
    }
    let id = DataId::new(ctx.ids.next_id());
    draft.put_data(DataObject { id, kind, spec, revision: 1, ..DataObject::default() });
    Ok(id)
}

/// Result of [`update`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Updated {
    /// Id of the newest version.
    pub id: DataId,
    /// Number of the newest version.
    pub revision: u64,
    /// Names of the services that get it now.
    pub services: Vec<String>,
}

/// Changes the labels, or creates a new version with another content. Services that follow the name are updated in the
/// same transaction, each by its own update policy; the old version stays for a rollback. The newest content again reaches
/// the services that do not run with it.
///
/// # Errors
/// Fails if there is no such secret or config, or the content is invalid.
pub fn update(
    draft: &mut Draft,
    id: &DataId,
    content: Option<Content>,
    labels: Labels,
    ctx: &mut Context<'_>,
) -> Result<Updated, Denied> {
    let has_content = content.is_some();
    let (newest, mut affected) = with_consequences(draft, &[], |draft| {
        let (newest, is_new) = put_version(draft, id, content, labels, ctx)?;
        let affected = if has_content { rotation::affected(draft, &newest) } else { Vec::new() };
        if is_new {
            rotation::follow(draft, &newest);
        } else if has_content {
            rotation::repeat(draft, &newest);
        }
        Ok((newest, affected))
    })?;
    affected.retain(|id| !rotation::has_only_finished_slots(draft, id));
    let names = affected.iter().filter_map(|id| Some(draft.service(id)?.spec.annotations.name.clone()));
    Ok(Updated { id: newest.id, revision: newest.revision, services: names.collect() })
}

/// Does the same as [`update`], without the services. Returns the newest version, and true if it was created.
pub(super) fn put_version(
    draft: &mut Draft,
    id: &DataId,
    content: Option<Content>,
    labels: Labels,
    ctx: &mut Context<'_>,
) -> Result<(DataObject, bool), Denied> {
    let named = draft.data_object(id).cloned().ok_or_else(|| Denied::not_found("secret or config", id))?;
    let newest = draft.data_by_name(named.kind, &named.spec.annotations.name).cloned().unwrap_or(named);
    let mut next = DataObject::clone(&newest);
    next.spec.annotations.labels = labels;
    next.spec.content = content.unwrap_or(next.spec.content);
    valid::data(next.kind, &next.spec)?;
    migration::check_data(draft, next.kind, &next.spec)?;
    let is_new = next.spec.content != newest.spec.content;
    if is_new {
        next.id = DataId::new(ctx.ids.next_id());
        next.revision += 1;
        // Releases the name for the new version.
        draft.put_data(DataObject { is_superseded: true, ..DataObject::clone(&newest) });
    }
    draft.put_data(next.clone());
    Ok((next, is_new))
}

/// Removes a secret or config with all its versions.
///
/// # Errors
/// Fails if it does not exist, services use it, or it decides who may enter by a domain.
pub fn remove(draft: &mut Draft, id: &DataId) -> Result<(), Denied> {
    let data = draft.data_object(id).cloned().ok_or_else(|| Denied::not_found("secret or config", id))?;
    let versions: Vec<DataId> = versions(draft, &data).map(|data| data.id).collect();
    let (kind, name) = (data.kind.as_str(), &data.spec.annotations.name);
    let listed = |users: Vec<String>| {
        let noun = if users.len() == 1 { "service" } else { "services" };
        (!users.is_empty()).then(|| format!("{noun} {}", users.join(", ")))
    };
    if let Some(users) = listed(Users::of_specs(draft).of(&versions)) {
        return Err(Denied::InUse(format!(
            "{kind} {name} is in use by {users}: run `swarmctl service update --{kind}-rm {name} SERVICE` first"
        )));
    }
    if let Some(users) = listed(Users::read(draft).of(&versions)) {
        return Err(Denied::InUse(format!(
            "{kind} {name} is in use by running tasks of {users}: try again when the update has finished"
        )));
    }
    let secret = &data.spec.annotations.name;
    if let Some((name, service)) = user_of(draft, secret).filter(|_| data.kind == DataKind::Secret) {
        return Err(Denied::InUse(format!(
            "secret {secret} is the certificate of {name}: remove it from service {service} first (`service \
             update --domain-cert-rm {name} {service}`)"
        )));
    }
    for version in versions {
        draft.delete_data(&version);
    }
    label_domain::may_drop(draft, &data)
}

/// Returns all stored versions of a name, the newest first.
pub fn versions<'a>(view: &'a View, data: &DataObject) -> impl Iterator<Item = &'a Arc<DataObject>> {
    let (kind, name) = (data.kind, data.spec.annotations.name.clone());
    let same = move |other: &&Arc<DataObject>| {
        other.kind == kind && other.spec.annotations.name.eq_ignore_ascii_case(&name)
    };
    let mut all: Vec<_> = view.data().filter(same).collect();
    all.sort_by_key(|data| std::cmp::Reverse(data.revision));
    all.into_iter()
}

/// True if no service has a secret or config in its spec, but a task still runs with it.
pub(super) fn is_only_used_by_tasks(view: &View, data: &DataObject) -> bool {
    let versions: Vec<DataId> = versions(view, data).map(|data| data.id).collect();
    Users::of_specs(view).of(&versions).is_empty() && !Users::read(view).of(&versions).is_empty()
}

/// Names of the services that use each version of a secret or config.
#[derive(Debug, Default)]
pub struct Users<'a>(BTreeMap<DataId, BTreeSet<&'a str>>);

impl<'a> Users<'a> {
    /// Reads the specs of the services, and those of their running tasks, which differ during an update.
    pub fn read(view: &'a View) -> Self {
        let mut users = Users::of_specs(view);
        for service in view.services() {
            running_tasks(view, service).for_each(|task| users.add(service, &task.spec));
        }
        users
    }

    fn of_specs(view: &'a View) -> Self {
        let mut users = Users::default();
        view.services().for_each(|service| users.add(service, &service.spec.task));
        users
    }

    fn add(&mut self, service: &'a Service, task: &TaskSpec) {
        for data in &task.container.data {
            self.0.entry(data.id).or_default().insert(&service.spec.annotations.name);
        }
    }

    /// Returns the users of any of these versions.
    pub fn of(&self, versions: &[DataId]) -> Vec<String> {
        let names: BTreeSet<&str> =
            versions.iter().filter_map(|id| self.0.get(id)).flatten().copied().collect();
        names.into_iter().map(str::to_owned).collect()
    }
}

/// Returns the tasks of a service and of its pre-deploy steps that run or are to run.
fn running_tasks<'a>(view: &'a View, service: &Service) -> impl Iterator<Item = &'a Arc<Task>> {
    let owners = Step::ALL.map(|step| step.service_id(&service.id)).into_iter().chain([service.id]);
    owners.flat_map(|id| view.tasks_of_service(&id)).filter(|task| task.is_wanted() && task.is_live())
}

#[cfg(test)]
mod tests;
