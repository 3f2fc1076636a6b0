//! Stack limit: the objects and settings that a user who is limited to stacks may use.
//!
//! Reads:   the changes of a command, and the objects that they refer to.
//! Writes:  nothing.
//! Never:   looks at the command: the result counts, also that of a rollback or of a new version of a secret.
//! Start:   [`check`].

mod domain_rule;

use std::sync::Arc;

use swarm_types::container::{ContainerNetwork, Mount, MountKind, VolumeMount};
use swarm_types::cronjob_label;
use swarm_types::data::{DataKind, DataObject};
use swarm_types::isolation::Isolation;
use swarm_types::meta::{Annotations, STACK_LABEL};
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::rights::Rights;
use swarm_types::security_label::LabelOptions;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::user_namespace::Userns;
use swarm_types::volume::{LOCAL, Volume};

use super::{Denied, label_domain, registry_login, resolve};
use crate::store::{Draft, Key, View};

/// Templates in the name of a volume whose values the user cannot choose.
const PLACEHOLDERS: [&str; 3] = ["{{.Task.Slot}}", "{{.Node.Hostname}}", "{{.Node.ID}}"];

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
        Kind::Volume => owns_volume(rights, resolve::volume(view, reference)?),
    })
}

/// Checks all changes in a draft.
///
/// # Errors
/// The reason for the user, if one of them is outside of the stacks.
pub fn check(draft: &Draft, rights: &Rights) -> Result<(), String> {
    draft.changes().iter().try_for_each(|change| changed(draft, rights, change.key()))
}

fn changed(draft: &Draft, rights: &Rights, key: Key) -> Result<(), String> {
    let base = draft.base();
    let is_own = match key {
        Key::Cluster => false,
        // The removal of a volume leaves a mark on its nodes.
        Key::Node(id) => base.node(&id).map(|node| &node.spec) == draft.node(&id).map(|node| &node.spec),
        Key::Task(id) => {
            all(base.task(&id), draft.task(&id), |task| rights.owns(&task.service_annotations.labels))
        }
        Key::Service(id) => {
            let old = base.service(&id).map(|service| &service.spec);
            let is_own = old.is_none_or(|old| rights.owns(&old.annotations.labels));
            if is_own && let Some(new) = draft.service(&id) {
                service(draft, rights, old, &new.spec)?;
                pending_release(draft, rights, new)?;
            }
            is_own
        }
        Key::Network(id) => match (base.network(&id), draft.network(&id)) {
            (None, Some(new)) => return network(rights, new),
            (old, new) => all(old, new, |network| rights.owns(&network.spec.annotations.labels)),
        },
        Key::Data(id) => {
            let is_own = base.data_object(&id).is_none_or(|old| rights.owns(&old.spec.annotations.labels));
            if is_own && let Some(new) = draft.data_object(&id) {
                data(base, rights, new)?;
            }
            is_own
        }
        Key::Volume(id) => match (base.volume(&id), draft.volume(&id)) {
            (None, Some(new)) => return volume(rights, new),
            (Some(old), Some(new)) => owns_volume(rights, old) && old.spec == new.spec,
            (old, None) => old.is_none_or(|old| owns_volume(rights, old)),
        },
    };
    if is_own {
        return Ok(());
    }
    Err("the command would change another stack, backups or settings of the cluster".into())
}

fn all<T>(old: Option<&Arc<T>>, new: Option<&Arc<T>>, is_own: impl Fn(&T) -> bool) -> bool {
    old.into_iter().chain(new).all(|object| is_own(object.as_ref()))
}

fn owns_volume(rights: &Rights, volume: &Volume) -> bool {
    rights.owns_volume(&volume.spec.annotations.name, &volume.spec.annotations.labels)
}

/// Checks the label of an object, and its name if that is new: other names are left to other stacks.
fn named(rights: &Rights, kind: &str, annotations: &Annotations, is_new: bool) -> Result<(), String> {
    let name = &annotations.name;
    if rights.owns(&annotations.labels) && (!is_new || rights.owns_name(name)) {
        return Ok(());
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
    named(rights, "service", &new.annotations, old.is_none_or(|old| old.annotations.name != *name))?;
    if old.is_some_and(|old| is_scaled_or_restarted(old, new)) {
        return Ok(());
    }
    let is_foreign = |secret: &&String| {
        !is_visible(draft, rights, Kind::Data(DataKind::Secret), secret).is_ok_and(|is_own| is_own)
    };
    let setting = forbidden(draft, rights, &new.task)
        .or_else(|| program_of_cluster(new))
        .or_else(|| {
            new.certificates
                .values()
                .find(is_foreign)
                .map(|secret| format!("the secret {secret} from outside of its stack"))
        })
        .or_else(|| foreign_domain(draft, rights, old, new))
        .or_else(|| domain_rule::foreign(draft, rights, old, new))
        .or_else(|| domain_rule::port(draft, rights, old, new));
    setting.map_or(Ok(()), |setting| Err(format!("service {name} may not have {setting}")))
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
    let Some(pending) = new.pending.as_deref() else { return Ok(()) };
    let stored = draft.base().service(&new.id).and_then(|old| old.pending.as_deref());
    // An admin's release may be scaled or cancelled, but not begun again after it has failed.
    if stored.is_some_and(|stored| {
        is_scaled_or_restarted(&stored.spec, &pending.spec) && (stored.is_open() || !pending.is_open())
    }) {
        return Ok(());
    }
    let mut released = Draft::new(View::clone(draft), draft.now());
    released.put_service(Service { spec: pending.spec.clone(), pending: None, ..new.clone() });
    label_domain::follow(&mut released);
    check(&released, rights)
}

/// True if the tasks run as before: that is allowed also for a service to which an admin has given more.
fn is_scaled_or_restarted(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let task = Arc::new(TaskSpec { force_update: old.task.force_update, ..TaskSpec::clone(&new.task) });
    *old == ServiceSpec { task, mode: old.mode, sent: old.sent.clone(), ..new.clone() }
}

/// Returns a new domain whose name another stack serves: a path below it would get that stack's requests and cookies.
fn foreign_domain(
    view: &View,
    rights: &Rights,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Option<String> {
    let covers = |wildcard: &str, name: &str| {
        wildcard
            .strip_prefix("*.")
            .is_some_and(|rest| name.split_once('.').is_some_and(|(_, parent)| parent == rest))
    };
    let is_taken = |name: &str| {
        let others = view.services().filter(|other| !rights.owns(&other.spec.annotations.labels));
        let mut names = others.flat_map(|other| &other.spec.domains).map(|domain| domain.name.as_str());
        names.any(|theirs| theirs == name || covers(theirs, name) || covers(name, theirs))
    };
    let before = old.map(|old| old.domains.as_slice()).unwrap_or_default();
    let mut added = new
        .domains
        .iter()
        .filter(|domain| !before.iter().any(|had| had.name == domain.name && had.path == domain.path));
    added
        .find(|domain| is_taken(&domain.name))
        .map(|domain| format!("the domain {}, which another stack has", domain.name))
}

/// Returns a setting with which tasks reach their node, or something outside of the user's stacks.
pub fn forbidden(view: &View, rights: &Rights, task: &TaskSpec) -> Option<String> {
    let (container, privileges) = (&task.container, &task.container.privileges);
    let settings = [
        (privileges.privileged, "all privileges"),
        (!privileges.cap_add.is_empty(), "added capabilities"),
        (!privileges.devices.is_empty(), "devices of the host"),
        (privileges.no_seccomp || privileges.labels != LabelOptions::default(), "its own security options"),
        (
            privileges.host_pid || privileges.host_ipc || privileges.userns == Userns::Host,
            "a namespace of the host",
        ),
        (
            matches!(container.network, ContainerNetwork::Host | ContainerNetwork::Container(_)),
            "the network of the host or of another container",
        ),
        (task.standalone.isolation != Isolation::default(), "its own isolation settings"),
        (container.oom_score_adj < 0, "a negative oom-score-adj"),
        (container.log.options.keys().any(|key| key.starts_with("syslog-")), "its own options for syslog"),
    ];
    if let Some((_, setting)) = settings.into_iter().find(|(is_set, _)| *is_set) {
        return Some(setting.to_owned());
    }
    let outside = |kind: &str, annotations: &Annotations| {
        let is_foreign = !rights.owns(&annotations.labels);
        is_foreign.then(|| format!("the {kind} {} from outside of its stack", annotations.name))
    };
    let mut networks = task.networks.iter().filter_map(|attachment| view.network(&attachment.network));
    let mut files = container.data.iter().filter_map(|reference| view.data_object(&reference.id));
    let mounted = container.mounts.iter().find_map(|one| mount(view, rights, one));
    mounted
        .or_else(|| networks.find_map(|network| outside("network", &network.spec.annotations)))
        .or_else(|| files.find_map(|file| outside(file.kind.as_str(), &file.spec.annotations)))
}

fn mount(view: &View, rights: &Rights, mount: &Mount) -> Option<String> {
    let source = &mount.source;
    match &mount.kind {
        MountKind::Bind { .. } => Some(format!("the host's path {source}")),
        MountKind::Tmpfs { .. } => None,
        MountKind::Volume(volume) if may_mount(view, rights, source, volume) => None,
        MountKind::Volume(_) => {
            Some(format!("the volume {source}, which has options or is outside of its stack"))
        }
    }
}

/// Options can make a volume of any path or disk. Those of a defined volume are an admin's: see [`volume`].
fn may_mount(view: &View, rights: &Rights, name: &str, mount: &VolumeMount) -> bool {
    if let Some(known) = view.volume_by_name(name) {
        return owns_volume(rights, known)
            && (mount.options.is_empty() || mount.options == known.spec.options);
    }
    if !mount.options.is_empty() || !["", LOCAL].contains(&mount.driver.as_str()) {
        return false;
    }
    let fixed = name.split("{{").next().unwrap_or_default();
    let rest = PLACEHOLDERS.iter().fold(name.replace(' ', ""), |rest, known| rest.replace(*known, ""));
    let may_be_meant = |other: &&Arc<Volume>| other.spec.annotations.name.starts_with(fixed);
    name.is_empty()
        || (rights.owns_name(fixed)
            && !rest.contains("{{")
            && view.volumes().filter(may_be_meant).all(|other| owns_volume(rights, other)))
}

fn network(rights: &Rights, new: &Network) -> Result<(), String> {
    let spec = &new.spec;
    named(rights, "network", &spec.annotations, true)?;
    if spec.driver != NetworkDriver::Overlay || spec.ingress || !spec.config_from.is_empty() {
        return Err(format!("network {} may only be a plain overlay network", spec.annotations.name));
    }
    Ok(())
}

fn data(base: &View, rights: &Rights, new: &DataObject) -> Result<(), String> {
    let annotations = &new.spec.annotations;
    named(rights, new.kind.as_str(), annotations, base.data_by_name(new.kind, &annotations.name).is_none())?;
    // The managers use such objects for all stacks.
    match [registry_login::LABEL, label_domain::LABEL]
        .into_iter()
        .find(|label| annotations.labels.contains_key(*label))
    {
        Some(label) => Err(format!("{} may not have the label {label}", annotations.name)),
        None => Ok(()),
    }
}

fn volume(rights: &Rights, new: &Volume) -> Result<(), String> {
    let (spec, name) = (&new.spec, &new.spec.annotations.name);
    if !owns_volume(rights, new) || !rights.owns_name(name) {
        return named(rights, "volume", &spec.annotations, true);
    }
    if !spec.options.is_empty() || !["", LOCAL].contains(&spec.driver.as_str()) || spec.backup.is_some() {
        return Err(format!("volume {name} may not have a driver, options or backups"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
