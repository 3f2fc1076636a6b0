//! Client of Docker's API, which the daemon answers on the same addresses as gRPC. For containers and images of one node.

mod dockerd;
mod frame;
mod route;

use std::convert::Infallible;
use std::path::Path;
use std::sync::OnceLock;

use bytes::Bytes;
use futures::{Stream as Pieces, StreamExt};
use http::header::{CONNECTION, CONTENT_TYPE, HOST, UPGRADE, USER_AGENT};
use http::{Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, BodyStream, Empty, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http1;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use serde_json::Value;
use swarm_sys::error::chain;

use crate::client::{Dialer, Protocol, Stream, nothing_chosen, unreachable};
use crate::endpoint::{Globals, Target};
use crate::error::{Failure, Outcome};
use crate::own_certificate;
pub use dockerd::Dockerd;
pub use frame::Frames;
pub use route::Route;

/// Body of a request.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;
/// Connection that a container's program uses for its input and output.
pub type Raw = TokioIo<Upgraded>;

/// A daemon. Each request has a connection of its own.
pub struct DockerApi {
    dialer: Dialer,
    target: Target,
    /// True if `--host` or `--context` names the daemon.
    pub is_named: bool,
    /// Number of the address of the first connection: all requests go to the same node.
    address: OnceLock<usize>,
    /// Present if the daemon is Docker's.
    dockerd: Option<Dockerd>,
}

impl DockerApi {
    /// Returns a client of the daemon that the flags select. Connects with the first request.
    pub fn new(globals: &Globals) -> Outcome<DockerApi> {
        let target = globals.target()?;
        let is_named = globals.host.is_some() || globals.context.is_some();
        Ok(DockerApi {
            dialer: Dialer::new(&target)?,
            target,
            is_named,
            address: OnceLock::new(),
            dockerd: None,
        })
    }

    /// Returns a client of Docker's own daemon.
    pub fn of_dockerd(dockerd: Dockerd) -> Outcome<DockerApi> {
        let target = Target { url: format!("unix://{}", dockerd.socket), ..Target::default() };
        let (dialer, dockerd) = (Dialer::new(&target)?, Some(dockerd));
        Ok(DockerApi { dialer, target, is_named: true, address: OnceLock::new(), dockerd })
    }

    /// Returns the addresses of the daemon.
    pub fn target(&self) -> &Target {
        &self.target
    }

    async fn dial(&self) -> Outcome<Box<dyn Stream>> {
        if let Some(dockerd) = &self.dockerd {
            return Box::pin(dockerd.dial()).await;
        }
        let dialled = match self.address.get() {
            Some(number) => self.dialer.dial_one(*number, Protocol::Docker).await,
            None => {
                own_certificate::attend(&self.target).await?;
                self.dialer.dial(Protocol::Docker).await.map(|(number, stream)| {
                    self.address.get_or_init(|| number);
                    stream
                })
            }
        };
        dialled.map_err(|e| {
            let is_missing =
                self.target.is_default && !Path::new(&self.target.url.replace("unix://", "")).exists();
            if is_missing { nothing_chosen() } else { unreachable(&self.target.url, &e) }
        })
    }

    /// Sends a request. Returns the answer's head, and its body as it arrives.
    async fn exchange(&self, request: Request<Body>) -> Outcome<Response<Incoming>> {
        let stream = self.dial().await?;
        let broken = |e: hyper::Error| {
            Failure::Refused(format!("use Docker's API at {}: {}", self.target.url, chain(&e)))
        };
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
        // The task ends with the connection, whose errors the request returns.
        #[allow(clippy::disallowed_methods)]
        drop(tokio::spawn(connection.with_upgrades()));
        sender.send_request(request).await.map_err(broken)
    }

    /// Sends a request and returns the accepted answer.
    pub async fn send(&self, request: Request<Body>) -> Outcome<Response<Incoming>> {
        let answer = self.exchange(request).await?;
        let status = answer.status();
        if !status.is_client_error() && !status.is_server_error() {
            return Ok(answer);
        }
        let text = whole(answer).await.unwrap_or_default();
        let sent = serde_json::from_slice::<Value>(&text).ok();
        let message = sent.as_ref().and_then(|sent| sent["message"].as_str()).map(str::to_owned);
        let message = message.unwrap_or_else(|| status.to_string());
        Err(Failure::Daemon { status: status.as_u16(), message, code: 1 })
    }

    /// Sends a request with a JSON body, unless that is null, and returns the JSON of the answer, or null.
    async fn call(&self, method: Method, route: Route, body: &Value) -> Outcome<Value> {
        let text = whole(self.send(request(method, route, json(body))).await?).await?;
        if text.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&text)
            .map_err(|e| Failure::Refused(format!("read the daemon's response: {e}")))
    }

    /// Reads a response of a known type, such as a list of `swarm_gateway_model::summary`.
    ///
    /// # Errors
    /// The request failed, or a required field is missing.
    pub async fn get<T: DeserializeOwned>(&self, route: Route) -> Outcome<T> {
        let path = route.uri();
        let text = whole(self.send(request(Method::GET, route, empty())).await?).await?;
        serde_json::from_slice(&text).map_err(|e| {
            let (url, path) = (&self.target.url, path.split('?').next().unwrap_or_default());
            Failure::Refused(format!(
                "read the response of {url} to {path}: {e}. Check that it is swarmd or a supported version of Docker"
            ))
        })
    }

    /// Does the same as [`DockerApi::get`] for a list. Some releases of Docker return null for an empty one.
    pub async fn list<T: DeserializeOwned>(&self, route: Route) -> Outcome<Vec<T>> {
        Ok(self.get::<Option<Vec<T>>>(route).await?.unwrap_or_default())
    }

    /// Returns a response with all its fields, as `inspect` prints it.
    pub async fn get_raw(&self, route: Route) -> Outcome<Value> {
        self.call(Method::GET, route, &Value::Null).await
    }
    pub async fn post(&self, route: Route, body: &Value) -> Outcome<Value> {
        self.call(Method::POST, route, body).await
    }
    pub async fn delete(&self, route: Route) -> Outcome<Value> {
        self.call(Method::DELETE, route, &Value::Null).await
    }

    /// Requests a connection on which both sides send bytes after the answer.
    pub async fn upgrade(&self, route: Route, body: &Value) -> Outcome<Raw> {
        let mut request = request(Method::POST, route, json(body));
        request.headers_mut().insert(CONNECTION, "Upgrade".parse().expect("valid"));
        request.headers_mut().insert(UPGRADE, "tcp".parse().expect("valid"));
        let answer = self.send(request).await?;
        if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(Failure::Refused(format!(
                "connect to the program: the daemon responded with {} instead of 101",
                answer.status()
            )));
        }
        let upgraded = hyper::upgrade::on(answer).await;
        Ok(TokioIo::new(upgraded.map_err(|e| Failure::Refused(format!("connect to the program: {e}")))?))
    }
}

/// Returns a request with this body.
pub fn request(method: Method, route: Route, body: Body) -> Request<Body> {
    let has_body = method == Method::POST || method == Method::PUT;
    let mut request = Request::builder()
        .method(method)
        .uri(route.uri())
        .header(HOST, "docker")
        .header(USER_AGENT, concat!("swarmctl/", env!("CARGO_PKG_VERSION")));
    if has_body {
        request = request.header(CONTENT_TYPE, "application/json");
    }
    request.body(body).expect("the path is encoded")
}

/// Returns a body with this JSON, or an empty one for null.
fn json(body: &Value) -> Body {
    match body {
        Value::Null => empty(),
        body => Full::new(Bytes::from(body.to_string())).boxed_unsync(),
    }
}

pub fn empty() -> Body {
    Empty::new().boxed_unsync()
}

/// Returns a body that is sent while it is read.
pub fn streamed(pieces: impl Pieces<Item = Bytes> + Send + 'static) -> Body {
    BodyExt::boxed_unsync(StreamBody::new(pieces.map(|piece| Ok(Frame::data(piece)))))
}

pub async fn whole(answer: Response<Incoming>) -> Outcome<Bytes> {
    let body = answer.into_body().collect().await;
    Ok(body.map_err(|e| cut_off(&e))?.to_bytes())
}

/// Returns the error for an answer that ends early.
fn cut_off(error: &hyper::Error) -> Failure {
    Failure::Refused(format!("read the daemon's response: {}", chain(error)))
}

/// Returns the body of an answer in pieces.
pub fn pieces(answer: Response<Incoming>) -> impl Pieces<Item = Outcome<Bytes>> + Unpin {
    let piece = |frame: Result<Frame<Bytes>, hyper::Error>| {
        std::future::ready(match frame {
            Ok(frame) => frame.into_data().ok().map(Ok),
            Err(e) => Some(Err(cut_off(&e))),
        })
    };
    BodyStream::new(answer.into_body()).filter_map(piece)
}

/// Passes each JSON object in the body of an answer to `each`, as it arrives.
pub async fn objects(answer: Response<Incoming>, mut each: impl FnMut(Value) -> Outcome) -> Outcome {
    let (mut pieces, mut rest) = (pieces(answer), Vec::new());
    while let Some(piece) = pieces.next().await {
        rest.extend_from_slice(&piece?);
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = rest.drain(..=end).collect();
            if !line.trim_ascii().is_empty() {
                each(parsed(&line)?)?;
            }
        }
    }
    if rest.trim_ascii().is_empty() { Ok(()) } else { each(parsed(&rest)?) }
}

fn parsed(line: &[u8]) -> Outcome<Value> {
    serde_json::from_slice(line).map_err(|e| Failure::Refused(format!("read the daemon's response: {e}")))
}
