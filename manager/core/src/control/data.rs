//! Secrets and configs: creation, new versions, removal.
//!
//! Reads:   secrets, configs and the services that use them.
//! Writes:  DataObject; the services that follow a name, when it gets a newer version.
//! Never:   changes the content of an existing version.
//! Start:   [`create`], [`update`].

use std::sync::Arc;

use swarm_types::data::{Content, DataKind, DataObject, DataReference, DataSpec};
use swarm_types::id::DataId;
use swarm_types::meta::Labels;
use swarm_types::service::Service;
use swarm_types::valid;

use super::Denied;
use crate::context::Context;
use crate::domain::certificate::user_of;
use crate::domain::label_domain;
use crate::service::change::replace_spec;
use crate::store::{Draft, View};

/// Creates a secret or config.
///
/// # Errors
/// Fails if the spec is invalid, the name is taken, or a manager is too old to store it.
pub fn create(
    draft: &mut Draft,
    kind: DataKind,
    spec: DataSpec,
    ctx: &mut Context<'_>,
) -> Result<DataId, Denied> {
    valid::data(kind, &spec)?;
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
/// same transaction, each by its own update policy; the old version stays for a rollback.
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
    let named = draft.data_object(id).cloned().ok_or_else(|| Denied::not_found("secret or config", id))?;
    let newest = draft.data_by_name(named.kind, &named.spec.annotations.name).cloned().unwrap_or(named);
    let mut next = DataObject::clone(&newest);
    next.spec.annotations.labels = labels;
    let Some(content) = content.filter(|content| *content != newest.spec.content) else {
        valid::data(next.kind, &next.spec)?;
        draft.put_data(next.clone());
        // A label marks the config with the settings of a removed Traefik.
        label_domain::follow(draft);
        return Ok(Updated { id: next.id, revision: next.revision, services: Vec::new() });
    };
    next.spec.content = content;
    valid::data(next.kind, &next.spec)?;
    next.id = DataId::new(ctx.ids.next_id());
    next.revision += 1;
    // Releases the name for the new version.
    draft.put_data(DataObject { is_superseded: true, ..DataObject::clone(&newest) });
    draft.put_data(next.clone());
    label_domain::follow(draft);
    Ok(Updated { id: next.id, revision: next.revision, services: follow(draft, &next) })
}

/// Gives the new version to the services that follow its name, and returns their names.
fn follow(draft: &mut Draft, next: &DataObject) -> Vec<String> {
    let name = &next.spec.annotations.name;
    let follows = |data: &DataReference| {
        data.kind == next.kind
            && !data.is_pinned
            && data.id != next.id
            && data.name.eq_ignore_ascii_case(name)
    };
    let of = |service: &&Arc<Service>| service.spec.task.container.data.iter().any(follows);
    let services: Vec<Service> = draft.services().filter(of).map(|service| Service::clone(service)).collect();
    let mut names = Vec::with_capacity(services.len());
    for mut service in services {
        let mut spec = service.spec.clone();
        let data = &mut Arc::make_mut(&mut spec.task).container.data;
        data.iter_mut().filter(|data| follows(data)).for_each(|data| data.id = next.id);
        names.push(spec.annotations.name.clone());
        // The result of this change is not that of an earlier release whose step has failed.
        service.pending.take_if(|pending| !pending.is_open() && !pending.is_first);
        replace_spec(draft, &mut service, spec, draft.now());
        draft.put_service(service);
    }
    names
}

/// Removes a secret or config with all its versions.
///
/// # Errors
/// Fails if it does not exist, services use it, or it decides who may enter by a domain.
pub fn remove(draft: &mut Draft, id: &DataId) -> Result<(), Denied> {
    let data = draft.data_object(id).cloned().ok_or_else(|| Denied::not_found("secret or config", id))?;
    let versions: Vec<DataId> = versions(draft, &data).map(|data| data.id).collect();
    let users: Vec<String> = versions.iter().flat_map(|id| services_with(draft, id)).collect();
    if !users.is_empty() {
        let (kind, name) = (data.kind.as_str(), &data.spec.annotations.name);
        let (are, them) = if users.len() == 1 { ("service", "it") } else { ("services", "them") };
        return Err(Denied::InUse(format!(
            "{kind} {name} is in use by {are} {}: remove it from {them} first (`service update --{kind}-rm \
             {name}`)",
            users.join(", ")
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
    label_domain::follow(draft);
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

/// Returns the names of the services whose tasks get this version.
pub fn services_with(view: &View, id: &DataId) -> Vec<String> {
    let uses = view.services().filter(|service| service.spec.uses_data(id));
    uses.map(|service| service.spec.annotations.name.clone()).collect()
}

#[cfg(test)]
mod tests;
