//! [`Reusable`]: what a node keeps from one standby copy to the next, so that only changed files are cloned and sent.
//!
//! Only this process knows these trees. Their directories have no record, so the next daemon removes them and copies everything once.
//! A snapshot with a record is never changed.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use swarm_types::container::volume::DATA_DIR;
use swarm_types::id::SnapshotId;
use swarm_types::volume::snapshot::VolumeSnapshot;
use swarm_worker_executor::volume::VolumeContent;

use super::super::delta::{self, Delta};
use super::super::{VolumeError, Volumes, disk};
use super::index::Index;
use super::pin::Pin;
use super::tree::Tree;
use super::{Pinned, clone_tree};

/// Directory for the entries that a delta replaces, beside the files of a [`Mirror`].
const FORMER: &str = "former";

/// Trees by the name of their volume.
#[derive(Clone, Default)]
pub(crate) struct Reusable(Arc<Mutex<BTreeMap<String, Trees>>>);

#[derive(Default)]
struct Trees {
    /// Indexes of the standby snapshots that exist; not empty.
    indexes: BTreeMap<SnapshotId, Arc<Index>>,
    /// The snapshot that was removed last. The next one begins with its files.
    spare: Option<(Pin, Arc<Index>)>,
    mirror: Option<Mirror>,
}

/// On the standby node: a tree to which deltas are applied, and of which snapshots are taken as of a volume.
pub(crate) struct Mirror {
    pin: Pin,
    /// Snapshot to which it is equal; none: it has a delta that is not stored yet.
    equals: Option<SnapshotId>,
}

impl Mirror {
    /// Applies a delta to the base. An error removes the mirror.
    pub(crate) fn apply(mut self, from: &mut impl Read) -> io::Result<(Mirror, VolumeContent)> {
        self.equals.take().ok_or_else(|| io::Error::other("a delta has no base"))?;
        let content = delta::apply(from, &self.pin.dir.join(DATA_DIR), &self.pin.dir.join(FORMER))?;
        Ok((self, content))
    }
}

impl Reusable {
    fn with<T>(&self, name: &str, get: impl FnOnce(&mut Trees) -> Option<T>) -> Option<T> {
        lock(&self.0).get_mut(name).and_then(get)
    }

    fn index(&self, name: &str, id: &SnapshotId) -> Option<Arc<Index>> {
        self.with(name, |trees| trees.indexes.get(id).cloned())
    }

    pub(super) fn add(&self, about: &VolumeSnapshot, index: Index) {
        lock(&self.0).entry(about.volume.clone()).or_default().indexes.insert(about.id, Arc::new(index));
    }

    /// Takes over a snapshot whose record is removed from the disk. Returns the pins of all that is of no use any more.
    pub(super) fn retire(&self, pin: Pin) -> Vec<Pin> {
        let mut names = pin.dir.iter().rev().map(|name| name.to_string_lossy().into_owned());
        let (id, name) =
            (SnapshotId::new(names.next().unwrap_or_default()), names.next().unwrap_or_default());
        let mut all = lock(&self.0);
        let Some(trees) = all.get_mut(&name) else { return vec![pin] };
        let Some(index) = trees.indexes.remove(&id) else { return vec![pin] };
        let mut unused: Vec<Pin> =
            trees.spare.replace((pin, index)).map(|(pin, _)| pin).into_iter().collect();
        unused.extend(trees.mirror.take_if(|mirror| mirror.equals == Some(id)).map(|mirror| mirror.pin));
        if trees.indexes.is_empty() {
            unused.extend(trees.spare.take().map(|(pin, _)| pin));
            all.remove(&name);
        }
        unused
    }

    /// Begins a tree at the unused path `data`, with the files of the spare if there is one.
    pub(super) fn tree_at(&self, name: &str, data: PathBuf) -> io::Result<Tree> {
        // A move or a restore may still read it.
        match self.with(name, |trees| trees.spare.take()).filter(|(pin, _)| pin.is_only()) {
            Some((pin, index)) => {
                fs::rename(pin.dir.join(DATA_DIR), &data)?;
                Ok(Tree::with_index(data, Arc::unwrap_or_clone(index)))
            }
            None => fs::create_dir(&data).map(|()| Tree::new(data)),
        }
    }
}

impl Volumes {
    /// True if a volume was equal to its standby snapshot when this was called. False in any doubt, as after a restart.
    pub fn is_unchanged(&self, name: &str, id: &SnapshotId) -> bool {
        self.reusable.index(name, id).is_some_and(|index| index.is_current(&self.data(name)).unwrap_or(false))
    }

    /// Removes all spares, which keep the blocks of deleted data. Returns true if there was one.
    pub(crate) fn remove_spares(&self) -> io::Result<bool> {
        let spares: Vec<_> =
            lock(&self.reusable.0).values_mut().filter_map(|trees| trees.spare.take()).collect();
        let has_spares = !spares.is_empty();
        spares.into_iter().try_for_each(|(pin, _)| pin.release()).map(|()| has_spares)
    }

    /// Returns the differences between two snapshots of a volume; none if they are not known.
    pub(crate) fn delta(&self, base: &Pinned, later: &Pinned) -> Option<Delta> {
        let index = |snapshot: &Pinned| self.reusable.index(&snapshot.about.volume, &snapshot.about.id);
        Some(index(later)?.delta_from(&*index(base)?))
    }

    /// Returns a mirror that is equal to `base`.
    pub(crate) fn mirror_of(&self, base: &Pinned) -> io::Result<Mirror> {
        let (name, equals) = (&base.about.volume, Some(base.about.id));
        let kept = self.reusable.with(name, |trees| trees.mirror.take());
        if let Some(mirror) = kept.filter(|mirror| mirror.equals == equals) {
            return Ok(mirror);
        }
        let pin =
            self.create_snapshot_dir(name, &self.new_snapshot_id())?.ok_or(io::ErrorKind::AlreadyExists)?;
        let data = pin.dir.join(DATA_DIR);
        fs::create_dir(&data)?;
        clone_tree(base.data(), &data)?;
        Ok(Mirror { pin, equals })
    }

    /// Stores a snapshot of a mirror with a delta, unless that snapshot exists, and keeps the mirror for the next delta.
    pub(crate) fn store_mirror(
        &self,
        mirror: Mirror,
        about: &VolumeSnapshot,
        generation: u64,
    ) -> Result<(), VolumeError> {
        let name = &about.volume;
        let taking = match mirror.equals {
            Some(_) => Err(io::Error::other("no data has arrived")),
            None => self.begin_taking(mirror.pin.dir.join(DATA_DIR), about.clone(), generation),
        };
        let Some(mut taking) = taking.map_err(|source| disk("store a snapshot of", name, source))? else {
            return Ok(());
        };
        taking.pass(None)?;
        taking.finish(Duration::ZERO)?;
        let mirror = Mirror { equals: Some(about.id), ..mirror };
        drop(self.reusable.with(name, |trees| trees.mirror.replace(mirror)));
        Ok(())
    }
}
