//! [`Downloads`]: images and layers on their way into the store. Other nodes read them while they grow, and a download that
//! loses its source goes on with another one.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use super::digest::Digest;
use super::error::{PullError, StoreError};
use super::ingest::{Ingest, LayerError, Temp};
use super::reference::Reference;
use super::store::ImageStore;

/// All downloads of a store. Its receivers are notified of each change and of each write.
#[derive(Default)]
pub(crate) struct Downloads(watch::Sender<State>);

#[derive(Default)]
pub(super) struct State {
    images: Vec<Expected>,
    partials: Vec<Arc<Partial>>,
    last_number: u64,
}

/// An image that is fetched for a task.
struct Expected {
    number: u64,
    name: Reference,
    /// None until its manifests have arrived.
    parts: Option<Arc<Parts>>,
}

/// Verified description of an image.
pub(super) struct Parts {
    /// Digest of the manifest or index that the image's name refers to.
    pub(super) top: Digest,
    /// Indexes, manifest and configuration.
    pub(super) documents: Vec<Bytes>,
    /// Diff ID of each layer, and its compressed size in bytes.
    pub(super) layers: Vec<(Digest, u64)>,
}

/// A compressed layer in a temporary file.
struct Partial {
    diff_id: Digest,
    blob: Digest,
    size: u64,
    temp: Temp,
    file: Arc<File>,
    written: AtomicU64,
    hasher: Mutex<Sha256>,
    /// True while a [`Download`] has it.
    is_active: AtomicBool,
}

/// The start of a compressed layer, or all of it.
pub(super) struct Readable {
    pub(super) blob: Digest,
    pub(super) size: u64,
    /// Number of bytes that the file has.
    pub(super) available: u64,
    pub(super) file: Arc<File>,
}

impl Partial {
    fn written(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }

    fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    fn restart(&self) {
        self.written.store(0, Ordering::Release);
        *self.hasher.lock().unwrap_or_else(PoisonError::into_inner) = Sha256::new();
    }
}

impl State {
    fn of_layer<'a>(&'a self, diff_id: &'a Digest) -> impl Iterator<Item = &'a Arc<Partial>> + 'a {
        self.partials.iter().filter(move |partial| partial.diff_id == *diff_id)
    }

    /// Removes the files that no download writes, and that no expected image can go on with.
    fn remove_unused(&mut self) {
        let State { images, partials, .. } = self;
        let is_expected = |diff_id: &Digest| {
            let mut known = images.iter().filter_map(|image| image.parts.as_ref());
            known.any(|parts| parts.layers.iter().any(|(layer, _)| layer == diff_id))
        };
        partials.retain(|partial| partial.is_active() || is_expected(&partial.diff_id));
    }
}

impl Downloads {
    pub(super) fn changes(&self) -> watch::Receiver<State> {
        self.0.subscribe()
    }

    /// Sets the description of the expected images with this name, if there are any.
    pub(super) fn describe(&self, name: &Reference, parts: Parts) {
        let (name, parts) = (name.canonical(), Arc::new(parts));
        self.0.send_modify(|state| {
            for image in state.images.iter_mut().filter(|image| image.name == name) {
                image.parts = Some(Arc::clone(&parts));
            }
        });
    }

    /// Returns `Some` if an image with this name is expected, with its description if that has arrived.
    pub(super) fn expected(&self, name: &Reference) -> Option<Option<Arc<Parts>>> {
        let (name, state) = (name.canonical(), self.0.borrow());
        state.images.iter().find(|image| image.name == name).map(|image| image.parts.clone())
    }

    /// Returns the longest start of a layer, if possible in the compression `blob`.
    pub(super) fn readable(&self, diff_id: &Digest, blob: &str) -> Option<Readable> {
        let state = self.0.borrow();
        let begun = state.of_layer(diff_id).filter(|partial| partial.written() > 0);
        let best = begun
            .max_by_key(|partial| (partial.is_active(), partial.blob.as_str() == blob, partial.written()))?;
        let file = Arc::clone(&best.file);
        Some(Readable { blob: best.blob.clone(), size: best.size, available: best.written(), file })
    }

    /// Returns the written bytes and the size of the furthest download of a layer that runs.
    pub(super) fn active(&self, diff_id: &Digest) -> Option<(u64, u64)> {
        let state = self.0.borrow();
        let active = state.of_layer(diff_id).filter(|partial| partial.is_active());
        active.map(|partial| (partial.written(), partial.size)).max()
    }

    /// Returns blob and size of the furthest download of a layer that has lost its source.
    pub(super) fn interrupted(&self, diff_id: &Digest) -> Option<(Digest, u64)> {
        let state = self.0.borrow();
        let stopped = state.of_layer(diff_id).filter(|partial| !partial.is_active() && partial.written() > 0);
        stopped.max_by_key(|partial| partial.written()).map(|partial| (partial.blob.clone(), partial.size))
    }
}

/// Keeps an image expected: other nodes may wait for it, and its interrupted downloads stay.
pub struct Expectation {
    store: ImageStore,
    name: Reference,
    number: u64,
}

impl Expectation {
    pub fn new(store: &ImageStore, name: &Reference) -> Expectation {
        let mut number = 0;
        store.inner.downloads.0.send_modify(|state| {
            state.last_number += 1;
            number = state.last_number;
            state.images.push(Expected { number, name: name.canonical(), parts: None });
        });
        Expectation { store: store.clone(), name: name.clone(), number }
    }

    /// Returns the bytes of the compressed layers that this node has, and of all of them; zeros without the manifests.
    pub fn progress(&self) -> (u64, u64) {
        let inner = &self.store.inner;
        let Some(parts) = inner.downloads.expected(&self.name).flatten() else { return (0, 0) };
        let (mut received, mut all) = (0_u64, 0_u64);
        for (diff_id, size) in &parts.layers {
            let begun = inner.downloads.readable(diff_id, "").map_or(0, |layer| layer.available);
            let is_stored = inner.state().layers.contains_key(diff_id);
            received = received.saturating_add(if is_stored { *size } else { begun.min(*size) });
            all = all.saturating_add(*size);
        }
        (received, all)
    }
}

impl Drop for Expectation {
    fn drop(&mut self) {
        self.store.inner.downloads.0.send_modify(|state| {
            state.images.retain(|image| image.number != self.number);
            state.remove_unused();
        });
    }
}

/// Writes a compressed layer to disk and hashes it. It blocks only briefly: small chunks go to the page cache.
pub(super) struct Download {
    store: ImageStore,
    partial: Arc<Partial>,
}

impl Download {
    /// Begins the download of a layer in the compression `blob`, or goes on with an interrupted one.
    pub(super) fn open(
        store: &ImageStore,
        diff_id: &Digest,
        blob: &Digest,
        size: u64,
    ) -> Result<Download, StoreError> {
        let downloads = &store.inner.downloads.0;
        let interrupted = downloads
            .borrow()
            .of_layer(diff_id)
            .filter(|partial| partial.blob == *blob && partial.size == size)
            .find(|partial| !partial.is_active.swap(true, Ordering::Relaxed))
            .cloned();
        if let Some(partial) = interrupted {
            return Ok(Download { store: store.clone(), partial });
        }
        let temp = Temp(store.inner.temp_path());
        let file = File::options().read(true).write(true).create_new(true).open(&temp.0);
        let partial = Arc::new(Partial {
            diff_id: diff_id.clone(),
            blob: blob.clone(),
            size,
            temp,
            file: Arc::new(file.map_err(StoreError::of(format!("write layer {blob}")))?),
            written: AtomicU64::new(0),
            hasher: Mutex::new(Sha256::new()),
            is_active: AtomicBool::new(true),
        });
        downloads.send_modify(|state| state.partials.push(Arc::clone(&partial)));
        Ok(Download { store: store.clone(), partial })
    }

    pub(super) fn blob(&self) -> &Digest {
        &self.partial.blob
    }

    pub(super) fn size(&self) -> u64 {
        self.partial.size
    }

    /// Returns the number of bytes that have arrived.
    pub(super) fn offset(&self) -> u64 {
        self.partial.written()
    }

    /// Writes `bytes` at `offset`: the end of the former bytes, or 0 to start again.
    pub(super) fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), StoreError> {
        let partial = &self.partial;
        if offset == 0 {
            partial.restart();
        }
        if let Err(e) = partial.file.write_all_at(bytes, offset) {
            return Err(StoreError::of(format!("write layer {}", partial.blob))(e));
        }
        partial.hasher.lock().unwrap_or_else(PoisonError::into_inner).update(bytes);
        partial.written.store(offset + bytes.len() as u64, Ordering::Release);
        self.store.inner.downloads.0.send_modify(|_| {});
        Ok(())
    }

    /// Checks the bytes against the digest of the blob. If they differ, the download is empty again.
    pub(super) fn verify(&self) -> Result<(), PullError> {
        let hasher = self.partial.hasher.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let actual = Digest::from_hasher(hasher);
        if actual == self.partial.blob {
            return Ok(());
        }
        self.partial.restart();
        Err(PullError::Digest { what: "layer".into(), wanted: self.partial.blob.clone(), actual })
    }

    /// Unpacks the verified blob, which checks it against the diff ID, and stores the layer.
    pub(super) async fn unpack(self, ingest: &Arc<Ingest>) -> Result<(), PullError> {
        let (ingest, digest) = (Arc::clone(ingest), self.partial.blob.clone());
        let unpacked = tokio::task::spawn_blocking(move || self.store_layer(&ingest));
        match unpacked.await.map_err(|_| PullError::Interrupted)? {
            Ok(()) => Ok(()),
            Err(LayerError::Unpack(source)) => Err(PullError::Unpack { digest, source }),
            Err(LayerError::Store(e)) => Err(e.into()),
        }
    }

    fn store_layer(self, ingest: &Ingest) -> Result<(), LayerError> {
        let own = &self.partial;
        let stored = ingest.put_layer(&own.diff_id, &own.blob, &own.temp.0);
        let downloads = &self.store.inner.downloads.0;
        downloads.send_modify(|state| state.partials.retain(|partial| !Arc::ptr_eq(partial, own)));
        stored
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.store.inner.downloads.0.send_modify(|state| {
            self.partial.is_active.store(false, Ordering::Relaxed);
            state.remove_unused();
        });
    }
}
