//! Volumes of a stack.

use swarm_types::valid;
use swarm_types::volume::{LOCAL, VolumeSpec};

use super::{External, Scope, StackSpec};
use crate::model::{MountKind, Volume};
use crate::value::Context;

/// True if each task has a volume of its own, because the name is a template:
/// `{{.Service.Name}}-{{.Task.Slot}}`.
pub(super) fn is_template(volume: &Volume) -> bool {
    volume.name.as_ref().is_some_and(|name| name.contains("{{"))
}

impl Scope<'_> {
    /// Adds the volumes that services mount.
    pub(super) fn volumes(&self, stack: &mut StackSpec, context: &mut Context<'_>) {
        for (name, volume) in &self.project.volumes {
            let mounts = self.project.services.values().flat_map(|service| &service.volumes);
            let mut named = mounts.filter(|mount| mount.kind() == MountKind::Volume);
            let is_used = named.any(|mount| mount.source.as_ref() == Some(name));
            context.below("volumes", |context| {
                context.below(name, |context| match (is_used, volume.external) {
                    (false, _) => context.minor_warning(volume.at, "no service mounts it: it is not created"),
                    (true, true) => {
                        stack.external.insert(External::Volume(self.volume_name(name, volume)));
                    }
                    // Nodes create these volumes, one for each task.
                    (true, false) if is_template(volume) => {}
                    (true, false) => stack.volumes.extend(self.volume(name, volume, context)),
                });
            });
        }
    }

    /// Returns the name of a volume in the cluster.
    pub(super) fn volume_name(&self, name: &str, volume: &Volume) -> String {
        match (&volume.name, volume.external) {
            (None, true) => name.to_owned(),
            (given, _) => self.scoped(name, given.as_ref()),
        }
    }

    fn volume(&self, name: &str, volume: &Volume, context: &mut Context<'_>) -> Option<VolumeSpec> {
        let spec = VolumeSpec {
            annotations: self.annotations(self.volume_name(name, volume), &volume.labels),
            driver: volume.driver.clone().unwrap_or_else(|| LOCAL.to_owned()),
            options: volume.driver_opts.clone(),
            backup: self.backup(name, volume, context),
            snapshots: false,
            standby: 0,
        };
        match valid::volume(&spec) {
            Ok(()) => Some(spec),
            Err(error) => {
                context.error(volume.at, error.to_string());
                None
            }
        }
    }
}
