//! [`Ingest`]: adds images to the store. Their content is pinned until this is dropped, so no collection removes it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use swarm_sys::tree;

use super::config::ImageConfig;
use super::digest::Digest;
use super::error::StoreError;
use super::index::{Index, Record};
use super::parents::write_implied;
use super::reference::Reference;
use super::store::{ImageStore, LayerMeta, private_dir};
use super::unpack::{Limits, UnpackError, Unpacked, unpack_layer};

/// An operation that adds images.
pub struct Ingest {
    pub(super) store: ImageStore,
    pinned: Mutex<Vec<Digest>>,
}

/// An image whose content is completely stored.
pub(crate) struct Arrival {
    pub(crate) id: Digest,
    pub(crate) config: ImageConfig,
    pub(crate) documents: BTreeSet<Digest>,
    pub(crate) names: Vec<Reference>,
}

/// Reason why a layer was not stored.
pub enum LayerError {
    Unpack(UnpackError),
    Store(StoreError),
}

/// A path below `tmp`, removed when this is dropped.
pub struct Temp(pub PathBuf);

impl Drop for Temp {
    fn drop(&mut self) {
        if fs::remove_file(&self.0).is_err() {
            drop(tree::remove_if_exists(&self.0)); // the next open removes the rest
        }
    }
}

impl Ingest {
    pub fn new(store: &ImageStore) -> Ingest {
        Ingest { store: store.clone(), pinned: Mutex::new(Vec::new()) }
    }

    pub fn temp(&self) -> Temp {
        Temp(self.store.inner.temp_path())
    }

    /// Protects content from collections until this is dropped.
    pub(crate) fn pin(&self, digest: &Digest) {
        let mut state = self.store.inner.state();
        *state.pins.entry(digest.clone()).or_insert(0) += 1;
        self.pinned.lock().unwrap_or_else(PoisonError::into_inner).push(digest.clone());
    }

    /// Pins a layer, and returns true if it is stored.
    pub fn has_layer(&self, diff_id: &Digest) -> bool {
        self.pin(diff_id);
        self.store.inner.state().layers.contains_key(diff_id)
    }

    /// Stores bytes as a blob; the caller has verified their digest.
    pub(crate) fn put_bytes(&self, digest: &Digest, bytes: &[u8]) -> Result<(), StoreError> {
        let temp = self.temp();
        fs::write(&temp.0, bytes).map_err(StoreError::of(format!("write blob {digest}")))?;
        self.put_file(digest, &temp.0)
    }

    /// Moves a file to the blobs; the caller has verified its digest.
    pub(crate) fn put_file(&self, digest: &Digest, file: &Path) -> Result<(), StoreError> {
        self.pin(digest);
        fs::rename(file, self.store.inner.blob_path(digest))
            .map_err(StoreError::of(format!("store blob {digest}")))
    }

    /// Opens a stored blob.
    pub(crate) fn blob(&self, digest: &Digest) -> io::Result<File> {
        File::open(self.store.inner.blob_path(digest))
    }

    /// Unpacks the compressed layer in `file`, with the verified digest `blob`, and stores both. Blocks.
    pub(crate) fn put_layer(&self, diff_id: &Digest, blob: &Digest, file: &Path) -> Result<(), LayerError> {
        self.pin(diff_id);
        let temp = self.temp();
        let meta = prepare_layer(diff_id, blob, file, &temp.0, &self.store.inner.settings.limits)?;
        self.keep_layer(diff_id, meta, &temp.0, file).map_err(LayerError::Store)
    }

    /// Stores a layer that [`prepare_layer`] has unpacked into `unpacked`, and its compressed `file`. Blocks.
    pub fn keep_layer(
        &self,
        diff_id: &Digest,
        meta: LayerMeta,
        unpacked: &Path,
        file: &Path,
    ) -> Result<(), StoreError> {
        self.pin(diff_id);
        self.put_file(&meta.blob, file)?;
        self.place_layer(diff_id, meta, unpacked).map_err(StoreError::of(format!("store layer {diff_id}")))
    }

    /// Moves an unpacked layer into place, unless it has been stored meanwhile.
    fn place_layer(&self, diff_id: &Digest, meta: LayerMeta, unpacked: &Path) -> io::Result<()> {
        let mut state = self.store.inner.state();
        if state.layers.contains_key(diff_id) {
            return Ok(());
        }
        let target = self.store.inner.layer_dir(diff_id);
        let leased = state.leases.values().any(|lease| lease.layers.contains(diff_id));
        if leased && target.join("diff").exists() {
            // A container uses the files of this layer: only the description was lost.
            fs::rename(unpacked.join("layer.json"), target.join("layer.json"))?;
        } else {
            tree::remove_if_exists(&target)?;
            fs::rename(unpacked, target)?;
        }
        state.layers.insert(diff_id.clone(), meta);
        Ok(())
    }

    /// Adds all images to the index at once, after their content has been synced to the disk, with one more `change` in
    /// the same write. Blocks.
    pub(super) fn commit(
        &self,
        arrivals: Vec<Arrival>,
        change: impl FnOnce(&mut Index),
    ) -> Result<(), StoreError> {
        let inner = &self.store.inner;
        for arrival in &arrivals {
            self.store.make_parents(&arrival.id, &arrival.config.diff_ids)?;
        }
        let root = File::open(&inner.root).map_err(StoreError::of("open image store"))?;
        nix::unistd::syncfs(&root).map_err(|e| StoreError::of("write images to disk")(e.into()))?;
        let mut state = inner.state();
        let mut index = state.index.clone();
        for arrival in &arrivals {
            let record =
                Record { layers: arrival.config.diff_ids.clone(), documents: arrival.documents.clone() };
            index.add(&arrival.id, record);
            for name in &arrival.names {
                index.set_name(name.canonical().to_string(), arrival.id.clone());
            }
        }
        change(&mut index);
        inner.save(&mut state, index)?;
        for arrival in arrivals {
            state.configs.insert(arrival.id, Arc::new(arrival.config));
        }
        Ok(())
    }
}

impl Drop for Ingest {
    fn drop(&mut self) {
        let mut state = self.store.inner.state();
        for digest in self.pinned.get_mut().unwrap_or_else(PoisonError::into_inner).drain(..) {
            if let Some(count) = state.pins.get_mut(&digest) {
                *count -= 1;
                if *count == 0 {
                    state.pins.remove(&digest);
                }
            }
        }
    }
}

/// Unpacks the compressed layer in `file`, with the verified digest `blob`, into the new directory `dir`, and adds the
/// other files that the store has for each layer. Blocks.
pub fn prepare_layer(
    diff_id: &Digest,
    blob: &Digest,
    file: &Path,
    dir: &Path,
    limits: &Limits,
) -> Result<LayerMeta, LayerError> {
    let fail = |what: &str| StoreError::of(format!("{what} layer {diff_id}"));
    private_dir(dir).map_err(LayerError::Store)?;
    let diff = dir.join("diff");
    fs::create_dir(&diff).map_err(|e| LayerError::Store(fail("create")(e)))?;
    set_mode_755(&diff).map_err(|e| LayerError::Store(fail("create")(e)))?;
    let packed = File::open(file).map_err(|e| LayerError::Store(fail("read")(e)))?;
    let packed_bytes = packed.metadata().map_err(|e| LayerError::Store(fail("read")(e)))?.len();
    let Unpacked { bytes, implied } =
        unpack_layer(packed, &diff, diff_id, limits).map_err(LayerError::Unpack)?;
    write_implied(dir, &implied).map_err(|e| LayerError::Store(fail("describe")(e)))?;
    let meta = LayerMeta { blob: blob.clone(), packed_bytes, bytes };
    let json = serde_json::to_vec(&meta).map_err(|e| LayerError::Store(fail("describe")(e.into())))?;
    fs::write(dir.join("layer.json"), json).map_err(|e| LayerError::Store(fail("describe")(e)))?;
    Ok(meta)
}

fn set_mode_755(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
}

/// Reads a whole stream; `None` if it is larger than `limit`.
pub(crate) fn read_small(reader: impl Read, limit: u64) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    reader.take(limit + 1).read_to_end(&mut bytes)?;
    Ok((bytes.len() as u64 <= limit).then_some(bytes))
}
