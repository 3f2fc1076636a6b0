//! A mock of the daemon's gRPC services on a socket of its own. Tests set its answers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::{BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Status;

type Answer = Box<dyn Fn(&[u8]) -> Result<Vec<Vec<u8>>, Status> + Send + Sync>;
type Body = http_body_util::combinators::UnsyncBoxBody<Bytes, Infallible>;
/// Returns the answers to one message of a stream; none at the end of the call, or its error.
type Talk = Arc<dyn Fn(&[u8]) -> Result<Option<Vec<Vec<u8>>>, Status> + Send + Sync>;

/// Answers by `Service/Call`, and the received calls.
#[derive(Default)]
pub(crate) struct Services {
    answers: BTreeMap<&'static str, Answer>,
    talks: BTreeMap<&'static str, Talk>,
    asked: Mutex<Vec<(String, Vec<u8>)>>,
}

impl Services {
    /// Sets the answer to a call.
    #[must_use]
    pub(crate) fn answer<M: Message + Clone + 'static>(self, call: &'static str, message: M) -> Self {
        self.stream(call, vec![message])
    }
    /// Sets a stream of messages as the answer to a call.
    #[must_use]
    pub(crate) fn stream<M: Message + 'static>(self, call: &'static str, messages: Vec<M>) -> Self {
        self.on(call, move |_| Ok(messages.iter().map(Message::encode_to_vec).collect()))
    }
    /// Sets a function that returns the answer to a call.
    #[must_use]
    pub(crate) fn reply<Q: Message + Default, M: Message>(
        self,
        call: &'static str,
        f: impl Fn(Q) -> M + Send + Sync + 'static,
    ) -> Self {
        self.try_reply(call, move |asked| Ok(f(asked)))
    }
    /// Sets a function that returns the answer to a call, or its error.
    #[must_use]
    pub(crate) fn try_reply<Q: Message + Default, M: Message>(
        self,
        call: &'static str,
        f: impl Fn(Q) -> Result<M, Status> + Send + Sync + 'static,
    ) -> Self {
        self.on(call, move |asked| Ok(vec![f(Q::decode(asked).unwrap())?.encode_to_vec()]))
    }
    /// Sets the error that a call returns.
    #[must_use]
    pub(crate) fn refuse(self, call: &'static str, status: Status) -> Self {
        self.on(call, move |_| Err(status.clone()))
    }
    /// Sets a function that answers each message of a stream as it arrives. None ends the call.
    #[must_use]
    pub(crate) fn talk<Q: Message + Default, M: Message>(
        mut self,
        call: &'static str,
        f: impl Fn(Q) -> Result<Option<Vec<M>>, Status> + Send + Sync + 'static,
    ) -> Self {
        let talk = move |asked: &[u8]| {
            let answers = f(Q::decode(asked).unwrap())?;
            Ok(answers.map(|all| all.iter().map(Message::encode_to_vec).collect()))
        };
        self.talks.insert(call, Arc::new(talk));
        self
    }
    fn on(
        mut self,
        call: &'static str,
        f: impl Fn(&[u8]) -> Result<Vec<Vec<u8>>, Status> + Send + Sync + 'static,
    ) -> Self {
        self.answers.insert(call, Box::new(f));
        self
    }

    /// Returns the message of the last such call. Panics if there was none.
    pub(crate) fn asked<M: Message + Default>(&self, call: &str) -> M {
        self.tried(call).unwrap_or_else(|| panic!("{call} was not called"))
    }
    /// Returns the message of the last such call, or `None` if there was none.
    pub(crate) fn tried<M: Message + Default>(&self, call: &str) -> Option<M> {
        let asked = self.asked.lock().unwrap();
        let found = asked.iter().rev().find(|(path, _)| path.ends_with(call));
        found.map(|(_, message)| M::decode(&message[..]).unwrap())
    }

    async fn call(&self, request: Request<tonic::body::Body>) -> Response<Body> {
        let stale = if request.headers().contains_key(swarm_proto::STALE_METADATA) { " stale" } else { "" };
        let path = request.uri().path().trim_start_matches("/swarm.v1.").to_owned() + stale;
        if let Some(talk) = self.talks.get(path.as_str()) {
            return grpc(conversation(request.into_body(), Arc::clone(talk)));
        }
        let body = request.into_body().collect().await.unwrap().to_bytes();
        let message = body.get(5..).unwrap_or_default();
        self.asked.lock().unwrap().push((path.clone(), message.to_vec()));
        let answer = self.answers.get(path.as_str());
        // A node has no tasks unless the test gives it some.
        let unset = || {
            if path == "NodeApi/ListTaskContainers" {
                Ok(vec![Vec::new()])
            } else {
                Err(Status::unimplemented(&path))
            }
        };
        let answer = answer.map_or_else(unset, |answer| answer(message));
        let (mut frames, mut trailers) = (Vec::new(), HeaderMap::new());
        match answer {
            Ok(messages) => {
                let mut bytes = BytesMut::new();
                messages.iter().for_each(|message| put(&mut bytes, message));
                frames.push(Ok(Frame::data(bytes.freeze())));
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
            }
            Err(status) => drop(status.add_header(&mut trailers)),
        }
        frames.push(Ok(Frame::trailers(trailers)));
        grpc(futures::stream::iter(frames))
    }
}

fn grpc(
    frames: impl futures::Stream<Item = Result<Frame<Bytes>, Infallible>> + Send + 'static,
) -> Response<Body> {
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    response
}

/// Adds a message in the format of gRPC: a flag, its length, its bytes.
fn put(bytes: &mut BytesMut, message: &[u8]) {
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(message.len()).unwrap());
    bytes.put(message);
}

/// Answers the messages of a stream one by one.
fn conversation(
    mut body: tonic::body::Body,
    talk: Talk,
) -> impl futures::Stream<Item = Result<Frame<Bytes>, Infallible>> + Send + 'static {
    async_stream::stream! {
        let (mut received, mut trailers) = (BytesMut::new(), HeaderMap::new());
        let end = 'call: loop {
            while let Some(head) = received.get(1..5) {
                let length = 5 + u32::from_be_bytes(head.try_into().unwrap()) as usize;
                if received.len() < length {
                    break;
                }
                let message = received.split_to(length);
                match talk(&message[5..]) {
                    Ok(Some(answers)) => {
                        let mut bytes = BytesMut::new();
                        answers.iter().for_each(|answer| put(&mut bytes, answer));
                        yield Ok(Frame::data(bytes.freeze()));
                    }
                    Ok(None) => break 'call Status::ok(""),
                    Err(status) => break 'call status,
                }
            }
            match body.frame().await {
                Some(Ok(frame)) => received.extend(frame.into_data().unwrap_or_default()),
                Some(Err(_)) | None => break Status::cancelled("the client has gone away"),
            }
        };
        drop(end.add_header(&mut trailers));
        yield Ok(Frame::trailers(trailers));
    }
}

/// Both servers: the mock of the daemon, and the gateway with its socket for Docker's clients.
pub(crate) struct World {
    pub services: Arc<Services>,
    pub docker: PathBuf,
    _dir: tempfile::TempDir,
    _tasks: JoinSet<()>,
}

/// An HTTP answer of the gateway.
pub(crate) struct Reply {
    pub status: u16,
    pub headers: String,
    pub body: String,
}

impl Reply {
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.body))
    }
}

impl World {
    pub(crate) fn new(services: Services) -> World {
        let dir = tempfile::tempdir().unwrap();
        let (own, docker) = (dir.path().join("own.sock"), dir.path().join("docker.sock"));
        let services = Arc::new(services);
        let mut tasks = JoinSet::new();
        tasks.spawn(serve(UnixListener::bind(&own).unwrap(), Arc::clone(&services)));
        let called = Arc::clone(&services);
        let calls = tower::service_fn(move |request| {
            let services = Arc::clone(&called);
            async move { Ok::<_, Infallible>(services.call(request).await.map(tonic::body::Body::new)) }
        });
        let (calls, seed) = (swarm_gateway::Calls::new(calls), swarm_types::id::Seed(1));
        let daemon = Arc::new(swarm_gateway::Daemon::at(own, calls, seed, Arc::new(Noon)));
        tasks.spawn(swarm_gateway::serve(
            UnixListener::bind(&docker).unwrap(),
            daemon,
            CancellationToken::new(),
        ));
        World { services, docker, _dir: dir, _tasks: tasks }
    }

    pub(crate) async fn get(&self, path: &str) -> Reply {
        send(&self.docker, &format!("GET {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n")).await
    }
    pub(crate) async fn get_with(&self, path: &str, header: &str) -> Reply {
        let text = format!("GET {path} HTTP/1.1\r\nHost: docker\r\n{header}\r\nConnection: close\r\n\r\n");
        send(&self.docker, &text).await
    }
    pub(crate) async fn delete(&self, path: &str) -> Reply {
        let text = format!("DELETE {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n");
        send(&self.docker, &text).await
    }
    pub(crate) async fn post(&self, path: &str, body: &str) -> Reply {
        let length = body.len();
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        send(&self.docker, &(head + body)).await
    }
}

async fn serve(listener: UnixListener, services: Arc<Services>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let services = Arc::clone(&services);
        connections.spawn(async move {
            let service = service_fn(|request: Request<hyper::body::Incoming>| {
                let services = Arc::clone(&services);
                async move { Ok::<_, Infallible>(services.call(request.map(tonic::body::Body::new)).await) }
            });
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let _gone = server.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

async fn send(socket: &Path, text: &str) -> Reply {
    let mut stream = UnixStream::connect(socket).await.unwrap();
    // The gateway may answer a request that is too long before it has received all of it.
    let _refused = stream.write_all(text.as_bytes()).await;
    let mut answer = Vec::new();
    let _closed = stream.read_to_end(&mut answer).await;
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let (headers, body) = answer.split_once("\r\n\r\n").expect("an answer has a head");
    let status = headers.split(' ').nth(1).unwrap().parse().unwrap();
    Reply { status, headers: headers.to_ascii_lowercase(), body: body.to_owned() }
}

struct Noon;

impl swarm_types::time::Clock for Noon {
    fn now(&self) -> swarm_types::time::Timestamp {
        swarm_types::time::Timestamp(1_800_000_000_000)
    }
}
