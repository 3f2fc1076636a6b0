//! [`Digest`]: SHA-256 digest of a volume's content, for comparing a copy with its source.
//!
//! The digest covers paths, types, permissions, owners, device numbers, link targets and contents; not times, extended
//! attributes or the positions of holes, in which file systems differ. A directory is added after its content.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;

use ring::digest::{Context, SHA256};
use sha2::{Digest as _, Sha256};
use swarm_worker_executor::volume::VolumeContent;

/// Size in bytes of the pieces in which files are compared. A piece of zeros is treated like a hole.
pub(super) const PAGE: u64 = ZEROS.len() as u64;
const ZEROS: [u8; 4096] = [0; 4096];

/// Digest of a volume that is being read or written.
#[derive(Default)]
pub(super) struct Digest {
    all: Sha256,
    files: u64,
    bytes: u64,
}

/// Digest of one file, whose pieces are added in order.
pub(super) struct FileDigest {
    /// Of `ring`, which is faster without the SHA instructions.
    data: Context,
    /// Start and end of each run of data.
    runs: Sha256,
    end: u64,
}

impl Default for FileDigest {
    fn default() -> Self {
        FileDigest { data: Context::new(&SHA256), runs: Sha256::default(), end: 0 }
    }
}

impl FileDigest {
    /// Adds data. `offset` is a multiple of [`PAGE`], and so is the length, except at the end of the file.
    pub(super) fn add(&mut self, offset: u64, data: &[u8]) {
        for (page, at) in data.chunks(ZEROS.len()).zip((offset..).step_by(ZEROS.len())) {
            if page == &ZEROS[..page.len()] {
                continue;
            }
            if at != self.end {
                self.runs.update(self.end.to_le_bytes());
                self.runs.update(at.to_le_bytes());
            }
            self.data.update(page);
            self.end = at + page.len() as u64;
        }
    }
}

impl Digest {
    /// Adds a file with its content.
    pub(super) fn file(&mut self, path: &[u8], meta: &Metadata, content: FileDigest) {
        self.bytes += meta.len();
        let FileDigest { data, mut runs, end } = content;
        runs.update(end.to_le_bytes());
        let sums = [data.finish().as_ref(), &runs.finalize()[..]].concat();
        self.add(path, meta, &[&meta.len().to_le_bytes()[..], &sums].concat());
    }

    /// Adds a hard link to an earlier file.
    pub(super) fn hard_link(&mut self, path: &[u8], meta: &Metadata, target: &[u8]) {
        self.add(path, meta, &[b"link to ", target].concat());
    }

    /// Adds an entry of any other type. `target`: target of a symbolic link.
    pub(super) fn other(&mut self, path: &[u8], meta: &Metadata, target: &[u8]) {
        self.add(path, meta, target);
    }

    fn add(&mut self, path: &[u8], meta: &Metadata, rest: &[u8]) {
        self.files += u64::from(!path.is_empty());
        let is_device =
            meta.mode() & libc::S_IFMT == libc::S_IFCHR || meta.mode() & libc::S_IFMT == libc::S_IFBLK;
        for number in [meta.mode(), meta.uid(), meta.gid()] {
            self.all.update(number.to_le_bytes());
        }
        self.all.update(if is_device { meta.rdev() } else { 0 }.to_le_bytes());
        for text in [path, rest] {
            self.all.update((text.len() as u64).to_le_bytes());
            self.all.update(text);
        }
    }

    pub(super) fn finish(self) -> VolumeContent {
        let digest = format!("sha256:{}", hex::encode(self.all.finalize()));
        VolumeContent { digest, files: self.files, bytes: self.bytes }
    }
}
