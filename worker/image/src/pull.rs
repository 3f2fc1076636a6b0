//! Pulls images from registries, and verifies them against their digests.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt, TryStreamExt};
use swarm_types::task::placement::Platform;
use tracing::{info, warn};

use super::archive::JSON_MAX;
use super::auth::RegistryAuth;
use super::config::ImageConfig;
use super::digest::Digest;
use super::download::{Download, Parts};
use super::error::PullError;
use super::event::Event;
use super::ingest::{Arrival, Ingest};
use super::manifest::{self, Descriptor, Document, Manifest};
use super::platform;
use super::reference::Reference;
use super::registry::{Access, BlobSink, Registry, RegistrySettings};
use super::store::ImageStore;

const REPORT_EVERY: u64 = 512 * 1024;
const NESTED_MAX: u32 = 3;

/// An image that was pulled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pulled {
    /// ID of the image.
    pub id: Digest,
    /// Digest of the manifest for this platform.
    pub manifest: Digest,
    /// Name with the digest for all platforms, in familiar form: `nginx@sha256:…`.
    pub repo_digest: String,
}

/// Progress of a pull. Digests are those of the compressed layers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PullProgress {
    /// The registry has resolved the name.
    Resolved { manifest: Digest, layers: usize },
    /// The layer is stored already.
    Exists { layer: Digest },
    /// Part of the layer was received; sizes in bytes.
    Downloading { layer: Digest, bytes: u64, total: u64 },
    /// The layer was received, and is being unpacked.
    Unpacking { layer: Digest },
    /// The layer is stored.
    Done { layer: Digest },
}

/// Receiver of progress reports.
pub type Progress<'a> = &'a (dyn Fn(PullProgress) + Send + Sync);

impl ImageStore {
    /// Pulls `reference`. Stored layers are not fetched again, and concurrent pulls of the same image share one
    /// transfer (only the first caller gets progress reports). Dropping the future stops the pull, and nothing
    /// incomplete becomes visible; a layer that is being unpacked is finished, and collected later if it is not used.
    pub async fn pull(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        progress: Progress<'_>,
    ) -> Result<Pulled, PullError> {
        let key = (reference.canonical().to_string(), auth.cloned());
        let work = || async {
            let pulled = Box::pin(self.pull_alone(reference, auth, progress)).await;
            match &pulled {
                Ok(pulled) => {
                    let (image, name) = (pulled.id.clone(), reference.familiar());
                    let _unheard = self.inner.events.send(Event { action: "pull", image, name });
                }
                Err(e) if e.is_disk_full() => self.make_room().await,
                Err(_) => {}
            }
            pulled.map_err(Arc::new)
        };
        let (done, shared) = self.inner.pulls.join(&key, work).await;
        done.map_err(|e| {
            if shared { PullError::Shared(e) } else { Arc::try_unwrap(e).unwrap_or_else(PullError::Shared) }
        })
    }

    /// Returns the current digest and platforms of an image in its registry. No image is stored. `connect`: time limit for each
    /// connection, if it is below the usual one.
    pub async fn look(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        connect: Duration,
    ) -> Result<Looked, PullError> {
        let mut settings = self.inner.settings.registry.clone();
        settings.connect = settings.connect.min(connect);
        for mirror in settings.mirrors_of(reference) {
            if let Ok(looked) = self.look_at(&settings, &mirror, None).await {
                return Ok(looked);
            }
        }
        self.look_at(&settings, reference, auth).await
    }

    async fn look_at(
        &self,
        settings: &RegistrySettings,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
    ) -> Result<Looked, PullError> {
        let registry = Registry::new(settings, &self.inner.pauses, reference, auth, Access::Pull).await?;
        let known = swarm_sys::lock(&self.inner.looked).get(reference).cloned();
        if let Some(known) = known
            && registry.manifest_digest().await?.as_ref() == Some(&known.digest)
        {
            return Ok(known);
        }
        let (bytes, digest) = registry.manifest(None).await?;
        let json = |source| PullError::Json { what: format!("manifest {digest}"), source };
        let platforms = match Document::parse(&bytes).map_err(json)? {
            Document::Index(index) => {
                let wide = |p: &manifest::Platform| Platform {
                    os: p.os.clone(),
                    architecture: p.architecture.clone(),
                };
                index.platforms().map(wide).collect()
            }
            Document::Manifest(manifest) => {
                let config = configuration(&registry, &manifest).await?.2;
                vec![Platform { os: config.os, architecture: config.architecture }]
            }
        };
        let (looked, mut all) = (Looked { digest, platforms }, swarm_sys::lock(&self.inner.looked));
        if all.len() >= MOST_LOOKED {
            all.clear();
        }
        all.insert(reference.clone(), looked.clone());
        Ok(looked)
    }

    async fn pull_alone(
        &self,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        progress: Progress<'_>,
    ) -> Result<Pulled, PullError> {
        for mirror in self.inner.settings.registry.mirrors_of(reference) {
            match self.pull_from(&mirror, reference, None, progress).await {
                Err(error) if !error.is_disk_full() => {
                    let registry = mirror.domain();
                    warn!(image.reference = %reference, registry, %error, "image cannot be pulled from a mirror: trying the next registry");
                }
                done => return done,
            }
        }
        self.pull_from(reference, reference, auth, progress).await
    }

    /// Pulls the image from `at`, its own registry or a mirror.
    async fn pull_from(
        &self,
        at: &Reference,
        reference: &Reference,
        auth: Option<&RegistryAuth>,
        progress: Progress<'_>,
    ) -> Result<Pulled, PullError> {
        let settings = &self.inner.settings.registry;
        let registry = Registry::new(settings, &self.inner.pauses, at, auth, Access::Pull).await?;
        let ingest = Arc::new(Ingest::new(self));
        let found = find(&registry, reference).await?;
        let pull = Pull { store: self, ingest: &ingest, registry: &registry, progress };
        let (id, config_bytes, config) = configuration(&registry, &found.manifest).await?;
        if config.platform().fit().is_none() {
            return Err(not_for_this_machine(reference));
        }
        progress(PullProgress::Resolved {
            manifest: found.path[0].0.clone(),
            layers: found.manifest.layers.len(),
        });
        let top = found.path.last().expect("a manifest was found on some path").0.clone();
        self.inner.downloads.describe(reference, found.parts(&top, &config_bytes, &config));
        // Collected first: a lazy closure over references would make this future not `Send`.
        let layers = found.manifest.layers.iter().zip(&config.diff_ids);
        let fetches: Vec<BoxFuture<'_, Result<(), PullError>>> =
            layers.map(|(layer, diff_id)| Box::pin(pull.layer(layer, diff_id)) as BoxFuture<'_, _>).collect();
        let fetches = stream::iter(fetches).buffer_unordered(settings.parallel_layers.max(1));
        fetches.try_collect::<Vec<()>>().await?;
        let repo_digest = reference.with_digest(top);
        let tag = reference.tagged().filter(|_| reference.digest().is_none());
        let arrival = Arrival {
            id: id.clone(),
            config,
            documents: found.path.iter().map(|(digest, _)| digest.clone()).collect::<BTreeSet<_>>(),
            names: Vec::from([repo_digest.clone()]).into_iter().chain(tag).collect(),
        };
        let manifest = found.path[0].0.clone();
        let keep = (found.path, id.clone(), config_bytes, reference.clone());
        let done = tokio::task::spawn_blocking(move || {
            let (documents, id, config_bytes, reference) = keep;
            for (digest, bytes) in &documents {
                ingest.put_bytes(digest, bytes)?;
            }
            ingest.put_bytes(&id, &config_bytes)?;
            ingest.commit(vec![arrival], |index| {
                index.loaded.remove(&id);
                index.imply_tag(&reference);
            })
        });
        done.await.map_err(|_| PullError::Interrupted)??;
        info!(image.reference = %reference, image.id = %id, "image pulled");
        Ok(Pulled { id, manifest, repo_digest: repo_digest.familiar() })
    }
}

/// Most names whose last lookup is remembered.
const MOST_LOOKED: usize = 4096;

/// Information of a registry about an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Looked {
    /// Current digest of the reference.
    pub digest: Digest,
    /// Platforms of the image; empty if unknown.
    pub platforms: Vec<Platform>,
}

/// A manifest for this machine, and the documents that refer to it; the manifest is the first.
struct Found {
    manifest: Manifest,
    path: Vec<(Digest, Vec<u8>)>,
}

impl Found {
    fn parts(&self, top: &Digest, config_bytes: &[u8], config: &ImageConfig) -> Parts {
        let documents = self.path.iter().map(|(_, bytes)| bytes.as_slice()).chain([config_bytes]);
        let sizes = self.manifest.layers.iter().map(|layer| layer.size);
        let layers = config.diff_ids.iter().cloned().zip(sizes).collect();
        Parts { top: top.clone(), documents: documents.map(Bytes::copy_from_slice).collect(), layers }
    }
}

async fn find(registry: &Registry<'_>, reference: &Reference) -> Result<Found, PullError> {
    let mut path = Vec::new();
    let mut next: Option<Digest> = None;
    for _ in 0..NESTED_MAX {
        let (bytes, digest) = registry.manifest(next.as_ref()).await?;
        let json = |source| PullError::Json { what: format!("manifest {digest}"), source };
        let document = Document::parse(&bytes).map_err(json)?;
        path.insert(0, (digest, bytes));
        match document {
            Document::Manifest(manifest) => return Ok(Found { manifest, path }),
            Document::Index(index) => next = index.for_this_machine().first().map(|d| d.digest.clone()),
        }
        if next.is_none() {
            break;
        }
    }
    Err(not_for_this_machine(reference))
}

fn not_for_this_machine(reference: &Reference) -> PullError {
    PullError::Platform { reference: reference.familiar(), platform: platform::name() }
}

/// A pull in progress.
struct Pull<'a> {
    store: &'a ImageStore,
    ingest: &'a Arc<Ingest>,
    registry: &'a Registry<'a>,
    progress: Progress<'a>,
}

/// Returns the configuration of a manifest: its digest, its bytes, and the parsed settings.
async fn configuration(
    registry: &Registry<'_>,
    manifest: &Manifest,
) -> Result<(Digest, Vec<u8>, ImageConfig), PullError> {
    let Descriptor { digest, size, .. } = &manifest.config;
    let what = || format!("configuration {digest}");
    if *size > JSON_MAX {
        return Err(PullError::Size { what: what(), wanted: JSON_MAX });
    }
    let mut memory = Memory(Vec::new());
    registry.blob(digest, *size, &mut memory).await?;
    let actual = Digest::of(&memory.0);
    if actual != *digest {
        return Err(PullError::Digest { what: what(), wanted: digest.clone(), actual });
    }
    let config = ImageConfig::parse(&memory.0).map_err(|source| PullError::Json { what: what(), source })?;
    if config.diff_ids.len() != manifest.layers.len() {
        return Err(PullError::Layers { layers: manifest.layers.len(), diff_ids: config.diff_ids.len() });
    }
    Ok((digest.clone(), memory.0, config))
}

impl Pull<'_> {
    /// Fetches and unpacks a layer, unless it is stored already or another pull fetches it.
    async fn layer(&self, layer: &Descriptor, diff_id: &Digest) -> Result<(), PullError> {
        loop {
            if self.ingest.has_layer(diff_id) {
                (self.progress)(PullProgress::Exists { layer: layer.digest.clone() });
                return Ok(());
            }
            let mut mine = None;
            let flight = self.store.inner.layer_flights.join(diff_id, || async {
                mine = Some(self.fetch_layer(layer, diff_id).await);
                mine.as_ref().is_some_and(Result::is_ok)
            });
            flight.await;
            // a failure of the other pull does not count: check again, and fetch the layer here
            if let Some(done) = mine {
                return done;
            }
        }
    }

    async fn fetch_layer(&self, layer: &Descriptor, diff_id: &Digest) -> Result<(), PullError> {
        self.ingest.pin(&layer.digest);
        let download = Download::open(self.store, diff_id, &layer.digest, layer.size)?;
        let is_resumed = download.offset() > 0;
        let mut sink = LayerSink { download, reported: 0, progress: self.progress };
        self.registry.blob(&layer.digest, layer.size, &mut sink).await?;
        // Its start may have come from another node.
        if is_resumed && sink.download.verify().is_err() {
            self.registry.blob(&layer.digest, layer.size, &mut sink).await?;
        }
        sink.download.verify()?;
        (self.progress)(PullProgress::Unpacking { layer: layer.digest.clone() });
        sink.download.unpack(self.ingest).await?;
        (self.progress)(PullProgress::Done { layer: layer.digest.clone() });
        Ok(())
    }
}

/// Sink for a blob that is small enough for memory.
struct Memory(Vec<u8>);

impl BlobSink for Memory {
    fn write<'a>(&'a mut self, offset: u64, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), PullError>> {
        if offset == 0 {
            self.0.clear();
        }
        self.0.extend_from_slice(bytes);
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Sink for a layer, which reports its progress.
struct LayerSink<'a> {
    download: Download,
    reported: u64,
    progress: Progress<'a>,
}

impl BlobSink for LayerSink<'_> {
    fn offset(&self) -> u64 {
        self.download.offset()
    }

    fn write<'a>(&'a mut self, offset: u64, bytes: &'a [u8]) -> BoxFuture<'a, Result<(), PullError>> {
        let done = self.download.write(offset, bytes);
        self.reported = self.reported.min(offset);
        let (now, total) = (offset + bytes.len() as u64, self.download.size());
        if now - self.reported >= REPORT_EVERY || now == total {
            self.reported = now;
            let layer = self.download.blob().clone();
            (self.progress)(PullProgress::Downloading { layer, bytes: now, total });
        }
        Box::pin(std::future::ready(done.map_err(PullError::from)))
    }
}

#[cfg(test)]
mod tests;
