//! The store as a source for other nodes: manifests and layers of its images, also of those that it still fetches, and
//! layers of its build cache.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use swarm_worker_executor::layer::{
    GetManifestsRequest, LayerChunk, LayerReader, LayerStore, LayerStream, Presence, ReadLayerRequest,
    StepResult,
};
use swarm_worker_executor::{ExecError, Missing};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::digest::Digest;
use super::download::{Readable, State};
use super::index::Record;
use super::manifest::Document;
use super::reference::Reference;
use super::store::ImageStore;

/// Most bytes of a chunk. Each node of a chain delays the next one by the time that a chunk takes on its link.
const CHUNK_BYTES: u64 = 64 << 10;
/// Interval of empty chunks while no more of a layer is here: only the node behind a lost one is to give up its source.
const KEEPALIVE: Duration = Duration::from_secs(1);

fn fatal(error: impl std::fmt::Display) -> ExecError {
    ExecError::Fatal(error.to_string())
}

impl ImageStore {
    /// Returns ID and parts of the image with this name. Other nodes cannot name an image by its ID.
    fn record_of(&self, name: &Reference) -> Option<(Digest, Record)> {
        let state = self.inner.state();
        let id = state.index.references.get(&name.canonical().to_string())?;
        Some((id.clone(), state.index.images.get(id)?.clone()))
    }

    fn document(&self, digest: &Digest) -> Result<Bytes, ExecError> {
        let read = fs::read(self.inner.blob_path(digest));
        read.map(Bytes::from).map_err(|e| fatal(format!("read manifest {digest}: {e}")))
    }

    /// Returns the manifests of an image; `None` while it is expected and they have not arrived.
    fn documents_of(&self, name: &Reference, top: &Digest) -> Result<Option<Vec<Bytes>>, ExecError> {
        // In this order, because an image is stored before it is no longer expected.
        let (expected, stored) = (self.inner.downloads.expected(name), self.record_of(name));
        if let Some((id, record)) = stored.filter(|(_, record)| record.documents.contains(top)) {
            let all = record.documents.iter().chain([&id]).map(|digest| self.document(digest));
            return all.collect::<Result<Vec<_>, _>>().map(Some);
        }
        match expected {
            Some(None) => Ok(None),
            Some(Some(parts)) if parts.top == *top => Ok(Some(parts.documents.clone())),
            Some(Some(_)) | None => {
                let text = format!("No such image: {} with digest {top}", name.familiar());
                Err(ExecError::Missing(Missing::Image, text))
            }
        }
    }

    /// Fails unless the layer belongs to the stored or expected image with this name; without a name, to the build cache.
    fn check_layer(&self, name: Option<&Reference>, diff_id: &Digest) -> Result<(), ExecError> {
        let Some(name) = name else {
            let is_cached = self.inner.state().build_cache.layers().any(|layer| layer == diff_id);
            return if is_cached {
                Ok(())
            } else {
                Err(fatal(format!("no cached step has the layer {diff_id}")))
            };
        };
        let expected = self.inner.downloads.expected(name).flatten();
        let is_part = expected.is_some_and(|parts| parts.layers.iter().any(|(layer, _)| layer == diff_id))
            || self.record_of(name).is_some_and(|(_, record)| record.layers.contains(diff_id));
        match is_part {
            true => Ok(()),
            false => Err(fatal(format!("no image {} with the layer {diff_id} is here", name.familiar()))),
        }
    }

    fn stored_layer(&self, diff_id: &Digest) -> Result<Option<Readable>, ExecError> {
        let Some(meta) = self.inner.state().layers.get(diff_id).cloned() else { return Ok(None) };
        let file = File::open(self.inner.blob_path(&meta.blob));
        let file = Arc::new(file.map_err(|e| fatal(format!("read layer {diff_id}: {e}")))?);
        Ok(Some(Readable { blob: meta.blob, size: meta.packed_bytes, available: meta.packed_bytes, file }))
    }
}

impl LayerStore for ImageStore {
    fn presence(&self, image: &str) -> Presence {
        let Ok(name) = Reference::parse(image) else { return Presence::Absent };
        let is_expected = self.inner.downloads.expected(&name).is_some();
        let is_top = |digest: &Digest| match name.digest() {
            Some(named) => named == digest,
            None => self
                .document(digest)
                .is_ok_and(|bytes| matches!(Document::parse(&bytes), Ok(Document::Manifest(_)))),
        };
        match self.record_of(&name).and_then(|(_, record)| record.documents.into_iter().find(is_top)) {
            Some(top) => Presence::Complete(top.to_string()),
            None if is_expected => Presence::Fetching,
            None => Presence::Absent,
        }
    }

    fn step_result(&self, step: &str) -> Option<StepResult> {
        let (step, state) = (Digest::parse(step).ok()?, self.inner.state());
        let Some(diff_id) = state.build_cache.layer_of(&step)? else { return Some(StepResult::default()) };
        let meta = state.layers.get(diff_id)?;
        Some(StepResult {
            diff_id: diff_id.to_string(),
            blob: meta.blob.to_string(),
            size: meta.packed_bytes,
        })
    }
}

impl LayerReader for ImageStore {
    fn manifests(&self, request: GetManifestsRequest) -> BoxFuture<'_, Result<Vec<Bytes>, ExecError>> {
        Box::pin(async move {
            let name = Reference::parse(&request.image).map_err(fatal)?;
            let top = Digest::parse(&request.digest).map_err(fatal)?;
            let mut changes = self.inner.downloads.changes();
            loop {
                if let Some(documents) = self.documents_of(&name, &top)? {
                    return Ok(documents);
                }
                changes.changed().await.map_err(fatal)?;
            }
        })
    }

    fn read_layer(&self, request: ReadLayerRequest) -> LayerStream {
        let reading = Reading::new(self, request);
        Box::pin(async_stream::try_stream! {
            let mut reading = reading?;
            while let Some(chunk) = reading.next_chunk().await? {
                yield chunk;
            }
        })
    }
}

/// A layer that another node reads.
struct Reading {
    store: ImageStore,
    /// None: the layer is that of a build step.
    name: Option<Reference>,
    diff_id: Digest,
    /// Compression of which the other node has the bytes before `offset`.
    blob: String,
    offset: u64,
    /// Set when the layer is stored. Its open file outlives a removal of the image.
    stored: Option<Arc<Readable>>,
    changes: watch::Receiver<State>,
}

impl Reading {
    fn new(store: &ImageStore, request: ReadLayerRequest) -> Result<Reading, ExecError> {
        let name = (!request.image.is_empty()).then(|| Reference::parse(&request.image));
        Ok(Reading {
            store: store.clone(),
            name: name.transpose().map_err(fatal)?,
            diff_id: Digest::parse(&request.diff_id).map_err(fatal)?,
            blob: request.blob,
            offset: request.offset,
            stored: None,
            changes: store.inner.downloads.changes(),
        })
    }

    /// Returns as much of the layer as this node has now.
    fn readable(&mut self) -> Result<Option<Arc<Readable>>, ExecError> {
        if self.stored.is_none() {
            self.store.check_layer(self.name.as_ref(), &self.diff_id)?;
            self.stored = self.store.stored_layer(&self.diff_id)?.map(Arc::new);
        }
        let begun = || self.store.inner.downloads.readable(&self.diff_id, &self.blob).map(Arc::new);
        Ok(self.stored.clone().or_else(begun))
    }

    async fn next_chunk(&mut self) -> Result<Option<LayerChunk>, ExecError> {
        let deadline = Instant::now() + KEEPALIVE;
        loop {
            self.changes.mark_unchanged();
            if let Some(layer) = self.readable()? {
                if layer.blob.as_str() != self.blob {
                    (self.blob, self.offset) = (layer.blob.to_string(), 0);
                }
                if self.offset >= layer.size {
                    return Ok(None);
                }
                if self.offset < layer.available {
                    let chunk = read(layer, self.offset).await?;
                    self.offset += chunk.data.len() as u64;
                    return Ok(Some(chunk));
                }
            }
            // Other layers may cause changes all the time.
            if Instant::now() >= deadline || timeout_at(deadline, self.changes.changed()).await.is_err() {
                return Ok(Some(LayerChunk::default()));
            }
        }
    }
}

async fn read(layer: Arc<Readable>, offset: u64) -> Result<LayerChunk, ExecError> {
    let length = usize::try_from(CHUNK_BYTES.min(layer.available - offset)).map_err(fatal)?;
    let chunk = tokio::task::spawn_blocking(move || {
        let mut data = vec![0; length];
        match layer.file.read_exact_at(&mut data, offset) {
            Ok(()) => {
                Ok(LayerChunk { blob: layer.blob.to_string(), size: layer.size, offset, data: data.into() })
            }
            Err(e) => Err(fatal(format!("read layer {}: {e}", layer.blob))),
        }
    });
    chunk.await.map_err(fatal)?
}
