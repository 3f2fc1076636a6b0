//! Reads a directory of the host in passes, like a volume that is moved.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures::StreamExt;
use futures::future::BoxFuture;
use swarm_sys::lock;
use swarm_sys::walk::size;
use swarm_worker_executor::ExecError;
use swarm_worker_executor::volume::{ReadSnapshots, VolumePiece, VolumeReader, VolumeReading, VolumeStart};
use swarm_worker_volume::Volumes;
use swarm_worker_volume::sent::Sent;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::copy::{Piece, Sender, WINDOW, blocking, threads};

pub(super) struct DirectoryReader {
    store: Volumes,
    directory: PathBuf,
    start: VolumeStart,
    /// Files that the writer has; none before the first pass.
    sent: Option<Arc<Mutex<Sent>>>,
}

impl DirectoryReader {
    pub(super) fn new(store: Volumes, directory: PathBuf, start: VolumeStart) -> Self {
        DirectoryReader { store, directory, start, sent: None }
    }

    async fn read(&mut self, in_use: bool) -> Result<Option<VolumeReading>, ExecError> {
        let (directory, is_first) = (self.directory.clone(), self.sent.is_none());
        // Later passes reuse the files of the first, so only that one needs space for all of them.
        let measured =
            blocking(move || Ok(directory.is_dir().then(|| if is_first { size(&directory) } else { 0 })));
        let Some(size_bytes) = measured.await? else { return Ok(None) };
        let start = VolumeStart { size_bytes, written: self.store.written_now(), ..self.start.clone() };
        let (store, directory) = (self.store.clone(), self.directory.clone());
        let sent = Arc::clone(self.sent.get_or_insert_default());
        let (pieces, receiver) = mpsc::channel::<Piece>(WINDOW);
        drop(tokio::task::spawn_blocking(move || {
            let out = Sender(pieces.clone());
            let content = store.read_directory(&directory, out, Some(&mut lock(&sent)), threads(in_use));
            let failed = |e| ExecError::Fatal(format!("read {}: {e}", directory.display()));
            // Fails if the writer has failed, whose error the caller gets.
            let _gone = pieces.blocking_send(content.map(VolumePiece::End).map_err(failed));
        }));
        Ok(Some(VolumeReading { start, data: ReceiverStream::new(receiver).boxed() }))
    }
}

impl VolumeReader for DirectoryReader {
    /// A directory has no snapshots.
    fn choose(&mut self, _: ReadSnapshots) {}
    fn pass(&mut self, in_use: bool) -> BoxFuture<'_, Result<Option<VolumeReading>, ExecError>> {
        Box::pin(self.read(in_use))
    }
}
