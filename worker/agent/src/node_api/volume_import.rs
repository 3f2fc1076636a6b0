//! Copies a directory of the host into a volume, for `swarmctl adopt`. The data stays on the node.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_stream::try_stream;
use futures::StreamExt;
use swarm_proto::v1;
use swarm_worker_executor::Executor;
use swarm_worker_executor::volume::{VolumePiece, VolumeReader, VolumeStart, VolumeWriter};
use tokio::time::timeout;
use tonic::{Status, Streaming};

use super::volumes::write_pass;
use super::{Answers, status};

/// Interval of progress reports, which also show the caller that the node is alive.
const PROGRESS: Duration = Duration::from_secs(1);

/// Answers `NodeApi.ImportOwnVolume`.
pub(super) fn run(
    executor: Arc<dyn Executor>,
    mut requests: Streaming<v1::ImportOwnVolumeRequest>,
) -> Answers<v1::ImportOwnVolumeResponse> {
    Box::pin(try_stream! {
        let mut open = None;
        while let Some(request) = requests.message().await? {
            let is_final = request.is_final;
            let import = match &mut open {
                Some(import) => import,
                None => open.insert(Import::open(executor.as_ref(), request)?),
            };
            let copied = AtomicU64::new(0);
            let progress = |done| v1::ImportOwnVolumeResponse { bytes: copied.load(Ordering::Relaxed), done };
            let mut pass = Box::pin(import.pass(is_final, &copied));
            let result = loop {
                match timeout(PROGRESS, &mut pass).await {
                    Ok(result) => break result,
                    Err(_) => yield progress(false),
                }
            };
            result?;
            yield progress(true);
            if is_final {
                break;
            }
        }
    })
}

/// Answers `NodeApi.MeasureDirectories`.
pub(super) async fn measure(
    executor: &dyn Executor,
    request: v1::MeasureDirectoriesRequest,
) -> Result<v1::MeasureDirectoriesResponse, Status> {
    let mut response = v1::MeasureDirectoriesResponse::default();
    for directory in request.directories {
        let bytes = executor.volumes().directory_size(absolute(&directory)?).await.map_err(status)?;
        response.bytes.insert(directory, bytes);
    }
    Ok(response)
}

fn absolute(directory: &str) -> Result<PathBuf, Status> {
    let path = Some(PathBuf::from(directory)).filter(|path| path.is_absolute());
    path.ok_or_else(|| Status::invalid_argument("directory: must be an absolute path"))
}

struct Import {
    directory: PathBuf,
    reader: Box<dyn VolumeReader>,
    writer: Box<dyn VolumeWriter>,
}

impl Import {
    fn open(executor: &dyn Executor, request: v1::ImportOwnVolumeRequest) -> Result<Import, Status> {
        let v1::ImportOwnVolumeRequest { name, directory, labels, generation, needs_reflinks, .. } = request;
        let directory = absolute(&directory)?;
        let start = VolumeStart { name, labels, generation, needs_reflinks, ..VolumeStart::default() };
        let reader = executor.volumes().directory_reader(directory.clone(), start);
        Ok(Import { directory, reader, writer: executor.volumes().writer() })
    }

    async fn pass(&mut self, is_final: bool, copied: &AtomicU64) -> Result<(), Status> {
        let missing = || Status::not_found(format!("no such directory: {}", self.directory.display()));
        let reading = self.reader.pass(!is_final).await.map_err(status)?.ok_or_else(missing)?;
        let pieces = reading.data.map(|piece| {
            if let Ok(VolumePiece::Data(data)) = &piece {
                copied.fetch_add(data.len() as u64, Ordering::Relaxed);
            }
            piece.map_err(status)
        });
        write_pass(self.writer.as_mut(), reading.start, pieces).await?;
        if is_final { self.writer.put().await.map_err(status) } else { Ok(()) }
    }
}
