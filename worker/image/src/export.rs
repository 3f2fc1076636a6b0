//! Exports an image as an OCI layout tar, which any node and most tools can load. The copy has the same ID and digests.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};

use bytes::Bytes;
use tokio::io::AsyncRead;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::StreamReader;

use super::compression::{Compression, decoder};
use super::digest::Digest;
use super::error::{ExportError, StoreError};
use super::ingest::Ingest;
use super::load::own_manifest;
use super::manifest::{
    Descriptor, Document, Index, NAME_ANNOTATION, OCI_INDEX, OCI_MANIFEST, REF_ANNOTATION,
};
use super::reference::Reference;
use super::store::ImageStore;

mod save;

const CHUNK: usize = 256 * 1024;
const LAYOUT: &[u8] = br#"{"imageLayoutVersion":"1.0.0"}"#;

/// Content of an archive.
struct Plan {
    index: Index,
    blobs: BTreeSet<Digest>,
    /// Manifests that were created for this export, and are not on disk.
    fresh: Vec<(Digest, Vec<u8>)>,
    /// Layers that are named by their diff IDs, and their blobs.
    layers: Vec<(Digest, Digest)>,
    /// Compressed layers that the archive also has as plain tar: their blobs by their diff IDs.
    plain: BTreeMap<Digest, Digest>,
    /// `manifest.json`, for programs that do not read OCI layouts.
    saved: Option<Vec<u8>>,
}

/// Returns the path of a layer in an archive for another node, whatever its compression is.
pub(super) fn layer_path(diff_id: &Digest) -> String {
    format!("layers/{}.tar", diff_id.hex())
}

impl ImageStore {
    /// Returns an image with all its names, as an OCI layout tar. Nothing of it is removed while the stream exists.
    pub fn export(&self, reference: &str) -> Result<impl AsyncRead + Send + Unpin + use<>, ExportError> {
        let ingest = Ingest::new(self);
        let plan = self.plan(reference, &ingest)?;
        Ok(stream(plan, ingest))
    }

    /// Returns an image for another node of the cluster, in the format of [`load_only`](Self::load_only), with only the
    /// requested name. The compression of a layer may differ from the manifest, if the layer came with another image.
    pub fn export_as(&self, name: &Reference) -> Result<impl AsyncRead + Send + Unpin + use<>, ExportError> {
        let ingest = Ingest::new(self);
        let plan = self.plan_as(&name.canonical(), &ingest)?;
        Ok(stream(plan, ingest))
    }

    fn plan_as(&self, name: &Reference, ingest: &Ingest) -> Result<Plan, ExportError> {
        let missing = || ExportError::NoSuchImage(name.familiar());
        let (id, record, layers) = {
            let state = self.inner.state();
            let id = state.find(&name.to_string()).ok_or_else(missing)?;
            let record = state.index.images[&id].clone();
            let packed = |diff_id: &Digest| Some((diff_id.clone(), state.layers.get(diff_id)?.blob.clone()));
            let layers: BTreeMap<_, _> = record.layers.iter().filter_map(packed).collect();
            (id, record, layers)
        };
        record.layers.iter().chain(&record.documents).chain([&id]).for_each(|d| ingest.pin(d));
        for digest in &record.documents {
            let bytes = fs::read(self.inner.blob_path(digest))
                .map_err(StoreError::of(format!("read manifest {digest}")))?;
            let Ok(document) = Document::parse(&bytes) else { continue };
            let is_it = match name.digest() {
                Some(named) => named == digest,
                None => matches!(document, Document::Manifest(_)),
            };
            if is_it {
                let top = (descriptor(document.media_type(), digest, bytes.len()), true);
                let manifests = named(&[top], std::slice::from_ref(name));
                let index = Index { schema_version: 2, media_type: OCI_INDEX.into(), manifests };
                let blobs = record.documents.iter().chain([&id]).cloned().collect();
                return Ok(Plan {
                    index,
                    blobs,
                    fresh: Vec::new(),
                    layers: layers.into_iter().collect(),
                    plain: BTreeMap::new(),
                    saved: None,
                });
            }
        }
        Err(missing())
    }
}

fn stream(plan: Plan, ingest: Ingest) -> impl AsyncRead + Send + Unpin + use<> {
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(8);
    let work = tokio::task::spawn_blocking(move || {
        let mut writer = ChunkWriter { sender: sender.clone(), buffer: Vec::with_capacity(CHUNK) };
        if let Err(e) = write(&plan, &ingest, &mut writer) {
            drop(sender.blocking_send(Err(e))); // fails only if the receiver is gone
        }
    });
    drop(work); // ends with the stream, as sending fails then
    StreamReader::new(ReceiverStream::new(receiver).fuse())
}

impl ImageStore {
    fn plan(&self, reference: &str, ingest: &Ingest) -> Result<Plan, ExportError> {
        let (id, record, names, metas) = {
            let state = self.inner.state();
            let id = state.find(reference).ok_or_else(|| ExportError::NoSuchImage(reference.to_string()))?;
            let record = state.index.images[&id].clone();
            let names: Vec<Reference> =
                state.index.names_of(&id).filter_map(|n| Reference::parse(n).ok()).collect();
            let metas: Vec<_> = record.layers.iter().filter_map(|l| state.layers.get(l).cloned()).collect();
            (id, record, names, metas)
        };
        record.layers.iter().chain(&record.documents).chain([&id]).for_each(|d| ingest.pin(d));
        let mut blobs = BTreeSet::from([id.clone()]);
        blobs.extend(metas.iter().map(|m| m.blob.clone()));
        let mut fresh = Vec::new();
        let mut tops: Vec<(Descriptor, bool)> = Vec::new();
        for digest in &record.documents {
            let bytes = fs::read(self.inner.blob_path(digest))
                .map_err(StoreError::of(format!("read manifest {digest}")))?;
            let Ok(document) = Document::parse(&bytes) else { continue };
            let descriptor = |digest: &Digest| self::descriptor(document.media_type(), digest, bytes.len());
            match &document {
                // left out: a layer has another compression here than in this manifest
                Document::Manifest(m) if !m.layers.iter().all(|l| blobs.contains(&l.digest)) => continue,
                Document::Manifest(_) => tops.push((descriptor(digest), true)),
                Document::Index(_) => tops.push((descriptor(digest), false)),
            }
            blobs.insert(digest.clone());
        }
        if !tops.iter().any(|(_, whole)| *whole) {
            tops.clear();
            let bytes = self.fresh_manifest(&id, &metas)?;
            let digest = Digest::of(&bytes);
            tops.push((descriptor(OCI_MANIFEST, &digest, bytes.len()), true));
            fresh.push((digest, bytes));
        }
        let index =
            Index { schema_version: 2, media_type: OCI_INDEX.into(), manifests: named(&tops, &names) };
        Ok(Plan { index, blobs, fresh, layers: Vec::new(), plain: BTreeMap::new(), saved: None })
    }

    pub(super) fn fresh_manifest(
        &self,
        id: &Digest,
        metas: &[super::store::LayerMeta],
    ) -> Result<Vec<u8>, StoreError> {
        let mut layers = Vec::new();
        for meta in metas {
            let mut start = Vec::new();
            let read =
                File::open(self.inner.blob_path(&meta.blob)).and_then(|f| f.take(4).read_to_end(&mut start));
            read.map_err(StoreError::of(format!("read blob {}", meta.blob)))?;
            let size = usize::try_from(meta.packed_bytes).unwrap_or(usize::MAX);
            layers.push(descriptor(Compression::of(&start).layer_media_type(), &meta.blob, size));
        }
        let size =
            fs::metadata(self.inner.blob_path(id)).map_err(StoreError::of(format!("read blob {id}")))?.len();
        Ok(own_manifest(id, size, layers))
    }
}

fn descriptor(media_type: &str, digest: &Digest, size: usize) -> Descriptor {
    let annotations = BTreeMap::new();
    Descriptor {
        media_type: media_type.into(),
        digest: digest.clone(),
        size: size as u64,
        annotations,
        platform: None,
    }
}

/// Returns one entry for each name: a digest refers to its own document, a tag to the manifest.
fn named(tops: &[(Descriptor, bool)], names: &[Reference]) -> Vec<Descriptor> {
    let (manifest, _) = tops.iter().find(|(_, whole)| *whole).expect("the caller made sure of one");
    let mut out = Vec::new();
    for name in names {
        let at = match name.digest() {
            Some(digest) => tops.iter().map(|(d, _)| d).find(|d| d.digest == *digest),
            None => Some(manifest),
        };
        let Some(mut at) = at.cloned() else { continue };
        at.annotations.insert(NAME_ANNOTATION.into(), name.to_string());
        if let Some(tag) = name.tag() {
            at.annotations.insert(REF_ANNOTATION.into(), tag.into());
        }
        out.push(at);
    }
    if out.is_empty() {
        out.push(manifest.clone());
    }
    out
}

fn write(plan: &Plan, ingest: &Ingest, out: &mut ChunkWriter) -> io::Result<()> {
    let mut tar = tar::Builder::new(out);
    append(&mut tar, "oci-layout", LAYOUT, LAYOUT.len() as u64)?;
    let index = serde_json::to_vec(&plan.index).map_err(io::Error::other)?;
    append(&mut tar, "index.json", &index[..], index.len() as u64)?;
    if let Some(saved) = &plan.saved {
        append(&mut tar, "manifest.json", &saved[..], saved.len() as u64)?;
    }
    for (digest, bytes) in &plan.fresh {
        append(&mut tar, &format!("blobs/sha256/{}", digest.hex()), &bytes[..], bytes.len() as u64)?;
    }
    for digest in &plan.blobs {
        let file = ingest.blob(digest)?;
        let size = file.metadata()?.len();
        append(&mut tar, &format!("blobs/sha256/{}", digest.hex()), file, size)?;
    }
    for (diff_id, blob) in &plan.layers {
        let file = ingest.blob(blob)?;
        let size = file.metadata()?.len();
        append(&mut tar, &layer_path(diff_id), file, size)?;
    }
    for (diff_id, blob) in &plan.plain {
        // The header needs the size, which is not stored.
        let size = io::copy(&mut decoder(ingest.blob(blob)?)?.1, &mut io::sink())?;
        append(&mut tar, &format!("blobs/sha256/{}", diff_id.hex()), decoder(ingest.blob(blob)?)?.1, size)?;
    }
    tar.into_inner()?.flush()
}

fn append<W: Write>(tar: &mut tar::Builder<W>, name: &str, content: impl Read, size: u64) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(size);
    header.set_mode(0o644);
    header.set_mtime(0);
    tar.append_data(&mut header, name, content)
}

/// Writer that sends its data to an async reader.
struct ChunkWriter {
    sender: mpsc::Sender<io::Result<Bytes>>,
    buffer: Vec<u8>,
}

impl Write for ChunkWriter {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(buf);
        if self.buffer.len() >= CHUNK {
            self.flush()?;
        }
        Ok(buf.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        let chunk = Bytes::from(std::mem::take(&mut self.buffer));
        if chunk.is_empty() {
            return Ok(());
        }
        self.sender.blocking_send(Ok(chunk)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
