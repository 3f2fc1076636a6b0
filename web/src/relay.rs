//! One call of the page: passes the request to the daemon and the response back, both without decoding them.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::header::{CONTENT_TYPE, TE};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use swarm_proto::{NODE_METADATA, STALE_METADATA};
use swarm_sys::error::chain;
use tokio::sync::{Semaphore, mpsc};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::action;
use crate::frame::{self, Target};
use crate::{Audience, Server, User};

/// The RPCs that a page may call, one on each line; its types are generated from the same list. The viewer role is not narrow
/// enough: with `RenewAdminCertificate`, a page could obtain a certificate that outlives this process.
pub(crate) const CALLS: &str = include_str!("../calls.txt");
/// The only call with more than one request.
pub(crate) const EXEC: &str = "swarm.v1.NodeApi/Exec";
/// A call that this process answers itself. Its request is the ID of a service, and its response is JSON.
const VERSIONS: &str = "swarmctl/Versions";
/// The call that runs a command. Its request ([`action::Request`]) and its responses are JSON.
const RUN: &str = "swarmctl/Run";
/// The calls that run a command which only reads, because the API does not compute its result. The request replaces `{}`.
const READS: [(&str, &[&str]); 6] = [
    ("swarmctl/Audit", &["events", "--audit", "--format=json", "--since={}"]),
    ("swarmctl/Check", &["check", "--format=json"]),
    ("swarmctl/CheckStack", &["stack", "config", "--upload", "--compose-file=-", "--services"]),
    ("swarmctl/Export", &["stack", "export", "--format=json", "--", "{}"]),
    ("swarmctl/Schedules", &["schedule", "ls", "--format=json"]),
    ("swarmctl/VolumeHistory", &["volume", "history", "--format=json", "--", "{}"]),
];

/// Most bytes of a command's standard input: a stack file with the files that it names.
pub(crate) const MOST_INPUT_BYTES: usize = 4 << 20;
/// Most bytes of a response that the page has not yet processed, so that a flood of logs cannot delay other calls.
pub(crate) const WINDOW: usize = 256 << 10;
/// Most bytes in one message. The page may hold back credit for half of the window.
const PIECE: usize = 32 << 10;
/// Most parts of a response that are joined.
const MOST_PARTS: usize = 256;

/// The user of a call, and its server.
pub(crate) struct Caller {
    pub(crate) server: Arc<Server>,
    pub(crate) user: User,
}

/// The way from a call to the page.
pub(crate) struct Reply {
    pub(crate) call: u32,
    pub(crate) credit: Arc<Semaphore>,
    pub(crate) frames: mpsc::Sender<Bytes>,
}

impl Reply {
    async fn send(&self, bytes: &[u8]) -> Result<(), Status> {
        let closed = || Status::cancelled("the page was closed");
        for piece in bytes.chunks(PIECE) {
            let length = u32::try_from(piece.len()).expect("a piece is small");
            self.credit.acquire_many(length).await.map_err(|_| closed())?.forget();
            self.frames.send(frame::data(self.call, piece)).await.map_err(|_| closed())?;
        }
        Ok(())
    }
}

/// Runs a call to its end, and returns its number.
pub(crate) async fn run(
    caller: Caller,
    channel: Channel,
    target: Target,
    (request, input): (Bytes, mpsc::Receiver<Bytes>),
    reply: Reply,
) -> u32 {
    let result = if target.method == VERSIONS {
        versions(&caller, &request, &reply).await
    } else if target.method == RUN {
        command(&caller, &request, (target.input_bytes, input), &reply).await
    } else if let Some((_, words)) = READS.iter().find(|(method, _)| *method == target.method) {
        let value = String::from_utf8_lossy(&request);
        let arguments = Vec::from_iter(words.iter().map(|word| word.replace("{}", &value)));
        process(&caller, &arguments, (target.input_bytes, input), true, &reply).await
    } else if CALLS.lines().any(|call| call == target.method) && target.input_bytes == 0 {
        forward(channel, &target, body(request, input), &reply).await
    } else {
        Err(Status::permission_denied(format!("the web interface may not call {}", target.method)))
    };
    let status = result.err().unwrap_or_else(|| Status::ok(""));
    reply.frames.send(frame::end(reply.call, &status)).await.ok();
    reply.call
}

async fn versions(caller: &Caller, request: &[u8], reply: &Reply) -> Result<(), Status> {
    let versions =
        caller.user.cluster.versions(&String::from_utf8_lossy(request)).await.map_err(Status::unknown)?;
    reply.send(&frame::grpc(versions.to_string().as_bytes())).await
}

async fn command(caller: &Caller, request: &[u8], input: Input, reply: &Reply) -> Result<(), Status> {
    let request: action::Request = serde_json::from_slice(request)
        .map_err(|e| Status::invalid_argument(format!("invalid command: {e}")))?;
    let arguments = request.arguments(&caller.user.rights).map_err(Status::permission_denied)?;
    process(caller, &arguments, input, request.is_dry_run, reply).await
}

/// The size of a command's standard input, and its parts.
type Input = (usize, mpsc::Receiver<Bytes>);

/// Waits for the whole input, so that a lost connection never stores half of a secret.
async fn gather((size, mut parts): Input) -> Result<Vec<u8>, Status> {
    if size > MOST_INPUT_BYTES {
        return Err(Status::invalid_argument(format!(
            "the text has {size} bytes, and the limit is {MOST_INPUT_BYTES}"
        )));
    }
    let mut whole = Vec::new();
    while whole.len() < size {
        whole.extend_from_slice(
            &parts.recv().await.ok_or_else(|| Status::cancelled("the input is incomplete"))?,
        );
    }
    if whole.len() == size {
        Ok(whole)
    } else {
        Err(Status::invalid_argument("the input is longer than announced"))
    }
}

async fn process(
    caller: &Caller,
    arguments: &[String],
    input: Input,
    only_reads: bool,
    reply: &Reply,
) -> Result<(), Status> {
    let Caller { server, user } = caller;
    // Before the input arrives, so that the limit also bounds its memory.
    let slot = server.processes.reserve(&user.name, matches!(server.audience, Audience::Team(_)))?;
    let input = gather(input).await?;
    let mut program = user.cluster.program().map_err(Status::failed_precondition)?;
    program.args(arguments);
    let mut messages =
        server.processes.start(program, input, only_reads, (slot, Arc::clone(&user.cluster)))?;
    while let Some(message) = messages.recv().await {
        reply.send(&frame::grpc(message.to_string().as_bytes())).await?;
    }
    Ok(())
}

/// Returns the requests of a call. They end when the sender of `input` is dropped.
fn body(first: Bytes, mut input: mpsc::Receiver<Bytes>) -> Body {
    let requests = stream::iter([first]).chain(stream::poll_fn(move |context| input.poll_recv(context)));
    Body::new(StreamBody::new(
        requests.map(|request| Ok::<_, Infallible>(Frame::data(frame::grpc(&request)))),
    ))
}

async fn forward(channel: Channel, target: &Target, body: Body, reply: &Reply) -> Result<(), Status> {
    let mut head = http::Request::post(format!("/{}", target.method))
        .header(CONTENT_TYPE, "application/grpc")
        .header(TE, "trailers");
    if let Some(node) = &target.node {
        head = head.header(NODE_METADATA, node);
    }
    if target.stale {
        head = head.header(STALE_METADATA, "1");
    }
    let request = head.body(body).map_err(|e| Status::invalid_argument(format!("invalid node ID: {e}")))?;
    let (head, body) = channel.oneshot(request).await.map_err(|e| unreachable(&e))?.into_parts();
    // A call that fails at once has its status in the headers.
    let mut status = Status::from_header_map(&head.headers);
    // Each line of a log may be a part of its own, and a browser handles only a few thousand messages in a second.
    let mut batches = BodyStream::new(body).ready_chunks(MOST_PARTS);
    while let Some(parts) = batches.next().await {
        let mut bytes = Vec::new();
        for part in parts {
            match part.map(Frame::into_data) {
                Ok(Ok(data)) => bytes.extend_from_slice(&data),
                Ok(Err(part)) => status = part.trailers_ref().and_then(Status::from_header_map),
                Err(e) => status = Some(unreachable(std::error::Error::source(&e).unwrap_or(&e))),
            }
        }
        reply.send(&bytes).await?;
        if status.is_some() {
            break;
        }
    }
    match status {
        Some(status) if status.code() == Code::Ok => Ok(()),
        Some(status) => Err(status),
        None => {
            Err(Status::unavailable(format!("swarmd ended the call without a status (HTTP {})", head.status)))
        }
    }
}

fn unreachable(error: &dyn std::error::Error) -> Status {
    let text = chain(error).replace("transport error: ", "");
    // The TLS library describes the end of a connection for programmers.
    let text = if text.contains("close_notify") { "it has closed the connection" } else { &text };
    Status::unavailable(format!("cannot reach swarmd: {text}"))
}
