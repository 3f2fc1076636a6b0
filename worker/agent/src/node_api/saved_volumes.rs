//! Copies of this node's volumes in a repository: converts the messages, and runs the commands that write dumps.

use async_stream::try_stream;
use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_proto::v1;
use swarm_types::cluster::backup_file;
use swarm_worker_executor::saved_volume::{
    BackupFile, DumpStream, RemoveCopies, Repository, RestoreVolume, SaveEvent, SaveMethod, SaveVolumes,
};
use swarm_worker_executor::{ExecError, ExecOutput, ExecStart, Executor, LogStream};
use tonic::{Status, Streaming};
use v1::save_volumes_response::Message as Output;

use super::{Answers, shortened, status, task};

/// Most bytes of a command's error output in a message.
const WORDS_MAX: usize = 1000;
/// Largest backup of a cluster in bytes.
const BACKUP_MAX: usize = 256 << 20;

pub(super) async fn save(
    executor: &dyn Executor,
    request: v1::SaveVolumesRequest,
) -> Result<Answers<v1::SaveVolumesResponse>, Status> {
    let method = request.method();
    let dump = match (request.dump, method) {
        (Some(command), SaveMethod::Dumped) => Some(dump(executor, command).await?),
        (None, SaveMethod::Dumped) => {
            return Err(Status::invalid_argument("dump: missing: specify the task and the command"));
        }
        _ => None,
    };
    if request.volumes.is_empty() || (dump.is_some() && request.volumes.len() > 1) {
        return Err(Status::invalid_argument(
            "volumes: specify the volumes to save; a dump takes exactly one",
        ));
    }
    let save = SaveVolumes {
        repository: repository_in(request.repository)?,
        volumes: request.volumes,
        method,
        dump,
        cluster: request.cluster,
        cluster_id: request.cluster_id,
        commands: request.commands.into_iter().collect(),
        is_continued: request.continued,
        is_requested: request.requested,
        freeze_limit: (request.freeze_limit_ms > 0)
            .then(|| std::time::Duration::from_millis(request.freeze_limit_ms)),
    };
    let events = executor.volumes().saved().save(save);
    let answer = |event| v1::SaveVolumesResponse {
        message: Some(match event {
            SaveEvent::Progress(progress) => Output::Progress(progress),
            SaveEvent::Saved(saved) => Output::Saved(saved),
            SaveEvent::Warning(text) => Output::Warning(shortened(text)),
        }),
    };
    Ok(events.map(move |event| event.map(answer).map_err(status)).boxed())
}

pub(super) fn restore(
    executor: &dyn Executor,
    request: v1::RestoreSavedVolumeRequest,
) -> Result<Answers<v1::SaveProgress>, Status> {
    let restore = RestoreVolume {
        repository: repository_in(request.repository)?,
        snapshot: request.snapshot_id,
        name: request.name,
        labels: request.labels,
        generation: request.generation,
        needs_reflinks: request.needs_reflinks,
    };
    let progress = executor.volumes().saved().restore(restore);
    Ok(progress.map(|event| event.map_err(status)).boxed())
}

pub(super) fn check(
    executor: &dyn Executor,
    request: v1::CheckSavedVolumeRequest,
) -> Result<Answers<v1::SaveProgress>, Status> {
    let repository = repository_in(request.repository)?;
    let progress = executor.volumes().saved().check(repository, request.snapshot_id);
    let failed = |error| match error {
        ExecError::Fatal(text) => Status::data_loss(shortened(text)),
        other => status(other),
    };
    Ok(progress.map(move |event| event.map_err(failed)).boxed())
}

pub(super) async fn list(
    executor: &dyn Executor,
    request: v1::ListSavedVolumesRequest,
) -> Result<v1::ListSavedVolumesResponse, Status> {
    let repository = repository_in(request.repository)?;
    let found = executor.volumes().saved().list(repository, request.create).await.map_err(status)?;
    let backup = |(name, size_bytes): (String, u64)| {
        let (cluster, made_at) = backup_file::read(&name)?;
        let (cluster_id, made_at_ms) = (cluster.to_string(), made_at.0);
        Some(v1::OwnBackup { path: name, cluster_id, made_at_ms, size_bytes })
    };
    Ok(v1::ListSavedVolumesResponse {
        volumes: found.volumes,
        cluster_backups: found.backups.into_iter().filter_map(backup).collect(),
        host_keys: found.host_keys,
        warnings: found.warnings.into_iter().map(shortened).collect(),
    })
}

pub(super) async fn remove(
    executor: &dyn Executor,
    request: v1::RemoveSavedVolumesRequest,
) -> Result<v1::RemoveSavedVolumesResponse, Status> {
    let copies = RemoveCopies {
        repository: repository_in(request.repository)?,
        snapshots: request.snapshot_ids,
        backups: request.cluster_backups.iter().map(|name| backup_name(name)).collect::<Result<_, _>>()?,
        commands: request.commands.into_iter().collect(),
    };
    let freed = executor.volumes().saved().remove(copies).await;
    Ok(v1::RemoveSavedVolumesResponse { freed_bytes: freed.map_err(status)? })
}

pub(super) async fn unlock(
    executor: &dyn Executor,
    request: v1::UnlockRepositoryRequest,
) -> Result<v1::UnlockRepositoryResponse, Status> {
    let repository = repository_in(request.repository)?;
    let owners = executor.volumes().saved().unlock(repository).await.map_err(status)?;
    Ok(v1::UnlockRepositoryResponse { owners })
}

/// Receives the backup of a cluster, and puts it beside a repository.
pub(super) async fn put_backup(
    executor: &dyn Executor,
    mut messages: Streaming<v1::SaveClusterBackupRequest>,
) -> Result<v1::SaveClusterBackupResponse, Status> {
    use v1::save_cluster_backup_request::Message;
    let first = messages.message().await?.and_then(|first| first.message);
    let Some(Message::Start(start)) = first else {
        return Err(Status::invalid_argument("the first message must specify the backup name"));
    };
    let (name, mut data) = (backup_name(&start.name)?, Vec::new());
    while let Some(message) = messages.message().await? {
        let Some(Message::Data(part)) = message.message else {
            return Err(Status::invalid_argument("the backup name must be sent only once"));
        };
        if data.len() + part.len() > BACKUP_MAX {
            return Err(Status::invalid_argument("the file is too large for a cluster backup"));
        }
        data.extend_from_slice(&part);
    }
    let (repository, file) = (repository_in(start.repository)?, BackupFile { name, data: data.into() });
    executor.volumes().saved().put_backup(repository, file).await.map_err(status)?;
    Ok(v1::SaveClusterBackupResponse {})
}

/// Checks the name of a file, which must not lead to another folder.
fn backup_name(name: &str) -> Result<String, Status> {
    let is_name = backup_file::read(name).is_some() && !name.contains('/');
    is_name.then(|| name.to_owned()).ok_or_else(|| Status::invalid_argument("invalid backup name"))
}

/// Starts a command in a task, and returns its output. It gets no input.
async fn dump(executor: &dyn Executor, dump: v1::VolumeDump) -> Result<DumpStream, Status> {
    let start = ExecStart { args: dump.command, ..ExecStart::default() };
    let session = executor.exec(task(&dump.task_id)?, start).await.map_err(status)?;
    Ok(successful(session.output))
}

/// Returns the standard output of a command, and an error at its end if the command has failed.
fn successful(mut output: BoxStream<'static, Result<ExecOutput, ExecError>>) -> DumpStream {
    Box::pin(try_stream! {
        let mut words = Vec::new();
        loop {
            let interrupted = || ExecError::Temporary("the dump command was interrupted".into());
            match output.next().await.ok_or_else(interrupted)?? {
                ExecOutput::Output(LogStream::Stdout, data) => yield data,
                ExecOutput::Output(LogStream::Stderr, data) => {
                    words.extend_from_slice(&data);
                    let excess = words.len().saturating_sub(WORDS_MAX);
                    words.drain(..excess);
                }
                ExecOutput::Exit(0) => break,
                ExecOutput::Exit(code) => {
                    let words = String::from_utf8_lossy(&words);
                    let words = if words.trim().is_empty() { "no error output" } else { words.trim() };
                    Err(ExecError::Fatal(format!("the dump command exited with code {code}: {words}")))?;
                }
            }
        }
    })
}

fn repository_in(repository: Option<v1::Repository>) -> Result<Repository, Status> {
    let repository = repository.ok_or_else(|| Status::invalid_argument("repository: missing"))?;
    Ok(Repository { url: repository.url, password: repository.password, login: repository.login })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::stream;

    use super::*;

    #[tokio::test]
    async fn a_dump_is_complete_or_an_error() {
        let data =
            |stream, text: &'static str| Ok(ExecOutput::Output(stream, Bytes::from_static(text.as_bytes())));
        let (out, err) = (LogStream::Stdout, LogStream::Stderr);
        let read = async |pieces: Vec<Result<ExecOutput, ExecError>>| {
            successful(stream::iter(pieces).boxed()).collect::<Vec<_>>().await
        };
        let whole =
            read(vec![data(out, "a"), data(err, "a warning"), data(out, "b"), Ok(ExecOutput::Exit(0))]).await;
        assert_eq!(whole, [Ok(Bytes::from_static(b"a")), Ok(Bytes::from_static(b"b"))]);
        let failed =
            read(vec![data(out, "a"), data(err, "no such database\n"), Ok(ExecOutput::Exit(3))]).await;
        let why = "the dump command exited with code 3: no such database";
        assert_eq!(failed.last(), Some(&Err(ExecError::Fatal(why.into()))));
        let cut = read(vec![data(out, "a")]).await;
        assert!(matches!(cut[..], [Ok(_), Err(ExecError::Temporary(_))]), "{cut:?}");
    }
}
