//! Mounts of a container in `docker ps` and `docker inspect`.

use swarm_types::container::volume::{DATA_DIR, VOLUMES_DIR, named};
use swarm_types::container::{Mount, MountKind};
use swarm_types::task::Task;

use crate::container;
use crate::summary::MountPoint;

/// Returns the mounts of a container. `of_image`: mount points of the image's volumes. Clients that recreate a
/// container reuse the volumes of the old one by name.
pub fn mounts(task: &Task, of_image: &[String]) -> Vec<MountPoint> {
    named(task.id, &task.spec.container.mounts, of_image).iter().map(mount_point).collect()
}

fn mount_point(mount: &Mount) -> MountPoint {
    let mut spec = container::mount(mount).as_object().cloned().unwrap_or_default();
    spec.retain(|field, _| field != "Type" && field != "Source");
    let common = MountPoint {
        source: mount.source.clone(),
        spec,
        destination: mount.target.clone(),
        is_writable: !mount.read_only,
        mode: if mount.read_only { "ro" } else { "" }.into(),
        ..MountPoint::default()
    };
    match &mount.kind {
        MountKind::Bind { propagation, .. } => {
            MountPoint { kind: "bind".into(), propagation: propagation.as_str().into(), ..common }
        }
        MountKind::Tmpfs { .. } => MountPoint { kind: "tmpfs".into(), source: String::new(), ..common },
        MountKind::Volume(_) => {
            MountPoint { kind: "volume".into(), name: mount.source.clone(), driver: "local".into(), ..common }
        }
    }
}

/// Replaces the names of volumes in `Source` by the directories with their data, where scripts for backups look for them.
/// `state_dir`: that of the daemon on the container's node.
pub fn locate_volumes(mounts: &mut [MountPoint], state_dir: &str) {
    for mount in mounts.iter_mut().filter(|mount| !mount.name.is_empty()) {
        mount.source = format!("{state_dir}/{VOLUMES_DIR}/{}/{DATA_DIR}", mount.name);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::{Value, json};
    use swarm_types::container::VolumeMount;

    use super::*;

    /// Fields of `MountPoint` in Docker's API.
    #[test]
    fn mounts_have_dockers_fields() {
        let mount = |kind: MountKind, source: &str, target: &str, read_only| Mount {
            kind,
            source: source.into(),
            target: target.into(),
            read_only,
        };
        let mut task = Task { id: "t1".into(), ..Task::default() };
        Arc::make_mut(&mut task.spec).container.mounts = vec![
            mount(MountKind::default(), "/srv", "/s", true),
            mount(MountKind::Volume(VolumeMount::default()), "data", "/d", false),
        ];
        let mut shown = mounts(&task, &["/i".into()]);
        locate_volumes(&mut shown, "/var/lib/swarmd");
        let shown = json!(shown);
        let fields = |mount: &Value| {
            let names = ["Type", "Source", "Destination", "Mode", "RW", "Propagation"];
            names.iter().map(|name| mount[*name].clone()).collect::<Value>()
        };
        assert_eq!(fields(&shown[0]), json!(["bind", "/srv", "/s", "ro", false, "rprivate"]));
        assert_eq!(
            fields(&shown[1]),
            json!(["volume", "/var/lib/swarmd/volumes/data/_data", "/d", "", true, ""])
        );
        assert_eq!((&shown[1]["Name"], &shown[2]["Name"]), (&json!("data"), &json!("t1-1")));
    }
}
