//! Volumes and directories that pass from one service to another.

use std::path::Path;

use crate::container::{Mount, MountKind};
use crate::id::ServiceId;
use crate::meta::Annotations;
use crate::service::ServiceSpec;
use crate::task::TaskSpec;
use crate::template::task as template;
use crate::volume::directory::{may_hold_data, normalize};

/// A service that must have stopped writing before another one starts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EarlierWriter {
    /// Id of the service, which may have been removed.
    pub service: ServiceId,
    /// Name of the service.
    pub name: String,
    /// Name of the volume, or path of the directory.
    pub place: String,
}

/// Returns the names of the volumes and the paths of the directories to which a template can write. A name that depends on
/// the slot is that of the first.
fn places<'a>(task: &'a TaskSpec, owner: &'a Annotations) -> impl Iterator<Item = String> + use<'a> {
    let holds_data = |mount: &&Mount| may_hold_data(mount) || matches!(mount.kind, MountKind::Volume(_));
    let writable = task.container.mounts.iter().filter(|mount| !mount.read_only && !mount.source.is_empty());
    writable.filter(holds_data).filter_map(move |mount| {
        let source = &mount.source;
        let is_private = |field| source.contains(field);
        if [".Service.ID", ".Task.ID", ".Task.Name"].into_iter().any(is_private) {
            return None;
        }
        match template::name(source, &ServiceId::default(), owner, 1) {
            Some(name) => Some(normalize(&name)),
            // It depends on the node, and may be the same for another service there.
            None => (!is_private(".Service")).then(|| normalize(source)),
        }
    })
}

/// True if a template can write to this volume, or to this directory or one that contains it or lies in it.
pub fn writes_to(task: &TaskSpec, owner: &Annotations, place: &str) -> bool {
    places(task, owner).any(|own| Path::new(&own).starts_with(place) || Path::new(place).starts_with(&own))
}

/// Returns the places of `giver` to which another service begins to write when its spec changes from `old` to `new`.
pub fn taken_over(giver: &ServiceSpec, old: Option<&ServiceSpec>, new: &ServiceSpec) -> Vec<String> {
    let writes = |spec: &ServiceSpec, place: &str| writes_to(&spec.task, &spec.annotations, place);
    let is_new = |place: &String| writes(new, place) && !old.is_some_and(|old| writes(old, place));
    places(&giver.task, &giver.annotations).filter(is_new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::VolumeMount;
    use crate::testing::service;

    fn with_mount(name: &str, source: &str) -> ServiceSpec {
        let (source, read_only) = source.strip_suffix(":ro").map_or((source, false), |source| (source, true));
        let kind = match source.starts_with('/') {
            true => MountKind::Bind {
                propagation: Default::default(),
                recursive: true,
                writable_below: false,
                make_source: false,
                follow: Default::default(),
            },
            false => MountKind::Volume(VolumeMount::default()),
        };
        let mount = Mount { kind, source: source.into(), target: "/data".into(), read_only };
        service(name).with(|_, task| task.container.mounts.push(mount)).build()
    }

    #[test]
    fn only_a_new_writer_of_the_same_files_takes_over() {
        for (given, taken, is_same) in [
            ("data", "data", true),
            ("data", "data2", false),
            ("data", "data:ro", false),
            ("data:ro", "data", false),
            ("data-{{.Task.Slot}}", "data-{{.Task.Slot}}", true),
            ("data-{{.Node.ID}}", "data-{{.Node.ID}}", true),
            ("{{.Service.Name}}", "{{.Service.Name}}", false),
            ("{{.Service.Name}}", "old", true),
            ("data-{{.Task.ID}}", "data-{{.Task.ID}}", false),
            ("/srv/db/", "/srv/db", true),
            ("/srv/db", "/srv/db/16", true),
            ("/srv/db", "/srv/db2", false),
            ("/run/docker.sock", "/run/docker.sock", false),
        ] {
            let (giver, taker) = (with_mount("old", given), with_mount("new", taken));
            assert_eq!(!taken_over(&giver, None, &taker).is_empty(), is_same, "{given} {taken}");
            assert!(taken_over(&giver, Some(&taker), &taker).is_empty(), "it has written there before");
        }
    }
}
