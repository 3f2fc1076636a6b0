//! [`Gzip`]: compresses a layer, except for data that does not get smaller, such as archives and pictures. Compressing
//! takes most of the time of a large `COPY`.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;

/// Size in bytes of the pieces for which is decided whether to compress them.
const PIECE: usize = 256 << 10;
/// Size in bytes below which a piece has too few bytes to judge by them.
const JUDGED_MIN: usize = 32 << 10;

/// Writer of a gzip file. The same data always gives the same file.
pub(super) struct Gzip<W: Write> {
    /// The current member of the file (RFC 1952, 2.2): a member is either compressed or stored. None after an error.
    member: Option<GzEncoder<W>>,
    is_stored: bool,
    piece: Vec<u8>,
}

impl<W: Write> Gzip<W> {
    pub(super) fn new(to: W) -> Gzip<W> {
        let member = Some(GzEncoder::new(to, level(false)));
        Gzip { member, is_stored: false, piece: Vec::with_capacity(PIECE) }
    }

    /// Writes the end of the file, and returns the writer below.
    pub(super) fn finish(mut self) -> io::Result<W> {
        self.write_piece()?;
        self.member.take().ok_or_else(broken)?.finish()
    }

    fn write_piece(&mut self) -> io::Result<()> {
        let is_stored = is_dense(&self.piece);
        if is_stored != self.is_stored {
            let to = self.member.take().ok_or_else(broken)?.finish()?;
            self.member = Some(GzEncoder::new(to, level(is_stored)));
            self.is_stored = is_stored;
        }
        self.member.as_mut().ok_or_else(broken)?.write_all(&self.piece)?;
        self.piece.clear();
        Ok(())
    }
}

impl<W: Write> Write for Gzip<W> {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE {
            self.write_piece()?;
        }
        let length = buf.len().min(PIECE - self.piece.len());
        self.piece.extend_from_slice(&buf[..length]);
        Ok(length)
    }

    /// Does nothing, because a flush would change the file: [`Gzip::finish`] writes the rest.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Most layers are only unpacked on this machine and never sent, so speed matters more than size.
fn level(is_stored: bool) -> Compression {
    if is_stored { Compression::none() } else { Compression::fast() }
}

fn broken() -> io::Error {
    io::Error::other("an earlier part of the file was not written")
}

/// True if all bytes are about equally frequent, as in compressed and encrypted data.
fn is_dense(piece: &[u8]) -> bool {
    if piece.len() < JUDGED_MIN {
        return false;
    }
    let mut counts = [0_u64; 256];
    for byte in piece {
        counts[usize::from(*byte)] += 1;
    }
    // The sum of squares is smallest, length² / 256, if all counts are equal. 5 % more means 7.93 bits per byte.
    let (length, squares) = (piece.len() as u64, counts.iter().map(|count| count * count).sum::<u64>());
    squares * 256 * 20 <= length * length * 21
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::MultiGzDecoder;

    use super::*;

    /// Bytes without any order (xorshift).
    fn noise(length: usize) -> Vec<u8> {
        let mut state = 88_172_645_463_325_252_u64;
        let next = |_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 32).to_le_bytes()[0]
        };
        (0..length).map(next).collect()
    }

    fn packed(data: &[u8], step: usize) -> Vec<u8> {
        let mut gzip = Gzip::new(Vec::new());
        data.chunks(step).for_each(|part| gzip.write_all(part).unwrap());
        gzip.finish().unwrap()
    }

    #[test]
    fn only_what_gets_smaller_is_compressed() {
        let text = b"a line of text that many programs have\n".repeat(30_000);
        let data = [text.clone(), noise(3 * PIECE), text.clone()].concat();
        let file = packed(&data, 8191);
        let mut read = Vec::new();
        MultiGzDecoder::new(&file[..]).read_to_end(&mut read).unwrap();
        assert!(read == data);
        assert_eq!(file, packed(&data, 1 << 20), "the file does not depend on the pieces that are written");
        let noise_bytes = 3 * PIECE;
        assert!((noise_bytes..noise_bytes + data.len() / 20).contains(&file.len()), "{}", file.len());
        // Small layers have one member.
        let mut plain = GzEncoder::new(Vec::new(), Compression::fast());
        plain.write_all(&text[..5000]).unwrap();
        assert_eq!(packed(&text[..5000], 512), plain.finish().unwrap());
    }

    #[test]
    fn bytes_are_judged_by_their_frequency() {
        let noise = noise(PIECE);
        assert!(is_dense(&noise) && !is_dense(&noise[..JUDGED_MIN - 1]) && !is_dense(&[]));
        let digits: Vec<u8> = noise.iter().flat_map(|byte| format!("{byte:02x}").into_bytes()).collect();
        assert!(!is_dense(&digits) && !is_dense(&vec![0; PIECE]));
        let mut archive = GzEncoder::new(Vec::new(), Compression::best());
        archive.write_all(&digits).unwrap();
        assert!(is_dense(&archive.finish().unwrap()));
    }
}
