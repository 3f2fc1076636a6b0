//! Compares two files without reading them: blocks at the same place on the disk are equal.

use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use crate::sys::{FileExtent, fiemap};

// Flags of linux/fiemap.h.
const LAST: u32 = 0x1;
const UNWRITTEN: u32 = 0x800;
const MERGED: u32 = 0x1000;
const SHARED: u32 = 0x2000;

/// Content of a part of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    /// A hole, or allocated blocks that were never written.
    Zeros,
    /// Blocks whose offset on the disk is that in the file plus this, modulo 2^64.
    Disk(u64),
    /// Compressed, inline or not allocated yet: the place does not identify it.
    Unknown,
}

/// Byte range of a file, with its content.
type Extent = (Range<u64>, Content);

/// Returns the sorted byte ranges of `new` that do not share their blocks with `old`, new holes included. Beyond its end, `old`
/// counts as a hole. Syncs `new`. Unknown, inline and encoded extents count as changed.
pub(crate) fn changed_ranges(old: &File, new: &File) -> io::Result<Vec<Range<u64>>> {
    let old = ExtentMap::of(old)?;
    Ok(ExtentMap::of(new)?.changed_since(&old))
}

/// Writes the cached changes of a file to the disk. Unlike `fsync`, this leaves an error to be reported to the file's writer.
pub(crate) fn write_back(file: &File) -> io::Result<()> {
    fiemap(file.as_fd(), 0).map(drop)
}

/// Places of the blocks of a file on the disk. Valid while the file exists and is not changed.
pub(crate) struct ExtentMap {
    meta: Metadata,
    extents: Vec<Extent>,
}

impl ExtentMap {
    /// Syncs a file and reads its map, which takes time for each extent.
    pub(crate) fn of(file: &File) -> io::Result<ExtentMap> {
        Ok(ExtentMap { meta: file.metadata()?, extents: extents(file)? })
    }

    /// Returns the number of extents.
    pub(crate) fn count(&self) -> usize {
        self.extents.len()
    }

    /// Returns the same as [`changed_ranges`].
    pub(crate) fn changed_since(&self, old: &ExtentMap) -> Vec<Range<u64>> {
        let (old_size, size) = (old.meta.len(), self.meta.len());
        // The rest of the last block of `old` is not part of it.
        let whole = match old_size < size {
            true => old_size - old_size % self.meta.blksize().max(1),
            false => size,
        };
        match old.meta.dev() == self.meta.dev() {
            true => differences(&old.extents, &self.extents, whole, size),
            false => differences(&unknown(), &unknown(), whole, size),
        }
    }
}

fn unknown() -> Vec<Extent> {
    vec![(0..u64::MAX, Content::Unknown)]
}

/// Returns the extents of a file in their order, without holes.
fn extents(file: &File) -> io::Result<Vec<Extent>> {
    let (mut all, mut offset) = (Vec::new(), 0);
    loop {
        let found = match fiemap(file.as_fd(), offset) {
            Err(e) if matches!(e.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOTTY)) => {
                return Ok(unknown());
            }
            found => found?,
        };
        for extent in &found {
            // An extent may have grown since the call before.
            let range = extent.logical.max(offset)..extent.logical.saturating_add(extent.length);
            offset = offset.max(range.end);
            if !range.is_empty() {
                all.push((range, content(extent)));
            }
        }
        if found.last().is_none_or(|last| last.flags & LAST != 0) {
            return Ok(all);
        }
    }
}

fn content(extent: &FileExtent) -> Content {
    match extent.flags & !(LAST | MERGED | SHARED) {
        0 => Content::Disk(extent.physical.wrapping_sub(extent.logical)),
        UNWRITTEN => Content::Zeros,
        _ => Content::Unknown,
    }
}

/// Returns the content at an offset, and the offset up to which it is the same.
fn content_at(extents: &[Extent], offset: u64) -> (Content, u64) {
    match extents.get(extents.partition_point(|(range, _)| range.end <= offset)) {
        Some((range, content)) if range.start <= offset => (*content, range.end),
        Some((range, _)) => (Content::Zeros, range.start),
        None => (Content::Zeros, u64::MAX),
    }
}

/// Returns the ranges below `size` that may differ. From `whole` on, only zeros are equal.
fn differences(old: &[Extent], new: &[Extent], whole: u64, size: u64) -> Vec<Range<u64>> {
    let (mut changed, mut at): (Vec<Range<u64>>, u64) = (Vec::new(), 0);
    while at < size {
        let ((before, old_end), (now, new_end)) = (content_at(old, at), content_at(new, at));
        let end = old_end.min(new_end).min(if at < whole { whole } else { size });
        let is_same = match now {
            Content::Zeros => before == now,
            Content::Disk(_) => before == now && at < whole,
            Content::Unknown => false,
        };
        match changed.last_mut() {
            _ if is_same => {}
            Some(last) if last.end == at => last.end = end,
            _ => changed.push(at..end),
        }
        at = end;
    }
    changed
}

#[cfg(test)]
mod tests {
    use swarm_types::id::{IdSource, Seed};

    use super::*;

    const LONGEST: u64 = 40;

    /// Returns random extents, and the content of each byte.
    fn file(random: &mut IdSource) -> (Vec<Extent>, Vec<Content>) {
        let (mut extents, mut bytes, mut at) = (Vec::new(), Vec::new(), 0);
        while at < LONGEST {
            let range = at..at + 1 + random.below(6);
            let content = match random.below(6) {
                0 | 1 => Content::Zeros,
                2 => Content::Unknown,
                _ => Content::Disk(random.below(2)),
            };
            bytes.extend(range.clone().map(|_| content));
            at = range.end;
            if content != Content::Zeros || random.below(2) == 0 {
                extents.push((range, content));
            }
        }
        (extents, bytes)
    }

    #[test]
    fn ranges_have_exactly_the_bytes_that_may_differ() {
        for seed in 0..500 {
            let mut random = IdSource::new(Seed(seed));
            let ((old, old_bytes), (new, new_bytes)) = (file(&mut random), file(&mut random));
            let size = random.below(LONGEST + 1);
            let whole = random.below(size + 1);
            let ranges = differences(&old, &new, whole, size);
            let mut expected = Vec::new();
            for (at, (before, now)) in (0..size).zip(old_bytes.into_iter().zip(new_bytes)) {
                if before != now || now == Content::Unknown || (at >= whole && now != Content::Zeros) {
                    expected.push(at);
                }
            }
            assert!(ranges.windows(2).all(|pair| pair[0].end < pair[1].start), "seed {seed}: {ranges:?}");
            assert_eq!(ranges.into_iter().flatten().collect::<Vec<_>>(), expected, "seed {seed}");
        }
    }

    #[test]
    fn only_plain_extents_are_identified_by_their_place() {
        let of = |flags| {
            let mut extent = FileExtent::default();
            (extent.logical, extent.physical, extent.flags) = (4096, 12_288, flags);
            content(&extent)
        };
        assert_eq!(of(LAST | SHARED), Content::Disk(8192));
        assert_eq!(of(LAST | UNWRITTEN), Content::Zeros);
        // Delayed, compressed, inline.
        for flags in [0x6, 0x8, 0x300, 0x6 | UNWRITTEN] {
            assert_eq!(of(flags | SHARED), Content::Unknown, "{flags:x}");
        }
    }
}
