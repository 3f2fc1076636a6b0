//! The encrypted data of an age file: a nonce, then pieces of 64 KiB, each with its number, the last one marked.
//!
//! No byte is returned before its piece is verified, and a file that ends too early is an error.

use std::fmt;
use std::io::{self, BufRead, Read, Write};

use ring::aead::{Aad, LessSafeKey, Nonce};

use crate::age::{FileKey, cipher, derive};
use crate::key::random;

/// Content of one piece, in bytes.
const PIECE: usize = 64 << 10;
/// Bytes that encryption adds to a piece.
const TAG: usize = 16;

/// Damage of a backup, as the inner error of an [`io::Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Damage {
    Cut,
    Changed,
    /// The last piece is shorter than others and not good: one of both.
    Either,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Damage::Cut => "the file is truncated",
            Damage::Changed => "the file was changed or damaged after it was written",
            Damage::Either => "the file was changed or damaged after it was written, or is truncated",
        })
    }
}

impl std::error::Error for Damage {}

fn nonce(number: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; 12];
    nonce[3..11].copy_from_slice(&number.to_be_bytes());
    nonce[11] = is_last.into();
    Nonce::assume_unique_for_key(nonce)
}

/// Encrypts what is written to it. The end must be written with [`Encryptor::finish`].
pub(crate) struct Encryptor<W> {
    out: W,
    key: LessSafeKey,
    number: u64,
    piece: Vec<u8>,
}

impl<W: Write> Encryptor<W> {
    pub(crate) fn new(mut out: W, file_key: &FileKey) -> io::Result<Self> {
        let salt: [u8; 16] = random()?;
        out.write_all(&salt)?;
        let key = cipher(&derive(file_key, &salt, b"payload"));
        Ok(Self { out, key, number: 0, piece: Vec::with_capacity(PIECE + TAG) })
    }

    fn seal(&mut self, is_last: bool) -> io::Result<()> {
        let nonce = nonce(self.number, is_last);
        let sealed = self.key.seal_in_place_append_tag(nonce, Aad::empty(), &mut self.piece);
        sealed.expect("a piece is far below the cipher's limit");
        self.number += 1;
        self.out.write_all(&self.piece)?;
        self.piece.clear();
        Ok(())
    }

    /// Writes the last piece and returns the output.
    pub(crate) fn finish(mut self) -> io::Result<W> {
        self.seal(true)?;
        Ok(self.out)
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        // A full piece waits until there is more: it may be the last one.
        if self.piece.len() == PIECE && !data.is_empty() {
            self.seal(false)?;
        }
        let taken = data.len().min(PIECE - self.piece.len());
        self.piece.extend_from_slice(&data[..taken]);
        Ok(taken)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decrypts what it reads. Fails with a [`Damage`] if the data was changed or its end is missing.
pub(crate) struct Decryptor<R> {
    from: R,
    key: LessSafeKey,
    number: u64,
    piece: Vec<u8>,
    taken: usize,
    ended: bool,
}

impl<R: BufRead> Decryptor<R> {
    pub(crate) fn new(mut from: R, file_key: &FileKey) -> io::Result<Self> {
        let mut salt = [0; 16];
        from.read_exact(&mut salt).map_err(|e| match e.kind() {
            io::ErrorKind::UnexpectedEof => damaged(Damage::Cut),
            _ => e,
        })?;
        let key = cipher(&derive(file_key, &salt, b"payload"));
        Ok(Self { from, key, number: 0, piece: Vec::new(), taken: 0, ended: false })
    }

    /// Reads and verifies the next piece. After an error, all later reads fail too.
    fn advance(&mut self) -> io::Result<()> {
        self.piece.clear();
        self.taken = 0;
        let verified = self.read_piece();
        if verified.is_err() {
            self.piece.clear();
            self.ended = false;
        }
        verified
    }

    fn read_piece(&mut self) -> io::Result<()> {
        self.from.by_ref().take((PIECE + TAG) as u64).read_to_end(&mut self.piece)?;
        if self.piece.len() < TAG {
            return Err(damaged(Damage::Cut));
        }
        self.ended = self.from.fill_buf()?.is_empty();
        let sealed = self.ended.then(|| self.piece.clone());
        let opened = self.key.open_in_place(nonce(self.number, self.ended), Aad::empty(), &mut self.piece);
        let Ok(length) = opened.map(|plain| plain.len()) else {
            return Err(damaged(sealed.map_or(Damage::Changed, |piece| self.damage_of_last(piece))));
        };
        self.piece.truncate(length);
        self.number += 1;
        Ok(())
    }

    /// Returns what is wrong with the last piece.
    fn damage_of_last(&self, mut piece: Vec<u8>) -> Damage {
        let is_full = piece.len() == PIECE + TAG;
        let opened = self.key.open_in_place(nonce(self.number, false), Aad::empty(), &mut piece);
        match (is_full, opened.is_ok()) {
            // The piece is good and was not the last one: the file ends between two pieces.
            (_, true) => Damage::Cut,
            (true, false) => Damage::Changed,
            (false, false) => Damage::Either,
        }
    }
}

fn damaged(damage: Damage) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, damage)
}

impl<R: BufRead> Read for Decryptor<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.piece.len() {
            if self.ended || out.is_empty() {
                return Ok(0);
            }
            self.advance()?;
        }
        let length = out.len().min(self.piece.len() - self.taken);
        out[..length].copy_from_slice(&self.piece[self.taken..self.taken + length]);
        self.taken += length;
        Ok(length)
    }
}
