//! Times of images: their last pull, and the last use of those that no container of this node uses.
//!
//! Each pull writes the files with the image's manifests and its configuration. The latter is also touched when a container
//! of the image is removed: its time is that of the last use.

use std::fs::{self, File};
use std::time::SystemTime;

use nix::sys::stat::futimens;
use nix::sys::time::TimeSpec;

use swarm_types::image::name::digest_in;

use super::digest::Digest;
use super::store::{Image, ImageStore};

/// True if a pull brings the image back, with all its names: a user may have tagged it for another repository.
fn can_be_pulled(image: &Image) -> bool {
    let is_pulled = |tag: &String| digest_in(&image.repo_digests, tag).is_some();
    !image.is_built
        && !image.is_loaded
        && !image.repo_digests.is_empty()
        && image.repo_tags.iter().all(is_pulled)
}

impl ImageStore {
    /// Returns the images that a registry has and no container uses, with the time of their last use.
    pub fn unused(&self) -> Vec<(Image, SystemTime)> {
        let state = self.inner.state();
        let is_held = |id: &Digest| state.leases.values().any(|lease| lease.image == *id);
        let ids = state.index.images.keys().filter(|id| !is_held(id));
        let images = ids.map(|id| self.image(&state, id)).filter(can_be_pulled);
        let with_time = |image: Image| {
            let file = fs::metadata(self.inner.blob_path(&image.id)).ok()?;
            Some((image, file.modified().ok()?))
        };
        images.filter_map(with_time).collect()
    }

    /// Returns the time of the last pull, load, build or push of an image.
    pub fn pulled(&self, id: &Digest) -> Option<SystemTime> {
        let state = self.inner.state();
        let manifests = state.index.images.get(id).into_iter().flat_map(|record| &record.documents);
        let times = manifests.filter_map(|manifest| {
            fs::metadata(self.inner.blob_path(manifest)).and_then(|file| file.modified()).ok()
        });
        times.max()
    }

    /// Records that an image was used. After a failure, the image is removed earlier than others, and pulled again.
    pub(super) fn note_use(&self, id: &Digest) {
        let touched = File::options().write(true).open(self.inner.blob_path(id));
        let now = TimeSpec::UTIME_NOW;
        let noted = touched.and_then(|file| futimens(&file, &now, &now).map_err(Into::into));
        if let Err(error) = noted {
            tracing::debug!(image.id = %id, %error, "last use of an image cannot be recorded");
        }
    }
}
