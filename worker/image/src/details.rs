//! Details of images, and the disk usage of images and of the build cache.

use std::collections::BTreeSet;
use std::fs;

use super::digest::Digest;
use super::error::StoreError;
use super::store::{Image, ImageStore, State};

/// Disk usage, with compressed and uncompressed data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    /// Number of images or cached steps.
    pub total: u64,
    /// Number of those that containers use.
    pub active: u64,
    /// Total size in bytes.
    pub size: u64,
    /// Size in bytes of data that no container uses.
    pub reclaimable: u64,
}

impl ImageStore {
    /// Returns an image, its configuration as stored, and its layers with their uncompressed sizes, bottom first.
    #[allow(clippy::type_complexity)]
    pub fn details(
        &self,
        reference: &str,
    ) -> Result<Option<(Image, Vec<u8>, Vec<(Digest, u64)>)>, StoreError> {
        let state = self.inner.state();
        let Some(id) = state.find(reference) else { return Ok(None) };
        let path = self.inner.blob_path(&id);
        let config =
            fs::read(path).map_err(StoreError::of(format!("read the configuration of image {id}")))?;
        let layers = state.index.images[&id].layers.iter();
        let layers =
            layers.map(|layer| (layer.clone(), state.layers.get(layer).map_or(0, |meta| meta.bytes)));
        Ok(Some((self.image(&state, &id), config, layers.collect())))
    }

    /// Returns the disk usage of images, and that of cached build steps that no image uses. `kept`: IDs of images that
    /// are not reclaimable, although no container uses them.
    pub fn usage(&self, kept: &BTreeSet<String>) -> (Usage, Usage) {
        let state = self.inner.state();
        let used: BTreeSet<&Digest> = state.leases.values().map(|lease| &lease.image).collect();
        let layers_of = |only_used: bool| -> BTreeSet<&Digest> {
            let images = state
                .index
                .images
                .iter()
                .filter(|(id, _)| !only_used || used.contains(id) || kept.contains(id.as_str()));
            images.flat_map(|(_, record)| &record.layers).collect()
        };
        let (all, in_use) = (layers_of(false), layers_of(true));
        let images = Usage {
            total: state.index.images.len() as u64,
            active: state.index.images.keys().filter(|id| used.contains(id)).count() as u64,
            size: bytes(&state, &all),
            reclaimable: bytes(&state, &all.difference(&in_use).copied().collect()),
        };
        let cached: BTreeSet<&Digest> =
            state.build_cache.layers().filter(|layer| !all.contains(layer)).collect();
        let size = bytes(&state, &cached);
        let cache = Usage { total: state.build_cache.len() as u64, active: 0, size, reclaimable: size };
        (images, cache)
    }

    /// Returns the size in bytes of all layers, compressed and uncompressed.
    pub fn layer_bytes(&self) -> u64 {
        let state = self.inner.state();
        bytes(&state, &state.layers.keys().collect())
    }
}

fn bytes(state: &State, layers: &BTreeSet<&Digest>) -> u64 {
    layers.iter().filter_map(|layer| state.layers.get(layer)).map(|meta| meta.bytes + meta.packed_bytes).sum()
}
