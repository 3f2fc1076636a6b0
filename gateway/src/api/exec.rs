//! `docker exec` and `docker attach`: programs in containers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use http::header::{CONNECTION, CONTENT_TYPE, HeaderValue, UPGRADE, USER_AGENT};
use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::json;
use swarm_gateway_model::request;
use swarm_proto::v1;

use crate::call::Call;
use crate::daemon::Daemon;
use crate::detach_keys::DetachKeys;
use crate::exec_session::{Client, detached, output, replay, session};
use crate::exec_store::{Exec, Progress};
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply, Session};
use crate::web_socket;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Create {
    attach_stdin: bool,
    tty: bool,
    console_size: Option<(u32, u32)>,
    env: Vec<String>,
    cmd: Vec<String>,
    privileged: bool,
    user: String,
    working_dir: String,
    detach_keys: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Start {
    detach: bool,
    tty: bool,
    console_size: Option<(u32, u32)>,
}

impl Start {
    /// Applies the settings of the start. As in Docker, `Tty` decides here only whether the output has frames. Whether the
    /// program has a terminal was decided when it was created.
    fn apply_to(&self, exec: &mut Exec) {
        exec.is_framed = !self.tty;
        if let (Some(tty), Some((rows, columns))) = (&mut exec.start.tty, self.console_size) {
            *tty = v1::TerminalSize { rows, columns };
        }
    }
}

pub(crate) async fn create(daemon: &Daemon, call: &mut Call, id: &str) -> Outcome<Reply> {
    let create: Create = request::read(call.json().await?)?;
    let found = super::container::find(daemon, id).await?;
    if create.cmd.is_empty() {
        return Err(Problem::invalid("No exec command specified"));
    }
    let found = super::container::of_task::started(daemon, found).await;
    if !found.is_running() {
        let id = &found.container.container_id;
        return Err(Problem::new(StatusCode::CONFLICT, format!("container {id} is not running")));
    }
    // It would wait until the container is resumed.
    if found.standalone.as_ref().is_some_and(|standalone| standalone.state == "paused") {
        let name = found.task.full_name();
        let why = format!("Container {name} is paused, unpause the container before exec");
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let size = |(rows, columns)| v1::TerminalSize { rows, columns };
    let start = v1::ExecStart {
        task_id: found.task.id.to_string(),
        args: create.cmd,
        env: create.env,
        user: create.user,
        dir: create.working_dir,
        privileged: create.privileged,
        tty: create.tty.then(|| create.console_size.map(size).unwrap_or_default()),
        ..v1::ExecStart::default()
    };
    let exec = Exec {
        node: found.route.to_string(),
        container: found.container.container_id,
        start,
        stdin: create.attach_stdin,
        is_framed: !create.tty,
        detach_keys: DetachKeys::parse(&create.detach_keys)?,
        progress: Progress::Created,
        input: None,
    };
    let id = daemon.ids().next_id();
    daemon.sessions.add(id.clone(), exec);
    Ok(reply::created(&json!({"Id": id})))
}

/// Starts a program that was created by [`create`].
pub(crate) async fn start(
    daemon: &Arc<Daemon>,
    mut call: Call,
    id: &str,
) -> Outcome<(Reply, Option<Session>)> {
    let start: Start = request::read(call.json().await?)?;
    let mut exec = daemon.sessions.begin(id)?;
    start.apply_to(&mut exec);
    if start.detach {
        detached(daemon, id, exec).await?;
        return Ok((reply::empty(StatusCode::OK), None));
    }
    answer(daemon, call, id, exec, stream::empty().boxed()).await
}

/// Time in which the SDK for Python reads the headers of an answer behind a proxy or ssh, where the server cannot see when
/// it has read them.
const HEADERS_READ: Duration = Duration::from_millis(50);

/// True for Docker's SDK for Python, which `docker-compose` uses. It reads the headers through a buffer but the output
/// directly from the socket, so it loses output that arrives together with the headers.
fn loses_early_output(headers: &HeaderMap) -> bool {
    let agent = headers.get(USER_AGENT).and_then(|agent| agent.to_str().ok()).unwrap_or_default();
    agent.contains("docker-sdk-python") || agent.contains("docker-py")
}

/// Starts the program and returns its output, after `earlier`. Uses the raw connection if the client requests an upgrade,
/// as Docker's does.
async fn answer(
    daemon: &Arc<Daemon>,
    call: Call,
    id: &str,
    exec: Exec,
    earlier: BoxStream<'static, Bytes>,
) -> Outcome<(Reply, Option<Session>)> {
    let kind = content_type(&call, exec.is_framed);
    let is_web_socket = is_web_socket(&call);
    if !is_web_socket && !wants_upgrade(&call.headers) {
        let exec = Exec { stdin: false, ..exec };
        let output = output(daemon, id, exec).await?;
        return Ok((reply::stream(kind, earlier.map(Ok).chain(output)), None));
    }
    let (reply, client) = upgraded(call, kind, earlier)?;
    Ok((reply, Some(session(daemon, id, exec, client).await?)))
}

fn content_type(call: &Call, is_framed: bool) -> &'static str {
    match is_framed && call.version >= (1, 42) {
        true => "application/vnd.docker.multiplexed-stream",
        false => "application/vnd.docker.raw-stream",
    }
}

fn pause(call: &Call) -> Duration {
    if loses_early_output(&call.headers) { HEADERS_READ } else { Duration::ZERO }
}

/// True for `attach/ws`.
fn is_web_socket(call: &Call) -> bool {
    call.path.last().is_some_and(|last| last == "ws")
}

/// Returns the answer after which the connection is raw or a WebSocket, and the client at its other end.
fn upgraded(call: Call, kind: &'static str, earlier: BoxStream<'static, Bytes>) -> Outcome<(Reply, Client)> {
    let (pause, is_web_socket) = (pause(&call), is_web_socket(&call));
    let mut reply = reply::empty(StatusCode::SWITCHING_PROTOCOLS);
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("tcp"));
    if is_web_socket {
        web_socket::accept(&call.headers, &mut reply)?;
    }
    Ok((reply, Client { upgrade: call.upgrade, is_web_socket, pause, earlier }))
}

/// Connects the client to the input and output of a container's main program, even before the container is started. With
/// `logs`, the client first gets the output so far, and without `stream` only that.
pub(crate) async fn attach(daemon: &Arc<Daemon>, call: Call, id: &str) -> Outcome<(Reply, Option<Session>)> {
    let found = super::container::find(daemon, id).await?;
    let tty = found.task.spec.container.tty;
    // Messages of a WebSocket have no frames.
    let is_framed = !tty && !is_web_socket(&call);
    let earlier = match call.is_on("logs") {
        true => super::log::so_far(daemon, &call, &found, is_framed).await?,
        false => stream::empty().boxed(),
    };
    let is_stream = call.is_on("stream") || (call.text("stream").is_empty() && !call.is_on("logs"));
    if !is_stream {
        let kind = content_type(&call, is_framed);
        if !is_web_socket(&call) && !wants_upgrade(&call.headers) {
            return Ok((reply::stream(kind, earlier.map(Ok)), None));
        }
        let (reply, client) = upgraded(call, kind, earlier)?;
        return Ok((reply, Some(replay(client))));
    }
    let exec = Exec {
        node: found.route.to_string(),
        container: found.container.container_id.clone(),
        start: v1::ExecStart {
            task_id: found.task.id.to_string(),
            attach: true,
            tty: tty.then(v1::TerminalSize::default),
            ..v1::ExecStart::default()
        },
        stdin: call.is_on("stdin"),
        is_framed,
        detach_keys: DetachKeys::parse(call.text("detachKeys"))?,
        progress: Progress::Created,
        input: None,
    };
    // Clients resize the terminal with the container's id.
    let id = found.container.container_id;
    daemon.sessions.add(id.clone(), exec.clone());
    answer(daemon, call, &id, exec, earlier).await
}

/// Sets the terminal size of a container. It has an effect only while a client is attached.
pub(crate) async fn resize_container(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let found = super::container::find(daemon, id).await?;
    match resize(daemon, call, &found.container.container_id).await {
        Err(problem) if problem.status == StatusCode::NOT_FOUND || problem.status == StatusCode::CONFLICT => {
            Ok(reply::empty(StatusCode::OK))
        }
        other => other,
    }
}

fn wants_upgrade(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|protocol| protocol.as_bytes().eq_ignore_ascii_case(b"tcp"))
}

pub(crate) fn inspect(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    let exec = daemon.sessions.get(id)?;
    let exit_code = match exec.progress {
        Progress::Ended(code) => Some(code),
        Progress::Created | Progress::Running => None,
    };
    let (program, arguments) = exec.start.args.split_first().map_or(("", &[][..]), |(p, a)| (p.as_str(), a));
    Ok(reply::json(&json!({
        "ID": id, "Running": exec.progress == Progress::Running, "ExitCode": exit_code, "Pid": 0, "CanRemove": false,
        "OpenStdin": exec.stdin, "OpenStdout": true, "OpenStderr": true, "ContainerID": exec.container, "DetachKeys": "",
        "ProcessConfig": {
            "entrypoint": program, "arguments": arguments, "tty": exec.start.tty.is_some(), "user": exec.start.user,
            "privileged": exec.start.privileged,
        },
    })))
}

pub(crate) async fn resize(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let number = |key| {
        let text = call.text(key);
        text.parse().map_err(|_| Problem::invalid(format!("{key}: `{text}` is not a number")))
    };
    let size = v1::TerminalSize { rows: number("h")?, columns: number("w")? };
    let Some(input) = daemon.sessions.get(id)?.input else {
        return Err(Problem::new(StatusCode::CONFLICT, format!("exec {id} is not running")));
    };
    let message = v1::exec_request::Message::Size(size);
    // Ignores a program that has just ended.
    let _ended = input.send(v1::ExecRequest { message: Some(message) }).await;
    Ok(reply::empty(StatusCode::OK))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// docker-py's `exec_start` sends `Tty: false` for a program that was created with a terminal, and expects frames.
    #[test]
    fn the_start_decides_whether_output_has_frames() {
        let created = Exec {
            node: String::new(),
            container: String::new(),
            start: v1::ExecStart { tty: Some(v1::TerminalSize::default()), ..v1::ExecStart::default() },
            stdin: false,
            is_framed: false,
            detach_keys: DetachKeys::parse("").unwrap(),
            progress: Progress::Created,
            input: None,
        };
        for (body, is_framed) in [(json!({"Tty": false}), true), (json!({"Tty": true}), false)] {
            let start: Start = request::read(body).unwrap();
            let mut exec = created.clone();
            start.apply_to(&mut exec);
            assert_eq!((exec.is_framed, exec.start.tty.is_some()), (is_framed, true));
        }
    }
}
