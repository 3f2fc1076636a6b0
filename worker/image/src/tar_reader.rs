//! [`TarReader`]: reads tar archives like Go's `archive/tar`, with which Docker reads layers and archives.
//!
//! Only the writer of the crate `tar` is used. Its reader ends a pax record at the next newline, while POSIX counts
//! bytes, and so loses binary attributes such as capabilities; it rejects blank numbers; and it does not support pax
//! sparse files.

use std::io::{self, Read};

use nix::sys::time::TimeSpec;
use tar::EntryType;

mod pax;
mod sparse;

use pax::Pax;
use sparse::Sparse;

pub(crate) use sparse::Piece;

const BLOCK: usize = 512;
/// Memory limit in bytes for headers, long names and extended attributes of one entry.
pub(crate) const HEADER_BYTES_MAX: u64 = 4 << 20;

/// A block that should be a header is not one: the data is not a tar archive, or it is damaged.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("expected a tar header: the archive is damaged or truncated")]
pub(crate) struct NoHeader;

/// Reads one entry after the other, and the content of the current one in between.
pub(crate) struct TarReader<R> {
    inner: R,
    /// Bytes of the current entry that are not yet read.
    left: u64,
    /// Bytes of padding after the current entry.
    padding: u64,
    sparse: Option<Sparse>,
}

/// Header data of one entry.
#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) kind: EntryType,
    pub(crate) name: Vec<u8>,
    /// Target of a link.
    pub(crate) link: Vec<u8>,
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) time: TimeSpec,
    /// Major and minor number of a device.
    pub(crate) device: (u64, u64),
    /// Size of the content in bytes, including holes.
    pub(crate) size: u64,
    /// Extended attributes by name.
    pub(crate) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl<R: Read> TarReader<R> {
    pub(crate) fn new(inner: R) -> Self {
        TarReader { inner, left: 0, padding: 0, sparse: None }
    }

    /// Returns the inner reader, with the data after the last entry still to be read.
    pub(crate) fn into_inner(self) -> R {
        self.inner
    }

    /// Returns the next entry, after skipping the unread content of the last one.
    pub(crate) fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        self.skip(self.left)?;
        // Docker's client ends a build context after the last content, without padding.
        if self.padding > 0 && io::copy(&mut (&mut self.inner).take(1), &mut io::sink())? == 1 {
            self.skip(self.padding - 1)?;
        }
        (self.left, self.padding, self.sparse) = (0, 0, None);
        let mut said = Said { budget: HEADER_BYTES_MAX, ..Said::default() };
        loop {
            let Some(block) = self.block()?.filter(|block| block.iter().any(|b| *b != 0)) else {
                return Ok(None);
            };
            let header = Header::check(&block)?;
            match header.0[156] {
                b'x' | b'X' => said.pax = Pax::parse(&self.text(&header, &mut said.budget)?)?,
                b'L' => said.name = Some(until_nul(&self.text(&header, &mut said.budget)?).to_vec()),
                b'K' => said.link = Some(until_nul(&self.text(&header, &mut said.budget)?).to_vec()),
                // Attributes of the whole archive: a comment, as written by git. Docker ignores the others, too.
                b'g' => drop(self.text(&header, &mut said.budget)?),
                _ => return self.entry(&header, said).map(Some),
            }
        }
    }

    fn entry(&mut self, header: &Header<'_>, said: Said) -> io::Result<Entry> {
        let Said { pax, name, link, mut budget } = said;
        let name = name.or_else(|| pax.text("path")).unwrap_or_else(|| header.name());
        let kind = match header.0[156] {
            // Format from before tar had types of entries.
            0 if name.ends_with(b"/") => EntryType::Directory,
            byte => EntryType::new(byte),
        };
        // Links, devices, directories and pipes have no content, whatever size the header contains.
        let stored = match header.0[156] {
            b'1'..=b'6' => 0,
            _ => pax.number("size")?.map_or_else(|| header.size(), Ok)?,
        };
        (self.left, self.padding) = (stored, padding(stored));
        self.sparse = match kind {
            EntryType::GNUSparse => Some(sparse::old_gnu(self, header.0, &mut budget)?),
            _ => sparse::pax(self, &pax, &mut budget)?,
        };
        let id = |key, field| -> io::Result<u32> {
            let id = pax.number(key)?.map_or_else(|| number(field), |id| Ok(id.cast_signed()))?;
            // The kernel uses the lower 32 bits of the value that Go passes.
            Ok(u32::try_from(id & 0xffff_ffff).unwrap_or(0))
        };
        let seconds = number(&header.0[136..148])?;
        Ok(Entry {
            kind,
            name: pax.text("GNU.sparse.name").unwrap_or(name),
            link: link
                .or_else(|| pax.text("linkpath"))
                .unwrap_or_else(|| until_nul(&header.0[157..257]).to_vec()),
            mode: u32::try_from(number(&header.0[100..108])? & 0o7777).unwrap_or(0),
            uid: id("uid", &header.0[108..116])?,
            gid: id("gid", &header.0[116..124])?,
            time: pax.time("mtime").unwrap_or_else(|| TimeSpec::new(seconds, 0)),
            device: (header.device(329), header.device(337)),
            size: self.sparse.as_ref().map_or(stored, Sparse::size),
            xattrs: pax.xattrs(),
        })
    }

    /// Returns the next block; none at the end of the stream.
    fn block(&mut self) -> io::Result<Option<[u8; BLOCK]>> {
        let mut block = Vec::with_capacity(BLOCK);
        (&mut self.inner).take(BLOCK as u64).read_to_end(&mut block)?;
        match <[u8; BLOCK]>::try_from(block) {
            Ok(block) => Ok(Some(block)),
            Err(part) if part.is_empty() => Ok(None),
            Err(_) => Err(no_header()),
        }
    }

    /// Reads the content of an entry that describes the next one.
    fn text(&mut self, header: &Header<'_>, budget: &mut u64) -> io::Result<Vec<u8>> {
        let size = header.size()?;
        *budget = budget.checked_sub(size).ok_or_else(|| invalid("headers of one entry are too large"))?;
        let mut text = Vec::new();
        (&mut self.inner).take(size).read_to_end(&mut text)?;
        if text.len() as u64 != size {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.skip(padding(size))?;
        Ok(text)
    }

    fn skip(&mut self, bytes: u64) -> io::Result<()> {
        match io::copy(&mut (&mut self.inner).take(bytes), &mut io::sink())? {
            all if all == bytes => Ok(()),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Returns the next piece of the current entry's content; stored bytes are read into `buf`.
    pub(crate) fn next_piece(&mut self, buf: &mut [u8]) -> io::Result<Piece> {
        let Some(mut sparse) = self.sparse.take() else { return self.stored(buf).map(Piece::Data) };
        let piece = match sparse.next(buf.len()) {
            Piece::Hole(bytes) => Piece::Hole(bytes),
            Piece::Data(room) => Piece::Data(self.stored(&mut buf[..room])?),
        };
        sparse.passed(match piece {
            Piece::Hole(bytes) => bytes,
            Piece::Data(bytes) => bytes as u64,
        });
        self.sparse = Some(sparse);
        Ok(piece)
    }

    /// Reads bytes as stored in the archive, without holes.
    fn stored(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let wanted = buf.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        if wanted == 0 {
            // zstd treats repeated reads of zero bytes as an error.
            return Ok(0);
        }
        let n = self.inner.read(&mut buf[..wanted])?;
        if n == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.left -= n as u64;
        Ok(n)
    }
}

/// Attributes of the next entry that come before its header.
#[derive(Default)]
struct Said {
    pax: Pax,
    name: Option<Vec<u8>>,
    link: Option<Vec<u8>>,
    budget: u64,
}

/// A block with a valid checksum, which is a header.
struct Header<'a>(&'a [u8; BLOCK]);

impl<'a> Header<'a> {
    fn check(block: &'a [u8; BLOCK]) -> io::Result<Self> {
        let sum = |byte: fn(u8) -> i64| -> i64 {
            let counted = |(at, b): (usize, &u8)| if (148..156).contains(&at) { 32 } else { byte(*b) };
            block.iter().enumerate().map(counted).sum()
        };
        let wanted = number(&block[148..156]).map_err(|_| no_header())?;
        // Some old programs have added signed bytes.
        if wanted == sum(i64::from) || wanted == sum(|b| i64::from(b.cast_signed())) {
            return Ok(Header(block));
        }
        Err(no_header())
    }

    fn name(&self) -> Vec<u8> {
        let name = until_nul(&self.0[..100]);
        // Only POSIX has the first part of a long name here; star has times at the end of the field.
        let end = if &self.0[508..] == b"tar\0" { 476 } else { 500 };
        let prefix = if &self.0[257..263] == b"ustar\0" { until_nul(&self.0[345..end]) } else { b"" };
        if prefix.is_empty() { name.to_vec() } else { [prefix, b"/", name].concat() }
    }

    fn size(&self) -> io::Result<u64> {
        u64::try_from(number(&self.0[124..136])?).map_err(|_| invalid("an entry has a negative size"))
    }

    /// Returns a part of a device number; 0 if it is blank or invalid, as in archives without devices.
    fn device(&self, at: usize) -> u64 {
        number(&self.0[at..at + 8]).ok().and_then(|n| u64::try_from(n).ok()).unwrap_or(0)
    }
}

/// Parses a number of a header: octal digits, or binary if its first bit is set. A blank field is 0.
fn number(field: &[u8]) -> io::Result<i64> {
    let bad = || invalid("invalid number in a header");
    if field.first().is_some_and(|b| b & 0x80 != 0) {
        let negative = field[0] & 0x40 != 0;
        let first = i128::from(field[0] & 0x3f) - if negative { 0x40 } else { 0 };
        let rest = field[1..].iter().try_fold(first, |n, b| n.checked_mul(256)?.checked_add(i128::from(*b)));
        return rest.and_then(|n| i64::try_from(n).ok()).ok_or_else(bad);
    }
    let blank = |b: &u8| matches!(b, b' ' | 0);
    let start = field.iter().position(|b| !blank(b)).unwrap_or(field.len());
    let digits = field[start..].split(blank).next().unwrap_or_default();
    let add = |n: i64, b: &u8| match b {
        b'0'..=b'7' => n.checked_mul(8)?.checked_add(i64::from(b - b'0')),
        _ => None,
    };
    digits.iter().try_fold(0, add).ok_or_else(bad)
}

fn until_nul(field: &[u8]) -> &[u8] {
    field.split(|b| *b == 0).next().unwrap_or_default()
}

fn padding(size: u64) -> u64 {
    size.wrapping_neg() % BLOCK as u64
}

fn invalid(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn no_header() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, NoHeader)
}

#[cfg(test)]
mod tests;
