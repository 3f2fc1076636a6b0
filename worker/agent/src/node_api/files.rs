//! Files of a task's container: reads and writes them, and lists differences from the image.

use futures::{StreamExt, stream};
use swarm_proto::v1;
use swarm_worker_executor::task_access::{ChangedFile, FileChange, ReadFiles, TaskAccess, WriteFiles};
use tonic::{Status, Streaming};
use v1::changed_file::Kind;
use v1::read_files_response::Message as Output;
use v1::write_files_request::Message as Input;

use super::{Answers, status, task};

/// Number of files in one message.
const BATCH: usize = 1000;

pub(super) async fn read(
    tasks: &dyn TaskAccess,
    request: v1::ReadFilesRequest,
) -> Result<Answers<v1::ReadFilesResponse>, Status> {
    let v1::ReadFilesRequest { task_id, path, only_look, name, follow, without_mounts } = request;
    let missing = Status::not_found(format!("no such file or directory in the task: {path}"));
    let wanted = ReadFiles { path, only_look, name, follow, without_mounts };
    let found = tasks.read_files(task(&task_id)?, wanted).await.map_err(status)?.ok_or(missing)?;
    let info = stream::once(std::future::ready(Ok(answer(Output::Info(found.info)))));
    let archive = found.archive.map(|piece| piece.map(|data| answer(Output::Data(data))).map_err(status));
    Ok(info.chain(archive).boxed())
}

fn answer(message: Output) -> v1::ReadFilesResponse {
    v1::ReadFilesResponse { message: Some(message) }
}

pub(super) async fn write(
    tasks: &dyn TaskAccess,
    mut requests: Streaming<v1::WriteFilesRequest>,
) -> Result<v1::WriteFilesResponse, Status> {
    let Some(Input::Start(start)) = requests.message().await?.and_then(|first| first.message) else {
        return Err(Status::invalid_argument("the first message must specify the destination"));
    };
    let archive = requests.filter_map(async |request| match request {
        Ok(v1::WriteFilesRequest { message: Some(Input::Data(data)) }) => Some(Ok(data)),
        Ok(_) => None,
        // Pass the error on, so that an interrupted upload does not count as a complete archive.
        Err(status) => Some(Err(std::io::Error::other(status.message().to_owned()))),
    });
    let missing = Status::not_found(format!("no such directory in the task: {}", start.path));
    let to = WriteFiles { path: start.path, owned_by_user: start.owned_by_user };
    match tasks.write_files(task(&start.task_id)?, to, archive.boxed()).await.map_err(status)? {
        true => Ok(v1::WriteFilesResponse {}),
        false => Err(missing),
    }
}

pub(super) async fn changed(
    tasks: &dyn TaskAccess,
    request: &v1::ListChangedFilesRequest,
) -> Result<Answers<v1::ListChangedFilesResponse>, Status> {
    let files = tasks.changed_files(task(&request.task_id)?).await.map_err(status)?;
    let batch = |files: Vec<ChangedFile>| {
        Ok(v1::ListChangedFilesResponse { files: files.into_iter().map(changed_out).collect() })
    };
    Ok(stream::iter(files).chunks(BATCH).map(batch).boxed())
}

fn changed_out(file: ChangedFile) -> v1::ChangedFile {
    let kind = match file.change {
        FileChange::Changed => Kind::Changed,
        FileChange::Added => Kind::Added,
        FileChange::Deleted => Kind::Deleted,
    };
    v1::ChangedFile { kind: kind.into(), path: file.path }
}
