//! `docker cp`, `docker diff` and `docker export`: files of containers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use http::StatusCode;
use http::header::HeaderValue;
use serde_json::{Value, json};
use swarm_proto::v1;
use swarm_types::time::Timestamp;
use v1::read_files_response::Message as Output;
use v1::write_files_request::Message as Input;

use super::container::{Found, find};
use super::sent;
use super::transfer::body;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::Outcome;
use crate::reply::{self, Broken, Reply};

/// Returns the file or directory as a tar archive, and its metadata in a header. Answers `HEAD` with the header only.
pub(crate) async fn read(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let found = find(daemon, id).await?;
    let only_look = call.method == "HEAD";
    let request = v1::ReadFilesRequest {
        task_id: found.task.id.to_string(),
        path: call.text("path").to_owned(),
        only_look,
        // Parameters of swarmctl, which Docker lacks.
        name: call.text("name").to_owned(),
        follow: call.is_on("follow"),
        ..v1::ReadFilesRequest::default()
    };
    let (info, archive) = files(daemon, &found, request).await?;
    let mut reply =
        if only_look { reply::empty(StatusCode::OK) } else { reply::stream("application/x-tar", archive) };
    let about = STANDARD.encode(stat(&info).to_string());
    reply
        .headers_mut()
        .insert("x-docker-container-path-stat", HeaderValue::try_from(about).expect("base64 is text"));
    Ok(reply)
}

/// Returns a description of the files in a container, and their archive.
async fn files(
    daemon: &Daemon,
    found: &Found,
    request: v1::ReadFilesRequest,
) -> Outcome<(v1::FileInfo, BoxStream<'static, Result<Bytes, Broken>>)> {
    let mut pieces = daemon.node(found.route.as_str())?.read_files(request).await?.into_inner();
    let info = match sent(pieces.message().await?)?.message {
        Some(Output::Info(info)) => info,
        Some(Output::Data(_)) | None => v1::FileInfo::default(),
    };
    let archive = pieces.filter_map(|piece| {
        std::future::ready(match piece {
            Ok(v1::ReadFilesResponse { message: Some(Output::Data(data)) }) => Some(Ok(data)),
            Ok(_) => None,
            Err(e) => Some(Err(Broken::from(e.message().to_owned()))),
        })
    });
    Ok((info, archive.boxed()))
}

/// Returns an archive of all files of a container, without those of its volumes.
pub(crate) async fn export(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    let found = find(daemon, id).await?;
    let request = v1::ReadFilesRequest {
        task_id: found.task.id.to_string(),
        path: "/".into(),
        name: ".".into(),
        without_mounts: true,
        ..v1::ReadFilesRequest::default()
    };
    let (_, archive) = files(daemon, &found, request).await?;
    Ok(reply::stream("application/octet-stream", archive))
}

fn stat(info: &v1::FileInfo) -> Value {
    json!({
        "name": info.name, "size": info.size_bytes, "mode": go_mode(info.mode),
        "mtime": Timestamp(info.modified_at_ms).to_string(), "linkTarget": info.link_target,
    })
}

/// Converts a mode of stat(2) to Go's `FileMode`, which uses other bits for the file type and the special permissions.
fn go_mode(mode: u32) -> u32 {
    let kind = match mode & 0o170_000 {
        0o040_000 => 1 << 31,
        0o120_000 => 1 << 27,
        0o060_000 => 1 << 26,
        0o010_000 => 1 << 25,
        0o140_000 => 1 << 24,
        0o020_000 => (1 << 26) | (1 << 21),
        _ => 0,
    };
    let special = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
    let special = special.iter().filter(|(bit, _)| mode & bit != 0).fold(0, |all, (_, go)| all | go);
    kind | special | (mode & 0o777)
}

pub(crate) async fn write(daemon: &Daemon, call: &mut Call, id: &str) -> Outcome<Reply> {
    let found = find(daemon, id).await?;
    let start = v1::WriteFilesStart {
        task_id: found.task.id.to_string(),
        path: call.text("path").to_owned(),
        owned_by_user: call.is_on("copyUIDGID"),
    };
    let messages = stream::iter([Input::Start(start)]).chain(body(call).map(Input::Data));
    let messages = messages.map(|message| v1::WriteFilesRequest { message: Some(message) });
    daemon.node(found.route.as_str())?.write_files(messages).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub(crate) async fn changes(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    let found = find(daemon, id).await?;
    let request = v1::ListChangedFilesRequest { task_id: found.task.id.to_string() };
    let mut batches = daemon.node(found.route.as_str())?.list_changed_files(request).await?.into_inner();
    let mut all = Vec::new();
    while let Some(batch) = batches.message().await? {
        // Docker uses the same numbers: changed, added, deleted.
        all.extend(batch.files.iter().map(|file| json!({"Path": file.path, "Kind": file.kind})));
    }
    Ok(reply::json(&all.into()))
}

#[cfg(test)]
mod tests {
    use super::go_mode;

    #[test]
    fn modes_are_gos() {
        assert_eq!(go_mode(0o100_644), 0o644);
        assert_eq!(go_mode(0o041_777), (1 << 31) | (1 << 20) | 0o777);
    }
}
