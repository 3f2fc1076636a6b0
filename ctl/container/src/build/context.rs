//! [`Context`]: the files for a build, sent to the node as a tar archive.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use futures::Stream;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::CHUNK_BYTES;
use swarm_types::defaults::MAX_DOCKERFILE_BYTES;
use swarm_types::image::path_pattern::PathPatterns;
use swarm_types::text::file::{decode, decode_ignore};
use tar::{Builder, Header, HeaderMode};
use tokio::sync::mpsc;

use super::within;

/// Source of the files.
#[derive(Debug)]
enum Files {
    Dir(PathBuf, PathPatterns),
    /// Standard input is an archive. Contains its first bytes, which have been read already.
    Archive(Vec<u8>),
    None,
}

#[derive(Debug)]
pub(super) struct Context {
    files: Files,
    /// Content of the Dockerfile. Empty if it is in the archive.
    pub(super) dockerfile: Vec<u8>,
    /// Path of the Dockerfile in the archive, if it is there.
    pub(super) file: String,
}

/// Error that ended the archive early, if any.
#[derive(Debug, Clone, Default)]
pub(super) struct Trouble(Arc<Mutex<Option<String>>>);

impl Trouble {
    pub(super) fn take(&self) -> Option<Failure> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take().map(Failure::Refused)
    }
}

impl Context {
    /// Opens a build context. `place` is a directory, or `-` for standard input.
    pub(super) fn open(place: &str, file: Option<&Path>) -> Outcome<Context> {
        if place.contains("://") || place.starts_with("git@") {
            return Err(Failure::Refused(format!(
                "{place} is not a directory: download it first, and build from the local copy"
            )));
        }
        if place == "-" {
            return Context::of_input(file);
        }
        let dir = PathBuf::from(place);
        match fs::metadata(&dir) {
            Ok(about) if about.is_dir() => {}
            Ok(_) => {
                return Err(Failure::Refused(format!(
                    "{place} is not a directory: specify its directory as the context, and the file with -f"
                )));
            }
            Err(e) => return Err(Failure::io(format!("open the build context {place}"), &e)),
        }
        let (dockerfile, path) = match file {
            Some(file) if file == Path::new("-") => (read_input()?, None),
            Some(file) => {
                // Relative to the current directory, so that shell completion works, or else to the context, as in
                // older versions of Docker.
                let path = if file.exists() { file.to_path_buf() } else { within(&dir, file) };
                (read(&path)?, Some(path))
            }
            None => {
                let path = ["Dockerfile", "dockerfile", "Containerfile"].map(|name| dir.join(name));
                let path = path.iter().find(|path| path.exists()).unwrap_or(&path[0]).clone();
                (read(&path)?, Some(path))
            }
        };
        let name = path.as_ref().map_or("the Dockerfile".into(), |path| path.display().to_string());
        let dockerfile = decode(&dockerfile).map_err(|e| Failure::Refused(e.in_file(&name)))?;
        if dockerfile.trim_ascii().is_empty() {
            return Err(Failure::Refused("the Dockerfile is empty".into()));
        }
        let ignore = PathPatterns::parse(&ignore_text(&dir, path.as_deref())?);
        Ok(Context { files: Files::Dir(dir, ignore), dockerfile: dockerfile.into(), file: String::new() })
    }

    /// Reads a tar archive, or a Dockerfile that needs no files, from standard input.
    fn of_input(file: Option<&Path>) -> Outcome<Context> {
        if io::stdin().is_terminal() {
            return Err(Failure::Refused(
                "standard input is a terminal: pipe in a Dockerfile or a tar archive".into(),
            ));
        }
        let mut start = vec![0; 512];
        let mut read = 0;
        while read < start.len() {
            let n =
                io::stdin().read(&mut start[read..]).map_err(|e| Failure::io("read standard input", &e))?;
            if n == 0 {
                break;
            }
            read += n;
        }
        start.truncate(read);
        if crate::image_archive::refuse("standard input", &start).is_none() {
            let file = file.map(|file| file.display().to_string()).unwrap_or_default();
            return Ok(Context { files: Files::Archive(start), dockerfile: Vec::new(), file });
        }
        start.extend(read_input()?);
        let start = decode(&start).map_err(|e| Failure::Refused(e.in_file("standard input")))?;
        if start.trim_ascii().is_empty() {
            return Err(Failure::Refused("standard input is empty: expected a Dockerfile".into()));
        }
        Ok(Context { files: Files::None, dockerfile: start.into(), file: String::new() })
    }

    /// Returns the archive in pieces, packed while the node receives them.
    pub(super) fn pieces(self) -> (impl Stream<Item = Bytes> + Send + 'static, Trouble) {
        let (sender, receiver) = mpsc::channel(4);
        let trouble = Trouble::default();
        let told = trouble.clone();
        let files = self.files;
        let work = move || {
            let mut out = Pieces { sender, buffer: Vec::with_capacity(CHUNK_BYTES) };
            let done = match files {
                Files::None => Builder::new(&mut out).finish(),
                Files::Archive(start) => {
                    out.write_all(&start).and_then(|()| io::copy(&mut io::stdin(), &mut out).map(drop))
                }
                Files::Dir(dir, ignore) => pack(&dir, &ignore, &mut out),
            };
            match done.and_then(|()| out.flush()) {
                // A broken pipe means that the node has ended the build and returns the reason.
                Err(e) if e.kind() != io::ErrorKind::BrokenPipe => {
                    *told.0.lock().unwrap_or_else(PoisonError::into_inner) =
                        Some(format!("read the build context: {e}"));
                }
                _ => {}
            }
        };
        drop(tokio::task::spawn_blocking(work)); // ends with the stream
        (tokio_stream(receiver), trouble)
    }
}

fn tokio_stream(receiver: mpsc::Receiver<Bytes>) -> impl Stream<Item = Bytes> + Send + 'static {
    futures::stream::unfold(receiver, |mut receiver| async move { Some((receiver.recv().await?, receiver)) })
}

/// Reads a Dockerfile or `.dockerignore`. Fails if it exceeds the size limit.
fn read_whole(from: impl Read) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    from.take(MAX_DOCKERFILE_BYTES as u64 + 1).read_to_end(&mut text)?;
    if text.len() > MAX_DOCKERFILE_BYTES {
        return Err(io::Error::other(format!("it is larger than {} MiB", MAX_DOCKERFILE_BYTES >> 20)));
    }
    Ok(text)
}

fn read(path: &Path) -> Outcome<Vec<u8>> {
    File::open(path).and_then(read_whole).map_err(|e| match e.kind() {
        io::ErrorKind::NotFound => {
            Failure::Refused(format!("{} not found: specify the Dockerfile with -f", path.display()))
        }
        _ => Failure::io(format!("read {}", path.display()), &e),
    })
}

/// Returns the patterns of files that are no part of a build context: those for only this Dockerfile, or else those in
/// `.dockerignore`.
pub fn ignore_text(dir: &Path, dockerfile: Option<&Path>) -> Outcome<String> {
    let own = dockerfile.map(ignore_of).filter(|path| path.exists());
    let path = own.unwrap_or_else(|| dir.join(".dockerignore"));
    match File::open(&path).and_then(read_whole) {
        Ok(text) => {
            decode_ignore(&text).map_err(|e| Failure::Refused(e.in_file(&path.display().to_string())))
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(e) => Err(Failure::io(format!("read {}", path.display()), &e)),
    }
}

fn read_input() -> Outcome<Vec<u8>> {
    read_whole(io::stdin()).map_err(|e| Failure::io("read the Dockerfile from standard input", &e))
}

/// Returns the path of the ignore file for only this Dockerfile, `Dockerfile.dockerignore`.
fn ignore_of(dockerfile: &Path) -> PathBuf {
    let mut name = dockerfile.as_os_str().to_owned();
    name.push(".dockerignore");
    name.into()
}

struct Pieces {
    sender: mpsc::Sender<Bytes>,
    buffer: Vec<u8>,
}

impl Write for Pieces {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(buf);
        if self.buffer.len() >= CHUNK_BYTES {
            self.flush()?;
        }
        Ok(buf.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        let piece = std::mem::take(&mut self.buffer);
        if piece.is_empty() {
            return Ok(());
        }
        self.sender.blocking_send(piece.into()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Packs all files that are not ignored, with root as their owner.
fn pack(dir: &Path, ignore: &PathPatterns, out: &mut impl Write) -> io::Result<()> {
    let mut archive = Builder::new(out);
    archive.sparse(false);
    let mut open = vec![PathBuf::new()];
    while let Some(below) = open.pop() {
        let mut entries: Vec<_> = fs::read_dir(dir.join(&below))?.collect::<io::Result<_>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let path = below.join(entry.file_name());
            let about = entry.metadata()?;
            let is_ignored = ignore.matches(&path.to_string_lossy());
            if about.is_dir() && (!is_ignored || ignore.may_take_back()) {
                open.push(path.clone());
            }
            if is_ignored {
                continue;
            }
            let mut header = Header::new_gnu();
            header.set_metadata_in_mode(&about, HeaderMode::Complete);
            header.set_uid(0);
            header.set_gid(0);
            let named =
                |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", dir.join(&path).display()));
            if about.is_symlink() {
                header.set_size(0);
                archive.append_link(&mut header, &path, fs::read_link(entry.path())?)?;
            } else if about.is_dir() {
                header.set_size(0);
                archive.append_data(&mut header, &path, io::empty())?;
            } else if about.is_file() {
                let file = File::open(entry.path()).map_err(named)?;
                // Limits the length, because a file that grows while it is read would corrupt the archive.
                archive
                    .append_data(&mut header, &path, Exactly { file, left: about.len() })
                    .map_err(named)?;
            }
        }
    }
    archive.finish()
}

/// Reads exactly the number of bytes that the archive's header contains.
struct Exactly {
    file: File,
    left: u64,
}

impl Read for Exactly {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let most = usize::try_from(self.left).unwrap_or(usize::MAX).min(buf.len());
        let n = self.file.read(&mut buf[..most])?;
        if n == 0 && most > 0 {
            return Err(io::Error::other("the file shrank while it was being read"));
        }
        self.left -= n as u64;
        Ok(n)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(dir: &Path, ignore: &str) -> Vec<String> {
        let mut out = Vec::new();
        pack(dir, &PathPatterns::parse(ignore), &mut out).unwrap();
        let mut archive = tar::Archive::new(&out[..]);
        let entries = archive.entries().unwrap().map(|entry| entry.unwrap());
        let mut names: Vec<_> = entries.map(|entry| entry.path().unwrap().display().to_string()).collect();
        names.sort();
        names
    }

    #[test]
    fn a_file_that_is_no_dockerfile_is_not_read_to_its_end() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("Dockerfile"), "FROM scratch").unwrap();
        let open = |file| Context::open(dir.path().to_str().unwrap(), file).map(|_| ());
        let why = open(Some(Path::new("/dev/zero"))).unwrap_err().to_string();
        assert!(why.contains("/dev/zero: it is larger than 4 MiB"), "{why}");
        open(None).unwrap();
        std::os::unix::fs::symlink("/dev/zero", dir.path().join(".dockerignore")).unwrap();
        assert!(open(None).unwrap_err().to_string().contains(".dockerignore: it is larger"));
    }

    #[test]
    fn files_in_utf_16_are_refused_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let save = |name: &str, text: &str| {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            fs::write(dir.path().join(name), bytes).unwrap();
        };
        fs::write(dir.path().join("Dockerfile"), "FROM scratch").unwrap();
        let open =
            || Context::open(dir.path().to_str().unwrap(), None).map(|_| ()).map_err(|e| e.to_string());
        for name in [".dockerignore", "Dockerfile.dockerignore", "Dockerfile"] {
            save(name, "*.pem\r\n");
            assert!(open().unwrap_err().contains(&format!("/{name}:1: a NUL byte, as in UTF-16")), "{name}");
            save(name, "\u{feff}*.pem\r\n");
            assert_eq!(open(), Ok(()), "{name}");
        }
    }

    #[test]
    fn what_is_ignored_is_not_sent() {
        let dir = tempfile::tempdir().unwrap();
        for file in ["node_modules/a/b.js", "src/main.rs", "src/keep.log", "a.log"] {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, file).unwrap();
        }
        std::os::unix::fs::symlink("gone", dir.path().join("link")).unwrap();
        assert_eq!(
            names(dir.path(), "node_modules\r\n**/*.log\n!src/keep.log"),
            ["link", "src", "src/keep.log", "src/main.rs"]
        );
        assert_eq!(names(dir.path(), "*\n!src/main.rs"), ["src/main.rs"]);
        assert_eq!(names(dir.path(), "").len(), 8);
    }
}
