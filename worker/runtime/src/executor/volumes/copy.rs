//! Copies volumes to and from other nodes. A separate thread reads and writes the files, a few pieces at a time.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::num::NonZero;
use std::sync::{Arc, Mutex};
use std::thread::available_parallelism;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use swarm_sys::lock;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::volume::{
    ReadSnapshots, VolumeContent, VolumePiece, VolumeReader, VolumeReading, VolumeStart, VolumeStream,
    VolumeWriter,
};
use swarm_worker_volume::outgoing::Outgoing;
use swarm_worker_volume::{Arriving, ChangeTime, VolumeError, Volumes};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::super::{fatal, temporary};
use super::NodeVolumes;

/// Limit of pieces that wait for the other node.
pub(super) const WINDOW: usize = 32;
/// Most threads that look for changes while the tasks are stopped and wait for it.
const MAX_THREADS: usize = 8;

pub(super) type Piece = Result<VolumePiece, ExecError>;

/// The final pass that an open reader has sent of each volume, with its start. A copy that ends with the same pass is of this very
/// directory, as in a move into the pool.
pub(super) type FinalPasses = Arc<Mutex<BTreeMap<String, (VolumeContent, ChangeTime)>>>;

/// Containers that must not use a volume while it is copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Users {
    /// Containers that users have started, which the managers cannot stop.
    Standalone,
    All,
}

impl NodeVolumes {
    pub(super) fn refuse_used(&self, name: &str, by: Users, writable: bool) -> Result<(), ExecError> {
        let users = match by {
            Users::Standalone => self.running_in(&[&self.containers.standalone], name, writable)?,
            Users::All => self.running_with(name, writable)?,
        };
        match users.as_slice() {
            [] => Ok(()),
            users => {
                let users = users.join(", ");
                Err(ExecError::Fatal(format!("copy volume {name}: it is in use by {users}: stop that first")))
            }
        }
    }
}

/// Reads a volume for another node.
pub(super) struct Reader {
    volumes: NodeVolumes,
    name: String,
    wanted: ReadSnapshots,
    outgoing: Arc<Mutex<Outgoing>>,
}

impl Reader {
    pub(super) fn new(volumes: NodeVolumes, name: String) -> Self {
        let outgoing = Arc::new(Mutex::new(Outgoing::new(volumes.store.clone(), name.clone())));
        Reader { volumes, name, wanted: ReadSnapshots::default(), outgoing }
    }

    async fn read(&mut self, in_use: bool) -> Result<Option<VolumeReading>, ExecError> {
        let (store, name) = (self.volumes.store.clone(), self.name.clone());
        let Some(start) = store.start_of_copy(&name).map_err(refused)? else { return Ok(None) };
        let (wanted, mut turn) = (self.wanted, None);
        // No container changes a snapshot.
        if wanted.snapshot.is_none() {
            if !in_use {
                turn = Some(store.hold_for_copy(&name).map_err(refused)?);
            }
            self.volumes.refuse_used(&name, if in_use { Users::Standalone } else { Users::All }, true)?;
        }
        let began_at = turn.as_ref().and_then(|_| store.change_time().ok());
        let final_passes = Arc::clone(&self.volumes.final_passes);
        let outgoing = Arc::clone(&self.outgoing);
        let begun = blocking(move || lock(&outgoing).begin(start, wanted, in_use).map_err(refused));
        let Some(start) = begun.await? else { return Ok(None) };
        let outgoing = Arc::clone(&self.outgoing);
        let (pieces, receiver) = mpsc::channel::<Piece>(WINDOW);
        let threads = threads(in_use);
        let work = move || {
            let content = lock(&outgoing).read(Sender(pieces.clone()), threads);
            // The reader is gone if this is the last reference.
            if let (Ok(content), Some(at), 2..) = (&content, began_at, Arc::strong_count(&outgoing)) {
                lock(&final_passes).insert(name, (content.clone(), at));
            }
            // Before the end is sent: a move within this node replaces the volume next.
            drop(turn);
            // Fails if the receiver is gone, which does not matter.
            let _gone = pieces.blocking_send(content.map(VolumePiece::End).map_err(refused));
        };
        drop(tokio::task::spawn_blocking(work));
        Ok(Some(VolumeReading { start, data: ReceiverStream::new(receiver).boxed() }))
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        lock(&self.volumes.final_passes).remove(&self.name);
    }
}

impl VolumeReader for Reader {
    fn choose(&mut self, snapshots: ReadSnapshots) {
        self.wanted = snapshots;
    }
    fn pass(&mut self, in_use: bool) -> BoxFuture<'_, Result<Option<VolumeReading>, ExecError>> {
        Box::pin(self.read(in_use))
    }
}

/// Writes a copy from another node.
pub(super) struct Writer {
    volumes: NodeVolumes,
    /// None while a thread writes, and after an error.
    arriving: Option<Arriving>,
    last_pass: Option<VolumeContent>,
}

impl Writer {
    pub(super) fn new(volumes: NodeVolumes) -> Self {
        let arriving = Some(volumes.store.arriving());
        Writer { volumes, arriving, last_pass: None }
    }

    /// Lets a thread work on the copy, which is removed after an error.
    async fn work<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Arriving) -> Result<T, ExecError> + Send + 'static,
    ) -> Result<T, ExecError> {
        let arriving = self.arriving.take();
        let mut arriving =
            arriving.ok_or_else(|| ExecError::Fatal("copy a volume: the copy has failed".into()))?;
        let (arriving, done) = blocking(move || {
            let done = work(&mut arriving)?;
            Ok((arriving, done))
        })
        .await?;
        self.arriving = Some(arriving);
        Ok(done)
    }

    async fn write(&mut self, start: VolumeStart, data: VolumeStream) -> Result<VolumeContent, ExecError> {
        if start.snapshot.is_none() {
            self.volumes.refuse_used(&start.name, Users::Standalone, false)?;
        }
        let received = Received { data, rest: Bytes::new(), content: None, runtime: Handle::current() };
        let pass = self.work(move |arriving| {
            let is_whole = |mut received: Received, copy: &VolumeContent| {
                io::copy(&mut received, &mut io::sink())?;
                Ok(received.content.is_some_and(|content| content == *copy))
            };
            arriving.pass(&start, received, is_whole).map_err(refused)
        });
        let content = pass.await?;
        self.last_pass = Some(content.clone());
        Ok(content)
    }

    async fn replace(&mut self) -> Result<(), ExecError> {
        let (volumes, last_pass) = (self.volumes.clone(), self.last_pass.take());
        self.work(move |arriving| {
            if arriving.is_snapshot() {
                return arriving.put().map(drop).map_err(refused);
            }
            let _turn = volumes.store.hold_for_copy(arriving.name()).map_err(refused)?;
            volumes.refuse_used(arriving.name(), Users::All, false)?;
            let own_pass = lock(&volumes.final_passes).remove(arriving.name());
            if let Some(kept) = arriving.put().map_err(refused)?
                && let Some((_, at)) = own_pass.filter(|(content, _)| Some(content) == last_pass.as_ref())
            {
                // The stopped tasks do not wait for this. After a failure, the data stays for its usual time.
                drop(tokio::task::spawn_blocking(move || volumes.store.delete_if_unchanged(&kept, at)));
            }
            Ok(())
        })
        .await
    }
}

impl VolumeWriter for Writer {
    fn clone_base(&mut self, start: VolumeStart) -> BoxFuture<'_, Result<bool, ExecError>> {
        Box::pin(self.work(move |arriving| arriving.clone_base(&start).map_err(refused)))
    }
    fn pass(
        &mut self,
        start: VolumeStart,
        data: VolumeStream,
    ) -> BoxFuture<'_, Result<VolumeContent, ExecError>> {
        Box::pin(self.write(start, data))
    }
    fn put(&mut self) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(self.replace())
    }
}

impl Drop for Writer {
    /// Removes the files in a thread, because there may be many.
    fn drop(&mut self) {
        if let (Some(arriving), Ok(runtime)) = (self.arriving.take(), Handle::try_current()) {
            drop(runtime.spawn_blocking(move || drop(arriving)));
        }
    }
}

/// Returns the number of threads that look for changes: one while they would take processor time from the tasks.
pub(super) fn threads(in_use: bool) -> usize {
    if in_use { 1 } else { available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS) }
}

/// Reads all files of a volume; none if it does not exist.
pub(super) async fn digest(volumes: Volumes, name: String) -> Result<Option<VolumeContent>, ExecError> {
    blocking(move || match volumes.start_of_copy(&name).map_err(refused)? {
        None => Ok(None),
        Some(_) => volumes.read_all(&name, io::sink(), None, 1).map(Some).map_err(refused),
    })
    .await
}

/// Errors of the disk and copies in progress are temporary; all others are permanent.
pub(super) fn refused(error: VolumeError) -> ExecError {
    match error {
        VolumeError::Disk { .. } | VolumeError::Copying(_) | VolumeError::Starting(_) => temporary(error),
        _ => fatal(error),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ExecError> + Send + 'static,
) -> Result<T, ExecError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|e| ExecError::Temporary(format!("copy a volume: {e}")))?
}

/// Writer that sends an archive to the other node.
pub(super) struct Sender(pub(super) mpsc::Sender<Piece>);

impl Write for Sender {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let piece = Ok(VolumePiece::Data(Bytes::copy_from_slice(data)));
        self.0.blocking_send(piece).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(data.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reader of an archive from the other node.
struct Received {
    data: VolumeStream,
    rest: Bytes,
    /// Content that the other node has read, once it is known.
    content: Option<VolumeContent>,
    runtime: Handle,
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.runtime.block_on(self.data.next()) {
                Some(Ok(VolumePiece::Data(data))) => self.rest = data,
                Some(Ok(VolumePiece::End(content))) => self.content = Some(content),
                Some(Err(e)) => return Err(io::Error::other(e)),
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.rest.len());
        buffer[..length].copy_from_slice(&self.rest.split_to(length));
        Ok(length)
    }
}
