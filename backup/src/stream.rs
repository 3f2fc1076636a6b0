//! [`Decrypted`]: the content of an age file, with errors that distinguish a truncated file from a changed one.

use std::io::{self, BufRead, Chain, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use age::DecryptError;
use age::stream::StreamReader;

use crate::key::Key;

/// Longest header, in bytes: far more than one with a few keys has. The crate `age` has no limit.
const LONGEST_HEADER: u64 = 64 << 10;

/// Damage of a backup, as the inner error of an [`io::Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Damage {
    #[error("the file is truncated")]
    Cut,
    #[error("the file was changed or damaged after it was written")]
    Changed,
    /// The last chunk is shorter than the others and fails verification.
    #[error("the file was changed or damaged after it was written, or is truncated")]
    Either,
}

impl From<Damage> for io::Error {
    fn from(damage: Damage) -> Self {
        io::Error::new(io::ErrorKind::InvalidData, damage)
    }
}

/// Decrypts what it reads. No byte is returned before it is verified.
pub(crate) struct Decrypted<R> {
    content: StreamReader<Input<Chain<Cursor<Vec<u8>>, R>>>,
    has_ended: Arc<AtomicBool>,
}

impl<R: BufRead> Decrypted<R> {
    /// Reads the header. Returns none if the file was not made for any of the keys.
    pub(crate) fn open(mut from: R, keys: &[Key]) -> io::Result<Option<Self>> {
        let has_ended = Arc::<AtomicBool>::default();
        let input = Input { from: Cursor::new(header(&mut from)?).chain(from), has_ended: has_ended.clone() };
        let keys = keys.iter().map(|key| &key.0 as &dyn age::Identity);
        match age::Decryptor::new(input).and_then(|file| file.decrypt(keys)) {
            Ok(content) => Ok(Some(Decrypted { content, has_ended })),
            Err(DecryptError::NoMatchingKeys) => Ok(None),
            Err(DecryptError::Io(error)) => Err(classified(error, &has_ended)),
            Err(_) => Err(Damage::Changed.into()),
        }
    }
}

impl<R: Read> Read for Decrypted<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.content.read(out).map_err(|error| classified(error, &self.has_ended))
    }
}

/// Returns the lines of the header, of which the last one begins with `---`.
fn header(from: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let (mut from, mut header) = (from.take(LONGEST_HEADER), Vec::new());
    loop {
        let start = header.len();
        if from.read_until(b'\n', &mut header)? == 0 {
            return Err(if from.limit() == 0 { Damage::Changed } else { Damage::Cut }.into());
        }
        if header[start..].starts_with(b"--- ") {
            return Ok(header);
        }
    }
}

fn classified(error: io::Error, has_ended: &AtomicBool) -> io::Error {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => Damage::Cut.into(),
        io::ErrorKind::InvalidData if has_ended.load(Ordering::Relaxed) => Damage::Either.into(),
        io::ErrorKind::InvalidData => Damage::Changed.into(),
        _ => error,
    }
}

/// Records that the end of the file was reached, which `age` does not report.
struct Input<R> {
    from: R,
    has_ended: Arc<AtomicBool>,
}

impl<R: Read> Read for Input<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(out)?;
        self.has_ended.store(length == 0, Ordering::Relaxed);
        Ok(length)
    }
}
