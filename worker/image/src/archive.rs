//! [`Staged`]: an image archive, extracted to disk. Names in it are keys of a map, and never used as paths.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::PathBuf;

use digest_io::IoWrapper;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use tar::EntryType;

use super::beneath::components;
use super::compression::decoder;
use super::digest::Digest;
use super::error::{LoadError, StoreError};
use super::ingest::{Temp, read_small};
use super::store::private_dir;
use super::tar_reader::{Entry, NoHeader, Piece, TarReader};
use super::unpack::Limits;

/// Size limit in bytes of a JSON file. Manifests, indexes and configurations usually have a few KiB.
pub const JSON_MAX: u64 = 8 << 20;
/// Limit of bytes that are read from all JSON files of an archive. An index may refer to one file very many times.
const JSON_TOTAL_MAX: u64 = 256 << 20;
const LINKS_MAX: u32 = 16;
/// Limits for the files in an archive and the bytes of their names, which are kept in memory. A layer has a few files.
const FILES_MAX: u64 = 200_000;
const NAME_BYTES_MAX: u64 = 32 << 20;

/// A file of the archive, stored under a number.
pub(crate) struct StagedFile {
    pub(crate) path: PathBuf,
    pub(crate) digest: Digest,
    pub(crate) size: u64,
}

/// All files of an archive by name.
pub(crate) struct Staged {
    files: BTreeMap<String, StagedFile>,
    /// Links by name: an old `docker save` writes a layer once, and links to it.
    links: BTreeMap<String, String>,
    dir: Temp,
    /// Bytes of JSON files that were read so far.
    json_bytes: Cell<u64>,
}

impl Staged {
    /// Extracts a whole archive, compressed or not, into the new directory `dir`. Blocks.
    pub(crate) fn read(reader: impl Read + Send, dir: Temp, limits: &Limits) -> Result<Staged, LoadError> {
        private_dir(&dir.0)?;
        let (_, plain) = decoder(reader).map_err(read_error)?;
        let mut archive = TarReader::new(plain.take(limits.archive_bytes.saturating_add(1)));
        let mut staged =
            Staged { files: BTreeMap::new(), links: BTreeMap::new(), dir, json_bytes: Cell::new(0) };
        let (mut count, mut total, mut names) = (0u64, 0u64, 0u64);
        loop {
            let is_no_header = |e: &io::Error| e.get_ref().is_some_and(|e| e.is::<NoHeader>());
            let entry = match archive.next_entry() {
                Ok(Some(entry)) => entry,
                Ok(None) => return Ok(staged),
                Err(e) if count == 0 && is_no_header(&e) => return Err(LoadError::NoArchive),
                Err(e) => return Err(read_error(e)),
            };
            (count, total) = (count + 1, total.saturating_add(entry.size));
            names += (entry.name.len() + entry.link.len()) as u64;
            for (what, is, limit) in [
                ("entries", count, limits.entries.min(FILES_MAX)),
                ("bytes", total, limits.archive_bytes),
                ("bytes of names", names, NAME_BYTES_MAX),
            ] {
                if is > limit {
                    return Err(LoadError::Limit { what, limit });
                }
            }
            staged.take(&entry, &mut archive, count)?;
        }
    }

    fn take<R: Read>(
        &mut self,
        entry: &Entry,
        content: &mut TarReader<R>,
        number: u64,
    ) -> Result<(), LoadError> {
        let Some(name) = plain_name(&entry.name) else { return Ok(()) };
        match entry.kind {
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let path = self.dir.0.join(number.to_string());
                let file = stage(content, path)?;
                self.links.remove(&name);
                self.files.insert(name, file);
            }
            EntryType::Symlink => {
                if let Some(target) = beside(&name, &entry.link) {
                    self.links.insert(name, target);
                }
            }
            EntryType::Link => {
                if let Some(target) = plain_name(&entry.link) {
                    self.links.insert(name, target);
                }
            }
            _ => {} // directories, and headers that only have metadata
        }
        Ok(())
    }

    /// Returns the file `name`.
    pub(crate) fn file(&self, name: &str) -> Result<&StagedFile, LoadError> {
        let missing = || LoadError::Missing { path: name.to_string() };
        let mut at = plain_name(name.as_bytes()).ok_or_else(missing)?;
        for _ in 0..LINKS_MAX {
            if let Some(file) = self.files.get(&at) {
                return Ok(file);
            }
            at = self.links.get(&at).ok_or_else(missing)?.clone();
        }
        Err(missing())
    }

    /// Returns a file. If its name contains a digest, `blobs/sha256/<hex>` or `<hex>.json`, the content must match it.
    pub(crate) fn checked(&self, name: &str) -> Result<&StagedFile, LoadError> {
        let file = self.file(name)?;
        let last = name.rsplit('/').next().unwrap_or(name);
        let promised = Digest::from_hex(last.strip_suffix(".json").unwrap_or(last));
        if promised.is_some_and(|d| d != file.digest) {
            return Err(LoadError::Digest { path: name.to_string(), actual: file.digest.clone() });
        }
        Ok(file)
    }

    /// Returns the blob with a digest, from an OCI layout.
    pub(crate) fn blob(&self, digest: &Digest) -> Result<&StagedFile, LoadError> {
        self.checked(&format!("blobs/sha256/{}", digest.hex()))
    }

    /// Returns the content of a small file.
    pub(crate) fn bytes(&self, name: &str, file: &StagedFile) -> Result<Vec<u8>, LoadError> {
        self.json_bytes.set(self.json_bytes.get() + file.size.min(JSON_MAX));
        if self.json_bytes.get() > JSON_TOTAL_MAX {
            let what = "bytes of manifests and configurations";
            return Err(LoadError::Limit { what, limit: JSON_TOTAL_MAX });
        }
        let small = File::open(&file.path).and_then(|f| read_small(f, JSON_MAX)).map_err(read_error)?;
        small.ok_or_else(|| LoadError::TooLarge { path: name.to_string(), limit: JSON_MAX })
    }

    /// Parses the JSON file `name`; `None` if it does not exist.
    pub(crate) fn json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, LoadError> {
        let Ok(file) = self.file(name) else { return Ok(None) };
        let bytes = self.bytes(name, file)?;
        serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|source| LoadError::Json { path: name.to_string(), source })
    }
}

/// Writes the content of a file to disk, where its holes use no space, and computes its digest.
fn stage<R: Read>(content: &mut TarReader<R>, path: PathBuf) -> Result<StagedFile, LoadError> {
    let written = || StoreError::of("write archive to disk");
    let mut out = File::create(&path).map_err(written())?;
    let (mut sum, mut size, mut has_holes) = (IoWrapper(Sha256::new()), 0, false);
    let mut buffer = vec![0u8; 128 * 1024];
    loop {
        match content.next_piece(&mut buffer).map_err(read_error)? {
            Piece::Data(0) => break,
            Piece::Data(n) => {
                sum.0.update(&buffer[..n]);
                out.write_all(&buffer[..n]).map_err(written())?;
                size += n as u64;
            }
            Piece::Hole(bytes) => {
                io::copy(&mut io::repeat(0).take(bytes), &mut sum).map_err(read_error)?;
                out.seek_relative(i64::try_from(bytes).unwrap_or(i64::MAX)).map_err(written())?;
                (size, has_holes) = (size + bytes, true);
            }
        }
    }
    if has_holes {
        out.set_len(size).map_err(written())?;
    }
    Ok(StagedFile { path, digest: Digest::from_hasher(sum.0), size })
}

/// Normalises a name, `./a//b` to `a/b`; `None` if it leads out of the archive, or is the root.
fn plain_name(name: &[u8]) -> Option<String> {
    let parts = components(name).ok()?;
    let parts: Option<Vec<&str>> = parts.iter().map(|p| p.to_str()).collect();
    parts.map(|p| p.join("/")).filter(|n| !n.is_empty())
}

/// Returns the target of a symbolic link at `name` within the archive.
fn beside(name: &str, target: &[u8]) -> Option<String> {
    let target = std::str::from_utf8(target).ok()?;
    let mut at: Vec<&str> = name.split('/').collect();
    at.pop();
    for part in target.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(at.pop()?),
            part => at.push(part),
        }
    }
    Some(at.join("/"))
}

fn read_error(source: io::Error) -> LoadError {
    LoadError::Read { source }
}

#[cfg(test)]
mod tests {
    use super::super::testing::Tar;
    use super::*;

    #[test]
    fn json_files_have_a_limit_each_and_together() {
        let dir = tempfile::tempdir().unwrap();
        let text = " ".repeat(usize::try_from(JSON_MAX).unwrap() + 1);
        let archive = Tar::default().file("large", &text).file("fits", &text[1..]).end();
        let staged = Staged::read(&archive[..], Temp(dir.path().join("staged")), &Limits::default()).unwrap();
        let length = |name: &str| staged.bytes(name, staged.file(name).unwrap()).map(|bytes| bytes.len());
        assert!(matches!(length("large"), Err(LoadError::TooLarge { .. })));
        for _ in 1..JSON_TOTAL_MAX / JSON_MAX {
            assert_eq!(length("fits").unwrap(), text.len() - 1);
        }
        assert!(matches!(length("fits"), Err(LoadError::Limit { .. })));
    }
}
