//! [`Sparse`]: a file whose holes are not stored in the archive, in one of the four formats of GNU tar.

use std::collections::VecDeque;
use std::io::{self, Read};

use super::pax::{Pax, decimal};
use super::{BLOCK, TarReader, invalid, number};

/// Positions of the stored bytes in the file.
#[derive(Debug)]
pub(super) struct Sparse {
    /// Offset and length of each part, in order.
    data: VecDeque<(u64, u64)>,
    at: u64,
    size: u64,
}

/// Next piece of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Piece {
    /// This number of zeros, which are not stored in the archive.
    Hole(u64),
    /// This number of stored bytes; 0 at the end of the file.
    Data(usize),
}

impl Sparse {
    /// Creates the map. Fails if it does not match the `stored` bytes, or the size of the file.
    fn new(data: Vec<(u64, u64)>, size: u64, stored: u64) -> io::Result<Sparse> {
        let mut end = 0u64;
        let mut sum = 0u64;
        for (offset, length) in &data {
            let after = offset.checked_add(*length).filter(|after| *offset >= end && *after <= size);
            end = after.ok_or_else(|| invalid("the map of a sparse file is malformed"))?;
            sum += length;
        }
        if sum != stored {
            return Err(invalid("the map of a sparse file does not match its content"));
        }
        Ok(Sparse { data: data.into_iter().filter(|(_, length)| *length > 0).collect(), at: 0, size })
    }

    pub(super) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the whole next hole, or at most `room` stored bytes.
    pub(super) fn next(&self, room: usize) -> Piece {
        let most = |bytes: u64| room.min(usize::try_from(bytes).unwrap_or(usize::MAX));
        match self.data.front() {
            Some((offset, length)) if *offset <= self.at => Piece::Data(most(offset + length - self.at)),
            Some((offset, _)) => Piece::Hole(offset - self.at),
            None if self.at < self.size => Piece::Hole(self.size - self.at),
            None => Piece::Data(0),
        }
    }

    pub(super) fn passed(&mut self, bytes: u64) {
        self.at += bytes;
        if self.data.front().is_some_and(|(offset, length)| offset + length <= self.at) {
            self.data.pop_front();
        }
    }
}

/// Reads the map of GNU tar's old format, which begins in the header and continues in the blocks after it.
pub(super) fn old_gnu<R: Read>(
    tar: &mut TarReader<R>,
    header: &[u8; BLOCK],
    budget: &mut u64,
) -> io::Result<Sparse> {
    let size = natural(&header[483..495])?;
    let mut data = Vec::new();
    let (mut fields, mut goes_on) = (header[386..482].to_vec(), header[482] != 0);
    loop {
        for field in fields.as_chunks::<24>().0.iter().take_while(|field| field[0] != 0) {
            data.push((natural(&field[..12])?, natural(&field[12..])?));
        }
        if !goes_on {
            return Sparse::new(data, size, tar.left);
        }
        let block = next_block(tar, budget)?;
        (fields, goes_on) = (block[..504].to_vec(), block[504] != 0);
    }
}

/// Reads the map of the formats 0.0 and 0.1 from the pax records, and that of 1.0 from the start of the content.
pub(super) fn pax<R: Read>(
    tar: &mut TarReader<R>,
    pax: &Pax,
    budget: &mut u64,
) -> io::Result<Option<Sparse>> {
    let size =
        pax.number("GNU.sparse.realsize")?.map_or_else(|| pax.number("GNU.sparse.size"), |n| Ok(Some(n)))?;
    let Some(size) = size else { return Ok(None) };
    let numbers = if pax.number("GNU.sparse.major")? == Some(1) {
        map_before_content(tar, budget)?
    } else if let Some(map) = pax.text("GNU.sparse.map") {
        map.split(|b| *b == b',').map(decimal).collect::<io::Result<Vec<_>>>()?
    } else {
        let pairs = pax.all("GNU.sparse.offset").zip(pax.all("GNU.sparse.numbytes"));
        pairs.flat_map(|(offset, length)| [decimal(offset), decimal(length)]).collect::<io::Result<_>>()?
    };
    let data = numbers.as_chunks().0.iter().map(|&[offset, length]| (offset, length)).collect();
    Sparse::new(data, size, tar.left).map(Some)
}

/// Reads lines with one decimal number each, padded to whole blocks. The first is the number of pairs that follow.
fn map_before_content<R: Read>(tar: &mut TarReader<R>, budget: &mut u64) -> io::Result<Vec<u64>> {
    let (mut text, mut numbers) = (Vec::new(), Vec::new());
    loop {
        while let Some(end) = text.iter().position(|b| *b == b'\n') {
            numbers.push(decimal(&text[..end])?);
            text.drain(..=end);
            if numbers.len() as u64 == numbers[0].saturating_mul(2).saturating_add(1) {
                return Ok(numbers.split_off(1));
            }
        }
        tar.left = tar.left.checked_sub(BLOCK as u64).ok_or(io::ErrorKind::UnexpectedEof)?;
        text.extend_from_slice(&next_block(tar, budget)?);
    }
}

fn next_block<R: Read>(tar: &mut TarReader<R>, budget: &mut u64) -> io::Result<[u8; BLOCK]> {
    *budget =
        budget.checked_sub(BLOCK as u64).ok_or_else(|| invalid("headers of one entry are too large"))?;
    let block = tar.block()?.ok_or(io::ErrorKind::UnexpectedEof)?;
    Ok(block)
}

fn natural(field: &[u8]) -> io::Result<u64> {
    u64::try_from(number(field)?).map_err(|_| invalid("the map of a sparse file is malformed"))
}
