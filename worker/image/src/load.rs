//! Loads the images of a `docker save` archive or an OCI layout, after checking all digests and sizes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use bytes::{Buf, Bytes, BytesMut};
use serde::Deserialize;
use swarm_types::image::name::is_same;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

use super::archive::Staged;
use super::compression::Compression;
use super::config::ImageConfig;
use super::digest::Digest;
use super::error::LoadError;
use super::export::layer_path;
use super::ingest::{Arrival, Ingest, LayerError};
use super::manifest::{
    DIGESTS_ANNOTATION, Descriptor, Document, Index, Manifest, NAME_ANNOTATION, OCI_CONFIG, OCI_MANIFEST,
    Platform, REF_ANNOTATION,
};
use super::platform;
use super::reference::Reference;
use super::store::ImageStore;

const CHUNK: usize = 256 * 1024;
const NESTED_MAX: u32 = 3;

/// An image loaded from an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedImage {
    /// ID of the image.
    pub id: Digest,
    /// Names in familiar form; none if the archive has none.
    pub names: Vec<String>,
}

impl LoadedImage {
    /// Returns the output of `docker load` for the image, with one line for each name.
    pub fn lines(&self) -> Vec<String> {
        if self.names.is_empty() {
            return vec![format!("Loaded image ID: {}", self.id)];
        }
        self.names.iter().map(|n| format!("Loaded image: {n}")).collect()
    }
}

/// An image of a `docker save` archive.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    layers: Vec<String>,
}

impl ImageStore {
    /// Loads all images of an archive, or none if one fails. The archive comes from `docker save` (old or new) or is an
    /// OCI layout, uncompressed or compressed with gzip or zstd.
    pub async fn load_archive(
        &self,
        archive: impl AsyncRead + Send + Unpin,
    ) -> Result<Vec<LoadedImage>, LoadError> {
        self.load_except(archive, Vec::new()).await
    }

    /// Does the same, but loads nothing if the archive has one of the `protected` names.
    pub async fn load_except(
        &self,
        archive: impl AsyncRead + Send + Unpin,
        protected: Vec<String>,
    ) -> Result<Vec<LoadedImage>, LoadError> {
        self.load_stream(archive, None, protected).await
    }

    /// Loads only the image `wanted` from an archive, and gives it only this name, as the archive may contain other
    /// images and names. If the name has a digest, the image must match it.
    pub async fn load_only(
        &self,
        archive: impl AsyncRead + Send + Unpin,
        wanted: &Reference,
    ) -> Result<Vec<LoadedImage>, LoadError> {
        self.load_stream(archive, Some(wanted.clone()), Vec::new()).await
    }

    async fn load_stream(
        &self,
        archive: impl AsyncRead + Send + Unpin,
        wanted: Option<Reference>,
        protected: Vec<String>,
    ) -> Result<Vec<LoadedImage>, LoadError> {
        let (chunks, receiver) = mpsc::channel(8);
        let store = self.clone();
        let work = tokio::task::spawn_blocking(move || {
            load(&store, ChunkReader::new(receiver), wanted.as_ref(), &protected)
        });
        let ((), done) = tokio::join!(feed(archive, chunks), work);
        let done = done.unwrap_or(Err(LoadError::Interrupted));
        if done.as_ref().is_err_and(LoadError::is_disk_full) {
            self.make_room().await;
        }
        done
    }
}

/// Passes the stream on until its end or an error, or until the receiver is gone.
async fn feed(mut from: impl AsyncRead + Send + Unpin, to: mpsc::Sender<io::Result<Bytes>>) {
    let mut buffer = BytesMut::with_capacity(CHUNK);
    loop {
        buffer.reserve(CHUNK);
        let chunk = match from.read_buf(&mut buffer).await {
            Ok(0) => return,
            Ok(_) => Ok(buffer.split().freeze()),
            Err(e) => Err(e),
        };
        let failed = chunk.is_err();
        if to.send(chunk).await.is_err() || failed {
            return;
        }
    }
}

/// Blocking reader of a stream of chunks.
struct ChunkReader {
    receiver: mpsc::Receiver<io::Result<Bytes>>,
    current: Bytes,
}

impl ChunkReader {
    fn new(receiver: mpsc::Receiver<io::Result<Bytes>>) -> Self {
        ChunkReader { receiver, current: Bytes::new() }
    }
}

impl Read for ChunkReader {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            match self.receiver.blocking_recv() {
                Some(chunk) => self.current = chunk?,
                None => return Ok(0),
            }
        }
        let n = buf.len().min(self.current.len());
        self.current.copy_to_slice(&mut buf[..n]);
        Ok(n)
    }
}

fn load(
    store: &ImageStore,
    reader: impl Read + Send,
    wanted: Option<&Reference>,
    protected: &[String],
) -> Result<Vec<LoadedImage>, LoadError> {
    let ingest = Ingest::new(store);
    let staged = Staged::read(reader, ingest.temp(), &store.inner.settings.limits)?;
    let arrivals = Load { ingest: &ingest, staged: &staged, others: RefCell::default() }.all()?;
    let mut arrivals = merge(arrivals);
    let mut names = arrivals.iter().flat_map(|arrival| &arrival.names).map(Reference::familiar);
    if let Some(name) = names.find(|name| protected.iter().any(|other| is_same(other, name))) {
        return Err(LoadError::Protected { name });
    }
    if let Some(wanted) = wanted {
        arrivals.retain(|arrival| arrival.names.contains(&wanted.canonical()));
        arrivals.iter_mut().for_each(|a| a.names = vec![wanted.canonical()]);
        if arrivals.is_empty() {
            return Err(LoadError::Missing { path: wanted.familiar() });
        }
    }
    let loaded = arrivals.iter().map(|a| LoadedImage {
        id: a.id.clone(),
        names: a.names.iter().filter(|n| n.digest().is_none()).map(Reference::familiar).collect(),
    });
    let loaded: Vec<LoadedImage> = loaded.collect();
    ingest.commit(arrivals, |index| match wanted {
        Some(wanted) => index.imply_tag(wanted),
        None => index.mark_loaded(loaded.iter().map(|image| image.id.clone())),
    })?;
    Ok(loaded)
}

/// Merges entries of the same image, which may be listed once for each name.
fn merge(arrivals: Vec<Arrival>) -> Vec<Arrival> {
    let mut by_id: BTreeMap<Digest, Arrival> = BTreeMap::new();
    for arrival in arrivals {
        match by_id.get_mut(&arrival.id) {
            Some(known) => {
                known.documents.extend(arrival.documents);
                known.names.extend(arrival.names);
            }
            None => drop(by_id.insert(arrival.id.clone(), arrival)),
        }
    }
    by_id.into_values().collect()
}

struct Load<'a> {
    ingest: &'a Ingest,
    staged: &'a Staged,
    /// Platforms of images that do not run on this machine.
    others: RefCell<BTreeSet<String>>,
}

impl Load<'_> {
    /// Loads all images of the archive, which may have two tables of contents: `index.json` lists an image's variants
    /// for all platforms, and `manifest.json` the one for the machine that saved it.
    fn all(&self) -> Result<Vec<Arrival>, LoadError> {
        let saved = self.staged.json::<Vec<Saved>>("manifest.json")?.unwrap_or_default();
        let index = self.staged.json::<Index>("index.json")?;
        let laid_out = index.map_or(Ok(Vec::new()), |index| self.layout(&index));
        let mut arrivals = match laid_out {
            Ok(arrivals) if !arrivals.is_empty() => arrivals,
            // Docker 24 omits the layers from its `index.json`, and images without a name.
            Ok(_) | Err(LoadError::Layers { .. } | LoadError::Missing { .. }) if !saved.is_empty() => {
                saved.iter().filter_map(|s| self.saved(s).transpose()).collect::<Result<Vec<_>, _>>()?
            }
            other => other?,
        };
        for arrival in arrivals.iter_mut().filter(|arrival| arrival.names.is_empty()) {
            let is_it = |s: &&Saved| self.staged.file(&s.config).is_ok_and(|file| file.digest == arrival.id);
            arrival.names = saved.iter().filter(is_it).map(names).collect::<Result<Vec<_>, _>>()?.concat();
        }
        let others = self.others.take();
        match arrivals.is_empty() {
            false => Ok(arrivals),
            true if !others.is_empty() => Err(LoadError::Platform {
                platform: platform::name(),
                others: others.into_iter().collect::<Vec<_>>().join(", "),
            }),
            true if self.staged.file(".dockerenv").is_ok() => Err(LoadError::Exported),
            true => Err(LoadError::NoImages),
        }
    }

    /// Loads an image of `manifest.json`. None if it is for another platform.
    fn saved(&self, saved: &Saved) -> Result<Option<Arrival>, LoadError> {
        let (id, bytes, config) = self.config(&saved.config)?;
        if !self.runs_here(&config.platform()) {
            return Ok(None);
        }
        let mut layers = Vec::new();
        self.check_count(saved.layers.len(), &config)?;
        for (path, diff_id) in saved.layers.iter().zip(&config.diff_ids) {
            layers.push(self.layer(path, diff_id)?);
        }
        self.ingest.put_bytes(&id, &bytes)?;
        let document = self.put_manifest(&id, bytes.len() as u64, layers)?;
        Ok(Some(Arrival { id, config, documents: BTreeSet::from([document]), names: names(saved)? }))
    }

    fn layout(&self, index: &Index) -> Result<Vec<Arrival>, LoadError> {
        let mut arrivals = Vec::new();
        for descriptor in &index.manifests {
            let Some((documents, manifest)) = self.find_manifest(descriptor, NESTED_MAX)? else { continue };
            arrivals.extend(self.arrival(descriptor, documents, &manifest)?);
        }
        Ok(arrivals)
    }

    /// Loads an image of an OCI layout. None if it is for another platform.
    fn arrival(
        &self,
        descriptor: &Descriptor,
        mut documents: Vec<Digest>,
        manifest: &Manifest,
    ) -> Result<Option<Arrival>, LoadError> {
        let (id, bytes, config) = self.config(&format!("blobs/sha256/{}", manifest.config.digest.hex()))?;
        if !self.runs_here(&config.platform()) {
            return Ok(None);
        }
        self.check_count(manifest.layers.len(), &config)?;
        for (layer, diff_id) in manifest.layers.iter().zip(&config.diff_ids) {
            let of_another_node = layer_path(diff_id);
            let has_it = self.staged.file(&of_another_node).is_ok();
            let path = if has_it { of_another_node } else { format!("blobs/sha256/{}", layer.digest.hex()) };
            self.layer(&path, diff_id)?;
        }
        self.ingest.put_bytes(&id, &bytes)?;
        let mut names: Vec<Reference> = annotated_name(descriptor)?.into_iter().collect();
        let listed = descriptor.annotations.get(DIGESTS_ANNOTATION).map_or("", String::as_str);
        for (name, path) in listed.split(',').filter_map(|text| self.proven(text, &id)) {
            names.push(name);
            documents.extend(path);
        }
        for document in &documents {
            let file = self.staged.blob(document)?;
            self.ingest.put_bytes(document, &self.staged.bytes(document.as_str(), file)?)?;
        }
        Ok(Some(Arrival { id, config, documents: documents.into_iter().collect(), names }))
    }

    /// Returns a name with a digest, and the documents that lead from this digest to the image `id`. None if the archive lacks
    /// them, as after another tool has copied it, or if they lead to another image.
    fn proven(&self, text: &str, id: &Digest) -> Option<(Reference, Vec<Digest>)> {
        let name = Reference::parse(text).ok()?.canonical();
        let digest = name.digest()?.clone();
        let size = self.staged.blob(&digest).ok()?.size;
        let top = Descriptor {
            media_type: String::new(),
            digest,
            size,
            annotations: BTreeMap::new(),
            platform: None,
        };
        let (documents, manifest) = self.find_manifest(&top, NESTED_MAX).ok()??;
        (manifest.config.digest == *id).then_some((name, documents))
    }

    fn runs_here(&self, platform: &Platform) -> bool {
        let fits = platform.fit().is_some();
        if !fits {
            self.pass_over(platform);
        }
        fits
    }

    /// Records the platform of a skipped image, except for build attestations, whose platform is `unknown`.
    fn pass_over(&self, platform: &Platform) {
        if platform.architecture != "unknown" {
            self.others.borrow_mut().insert(platform.to_string());
        }
    }

    /// Returns the manifest for this machine and the documents that refer to it, if they are in the archive.
    fn find_manifest(
        &self,
        at: &Descriptor,
        nested: u32,
    ) -> Result<Option<(Vec<Digest>, Manifest)>, LoadError> {
        if at.platform.as_ref().is_some_and(|p| !self.runs_here(p)) {
            return Ok(None);
        }
        let file = self.staged.blob(&at.digest)?;
        if file.size != at.size {
            return Err(LoadError::Size { path: at.digest.to_string(), wanted: at.size, actual: file.size });
        }
        let json = |source| LoadError::Json { path: at.digest.to_string(), source };
        match Document::parse(&self.staged.bytes(at.digest.as_str(), file)?).map_err(json)? {
            Document::Manifest(manifest) => Ok(Some((vec![at.digest.clone()], manifest))),
            Document::Index(index) if nested > 0 => {
                let is_here = |d: &&Descriptor| self.staged.blob(&d.digest).is_ok();
                let Some(child) = index.for_this_machine().into_iter().find(is_here) else {
                    let others = index.manifests.iter().filter(is_here).filter_map(|d| d.platform.as_ref());
                    others.for_each(|platform| self.pass_over(platform));
                    return Ok(None);
                };
                let found = self.find_manifest(child, nested - 1)?;
                Ok(found.map(|(mut path, manifest)| {
                    path.push(at.digest.clone());
                    (path, manifest)
                }))
            }
            Document::Index(_) => Ok(None),
        }
    }

    fn config(&self, path: &str) -> Result<(Digest, Vec<u8>, ImageConfig), LoadError> {
        let file = self.staged.checked(path)?;
        let bytes = self.staged.bytes(path, file)?;
        let config = ImageConfig::parse(&bytes)
            .map_err(|source| LoadError::Json { path: path.to_string(), source })?;
        Ok((file.digest.clone(), bytes, config))
    }

    fn check_count(&self, layers: usize, config: &ImageConfig) -> Result<(), LoadError> {
        if layers == config.diff_ids.len() {
            return Ok(());
        }
        Err(LoadError::Layers { layers, diff_ids: config.diff_ids.len() })
    }

    fn layer(&self, path: &str, diff_id: &Digest) -> Result<Descriptor, LoadError> {
        // also for a stored layer, so that a damaged archive fails on every node
        let present = self.ingest.has_layer(diff_id);
        let file = self.staged.checked(path)?;
        let start = if present { None } else { Some(self.start_of(file)?) };
        let descriptor = Descriptor {
            media_type: start.unwrap_or(Compression::Plain).layer_media_type().to_string(),
            digest: file.digest.clone(),
            size: file.size,
            annotations: BTreeMap::new(),
            platform: None,
        };
        let stored = match present {
            true => self.ingest.repair_layer(diff_id, &file.digest, &file.path),
            false => self.ingest.put_layer(diff_id, &file.digest, &file.path),
        };
        match stored {
            Ok(()) => Ok(descriptor),
            Err(LayerError::Unpack(source)) => Err(LoadError::Unpack { diff_id: diff_id.clone(), source }),
            Err(LayerError::Store(e)) => Err(e.into()),
        }
    }

    fn start_of(&self, file: &super::archive::StagedFile) -> Result<Compression, LoadError> {
        let mut start = Vec::new();
        let read = std::fs::File::open(&file.path).and_then(|f| f.take(4).read_to_end(&mut start));
        read.map_err(|source| LoadError::Read { source })?;
        Ok(Compression::of(&start))
    }

    /// Creates the manifest that an old archive lacks, so that the image can be exported.
    fn put_manifest(&self, id: &Digest, size: u64, layers: Vec<Descriptor>) -> Result<Digest, LoadError> {
        let bytes = own_manifest(id, size, layers);
        let digest = Digest::of(&bytes);
        self.ingest.put_bytes(&digest, &bytes)?;
        Ok(digest)
    }
}

/// Returns a new manifest for an image.
pub(crate) fn own_manifest(id: &Digest, size: u64, layers: Vec<Descriptor>) -> Vec<u8> {
    let config = Descriptor {
        media_type: OCI_CONFIG.into(),
        digest: id.clone(),
        size,
        annotations: BTreeMap::new(),
        platform: None,
    };
    let manifest = Manifest { schema_version: 2, media_type: OCI_MANIFEST.into(), config, layers };
    serde_json::to_vec(&manifest).expect("plain fields always serialize")
}

/// Returns only the tags: digests in the names of an archive are not trusted.
fn names(saved: &Saved) -> Result<Vec<Reference>, LoadError> {
    let names = saved.repo_tags.iter().flatten().map(|n| name(n)).collect::<Result<Vec<_>, _>>()?;
    Ok(names.into_iter().filter(|name| name.digest().is_none()).collect())
}

fn name(text: &str) -> Result<Reference, LoadError> {
    Reference::parse(text).map_err(|source| LoadError::Name { name: text.to_string(), source })
}

/// Returns the name of an image in a layout. A tag alone in the standard's annotation is not a complete name.
fn annotated_name(descriptor: &Descriptor) -> Result<Option<Reference>, LoadError> {
    let standard = descriptor.annotations.get(REF_ANNOTATION).filter(|n| n.contains([':', '/']));
    let Some(text) = descriptor.annotations.get(NAME_ANNOTATION).or(standard) else { return Ok(None) };
    let name = name(text)?;
    match name.digest() {
        Some(digest) if *digest != descriptor.digest => {
            Err(LoadError::Digest { path: text.clone(), actual: descriptor.digest.clone() })
        }
        _ => Ok(Some(name)),
    }
}

#[cfg(test)]
mod tests;
