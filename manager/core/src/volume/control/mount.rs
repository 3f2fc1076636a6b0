//! Mounts: completes the volume mounts of a service that is being stored.
//!
//! Reads:   the service's spec before and after the command, volumes.
//! Writes:  Volume: creation; the options and the rule for nodes in the mounts.
//! Never:   changes the rule of a mount that the service had before.
//! Start:   [`choose_follow`], [`define`].

use std::sync::Arc;

use swarm_types::container::{Follow, Mount, MountKind};
use swarm_types::service::ServiceSpec;

use super::{create, wanted};
use crate::control::Denied;
use crate::store::Draft;

/// Sets new mounts to follow the data of their volume; a mount that was in `before` keeps its rule.
pub(crate) fn choose_follow(before: Option<&ServiceSpec>, spec: &mut ServiceSpec) {
    let is_open = |mount: &Mount| {
        let before = before.and_then(|spec| spec.task.container.follow_of(mount));
        let is_volume = matches!(mount.kind, MountKind::Volume(_));
        let follow = before.or(is_volume.then_some(Follow::Require))?;
        (mount.follow() == Some(Follow::Unset) && !mount.source.is_empty() && follow != Follow::Unset)
            .then_some(follow)
    };
    let chosen: Vec<Option<Follow>> = spec.task.container.mounts.iter().map(is_open).collect();
    if spec.mode.is_per_node() || chosen.iter().all(Option::is_none) {
        return;
    }
    for (mount, follow) in Arc::make_mut(&mut spec.task).container.mounts.iter_mut().zip(chosen) {
        mount.choose_follow(follow.unwrap_or_default());
    }
}

/// Defines the missing volumes of a service's mounts, and copies the options of existing ones into the mounts, so that
/// every node creates the same volume. Names that are templates are defined when a task gets them.
pub(crate) fn define(draft: &mut Draft, spec: &mut ServiceSpec) -> Result<(), Denied> {
    let mut settled = Vec::new();
    for (at, mount) in spec.task.container.mounts.iter().enumerate() {
        let MountKind::Volume(volume) = &mount.kind else { continue };
        if mount.source.is_empty() || mount.source.contains("{{") {
            continue;
        }
        let known = draft.volume_by_name(&mount.source).map(|known| known.spec.options.clone());
        match known {
            Some(options) if volume.options.is_empty() && !options.is_empty() => settled.push((at, options)),
            _ => drop(create(draft, wanted(&mount.source, volume))?),
        }
    }
    for (at, options) in settled {
        if let MountKind::Volume(volume) = &mut Arc::make_mut(&mut spec.task).container.mounts[at].kind {
            volume.options = options;
        }
    }
    Ok(())
}
