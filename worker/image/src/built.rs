//! Images that were built on this node.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::config::ImageConfig;
use super::digest::Digest;
use super::error::StoreError;
use super::ingest::{Arrival, Ingest};
use super::reference::Reference;
use super::store::{ImageStore, layer_files};
use super::tar_reader::TarReader;

impl ImageStore {
    /// Returns the directory with the files of a layer.
    pub fn layer_files(&self, layer: &Digest) -> PathBuf {
        layer_files(&self.inner.root, layer)
    }

    /// Returns the digest for the name of an image that was built here, which no registry and no other node can
    /// resolve.
    pub fn built_digest(&self, name: &Reference) -> Option<Digest> {
        let state = self.inner.state();
        let id =
            state.index.references.get(&name.to_string()).filter(|id| state.index.built.contains(*id))?;
        let names = state.index.names_of(id).filter_map(|name| Reference::parse(name).ok());
        names.filter(|other| other.name() == name.name()).find_map(|other| other.digest().cloned())
    }
}

impl Ingest {
    /// Returns the configuration of the newest image that was built here and differs from `json` only in its times. As
    /// in Docker, a build whose steps are all cached gives the same image again. Blocks.
    pub fn built_before(&self, json: &str) -> Option<String> {
        let ((_, wanted), config) = (without_times(json)?, ImageConfig::parse(json.as_bytes()).ok()?);
        let alike: Vec<Digest> = {
            let state = self.store.inner.state();
            let images = state.index.images.iter().filter(|(id, _)| state.index.built.contains(*id));
            images.filter(|(_, image)| image.layers == config.diff_ids).map(|(id, _)| id.clone()).collect()
        };
        let known =
            alike.iter().filter_map(|id| std::fs::read_to_string(self.store.inner.blob_path(id)).ok());
        let same = known.filter_map(|json| {
            let (created, rest) = without_times(&json)?;
            (rest == wanted).then_some((created, json))
        });
        same.max_by(|(one, _), (other, _)| one.cmp(other)).map(|(_, json)| json)
    }

    /// Makes an image of a configuration whose layers are all stored, and gives it these names. Blocks.
    pub fn commit_built(&self, json: &[u8], tags: Vec<Reference>) -> Result<Digest, StoreError> {
        let read = StoreError::of("read the configuration of the new image");
        let config = ImageConfig::parse(json).map_err(|e| read(e.into()))?;
        let id = Digest::of(json);
        self.put_bytes(&id, json)?;
        let metas: Vec<_> = {
            let state = self.store.inner.state();
            config.diff_ids.iter().filter_map(|layer| state.layers.get(layer).cloned()).collect()
        };
        let manifest = self.store.fresh_manifest(&id, &metas)?;
        let digest = Digest::of(&manifest);
        self.put_bytes(&digest, &manifest)?;
        let by_digest = tags.iter().map(|tag| tag.with_digest(digest.clone())).collect::<Vec<_>>();
        let names = tags.into_iter().chain(by_digest).collect();
        let documents = BTreeSet::from([digest]);
        let arrival = Arrival { id: id.clone(), config, documents, names };
        self.commit(vec![arrival], |index| {
            index.built.insert(id.clone());
            let known = &index.images;
            index.built.retain(|id| known.contains_key(id));
        })?;
        Ok(id)
    }
}

/// Returns the creation time of an image, and its configuration without this time and those of its steps.
fn without_times(json: &str) -> Option<(String, Value)> {
    let mut config: Value = serde_json::from_str(json).ok()?;
    let created = config.as_object_mut()?.remove("created")?;
    let steps = config.get_mut("history").and_then(Value::as_array_mut);
    for step in steps.into_iter().flatten().filter_map(Value::as_object_mut) {
        step.remove("created");
    }
    Some((created.as_str()?.to_owned(), config))
}

/// True if a file is a tar archive, uncompressed or compressed with gzip or zstd.
pub fn is_archive(file: &Path) -> std::io::Result<bool> {
    let Ok((_, plain)) = super::compression::decoder(std::fs::File::open(file)?) else { return Ok(false) };
    match TarReader::new(plain).next_entry() {
        Ok(entry) => Ok(entry.is_some()),
        // Not a tar archive.
        Err(_) => Ok(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ImageStore;

    #[test]
    fn an_image_that_differs_only_in_its_times_is_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let store = ImageStore::open(dir.path().to_owned()).unwrap();
        let config = |time: &str, command: &str| {
            let step = serde_json::json!({"created": time, "created_by": "CMD", "empty_layer": true});
            serde_json::json!({
                "created": time, "os": "linux", "architecture": "amd64", "config": {"Cmd": [command]},
                "rootfs": {"type": "layers", "diff_ids": []}, "history": [step],
            })
            .to_string()
        };
        let (first, second) = (config("2024-01-01T00:00:00Z", "a"), config("2024-01-02T00:00:00Z", "a"));
        let ingest = Ingest::new(&store);
        assert_eq!(ingest.built_before(&first), None);
        let tag = |name: &str| vec![Reference::parse(name).unwrap()];
        let id = ingest.commit_built(first.as_bytes(), tag("a:1")).unwrap();
        assert_eq!(ingest.built_before(&second).as_deref(), Some(first.as_str()));
        assert_eq!(ingest.commit_built(first.as_bytes(), tag("a:2")).unwrap(), id, "with another name");
        ingest.commit_built(second.as_bytes(), tag("a:3")).unwrap();
        assert_eq!(ingest.built_before(&first).as_deref(), Some(second.as_str()), "the newest");
        assert_eq!(ingest.built_before(&config("2024-01-03T00:00:00Z", "b")), None);
    }
}
