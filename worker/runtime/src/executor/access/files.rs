//! Reads and writes files of a container, through a process inside it.

use std::process::ExitStatus;

use bytes::Bytes;
use futures::{StreamExt, stream};
use swarm_types::id::TaskId;
use swarm_worker_executor::task_access::{FileInfo, FoundFiles, ReadFiles, WriteFiles};
use swarm_worker_executor::{ArchiveStream, ExecError};
use swarm_worker_shim::enter::ExecConfig;
use swarm_worker_shim::files::{FileWork, Found, MISSING};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr};
use tokio_util::io::ReaderStream;

use super::super::{fatal, temporary};
use crate::container::Containers;

const PIECE: usize = 64 << 10;
/// Size limit in bytes of an error message.
const REASON_BYTES: u64 = 4096;

fn enter(containers: &Containers, task: TaskId, work: FileWork) -> Result<Child, ExecError> {
    let work = ExecConfig { files: Some(work), ..ExecConfig::default() };
    containers.enter(task.as_str(), &work).map_err(fatal)
}

pub(super) async fn read(
    containers: &Containers,
    task: TaskId,
    what: ReadFiles,
) -> Result<Option<FoundFiles>, ExecError> {
    let ReadFiles { path, only_look, name, follow, without_mounts } = what;
    let (what, work) = match without_mounts {
        true => ("read the files of the task".to_owned(), FileWork::Export),
        false => (format!("read {path} of the task"), FileWork::Read { path, only_look, name, follow }),
    };
    let mut child = enter(containers, task, work)?;
    drop(child.stdin.take());
    let stdout = child.stdout.take().ok_or_else(|| no_pipe(&what))?;
    let stderr = child.stderr.take();
    let mut stdout = BufReader::with_capacity(PIECE, stdout);
    let mut first = Vec::new();
    stdout.read_until(b'\n', &mut first).await.map_err(temporary)?;
    let Ok(found) = serde_json::from_slice::<Found>(&first) else {
        let status = child.wait().await.map_err(temporary)?;
        return match status.code() {
            Some(MISSING) => Ok(None),
            _ => Err(failure(&what, status, stderr).await),
        };
    };
    let end = async move {
        match child.wait().await {
            Ok(status) if status.success() => None,
            Ok(status) => Some(Err(failure(&what, status, stderr).await)),
            Err(e) => Some(Err(temporary(e))),
        }
    };
    let pieces = ReaderStream::with_capacity(stdout, PIECE).map(|piece| piece.map_err(temporary));
    let archive = pieces.chain(stream::once(end).filter_map(std::future::ready)).boxed();
    Ok(Some(FoundFiles { info: info(found, without_mounts), archive }))
}

fn info(found: Found, without_mounts: bool) -> FileInfo {
    FileInfo {
        name: found.name,
        size_bytes: found.size,
        mode: found.mode,
        modified_at_ms: found.modified_ms,
        link_target: found.link_target,
        leads_to_folder: found.leads_to_folder,
        without_mounts,
    }
}

pub(super) async fn write(
    containers: &Containers,
    task: TaskId,
    to: WriteFiles,
    mut archive: ArchiveStream,
) -> Result<bool, ExecError> {
    let WriteFiles { path, owned_by_user } = to;
    let what = format!("write to {path} of the task");
    let config = owned_by_user.then(|| containers.config(task.as_str())).flatten();
    let owner = config.map(|config| config.user).filter(|user| !user.is_empty());
    let mut child = enter(containers, task, FileWork::Write { path, owner })?;
    let mut stdin = child.stdin.take().ok_or_else(|| no_pipe(&what))?;
    let stderr = child.stderr.take();
    while let Some(piece) = archive.next().await {
        // An error kills the process with `child`: an incomplete archive must not look complete.
        let piece: Bytes = piece.map_err(|e| ExecError::Temporary(format!("{what}: {e}")))?;
        if stdin.write_all(&piece).await.is_err() {
            break;
        }
    }
    drop(stdin);
    let status = child.wait().await.map_err(temporary)?;
    match status.code() {
        Some(0) => Ok(true),
        Some(MISSING) => Ok(false),
        _ => Err(failure(&what, status, stderr).await),
    }
}

fn no_pipe(what: &str) -> ExecError {
    ExecError::Temporary(format!("{what}: no pipe"))
}

async fn failure(what: &str, status: ExitStatus, stderr: Option<ChildStderr>) -> ExecError {
    let mut reason = Vec::new();
    if let Some(stderr) = stderr {
        // Without a message, only the exit status is reported.
        let _read = stderr.take(REASON_BYTES).read_to_end(&mut reason).await;
    }
    match String::from_utf8_lossy(&reason).trim() {
        "" => ExecError::Fatal(format!(
            "{what}: the task has exited, or the process that copies its files failed ({status})"
        )),
        reason => ExecError::Fatal(format!("{what}: {reason}")),
    }
}
