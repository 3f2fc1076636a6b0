//! Receives an image from another node, which is not trusted: manifests are verified against the image's digest, and layers
//! against the diff IDs in its configuration.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt, TryStreamExt};
use swarm_sys::error::chain;
use swarm_worker_executor::layer::{
    GetManifestsRequest, LayerChunk, LayerReader, LayerStream, ReadLayerRequest,
};
use tokio::time::{Instant, timeout};

use super::config::ImageConfig;
use super::digest::Digest;
use super::download::{Download, Parts};
use super::error::{PullError, StoreError};
use super::event::Event;
use super::ingest::{Arrival, Ingest};
use super::manifest::{Document, Manifest};
use super::reference::Reference;

const NESTED_MAX: u32 = 3;
/// Time limit for the manifests: the first node of the chain may still wait for the registry.
const MANIFESTS_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without a chunk after which a source counts as lost. One that waits itself sends an empty chunk each second.
const SILENCE: Duration = Duration::from_secs(4);
/// Time with empty chunks only after which a source is given up.
const STARVATION: Duration = Duration::from_secs(60);
/// Time without any data from a source after which the registry is preferred, if it may be used.
const FIRST_DATA: Duration = Duration::from_secs(10);
/// Time without progress after which the download of the same layer for another image is no longer awaited: the chains of
/// two images may wait for each other.
const STALL: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(50);
/// Most changes of the compression within one layer.
const RESTARTS_MAX: u32 = 3;

/// Reason why an image or layer was not received.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// Another source may do better.
    #[error("{0}")]
    Source(String),
    /// The source works, but still fetches layers that this node has.
    #[error("it has none of the missing layers yet")]
    Behind,
    /// This node cannot store it.
    #[error(transparent)]
    Here(#[from] PullError),
}

impl From<StoreError> for ReceiveError {
    fn from(error: StoreError) -> Self {
        ReceiveError::Here(error.into())
    }
}

fn of_source(why: impl std::fmt::Display) -> ReceiveError {
    ReceiveError::Source(why.to_string())
}

/// Receives from one node.
pub struct Receiver<'a> {
    ingest: &'a Arc<Ingest>,
    source: &'a dyn LayerReader,
    /// Name of the image, as in the leader's offer; empty for the layer of a build step.
    image: &'a str,
    /// Times of the last chunk and of the last one with data, of all layers: on a slow link they wait behind each other.
    received_at: Mutex<(Instant, Instant)>,
    /// True while [`FIRST_DATA`] applies.
    prefers_registry: AtomicBool,
}

impl<'a> Receiver<'a> {
    pub fn new(ingest: &'a Arc<Ingest>, source: &'a dyn LayerReader, image: &'a str) -> Self {
        let received_at = Mutex::new((Instant::now(), Instant::now()));
        Receiver { ingest, source, image, received_at, prefers_registry: AtomicBool::new(false) }
    }

    /// With `may_pull`, a source that has nothing to send for a while ends in [`ReceiveError::Behind`].
    pub fn with_registry(self, may_pull: bool) -> Self {
        Receiver { prefers_registry: AtomicBool::new(may_pull), ..self }
    }

    /// Stores the image whose manifest or index has the digest `top` under `name`.
    pub async fn receive_image(&self, name: &Reference, top: &Digest) -> Result<(), ReceiveError> {
        let request = GetManifestsRequest { image: self.image.to_owned(), digest: top.to_string() };
        let documents = timeout(MANIFESTS_TIMEOUT, self.source.manifests(request)).await;
        let documents = documents.map_err(|_| of_source("it has no manifests yet"))?.map_err(of_source)?;
        let Verified { documents, manifest, config } = verify(documents, top)?;
        let sizes = manifest.layers.iter().map(|layer| layer.size);
        let layers = config.diff_ids.iter().cloned().zip(sizes).collect();
        let parts = Parts { top: top.clone(), documents: documents.values().cloned().collect(), layers };
        let inner = &self.ingest.store.inner;
        inner.downloads.describe(name, parts);
        // In the order and number of a pull, so that a chain works on the same layers at the same time.
        let mut fetches: Vec<BoxFuture<'_, Result<(), ReceiveError>>> = Vec::new();
        for (layer, diff_id) in manifest.layers.iter().zip(&config.diff_ids) {
            fetches.push(Box::pin(self.receive_layer(diff_id, &layer.digest, layer.size)));
        }
        let fetches = stream::iter(fetches).buffer_unordered(inner.settings.registry.parallel_layers.max(1));
        fetches.try_collect::<Vec<()>>().await?;
        let (ingest, name) = (Arc::clone(self.ingest), name.clone());
        let verified = Verified { documents, manifest, config };
        let stored = tokio::task::spawn_blocking(move || commit(&ingest, &name, verified)).await;
        Ok(stored.map_err(|_| PullError::Interrupted)??)
    }

    /// Stores a layer, which is expected as `blob` with `size` bytes. The source may have it in another compression.
    pub async fn receive_layer(
        &self,
        diff_id: &Digest,
        blob: &Digest,
        size: u64,
    ) -> Result<(), ReceiveError> {
        if self.is_stored_meanwhile(diff_id).await {
            return Ok(());
        }
        let store = &self.ingest.store;
        let (begun, size) =
            store.inner.downloads.interrupted(diff_id).unwrap_or_else(|| (blob.clone(), size));
        let download = self.read(diff_id, Download::open(store, diff_id, &begun, size)?).await?;
        download.verify().map_err(of_source)?;
        let is_expected_blob = download.blob() == blob;
        match download.unpack(self.ingest).await {
            Err(e @ PullError::Unpack { .. }) if !is_expected_blob && !e.is_disk_full() => {
                Err(of_source(chain(&e)))
            }
            done => Ok(done?),
        }
    }

    /// Waits while the layer is downloaded for another image. True if it is stored.
    async fn is_stored_meanwhile(&self, diff_id: &Digest) -> bool {
        let (mut seen, mut since) = (0, Instant::now());
        loop {
            // In this order, because a layer is stored before its download ends.
            let active = self.ingest.store.inner.downloads.active(diff_id);
            if self.ingest.has_layer(diff_id) {
                return true;
            }
            match active {
                Some((written, size)) if written != seen || written == size => {
                    (seen, since) = (written, Instant::now());
                }
                Some(_) if since.elapsed() < STALL => {}
                Some(_) | None => return false,
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns a complete download: this one, or one of the source's compression.
    async fn read(&self, diff_id: &Digest, mut download: Download) -> Result<Download, ReceiveError> {
        let store = &self.ingest.store;
        let mut chunks = self.source.read_layer(ReadLayerRequest {
            image: self.image.to_owned(),
            diff_id: diff_id.to_string(),
            blob: download.blob().to_string(),
            offset: download.offset(),
        });
        self.note_chunk(true);
        let mut restarts = 0;
        while download.offset() < download.size() {
            let chunk = self.next_chunk(&mut chunks).await?;
            let mut expected_offset = download.offset();
            if chunk.blob != download.blob().as_str() {
                restarts += 1;
                if restarts > RESTARTS_MAX || chunk.size > store.inner.settings.limits.layer_bytes {
                    return Err(of_source(format!("layer {diff_id} is too large, or keeps changing")));
                }
                let blob = Digest::parse(&chunk.blob).map_err(of_source)?;
                (download, expected_offset) = (Download::open(store, diff_id, &blob, chunk.size)?, 0);
            }
            if chunk.offset != expected_offset || chunk.data.len() as u64 > download.size() - expected_offset
            {
                return Err(of_source(format!("a chunk of layer {diff_id} is out of place")));
            }
            download.write(chunk.offset, &chunk.data)?;
        }
        Ok(download)
    }

    /// Returns the next chunk that has data.
    async fn next_chunk(&self, chunks: &mut LayerStream) -> Result<LayerChunk, ReceiveError> {
        loop {
            if let Ok(next) = timeout(SILENCE / 8, chunks.next()).await {
                let chunk = next.ok_or_else(|| of_source("a layer is truncated"))?.map_err(of_source)?;
                self.note_chunk(!chunk.data.is_empty());
                if !chunk.data.is_empty() {
                    self.prefers_registry.store(false, Ordering::Relaxed);
                    return Ok(chunk);
                }
            }
            let (chunk_at, data_at) = *self.received_at.lock().unwrap_or_else(PoisonError::into_inner);
            if chunk_at.elapsed() >= SILENCE || data_at.elapsed() >= STARVATION {
                return Err(of_source(format!("nothing received for {} s", data_at.elapsed().as_secs())));
            }
            if data_at.elapsed() >= FIRST_DATA && self.prefers_registry.load(Ordering::Relaxed) {
                return Err(ReceiveError::Behind);
            }
        }
    }

    fn note_chunk(&self, has_data: bool) {
        let mut times = self.received_at.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        *times = (now, if has_data { now } else { times.1 });
    }
}

/// The documents that lead from a digest to an image for this machine.
struct Verified {
    /// Indexes, manifest and configuration.
    documents: BTreeMap<Digest, Bytes>,
    manifest: Manifest,
    config: ImageConfig,
}

fn verify(received: Vec<Bytes>, top: &Digest) -> Result<Verified, ReceiveError> {
    let received: BTreeMap<Digest, Bytes> =
        received.into_iter().map(|bytes| (Digest::of(&bytes), bytes)).collect();
    let mut documents = BTreeMap::new();
    let mut take = |digest: &Digest| -> Result<Bytes, ReceiveError> {
        let bytes = received.get(digest).ok_or_else(|| of_source(format!("it has not sent {digest}")))?;
        documents.insert(digest.clone(), bytes.clone());
        Ok(bytes.clone())
    };
    let (mut next, mut found) = (Some(top.clone()), None);
    for _ in 0..NESTED_MAX {
        let Some(digest) = next.take() else { break };
        match Document::parse(&take(&digest)?).map_err(of_source)? {
            Document::Manifest(manifest) => found = Some(manifest),
            Document::Index(index) => {
                let sent =
                    index.for_this_machine().into_iter().find(|entry| received.contains_key(&entry.digest));
                next = sent.map(|entry| entry.digest.clone());
            }
        }
    }
    let manifest = found.ok_or_else(|| of_source("it has no manifest for this machine"))?;
    let config = ImageConfig::parse(&take(&manifest.config.digest)?).map_err(of_source)?;
    if config.platform().fit().is_none() || config.diff_ids.len() != manifest.layers.len() {
        return Err(of_source("the configuration is not for this machine, or not for these layers"));
    }
    Ok(Verified { documents, manifest, config })
}

/// Adds an image whose layers are stored to the index. Blocks.
fn commit(ingest: &Ingest, name: &Reference, verified: Verified) -> Result<(), StoreError> {
    let Verified { documents, manifest, config } = verified;
    for (digest, bytes) in &documents {
        ingest.put_bytes(digest, bytes)?;
    }
    let (id, store) = (manifest.config.digest, &ingest.store);
    let documents = documents.into_keys().filter(|digest| *digest != id).collect();
    let arrival = Arrival { id: id.clone(), config, documents, names: vec![name.canonical()] };
    ingest.commit(vec![arrival], |index| index.imply_tag(name))?;
    drop(store.inner.events.send(Event { action: "pull", image: id, name: name.familiar() }));
    Ok(())
}

#[cfg(test)]
mod tests;
