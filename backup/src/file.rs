//! A backup as a file: its first line in clear, then the encrypted content.
//!
//! ```text
//! swarm-backup 1 {"program":"swarmd 0.6.0","cluster":"default",…}
//! age-encryption.org/v1
//! …
//! ```
//!
//! The content begins with the same line again, because only the content is protected against changes.

use std::io::{self, BufRead, BufReader, Read, Write};

use age::stream::StreamWriter;
use serde::{Deserialize, Serialize};

use crate::key::Key;
use crate::stream::{Damage, Decrypted};

/// Version of the format that this program writes. It reads all up to this one.
pub const FORMAT: u32 = 1;
const MAGIC: &str = "swarm-backup ";
/// Longest first line, in bytes.
const LONGEST_LINE: u64 = 64 << 10;
/// Compression level of zstd: its default.
const LEVEL: i32 = 3;

/// Description of a backup, which is readable without a key. Later versions may add fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct About {
    /// Program that wrote the backup, with its version.
    pub program: String,
    /// Id of the cluster.
    pub cluster_id: String,
    /// Name of the cluster.
    pub cluster: String,
    /// Time of the state in the backup, in milliseconds since 1970.
    pub made_at_ms: u64,
    /// Raft term of the cluster at that time.
    pub term: u64,
    /// Public part of the key that opens the backup.
    pub key: String,
    /// Digest of the certificate authority that the nodes trust: those that trust another one by now do not come back.
    #[serde(default)]
    pub authority: String,
}

/// Reason why a backup cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file could not be read.
    #[error("{0}")]
    Io(io::Error),
    /// The file has no content.
    #[error("the file is empty")]
    Empty,
    /// The file is something else.
    #[error("the file is not a backup of a cluster")]
    NoBackup,
    /// A newer program wrote the file.
    #[error(
        "the file was written by {program} in format {format}, which is newer than this binary supports \
         ({FORMAT}): use that version"
    )]
    Newer {
        /// Version of the format.
        format: u32,
        /// Program that wrote the file.
        program: String,
    },
    /// None of the keys opens the file.
    #[error("the key does not open this backup, which was encrypted for the public key {0}")]
    WrongKey(String),
    /// The file was changed, or its end is missing.
    #[error("{0}")]
    Damaged(String),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<Damage>()) {
            Some(damage) => OpenError::Damaged(damage.to_string()),
            None => OpenError::Io(error),
        }
    }
}

/// Writes the content of a backup. The file is complete after [`Writer::finish`].
pub struct Writer<W: Write>(zstd::Encoder<'static, StreamWriter<W>>);

/// Begins a backup for the owner of `key`, which replaces [`About::key`].
///
/// # Errors
/// If `out` cannot be written.
pub fn create<W: Write>(mut out: W, about: &About, key: &Key) -> io::Result<Writer<W>> {
    let about = About { key: key.public_text(), ..about.clone() };
    let line = format!("{MAGIC}{FORMAT} {}\n", serde_json::to_string(&about)?);
    out.write_all(line.as_bytes())?;
    let recipient = key.0.to_public();
    let encryptor = age::Encryptor::with_recipients([&recipient as &dyn age::Recipient].into_iter());
    let mut content = zstd::Encoder::new(encryptor.map_err(io::Error::other)?.wrap_output(out)?, LEVEL)?;
    content.write_all(line.as_bytes())?;
    Ok(Writer(content))
}

impl<W: Write> Writer<W> {
    /// Writes the end of the backup and returns the output.
    ///
    /// # Errors
    /// If the output cannot be written.
    pub fn finish(self) -> io::Result<W> {
        self.0.finish()?.finish()
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.0.write(data)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Content of an open backup. Damage causes a read error, never wrong bytes. Only at its end is it certain that the
/// whole file is good.
pub struct Content<R: BufRead>(zstd::Decoder<'static, BufReader<Decrypted<R>>>);

impl<R: BufRead> Read for Content<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out)
    }
}

/// Reads the first line of a backup, which is not protected against changes.
///
/// # Errors
/// If the file is no backup, or one of a newer format.
pub fn about(from: &mut impl BufRead) -> Result<About, OpenError> {
    first_line(from).map(|(about, _)| about)
}

/// Opens a backup with one of the keys.
///
/// # Errors
/// If the file is no backup, or one of a newer format, none of the keys opens it, or its beginning is damaged.
pub fn open<R: BufRead>(mut from: R, keys: &[Key]) -> Result<(About, Content<R>), OpenError> {
    let (about, line) = first_line(&mut from)?;
    let decrypted = Decrypted::open(from, keys)?.ok_or_else(|| OpenError::WrongKey(about.key.clone()))?;
    let mut content = zstd::Decoder::new(decrypted)?;
    let mut protected = vec![0; line.len()];
    content.read_exact(&mut protected)?;
    if protected != line {
        return Err(OpenError::Damaged(Damage::Changed.to_string()));
    }
    Ok((about, Content(content)))
}

fn first_line(from: &mut impl BufRead) -> Result<(About, Vec<u8>), OpenError> {
    let mut line = Vec::new();
    from.take(LONGEST_LINE).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(OpenError::Empty);
    }
    let Some(text) = std::str::from_utf8(&line).ok().and_then(|text| text.strip_prefix(MAGIC)) else {
        return Err(OpenError::NoBackup);
    };
    if !text.ends_with('\n') {
        return Err(OpenError::Damaged(Damage::Cut.to_string()));
    }
    let damaged = || OpenError::Damaged(Damage::Changed.to_string());
    let (format, json) = text.split_once(' ').ok_or_else(damaged)?;
    let format: u32 = format.parse().map_err(|_| damaged())?;
    if format > FORMAT {
        let json: Option<serde_json::Value> = serde_json::from_str(json).ok();
        let program = json.and_then(|json| Some(json.get("program")?.as_str()?.to_owned()));
        return Err(OpenError::Newer {
            format,
            program: program.unwrap_or_else(|| "a newer version".into()),
        });
    }
    let about = serde_json::from_str(json).map_err(|_| damaged())?;
    Ok((about, line))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        static KEYS: std::sync::LazyLock<[Key; 2]> =
            std::sync::LazyLock::new(|| [Key::generate(), Key::generate()]);
        KEYS[number - 1].clone()
    }

    fn description() -> About {
        About {
            program: "swarmd 0.1.0".into(),
            cluster_id: "c1".into(),
            cluster: "default".into(),
            made_at_ms: 1_795_232_523_007,
            term: 3,
            key: String::new(),
            authority: "sha256:1".into(),
        }
    }

    /// Returns `length` bytes that cannot be compressed.
    fn noise(length: usize) -> Vec<u8> {
        let mut seed = 1u32;
        let next = || {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            seed.to_be_bytes()[0]
        };
        std::iter::repeat_with(next).take(length).collect()
    }

    fn written(content: &[u8]) -> Vec<u8> {
        let mut writer = create(Vec::new(), &description(), &key(1)).unwrap();
        writer.write_all(content).unwrap();
        writer.finish().unwrap()
    }

    fn read(file: &[u8], keys: &[Key]) -> Result<Vec<u8>, OpenError> {
        let (about, mut content) = open(file, keys)?;
        assert_eq!(about, About { key: key(1).public_text(), ..description() });
        let mut bytes = Vec::new();
        content.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn the_content_comes_back_and_is_hidden() {
        for length in [0, 1, 65_000, 65_536, 200_000] {
            let content = noise(length);
            let file = written(&content);
            assert_eq!(read(&file, &[key(2), key(1)]).unwrap(), content, "{length} bytes");
        }
        let file = written(b"a very secret text");
        assert!(!file.windows(6).any(|part| part == b"secret"));
        assert_eq!(about(&mut &file[..]).unwrap().cluster, "default");
    }

    #[test]
    fn each_changed_byte_and_each_cut_is_noticed() {
        let file = written(&noise(400));
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(read(&changed, &[key(1)]).is_err(), "byte {at} changed");
            assert!(read(&file[..at], &[key(1)]).is_err(), "cut at {at}");
        }
        let long = [&file[..], b"x"].concat();
        assert!(read(&long, &[key(1)]).is_err(), "something was added");
    }

    #[test]
    fn errors_name_the_cause() {
        let file = written(&noise(200_000));
        let error = |file: &[u8], number| read(file, &[key(number)]).unwrap_err().to_string();
        assert_eq!(error(b"", 1), "the file is empty");
        assert_eq!(error(b"\x1f\x8b something else", 1), "the file is not a backup of a cluster");
        let wrong = error(&file, 2);
        assert!(
            wrong.starts_with("the key does not open") && wrong.ends_with(&key(1).public_text()),
            "{wrong}"
        );
        let body = file.len() - 200_100;
        for cut in [40, 300, body + 70_000] {
            assert!(error(&file[..cut], 1).contains("is truncated"), "cut at {cut}");
        }
        let mut changed = file.clone();
        changed[body + 70_000] ^= 1;
        assert_eq!(error(&changed, 1), "the file was changed or damaged after it was written");
        let first_line = file.split_inclusive(|byte| *byte == b'\n').next().unwrap();
        let endless =
            io::BufReader::new(first_line.chain(&b"age-encryption.org/v1\n-> "[..]).chain(io::repeat(b'a')));
        assert!(matches!(open(endless, &[key(1)]), Err(OpenError::Damaged(_))));
        let newer = String::from_utf8_lossy(&file).replacen("swarm-backup 1", "swarm-backup 7", 1);
        let newer = error(newer.as_bytes(), 1);
        assert!(newer.starts_with("the file was written by swarmd 0.1.0 in format 7,"), "{newer}");
    }

    /// The file was written by `age` 1.1 with the header line of this program in front.
    #[test]
    fn files_that_age_encrypted_open() {
        let keys = crate::key::keys(include_str!("../tests/key.txt")).unwrap();
        let (about, mut content) = open(&include_bytes!("../tests/age.backup")[..], &keys).unwrap();
        assert_eq!(about.program, "age 1.1");
        let mut text = String::new();
        content.read_to_string(&mut text).unwrap();
        assert_eq!(text, "hello\n");
    }
}
