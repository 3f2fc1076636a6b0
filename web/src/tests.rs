//! A session between a page and a daemon that are both played here. The browser tests in `web/page/tests` have the real ones.

mod team;

use std::sync::Mutex;

use bytes::{Buf, Bytes};
use futures::{SinkExt, StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use swarm_types::rights::{Right, UserRole};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};
use tonic::Code;
use tonic::transport::Endpoint;

use super::*;
use crate::frame::page;

const LOGS: &str = "swarm.v1.Control/Logs";
const NODES: &str = "swarm.v1.Control/ListNodes";

/// A daemon that answers `Logs` without end, `Exec` with its requests, and every other call with its path, metadata and request.
struct Daemon {
    tasks: Arc<Mutex<JoinSet<()>>>,
    /// Each open response has a clone.
    responses: mpsc::WeakSender<()>,
}

async fn answer(
    request: http::Request<Incoming>,
    open: Option<mpsc::Sender<()>>,
) -> Result<http::Response<tonic::body::Body>, Infallible> {
    let (head, body) = request.into_parts();
    if head.uri.path().ends_with(relay::EXEC) {
        return Ok(http::Response::new(tonic::body::Body::new(body)));
    }
    let metadata =
        ["swarm-node", "swarm-stale"].map(|name| head.headers.get(name).map(|one| one.to_str().unwrap()));
    let text = format!("{} {metadata:?} {:?}", head.uri.path(), body.collect().await.unwrap().to_bytes());
    let trailers = [("grpc-status".parse().unwrap(), 0.into())].into_iter().collect();
    let count = if head.uri.path().ends_with(LOGS) { usize::MAX } else { 1 };
    let data = stream::repeat(Bytes::from(text.repeat(count.min(100)))).take(count).map(Frame::data);
    let frames = data.chain(stream::iter([Frame::trailers(trailers)])).map(move |frame| {
        let _open = &open;
        Ok::<_, Infallible>(frame)
    });
    Ok(http::Response::new(tonic::body::Body::new(StreamBody::new(frames))))
}

impl Cluster for Daemon {
    fn connect(&self) -> Result<Channel, String> {
        let (tasks, responses) = (Arc::clone(&self.tasks), self.responses.clone());
        let connector = tower::service_fn(move |_| {
            let (ours, theirs) = tokio::io::duplex(64 << 10);
            let responses = responses.clone();
            let service = hyper::service::service_fn(move |request| answer(request, responses.upgrade()));
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let connection = builder.serve_connection(TokioIo::new(theirs), service);
            tasks.lock().unwrap().spawn(async { drop(connection.await) });
            std::future::ready(Ok::<_, io::Error>(TokioIo::new(ours)))
        });
        Ok(Endpoint::from_static("http://swarmd").connect_with_connector_lazy(connector))
    }

    fn versions<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<Value, String>> {
        Box::pin(std::future::ready(Err(format!("no such service: {service}"))))
    }

    fn program(&self) -> Result<std::process::Command, String> {
        Err("the program was requested".into())
    }
}

struct Tab {
    socket: WebSocketStream<DuplexStream>,
    responses: mpsc::Sender<()>,
    server: Arc<Server>,
    session: JoinSet<()>,
}

/// What has arrived until the session was idle.
#[derive(Default)]
struct Received {
    data: Vec<u8>,
    /// Call, code and message.
    ends: Vec<(u32, Code, String)>,
}

impl Tab {
    /// Opens a socket, and returns it with the answer to the message that `login` makes from a valid key.
    async fn connect(rights: Rights, login: impl FnOnce(String) -> Message) -> (Tab, Message) {
        let (responses, _) = mpsc::channel(1);
        let daemon = Daemon { tasks: Arc::default(), responses: responses.downgrade() };
        let server = Server::local(
            User { name: "alice".into(), rights, cluster: Arc::new(daemon) },
            "prod".into(),
            None,
        );
        let key = keys_of(&server).issue().unwrap();
        let (ours, theirs) = tokio::io::duplex(1 << 20);
        let mut session = JoinSet::new();
        session.spawn(session::run(
            Arc::clone(&server),
            theirs,
            crate::team::Visitor::of(&http::HeaderMap::new()),
            None,
        ));
        let mut socket = WebSocketStream::from_raw_socket(ours, Role::Client, None).await;
        socket.send(login(key)).await.unwrap();
        let answer = socket.next().await.unwrap().unwrap();
        (Tab { socket, responses, server, session }, answer)
    }

    async fn new() -> Tab {
        Tab::connect(Rights::default(), with_key).await.0
    }

    /// Sends a frame, and reads until the heartbeat: the paused clock only advances when all tasks wait.
    async fn send(&mut self, frame: Bytes) -> Received {
        self.socket.send(Message::Binary(frame)).await.unwrap();
        let mut received = Received::default();
        loop {
            let mut bytes = self.socket.next().await.unwrap().unwrap().into_data();
            match (bytes.get_u8(), bytes.get_u32()) {
                (1, _) => received.data.extend(bytes),
                (2, call) => {
                    let end: Value = serde_json::from_slice(&bytes).unwrap();
                    let code = Code::from(i32::try_from(end["code"].as_i64().unwrap()).unwrap());
                    received.ends.push((call, code, end["message"].as_str().unwrap().to_owned()));
                }
                _ => return received,
            }
            assert!(received.data.len() <= 4 * relay::WINDOW, "the response does not wait for credit");
        }
    }

    async fn open(&mut self, call: u32, method: &str) -> Received {
        self.send(page::open(call, &json!({ "method": method }), b"web")).await
    }

    fn open_responses(&self) -> usize {
        self.responses.strong_count() - 1
    }
}

fn keys_of(server: &Server) -> &Keys {
    let Audience::Local { keys, .. } = &server.audience else { panic!("the server is for a team") };
    keys
}

fn with_key(key: String) -> Message {
    Message::text(json!({ "key": key }).to_string())
}

#[tokio::test(start_paused = true)]
async fn nothing_is_served_without_a_key() {
    let call = Message::Binary(page::open(1, &json!({ "method": NODES }), b""));
    for first in [with_key("0".repeat(32)), Message::text("{}"), Message::text("["), call] {
        let (_, answer) = Tab::connect(Rights::default(), |_| first).await;
        assert!(
            matches!(&answer, Message::Close(Some(close)) if u16::from(close.code) == session::REFUSED),
            "{answer:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_outlives_its_tab_but_not_a_broken_connection() {
    for is_closed in [true, false] {
        let (Tab { mut socket, server, session, .. }, welcome) =
            Tab::connect(Rights::default(), with_key).await;
        let login: keys::Login = serde_json::from_slice(&welcome.into_data()).unwrap();
        if is_closed {
            socket.close(None).await.unwrap();
        }
        drop(socket);
        session.join_all().await;
        assert_eq!(keys_of(&server).admit(&login).is_some(), is_closed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_is_relayed_with_its_metadata() {
    let target = json!({ "method": NODES, "node": "n1", "stale": true });
    let received = Tab::new().await.send(page::open(7, &target, b"web")).await;
    let expected = format!(r#"/{NODES} [Some("n1"), Some("1")] b"\0\0\0\0\x03web""#);
    assert_eq!(String::from_utf8_lossy(&received.data), expected);
    assert_eq!(received.ends, [(7, Code::Ok, String::new())]);
}

#[tokio::test(start_paused = true)]
async fn other_calls_are_refused_even_for_an_admin() {
    let mut tab = Tab::new().await;
    let others = swarm_proto::rights::RIGHTS.iter().map(|(path, ..)| &path[1..]);
    let others = others.filter(|call| !relay::CALLS.lines().any(|allowed| allowed == *call));
    for method in others.chain(["", "swarm.v1.Control/Watch/../RemoveService", "swarm.v1.Control"]) {
        let received = tab.open(1, method).await;
        assert_eq!((received.ends[0].1, received.data.len()), (Code::PermissionDenied, 0), "{method}");
    }
}

#[test]
fn the_allowed_calls_only_read_except_for_the_shell() {
    let needs_more = |call: &&str| {
        let row = swarm_proto::rights::RIGHTS.iter().find(|(path, ..)| path[1..] == **call);
        !matches!(row, Some((_, Right::View, _))) || call.contains("Certificate")
    };
    let others: Vec<&str> = relay::CALLS.lines().filter(needs_more).collect();
    assert_eq!(others, [relay::EXEC]);
}

#[tokio::test(start_paused = true)]
async fn a_viewer_is_offered_no_command_and_is_refused() {
    let request = br#"{"words": ["service", "restart", "web"]}"#;
    for (rights, count, code) in [
        (Rights::viewer(), 0, Code::PermissionDenied),
        (Rights::default(), ACTIONS.len(), Code::FailedPrecondition),
    ] {
        let (mut tab, answer) = Tab::connect(rights, with_key).await;
        let welcome: Value = serde_json::from_slice(&answer.into_data()).unwrap();
        assert_eq!(welcome["actions"].as_array().unwrap().len(), count);
        let ends = tab.send(page::open(1, &json!({ "method": "swarmctl/Run" }), request)).await.ends;
        assert_eq!(ends[0].1, code, "{ends:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shell_gets_its_input_until_it_falls_behind() {
    let mut tab = Tab::new().await;
    assert_eq!(tab.open(1, relay::EXEC).await.data, frame::grpc(b"web"));
    assert_eq!(tab.send(page::input(1, b"ls")).await.data, frame::grpc(b"ls"));
    // Without credit for its answers, the daemon stops reading.
    let mut ends = Vec::new();
    for _ in 0..4 * session::MOST_INPUTS {
        ends.extend(tab.send(page::input(1, &[0; 32 << 10])).await.ends);
    }
    assert_eq!(ends, [(1, Code::ResourceExhausted, "the program does not read its input".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn a_user_of_one_stack_is_offered_fewer_calls() {
    let calls = async |rights| {
        let (_, answer) = Tab::connect(rights, with_key).await;
        serde_json::from_slice::<Value>(&answer.into_data()).unwrap()["calls"].to_string()
    };
    let limited = calls(Rights::new(UserRole::Viewer, false, ["shop".to_owned()].into()).unwrap()).await;
    assert!(limited.contains("Watch") && !limited.contains("ListAlerts"), "{limited}");
    assert!(calls(Rights::viewer()).await.contains("ListAlerts"));
}

#[tokio::test(start_paused = true)]
async fn a_stream_waits_for_credit_and_delays_no_other_call() {
    let mut tab = Tab::new().await;
    let first = tab.open(1, LOGS).await.data.len();
    assert!((relay::WINDOW / 2..=relay::WINDOW).contains(&first), "{first}");
    assert_eq!(tab.open(2, NODES).await.ends, [(2, Code::Ok, String::new())]);
    let more = tab.send(page::credit(1, u32::MAX)).await.data.len();
    assert!((relay::WINDOW / 2..=2 * relay::WINDOW).contains(&more), "{more}");
}

#[tokio::test(start_paused = true)]
async fn calls_end_when_they_are_cancelled_or_the_tab_closes() {
    let mut tab = Tab::new().await;
    tab.open(1, LOGS).await;
    tab.open(2, LOGS).await;
    assert_eq!(tab.open_responses(), 2);
    tab.send(page::cancel(1)).await;
    assert_eq!(tab.open_responses(), 1);
    tab.socket.close(None).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(tab.open_responses(), 0);
}

#[tokio::test(start_paused = true)]
async fn ended_calls_do_not_count_towards_the_limit() {
    let mut tab = Tab::new().await;
    for call in (0..).take(session::MOST_CALLS + 1) {
        let ends = tab.open(call, "swarmctl/Versions").await.ends;
        assert_eq!(ends, [(call, Code::Unknown, "no such service: web".to_owned())]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_starts_only_with_its_whole_input() {
    let mut tab = Tab::new().await;
    let open = |call, size: usize| {
        let target = json!({ "method": "swarmctl/Run", "inputBytes": size });
        page::open(call, &target, br#"{"words": ["secret", "update", "key"]}"#)
    };
    let end =
        |received: Received| Vec::from_iter(received.ends.into_iter().map(|(_, _, text)| text)).join("");
    assert_eq!(end(tab.send(open(1, 4)).await) + &end(tab.send(page::input(1, b"ab")).await), "");
    assert_eq!(end(tab.send(page::input(1, b"cd")).await), "the program was requested");
    tab.send(open(2, 1)).await;
    assert_eq!(end(tab.send(page::input(2, b"ab")).await), "the input is longer than announced");
    assert!(end(tab.send(open(3, relay::MOST_INPUT_BYTES + 1)).await).contains("the limit is"));
}
