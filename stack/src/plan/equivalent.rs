//! Specs that differ only in their form. Flags and Docker's client write lists in another order than a deploy, and such a
//! difference must not replace tasks.

use std::sync::Arc;

use swarm_types::container::{ContainerNetwork, MountKind};
use swarm_types::network::AttachmentSpec;
use swarm_types::service::ServiceSpec;
use swarm_types::task::TaskSpec;
use swarm_types::volume::LOCAL;

use super::Cluster;
use crate::specs::{IMAGE_LABEL, NAMESPACE_LABEL, REPLICAS_LABEL, StackService};

/// Gives the new spec the form of the old one, wherever both mean the same.
pub(super) fn keep_form(new: &mut StackService, old: &ServiceSpec, cluster: &Cluster) {
    keep_order(&mut new.spec.depends_on, &old.depends_on, |one| one.service.clone());
    let task = Arc::make_mut(&mut new.spec.task);
    keep_networks(task, &mut new.networks, &old.task, cluster);
    let (container, before) = (&mut task.container, &old.task.container);
    keep_order(&mut container.env, &before.env, |one| one.split('=').next().map(str::to_owned));
    keep_order(&mut container.hosts, &before.hosts, |one| one.name.clone());
    keep_order(&mut container.ulimits, &before.ulimits, |one| one.name.clone());
    keep_order(&mut container.data, &before.data, |one| one.path());
    for reference in &mut container.data {
        let known =
            before.data.iter().find(|known| known.kind == reference.kind && known.path() == reference.path());
        if let Some(known) = known.filter(|known| known.name == reference.name) {
            reference.target.clone_from(&known.target);
        }
    }
    for (mount, known) in container.mounts.iter_mut().zip(&before.mounts) {
        match (&mut mount.kind, &known.kind) {
            (MountKind::Volume(volume), MountKind::Volume(known))
                if volume.driver.is_empty() && known.driver == LOCAL =>
            {
                volume.driver.clone_from(&known.driver);
            }
            // A file's paths lose their last slash. The SELinux option of a mount is stored by its source.
            (MountKind::Bind { .. }, MountKind::Bind { .. })
                if known.source.trim_end_matches('/') == mount.source =>
            {
                let relabel = &mut container.privileges.labels.relabel;
                let how = relabel.remove(&std::mem::replace(&mut mount.source, known.source.clone()));
                relabel.extend(how.map(|how| (known.source.clone(), how)));
            }
            _ => {}
        }
    }
}

fn keep_networks(task: &mut TaskSpec, names: &mut Vec<String>, old: &TaskSpec, cluster: &Cluster) {
    // Managers have chosen the bridge of the node as the way out, and a file can only call it `bridge`.
    let is_on_bridge =
        old.node_bridge && old.networks.is_empty() && old.container.network == ContainerNetwork::Loopback;
    if is_on_bridge && task.networks.is_empty() && task.container.network == ContainerNetwork::Bridge {
        (task.container.network, task.node_bridge) = (ContainerNetwork::Loopback, true);
    } else if !task.networks.is_empty() && !old.networks.is_empty() {
        task.node_bridge = old.node_bridge;
    }
    let name = |attachment: &AttachmentSpec| {
        let known = cluster.networks.iter().find(|network| network.id == attachment.network);
        known.map(|network| network.spec.annotations.name.clone()).unwrap_or_default()
    };
    let before = Vec::from_iter(old.networks.iter().map(|attachment| (name(attachment), attachment.clone())));
    let mut all = Vec::from_iter(names.drain(..).zip(task.networks.drain(..)));
    keep_order(&mut all, &before, |(name, _)| name.clone());
    for ((_, attachment), (_, known)) in all.iter_mut().zip(&before) {
        keep_order(&mut attachment.aliases, &known.aliases, String::clone);
    }
    (*names, task.networks) = all.into_iter().unzip();
}

/// Sorts a list like the old one, if both have the same keys. Items with the same key keep their order.
fn keep_order<T, K: Ord>(new: &mut [T], old: &[T], key: impl Fn(&T) -> K) {
    let order = |all: &[T]| {
        let mut keys = Vec::from_iter(all.iter().map(&key).zip(0..));
        keys.sort();
        keys
    };
    let (from, to) = (order(new), order(old));
    if !from.iter().map(|(key, _)| key).eq(to.iter().map(|(key, _)| key)) {
        return;
    }
    let mut places = vec![0; new.len()];
    from.iter().zip(&to).for_each(|((_, from), (_, to))| places[*from] = *to);
    for at in 0..places.len() {
        while places[at] != at {
            let place = places[at];
            new.swap(at, place);
            places.swap(at, place);
        }
    }
}

/// True if a spec differs from the stored one at most in what deploys record about their files. The number of replicas in them
/// decides whether a later deploy keeps a manual scale, so it counts once the service has been deployed by this command.
pub(super) fn is_same(new: &ServiceSpec, old: &ServiceSpec) -> bool {
    let plain = |spec: &ServiceSpec| {
        let mut spec = ServiceSpec { sent: String::new(), ..spec.clone() };
        let is_record = |name: &str| name == IMAGE_LABEL || name == REPLICAS_LABEL && old.revision() == 0;
        spec.annotations.labels.retain(|name, _| !is_record(name));
        // A service that was created by hand may have the label of its stack only on itself.
        Arc::make_mut(&mut spec.task).container.labels.remove(NAMESPACE_LABEL);
        spec
    };
    plain(new) == plain(old)
}
