//! Owners above 65535 of the files in layers and in bind mounts.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File, Metadata};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use swarm_sys::walk::Walk;
use swarm_worker_shim::config::{IdMap, IdRange};

use swarm_worker_image::Digest;

/// Most files of a bind mount that are looked at, because each start waits for it.
const MOST_FILES: usize = 4096;

fn owners(about: &Metadata) -> impl Iterator<Item = u32> + use<> {
    [about.uid(), about.gid()].into_iter().filter(|id| IdMap::may_be_extra(*id))
}

/// Cache of the owners in layers, which never change. Each layer has a symbolic link to `ID,ID,… PATH`.
#[derive(Debug, Clone)]
pub(crate) struct LayerOwners(PathBuf);

impl LayerOwners {
    /// Removes the entries of layers that are gone from `dir`, which is created for the first one.
    pub(crate) fn open(dir: PathBuf) -> Self {
        for link in fs::read_dir(&dir).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if !read(&link).is_some_and(|(_, layer)| layer.exists()) {
                drop(fs::remove_file(link)); // the next daemon tries again
            }
        }
        Self(dir)
    }

    /// Returns the ids in a layer that are not in every [`IdMap`], as many as one can have.
    pub(crate) fn of(&self, layer: &Path) -> Vec<u32> {
        let link = self.0.join(Digest::of(layer.as_os_str().as_encoded_bytes()).hex());
        if let Some((ids, _)) = read(&link) {
            return ids;
        }
        let (mut ids, mut is_complete) = (BTreeSet::new(), true);
        let Ok(entries) = Walk::new(layer) else { return Vec::new() };
        for entry in entries {
            is_complete &= entry.map(|entry| ids.extend(owners(&entry.about))).is_ok();
        }
        let ids: Vec<u32> = ids.into_iter().take(IdMap::SPARE.len()).collect();
        if is_complete {
            let list: Vec<String> = ids.iter().map(ToString::to_string).collect();
            let text = format!("{} {}", list.join(","), layer.display());
            drop(fs::create_dir_all(&self.0).and_then(|()| symlink(text, link))); // only saves time
        }
        ids
    }
}

fn read(link: &Path) -> Option<(Vec<u32>, PathBuf)> {
    let text = fs::read_link(link).ok()?;
    let (ids, layer) = text.to_str()?.split_once(' ')?;
    Some((ids.split(',').filter_map(|id| id.parse().ok()).collect(), layer.into()))
}

/// Adds the ids in a host's directory that are not in every [`IdMap`]. Returns false if it has too many files to find them all.
///
/// Nothing is added if its own owner is such an id, because the supervisor then starts the container without a user namespace.
pub(crate) fn in_bind(source: &Path, ids: &mut BTreeSet<u32>) -> bool {
    let mut left = MOST_FILES;
    let is_ordinary = |about: &Metadata| about.is_dir() && about.uid().max(about.gid()) < IdRange::SIZE;
    let top = fs::metadata(source).ok().filter(is_ordinary).map(|_| source.to_owned());
    let mut ahead = VecDeque::from_iter(top);
    while let Some(path) = ahead.pop_front().filter(|_| left > 0) {
        // A container may have replaced it with a pipe, whose `open` would block.
        let Ok(dir) =
            nix::fcntl::open(&path, OFlag::O_PATH | OFlag::O_CLOEXEC, nix::sys::stat::Mode::empty())
        else {
            continue;
        };
        for entry in fs::read_dir(&path).into_iter().flatten().flatten().take(left) {
            left -= 1;
            // Other mounts are left out: a file server may not respond.
            let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC);
            let file =
                openat2(&dir, entry.file_name().as_os_str(), how.resolve(ResolveFlag::RESOLVE_NO_XDEV));
            let Some(about) = file.ok().and_then(|file| File::from(file).metadata().ok()) else { continue };
            ids.extend(owners(&about));
            ahead.extend(about.is_dir().then(|| entry.path()));
        }
    }
    left > 0
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::chown;

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn the_owners_of_a_layer_are_read_once_and_forgotten_with_it() {
        let dir = tempfile::tempdir().unwrap();
        let (layer, cache) = (dir.path().join("a layer"), dir.path().join("cache"));
        fs::create_dir_all(layer.join("deep/er")).unwrap();
        chown(layer.join("deep/er"), Some(197_609), Some(33)).unwrap();
        assert_eq!(LayerOwners::open(cache.clone()).of(&layer), [197_609]);
        fs::remove_dir(layer.join("deep/er")).unwrap();
        assert_eq!(LayerOwners::open(cache.clone()).of(&layer), [197_609]);
        fs::remove_dir_all(&layer).unwrap();
        LayerOwners::open(cache.clone());
        assert_eq!(fs::read_dir(cache).unwrap().count(), 0);
    }
}
