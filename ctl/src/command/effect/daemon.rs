//! A daemon that records the requests of a command, and gives prepared answers.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use bytes::{Buf, Bytes};
use http::header::{CONNECTION, CONTENT_TYPE, UPGRADE};
use http::{HeaderMap, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use serde_json::{Map, Value, json};
use swarm_ctl_base::docker_api::{Body, empty};
use swarm_gateway_model::request::{Refused, network, standalone};
use swarm_proto::v1;
use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};

use super::leaf;

/// Services whose descriptions are the last ones that were created with these names.
const KEPT: [&str; 2] = ["full", "job"];
/// Image that builds return.
const IMAGE: &str = "sha256:0f";
/// Name of an object that does not exist.
const MISSING: &str = "/missing";
/// Beginning of a request about configs; the same calls without it are about secrets.
const CONFIGS: &[u8] = &[8, 1];
/// Call for the progress of a change. It fails after a first message, so that commands do not wait for the end.
const WATCH: &str = "Watch";

pub(super) struct Daemon {
    /// Recorded answers of a release to gRPC calls.
    recorded: PathBuf,
    /// Answers of Docker's API by method, path and a part of the query. `*` stands for any name.
    answers: Map<String, Value>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Requests since the last call of [`Daemon::take`], with a line for each of their values.
    lines: Vec<String>,
    kept: BTreeMap<String, v1::ServiceSpec>,
}

impl Daemon {
    /// Answers on a socket until the runtime ends, with the answers in a folder.
    pub(super) fn start(socket: &Path, folder: &Path) -> Arc<Daemon> {
        let answers = serde_json::from_slice(&std::fs::read(folder.join("answers.json")).unwrap()).unwrap();
        let recorded = folder.join("answers");
        let daemon = Arc::new(Daemon { recorded, answers, state: Mutex::default() });
        let (listener, own) = (UnixListener::bind(socket).unwrap(), Arc::clone(&daemon));
        #[allow(clippy::disallowed_methods)] // It ends with the runtime of the test.
        drop(tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                drop(tokio::spawn(serve(Arc::clone(&own), stream)));
            }
        }));
        daemon
    }

    /// Returns the requests since the last call.
    pub(super) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().lines)
    }

    async fn answer(self: Arc<Self>, mut request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
        if request.version() == Version::HTTP_2 {
            let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
            let body = request.into_body().collect().await.unwrap().to_bytes();
            return Ok(self.call(&method, &body));
        }
        let is_stream = request.headers().contains_key(UPGRADE);
        let upgraded = hyper::upgrade::on(&mut request);
        let (head, body) = request.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let answer = self.docker(&head, &body);
        if is_stream {
            // The program ends at once, without any output.
            #[allow(clippy::disallowed_methods)]
            drop(tokio::spawn(async move { drop(upgraded.await) }));
            let answer = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
            return Ok(answer.header(CONNECTION, "Upgrade").header(UPGRADE, "tcp").body(empty()).unwrap());
        }
        let (status, answer) = answer;
        let (kind, text) = match answer {
            Value::String(text) => ("application/vnd.docker.raw-stream", text),
            Value::Null => ("application/json", String::new()),
            answer => ("application/json", answer.to_string()),
        };
        let answer = Response::builder().status(status).header(CONTENT_TYPE, kind);
        let answer = answer.header("X-Docker-Container-Path-Stat", path_stat());
        Ok(answer.body(Full::new(Bytes::from(text)).boxed_unsync()).unwrap())
    }

    /// Records a request of Docker's API. Returns the status and the body of the answer.
    fn docker(&self, head: &http::request::Parts, body: &[u8]) -> (StatusCode, Value) {
        let mut state = self.state.lock().unwrap();
        let title = format!("{} {}", head.method, head.uri.path());
        let is_repeated = state.lines.contains(&title);
        state.lines.push(title.clone());
        for (key, value) in form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()) {
            state.lines.push(format!("?{key} = {value}"));
        }
        let login = head.headers.get("x-registry-auth").map(|login| URL_SAFE.decode(login).unwrap());
        let login = login.map(|login| String::from_utf8(login).unwrap());
        state.lines.extend(login.map(|login| format!("X-Registry-Auth = {login}")));
        let sent = serde_json::from_slice::<Value>(body).unwrap_or_default();
        if sent.is_null() && !body.is_empty() {
            state.lines.push(format!("body = {:?}", String::from_utf8_lossy(body)));
        }
        let read = match head.uri.path() {
            "/containers/create" => return create(sent, &mut state.lines),
            "/networks/create" => {
                network::read(sent).map(|wanted| leaf::of_message(&wanted, &mut state.lines))
            }
            path if path.ends_with("/update") => update(sent, &mut state.lines),
            _ => {
                leaf::of_json("", &sent, &mut state.lines);
                Ok(())
            }
        };
        if let Err(refused) = read {
            return (StatusCode::BAD_REQUEST, json!({"message": refused.to_string()}));
        }
        // `docker stats` repeats its requests until one fails.
        if is_repeated && title.ends_with("/stats") || title.ends_with(MISSING) {
            return (StatusCode::NOT_FOUND, json!({"message": "no such object"}));
        }
        let query = head.uri.query().unwrap_or_default();
        let fitting = self.answers.iter().filter(|(pattern, _)| fits(pattern, &title, query));
        match fitting.max_by_key(|(pattern, _)| pattern.split(' ').count()) {
            Some((_, answer)) => (StatusCode::OK, answer.clone()),
            None => (StatusCode::NOT_FOUND, json!({"message": format!("no answer to {title}")})),
        }
    }

    /// Records a gRPC call and returns its answer: a recorded one, or an empty message.
    fn call(&self, method: &str, body: &[u8]) -> Response<Body> {
        let mut state = self.state.lock().unwrap();
        state.lines.push(method.to_owned());
        let messages = messages(body);
        for message in &messages {
            record(method, message, &mut state.lines);
        }
        let message = messages.first().cloned().unwrap_or_default();
        if method == "CreateService" {
            let spec = v1::CreateServiceRequest::decode(message.clone()).unwrap().spec.unwrap();
            let name = spec.annotations.as_ref().map(|own| own.name.clone()).unwrap_or_default();
            if KEPT.contains(&name.as_str()) {
                state.kept.insert(name, spec);
            }
        }
        let answer = match (method, state.kept.get(reference(&message).as_str())) {
            ("GetService", Some(spec)) => kept(spec),
            (WATCH, _) => {
                let synced = Some(v1::watch_message::Message::Synced(true));
                framed(&v1::WatchMessage { message: synced }.encode_to_vec())
            }
            ("BuildImage", _) => {
                let id = Some(v1::build_image_response::Message::ImageId(IMAGE.into()));
                framed(&v1::BuildImageResponse { message: id, ..Default::default() }.encode_to_vec())
            }
            ("GetUnlockKey", _) => {
                framed(&v1::GetUnlockKeyResponse { unlock_key: "SWMKEY-1-a".into() }.encode_to_vec())
            }
            // A leader that reports a feature level checks the settings itself.
            ("GetCluster", _) => {
                let recorded =
                    v1::GetClusterResponse::decode(&self.recorded(method, &[]).unwrap()[5..]).unwrap();
                framed(
                    &v1::GetClusterResponse { level: Some(v1::ClusterLevel::default()), ..recorded }
                        .encode_to_vec(),
                )
            }
            ("Logs", _) => log(&self.recorded("ListTasks", &[]).unwrap()),
            _ => self.recorded(method, &message).unwrap_or_else(|| framed(&[])),
        };
        let code = if method == WATCH { "9" } else { "0" };
        let end = HeaderMap::from_iter([("grpc-status".parse().unwrap(), code.parse().unwrap())]);
        let body = Full::new(answer).with_trailers(std::future::ready(Some(Ok(end))));
        Response::builder().header(CONTENT_TYPE, "application/grpc").body(body.boxed_unsync()).unwrap()
    }

    /// Returns the answer in the file with the method's name and the text of the request, or else the one to a request
    /// without text.
    fn recorded(&self, method: &str, message: &[u8]) -> Option<Bytes> {
        let kind = if message.starts_with(CONFIGS) { ".config" } else { "" };
        let value = reference(message);
        let value = if value.is_empty() { value } else { format!(".{value}") };
        let read = |name: String| std::fs::read(self.recorded.join(name)).ok().map(Bytes::from);
        read(format!("{method}{kind}{value}")).or_else(|| read(format!("{method}{kind}")))
    }
}

async fn serve(daemon: Arc<Daemon>, stream: UnixStream) {
    let (mut from, to) = stream.into_split();
    let mut first = [0; 3];
    if from.read_exact(&mut first).await.is_err() {
        return;
    }
    let stream = TokioIo::new(tokio::io::join(AsyncReadExt::chain(Cursor::new(first), from), to));
    let service = service_fn(move |request| Arc::clone(&daemon).answer(request));
    // Fails when the command has ended.
    let _ended = match &first {
        b"PRI" => http2::Builder::new(TokioExecutor::new()).serve_connection(stream, service).await,
        _ => http1::Builder::new().serve_connection(stream, service).with_upgrades().await,
    };
}

/// Answers like the node: with the message for a refused setting, or with warnings. Records the container that the node
/// would run.
fn create(sent: Value, lines: &mut Vec<String>) -> (StatusCode, Value) {
    match standalone::read(sent, "") {
        Err(refused) => (StatusCode::BAD_REQUEST, json!({"message": refused.to_string()})),
        Ok(mut wanted) => {
            let warnings = std::mem::take(&mut wanted.warnings);
            leaf::of_json("inspect", &wanted.settings.take(), lines);
            leaf::of_message(&wanted, lines);
            (StatusCode::OK, json!({"Id": "0a".repeat(32), "Warnings": warnings}))
        }
    }
}

/// Records the changes that the node would make to a container.
fn update(sent: Value, lines: &mut Vec<String>) -> Result<(), Refused> {
    leaf::of_message(&standalone::limits(&sent)?, lines);
    leaf::of_message(&BTreeMap::from([("restart", standalone::restart_policy(sent)?)]), lines);
    Ok(())
}

/// Returns the messages in the body of a call, without their headers.
fn messages(mut body: &[u8]) -> Vec<Bytes> {
    let mut found = Vec::new();
    while body.len() >= 5 {
        body.advance(1);
        let length = body.get_u32() as usize;
        found.push(body.copy_to_bytes(length));
    }
    found
}

fn framed(message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[0], &length[..], message].concat().into()
}

/// Returns the text of a request that has one text field, whose number and length are not letters.
fn reference(message: &[u8]) -> String {
    message.iter().map(|byte| char::from(*byte)).filter(|c| c.is_ascii_graphic()).collect()
}

fn kept(spec: &v1::ServiceSpec) -> Bytes {
    let meta = Some(v1::Meta { version: 7, created_at_ms: 1, updated_at_ms: 1 });
    let service =
        v1::Service { id: "0b".repeat(12) + "0", meta, spec: Some(spec.clone()), ..v1::Service::default() };
    let entry = Some(v1::ServiceEntry { service: Some(service), ..v1::ServiceEntry::default() });
    framed(&v1::GetServiceResponse { entry }.encode_to_vec())
}

/// Returns the log `up` of the first task in an answer.
fn log(tasks: &[u8]) -> Bytes {
    let task = v1::ListTasksResponse::decode(&messages(tasks)[0][..]).unwrap().tasks.swap_remove(0);
    let (task_id, node_id) = (task.id, task.node_id);
    let line =
        v1::LogLine { task_id, node_id, at_ns: 60_000_000_000, data: "up".into(), ..Default::default() };
    let message = Some(v1::logs_message::Message::Line(line));
    framed(&v1::LogsMessage { message }.encode_to_vec())
}

/// Header of an answer about a file in a container.
fn path_stat() -> String {
    base64::engine::general_purpose::STANDARD
        .encode(json!({"name": "etc", "size": 1, "mode": 420}).to_string())
}

/// True if `GET /containers/*/json` stands for the title of a request. A third word has to be in its query.
fn fits(pattern: &str, title: &str, query: &str) -> bool {
    let (pattern, part) = match pattern.match_indices(' ').nth(1) {
        Some((at, _)) => (&pattern[..at], &pattern[at + 1..]),
        None => (pattern, ""),
    };
    if !query.contains(part) {
        return false;
    }
    let (mut pattern, mut title) = (pattern.split('/'), title.split('/'));
    loop {
        match (pattern.next(), title.next()) {
            (None, None) => return true,
            (Some(part), Some(given)) if part == "*" || part == given => {}
            _ => return false,
        }
    }
}

/// Records the values of a message by the type that belongs to the method.
fn record(method: &str, message: &Bytes, lines: &mut Vec<String>) {
    macro_rules! of {
        ($($kind:ident)*) => {
            $(if stringify!($kind).strip_suffix("Request") == Some(method) {
                return leaf::of_message(&v1::$kind::decode(message.clone()).unwrap(), lines);
            })*
        };
    }
    of!(GetClusterRequest UpdateClusterRequest GetJoinTokensRequest ListNodesRequest GetNodeRequest UpdateNodeRequest
        RemoveNodeRequest CreateServiceRequest ListServicesRequest GetServiceRequest UpdateServiceRequest
        RemoveServiceRequest ListNetworksRequest GetNetworkRequest CreateDataRequest ListDataRequest GetDataRequest
        UpdateDataRequest RemoveDataRequest ApplyRequest ListTasksRequest GetTaskRequest WatchRequest LogsRequest
        PullImageRequest ListImagesRequest PutRegistryLoginRequest InfoRequest InitRequest JoinRequest LeaveRequest
        BuildImageRequest CheckLoginRequest ReadLogsRequest);
}
