//! Requests for the files of a container, which are sent as tar archives.

use std::future::ready;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::Method;
use serde_json::Value;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::docker_api::{DockerApi, Route, empty, pieces, request, streamed};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::read_files_response::Message as Output;
use swarm_proto::v1::write_files_request::Message as Input;
use swarm_proto::v1::{ReadFilesRequest, ReadFilesResponse, WriteFilesRequest, WriteFilesStart};
use tonic::Status;

use super::subject::Subject;
use super::task::RunningTask;

/// Bits of the file type in a mode of stat(2), and their value for a folder.
const KIND: u32 = 0o170_000;
const FOLDER: u32 = 0o040_000;
/// Bit of a folder in Go's `FileMode`.
const GO_FOLDER: u64 = 1 << 31;

/// A file in a container.
pub(crate) struct Stat {
    pub(crate) name: String,
    pub(crate) is_folder: bool,
}

fn route(container: &str, path: &str) -> Route {
    Route::new(&["containers", container, "archive"]).with("path", path)
}

fn of_task(task: &RunningTask, path: &str, follow: bool) -> ReadFilesRequest {
    ReadFilesRequest { task_id: task.id.clone(), path: path.into(), follow, ..ReadFilesRequest::default() }
}

/// Returns the description of a file, or `None` if there is none. `follow`: describes the target of a symbolic link.
pub(crate) async fn stat(subject: &Subject<'_>, path: &str, follow: bool) -> Outcome<Option<Stat>> {
    match subject {
        Subject::Task(client, task) => match stat_in_task(client, task, path, follow).await {
            Err(failure) if failure.is_missing() => Ok(None),
            found => found.map(Some),
        },
        Subject::Container(api, container) => stat_in_container(api, container, path, follow).await,
    }
}

async fn stat_in_task(client: &Client, task: &RunningTask, path: &str, follow: bool) -> Outcome<Stat> {
    let request = ReadFilesRequest { only_look: true, ..of_task(task, path, follow) };
    let mut answers = client.node_api(&task.node).read_files(request).await?.into_inner();
    let Some(Output::Info(info)) = answers.message().await?.and_then(|answer| answer.message) else {
        return Err(Failure::Refused(format!("{} returned no file information for {path}", task.name)));
    };
    Ok(Stat { is_folder: info.mode & KIND == FOLDER || (follow && info.leads_to_folder), name: info.name })
}

async fn stat_in_container(
    api: &DockerApi,
    container: &str,
    path: &str,
    follow: bool,
) -> Outcome<Option<Stat>> {
    let route = route(container, path).when("follow", follow);
    let answer = match api.send(request(Method::HEAD, route.clone(), empty())).await {
        Ok(answer) => answer,
        Err(failure) if failure.is_missing() => {
            // The container itself may be missing: the answer to HEAD has no message.
            api.get_raw(Route::new(&["containers", container, "json"])).await?;
            return Ok(None);
        }
        // Only the answer to GET has the reason.
        Err(Failure::Daemon { status: 403, .. }) => api.send(request(Method::GET, route, empty())).await?,
        Err(failure) => return Err(failure),
    };
    let about = answer.headers().get("x-docker-container-path-stat").map(|about| about.as_bytes());
    let about = about.and_then(|about| STANDARD.decode(about).ok());
    let about = about.and_then(|about| serde_json::from_slice::<Value>(&about).ok());
    let about = about
        .ok_or_else(|| Failure::Refused(format!("{container} returned no file information for {path}")))?;
    let name = about["name"].as_str().unwrap_or_default().to_owned();
    Ok(Some(Stat { name, is_folder: about["mode"].as_u64().unwrap_or_default() & GO_FOLDER != 0 }))
}

/// Returns the archive of a file or folder in pieces. `name`: for its first entry, if not empty.
pub(crate) async fn read(
    subject: &Subject<'_>,
    path: &str,
    follow: bool,
    name: &str,
) -> Outcome<BoxStream<'static, Outcome<Bytes>>> {
    match subject {
        Subject::Task(client, task) => {
            let request = ReadFilesRequest { name: name.to_owned(), ..of_task(task, path, follow) };
            let answers = client.node_api(&task.node).read_files(request).await?.into_inner();
            Ok(answers.filter_map(|answer| ready(data(answer))).boxed())
        }
        Subject::Container(api, container) => {
            let route = route(container, path).when("follow", follow).with("name", name);
            Ok(pieces(api.send(request(Method::GET, route, empty())).await?).boxed())
        }
    }
}

fn data(answer: Result<ReadFilesResponse, Status>) -> Option<Outcome<Bytes>> {
    match answer {
        Ok(ReadFilesResponse { message: Some(Output::Data(data)) }) => Some(Ok(data)),
        Ok(_) => None,
        Err(status) => Some(Err(status.into())),
    }
}

/// Unpacks an archive in a folder of the container.
pub(crate) async fn write(
    subject: &Subject<'_>,
    folder: &str,
    owned_by_user: bool,
    archive: BoxStream<'static, Bytes>,
) -> Outcome {
    match subject {
        Subject::Task(client, task) => {
            let start = WriteFilesStart { task_id: task.id.clone(), path: folder.to_owned(), owned_by_user };
            let messages = stream::iter([Input::Start(start)]).chain(archive.map(Input::Data));
            let messages = messages.map(|message| WriteFilesRequest { message: Some(message) });
            client.node_api(&task.node).write_files(messages).await.map(drop).map_err(Failure::from)
        }
        Subject::Container(api, container) => {
            let route = route(container, folder).when("copyUIDGID", owned_by_user);
            api.send(request(Method::PUT, route, streamed(archive))).await.map(drop)
        }
    }
}
