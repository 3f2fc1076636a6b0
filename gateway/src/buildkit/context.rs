//! Sends the files of a build from the client's session to the node, except for those that the node has.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use proto::fsutil::types::Stat;
use proto::moby::upload::v1::BytesMessage;
use swarm_proto::{CHUNK_BYTES, v1};
use tokio::sync::mpsc;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};
use v1::build_image_request::Message as Input;

use super::archive::{Archive, Kind, kind, permissions};
use super::folder::{Folder, Selection};
use super::proto;
use super::session::ClientSession;

/// Folder of the archive in which the node has the files of the last context.
const PREVIOUS: &str = "previous";
/// Limits of files that are requested before their turn: their bytes are kept in memory.
const AHEAD_BYTES: u64 = 16 << 20;
const AHEAD_FILES: usize = 128;

/// Size up to which a file is requested even if the node seems to have it.
const SMALL_BYTES: u64 = 64 << 10;

/// Files that the node has kept, by path.
pub(super) type Kept = HashMap<String, v1::BuildContextFile>;

/// Sender of the context to the node.
#[derive(Debug)]
pub(super) struct ToNode {
    requests: mpsc::Sender<v1::BuildImageRequest>,
    /// Number of bytes that came from the client.
    received: AtomicU64,
}

impl ToNode {
    pub(super) fn new(requests: mpsc::Sender<v1::BuildImageRequest>) -> ToNode {
        ToNode { requests, received: AtomicU64::new(0) }
    }

    /// Returns the number of bytes that came from the client so far.
    pub(super) fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// True if the node has ended the build.
    pub(super) fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    pub(super) async fn send(&self, message: Input) -> Result<(), Status> {
        let message = v1::BuildImageRequest { message: Some(message) };
        // The reason comes with the answer of the node.
        self.requests.send(message).await.map_err(|_| Status::cancelled("the node has ended the build"))
    }

    fn count(&self, piece: &[u8]) {
        self.received.fetch_add(piece.len() as u64, Ordering::Relaxed);
    }

    async fn chunk(&self, bytes: Bytes) -> Result<(), Status> {
        for start in (0..bytes.len()).step_by(CHUNK_BYTES) {
            self.send(Input::Chunk(bytes.slice(start..bytes.len().min(start + CHUNK_BYTES)))).await?;
        }
        Ok(())
    }
}

/// Sends a folder of the client as `name` of the archive.
pub(super) async fn send_folder(
    mut folder: Folder,
    name: &str,
    kept: &Kept,
    archive: &mut Archive,
    node: &ToNode,
) -> Result<(), Status> {
    let files = folder.files().to_vec();
    let path = |stat: &Stat| format!("{name}/{}", stat.path);
    let is_wanted = |stat: &Stat| kind(stat) == Kind::File && !is_kept(kept, &path(stat), stat);
    let wanted: Vec<(u32, u64)> =
        (0..).zip(&files).filter(|(_, stat)| is_wanted(stat)).map(|(n, s)| (n, size(s))).collect();
    let mut next = wanted.iter().copied().peekable();
    let mut ahead = 0;
    archive.add(name, &Stat { mode: 1 << 31 | 0o755, ..Stat::default() }, "");
    for (number, stat) in (0..).zip(&files) {
        let path = path(stat);
        match kind(stat) {
            Kind::File if is_kept(kept, &path, stat) => {
                archive.add(&path, stat, &format!("{PREVIOUS}/{path}"))
            }
            Kind::File => {
                while let Some((number, size)) = next.next_if(|(_, size)| {
                    ahead == 0 || ahead + size <= AHEAD_BYTES && folder.requested() < AHEAD_FILES
                }) {
                    folder.request(number).await?;
                    ahead += size.max(1);
                }
                send_file(&mut folder, number, &path, stat, archive, node).await?;
                ahead -= size(stat).max(1);
            }
            Kind::HardLink => archive.add(&path, stat, &format!("{name}/{}", stat.linkname)),
            _ => archive.add(&path, stat, &stat.linkname),
        }
        if archive.len() >= CHUNK_BYTES {
            node.chunk(archive.take()).await?;
        }
    }
    folder.close().await
}

async fn send_file(
    folder: &mut Folder,
    number: u32,
    path: &str,
    stat: &Stat,
    archive: &mut Archive,
    node: &ToNode,
) -> Result<(), Status> {
    archive.begin_file(path, stat, size(stat));
    while let Some(piece) = folder.read(number).await? {
        node.count(&piece);
        archive.data(&piece);
        if archive.len() >= CHUNK_BYTES {
            node.chunk(archive.take()).await?;
        }
    }
    // The file has become shorter meanwhile. The next build gets it anew, as its time has changed.
    while !archive.end_file() {
        archive.fill();
        node.chunk(archive.take()).await?;
    }
    Ok(())
}

/// Ends the archive.
pub(super) async fn end(mut archive: Archive, node: &ToNode) -> Result<(), Status> {
    archive.end();
    node.chunk(archive.take()).await?;
    node.send(Input::ContextEnd(true)).await
}

/// Sends the archive that the client got on its standard input.
pub(super) async fn send_upload(session: &ClientSession, id: &str, node: &ToNode) -> Result<(), Status> {
    // The client waits for the end of this stream before it ends its own.
    let (_requests, receiver) = mpsc::channel::<BytesMessage>(1);
    let mut request = Request::new(tokio_stream::wrappers::ReceiverStream::new(receiver));
    let path = MetadataValue::try_from(format!("/{id}"));
    let path = path.map_err(|_| Status::invalid_argument("invalid address of an uploaded context"))?;
    request.metadata_mut().insert("urlpath", path);
    request.metadata_mut().insert("urlhost", MetadataValue::from_static("buildkit-session"));
    let mut pieces = session.upload().pull(request).await?.into_inner();
    while let Some(piece) = pieces.message().await? {
        node.count(&piece.data);
        node.chunk(Bytes::from(piece.data)).await?;
    }
    node.send(Input::ContextEnd(true)).await
}

/// Sends the archive in the body of an HTTP request.
pub(super) async fn send_body(mut body: BoxStream<'static, Bytes>, node: &ToNode) -> Result<(), Status> {
    while let Some(piece) = body.next().await {
        node.count(&piece);
        node.chunk(piece).await?;
    }
    node.send(Input::ContextEnd(true)).await
}

/// Opens a folder of the context, without the files that `.dockerignore` excludes.
pub(super) async fn open(
    session: &ClientSession,
    folder: &str,
    exclude: Vec<String>,
) -> Result<Folder, Status> {
    let opened = Folder::open(session, folder, &Selection { exclude, ..Selection::default() }).await?;
    opened.ok_or_else(|| {
        Status::not_found(format!("read the build context: the client does not provide directory {folder}"))
    })
}

fn size(stat: &Stat) -> u64 {
    u64::try_from(stat.size).unwrap_or(0)
}

/// True if the node has this file, unchanged.
///
/// The kept files may be those of another folder: the key of clients only has a folder's name. So a large file is
/// recognized by the nanosecond of its last change. Tools that make dates alike, such as those for reproducible builds, set
/// whole seconds. Small files are always requested: that takes hardly any time.
fn is_kept(kept: &Kept, path: &str, stat: &Stat) -> bool {
    const SECOND_NS: i64 = 1_000_000_000;
    let is_unique = size(stat) > SMALL_BYTES && stat.mod_time % SECOND_NS != 0;
    is_unique
        && kept.get(path).is_some_and(|kept| {
            (kept.mode, kept.size_bytes, kept.modified_ns)
                == (permissions(stat.mode), size(stat), stat.mod_time)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_files_are_sent_again() {
        const LARGE: i64 = (64 << 10) + 1;
        let file = |stat: &Stat| v1::BuildContextFile {
            path: "context/a".into(),
            mode: stat.mode,
            size_bytes: size(stat),
            modified_ns: stat.mod_time,
        };
        let stat = |mode, size, mod_time| Stat { mode, size, mod_time, ..Stat::default() };
        let is_kept = |old: &Stat, path: &str, new: &Stat| {
            is_kept(&Kept::from([("context/a".to_owned(), file(old))]), path, new)
        };
        let old = stat(0o644, LARGE, 5);
        assert!(is_kept(&old, "context/a", &old));
        for (path, changed) in [
            ("context/b", stat(0o644, LARGE, 5)),
            ("context/a", stat(0o755, LARGE, 5)),
            ("context/a", stat(0o644, LARGE + 1, 5)),
            ("context/a", stat(0o644, LARGE, 6)),
        ] {
            assert!(!is_kept(&old, path, &changed), "{path} {changed:?}");
        }
        // Those of another folder with the same name may look like this.
        for alike in [stat(0o644, LARGE - 1, 5), stat(0o644, LARGE, 5_000_000_000)] {
            assert!(!is_kept(&alike, "context/a", &alike), "{alike:?}");
        }
    }
}
