//! Saves several images as one archive, for this program and for every Docker since version 1.10.

use serde::Serialize;
use tokio::io::AsyncRead;

use super::{Plan, stream};
use crate::digest::Digest;
use crate::error::ExportError;
use crate::ingest::Ingest;
use crate::manifest::{DIGESTS_ANNOTATION, Index, NAME_ANNOTATION, OCI_INDEX, REF_ANNOTATION};
use crate::reference::Reference;
use crate::store::ImageStore;

/// An image in `manifest.json`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// Digests of a layer: as plain tar, and as it is stored.
struct Layer {
    diff_id: Digest,
    blob: Digest,
}

impl ImageStore {
    /// Returns the images as one archive, each with the requested tag, or without one if it was requested by ID,
    /// and with its digests. Nothing of them is removed while the stream exists.
    pub fn save(&self, references: &[String]) -> Result<impl AsyncRead + Send + Unpin + use<>, ExportError> {
        let ingest = Ingest::new(self);
        let mut whole: Option<Plan> = None;
        let mut table: Vec<Saved> = Vec::new();
        for text in references {
            let mut plan = self.plan(text, &ingest)?;
            let tag = Reference::parse(text).ok().filter(|name| {
                name.digest().is_none() && self.inner.state().index.references.contains_key(&name.to_string())
            });
            rename(&mut plan.index, tag.as_ref());
            let (id, layers) = self.parts(text)?;
            self.keep_digests(text, &id, &mut plan);
            let blobs = of_one_kind(layers, &mut plan);
            add(&mut table, &id, &blobs, tag.as_ref());
            match &mut whole {
                None => whole = Some(plan),
                Some(whole) => {
                    whole.index.manifests.extend(plan.index.manifests);
                    whole.blobs.extend(plan.blobs);
                    whole.fresh.extend(plan.fresh);
                    whole.plain.extend(plan.plain);
                }
            }
        }
        let Some(mut whole) = whole else { return Err(ExportError::NoSuchImage(String::new())) };
        let mut seen = std::collections::BTreeSet::new();
        whole.fresh.retain(|(digest, _)| !whole.blobs.contains(digest) && seen.insert(digest.clone()));
        whole.saved = Some(serde_json::to_vec(&table).expect("plain data serializes"));
        Ok(stream(whole, ingest))
    }

    /// Adds the names with a digest, by which services refer to the image, and the documents that prove them: those of the
    /// requested repository, or all for an ID.
    fn keep_digests(&self, reference: &str, id: &Digest, plan: &mut Plan) {
        let state = self.inner.state();
        let Some(record) = state.index.images.get(id) else { return };
        let is_known = |name: &Reference| state.index.references.contains_key(&name.canonical().to_string());
        let repository = Reference::parse(reference).ok().filter(is_known).map(|name| name.name());
        let names: Vec<String> = state
            .index
            .names_of(id)
            .filter_map(|name| Reference::parse(name).ok())
            .filter(|name| name.digest().is_some_and(|digest| record.documents.contains(digest)))
            .filter(|name| repository.as_ref().is_none_or(|repository| *repository == name.name()))
            .map(|name| name.to_string())
            .collect();
        if names.is_empty() {
            return;
        }
        plan.blobs.extend(record.documents.iter().cloned());
        for entry in &mut plan.index.manifests {
            entry.annotations.insert(DIGESTS_ANNOTATION.into(), names.join(","));
        }
    }

    /// Returns the ID of an image and its layers.
    fn parts(&self, reference: &str) -> Result<(Digest, Vec<Layer>), ExportError> {
        let state = self.inner.state();
        let id = state.find(reference).ok_or_else(|| ExportError::NoSuchImage(reference.to_string()))?;
        let layer = |diff_id: &Digest| {
            Some(Layer { diff_id: diff_id.clone(), blob: state.layers.get(diff_id)?.blob.clone() })
        };
        Ok((id.clone(), state.index.images[&id].layers.iter().filter_map(layer).collect()))
    }
}

/// Returns the blobs of an image for `manifest.json`, all compressed or all plain: go-containerregistry, which scanners use, looks
/// at the first one only. The OCI layout keeps the stored blobs, and so the image's digest.
fn of_one_kind(layers: Vec<Layer>, plan: &mut Plan) -> Vec<Digest> {
    let is_plain = |layer: &Layer| layer.blob == layer.diff_id;
    if !layers.iter().any(is_plain) {
        return layers.into_iter().map(|layer| layer.blob).collect();
    }
    let compressed = layers.iter().filter(|layer| !is_plain(layer));
    plan.plain.extend(compressed.map(|layer| (layer.diff_id.clone(), layer.blob.clone())));
    layers.into_iter().map(|layer| layer.diff_id).collect()
}

/// Reduces the index to one entry for the image, with this name or without any.
fn rename(index: &mut Index, tag: Option<&Reference>) {
    let is_manifest = |media_type: &str| media_type != OCI_INDEX && !media_type.contains("manifest.list");
    let at = index.manifests.iter().position(|entry| is_manifest(&entry.media_type)).unwrap_or(0);
    let mut entry = index.manifests.swap_remove(at);
    entry.annotations.clear();
    if let Some(name) = tag {
        entry.annotations.insert(NAME_ANNOTATION.into(), name.to_string());
        entry.annotations.insert(REF_ANNOTATION.into(), name.tag().unwrap_or("latest").into());
    }
    index.manifests = vec![entry];
}

/// Adds an image to the table, or another name to its entry.
fn add(table: &mut Vec<Saved>, id: &Digest, blobs: &[Digest], tag: Option<&Reference>) {
    let path = |digest: &Digest| format!("blobs/sha256/{}", digest.hex());
    let at = table.iter().position(|saved| saved.config == path(id)).unwrap_or_else(|| {
        table.push(Saved { config: path(id), repo_tags: None, layers: blobs.iter().map(path).collect() });
        table.len() - 1
    });
    if let Some(tag) = tag {
        table[at].repo_tags.get_or_insert_default().push(tag.familiar());
    }
}
