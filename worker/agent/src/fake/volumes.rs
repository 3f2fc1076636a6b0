//! Volumes of a simulated node, which has none.

use std::path::PathBuf;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use swarm_types::id::TaskId;
use swarm_types::volume::VolumeSpec;

use swarm_worker_executor::Refusal;
use swarm_worker_executor::saved_volume::{
    BackupFile, Contents, RemoveCopies, Repository, RestoreVolume, SaveEvent, SaveProgress, SaveVolumes,
    SavedVolumes,
};
use swarm_worker_executor::snapshot::SnapshotService;
use swarm_worker_executor::volume::{
    PoolState, ReadSnapshots, VolumeContent, VolumeReader, VolumeReading, VolumeStart, VolumeStream,
    VolumeWriter,
};
use swarm_worker_executor::{ExecError, RemoveVolume, VolumeInfo, VolumeService};

/// Implementation for nodes without volumes: the list is empty, and nothing can be copied.
pub(super) struct NoVolumes;

impl VolumeReader for NoVolumes {
    fn choose(&mut self, _: ReadSnapshots) {}
    fn pass(&mut self, _: bool) -> BoxFuture<'_, Result<Option<VolumeReading>, ExecError>> {
        no_volumes()
    }
}

impl VolumeWriter for NoVolumes {
    fn clone_base(&mut self, _: VolumeStart) -> BoxFuture<'_, Result<bool, ExecError>> {
        no_volumes()
    }
    fn pass(&mut self, _: VolumeStart, _: VolumeStream) -> BoxFuture<'_, Result<VolumeContent, ExecError>> {
        no_volumes()
    }
    fn put(&mut self) -> BoxFuture<'_, Result<(), ExecError>> {
        no_volumes()
    }
}

fn no_volumes<T: Send + 'static>() -> BoxFuture<'static, Result<T, ExecError>> {
    Box::pin(std::future::ready(Err(ExecError::Fatal("copy a volume: this node has no volumes".into()))))
}

impl VolumeService for NoVolumes {
    fn list(&self, _: Option<String>, _: bool) -> BoxFuture<'_, Result<Vec<VolumeInfo>, ExecError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    fn create(&self, _: VolumeSpec) -> Result<(), Refusal> {
        Err(Refusal::Failed("create a volume: this node has no volumes".into()))
    }
    fn remove(&self, _: RemoveVolume) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    fn keep(&self, _: TaskId) -> Result<(), ExecError> {
        Ok(())
    }
    fn reader(&self, _: String) -> Box<dyn VolumeReader> {
        Box::new(NoVolumes)
    }
    fn writer(&self) -> Box<dyn VolumeWriter> {
        Box::new(NoVolumes)
    }
    fn digest(&self, _: String) -> BoxFuture<'_, Result<Option<VolumeContent>, ExecError>> {
        no_volumes()
    }
    fn leave_cluster(&self) {}
    fn snapshots(&self) -> Option<&dyn SnapshotService> {
        None
    }
    fn directory_reader(&self, _directory: PathBuf, _start: VolumeStart) -> Box<dyn VolumeReader> {
        Box::new(NoVolumes)
    }
    fn directory_size(&self, _directory: PathBuf) -> BoxFuture<'_, Result<u64, ExecError>> {
        Box::pin(std::future::ready(Ok(0)))
    }
    fn free_bytes(&self) -> u64 {
        0
    }
    fn pool(&self) -> Option<PoolState> {
        None
    }
    fn saved(&self) -> &dyn SavedVolumes {
        &NoSavedVolumes
    }
}

/// Implementation for nodes without volumes: nothing can be saved.
struct NoSavedVolumes;

fn no_copies<T>() -> Result<T, ExecError> {
    Err(ExecError::Fatal("save a volume: this node has no volumes".into()))
}

impl SavedVolumes for NoSavedVolumes {
    fn save(&self, _: SaveVolumes) -> BoxStream<'static, Result<SaveEvent, ExecError>> {
        stream::iter([no_copies()]).boxed()
    }
    fn restore(&self, _: RestoreVolume) -> BoxStream<'static, Result<SaveProgress, ExecError>> {
        stream::iter([no_copies()]).boxed()
    }
    fn check(&self, _: Repository, _: String) -> BoxStream<'static, Result<SaveProgress, ExecError>> {
        let why = "test the copy of a volume: this node has no volumes";
        stream::iter([Err(ExecError::Temporary(why.into()))]).boxed()
    }
    fn list(&self, _: Repository, _: bool) -> BoxFuture<'_, Result<Contents, ExecError>> {
        Box::pin(std::future::ready(no_copies()))
    }
    fn remove(&self, _: RemoveCopies) -> BoxFuture<'_, Result<u64, ExecError>> {
        Box::pin(std::future::ready(no_copies()))
    }
    fn unlock(&self, _: Repository) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        Box::pin(std::future::ready(no_copies()))
    }
    fn put_backup(&self, _: Repository, _: BackupFile) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(std::future::ready(no_copies()))
    }
    fn fetch_backup(&self, _: Repository, _: Option<String>) -> BoxFuture<'_, Result<BackupFile, ExecError>> {
        Box::pin(std::future::ready(no_copies()))
    }
}
