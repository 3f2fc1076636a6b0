//! [`Entry`]: a file of a volume in an archive. The format is tar with the extended headers of POSIX (pax), as read and
//! written by GNU tar, bsdtar and Go.

mod record;

use std::io::{self, Read, Write};

use tar::{EntryType, Header};

use super::attributes::{Attributes, Time};
use record::{Records, put};

/// Block size of an archive in bytes.
const BLOCK: usize = 512;
const NAME_BYTES: usize = 100;
/// Largest number in the octal digits of a header.
const MAX_SIZE: u64 = 0o777_7777_7777;
const MAX_ID: u32 = 0o777_7777;
/// Size limit in bytes of an extended header; one attribute has up to 64 KiB.
const MAX_RECORDS: u64 = 16 << 20;
const XATTR: &str = "SCHILY.xattr.";
const REAL_SIZE: &str = "GNU.sparse.realsize";
/// Own record, for files that the receiver has. Such archives are only sent between nodes.
const FORMER: &str = "SWARM.former";
/// Own record with the path that such a file had.
const FORMER_PATH: &str = "SWARM.former.path";
const UNCHANGED: &[u8] = b"unchanged";

/// One file, directory or link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    /// Path relative to the volume's root, whose own path is empty. Any bytes are allowed.
    pub(super) path: Vec<u8>,
    pub(super) kind: Kind,
    pub(super) attributes: Attributes,
}

/// Type of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Kind {
    Folder,
    /// File, whose content follows the header.
    File {
        size: u64,
        /// Parts with data, in order; the rest are holes.
        data: Vec<Segment>,
    },
    /// File that the receiver has under this path, from the pass before.
    Unchanged {
        size: u64,
    },
    /// File that the receiver has under this path, from the pass before, but for some parts.
    Changed {
        size: u64,
        /// Parts that have changed, in order. Their data follows the header.
        data: Vec<Segment>,
        /// Path that the file had, if it was renamed; else empty.
        former: Vec<u8>,
    },
    /// Hard link to an earlier file, with the path of that file.
    HardLink(Vec<u8>),
    Symlink(Vec<u8>),
    Fifo,
    /// Major and minor number.
    CharDevice(u32, u32),
    BlockDevice(u32, u32),
}

/// A part of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) offset: u64,
    pub(super) length: u64,
}

pub(super) fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Returns the number of bytes between `length` and the next block.
pub(super) fn padding(length: u64) -> usize {
    let last = usize::try_from(length % BLOCK as u64).unwrap_or_default();
    (BLOCK - last) % BLOCK
}

fn pad(out: &mut impl Write, length: u64) -> io::Result<()> {
    out.write_all(&[0; BLOCK][..padding(length)])
}

/// Writes the end of an archive.
pub(super) fn end(out: &mut impl Write) -> io::Result<()> {
    out.write_all(&[0; 2 * BLOCK])
}

impl Entry {
    /// Writes the header. The content of a file must follow: its data without the holes, padded to a whole block.
    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        let (mut records, mut map) = (Vec::new(), String::new());
        let mut header = Header::new_ustar();
        let path: &[u8] = if self.path.is_empty() { b"." } else { &self.path };
        put_name(&mut header.as_old_mut().name, path, "path", &mut records);
        let (kind, mut size) = match &self.kind {
            Kind::Folder => (EntryType::Directory, 0),
            Kind::Unchanged { size } => {
                put(&mut records, FORMER, UNCHANGED);
                put(&mut records, REAL_SIZE, size.to_string().as_bytes());
                (EntryType::Regular, 0)
            }
            Kind::File { size, data } | Kind::Changed { size, data, .. } => {
                let stored: u64 = data.iter().map(|segment| segment.length).sum();
                let is_changed = matches!(self.kind, Kind::Changed { .. });
                if is_changed {
                    put(&mut records, FORMER, b"changed");
                }
                if let Kind::Changed { former, .. } = &self.kind
                    && !former.is_empty()
                {
                    put(&mut records, FORMER_PATH, former);
                }
                if stored < *size || is_changed {
                    map = sparse_map(*size, data);
                    put(&mut records, "GNU.sparse.major", b"1");
                    put(&mut records, "GNU.sparse.minor", b"0");
                    put(&mut records, "GNU.sparse.name", path);
                    put(&mut records, REAL_SIZE, size.to_string().as_bytes());
                }
                (EntryType::Regular, stored)
            }
            Kind::HardLink(target) | Kind::Symlink(target) => {
                put_name(&mut header.as_old_mut().linkname, target, "linkpath", &mut records);
                let is_hard = matches!(self.kind, Kind::HardLink(_));
                (if is_hard { EntryType::Link } else { EntryType::Symlink }, 0)
            }
            Kind::Fifo => (EntryType::Fifo, 0),
            Kind::CharDevice(major, minor) | Kind::BlockDevice(major, minor) => {
                header.set_device_major(*major)?;
                header.set_device_minor(*minor)?;
                let is_char = matches!(self.kind, Kind::CharDevice(..));
                (if is_char { EntryType::Char } else { EntryType::Block }, 0)
            }
        };
        size += map.len() as u64;
        if size > MAX_SIZE {
            put(&mut records, "size", size.to_string().as_bytes());
        }
        header.set_size(size);
        self.attributes.write(&mut header, &mut records);
        write_records(out, &records)?;
        header.set_entry_type(kind);
        header.set_cksum();
        out.write_all(header.as_bytes())?;
        out.write_all(map.as_bytes())
    }

    /// Reads the next entry; none at the end of the archive. The data of a file must be read next, and its [`padding`].
    pub(super) fn read(from: &mut impl Read) -> io::Result<Option<Entry>> {
        let mut records = Records::default();
        loop {
            let mut header = Header::new_old();
            from.read_exact(header.as_mut_bytes())?;
            if header.as_bytes().iter().all(|byte| *byte == 0) {
                return Ok(None);
            }
            check(&header)?;
            if header.entry_type().is_pax_local_extensions() {
                let size = header.entry_size()?;
                if size > MAX_RECORDS {
                    return Err(invalid("an extended header is too long"));
                }
                let mut text = Vec::new();
                from.take(size).read_to_end(&mut text)?;
                from.read_exact(&mut [0; BLOCK][..padding(size)])?;
                records = Records::parse(&text)?;
                continue;
            }
            return entry(&header, &records, from).map(Some);
        }
    }
}

fn entry(header: &Header, records: &Records, from: &mut impl Read) -> io::Result<Entry> {
    let name = |given: Option<&[u8]>, short: &[u8; NAME_BYTES]| match given {
        Some(name) => name.to_vec(),
        None => short.iter().copied().take_while(|byte| *byte != 0).collect(),
    };
    let named = records.get("GNU.sparse.name").or_else(|| records.get("path"));
    let path = clean(&name(named, &header.as_old().name));
    let target = || name(records.get("linkpath"), &header.as_old().linkname);
    let device = || -> io::Result<(u32, u32)> {
        let missing = || invalid("a device has no number");
        let (major, minor) = (header.device_major()?, header.device_minor()?);
        Ok((major.ok_or_else(missing)?, minor.ok_or_else(missing)?))
    };
    let kind = match header.entry_type() {
        EntryType::Directory => Kind::Folder,
        EntryType::Regular | EntryType::Continuous => {
            let size = records.number("size")?.map_or_else(|| header.entry_size(), Ok)?;
            match (records.number(REAL_SIZE)?, records.get(FORMER)) {
                (Some(real), Some(UNCHANGED)) => Kind::Unchanged { size: real },
                (Some(real), Some(_)) => {
                    let former = records.get(FORMER_PATH).unwrap_or_default().to_vec();
                    Kind::Changed { size: real, data: read_sparse_map(real, size, from)?, former }
                }
                (Some(real), None) => Kind::File { size: real, data: read_sparse_map(real, size, from)? },
                (None, _) => Kind::File { size, data: vec![Segment { offset: 0, length: size }] },
            }
        }
        EntryType::Link => Kind::HardLink(clean(&target())),
        EntryType::Symlink => Kind::Symlink(target()),
        EntryType::Fifo => Kind::Fifo,
        EntryType::Char => device().map(|(major, minor)| Kind::CharDevice(major, minor))?,
        EntryType::Block => device().map(|(major, minor)| Kind::BlockDevice(major, minor))?,
        other => return Err(invalid(format!("an entry of the unknown kind {other:?}"))),
    };
    Ok(Entry { path, kind, attributes: Attributes::read(header, records)? })
}

/// Stores a short name in the header, and others in an extended record.
fn put_name(field: &mut [u8; NAME_BYTES], name: &[u8], key: &str, records: &mut Vec<u8>) {
    let length = name.len().min(NAME_BYTES);
    field[..length].copy_from_slice(&name[..length]);
    if name.len() > NAME_BYTES || !name.is_ascii() {
        if std::str::from_utf8(name).is_err() {
            put(records, "hdrcharset", b"BINARY");
        }
        put(records, key, name);
    }
}

/// Normalises a path: `./a/b/` to `a/b`, and `.` to an empty one.
fn clean(path: &[u8]) -> Vec<u8> {
    let path = path.strip_prefix(b"./").unwrap_or(path);
    let path = path.strip_suffix(b"/").unwrap_or(path);
    if path == b"." { Vec::new() } else { path.to_vec() }
}

fn write_records(out: &mut impl Write, records: &[u8]) -> io::Result<()> {
    let mut header = Header::new_ustar();
    header.as_old_mut().name[..14].copy_from_slice(b"././@PaxHeader");
    header.set_entry_type(EntryType::XHeader);
    header.set_mode(0o644);
    header.set_size(records.len() as u64);
    header.set_cksum();
    out.write_all(header.as_bytes())?;
    out.write_all(records)?;
    pad(out, records.len() as u64)
}

/// Returns the number of segments, and offset and length of each, one per line, in whole blocks (GNU's format 1.0).
fn sparse_map(size: u64, data: &[Segment]) -> String {
    let has_end = data.last().is_some_and(|last| last.offset + last.length == size);
    let end = (!has_end).then_some(Segment { offset: size, length: 0 });
    let all: Vec<Segment> = data.iter().copied().chain(end).collect();
    let mut map = format!("{}\n", all.len());
    all.iter().for_each(|segment| map.push_str(&format!("{}\n{}\n", segment.offset, segment.length)));
    map.extend(std::iter::repeat_n('\0', padding(map.len() as u64)));
    map
}

fn read_sparse_map(real: u64, size: u64, from: &mut impl Read) -> io::Result<Vec<Segment>> {
    let broken = || invalid("the map of a sparse file is damaged");
    let (mut block, mut at, mut read) = ([0; BLOCK], BLOCK, 0u64);
    let mut number = || -> io::Result<u64> {
        let mut number = 0u64;
        loop {
            if at == BLOCK {
                from.read_exact(&mut block)?;
                (at, read) = (0, read + BLOCK as u64);
            }
            let byte = block[at];
            at += 1;
            match byte {
                b'0'..=b'9' => {
                    let more = number.checked_mul(10).and_then(|ten| ten.checked_add(u64::from(byte - b'0')));
                    number = more.ok_or_else(broken)?;
                }
                b'\n' => return Ok(number),
                _ => return Err(broken()),
            }
        }
    };
    let count = number()?;
    let (mut data, mut stored, mut end) = (Vec::new(), 0u64, 0u64);
    for _ in 0..count {
        let segment = Segment { offset: number()?, length: number()? };
        let is_next = segment.offset >= end;
        end = segment
            .offset
            .checked_add(segment.length)
            .filter(|end| is_next && *end <= real)
            .ok_or_else(broken)?;
        stored += segment.length;
        data.extend(Some(segment).filter(|segment| segment.length > 0));
    }
    if read.checked_add(stored) != Some(size) {
        return Err(broken());
    }
    Ok(data)
}

/// Verifies the checksum: the sum of all bytes, with blanks in place of the checksum itself.
fn check(header: &Header) -> io::Result<()> {
    let bytes = header.as_bytes();
    let sum: u32 = bytes[..148].iter().chain(&bytes[156..]).map(|byte| u32::from(*byte)).sum();
    match header.cksum()? == sum + 8 * u32::from(b' ') {
        true => Ok(()),
        false => Err(invalid("the archive is damaged: header checksum mismatch")),
    }
}

impl Attributes {
    fn write(&self, header: &mut Header, records: &mut Vec<u8>) {
        header.set_mode(self.mode);
        header.set_uid(self.uid.into());
        header.set_gid(self.gid.into());
        header.set_mtime(u64::try_from(self.modified.seconds).unwrap_or(0));
        for (key, id) in [("uid", self.uid), ("gid", self.gid)] {
            if id > MAX_ID {
                put(records, key, id.to_string().as_bytes());
            }
        }
        put(records, "mtime", self.modified.to_text().as_bytes());
        for (name, value) in &self.extended {
            put(records, &format!("{XATTR}{name}"), value);
        }
    }

    fn read(header: &Header, records: &Records) -> io::Result<Attributes> {
        let modified = match records.get("mtime") {
            Some(text) => Time::parse(text).ok_or_else(|| invalid("invalid mtime"))?,
            None => Time { seconds: i64::try_from(header.mtime()?).unwrap_or(0), nanoseconds: 0 },
        };
        let id = |key: &str, short: u64| {
            let id = records.number(key)?.unwrap_or(short);
            u32::try_from(id).map_err(|_| invalid(format!("{key} is not a valid owner ID")))
        };
        Ok(Attributes {
            mode: header.mode()?,
            uid: id("uid", header.uid()?)?,
            gid: id("gid", header.gid()?)?,
            modified,
            extended: records.with_prefix(XATTR),
        })
    }
}
