//! Leases: each keeps the image of a container. A leased image is not deleted, and neither are its layers.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use swarm_sys::file::remove_if_exists;

use super::digest::Digest;
use super::error::{LeaseError, StoreError};
use super::store::{Image, ImageStore, State};

/// Image and layers that a container uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lease {
    pub(crate) image: Digest,
    /// Layers of the image, as the index may lose the image (if it is damaged, for example) while the container runs.
    pub(crate) layers: Vec<Digest>,
}

impl Lease {
    /// Returns the content of the file: one digest on each line, the image's first.
    fn text(&self) -> String {
        let all = [&self.image].into_iter().chain(&self.layers);
        all.map(|digest| format!("{}\n", digest.as_str())).collect()
    }

    fn parse(text: &str) -> Option<Lease> {
        let mut digests = text.lines().map(|line| Digest::parse(line).ok());
        Some(Lease { image: digests.next()??, layers: digests.collect::<Option<_>>()? })
    }
}

impl ImageStore {
    /// Keeps `image` (a name or an ID) for `owner` until [`release`](Self::release), even after a restart. A second
    /// lease of the same owner replaces the first. Not synced to disk: after a power loss, no container runs that needs
    /// it.
    pub fn lease(&self, owner: &str, image: &str) -> Result<Image, LeaseError> {
        check_owner(owner)?;
        let find =
            |state: &State| state.find(image).ok_or_else(|| LeaseError::NoSuchImage(image.to_string()));
        let mut state = self.inner.state();
        let mut id = find(&state)?;
        if !self.inner.has_parents(&id) {
            // Images of version 0.1 have none: it is created once, without the lock, so that no other caller waits.
            let layers = state.index.images[&id].layers.clone();
            drop(state);
            self.make_parents(&id, &layers)?;
            state = self.inner.state();
            id = find(&state)?;
        }
        let lease = Lease { image: id.clone(), layers: state.index.images[&id].layers.clone() };
        if state.leases.get(owner) != Some(&lease) {
            let temp = self.inner.temp_path();
            let written = fs::write(&temp, lease.text())
                .and_then(|()| fs::rename(&temp, self.inner.root.join("leases").join(owner)));
            written
                .inspect_err(|_| drop(fs::remove_file(&temp)))
                .map_err(StoreError::of(format!("write lease of {owner}")))?;
            state.leases.insert(owner.to_string(), lease);
        }
        Ok(self.image(&state, &id))
    }

    /// Releases the lease of `owner`. False if there was none.
    pub fn release(&self, owner: &str) -> Result<bool, StoreError> {
        let mut state = self.inner.state();
        let Some(lease) = state.leases.remove(owner) else { return Ok(false) };
        self.note_use(&lease.image);
        remove_if_exists(&self.inner.root.join("leases").join(owner))
            .map_err(StoreError::of(format!("remove lease of {owner}")))?;
        Ok(true)
    }

    /// Returns the image that `owner` has leased, if the index still has it.
    pub fn leased(&self, owner: &str) -> Option<Image> {
        let state = self.inner.state();
        let id = state.find(state.leases.get(owner)?.image.as_str())?;
        Some(self.image(&state, &id))
    }

    /// Returns the leased images by owner, for a comparison with the existing containers.
    pub fn leases(&self) -> BTreeMap<String, Digest> {
        let state = self.inner.state();
        state.leases.iter().map(|(owner, lease)| (owner.clone(), lease.image.clone())).collect()
    }
}

fn check_owner(owner: &str) -> Result<(), LeaseError> {
    let word = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    let good = (1..=128).contains(&owner.len()) && !owner.starts_with('.') && owner.bytes().all(word);
    if good { Ok(()) } else { Err(LeaseError::Owner(owner.to_string())) }
}

/// Reads all leases. Those that cannot be parsed are ignored.
pub(crate) fn read_leases(dir: &Path) -> io::Result<BTreeMap<String, Lease>> {
    let mut leases = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let lease = fs::read_to_string(entry.path()).ok().and_then(|text| Lease::parse(&text));
        if let (Ok(owner), Some(lease)) = (entry.file_name().into_string(), lease) {
            leases.insert(owner, lease);
        }
    }
    Ok(leases)
}
