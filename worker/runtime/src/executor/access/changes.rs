//! Lists the files that a container has changed in its image, from the upper directory of the overlay.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use swarm_sys::walk::{Entry, Walk};
use swarm_types::id::TaskId;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::task_access::{ChangedFile, FileChange};

use super::super::temporary;
use crate::container::Containers;

pub(super) fn list(containers: &Containers, task: TaskId) -> Result<Vec<ChangedFile>, ExecError> {
    let config = containers.config(task.as_str());
    let config =
        config.ok_or_else(|| ExecError::Fatal(format!("task {task} has no container on this node")))?;
    containers.check_layer(task.as_str()).map_err(super::super::fatal)?;
    let changes = changes(&containers.changes_dir(task.as_str()), &config.layers);
    Ok(without_mount_points(changes.map_err(temporary)?))
}

/// Paths at which the node mounts its own files in each container. Those that an image lacks are created at the start.
const MOUNT_POINTS: [&str; 6] = ["/dev", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/proc", "/sys"];

/// Leaves out the mount points that the start has created, and directories in which nothing else has changed.
fn without_mount_points(all: Vec<ChangedFile>) -> Vec<ChangedFile> {
    let mut parents = BTreeSet::new();
    let mut kept: Vec<ChangedFile> = Vec::new();
    // Backwards, because the entries of a directory follow it.
    for file in all.into_iter().rev() {
        let is_point = file.change == FileChange::Added && MOUNT_POINTS.contains(&file.path.as_str());
        let has_others = kept.last().is_some_and(|next| Path::new(&next.path).starts_with(&file.path));
        match (is_point || parents.contains(&file.path)) && !has_others {
            true => parents.extend(file.path.rsplit_once('/').map(|(parent, _)| parent.to_owned())),
            false => kept.push(file),
        }
    }
    kept.reverse();
    kept
}

/// Returns all files below `upper`, ordered by name.
fn changes(upper: &Path, layers: &[PathBuf]) -> io::Result<Vec<ChangedFile>> {
    let change = |entry: io::Result<Entry>| {
        let Entry { path, about, .. } = entry?;
        let is_whiteout = about.file_type().is_char_device() && about.rdev() == 0;
        let change = match (is_whiteout, is_in_image(layers, &path)) {
            (true, _) => FileChange::Deleted,
            (false, true) => FileChange::Changed,
            (false, false) => FileChange::Added,
        };
        Ok(ChangedFile { path: format!("/{}", path.display()), change })
    };
    Walk::new(upper)?.map(change).collect()
}

/// True if the topmost layer with an entry at `path` has a file there, not a whiteout.
fn is_in_image(layers: &[PathBuf], path: &Path) -> bool {
    for layer in layers {
        match fs::symlink_metadata(layer.join(path)) {
            Ok(meta) => return !(meta.file_type().is_char_device() && meta.rdev() == 0),
            Err(_) if hides_below(layer, path) => return false,
            Err(_) => {}
        }
    }
    false
}

/// True if a layer has replaced a directory above the path, so that lower layers are hidden.
fn hides_below(layer: &Path, path: &Path) -> bool {
    path.ancestors().skip(1).any(|above| {
        fs::symlink_metadata(layer.join(above)).is_ok_and(|meta| !meta.is_dir())
            || xattr::get(layer.join(above), "trusted.overlay.opaque").is_ok_and(|value| value.is_some())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_that_has_only_run_has_no_changes() {
        use FileChange::{Added, Changed};

        let list = |paths: &[(&str, FileChange)]| -> Vec<ChangedFile> {
            paths.iter().map(|(path, change)| ChangedFile { path: (*path).into(), change: *change }).collect()
        };
        let made = [("/dev", Added), ("/etc", Changed), ("/etc/hosts", Added), ("/proc", Added)];
        assert_eq!(without_mount_points(list(&made)), []);
        let own =
            [("/dev", Added), ("/etc", Changed), ("/etc/app", Added), ("/etc/hosts", Added), ("/x", Added)];
        let expected = [("/etc", Changed), ("/etc/app", Added), ("/x", Added)];
        assert_eq!(without_mount_points(list(&own)), list(&expected));
        let replaced = [("/etc", Changed), ("/etc/hosts", Changed)];
        assert_eq!(without_mount_points(list(&replaced)), list(&replaced));
    }

    #[test]
    fn added_changed_and_deleted_are_told_apart() {
        let dir = tempfile::tempdir().unwrap();
        let [upper, layer] = ["upper", "layer"].map(|name| dir.path().join(name));
        for folder in [upper.join("etc"), layer.join("etc")] {
            fs::create_dir_all(folder).unwrap();
        }
        for file in [upper.join("etc/new"), upper.join("etc/old"), layer.join("etc/old"), layer.join("gone")]
        {
            fs::write(file, "").unwrap();
        }
        let (kind, mode) = (nix::sys::stat::SFlag::S_IFCHR, nix::sys::stat::Mode::empty());
        nix::sys::stat::mknod(&upper.join("gone"), kind, mode, 0).unwrap();
        let found = changes(&upper, &[layer]).unwrap();
        let found: Vec<_> = found.iter().map(|file| (file.path.as_str(), file.change)).collect();
        let expected = [
            ("/etc", FileChange::Changed),
            ("/etc/new", FileChange::Added),
            ("/etc/old", FileChange::Changed),
            ("/gone", FileChange::Deleted),
        ];
        assert_eq!(found, expected);
    }
}
