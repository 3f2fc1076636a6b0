//! Removes images: first names, then the image without names, then all files to which nothing refers.

use std::fmt;
use std::fs;
use std::path::PathBuf;

use swarm_sys::tree;

use super::digest::Digest;
use super::error::{RemoveError, StoreError};
use super::index::Index;
use super::reference::Reference;
use super::store::{Image, ImageStore, State};

/// A removed name or image. Printed as in Docker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removed {
    /// A name.
    Untagged(String),
    /// An image.
    Deleted(Digest),
}

impl fmt::Display for Removed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Removed::Untagged(name) => write!(f, "Untagged: {name}"),
            Removed::Deleted(id) => write!(f, "Deleted: {id}"),
        }
    }
}

impl ImageStore {
    /// Removes a name, and deletes the image if that was its last tag or if it was given by its ID. An image in use
    /// only loses names, and its last name only with `force`. Blocks on the disk.
    pub fn remove(&self, reference: &str, force: bool) -> Result<Vec<Removed>, RemoveError> {
        let mut state = self.inner.state();
        let id = state.find(reference).ok_or_else(|| RemoveError::NoSuchImage(reference.to_string()))?;
        let names: Vec<String> = state.index.names_of(&id).map(str::to_string).collect();
        let going = going(reference, &names);
        let by_id = !going
            .iter()
            .any(|n| Reference::parse(reference).is_ok_and(|r| r.canonical().to_string() == **n));
        let tags = names.iter().filter(|n| !n.contains('@')).count();
        if by_id && tags > 1 && !force {
            return Err(RemoveError::ManyNames { image: id.short().to_string() });
        }
        let last = going.len() == names.len();
        let owner = state.leases.iter().find(|(_, lease)| lease.image == id).map(|(owner, _)| owner.clone());
        if let (true, false, Some(owner)) = (last, force, &owner) {
            let (reference, owner) = (reference.to_string(), owner.clone());
            return Err(RemoveError::InUse { reference, owner, image: id.short().to_string() });
        }
        let mut index = state.index.clone();
        let mut removed = untag(&mut index, &going);
        if last && owner.is_none() {
            index.images.remove(&id);
            removed.push(Removed::Deleted(id.clone()));
        }
        self.inner.save(&mut state, index)?;
        drop(state);
        self.collect()?;
        Ok(removed)
    }

    /// Deletes images for which `may_go` is true and that no container uses. Blocks on the disk.
    pub fn prune_if(&self, may_go: &dyn Fn(&Image) -> bool) -> Result<Vec<Removed>, StoreError> {
        let mut state = self.inner.state();
        let mut index = state.index.clone();
        let mut removed = Vec::new();
        for id in state.index.images.keys() {
            let is_held = state.leases.values().any(|lease| lease.image == *id);
            if is_held || !may_go(&self.image(&state, id)) {
                continue;
            }
            let names: Vec<String> = state.index.names_of(id).map(str::to_string).collect();
            removed.extend(untag(&mut index, &names));
            index.images.remove(id);
            removed.push(Removed::Deleted(id.clone()));
        }
        self.inner.save(&mut state, index)?;
        drop(state);
        self.collect()?;
        Ok(removed)
    }

    /// Removes every layer and blob that is not in use.
    pub fn collect(&self) -> Result<(), StoreError> {
        let condemned = {
            let mut state = self.inner.state();
            let known = &state.index.images;
            let gone: Vec<Digest> =
                state.configs.keys().filter(|id| !known.contains_key(id)).cloned().collect();
            gone.iter().for_each(|id| drop(state.configs.remove(id)));
            self.condemn(&mut state).map_err(StoreError::of("collect unused layers"))?
        };
        for path in condemned {
            let done = if path.is_dir() { tree::remove_if_exists(&path) } else { fs::remove_file(&path) };
            done.map_err(StoreError::of("remove unused layers"))?;
        }
        Ok(())
    }

    /// Removes unused content after the disk was full: parts of an image that does not fit are useless for another
    /// attempt, and other programs need the space.
    pub async fn make_room(&self) {
        let store = self.clone();
        let collected = tokio::task::spawn_blocking(move || store.collect()).await;
        if let Ok(Err(error)) = collected {
            tracing::warn!(%error, "unused layers cannot be removed");
        }
    }

    /// Moves unused content to `tmp`, each entry in one step, so that no other operation finds it incomplete.
    fn condemn(&self, state: &mut State) -> std::io::Result<Vec<PathBuf>> {
        let live = state.live();
        let mut condemned = Vec::new();
        for dir in ["layers", "parents", "blobs/sha256"] {
            for entry in fs::read_dir(self.inner.root.join(dir))? {
                let entry = entry?;
                let digest = entry.file_name().to_str().and_then(Digest::from_hex);
                if digest.as_ref().is_some_and(|d| live.contains(d)) {
                    continue;
                }
                let temp = self.inner.temp_path();
                fs::rename(entry.path(), &temp)?;
                condemned.push(temp);
                if let Some(digest) = digest.filter(|_| dir == "layers") {
                    state.layers.remove(&digest);
                }
            }
        }
        Ok(condemned)
    }
}

/// Returns the names to remove: the given one, with its last tag also the digests; all if it is an image ID.
fn going(reference: &str, names: &[String]) -> Vec<String> {
    let given = Reference::parse(reference).map(|r| r.canonical()).ok();
    let Some(given) = given.filter(|r| names.contains(&r.to_string())) else { return names.to_vec() };
    let parsed: Vec<Reference> = names.iter().filter_map(|n| Reference::parse(n).ok()).collect();
    let other_tag = parsed.iter().any(|n| n.name() == given.name() && n.tag().is_some() && *n != given);
    let goes =
        |n: &&Reference| **n == given || (given.tag().is_some() && !other_tag && n.name() == given.name());
    parsed.iter().filter(goes).map(Reference::to_string).collect()
}

fn untag(index: &mut Index, names: &[String]) -> Vec<Removed> {
    let familiar = |name: &String| Reference::parse(name).map_or_else(|_| name.clone(), |r| r.familiar());
    names
        .iter()
        .inspect(|n| drop(index.references.remove(*n)))
        .map(|n| Removed::Untagged(familiar(n)))
        .collect()
}
