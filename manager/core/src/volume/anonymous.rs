//! Anonymous: volumes that a task gets for a `VOLUME` of its image. Its replacement starts with empty ones.
//!
//! Reads:   tasks, with the paths that their nodes report; services.
//! Writes:  nothing.
//! Never:   denies a service.
//! Start:   [`of_service`], [`of_volume`].

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use swarm_types::container::volume::innermost;
use swarm_types::container::{Mount, MountKind};
use swarm_types::id::ServiceId;
use swarm_types::task::volume::Owner;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::template;

use super::control::users;
use crate::store::View;

fn reported(task: &Task) -> &[String] {
    task.status.container.as_ref().map_or(&[], |container| &container.image_volumes)
}

fn absolute(path: &str) -> PathBuf {
    Path::new("/").join(path)
}

/// Returns the paths that get an anonymous volume, each with the innermost mount above it.
fn unmounted<'a>(
    spec: &'a TaskSpec,
    paths: &'a [String],
) -> impl Iterator<Item = (&'a String, Option<&'a Mount>)> {
    paths.iter().filter_map(|path| {
        let mounts = spec.container.mounts.iter().map(|mount| (mount.target.as_str(), mount));
        let mount = innermost(mounts, path).map(|(_, mount)| mount);
        mount.is_none_or(|mount| absolute(path) != Path::new(&mount.target)).then_some((path, mount))
    })
}

/// Returns why the replacement of a running task may lose data that its spec does not show.
pub(crate) fn risk(task: &Task) -> Option<&'static str> {
    unmounted(&task.spec, reported(task))
        .next()
        .map(|_| "its image declares a volume, whose data a move would discard")
}

/// Returns the paths that hide a part of a named volume, each with that volume's mount.
fn hiding<'a>(spec: &'a TaskSpec, paths: &'a [String]) -> impl Iterator<Item = (&'a String, &'a Mount)> {
    let is_for_data = |mount: &&Mount| {
        matches!(mount.kind, MountKind::Volume(_)) && !mount.source.is_empty() && !mount.read_only
    };
    unmounted(spec, paths).filter_map(move |(path, mount)| Some((path, mount.filter(is_for_data)?)))
}

fn text(service: &str, path: &str, Mount { source, .. }: &Mount) -> String {
    format!(
        "service {service} keeps {path} in an anonymous volume that its image declares, not in volume {source}, so that \
         data is not backed up. If the image has no files there, `swarmctl service restart {service}` moves it into \
         {source}. Otherwise it is lost when the task is replaced: copy it out, and mount a volume at {path}"
    )
}

/// Returns a warning for each anonymous volume of a service's tasks that is below a named volume.
pub fn of_service(view: &View, id: &ServiceId) -> Vec<String> {
    let mut all = BTreeSet::new();
    for task in view.tasks_of_service(id).filter(|task| task.is_wanted()) {
        let found = hiding(&task.spec, reported(task));
        all.extend(found.map(|(path, mount)| text(&task.service_annotations.name, path, mount)));
    }
    all.into_iter().collect()
}

/// Returns the same warnings for a volume, by its running tasks.
pub fn of_volume(view: &View, name: &str) -> Vec<String> {
    let mut all = BTreeSet::new();
    for task in users(view, name) {
        let Owner { service, annotations, slot } = Owner::of(&task);
        let is_it = |mount: &Mount| {
            template::task::name(&mount.source, service, annotations, slot).is_some_and(|own| own == name)
        };
        let found = hiding(&task.spec, reported(&task)).filter(|(_, mount)| is_it(mount));
        all.extend(found.map(|(path, mount)| text(&annotations.name, path, mount)));
    }
    all.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use swarm_types::container::VolumeMount;

    use super::*;

    #[test]
    fn the_innermost_mount_decides() {
        // Mounts as source and target; whether `/db/data` gets an anonymous volume; the named volume that it hides.
        for (mounts, is_anonymous, hidden) in [
            (&[("a", "/db")][..], true, Some("a")),
            (&[("a", "/db/")], true, Some("a")),
            (&[("a", "/db/data/")], false, None),
            (&[("a", "/db"), ("", "/db/data")], false, None),
            (&[("a", "/db/dat")], true, None),
            (&[("a", "/db/data/sub")], true, None),
            (&[("", "/db")], true, None),
            (&[], true, None),
        ] {
            let mut spec = TaskSpec::default();
            spec.container.mounts.extend(mounts.iter().map(|&(source, target)| {
                let kind = MountKind::Volume(VolumeMount::default());
                Mount { kind, source: source.into(), target: target.into(), read_only: false }
            }));
            let paths = ["/db/data".to_owned()];
            assert_eq!(unmounted(&spec, &paths).count(), usize::from(is_anonymous), "{mounts:?}");
            assert_eq!(
                hiding(&spec, &paths).next().map(|(_, mount)| mount.source.as_str()),
                hidden,
                "{mounts:?}"
            );
        }
    }
}
