//! [`WanRegistry`]: a registry that behaves like those on the internet. It has latency, a token service that checks scopes and
//! issues short-lived tokens, blobs on another host, and transient faults.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use swarm_identity::digest::Digest;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::Inside;

const BLOB_HOST: &str = "127.0.0.2:5001";
/// The only repository. It exists once a token for a push was issued, as on Quay.
const REPOSITORY: &str = "team/app";
/// Number of requests after which a token expires.
const USES: u32 = 4;

type Reply = Response<Full<Bytes>>;

/// The registry, on the loopback device of a host. It ends when dropped.
pub struct WanRegistry {
    state: Arc<Mutex<State>>,
    runtime: Runtime,
}

/// Settings, contents and observations of the registry.
#[derive(Default)]
pub struct State {
    /// Password of the user `bob`.
    pub password: String,
    /// Delay of each response.
    pub latency: Duration,
    /// True if all requests get status 503.
    pub is_down: bool,
    /// True if the next authorized request for a manifest gets status 429, and the one after it loses its connection.
    pub is_flaky: bool,
    /// Manifests by tag and digest.
    pub manifests: BTreeMap<String, Bytes>,
    /// Requests to the host of the blobs: true for each that had credentials.
    pub blob_requests: Vec<bool>,
    /// Number of requests that a registry counts as pulls.
    pub manifest_downloads: usize,
    drops_next: bool,
    has_repository: bool,
    blobs: BTreeMap<String, Bytes>,
    upload: Bytes,
    /// Actions and remaining uses, by the token's number.
    tokens: Vec<(String, u32)>,
}

impl WanRegistry {
    /// Host and port in the names of images.
    pub const HOST: &str = "127.0.0.1:5000";

    /// Starts the registry in a namespace.
    pub fn start(inside: &Inside) -> WanRegistry {
        let state = Arc::new(Mutex::new(State::default()));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let registry = WanRegistry { state, runtime };
        registry.listen(inside);
        registry
    }

    /// Serves the same contents in another namespace.
    pub fn listen(&self, inside: &Inside) {
        for addr in [Self::HOST, BLOB_HOST] {
            let listener = inside.run(|| std::net::TcpListener::bind(addr).unwrap());
            listener.set_nonblocking(true).unwrap();
            self.runtime.spawn(serve(listener, Arc::clone(&self.state)));
        }
    }

    /// Returns its state, to read or change it.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}

async fn serve(listener: std::net::TcpListener, state: Arc<Mutex<State>>) {
    let listener = TcpListener::from_std(listener).unwrap();
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let state = Arc::clone(&state);
        let service = hyper::service::service_fn(move |request| respond(request, Arc::clone(&state)));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

/// An error closes the connection without a response.
async fn respond(request: Request<Incoming>, state: Arc<Mutex<State>>) -> Result<Reply, &'static str> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.map_err(|_| "the request is incomplete")?.to_bytes();
    let latency = state.lock().unwrap().latency;
    tokio::time::sleep(latency).await;
    state.lock().unwrap().reply(&head, body).ok_or("dropped")
}

fn reply(status: u16, header: Option<(&str, &str)>, body: impl Into<Bytes>) -> Reply {
    let response = header.into_iter().fold(Response::builder(), |all, (name, value)| all.header(name, value));
    response.status(status).body(Full::new(body.into())).unwrap()
}

fn digest(content: &[u8]) -> String {
    Digest::of(content).0.iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

fn parameter(head: &Parts, name: &str) -> Option<String> {
    let value = head.uri.query()?.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    Some(value.replace("%3A", ":").replace("%2F", "/").replace("%2C", ","))
}

impl State {
    fn reply(&mut self, head: &Parts, body: Bytes) -> Option<Reply> {
        let credentials = head.headers.get("authorization").map(|value| value.to_str().unwrap());
        let path = head.uri.path();
        if self.is_down {
            return Some(reply(503, None, ""));
        }
        if head.headers["host"] == BLOB_HOST {
            self.blob_requests.push(credentials.is_some());
            return Some(reply(200, None, self.blobs[&path[1..]].clone()));
        }
        if path == "/token" {
            return Some(self.token(credentials, parameter(head, "scope")));
        }
        let rest = path.strip_prefix(&format!("/v2/{REPOSITORY}/"));
        let action = match head.method.as_str() {
            _ if rest.is_none() => "",
            "GET" | "HEAD" => "pull",
            _ => "push",
        };
        if !self.use_token(credentials, action) {
            let scope =
                rest.map(|_| format!(",scope=\"repository:{REPOSITORY}:{action}\"")).unwrap_or_default();
            let challenge =
                format!("Bearer realm=\"http://{}/token\",service=\"wan\"{scope}", WanRegistry::HOST);
            return Some(reply(401, Some(("www-authenticate", &challenge)), ""));
        }
        let Some((kind, name)) = rest.and_then(|rest| rest.split_once('/')) else {
            return Some(reply(200, None, "{}"));
        };
        if kind == "manifests" && std::mem::take(&mut self.is_flaky) {
            self.drops_next = true;
            return Some(reply(429, Some(("retry-after", "1")), ""));
        }
        let is_dropped = kind == "manifests" && std::mem::take(&mut self.drops_next);
        (!is_dropped).then(|| self.content(head, kind, name, body))
    }

    fn token(&mut self, credentials: Option<&str>, scope: Option<String>) -> Reply {
        if credentials != Some(&format!("Basic {}", BASE64_STANDARD.encode(format!("bob:{}", self.password))))
        {
            return reply(401, None, "");
        }
        let scope = scope.unwrap_or_else(|| format!("repository:{REPOSITORY}:"));
        let Some(actions) = scope.strip_prefix(&format!("repository:{REPOSITORY}:")) else {
            return reply(403, None, "");
        };
        self.has_repository |= actions.contains("push");
        self.tokens.push((if self.has_repository { actions.to_owned() } else { String::new() }, USES));
        reply(200, None, format!("{{\"token\":\"{}\"}}", self.tokens.len() - 1))
    }

    fn use_token(&mut self, credentials: Option<&str>, action: &str) -> bool {
        let number = credentials.and_then(|text| text.strip_prefix("Bearer ")?.parse::<usize>().ok());
        let token = number.and_then(|number| self.tokens.get_mut(number));
        token
            .filter(|(actions, uses)| *uses > 0 && actions.contains(action))
            .map(|(_, uses)| *uses -= 1)
            .is_some()
    }

    fn content(&mut self, head: &Parts, kind: &str, name: &str, body: Bytes) -> Reply {
        let upload = format!("/v2/{REPOSITORY}/blobs/uploads/1");
        match (head.method.as_str(), kind) {
            ("HEAD", "manifests") if self.manifests.contains_key(name) => {
                reply(200, Some(("docker-content-digest", &digest(&self.manifests[name]))), "")
            }
            ("GET", "manifests") if self.manifests.contains_key(name) => {
                self.manifest_downloads += 1;
                reply(200, None, self.manifests[name].clone())
            }
            ("PUT", "manifests") => {
                self.manifests.extend([(digest(&body), body.clone()), (name.to_owned(), body)]);
                reply(201, None, "")
            }
            ("HEAD", _) if self.blobs.contains_key(name) => reply(200, None, ""),
            ("GET", _) if self.blobs.contains_key(name) => {
                reply(307, Some(("location", &format!("http://{BLOB_HOST}/{name}"))), "")
            }
            ("POST", _) => {
                // The worst moment for a token to expire: before the request with the data.
                self.tokens.iter_mut().for_each(|(_, uses)| *uses = 0);
                reply(202, Some(("location", &upload)), "")
            }
            ("PATCH", _) => {
                self.upload = body;
                reply(202, Some(("location", &upload)), "")
            }
            ("PUT", _) if parameter(head, "digest") == Some(digest(&self.upload)) => {
                self.blobs.insert(digest(&self.upload), self.upload.clone());
                reply(201, None, "")
            }
            ("PUT", _) => reply(400, None, r#"{"errors":[{"code":"DIGEST_INVALID"}]}"#),
            _ => reply(404, None, ""),
        }
    }
}
