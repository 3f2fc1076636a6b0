//! Writers: settings with which two tasks of a service write to one local volume at the same time.
//!
//! Reads:   services before and after a command, their volumes.
//! Writes:  nothing.
//! Never:   denies a service: many programs can share a directory.
//! Start:   [`warnings`].

use std::collections::BTreeSet;

use swarm_types::container::MountKind;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::UpdateOrder;
use swarm_types::volume::is_shared;

use crate::store::{Draft, View};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Overlap {
    Replicas,
    Update,
    Rollback,
}

/// Returns a warning for each such setting that a command introduces.
pub(crate) fn warnings(draft: &Draft) -> Vec<String> {
    let mut warnings = Vec::new();
    for service in draft.services_changed_since(0).iter().filter_map(|id| draft.service(id)) {
        let known =
            draft.base().service(&service.id).map(|old| overlaps(draft, &old.spec)).unwrap_or_default();
        let name = &service.spec.annotations.name;
        let added = overlaps(draft, service.newest_spec());
        warnings.extend(added.difference(&known).map(|(volume, overlap)| {
            let (cause, remedy) = match overlap {
                Overlap::Replicas => ("several replicas", "run one replica, or put {{.Task.Slot}} in the volume's name"),
                Overlap::Update => ("the update order start-first", "use stop-first"),
                Overlap::Rollback => ("the rollback order start-first", "use stop-first"),
            };
            format!(
                "with {cause}, two tasks of {name} write to volume {volume} at the same time, which corrupts a \
                 database: unless they can share its files, {remedy}"
            )
        }));
    }
    warnings
}

fn overlaps<'a>(view: &View, spec: &'a ServiceSpec) -> BTreeSet<(&'a str, Overlap)> {
    let has_replicas = matches!(spec.mode, Mode::Replicated { replicas: 2.. })
        && spec.task.placement.max_replicas_per_node != 1;
    let orders = [(spec.update.order, Overlap::Update), (spec.rollback_policy().order, Overlap::Rollback)];
    let in_slot =
        orders.into_iter().find(|(order, _)| *order == UpdateOrder::StartFirst && !spec.mode.is_job());
    let mut found = BTreeSet::new();
    for mount in
        spec.task.container.mounts.iter().filter(|mount| !mount.read_only && !mount.source.is_empty())
    {
        let MountKind::Volume(volume) = &mount.kind else { continue };
        let options = view.volume_by_name(&mount.source).map_or(&volume.options, |known| &known.spec.options);
        let differs_by = |field| mount.source.contains(field) || volume.subpath.contains(field);
        if is_shared(options) || differs_by(".Task.ID") || differs_by(".Task.Name") {
            continue;
        }
        found.extend(in_slot.map(|(_, overlap)| (mount.source.as_str(), overlap)));
        if has_replicas && !differs_by(".Task.Slot") {
            found.insert((mount.source.as_str(), Overlap::Replicas));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use swarm_types::container::{Mount, VolumeMount};
    use swarm_types::testing::service;

    use super::*;

    #[test]
    fn only_a_common_writable_local_directory_counts() {
        let nfs = [("type", "nfs"), ("device", ":/data"), ("o", "addr=192.0.2.1")];
        for (source, read_only, options, expected) in [
            ("data", false, &[][..], &[Overlap::Replicas, Overlap::Update][..]),
            ("data-{{.Node.ID}}", false, &[], &[Overlap::Replicas, Overlap::Update]),
            ("data-{{.Task.Slot}}", false, &[], &[Overlap::Update]),
            ("data-{{.Task.ID}}", false, &[], &[]),
            ("", false, &[], &[]),
            ("data", true, &[], &[]),
            ("data", false, &nfs, &[]),
        ] {
            let options = options.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
            let kind = MountKind::Volume(VolumeMount { options, ..VolumeMount::default() });
            let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only };
            let mut spec =
                service("db").replicas(1).with(|_, task| task.container.mounts.push(mount)).build();
            assert!(overlaps(&View::default(), &spec).is_empty());
            (spec.mode, spec.update.order) = (Mode::Replicated { replicas: 2 }, UpdateOrder::StartFirst);
            let found: Vec<Overlap> =
                overlaps(&View::default(), &spec).into_iter().map(|one| one.1).collect();
            assert_eq!(found, expected, "{source}");
        }
    }
}
