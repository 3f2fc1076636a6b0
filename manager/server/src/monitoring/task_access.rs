//! Records the users that access tasks in the managers' log, for `swarmctl events`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use futures::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use prost::Message;
use swarm_identity::peer::PeerIdentity;
use swarm_identity::role::Role;
use swarm_proto::{MAX_MESSAGE_BYTES, v1};
use swarm_sys::lock;
use swarm_types::id::{NodeId, TaskId};
use tonic::Status;
use tonic::body::Body;

use crate::call::author::WebUser;
use crate::call::gate::Request;
use crate::call::peer::Peer;
use crate::codec;
use crate::shared::Shared;

/// Header with the user that made a forwarded call.
pub(crate) const USER: &str = "swarm-user";
const RECORDED: [&str; 7] = [
    "CommitContainer",
    "Exec",
    "OpenPort",
    "ReadFiles",
    "RemoveTaskContainer",
    "SignalTaskContainer",
    "WriteFiles",
];
const PORT: &str = "port";
const PORT_IS_RECORDED_EVERY: Duration = Duration::from_secs(60);
/// Most characters of a command that are recorded.
const DETAIL_CHARS: usize = 200;

/// Returns the request unchanged, after recording the access if the call accesses a task.
pub(crate) async fn record(shared: &Arc<Shared>, request: Request) -> Result<Request, Status> {
    let rpc = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
    if !RECORDED.contains(&rpc.as_str()) {
        return Ok(request);
    }
    let user = user(&request).unwrap_or_else(|| {
        let view = shared.state.view();
        let node = passed_on_by(&request).unwrap_or(shared.node);
        format!("local user of {}", view.node(&node).map_or(node.as_str(), |node| node.display_name()))
    });
    let (parts, body) = request.into_parts();
    let (first, rest) = first_message(body).await?;
    let access = access(&rpc, &first).map(|access| v1::TaskAccess { user, ..access });
    if let Some(access) = access.filter(|access| shared.ports_in_use.is_to_record(access, Instant::now())) {
        let id: TaskId =
            access.task_id.parse().map_err(|_| Status::invalid_argument("task_id: malformed"))?;
        let task_name = shared.state.view().task(&id).map(|task| task.name()).unwrap_or_default();
        let entry = codec::encode_access(shared.now(), v1::TaskAccess { task_name, ..access });
        let (shared, entry) = (Arc::clone(shared), crate::call::author::attach(entry));
        // The user must not wait for the managers' disks.
        #[allow(clippy::disallowed_methods)]
        tokio::spawn(async move {
            if let Err(e) = shared.propose(entry).await {
                tracing::warn!(task.id = %id, error = %e, "access to a task cannot be recorded");
            }
        });
    }
    Ok(Request::from_parts(parts, rest))
}

/// Recorded connections to ports of tasks. A client may open hundreds per second: only one is recorded for each user,
/// task and port, until there was none for a while.
#[derive(Debug, Default)]
pub(crate) struct PortsInUse(Mutex<HashMap<(String, String, String), Instant>>);

impl PortsInUse {
    fn is_to_record(&self, access: &v1::TaskAccess, now: Instant) -> bool {
        if access.action != PORT {
            return true;
        }
        let mut seen = lock(&self.0);
        seen.retain(|_, last| now.duration_since(*last) < PORT_IS_RECORDED_EVERY);
        let key = (access.user.clone(), access.task_id.clone(), access.detail.clone());
        seen.insert(key, now).is_none()
    }
}

/// Returns the name in the caller's certificate; `None` for a user on a manager's machine.
pub(crate) fn user(request: &Request) -> Option<String> {
    if passed_on_by(request).is_some() {
        // The header of another manager is trusted: that manager has authenticated the caller.
        return request.headers().get(USER)?.to_str().ok().map(str::to_owned);
    }
    let of_login = request.extensions().get::<WebUser>().map(|user| user.0.clone());
    of_login.or_else(|| identity(request).map(|identity| identity.node.to_string()))
}

fn identity(request: &Request) -> Option<&PeerIdentity> {
    request.extensions().get::<Peer>()?.identity.as_ref()
}

/// Returns the manager that forwarded this call, if one did.
fn passed_on_by(request: &Request) -> Option<NodeId> {
    identity(request).filter(|identity| identity.role == Role::Manager).map(|identity| identity.node)
}

/// Returns the first message of a call, and the complete body.
pub(crate) async fn first_message(body: Body) -> Result<(Bytes, Body), Status> {
    let (message, rest) = split_first(body).await?;
    Ok((message.clone(), prepend(message, rest)))
}

/// Returns a body that begins with this message.
pub(crate) fn prepend(message: Bytes, rest: Body) -> Body {
    let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
    before([[&[0], length.as_slice()].concat().into(), message], rest)
}

fn before<const N: usize>(parts: [Bytes; N], rest: Body) -> Body {
    let frames = parts.into_iter().filter(|part| !part.is_empty()).map(|part| Ok(Frame::data(part)));
    Body::new(StreamBody::new(stream::iter(frames).chain(BodyStream::new(rest))))
}

/// Returns the first message of a call, and the body after it.
pub(crate) async fn split_first(mut body: Body) -> Result<(Bytes, Body), Status> {
    /// Length of the gRPC prefix: a byte for compression, and the message's length in four bytes.
    const PREFIX: usize = 5;
    let mut start = BytesMut::new();
    loop {
        if start.len() >= PREFIX {
            let length = usize::try_from((&start[1..PREFIX]).get_u32()).unwrap_or(usize::MAX);
            if length > MAX_MESSAGE_BYTES {
                return Err(Status::out_of_range("the first message is too long"));
            }
            if start.len() >= PREFIX + length {
                let start = start.freeze();
                return Ok((
                    start.slice(PREFIX..PREFIX + length),
                    before([start.slice(PREFIX + length..)], body),
                ));
            }
        }
        match body.frame().await {
            Some(Ok(frame)) => start.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data)),
            Some(Err(e)) => return Err(e),
            None => return Err(Status::invalid_argument("the call ends before its first message")),
        }
    }
}

/// Returns the access that a call makes to a task; `None` if it changes nothing or is invalid, which the node will
/// report.
fn access(rpc: &str, first: &Bytes) -> Option<v1::TaskAccess> {
    let note = |task_id, action: &str, detail: String| {
        let detail = detail.chars().take(DETAIL_CHARS).collect();
        Some(v1::TaskAccess { task_id, action: action.into(), detail, ..Default::default() })
    };
    match rpc {
        "Exec" => match v1::ExecRequest::decode(first.clone()).ok()?.message? {
            v1::exec_request::Message::Start(start) => {
                let action = if start.image.is_empty() { "exec" } else { "debug" };
                note(start.task_id, action, start.args.join(" "))
            }
            _ => None,
        },
        "OpenPort" => match v1::OpenPortRequest::decode(first.clone()).ok()?.message? {
            v1::open_port_request::Message::Start(start) => {
                let protocol = if start.udp { "udp" } else { "tcp" };
                note(start.task_id, PORT, format!("{}/{protocol}", start.port))
            }
            _ => None,
        },
        "CommitContainer" => {
            let request = v1::CommitContainerRequest::decode(first.clone()).ok()?;
            note(request.task_id, "commit", request.names.join(" "))
        }
        "SignalTaskContainer" => {
            let request = v1::SignalTaskContainerRequest::decode(first.clone()).ok()?;
            note(request.task_id, "signal", request.signal.to_string())
        }
        "RemoveTaskContainer" => note(
            v1::RemoveTaskContainerRequest::decode(first.clone()).ok()?.task_id,
            "remove-container",
            String::new(),
        ),
        "ReadFiles" => {
            let request = v1::ReadFilesRequest::decode(first.clone()).ok()?;
            if request.only_look {
                return None;
            }
            note(request.task_id, "copy", format!("from {}", request.path))
        }
        "WriteFiles" => match v1::WriteFilesRequest::decode(first.clone()).ok()?.message? {
            v1::write_files_request::Message::Start(start) => {
                note(start.task_id, "copy", format!("to {}", start.path))
            }
            v1::write_files_request::Message::Data(_) => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(args: &[&str]) -> Bytes {
        let start = v1::ExecStart {
            task_id: "t".into(),
            args: args.iter().map(|arg| (*arg).to_owned()).collect(),
            ..Default::default()
        };
        let message = v1::ExecRequest { message: Some(v1::exec_request::Message::Start(start)) };
        message.encode_to_vec().into()
    }

    #[test]
    fn many_connections_to_a_port_are_one_note() {
        let start = v1::OpenPortStart { task_id: "t".into(), port: 80, udp: false };
        let message = v1::OpenPortRequest { message: Some(v1::open_port_request::Message::Start(start)) };
        let access = access("OpenPort", &message.encode_to_vec().into()).unwrap();
        assert_eq!((access.action.as_str(), access.detail.as_str()), ("port", "80/tcp"));
        let (seen, begin) = (PortsInUse::default(), Instant::now());
        let at = |seconds| seen.is_to_record(&access, begin + Duration::from_secs(seconds));
        assert_eq!([0, 1, 59, 100, 161].map(at), [true, false, false, false, true]);
        let other = v1::TaskAccess { user: "another".into(), ..access.clone() };
        assert!(seen.is_to_record(&other, begin + Duration::from_secs(161)));
    }

    #[tokio::test]
    async fn the_call_is_passed_on_whole() {
        let message = call(&["sh", "-c", "ls"]);
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let wire = [&[0][..], &length, &message, b"\0\0\0\0\x01x"].concat();
        // Split as it may arrive over a network.
        let pieces: Vec<_> =
            wire.chunks(3).map(|piece| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(piece)))).collect();
        let body = Body::new(StreamBody::new(stream::iter(pieces)));
        let (first, whole) = first_message(body).await.unwrap();
        assert_eq!(first, message);
        assert_eq!(whole.collect().await.unwrap().to_bytes(), wire);
        let access = access("Exec", &first).unwrap();
        assert_eq!((access.action.as_str(), access.detail.as_str()), ("exec", "sh -c ls"));
        assert!(first_message(Body::empty()).await.is_err());
    }

    #[test]
    fn looking_is_not_noted() {
        let look = v1::ReadFilesRequest { task_id: "t".into(), only_look: true, ..Default::default() };
        assert_eq!(access("ReadFiles", &look.encode_to_vec().into()), None);
        let read = v1::ReadFilesRequest { only_look: false, path: "/etc".into(), ..look };
        assert_eq!(access("ReadFiles", &read.encode_to_vec().into()).unwrap().detail, "from /etc");
        assert_eq!(access("Exec", &Bytes::from_static(b"\xff")), None);
    }
}
