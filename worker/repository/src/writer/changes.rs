//! Saves the changed parts of files, and makes a parent in which these files have their new content.
//!
//! The library takes all blobs of a file from the parent, or none. So the parts are saved as files of a draft, and their blobs are
//! put between the unchanged ones in trees that exist only in memory. The copy itself is then written as any other, and reads each
//! file whole that does not match this parent, or of which the index lacks a blob.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{BlobType, IndexFile, Metadata, Node, NodeType, SnapshotFile};
use rustic_core::{DataId, ReadSource, ReadSourceEntry, RusticResult};

use super::parent::Trees;
use super::{Kind, Writer};
use crate::error::RepositoryError;

/// Size in bytes below which restic cuts no blob, but for the last one of a file.
pub const BLOB_MIN: u64 = 512 << 10;

/// A file, and its differences to the one with the same path in an earlier copy.
#[derive(Debug, Clone)]
pub struct ChangedFile {
    /// Absolute path in the copies.
    pub path: PathBuf,
    /// File with the content, which must not change until the copy is made.
    pub data: PathBuf,
    /// Size in bytes.
    pub size: u64,
    /// Time of modification that the source of the copy gives it.
    pub mtime: Option<Timestamp>,
    /// Its ctime in that source.
    pub ctime: Option<Timestamp>,
    /// Size in bytes of the earlier file.
    pub old_size: u64,
    /// Sorted byte ranges, outside of which both files are equal as far as the shorter one goes.
    pub ranges: Vec<Range<u64>>,
}

/// Part of the new content of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Kept(DataId),
    Read(Range<u64>),
}

/// Divides a file of `size` bytes into parts. `blobs`: those of the earlier file, with their lengths.
fn divide(blobs: &[(DataId, u64)], changed: &[Range<u64>], size: u64) -> Vec<Part> {
    let (mut differs, mut end) = (Vec::with_capacity(blobs.len() + 1), 0);
    for (_, length) in blobs {
        let next = changed.get(changed.partition_point(|range| range.end <= end));
        end += length;
        differs.push(end > size || next.is_some_and(|range| range.start < end));
    }
    differs.push(size > end);
    let (mut parts, mut start, mut unread) = (Vec::new(), 0, 0);
    for (at, &(id, length)) in blobs.iter().enumerate() {
        // Each part that is read may end with a short blob. They would become more with each copy.
        let is_merged = length < BLOB_MIN && (differs[at.saturating_sub(1)] || differs[at + 1]);
        if !differs[at] && !is_merged {
            parts.extend((unread < start).then_some(Part::Read(unread..start)));
            parts.push(Part::Kept(id));
            unread = start + length;
        }
        start += length;
    }
    parts.extend((unread < size).then_some(Part::Read(unread..size)));
    parts
}

impl Writer {
    /// Saves the changed parts of `files`, and returns the parent with which [`Writer::save`] does not read them. None if no copy of
    /// `path` has the tag `earlier`, or none of the files has changed. Must be called before the first [`Kind::Final`] is saved.
    ///
    /// # Errors
    /// If the target has failed.
    pub fn save_changes(
        &mut self,
        path: &str,
        earlier: &str,
        files: &[ChangedFile],
    ) -> Result<Option<SnapshotFile>, RepositoryError> {
        let Some(mut trees) = self.earlier_trees(path, earlier) else { return Ok(None) };
        let divided = self.divide_all(&mut trees, files)?;
        if divided.is_empty() {
            return Ok(None);
        }
        let draft =
            self.archive(&PartSource::new(&divided), "/", SnapshotFile::default(), None, Kind::Draft)?;
        self.reload()?;
        let saved = self.indexed()?.get_tree(&draft.tree);
        let saved = saved.map_err(|e| self.backend.error(&format!("save {path}"), &e))?;
        let saved: BTreeMap<String, Vec<DataId>> =
            saved.nodes.into_iter().filter_map(|node| Some((node.name, node.content?))).collect();
        for (number, (file, parts)) in divided.iter().enumerate() {
            // The library leaves out what it cannot read. The copy reads that file again, and reports the error.
            if let (Some(content), Some(node)) = (join(number, parts, &saved), trees.node(&file.path)) {
                (node.meta.size, node.meta.mtime, node.meta.ctime) = (file.size, file.mtime, file.ctime);
                // Matches any: the ranges are right for another file of this name too.
                node.meta.inode = 0;
                node.content = Some(content);
            }
        }
        let parent = trees.into_draft(&self.backend, &self.indexed()?.key());
        let parent = parent.map_err(|e| RepositoryError::Temporary(format!("save {path}: {e}")))?;
        self.reload()?;
        Ok(Some(SnapshotFile { summary: draft.summary, ..parent }))
    }

    fn earlier_trees(&self, path: &str, tag: &str) -> Option<Trees> {
        let earlier = self.last_copy(path, |copy| {
            // `restic rewrite` and `restic repair` keep the tags, and may change files.
            let is_original = copy.original.is_none_or(|original| original == copy.id);
            is_original && copy.tags.contains(tag)
        })?;
        Trees::read(self.repository.as_ref()?, &earlier.tree)
    }

    /// Returns the parts of the files that have changed, and whose earlier content is all there.
    fn divide_all<'a>(
        &self,
        trees: &mut Trees,
        files: &'a [ChangedFile],
    ) -> Result<Vec<(&'a ChangedFile, Vec<Part>)>, RepositoryError> {
        let (repository, mut found) = (self.indexed()?, Vec::new());
        for file in files {
            let Some(node) = trees.find(repository, &file.path) else { continue };
            let meta = &node.meta;
            let is_unchanged = (meta.size, meta.mtime, meta.ctime) == (file.size, file.mtime, file.ctime);
            if node.is_file() && !is_unchanged {
                found.push((file, node.content.clone().unwrap_or_default()));
            }
        }
        if found.is_empty() {
            return Ok(Vec::new());
        }
        let lengths = self.lengths(found.iter().flat_map(|(_, content)| content).copied())?;
        let mut divided = Vec::with_capacity(found.len());
        for (file, content) in found {
            let blobs: Option<Vec<(DataId, u64)>> =
                content.iter().map(|id| Some((*id, lengths.get(id).copied().flatten()?))).collect();
            if let Some(blobs) = blobs
                && blobs.iter().map(|(_, length)| length).sum::<u64>() == file.old_size
            {
                divided.push((file, divide(&blobs, &file.ranges, file.size)));
            }
        }
        Ok(divided)
    }

    /// Returns the lengths in bytes of blobs; none for those that the target lacks. The index in memory has only their IDs.
    fn lengths(
        &self,
        ids: impl Iterator<Item = DataId>,
    ) -> Result<BTreeMap<DataId, Option<u64>>, RepositoryError> {
        let mut lengths: BTreeMap<DataId, Option<u64>> = ids.map(|id| (id, None)).collect();
        let failed = |e: Box<rustic_core::RusticError>| self.backend.error("read the index", &e);
        for index in self.indexed()?.stream_files::<IndexFile>().map_err(failed)? {
            let (_, index) = index.map_err(failed)?;
            let packs = index.packs.iter().filter(|pack| self.packs.whole.contains_key(&*pack.id));
            for blob in packs.flat_map(|pack| &pack.blobs).filter(|blob| blob.tpe == BlobType::Data) {
                if let Some(length) = lengths.get_mut(&DataId::from(blob.id)) {
                    *length = Some(blob.location.data_length().into());
                }
            }
        }
        Ok(lengths)
    }
}

/// Returns the name in the draft of the part of a file that begins at an offset. Names are in the order of both.
fn name(file: usize, offset: u64) -> String {
    format!("{file:020}-{offset:020}")
}

/// Returns the blobs of a file; none if a part was not saved.
fn join(file: usize, parts: &[Part], saved: &BTreeMap<String, Vec<DataId>>) -> Option<Vec<DataId>> {
    let mut content = Vec::with_capacity(parts.len());
    for part in parts {
        match part {
            Part::Kept(id) => content.push(*id),
            Part::Read(range) => content.extend_from_slice(saved.get(&name(file, range.start))?),
        }
    }
    Some(content)
}

/// Parts that must be read, each as a file: its name, the file that has it, and its range there.
struct PartSource(Vec<(String, PathBuf, Range<u64>)>);

impl PartSource {
    fn new(divided: &[(&ChangedFile, Vec<Part>)]) -> PartSource {
        let mut all = Vec::new();
        for (number, (file, parts)) in divided.iter().enumerate() {
            for part in parts {
                if let Part::Read(range) = part {
                    all.push((name(number, range.start), file.data.clone(), range.clone()));
                }
            }
        }
        PartSource(all)
    }
}

impl ReadSource for PartSource {
    type Open = PartReader;
    type Iter = std::vec::IntoIter<RusticResult<ReadSourceEntry<PartReader>>>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let mut entries = Vec::with_capacity(self.0.len());
        for (name, data, range) in &self.0 {
            let meta = Metadata { size: range.end - range.start, ..Metadata::default() };
            let node = Node::new_node(OsStr::new(name), NodeType::File, meta);
            let open = Some(PartReader { path: data.clone(), file: None, left: range.clone() });
            entries.push(Ok(ReadSourceEntry { path: Path::new("/").join(name), node, open }));
        }
        entries.into_iter()
    }
}

/// Reader of a range of a file, which fails unless it gets all of it.
struct PartReader {
    path: PathBuf,
    /// Opened by the first read, as there may be more parts than a process can have open files.
    file: Option<File>,
    left: Range<u64>,
}

impl Read for PartReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let file = self.file.take().map_or_else(|| File::open(&self.path), Ok)?;
        let length = usize::try_from(self.left.end - self.left.start).unwrap_or(usize::MAX).min(buffer.len());
        self.file.insert(file).read_exact_at(&mut buffer[..length], self.left.start)?;
        self.left.start += length as u64;
        Ok(length)
    }
}

#[cfg(test)]
mod tests;
