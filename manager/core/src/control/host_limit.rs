//! Host limit: keeps an operator of the whole cluster from reaching its hosts, and so from becoming an admin.
//!
//! Such a user gets the confinement of [stack-limited users](super::stack_limit) towards the hosts, and none between stacks. What
//! an admin has given host access is [protected](Protected) from them.
//!
//! Reads:   the changes of a command, and the objects that they refer to.
//! Writes:  the user namespace in templates.
//! Never:   looks at the command: the result counts.
//! Start:   [`check`].

pub mod grant;
mod protected;
mod setting;

use swarm_types::data::DataKind;
use swarm_types::id::{DataId, ServiceId, StackId, VolumeId};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::RemovalKind;

use super::stack_limit::{self, Confinement, allow_list, refuse};
use crate::domain::certificate;
use crate::store::{Draft, Key};

pub use allow_list::log_option;
pub use protected::{Object, Protected};
pub use setting::{forbidden, is_host_path, joined};

/// Requires user namespaces for the services that such a user has written in a draft, and checks all of its changes.
///
/// # Errors
/// The reason for the user, if one of them reaches a host.
pub fn check(draft: &mut Draft) -> Result<(), String> {
    if draft.is_empty() {
        return Ok(());
    }
    stack_limit::confine(draft, Confinement::Hosts);
    let protected = Protected::of(draft.base());
    draft.changes().iter().try_for_each(|change| match change.key() {
        Key::Service(id) => service(draft, &protected, &id),
        Key::Stack(id) => waiting_removals(draft, &protected, &id),
        Key::Data(id) => data(draft, &protected, &id),
        Key::Volume(id) => volume(draft, &protected, &id),
        Key::Network(id) => match (draft.base().network(&id), draft.network(&id)) {
            (None, Some(new)) => {
                refuse("network", &new.spec.annotations, allow_list::network_of_host(&new.spec))
            }
            (Some(_), _) | (None, None) => Ok(()),
        },
        // The commands of operators change these only in consequence of the others.
        Key::Cluster | Key::Node(_) | Key::Task(_) => Ok(()),
    })
}

fn unchanged(protected: &Protected, object: Object<'_>) -> Result<(), String> {
    protected.refusal(object).map_or(Ok(()), |what| Err(format!("the command would change {what}")))
}

fn service(draft: &Draft, protected: &Protected, id: &ServiceId) -> Result<(), String> {
    let (old, new) = (draft.base().service(id), draft.service(id));
    if old.zip(new).is_some_and(|(old, new)| only_follows_labels(old, new)) {
        return Ok(());
    }
    unchanged(protected, Object::Service(*id))?;
    let Some(new) = new else { return Ok(()) };
    let stored = || old.into_iter().flat_map(|old| [&old.spec, old.newest_spec()]);
    for spec in [&new.spec, new.newest_spec()] {
        if !stored().any(|old| stack_limit::is_scaled_or_restarted(old, spec)) {
            let setting = spec_setting(draft, protected, old.map(|old| &old.spec), spec);
            refuse("service", &spec.annotations, setting)?;
        }
    }
    Ok(())
}

/// True if a service stays as it is, except for the domains that managers derive from the labels of all services.
fn only_follows_labels(old: &Service, new: &Service) -> bool {
    let own = |spec: &ServiceSpec| {
        let domains = spec.domains.iter().filter(|domain| !domain.is_from_label).cloned().collect();
        ServiceSpec { domains, ..spec.clone() }
    };
    let run = |service: &Service| service.pending().map(|pending| (own(&pending.spec), pending.is_open()));
    own(&old.spec) == own(&new.spec) && run(old) == run(new) && old.runs == new.runs
}

fn spec_setting(
    draft: &Draft,
    protected: &Protected,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let log = old.map(|old| &old.task.container.log);
    let mut certificates = new.certificates.values();
    forbidden(draft, protected, &new.annotations.name, &new.task)
        .or_else(|| allow_list::log_option(log, &new.task.container.log))
        .or_else(|| certificates.find_map(|secret| protected.refusal(Object::Data(DataKind::Secret, secret))))
}

/// Checks the removals that a deploy makes later, without a user.
fn waiting_removals(draft: &Draft, protected: &Protected, id: &StackId) -> Result<(), String> {
    let removals = draft.stack(id).into_iter().flat_map(|stack| stack.waiting_removals());
    let mut services = removals.filter(|removal| removal.kind == RemovalKind::Service);
    services.try_for_each(|removal| unchanged(protected, Object::Service(removal.id.as_str().into())))
}

fn data(draft: &Draft, protected: &Protected, id: &DataId) -> Result<(), String> {
    let (base, new) = (draft.base(), draft.data_object(id));
    let Some(object) = new.or(base.data_object(id)) else { return Ok(()) };
    let name = &object.spec.annotations.name;
    unchanged(protected, Object::Data(object.kind, name))?;
    let Some(new) = new else { return Ok(()) };
    // Without its label, the secret could be mounted.
    let was_of_cluster =
        base.data_object(id).is_some_and(|old| setting::is_of_cluster(&old.spec.annotations.labels));
    let labels = &new.spec.annotations.labels;
    match labels.contains_key(certificate::LABEL) || was_of_cluster && !setting::is_of_cluster(labels) {
        true => Err(format!(
            "the command would change the {} {name}, which belongs to the cluster",
            new.kind.as_str()
        )),
        false => Ok(()),
    }
}

fn volume(draft: &Draft, protected: &Protected, id: &VolumeId) -> Result<(), String> {
    let (old, new) = (draft.base().volume(id).map(|old| &old.spec), draft.volume(id).map(|new| &new.spec));
    // A deploy records its snapshots in the volumes of its stack.
    let Some(spec) = new.or(old).filter(|_| old != new) else { return Ok(()) };
    unchanged(protected, Object::Volume(&spec.annotations.name))?;
    let has_new_options = old.is_none() && !spec.options.is_empty();
    refuse("volume", &spec.annotations, has_new_options.then(|| "options".to_owned()))
}

#[cfg(test)]
mod tests;
