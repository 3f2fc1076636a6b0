//! Volumes of a stack.

use swarm_types::valid;
use swarm_types::volume::{LOCAL, VolumeSpec};

use super::{External, Scope, StackSpec};
use crate::extension::Extension;
use crate::model::{MountKind, Volume};
use crate::value::Context;

/// True if each task has a volume of its own, because the name is a template:
/// `{{.Service.Name}}-{{.Task.Slot}}`.
pub(super) fn is_template(volume: &Volume) -> bool {
    volume.name.as_ref().is_some_and(|name| name.contains("{{"))
}

/// True if the volume has `key` with the second of its two values.
fn is_on(volume: &Volume, key: Extension, [off, on]: [&str; 2], context: &mut Context<'_>) -> bool {
    let Some(node) = volume.extensions.node(key) else { return false };
    let (name, text) = (key.name(), node.as_text().unwrap_or_default());
    let is_on = text.eq_ignore_ascii_case(on);
    if text.eq_ignore_ascii_case(off) {
        context.minor_warning(
            volume.at,
            format!("`{name}: {off}` does not disable it: use `swarmctl volume update`"),
        );
    } else if !is_on {
        context.error(volume.at, format!("{name}: expected {off} or {on}"));
    }
    is_on
}

/// Reports the keys for snapshots and standby copies of a volume that the stack does not define.
fn warn_of_unused_keys(volume: &Volume, noun: &str, context: &mut Context<'_>) {
    for key in [Extension::Snapshots, Extension::Standby] {
        if volume.extensions.node(key).is_some() {
            context.warning(
                volume.at,
                format!("`{}` has no effect on {noun}: use `swarmctl volume update`", key.name()),
            );
        }
    }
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
                    (false, _) => {
                        context.minor_warning(volume.at, "no service mounts it, so it is not created")
                    }
                    (true, true) => {
                        warn_of_unused_keys(volume, "an external volume", context);
                        stack.external.insert(External::Volume(self.volume_name(name, volume)));
                    }
                    // Nodes create these volumes, one for each task.
                    (true, false) if is_template(volume) => {
                        warn_of_unused_keys(volume, "a volume for each task", context)
                    }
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
            snapshots: is_on(volume, Extension::Snapshots, ["false", "true"], context),
            standby: u32::from(is_on(volume, Extension::Standby, ["0", "1"], context)),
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
