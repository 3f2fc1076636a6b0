//! [`Trees`]: directories of a copy, which are changed in memory to be the parent of the next one.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use rustic_core::repofile::{FileType, MasterKey, Node, SnapshotFile, Tree};
use rustic_core::{Id, IndexedIdsStatus, Repository, TreeId};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::backend::Backend;
use crate::lock::Cipher;

/// Entries of directories by absolute path, ordered by name. All directories above each are there too.
pub(super) struct Trees(BTreeMap<PathBuf, Vec<Node>>);

impl Trees {
    /// Reads the root of a copy; none if that fails.
    pub(super) fn read(repository: &Repository<IndexedIdsStatus>, root: &TreeId) -> Option<Trees> {
        Some(Trees(BTreeMap::from([(PathBuf::from("/"), repository.get_tree(root).ok()?.nodes)])))
    }

    /// Returns an entry, and reads the directories above it. None if it does not exist, or one of them cannot be read.
    pub(super) fn find(
        &mut self,
        repository: &Repository<IndexedIdsStatus>,
        path: &Path,
    ) -> Option<&mut Node> {
        let missing: Vec<&Path> =
            path.ancestors().skip(1).take_while(|dir| !self.0.contains_key(*dir)).collect();
        for dir in missing.into_iter().rev() {
            let id = self.node(dir)?.subtree?;
            self.0.insert(dir.to_owned(), repository.get_tree(&id).ok()?.nodes);
        }
        self.node(path)
    }

    /// Returns an entry of a directory that was read.
    pub(super) fn node(&mut self, path: &Path) -> Option<&mut Node> {
        let (nodes, name) = (self.0.get_mut(path.parent()?)?, path.file_name()?);
        let at = nodes.binary_search_by(|node| (*node.name()).cmp(name)).ok()?;
        nodes.get_mut(at)
    }

    /// Gives the backend a pack with the trees, its index and a snapshot as drafts, and returns that snapshot.
    pub(super) fn into_draft(mut self, backend: &Backend, key: &MasterKey) -> io::Result<SnapshotFile> {
        let cipher = Cipher::new(key);
        let add = |kind: FileType, data: Vec<u8>| {
            let id = hash(&data);
            backend.add_draft(kind, id, data.into());
            id
        };
        let (mut pack, mut blobs, mut tree) = (Vec::new(), Vec::new(), TreeId::default());
        // A directory comes after those in it, and the root is the last.
        while let Some((path, nodes)) = self.0.pop_last() {
            // Without the newline that ends each stored tree, so that no copy can refer to one of these instead of storing its own.
            let text = serde_json::to_vec(&Tree { nodes })?;
            let blob = cipher.encrypt(&text)?;
            tree = TreeId::from(hash(&text));
            blobs.push(json!({"id": tree, "type": "tree", "offset": pack.len(), "length": blob.len()}));
            pack.extend(blob);
            if let Some(node) = self.node(&path) {
                node.subtree = Some(tree);
            }
        }
        let size = pack.len();
        let id = add(FileType::Pack, pack);
        let index = json!({"packs": [{"id": id, "size": size, "blobs": blobs}]});
        add(FileType::Index, cipher.encrypt(&serde_json::to_vec(&index)?)?);
        let mut snapshot = SnapshotFile { tree, ..SnapshotFile::default() };
        snapshot.id = add(FileType::Snapshot, cipher.encrypt(&serde_json::to_vec(&snapshot)?)?).into();
        Ok(snapshot)
    }
}

fn hash(data: &[u8]) -> Id {
    Id::new(Sha256::digest(data).into())
}
