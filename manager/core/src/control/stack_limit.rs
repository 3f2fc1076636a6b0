//! Stack limit: the objects and settings that a user who is limited to stacks may use.
//!
//! Reads:   the changes of a command, and the objects that they refer to.
//! Writes:  nothing, except in [`mark`].
//! Never:   looks at the command: the result counts, also that of a rollback or of a new version of a secret.
//! Start:   [`mark`], [`check`], [`check_rollback`].

pub(super) mod allow_list;
mod confinement;
mod domain_rule;
pub mod name_rule;

use std::sync::Arc;

use swarm_types::data::{DataKind, DataObject};
use swarm_types::domain::Domain;
use swarm_types::id::StackId;
use swarm_types::image::name::{ImageName, is_same};
use swarm_types::job::cronjob_label;
use swarm_types::meta::{Annotations, STACK_LABEL};
use swarm_types::network::Network;
use swarm_types::rights::{Right, Rights, UserRole};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::stack::RemovalKind;
use swarm_types::volume::Volume;

use super::{Denied, resolve, user_namespace};
use crate::domain::label_domain;
use crate::store::{Change, Draft, Key, View};

pub use allow_list::forbidden;
pub use confinement::mark;
pub(super) use confinement::{Confinement, confine};

/// Kind of an object that can belong to a stack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Service,
    Task,
    Network,
    Data(DataKind),
    Volume,
}

impl Kind {
    /// Returns the name of the kind, as in errors and events.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Service => "service",
            Kind::Task => "task",
            Kind::Network => "network",
            Kind::Data(kind) => kind.as_str(),
            Kind::Volume => "volume",
        }
    }
}

/// True if the user may see the object with this name or id. All users see the ingress network.
///
/// # Errors
/// Fails if there is no such object, or more than one.
pub fn is_visible(view: &View, rights: &Rights, kind: Kind, reference: &str) -> Result<bool, Denied> {
    Ok(match kind {
        Kind::Service => rights.owns(&resolve::service(view, reference)?.spec.annotations.labels),
        Kind::Task => rights.owns(&resolve::task(view, reference)?.service_annotations.labels),
        Kind::Network => {
            let spec = &resolve::network(view, reference)?.spec;
            spec.ingress || rights.owns(&spec.annotations.labels)
        }
        Kind::Data(kind) => rights.owns(&resolve::data(view, kind, reference)?.spec.annotations.labels),
        Kind::Volume => owns_volume(view, rights, resolve::volume(view, reference)?),
    })
}

/// Returns the reason why the user may not pull an image: the tag would move for a service of another stack.
pub fn pull_refusal(view: &View, rights: &Rights, image: &str) -> Option<String> {
    let is_tag = |image: &str| ImageName::split(image).digest.is_none();
    let others = view.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
    let mut images =
        others.flat_map(|other| [&other.spec, other.newest_spec()]).map(|spec| &spec.task.container.image);
    let is_used = is_tag(image) && images.any(|theirs| is_tag(theirs) && is_same(theirs, image));
    is_used.then(|| {
        format!("{image} may not be pulled, because another stack runs that tag: pull it by its digest")
    })
}

/// Checks all changes in a draft, after [`mark`].
///
/// # Errors
/// The reason for the user, if one of them is outside of the stacks.
pub fn check(draft: &Draft, rights: &Rights) -> Result<(), String> {
    draft.changes().iter().try_for_each(|change| changed(draft, rights, change.key()))?;
    draft.changes().iter().try_for_each(|change| copied_credentials(draft, rights, change))?;
    domain_rule::certificates(draft, rights)?;
    domain_rule::sites(draft, rights)
}

/// Checks each spec that the command has written, not only the last: labels are first read before [`mark`] has confined the
/// service, and a pending release keeps that result.
fn copied_credentials(draft: &Draft, rights: &Rights, change: &Change) -> Result<(), String> {
    fn domains(service: &Service) -> impl Iterator<Item = &Domain> {
        let pending = service.pending().into_iter().flat_map(|pending| &pending.spec.domains);
        service.spec.domains.iter().chain(pending)
    }
    let Change::PutService(new, _) = change else { return Ok(()) };
    if !rights.owns(&new.spec.annotations.labels) {
        return Ok(());
    }
    let old = draft.base().service(&new.id);
    let mut added =
        domains(new).filter(|domain| old.is_none_or(|old| domains(old).all(|had| had != *domain)));
    refuse("service", &new.spec.annotations, added.find_map(|one| domain_rule::secret(draft, rights, one)))
}

/// Checks that an automatic rollback to the admitted spec `previous` takes nothing from another stack. It runs
/// without a user, but a user who is limited to the stack can cause it at any time.
///
/// # Errors
/// Fails if it would, and the stack has such a user.
pub fn check_rollback(draft: &Draft, service: &Service, previous: &ServiceSpec) -> Result<(), Denied> {
    let labels = &service.spec.annotations.labels;
    let certificates = draft.cluster().into_iter().flat_map(|cluster| cluster.admin_certificates.values());
    let mut users = certificates.filter_map(|certificate| certificate.rights.parse::<Rights>().ok());
    let has_user = service.is_stack_scoped || users.any(|user| user.has(Right::Operate) && user.owns(labels));
    let stack = labels.get(STACK_LABEL).filter(|_| has_user);
    let rights = stack.and_then(|stack| Rights::new(UserRole::Operator, false, [stack.clone()].into()).ok());
    let Some(rights) = rights else { return Ok(()) };
    let mut after = Draft::new(View::clone(draft), draft.now());
    after.put_service(Service { spec: previous.clone(), ..service.clone() });
    label_domain::follow(&mut after);
    let old = Some(&service.spec);
    // Admission has read its labels again, perhaps with other middlewares.
    let stored = || old.into_iter().chain(service.previous_spec());
    let mut added =
        previous.domains.iter().filter(|domain| stored().all(|spec| !spec.domains.contains(domain)));
    // Admission finds a secret or config that was removed by its name, so this is not the template that was authorized.
    let has_other_data =
        service.previous_spec().is_some_and(|spec| spec.task.container.data != previous.task.container.data);
    let taken = domain_rule::name(&after, &rights, old, previous)
        .or_else(|| domain_rule::port(&after, &rights, old, &previous.endpoint.ports))
        .or_else(|| added.find_map(|domain| allow_list::domain(&after, &rights, domain)))
        .or_else(|| {
            forbidden(&after, &rights, &previous.annotations.name, &previous.task).filter(|_| has_other_data)
        });
    let others = draft.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
    let mut followed =
        others.filter(|other| after.service(&other.id).is_some_and(|now| now.spec != other.spec));
    refuse("service", &previous.annotations, taken)
        .and_then(|()| domain_rule::certificates(&after, &rights))
        .and_then(|()| domain_rule::sites(&after, &rights))
        .and_then(|()| followed.try_for_each(|other| changed(&after, &rights, Key::Service(other.id))))
        .map_err(Denied::Precondition)
}

fn changed(draft: &Draft, rights: &Rights, key: Key) -> Result<(), String> {
    let base = draft.base();
    let is_own = match key {
        Key::Cluster => false,
        Key::Stack(id) => {
            waiting_removals(draft, rights, &id)?;
            all(base.stack(&id), draft.stack(&id), |stack| rights.stacks().contains(&stack.name))
        }
        // The removal of a volume leaves a mark on its nodes.
        Key::Node(id) => base.node(&id).map(|node| &node.spec) == draft.node(&id).map(|node| &node.spec),
        Key::Task(id) => {
            all(base.task(&id), draft.task(&id), |task| rights.owns(&task.service_annotations.labels))
        }
        Key::Service(id) => {
            let (old, new) = (base.service(&id), draft.service(&id));
            let is_own = old.is_none_or(|old| rights.owns(&old.spec.annotations.labels));
            if is_own && let Some(new) = new {
                service(draft, rights, old.map(|old| &old.spec), &new.spec)?;
                pending_release(draft, rights, new)?;
            }
            is_own || old.zip(new).is_some_and(|(old, new)| only_follows_labels(base, rights, old, new))
        }
        Key::Network(id) => match (base.network(&id), draft.network(&id)) {
            (None, Some(new)) => return network(draft, rights, new),
            // The removal of a service leaves a mark on its networks, also on the ingress network.
            (Some(old), Some(new)) if old.spec == new.spec && old.is_removed == new.is_removed => true,
            (old, new) => all(old, new, |network| rights.owns(&network.spec.annotations.labels)),
        },
        Key::Data(id) => {
            let is_own = base.data_object(&id).is_none_or(|old| rights.owns(&old.spec.annotations.labels));
            if is_own && let Some(new) = draft.data_object(&id) {
                data(draft, rights, new)?;
            }
            is_own
        }
        Key::Volume(id) => match (base.volume(&id), draft.volume(&id)) {
            (None, Some(new)) => return volume(base, rights, new),
            (Some(old), Some(new))
                if owns_volume(base, rights, old) && old.spec != new.spec && !opts_out(old, new) =>
            {
                return Err(format!(
                    "the backup, snapshot and standby settings of volume {} may not be changed: ask an admin",
                    old.spec.annotations.name
                ));
            }
            (Some(old), Some(_)) => owns_volume(base, rights, old),
            (old, None) => old.is_none_or(|old| owns_volume(base, rights, old)),
        },
    };
    if is_own {
        return Ok(());
    }
    Err("the command would change another stack, backups or settings of the cluster: if another stack uses a \
         middleware, secret or config that it changes, ask an admin"
        .into())
}

/// True if a change only sets the backups of a volume to `off`, for which no admin has set anything.
fn opts_out(old: &Volume, new: &Volume) -> bool {
    let is_open = old.spec.backup.as_ref().is_none_or(|policy| policy.is_off());
    is_open
        && new.spec.backup.as_ref().is_some_and(|policy| policy.is_off())
        && new.spec == swarm_types::volume::VolumeSpec { backup: new.spec.backup.clone(), ..old.spec.clone() }
}

/// True if a service of another stack stays as it is, except that its labels get domains that the user has given up, or lose
/// those for which it has borrowed a middleware of the user.
fn only_follows_labels(base: &View, rights: &Rights, old: &Service, new: &Service) -> bool {
    let was_own = |domain: &Domain| {
        let holder = base.other_with_domain(&old.id, domain);
        holder.is_some_and(|holder| rights.owns(&holder.spec.annotations.labels))
    };
    // Managers derive the login routes from the domains.
    let mut same = Service {
        meta: old.meta,
        spec_at: old.spec_at,
        login_routes: old.login_routes.clone(),
        ..new.clone()
    };
    same.spec.domains.retain(|domain| !was_own(domain));
    let mut expected = old.clone();
    if domain_rule::borrows_middleware(base, rights, old) {
        expected.spec.domains.retain(|domain| !domain.is_from_label || new.spec.domains.contains(domain));
    }
    same == expected
}

fn all<T>(old: Option<&Arc<T>>, new: Option<&Arc<T>>, is_own: impl Fn(&T) -> bool) -> bool {
    old.into_iter().chain(new).all(|object| is_own(object.as_ref()))
}

fn owns_volume(view: &View, rights: &Rights, volume: &Volume) -> bool {
    name_rule::owns_volume(view, rights, &volume.spec.annotations.name, &volume.spec.annotations.labels)
}

/// Checks the label of an object, and its name if that is new: other names are left to other stacks.
fn named(
    view: &View,
    rights: &Rights,
    kind: &str,
    annotations: &Annotations,
    is_new: bool,
) -> Result<(), String> {
    let name = &annotations.name;
    if rights.owns(&annotations.labels) && (!is_new || name_rule::owns_name(view, rights, name)) {
        return Ok(());
    }
    if rights.is_prefix_of(name) && !name_rule::owns_name(view, rights, name) {
        return Err(format!(
            "the name of {kind} {name} begins with that of another stack: choose another one"
        ));
    }
    let stack = rights.stacks().first().map_or("STACK", String::as_str);
    Err(format!("{kind} {name} needs a name that begins with `{stack}_` and the label {STACK_LABEL}={stack}"))
}

fn service(
    draft: &Draft,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Result<(), String> {
    let name = &new.annotations.name;
    named(draft, rights, "service", &new.annotations, old.is_none_or(|old| old.annotations.name != *name))?;
    if old.is_some_and(|old| is_scaled_or_restarted(old, new)) {
        return Ok(());
    }
    let setting = allow_list::service(draft, rights, old, new).or_else(|| program_of_cluster(new));
    refuse("service", &new.annotations, setting)
}

/// Returns the program of a service if managers read the labels of all stacks differently while it is there.
fn program_of_cluster(spec: &ServiceSpec) -> Option<String> {
    let programs = [
        (cronjob_label::has_image(spec), "the image swarm-cronjob"),
        (label_domain::is_traefik(spec), "the image or the settings of Traefik"),
    ];
    let (_, program) = programs.into_iter().find(|(is_set, _)| *is_set)?;
    Some(format!("{program}, which would change the effect of the labels of all stacks"))
}

/// Checks the changes that a pending release will make: its step and the release itself run without a user.
fn pending_release(draft: &Draft, rights: &Rights, new: &Service) -> Result<(), String> {
    let Some(pending) = new.pending() else { return Ok(()) };
    let stored = draft.base().service(&new.id).and_then(|old| old.pending());
    // An admin's release may be scaled or cancelled, but not begun again after it has failed.
    if stored.is_some_and(|stored| {
        is_scaled_or_restarted(&stored.spec, &pending.spec) && (stored.is_open() || !pending.is_open())
    }) {
        return Ok(());
    }
    let mut released = Draft::new(View::clone(draft), draft.now());
    let mut service = Service { spec: pending.spec.clone(), ..new.clone() };
    service.releases.next = None;
    released.put_service(service);
    label_domain::follow(&mut released);
    check(&released, rights)
}

/// Checks the effects of the removals that a deploy makes later, without a user.
fn waiting_removals(draft: &Draft, rights: &Rights, id: &StackId) -> Result<(), String> {
    let mut later = Draft::new(View::clone(draft), draft.now());
    let waiting = draft.stack(id).into_iter().flat_map(|stack| stack.waiting_removals());
    for removal in waiting.filter(|removal| removal.kind == RemovalKind::Service) {
        // A user may have removed it by hand.
        let _gone = super::service::remove(&mut later, &removal.id.as_str().into());
    }
    if later.is_empty() { Ok(()) } else { check(&later, rights) }
}

/// True if the tasks run as before: that is allowed also for a service to which an admin has given more.
pub(super) fn is_scaled_or_restarted(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    user_namespace::is_restart(&old.task, &new.task)
        && *old
            == ServiceSpec { task: old.task.clone(), mode: old.mode, sent: old.sent.clone(), ..new.clone() }
}

pub(super) fn refuse(kind: &str, annotations: &Annotations, setting: Option<String>) -> Result<(), String> {
    setting.map_or(Ok(()), |setting| Err(format!("{kind} {} may not have {setting}", annotations.name)))
}

fn network(view: &View, rights: &Rights, new: &Network) -> Result<(), String> {
    named(view, rights, "network", &new.spec.annotations, true)?;
    refuse("network", &new.spec.annotations, allow_list::network(view, rights, &new.spec))
}

fn data(draft: &Draft, rights: &Rights, new: &DataObject) -> Result<(), String> {
    let (base, kind, annotations) = (draft.base(), new.kind.as_str(), &new.spec.annotations);
    let old = base.data_by_name(new.kind, &annotations.name).map(|old| &old.spec);
    named(draft, rights, kind, annotations, old.is_none())?;
    refuse(kind, annotations, allow_list::data(rights, old, &new.spec))
}

fn volume(view: &View, rights: &Rights, new: &Volume) -> Result<(), String> {
    let annotations = &new.spec.annotations;
    if !owns_volume(view, rights, new) || !name_rule::owns_name(view, rights, &annotations.name) {
        return named(view, rights, "volume", annotations, true);
    }
    refuse("volume", annotations, allow_list::volume(rights, &new.spec))
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
