//! Repairs stored layers: unpacks a layer again, and replaces the files that differ.
//!
//! The directory of a layer stays in place, because containers may have it mounted.

use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use swarm_sys::error::chain;
use swarm_sys::file::if_exists;
use swarm_sys::tree;

use super::digest::{Digest, Hashing};
use super::error::StoreError;
use super::ingest::{Ingest, LayerError, prepare_layer};
use super::store::ImageStore;

impl ImageStore {
    /// Repairs the layers of an image from their compressed copies. Blocks.
    pub fn repair(&self, image: &Digest) -> Result<(), String> {
        let ingest = Ingest::new(self);
        let layers = self.inner.state().index.images.get(image).map(|record| record.layers.clone());
        for diff_id in layers.iter().flatten().filter(|diff_id| ingest.has_layer(diff_id)) {
            let Some(blob) = ingest.blob_of(diff_id) else { continue };
            ingest.repair_files(diff_id, &blob, &self.inner.blob_path(&blob)).map_err(|e| match e {
                LayerError::Unpack(e) => format!("layer {diff_id}: {}", chain(&e)),
                LayerError::Store(e) => chain(&e),
            })?;
        }
        Ok(())
    }
}

impl Ingest {
    fn blob_of(&self, diff_id: &Digest) -> Option<Digest> {
        self.store.inner.state().layers.get(diff_id).map(|meta| meta.blob.clone())
    }

    /// Repairs a stored layer and its compressed copy from `file`, which has the verified digest `blob`. Blocks.
    pub(super) fn repair_layer(
        &self,
        diff_id: &Digest,
        blob: &Digest,
        file: &Path,
    ) -> Result<(), LayerError> {
        // An archive may list a layer twice, and its file is moved when it is stored.
        if !file.exists() {
            return Ok(());
        }
        self.repair_files(diff_id, blob, file)?;
        if self.blob_of(diff_id).as_ref() != Some(blob) || self.is_intact(blob) {
            return Ok(());
        }
        tracing::warn!(layer = %diff_id, "compressed copy of a layer was damaged, and is replaced");
        self.put_file(blob, file).map_err(LayerError::Store)
    }

    fn is_intact(&self, blob: &Digest) -> bool {
        let Ok(mut stored) = self.blob(blob).map(Hashing::new) else { return false };
        io::copy(&mut stored, &mut io::sink()).is_ok() && stored.finish().0 == *blob
    }

    fn repair_files(&self, diff_id: &Digest, blob: &Digest, file: &Path) -> Result<(), LayerError> {
        let (inner, fresh) = (&self.store.inner, self.temp());
        prepare_layer(diff_id, blob, file, &fresh.0, &inner.settings.limits)?;
        let files = replace_damaged(&fresh.0, &inner.layer_dir(diff_id));
        let files =
            files.map_err(|e| LayerError::Store(StoreError::of(format!("repair layer {diff_id}"))(e)))?;
        if files > 0 {
            tracing::warn!(layer = %diff_id, files, "files of a layer were damaged, and are replaced");
        }
        Ok(())
    }
}

/// Moves the entries of the layer `fresh` that are missing or different in the layer `stored` there, and returns their number.
fn replace_damaged(fresh: &Path, stored: &Path) -> io::Result<usize> {
    let (mut pending, mut replaced) = (vec![PathBuf::from("diff")], 0);
    while let Some(path) = pending.pop() {
        let (good, old) = (fresh.join(&path), stored.join(&path));
        let mut visit = || -> io::Result<()> {
            let (wanted, found) = (fs::symlink_metadata(&good)?, if_exists(fs::symlink_metadata(&old))?);
            match found {
                // Links are never followed: only real directories of both layers are entered.
                Some(found) if wanted.is_dir() && found.is_dir() => {
                    return fs::read_dir(&good)?
                        .try_for_each(|entry| entry.map(|one| pending.push(path.join(one.file_name()))));
                }
                Some(found) if is_same((&good, &wanted), (&old, &found)).unwrap_or(false) => return Ok(()),
                Some(found) if found.is_dir() => tree::remove_if_exists(&old)?,
                Some(_) if wanted.is_dir() => fs::remove_file(&old)?,
                Some(_) | None => {}
            }
            replaced += 1;
            fs::rename(&good, &old)
        };
        match visit() {
            // A layer may have paths that are too long for one system call.
            Err(e) if e.kind() == io::ErrorKind::InvalidFilename => {}
            result => result?,
        }
    }
    Ok(replaced)
}

fn is_same((good, wanted): (&Path, &Metadata), (old, found): (&Path, &Metadata)) -> io::Result<bool> {
    let attributes = |meta: &Metadata| (meta.mode(), meta.uid(), meta.gid(), meta.len(), meta.rdev());
    if attributes(wanted) != attributes(found) {
        return Ok(false);
    }
    if wanted.is_symlink() {
        return Ok(fs::read_link(good)? == fs::read_link(old)?);
    }
    if !wanted.is_file() {
        return Ok(true);
    }
    let open = |path: &Path| File::open(path).map(|file| BufReader::with_capacity(64 << 10, file));
    let (mut good, mut old) = (open(good)?, open(old)?);
    loop {
        let (a, b) = (good.fill_buf()?, old.fill_buf()?);
        let length = a.len().min(b.len());
        if length == 0 || a[..length] != b[..length] {
            return Ok(a.is_empty() && b.is_empty());
        }
        good.consume(length);
        old.consume(length);
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Tar, docker_archive};
    use super::*;

    #[tokio::test]
    #[ignore = "needs root"]
    async fn damage_is_repaired_from_the_stored_copy_or_by_a_load() {
        let layer = Tar::default()
            .file("bin/a", "one")
            .file("bin/b", "two")
            .file("lib/c", "three")
            .symlink("l", "bin/a");
        let archive = docker_archive(&["app:1"], &[layer.file("intact", "four").end()]);
        for is_copy_damaged in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let store = ImageStore::open(dir.path().join("images")).unwrap();
            store.load_archive(&archive[..]).await.unwrap();
            let image = store.resolve("app:1").unwrap();
            let files = &image.layers[0];
            let inode = || fs::metadata(files.join("intact")).unwrap().ino();
            let before = inode();
            fs::write(files.join("bin/a"), "0ne").unwrap();
            fs::write(files.join("bin/b"), "").unwrap();
            fs::remove_dir_all(files.join("lib")).unwrap();
            fs::remove_file(files.join("l")).unwrap();
            if is_copy_damaged {
                let blob = store.inner.state().layers.values().next().unwrap().blob.clone();
                fs::write(store.inner.blob_path(&blob), [0; 1024]).unwrap();
                assert!(store.repair(&image.id).is_err());
                store.load_archive(&archive[..]).await.unwrap();
                assert_eq!(fs::read_to_string(files.join("bin/a")).unwrap(), "one");
            }
            store.repair(&image.id).unwrap();
            let read = |name: &str| fs::read_to_string(files.join(name)).unwrap();
            assert_eq!(["l", "bin/b", "lib/c"].map(read), ["one", "two", "three"]);
            assert_eq!(inode(), before, "containers keep the files that are intact");
        }
    }
}
