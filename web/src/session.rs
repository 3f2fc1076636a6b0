//! The WebSocket of one tab: its login, then all of its calls. One socket, because a browser opens only six HTTP/1 connections to a server.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use swarm_types::alert::AlertKind;
use swarm_types::meta::STACK_LABEL;
use swarm_types::task::state::TaskState;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Message, Role, WebSocketConfig};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::frame::{self, Frame};
use crate::keys::Login;
use crate::limit::Slot;
use crate::relay::{self, Caller, Reply, WINDOW};
use crate::team::Visitor;
use crate::{ACTIONS, Action, Audience, Cluster, Server, User, assets};

const LOGIN_WITHIN: Duration = Duration::from_secs(10);
const HEARTBEAT: Duration = Duration::from_secs(5);
const MOST_MESSAGE_BYTES: usize = 64 << 10;
/// Most open calls of a tab.
pub(crate) const MOST_CALLS: usize = 128;
/// Most requests of a call that wait for the daemon.
pub(crate) const MOST_INPUTS: usize = 256;
/// Close code after a wrong key or token. The page does not connect again.
pub(crate) const REFUSED: u16 = 4001;
/// Close code after any other failure. The page shows the reason, and connects again.
pub(crate) const TRY_LATER: u16 = 1013;

/// Serves a connection whose WebSocket handshake is complete. `unverified` is held until the login has been checked.
pub(crate) async fn run(
    server: Arc<Server>,
    connection: impl AsyncRead + AsyncWrite + Unpin,
    visitor: Visitor,
    unverified: Option<Slot>,
) {
    let limit = Some(MOST_MESSAGE_BYTES);
    let config = WebSocketConfig::default().max_message_size(limit).max_frame_size(limit);
    let mut socket = WebSocketStream::from_raw_socket(connection, Role::Server, Some(config)).await;
    let Ok(Some(Ok(first))) = tokio::time::timeout(LOGIN_WITHIN, socket.next()).await else { return };
    let login: Login = serde_json::from_slice(&first.into_data()).unwrap_or_default();
    let admitted = match &server.audience {
        Audience::Local { user, title, keys } => {
            let token = keys.admit(&login).ok_or_else(|| Status::unauthenticated(""));
            token.map(|token| (user.clone(), title, token, None))
        }
        // This token is not secret. A page reloads when it changes: for another user, and after an upgrade.
        Audience::Team(team) => team.admit(&visitor, &login.mask).await.map(|(user, tab)| {
            let token = format!("{} {} {}", user.name, user.rights, *assets::VERSION);
            (user, &visitor.host, token, Some(tab))
        }),
    };
    drop(unverified);
    let (user, title, token, _tab) = match admitted {
        Ok(admitted) => admitted,
        Err(status) => return close(socket, &status).await,
    };
    if socket.send(Message::text(welcome(&user, title, &token).to_string())).await.is_ok()
        && !serve_calls(&server, user, socket).await
        && let Audience::Local { keys, .. } = &server.audience
    {
        // A tunnel has ended. The page sends its token again, to whichever program listens on the tunnel's port next.
        keys.revoke(&token);
    }
}

async fn close(mut socket: WebSocketStream<impl AsyncRead + AsyncWrite + Unpin>, status: &Status) {
    let (code, reason) = match status.code() {
        Code::Unauthenticated => (REFUSED, ""),
        Code::ResourceExhausted => (TRY_LATER, status.message()),
        _ => (TRY_LATER, "The managers cannot check your login"),
    };
    socket.close(Some(CloseFrame { code: code.into(), reason: reason.into() })).await.ok();
}

/// Returns the answer to a login. It has the names and numbers that the `.proto` files lack, so that the page has no copy of them.
fn welcome(user: &User, title: &str, token: &str) -> Value {
    let is_permitted = |call: &&str| swarm_proto::rights::check(&format!("/{call}"), &user.rights).is_ok();
    let state = |state: &TaskState| {
        json!({
            "number": state.number(),
            "name": state.as_str(),
            "isTerminal": state.is_terminal(),
            "consumesResources": state.consumes_resources(),
        })
    };
    let kind = |kind: &AlertKind| json!({ "number": kind.number(), "name": kind.as_str() });
    let actions = ACTIONS.iter().filter(|action| action.check_rights(&user.rights).is_ok());
    let action = |action: &Action| {
        json!({
            "command": action.command,
            "losesData": action.confirmed_flags.is_some(),
            "fixedFlags": action.fixed_flags,
            "hasFile": action.has_file,
            "hasDryRun": action.has_dry_run,
        })
    };
    json!({
        "token": token,
        "title": title,
        "user": user.name,
        "rights": user.rights.to_string(),
        "stacks": user.rights.stacks(),
        "calls": relay::CALLS.lines().filter(is_permitted).collect::<Vec<_>>(),
        "actions": actions.map(action).collect::<Vec<_>>(),
        "hasAuditLog": is_permitted(&"swarm.v1.Control/ListAuditRecords"),
        "taskStates": TaskState::ALL.iter().map(state).collect::<Vec<_>>(),
        "alertKinds": AlertKind::ALL.iter().map(kind).collect::<Vec<_>>(),
        "stackLabel": STACK_LABEL,
    })
}

/// Serves until the page closes the socket or breaks the protocol. Its calls end with it. Returns false if the connection
/// ends without a close frame.
async fn serve_calls(
    server: &Arc<Server>,
    user: User,
    mut socket: WebSocketStream<impl AsyncRead + AsyncWrite + Unpin>,
) -> bool {
    let (frames, mut outgoing) = mpsc::channel(16);
    let (sender, mut access) = watch::channel(Ok(Arc::clone(&user.cluster)));
    let mut renewal = JoinSet::new();
    renewal.spawn(follow_login(Arc::clone(&user.cluster), sender));
    let mut calls =
        Calls { server, user, channel: None, frames, open: HashMap::new(), tasks: JoinSet::new() };
    loop {
        let frame = tokio::select! {
            message = socket.next() => match message {
                // The next round closes the socket.
                Some(Ok(_)) if access.borrow().is_err() => continue,
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => continue,
                Some(Ok(Message::Binary(bytes))) => {
                    let Some((call, frame)) = frame::parse(bytes) else { return true };
                    let Err(status) = calls.receive(call, frame) else { continue };
                    frame::end(call, &status)
                }
                Some(Ok(_)) => return true,
                Some(Err(_)) | None => return false,
            },
            Some(ended) = calls.tasks.join_next() => {
                ended.ok().and_then(|call| calls.open.remove(&call));
                continue;
            }
            next = next_access(&mut access) => match next {
                // Open calls keep their connection.
                Ok(cluster) => {
                    (calls.user.cluster, calls.channel) = (cluster, None);
                    continue;
                }
                Err(status) => {
                    close(socket, &status).await;
                    return true;
                }
            },
            Some(frame) = outgoing.recv() => frame,
            () = tokio::time::sleep(HEARTBEAT) => frame::heartbeat(),
        };
        if socket.send(Message::Binary(frame)).await.is_err() {
            // A tab that is reloaded may have left before its close frame was read.
            let is_close = |message| std::future::ready(matches!(message, Ok(Message::Close(_))));
            return socket.any(is_close).await;
        }
    }
}

/// The credentials for new calls, or the reason why the login has ended.
type Access = Result<Arc<dyn Cluster>, Status>;

/// Runs beside its tab, which can stall its socket: the certificate of a login outlasts a logout.
async fn follow_login(mut cluster: Arc<dyn Cluster>, access: watch::Sender<Access>) {
    loop {
        let next = cluster.renewed().await;
        drop(access.send_replace(next.clone()));
        let Ok(next) = next else { return };
        cluster = next;
    }
}

async fn next_access(access: &mut watch::Receiver<Access>) -> Access {
    access.changed().await.map_err(|_| Status::internal("the login is no longer checked"))?;
    access.borrow().clone()
}

/// The calls of a tab.
struct Calls<'a> {
    server: &'a Arc<Server>,
    user: User,
    /// Created for the first call, which reports an error.
    channel: Option<Channel>,
    frames: mpsc::Sender<bytes::Bytes>,
    open: HashMap<u32, OpenCall>,
    tasks: JoinSet<u32>,
}

struct OpenCall {
    credit: Arc<Semaphore>,
    /// None if the call has only one request.
    input: Option<mpsc::Sender<bytes::Bytes>>,
    task: AbortHandle,
}

impl Calls<'_> {
    /// Acts on a message. Returns the status of a call that cannot be opened or continued.
    fn receive(&mut self, call: u32, frame: Frame) -> Result<(), Status> {
        match frame {
            Frame::Open(..) if self.open.contains_key(&call) => {
                return Err(Status::already_exists("the call is open"));
            }
            Frame::Open(..) if self.open.len() >= MOST_CALLS => {
                return Err(Status::resource_exhausted(format!("a tab may have {MOST_CALLS} open calls")));
            }
            Frame::Open(target, request) => {
                let channel = match &self.channel {
                    Some(channel) => channel,
                    None => self.channel.insert(self.user.cluster.connect().map_err(Status::unavailable)?),
                };
                let credit = Arc::new(Semaphore::new(WINDOW));
                let reply = Reply { call, credit: Arc::clone(&credit), frames: self.frames.clone() };
                let (input, inputs) = mpsc::channel(MOST_INPUTS);
                let input = (target.method == relay::EXEC || target.input_bytes > 0).then_some(input);
                let caller = Caller { server: Arc::clone(self.server), user: self.user.clone() };
                let task = relay::run(caller, channel.clone(), target, (request, inputs), reply);
                self.open.insert(call, OpenCall { credit, input, task: self.tasks.spawn(task) });
            }
            Frame::Cancel => self.cancel(call),
            Frame::Input(request) => {
                let input = self.open.get(&call).and_then(|open| open.input.as_ref());
                // Waiting would stall the other calls, and a gap could change the meaning of what was typed.
                if let Some(Err(TrySendError::Full(_))) = input.map(|input| input.try_send(request)) {
                    self.cancel(call);
                    return Err(Status::resource_exhausted("the program does not read its input"));
                }
            }
            Frame::Credit(bytes) => {
                if let Some(OpenCall { credit, .. }) = self.open.get(&call) {
                    credit
                        .add_permits((bytes as usize).min(WINDOW.saturating_sub(credit.available_permits())));
                }
            }
        }
        Ok(())
    }

    fn cancel(&mut self, call: u32) {
        self.open.remove(&call).iter().for_each(|open| open.task.abort());
    }
}
