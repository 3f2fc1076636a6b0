//! [`Index`]: images by name, and the parts of each image, in one JSON file that is replaced atomically.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_sys::file::{self, Durability};

use super::digest::Digest;

const VERSION: u32 = 1;

/// All names and images. Files of the store to which the index does not refer are garbage.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Index {
    version: u32,
    /// Image IDs by normalised name, with a tag or a digest.
    pub(crate) references: BTreeMap<String, Digest>,
    /// Images by ID, which is the digest of the configuration.
    pub(crate) images: BTreeMap<Digest, Record>,
    /// Images that were built here and are in no registry: only this node can resolve their names.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) built: BTreeSet<Digest>,
    /// Images that were loaded from an archive, and have not been pulled or pushed since.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) loaded: BTreeSet<Digest>,
    /// Tags that only a fetch by digest has set: see `implied_tag.rs`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) implied: BTreeSet<String>,
}

/// Parts of an image, without its configuration.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Diff IDs of the layers, bottom first.
    pub(crate) layers: Vec<Digest>,
    /// Manifests of the image, and the indexes that refer to them: the targets of names with a digest.
    pub(crate) documents: BTreeSet<Digest>,
}

impl Default for Index {
    fn default() -> Self {
        Index {
            version: VERSION,
            references: BTreeMap::new(),
            images: BTreeMap::new(),
            built: BTreeSet::new(),
            loaded: BTreeSet::new(),
            implied: BTreeSet::new(),
        }
    }
}

impl Index {
    pub(crate) fn parse(json: &[u8]) -> Result<Index, serde_json::Error> {
        let index: Index = serde_json::from_slice(json)?;
        if index.version == VERSION {
            return Ok(index);
        }
        Err(serde::de::Error::custom(format!("version {} of the image index is unknown", index.version)))
    }

    /// Replaces the file at `path`.
    pub(crate) fn save(&self, path: &Path) -> io::Result<()> {
        let json = serde_json::to_vec_pretty(self).map_err(io::Error::other)?;
        file::replace_reserved(path, &json, Durability::Committed)
    }

    /// Returns the names of an image, in order.
    pub(crate) fn names_of<'a>(&'a self, id: &'a Digest) -> impl Iterator<Item = &'a str> + 'a {
        self.references.iter().filter(move |(_, to)| *to == id).map(|(name, _)| name.as_str())
    }

    /// Gives a name to an image, as a user has requested.
    pub(crate) fn set_name(&mut self, name: String, id: Digest) {
        self.implied.remove(&name);
        self.references.insert(name, id);
    }

    /// Records that images came from an archive.
    pub(crate) fn mark_loaded(&mut self, ids: impl Iterator<Item = Digest>) {
        self.loaded.retain(|id| self.images.contains_key(id));
        self.loaded.extend(ids);
    }

    /// Adds an image. If it exists, only its new documents are added.
    pub(crate) fn add(&mut self, id: &Digest, record: Record) {
        match self.images.get_mut(id) {
            Some(known) => known.documents.extend(record.documents),
            None => drop(self.images.insert(id.clone(), record)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn survives_the_disk_and_refuses_another_version() {
        let dir = tempfile::tempdir().unwrap();
        let id = Digest::of(b"x");
        let mut index = Index::default();
        index.references.insert("docker.io/library/a:1".into(), id.clone());
        index.add(&id, Record { layers: vec![id.clone()], documents: BTreeSet::new() });
        let path = dir.path().join("index.json");
        index.save(&path).unwrap();
        let back = Index::parse(&fs::read(&path).unwrap()).unwrap();
        assert_eq!((back.images, back.references), (index.images, index.references));
        assert!(Index::parse(br#"{"version":2,"references":{},"images":{}}"#).is_err());
        assert!(Index::parse(b"{").is_err());
    }
}
