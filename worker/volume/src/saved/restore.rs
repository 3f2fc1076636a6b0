//! Writes a saved copy as an archive, as `pack.rs` does it with a volume. All data is compared with its hashes, so writing it
//! nowhere is a check of the copy.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path};
use std::sync::LazyLock;

use nix::sys::stat::{major, minor};
use sha2::{Digest, Sha256};
use swarm_worker_repository::{DataId, Node, NodeType, Reader, RepositoryError, SnapshotFile, TreeId};

use super::super::attributes::Attributes;
use super::super::entry::{self, Entry, Kind, Segment};
use super::super::pack::below;
use super::node;

/// Length in bytes of the pieces into which restic divides long runs of zeros.
const HOLE: usize = 512 << 10;
static HOLE_ID: LazyLock<String> = LazyLock::new(|| hex::encode(Sha256::digest(vec![0; HOLE])));

/// Failure to write an archive.
pub(super) enum ArchiveError {
    /// The copy cannot be read.
    Copy(RepositoryError),
    /// The archive cannot be written, because its reader has ended.
    Output,
}

impl From<RepositoryError> for ArchiveError {
    fn from(error: RepositoryError) -> ArchiveError {
        ArchiveError::Copy(error)
    }
}

impl From<io::Error> for ArchiveError {
    fn from(_: io::Error) -> ArchiveError {
        ArchiveError::Output
    }
}

/// Number of entries in an archive, and of bytes in its files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) files: u64,
    pub(super) bytes: u64,
}

struct Archive<'a, W> {
    reader: &'a Reader,
    out: W,
    report: &'a dyn Fn(u64),
    /// First path of each file with several hard links, by device and inode number.
    links: BTreeMap<(u64, u64), Vec<u8>>,
    size: Size,
}

/// Writes the files of a snapshot. `report` is called with the length of each piece of data.
pub(super) fn archive(
    reader: &Reader,
    snapshot: &SnapshotFile,
    out: impl Write,
    report: &dyn Fn(u64),
) -> Result<Size, ArchiveError> {
    let (root, content) = root(reader, snapshot)?;
    let mut archive = Archive { reader, out, report, links: BTreeMap::new(), size: Size::default() };
    let attributes =
        root.as_ref().map_or_else(|| Attributes { mode: 0o755, ..Attributes::default() }, node::attributes);
    Entry { path: Vec::new(), kind: Kind::Folder, attributes }.write(&mut archive.out)?;
    let mut folders = vec![(Vec::new(), content.into_iter())];
    while let Some((folder, nodes)) = folders.last_mut() {
        let Some(node) = nodes.next() else {
            folders.pop();
            continue;
        };
        let path = below(folder, node.name().as_bytes());
        if let Some(tree) = archive.add(&node, path.clone())? {
            folders.push((path, reader.folder(&tree)?.into_iter()));
        }
    }
    entry::end(&mut archive.out)?;
    archive.out.flush()?;
    Ok(archive.size)
}

/// Finds the folder that was saved, and its content. A dump is a file without a folder.
fn root(reader: &Reader, snapshot: &SnapshotFile) -> Result<(Option<Node>, Vec<Node>), RepositoryError> {
    let (mut found, mut content) = (None, reader.folder(&snapshot.tree)?);
    let mut paths = snapshot.paths.iter();
    let (Some(path), None) = (paths.next(), paths.next()) else { return Ok((found, content)) };
    for part in Path::new(path).components() {
        let Component::Normal(name) = part else { continue };
        let next = content.iter().find(|node| *node.name() == *name && node.is_dir()).cloned();
        let Some((node, tree)) = next.and_then(|node| node.subtree.map(|tree| (node, tree))) else { break };
        content = reader.folder(&tree)?;
        found = Some(node);
    }
    Ok((found, content))
}

impl<W: Write> Archive<'_, W> {
    /// Adds a file. Returns the content of a folder, which must come next.
    fn add(&mut self, node: &Node, path: Vec<u8>) -> Result<Option<TreeId>, ArchiveError> {
        let attributes = node::attributes(node);
        let device = |device: u64| {
            let number = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
            (number(major(device)), number(minor(device)))
        };
        let kind = match &node.node_type {
            NodeType::Socket => return Ok(None),
            NodeType::File => return self.add_file(node, path, attributes).map(|()| None),
            NodeType::Dir => Kind::Folder,
            NodeType::Symlink { .. } => {
                Kind::Symlink(node.node_type.to_link().as_os_str().as_bytes().to_vec())
            }
            NodeType::Fifo => Kind::Fifo,
            NodeType::Chardev { device: number } => {
                let (major, minor) = device(*number);
                Kind::CharDevice(major, minor)
            }
            NodeType::Dev { device: number } => {
                let (major, minor) = device(*number);
                Kind::BlockDevice(major, minor)
            }
        };
        self.size.files += 1;
        Entry { path, kind, attributes }.write(&mut self.out)?;
        Ok(node.subtree)
    }

    fn add_file(&mut self, node: &Node, path: Vec<u8>, attributes: Attributes) -> Result<(), ArchiveError> {
        self.size.files += 1;
        let number = (node.meta.device_id, node.meta.inode);
        if node.meta.links > 1 && number.1 != 0 {
            if let Some(first) = self.links.get(&number) {
                let kind = Kind::HardLink(first.clone());
                return Ok(Entry { path, kind, attributes }.write(&mut self.out)?);
            }
            self.links.insert(number, path.clone());
        }
        let pieces: Vec<&DataId> = node.content.iter().flatten().collect();
        let (mut size, mut data) = (0, Vec::<Segment>::new());
        for id in &pieces {
            let length = self.reader.length(id)?;
            match data.last_mut() {
                _ if is_hole(id) => {}
                Some(last) if last.offset + last.length == size => last.length += length,
                _ => data.push(Segment { offset: size, length }),
            }
            size += length;
        }
        self.size.bytes += size;
        let stored: u64 = data.iter().map(|segment| segment.length).sum();
        Entry { path, kind: Kind::File { size, data }, attributes }.write(&mut self.out)?;
        for id in pieces {
            // Holes are read too: the copy must have them.
            let piece = self.reader.piece(id)?;
            if !is_hole(id) {
                self.out.write_all(&piece)?;
            }
            (self.report)(piece.len() as u64);
        }
        Ok(self.out.write_all(&[0; 512][..entry::padding(stored)])?)
    }
}

fn is_hole(id: &DataId) -> bool {
    *id.to_hex() == **HOLE_ID
}
