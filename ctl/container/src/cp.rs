//! Copies files between a container and this machine as tar archives. `-` stands for an archive on standard input or
//! output.

use std::io::{Read, Write};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::{StreamExt, stream};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, spawn_blocking};

use super::archive;
use super::subject::Subject;

#[derive(Debug, PartialEq, Eq)]
enum Place<'a> {
    Container(&'a str, &'a str),
    Here(&'a str),
    Archive,
}

/// Parses a source or target. A name before a colon refers to a container, unless it looks like a path.
fn place(text: &str) -> Place<'_> {
    match text.split_once(':') {
        _ if text == "-" => Place::Archive,
        Some((task, path)) if !task.is_empty() && !task.contains('/') && !task.starts_with('.') => {
            Place::Container(task, path)
        }
        _ => Place::Here(text),
    }
}

/// A copy into or out of a container.
pub struct Cp<'a> {
    /// Name of the container, as the user wrote it.
    pub container: &'a str,
    /// Path in the container.
    pub path: &'a str,
    /// Path of this machine, or `None` for an archive on standard input or output.
    pub local: Option<&'a str>,
    pub is_upload: bool,
    pub follows_link: bool,
    /// Gives uploaded files to the container's user.
    pub is_owned_by_user: bool,
    /// Does not print how much was copied.
    pub is_quiet: bool,
}

impl<'a> Cp<'a> {
    /// Parses a source and a target, of which one is `CONTAINER:PATH`. The errors are Docker's.
    pub fn new(from: &'a str, to: &'a str) -> Outcome<Cp<'a>> {
        let (container, path, other, is_upload) = match (place(from), place(to)) {
            (Place::Container(..), Place::Container(..)) => {
                return Err(Failure::Refused("copying between containers is not supported".into()));
            }
            (Place::Container(container, path), other) => (container, path, other, false),
            (other, Place::Container(container, path)) => (container, path, other, true),
            _ => return Err(Failure::Refused("must specify at least one container source".into())),
        };
        let local = if let Place::Here(path) = other { Some(path) } else { None };
        let is_quiet = !output::is_terminal();
        Ok(Cp { container, path, local, is_upload, follows_link: false, is_owned_by_user: false, is_quiet })
    }
}

/// Copies the files.
pub async fn cp(subject: &Subject<'_>, cp: &Cp<'_>) -> Outcome {
    let (bytes, to) = match (cp.local, cp.is_upload) {
        (Some(to), false) => (Box::pin(download(subject, cp, to)).await?, to.to_owned()),
        (Some(from), true) => {
            (Box::pin(upload(subject, cp, from)).await?, format!("{}:{}", cp.container, cp.path))
        }
        (None, false) => {
            let mut pieces = archive::read(subject, cp.path, cp.follows_link, "").await?;
            while let Some(piece) = pieces.next().await {
                output::bytes(&piece?);
            }
            return Ok(());
        }
        (None, true) => {
            let copy =
                |mut out: Sent| std::io::copy(&mut std::io::stdin().lock(), &mut out).map(|_| Vec::new());
            return send(subject, cp.path, cp.is_owned_by_user, copy).await.map(drop);
        }
    };
    if !cp.is_quiet {
        output::note(&format!("Successfully copied {} to {to}", human::size(bytes)));
    }
    Ok(())
}

/// Target directory and name of a copy. With the name `.`, the source's files are copied directly into the directory.
#[derive(Debug, PartialEq, Eq)]
struct Target {
    folder: PathBuf,
    name: String,
}

/// Type of the existing file at the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum There {
    Nothing,
    File,
    Folder,
}

/// Applies Docker's rules: copies into an existing directory, otherwise under the new name, whose parent must exist.
fn target(to: &str, there: There, name: &str, is_folder: bool, is_content: bool) -> Result<Target, String> {
    let path = Path::new(to);
    match there {
        There::Folder => {
            let name = if is_content { "." } else { name };
            Ok(Target { folder: path.to_owned(), name: name.to_owned() })
        }
        There::File if is_folder => Err(format!("cannot copy a directory over the file {to}")),
        There::Nothing if to.ends_with('/') && !is_folder => Err(format!("no such directory: {to}")),
        There::File | There::Nothing => match path.file_name() {
            Some(name) => {
                let folder =
                    path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
                Ok(Target { folder: folder.to_owned(), name: name.to_string_lossy().into_owned() })
            }
            None => Err(format!("no such directory: {to}")),
        },
    }
}

/// True for `FOLDER/.`, which stands for the files in the directory.
fn is_content(path: &str) -> bool {
    path == "." || path.ends_with("/.")
}

fn joined<T>(result: Result<T, JoinError>) -> Outcome<T> {
    result.map_err(|e| Failure::Refused(format!("copy: {e}")))
}

/// Copies files from a container. Returns the size of their archive.
async fn download(subject: &Subject<'_>, cp: &Cp<'_>, to: &str) -> Outcome<u64> {
    let file = archive::stat(subject, cp.path, cp.follows_link).await?.ok_or_else(|| {
        Failure::Refused(format!("Could not find the file {} in container {}", cp.path, cp.container))
    })?;
    let there = match std::fs::metadata(to) {
        Ok(meta) if meta.is_dir() => There::Folder,
        Ok(_) => There::File,
        Err(_) => There::Nothing,
    };
    let is_content = is_content(cp.path) || file.name == "/";
    let Target { folder, name } =
        target(to, there, &file.name, file.is_folder, is_content).map_err(Failure::Refused)?;
    if !folder.is_dir() {
        return Err(Failure::Refused(format!("no such directory: {}", folder.display())));
    }
    let mut pieces = archive::read(subject, cp.path, cp.follows_link, &name).await?;
    let (sent, received) = mpsc::channel(4);
    let unpacked = spawn_blocking(move || swarm_worker_archive::unpack(Pieces::new(received), &folder));
    let (mut failure, mut bytes) = (None, 0);
    while let Some(piece) = pieces.next().await {
        bytes += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        let piece = piece.map(|piece| piece.to_vec()).map_err(|e| failure.insert(e).to_string());
        if sent.send(piece).await.is_err() || failure.is_some() {
            break;
        }
    }
    drop(sent);
    let unpacked = joined(unpacked.await)?;
    match failure {
        Some(failure) => Err(failure),
        None => unpacked.map(|()| bytes).map_err(|e| Failure::io(format!("copy to {to}"), &e)),
    }
}

/// Reads the received pieces of an archive on a blocking thread.
struct Pieces {
    received: mpsc::Receiver<Result<Vec<u8>, String>>,
    rest: Vec<u8>,
    at: usize,
}

impl Pieces {
    fn new(received: mpsc::Receiver<Result<Vec<u8>, String>>) -> Pieces {
        Pieces { received, rest: Vec::new(), at: 0 }
    }
}

impl Read for Pieces {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        while self.at == self.rest.len() {
            match self.received.blocking_recv() {
                Some(Ok(piece)) => (self.rest, self.at) = (piece, 0),
                Some(Err(why)) => return Err(std::io::Error::other(why)),
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.rest.len() - self.at);
        buffer[..length].copy_from_slice(&self.rest[self.at..self.at + length]);
        self.at += length;
        Ok(length)
    }
}

/// Copies files into a container. Returns the size of their archive.
async fn upload(subject: &Subject<'_>, cp: &Cp<'_>, from: &str) -> Outcome<u64> {
    let follow = cp.follows_link;
    let meta =
        if follow || from.ends_with('/') { std::fs::metadata(from) } else { std::fs::symlink_metadata(from) };
    let meta = meta.map_err(|e| Failure::io(format!("read {from}"), &e))?;
    let there = match archive::stat(subject, cp.path, true).await? {
        None => There::Nothing,
        Some(file) if file.is_folder => There::Folder,
        Some(_) => There::File,
    };
    let name = last_name(Path::new(from)).map_err(|e| Failure::io(format!("read {from}"), &e))?;
    let target = target(cp.path, there, &name, meta.is_dir(), is_content(from));
    let Target { folder, name } =
        target.map_err(|why| Failure::Refused(format!("{}: {why}", cp.container)))?;
    let from = PathBuf::from(from);
    let pack = move |out: Sent| {
        swarm_worker_archive::pack(&from, Path::new(&name), follow, out).map(|packed| packed.skipped)
    };
    send(subject, &folder.to_string_lossy(), cp.is_owned_by_user, pack).await
}

/// Copies files of this machine into a container, each to its path there, and gives them to the container's user. Makes
/// missing folders. Files that do not exist are left out.
pub async fn upload_each(subject: &Subject<'_>, files: Vec<(PathBuf, PathBuf)>) -> Outcome {
    let pack = move |out: Sent| {
        let files = files.iter().map(|(from, to)| (from.as_path(), to.strip_prefix("/").unwrap_or(to)));
        swarm_worker_archive::pack_each(files, out).map(|packed| packed.skipped)
    };
    send(subject, "/", true, pack).await.map(drop)
}

/// Sends an archive into a folder while `pack` writes it, which returns the files that it has left out. If packing fails,
/// the request is dropped instead of ended, so that the node does not accept an incomplete archive. Returns its size.
async fn send(
    subject: &Subject<'_>,
    folder: &str,
    is_owned_by_user: bool,
    pack: impl FnOnce(Sent) -> std::io::Result<Vec<PathBuf>> + Send + 'static,
) -> Outcome<u64> {
    let (sender, mut received) = mpsc::channel::<Vec<u8>>(4);
    let packing = spawn_blocking(move || pack(Sent(sender)));
    let bytes = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&bytes);
    let pieces = stream::poll_fn(move |context| received.poll_recv(context)).map(move |piece: Vec<u8>| {
        counted.fetch_add(piece.len() as u64, Ordering::Relaxed);
        Bytes::from(piece)
    });
    let (whole, is_whole) = oneshot::channel::<()>();
    let end = stream::once(async move {
        if is_whole.await.is_err() {
            std::future::pending::<()>().await;
        }
    });
    let pieces = pieces.chain(end.filter_map(|()| std::future::ready(None::<Bytes>))).boxed();
    let mut sent = Box::pin(archive::write(subject, folder, is_owned_by_user, pieces));
    let packed = tokio::select! {
        // An error of the node takes precedence, because it also makes packing fail.
        biased;
        done = &mut sent => return done.map(|()| bytes.load(Ordering::Relaxed)),
        packed = packing => joined(packed)?,
    };
    for path in packed.map_err(|e| Failure::io("read the files to copy", &e))? {
        output::note(&format!("warning: skipped, not a regular file: {}", path.display()));
    }
    // Fails if the request has ended already, which is harmless.
    let _ended = whole.send(());
    sent.await.map(|()| bytes.load(Ordering::Relaxed))
}

/// Returns the last component of a path, resolved for `..` and `folder/.`.
fn last_name(path: &Path) -> std::io::Result<String> {
    let whole = match path.components().next_back() {
        Some(Component::Normal(name)) => return Ok(name.to_string_lossy().into_owned()),
        _ => path.canonicalize()?,
    };
    Ok(whole.file_name().map_or_else(|| ".".to_owned(), |name| name.to_string_lossy().into_owned()))
}

/// Sends an archive to the network while it is written.
struct Sent(mpsc::Sender<Vec<u8>>);

impl Write for Sent {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        const MOST: usize = 64 << 10;
        let piece = &bytes[..bytes.len().min(MOST)];
        self.0.blocking_send(piece.to_vec()).map_err(|_| std::io::ErrorKind::BrokenPipe)?;
        Ok(piece.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_stand_before_colons() {
        assert_eq!(place("web.3:/etc/hosts"), Place::Container("web.3", "/etc/hosts"));
        assert_eq!(place("./a:b"), Place::Here("./a:b"));
        assert_eq!(place("/a:b"), Place::Here("/a:b"));
        assert_eq!(place("-"), Place::Archive);
    }

    #[test]
    fn targets_are_dockers() {
        let place = |to, there, is_folder, is_content| {
            target(to, there, "a", is_folder, is_content)
                .map(|t| format!("{} {}", t.folder.display(), t.name))
        };
        let ok = |text: &str| Ok(text.to_owned());
        assert_eq!(place("/srv", There::Folder, false, false), ok("/srv a"));
        assert_eq!(place("/srv", There::Folder, true, true), ok("/srv ."));
        assert_eq!(place("/srv/b", There::Nothing, true, false), ok("/srv b"));
        assert_eq!(place("/srv/b", There::Nothing, true, true), ok("/srv b"));
        assert_eq!(place("b", There::File, false, false), ok(". b"));
        assert_eq!(place("/srv/b/", There::Nothing, true, false), ok("/srv b"));
        assert!(place("/srv/b/", There::Nothing, false, false).is_err());
        assert!(place("/srv/b", There::File, true, false).is_err());
    }
}
