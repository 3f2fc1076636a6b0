//! Checks if a volume's directory on this node belongs to the current volume of that name, which may have been removed
//! and created again with other options while the node was offline.

use std::fs;
use std::path::Path;

use swarm_types::container::VolumeMount;
use swarm_types::volume::replaced::replaced_at;

use super::{Record, VolumeError, Volumes, disk};

/// Least distance between generations from before and after a restore of the cluster, which skips 2^32 versions.
const RESTORE_GAP: u64 = 1 << 31;

/// True if data of this generation is of a volume that was removed before the one of the generation `current` was created. A
/// restored cluster also creates the volumes again that are only missing from its backup, and their data must stay.
pub(super) fn is_outdated(generation: u64, current: u64) -> bool {
    generation > 0 && (1..RESTORE_GAP).contains(&current.saturating_sub(generation))
}

/// Reason why the directory does not belong to the requested volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outdated {
    /// The volume of this directory was removed, or has a lower generation.
    Removed,
    /// The options of the mounted file system are not the volume's current ones. The directory has no data of its own.
    Mounted,
}

impl Volumes {
    /// Returns the reason why the directory of this name must make way before a container gets the volume; none if it
    /// is the right one, or does not exist.
    ///
    /// # Errors
    /// If its files cannot be read.
    pub fn outdated(&self, name: &str, mount: &VolumeMount) -> Result<Option<Outdated>, VolumeError> {
        if !self.exists(name).map_err(|source| disk("read", name, source))? {
            return Ok(None);
        }
        let record = self.record(name).map_err(|source| disk("read", name, source))?;
        // Kept data has the generation of the volume that it came from.
        let generation = record.generation.filter(|_| replaced_at(name).is_none());
        Ok(outdated(&Record { generation, ..record }, mount))
    }

    /// Clears the generations of all volumes. Those of the next cluster are unrelated, and must not cause a removal.
    pub fn clear_generations(&self) -> Result<(), VolumeError> {
        let all = self.list_reachable().map_err(|source| disk("read", "records", source))?;
        let mut numbered = all.iter().filter(|(_, record)| record.generation.unwrap_or(0) > 0);
        numbered.try_for_each(|(name, _)| self.commit_change(name, |record| record.generation = Some(0)))
    }

    /// Returns the record of a volume for a container, after updating it with the managers' current data.
    pub(super) fn adopt(&self, name: &str, mount: &VolumeMount) -> Result<Record, VolumeError> {
        let failed = |source| disk("read", name, source);
        let record = self.record(name).map_err(failed)?;
        let takes_options = record.options.is_empty() && !mount.options.is_empty();
        if takes_options && !is_empty(&self.data(name)) {
            let path = self.data(name);
            let path = path.display();
            if record.generation.is_none_or(|generation| generation == mount.generation) {
                // Earlier releases did not mount this volume for `docker run`, or if its name was a template. Their data is
                // used as it is.
                tracing::warn!(volume.name = name, %path, "volume not mounted: move the files of an older release away, then remove the volume here");
                return Ok(record);
            }
            tracing::warn!(volume.name = name, %path, "mounted file system of a volume hides older files in its directory");
        }
        if !takes_options && record.generation.unwrap_or(0) >= mount.generation {
            return Ok(record);
        }
        self.change(name, |record| {
            record.generation = record.generation.max(Some(mount.generation));
            if takes_options {
                record.options.clone_from(&mount.options);
            }
        })?;
        self.record(name).map_err(failed)
    }
}

fn outdated(record: &Record, mount: &VolumeMount) -> Option<Outdated> {
    let known = record.generation.unwrap_or(0);
    if record.is_removed || is_outdated(known, mount.generation) {
        return Some(Outdated::Removed);
    }
    // The spec of a container that users start on a worker does not describe the volume.
    let is_told = mount.generation > 0 || !mount.options.is_empty();
    let differs = is_told && !record.options.is_empty() && record.options != mount.options;
    differs.then_some(Outdated::Mounted)
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(device: &str) -> std::collections::BTreeMap<String, String> {
        [("device".to_owned(), device.to_owned())].into()
    }

    #[test]
    fn a_folder_is_of_the_volume_that_managers_mean() {
        let record = |generation: Option<u64>, device: &str| Record {
            generation,
            options: if device.is_empty() { Default::default() } else { options(device) },
            ..Record::default()
        };
        let mount = |generation: u64, device: &str| VolumeMount {
            generation,
            options: if device.is_empty() { Default::default() } else { options(device) },
            ..VolumeMount::default()
        };
        let (removed, mounted) = (Some(Outdated::Removed), Some(Outdated::Mounted));
        for (known, wanted, expected) in [
            (record(Some(5), ""), mount(5, ""), None),
            (record(Some(5), ""), mount(9, ""), removed),
            // The volume is missing from the backup that the cluster was restored from.
            (record(Some(5), ""), mount(3 + (1 << 32), ""), None),
            (record(Some(1 << 32), ""), mount(4 + (1 << 32), ""), removed),
            // A task of an earlier volume, which was removed since.
            (record(Some(9), ""), mount(5, ""), None),
            (record(Some(9), ""), mount(0, ""), None),
            // Data of the first releases, and of `docker run` on a worker.
            (record(None, ""), mount(9, ""), None),
            (record(Some(0), ""), mount(9, ""), None),
            (record(None, ":/wrong"), mount(0, ":/right"), mounted),
            (record(Some(5), ":/a"), mount(5, ":/a"), None),
            (record(Some(5), ":/a"), mount(0, ""), None),
            (record(None, ":/a"), mount(5, ""), mounted),
        ] {
            assert_eq!(outdated(&known, &wanted), expected, "{known:?} {wanted:?}");
        }
    }
}
