//! Volumes that an image declares below a mount of a task. An empty one is part of that mount, so that its data outlives the task.

use std::io;
use std::path::{Path, PathBuf};

use swarm_types::container::Mount;
use swarm_types::container::volume::is_in_writable_mount;
use swarm_types::task::Task;
use swarm_worker_core::image_config::ImageConfig;
use swarm_worker_executor::ExecError;
use swarm_worker_image::Image;
use swarm_worker_image::view::View;

use super::RuntimeExecutor;
use super::config::image_config;

/// Returns the settings of an image without the volumes that are part of one of the mounts, and those volumes. They are none if
/// it declares no volume, and for a standalone container.
pub(super) fn split(task: &Task, image: &Image, mounts: &[Mount]) -> (ImageConfig, Option<Vec<String>>) {
    let mut config = image_config(image);
    if task.is_standalone() || config.volumes.is_empty() {
        return (config, None);
    }
    let view = View::of_layers(&image.layers);
    let is_part = |path: &mut String| is_in_writable_mount(mounts, path) && is_empty(&view, path);
    let parts = config.volumes.extract_if(.., is_part).collect();
    (config, Some(parts))
}

/// False if the image has files there, such as `node_modules` below the mount of a checkout, or a link that leads elsewhere.
fn is_empty(view: &View, path: &str) -> bool {
    let is_empty = || -> io::Result<bool> {
        // The paths of a view are relative.
        let found = view.resolve(Path::new(path))?;
        let has_link = Path::new("/").join(&found) != Path::new("/").join(path);
        Ok(!has_link
            && view.find(&found)?.is_none_or(|one| one.about.is_dir())
            && view.list(&found)?.is_empty())
    };
    is_empty().unwrap_or(false)
}

impl RuntimeExecutor {
    /// Returns the volumes of a container's image that are not part of a mount.
    pub(super) fn image_volumes(&self, id: &str) -> Vec<String> {
        let mut paths = self.images.volumes_of(id);
        if !paths.is_empty() {
            let config = self.containers.with(id).config(id);
            let in_mounts = config.and_then(|config| config.image_directories).unwrap_or_default();
            paths.retain(|path| !in_mounts.contains(path));
        }
        paths
    }

    /// Moves the data of an ended task into its mounts, if it still has anonymous volumes in their place.
    pub(super) async fn carry_over(&self, id: &str) -> Result<(), ExecError> {
        let mut paths = self.images.volumes_of(id);
        let config = (!paths.is_empty()).then(|| self.containers.tasks.config(id)).flatten();
        let Some(config) = config.filter(|config| config.image_directories.is_none()) else { return Ok(()) };
        let layers: Vec<PathBuf> = config.layers.iter().rev().cloned().collect();
        paths.retain(|path| is_empty(&View::of_layers(&layers), path));
        self.volumes.carry_over(id, config, paths).await
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_the_image_decides_whether_a_volume_is_empty() {
        let layer = tempfile::tempdir().unwrap();
        for directory in ["db/empty", "db/full", "etc"] {
            fs::create_dir_all(layer.path().join(directory)).unwrap();
        }
        fs::write(layer.path().join("db/full/seed"), "").unwrap();
        std::os::unix::fs::symlink("empty", layer.path().join("db/link")).unwrap();
        let view = View::of_layers(&[layer.path().to_owned()]);
        for path in ["/db/empty", "db/empty/", "/db/missing", "/etc"] {
            assert!(is_empty(&view, path), "{path}");
        }
        for path in ["/db/full", "/db/full/seed", "/db/link"] {
            assert!(!is_empty(&view, path), "{path}");
        }
    }
}
