//! Conversion of a service's new spec to the form in which managers store it, for comparison with the existing one.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::container::user_namespace::{Userns, has_host_label};
use swarm_types::container::{Mount, MountKind};
use swarm_types::data::{DataKind, DataReference};
use swarm_types::id::DataId;
use swarm_types::network::endpoint::PublishMode;
use swarm_types::service::{Mode, Service, ServiceSpec};

use super::Cluster;
use crate::specs::{NAMESPACE_LABEL, REPLICAS_LABEL, REVISION_LABEL, StackService};

/// Sets the label with the number of the deploy.
pub(super) fn set_revision(spec: &mut ServiceSpec, revision: u64) {
    spec.annotations.labels.insert(REVISION_LABEL.to_owned(), revision.to_string());
}

/// Keeps a number of replicas that was set by `service scale`, unless the files have another number than at the last
/// deploy. With `x-scaled`, their number is such a one, and the record of the last deploy stays.
pub(super) fn keep_replicas(service: &mut StackService, old: &ServiceSpec) -> Option<String> {
    let new = &mut service.spec;
    let recorded = |spec: &ServiceSpec| spec.annotations.labels.get(REPLICAS_LABEL).cloned();
    if service.is_scaled {
        new.annotations.labels.remove(REPLICAS_LABEL);
        new.annotations.labels.extend(recorded(old).map(|number| (REPLICAS_LABEL.to_owned(), number)));
        return None;
    }
    let (Mode::Replicated { replicas: wanted }, Mode::Replicated { replicas: there }) = (new.mode, old.mode)
    else {
        return None;
    };
    if wanted == there || recorded(new) != recorded(old) {
        return None;
    }
    new.mode = old.mode;
    Some(format!(
        "service {} keeps its number of replicas, {there}, which was set since the last deploy; the files \
         still specify {wanted}",
        new.annotations.name
    ))
}

/// Keeps the counter of `service update --force`, which is not part of the files.
pub(super) fn keep_restarts(new: &mut ServiceSpec, old: &ServiceSpec) {
    if new.task.force_update != old.task.force_update {
        Arc::make_mut(&mut new.task).force_update = old.task.force_update;
    }
}

/// Keeps the user namespace that managers have chosen, unless the files choose the host's or have ceased to. A user who
/// `is_limited` to stacks keeps the host's too: it is an admin's exemption.
pub(super) fn keep_userns(new: &mut ServiceSpec, old: &ServiceSpec, is_limited: bool) {
    let is_host =
        new.task.container.privileges.userns == Userns::Host || has_host_label(&new.annotations.labels);
    Arc::make_mut(&mut new.task).container.privileges.userns = match old.task.container.privileges.userns {
        _ if is_host => Userns::Host,
        Userns::Host if is_limited => Userns::Host,
        // Managers replace it with the setting of the cluster.
        Userns::Host | Userns::Private => Userns::Private,
        Userns::Required => Userns::Required,
        Userns::Unset => Userns::Unset,
    };
}

/// Keeps the version of secrets and configs that the service uses already, if they are pinned, or have `x-keep_version` and are
/// not `changed` by this deploy.
pub(super) fn keep_versions(new: &mut StackService, old: &ServiceSpec, changed: &BTreeSet<(DataKind, &str)>) {
    let is_kept = |data: &DataReference| {
        let is_listed = new.kept_versions.contains(&(data.kind, data.name.clone()));
        data.is_pinned || is_listed && !changed.contains(&(data.kind, data.name.as_str()))
    };
    for data in Arc::make_mut(&mut new.spec.task).container.data.iter_mut().filter(|data| is_kept(data)) {
        let mut known = old.task.container.data.iter();
        let known =
            known.find(|known| known.kind == data.kind && known.name.eq_ignore_ascii_case(&data.name));
        data.id = known.map_or(data.id, |known| known.id);
    }
}

/// Returns the new spec with ids in place of names, and with all fields that managers fill in.
pub(super) fn as_stored(new: &StackService, old: &Service, cluster: &Cluster) -> ServiceSpec {
    let mut spec = new.spec.clone();
    let labels = &mut spec.annotations.labels;
    match old.spec.annotations.labels.get(REVISION_LABEL) {
        Some(revision) => labels.insert(REVISION_LABEL.to_owned(), revision.clone()),
        None => labels.remove(REVISION_LABEL),
    };
    if spec.schedule.is_none() {
        spec.schedule = old.spec.schedule.clone().filter(|schedule| schedule.is_from_labels);
    }
    let from_labels = old.spec.domains.iter().filter(|domain| domain.is_from_label);
    spec.domains.extend(from_labels.cloned());
    let is_host = |port: &&swarm_types::network::endpoint::Port| port.mode == PublishMode::Host;
    let host_ports = spec.endpoint.ports.iter().filter(is_host).copied().collect();
    let job = spec.mode.is_job();
    let task = Arc::make_mut(&mut spec.task);
    (task.host_ports, task.job, task.gateway) = (host_ports, job, old.spec.task.gateway);
    for (attachment, name) in task.networks.iter_mut().zip(&new.networks) {
        if let Some(network) = cluster.network_named(name) {
            attachment.network = network.id;
        }
    }
    for reference in task.container.data.iter_mut().filter(|reference| reference.id.is_empty()) {
        let newest = cluster.data_named(reference.kind, &reference.name);
        reference.id = newest.map_or_else(DataId::default, |data| data.id);
    }
    for mount in &mut task.container.mounts {
        // Managers have chosen a value for a mount whose file does not set one.
        mount.choose_follow(old.spec.task.container.follow_of(mount).unwrap_or_default());
        let stack = stack_label(&old.spec, mount);
        let MountKind::Volume(volume) = &mut mount.kind else { continue };
        volume.labels.extend(stack.map(|stack| (NAMESPACE_LABEL.to_owned(), stack)));

        if volume.options.is_empty()
            && let Some(known) = cluster.volume_named(&mount.source)
        {
            volume.options.clone_from(&known.spec.options);
        }
    }
    spec
}

/// Returns the label with the stack's name, which Docker's client adds to the mounts of volumes.
fn stack_label(old: &ServiceSpec, mount: &Mount) -> Option<String> {
    let mut mounts = old.task.container.mounts.iter();
    let known = mounts.find(|known| known.source == mount.source && known.target == mount.target)?;
    let MountKind::Volume(volume) = &known.kind else { return None };
    volume.labels.get(NAMESPACE_LABEL).cloned()
}
