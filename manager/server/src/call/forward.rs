//! Forwards calls from a manager that does not lead to the leader: unchanged, without decoding them, including streams.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderValue;
use http_body_util::{BodyExt, Full, Limited};
use swarm_proto::refusal::Refusal;
use swarm_proto::{LEADER_METADATA, MAX_MESSAGE_BYTES, STALE_METADATA, Traffic};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{Service, ServiceExt};

use crate::call::gate::{Keeper, Request, Response};
use crate::call::leadership::{Leadership, Target, not_leader};
use crate::call::{admin_certificate, status, streamed};
use crate::monitoring::task_access;

/// Header of a forwarded call: it is not forwarded again.
pub(crate) const FORWARDED: &str = "swarm-forwarded";
/// Time for which a call waits for the end of an election.
const ELECTION_PATIENCE: Duration = Duration::from_secs(5);

/// Time for which a call that only reads is repeated, with a pause in between.
const READ_PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
/// Longest request to the certificate authority that is forwarded, in bytes.
const CA_BYTES: usize = 64 << 10;

/// Calls that only the leader can answer; any manager answers the others itself.
const LEADERS: &[&str] = &[
    "/swarm.v1.Control/",
    "/swarm.v1.NodeApi/",
    "/swarm.v1.Ca/JoinCluster",
    "/swarm.v1.Raft/JoinGroup",
    "/swarm.v1.WebAdmin/",
    "/swarm.v1.WebLogin/AcceptInvitation",
    "/swarm.v1.WebLogin/BeginSso",
    "/swarm.v1.WebLogin/FinishSso",
    "/swarm.v1.WebLogin/LogOut",
];

/// Calls of these that any manager may answer from its own state, if the caller requests it ([`STALE_METADATA`]):
/// without a quorum there is no leader.
const FROM_ANYBODY: [&str; 14] = [
    "ListAddresses",
    "GetCluster",
    "ListNodes",
    "GetNode",
    "ListServices",
    "GetService",
    "ListNetworks",
    "GetNetwork",
    "ListTasks",
    "GetTask",
    "GetReasons",
    "ListVerdicts",
    "ListVolumes",
    "GetVolume",
];

fn may_be_stale(path: &str) -> bool {
    path.strip_prefix("/swarm.v1.Control/").is_some_and(|rpc| FROM_ANYBODY.contains(&rpc))
}

/// Forwards the calls that only the leader can answer to the manager in `leadership`.
#[derive(Clone)]
pub(crate) struct Forward {
    pub(crate) leadership: Arc<dyn Leadership>,
}

impl Keeper for Forward {
    async fn answer<S>(self, mut service: S, request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        let path = request.uri().path();
        let from_here = request.headers().contains_key(STALE_METADATA) && may_be_stale(path);
        match !from_here && LEADERS.iter().any(|prefix| path.starts_with(prefix)) {
            true => route(service, self.leadership, request).await,
            false => service.call(request).await,
        }
    }
}

async fn route<S>(
    mut inner: S,
    leadership: Arc<dyn Leadership>,
    request: Request,
) -> Result<Response, S::Error>
where
    S: Service<Request, Response = Response>,
{
    let forwarded = request.headers().contains_key(FORWARDED);
    let mut request = match Attempts::of(request).await {
        Ok(attempts) => attempts,
        Err(refusal) => return Ok(refusal.into_http()),
    };
    loop {
        let (addr, response) = match leadership.target(ELECTION_PATIENCE).await {
            Target::Here => {
                let response = inner.call(request.next()).await?;
                if forwarded || !is_elsewhere(&response) || !request.may_repeat(false) {
                    return Ok(response);
                }
                // The leader has changed a moment ago.
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Target::There(addr) if forwarded => return Ok(not_leader(&addr).into_http()),
            Target::There(addr) => {
                let channel = leadership.channel(&addr, request.traffic());
                let response = tokio::select! {
                    response = pass_on(&channel, &addr, request.next()) => response,
                    // A leader that has lost its power returns no error: its successor becomes known first.
                    () = leadership.moved_from(&addr) => Err(Lost { status: leader_changed(), sent: true }),
                };
                (addr, response)
            }
            Target::Nowhere(why) => {
                return Ok(Refusal::NoLeader.mark(status::without_quorum(why)).into_http());
            }
        };
        match response {
            // The caller may read a long stream: the end of the leader is detected here first.
            Ok(response) if request.kept.is_none() => {
                let moved = Arc::clone(&leadership);
                let ended = async move { moved.moved_from(&addr).await };
                return Ok(streamed::or_else(response, ended, leader_changed));
            }
            // This manager no longer leads, and has not processed the call.
            Ok(response) if is_elsewhere(&response) && request.may_repeat(false) => {
                tracing::debug!(leader.addr = addr, "forwarding the call to the next leader");
            }
            Ok(response) => return Ok(response),
            Err(lost) if !request.may_repeat(lost.sent) => return Ok(lost.status.into_http()),
            Err(lost) => tracing::debug!(leader.addr = addr, error = %lost.status, "call lost, will retry"),
        }
        // The old leader may still count as the leader for a moment.
        tokio::time::sleep(PAUSE).await;
    }
}

/// A call that got no answer.
struct Lost {
    status: Status,
    /// True if the leader may have processed the call.
    sent: bool,
}

/// A call that is forwarded: more than once if it only reads, or if it did not reach the leader.
struct Attempts {
    reads: bool,
    whole: Option<Request>,
    kept: Option<(http::request::Parts, Bytes)>,
    until: Instant,
}

impl Attempts {
    /// Keeps the bytes of calls without a stream, which are small, so that they can be repeated.
    async fn of(request: Request) -> Result<Attempts, Status> {
        let until = Instant::now() + READ_PATIENCE;
        let rpc = request.uri().path().rsplit('/').next().unwrap_or_default();
        let reads = rpc.starts_with("Get") || rpc.starts_with("List");
        // The input of these calls is a stream: it is not complete before the answer begins.
        if rpc == "LoadImage" || request.uri().path().starts_with("/swarm.v1.NodeApi/") {
            return Ok(Attempts { reads, whole: Some(request), kept: None, until });
        }
        let (parts, body) = request.into_parts();
        // Clients without a certificate may only send short requests.
        let is_open =
            ["/swarm.v1.Ca/", "/swarm.v1.WebLogin/"].iter().any(|open| parts.uri.path().starts_with(open));
        let limit = if is_open { CA_BYTES } else { MAX_MESSAGE_BYTES };
        let bytes = Limited::new(body, limit).collect().await;
        let bytes = bytes.map_err(|e| Status::out_of_range(format!("read the request: {e}")))?.to_bytes();
        Ok(Attempts { reads, whole: None, kept: Some((parts, bytes)), until })
    }

    /// Returns `Bulk` for images that are sent and logs that are read.
    fn traffic(&self) -> Traffic {
        let answer_is_long = |(parts, _): &(http::request::Parts, Bytes)| parts.uri.path().ends_with("/Logs");
        if self.kept.as_ref().is_none_or(answer_is_long) { Traffic::Bulk } else { Traffic::Calls }
    }

    fn may_repeat(&self, sent: bool) -> bool {
        self.kept.is_some() && (self.reads || !sent) && Instant::now() < self.until
    }

    fn next(&mut self) -> Request {
        match (&self.kept, self.whole.take()) {
            (Some((parts, bytes)), _) => {
                http::Request::from_parts(parts.clone(), Body::new(Full::new(bytes.clone())))
            }
            (None, Some(request)) => request,
            (None, None) => unreachable!("a call that is not kept is made once"),
        }
    }
}

async fn pass_on(channel: &Channel, addr: &str, mut request: Request) -> Result<Response, Lost> {
    request.headers_mut().insert(FORWARDED, HeaderValue::from_static("1"));
    if let Some(user) = task_access::user(&request).and_then(|user| user.parse().ok()) {
        request.headers_mut().insert(task_access::USER, user);
    }
    let certificate = admin_certificate::of_call(request.extensions(), request.headers());
    admin_certificate::pass_on(certificate.as_ref(), request.headers_mut());
    crate::call::user_rights::pass_on(&mut request).map_err(|status| Lost { status, sent: false })?;
    // The identity of this connection's client does not apply to the next connection.
    request.extensions_mut().clear();
    let response = channel.clone().oneshot(request).await.map_err(|e| {
        let cause = std::error::Error::source(&e).map(|s| format!(": {s}")).unwrap_or_default();
        let (text, sent) = (format!("forward the call to the leader at {addr}: {e}{cause}"), !never_left(&e));
        let status = if sent { Status::deadline_exceeded(text) } else { Status::unavailable(text) };
        Lost { status, sent }
    })?;
    // The manager at `addr` is stopping or starting, or has lost its role. Its successor can process the call.
    match Status::from_header_map(response.headers()).map(|status| (Refusal::of(&status), status)) {
        Some((Some(Refusal::NoLeader), status)) => Err(Lost { status, sent: false }),
        Some((Some(Refusal::NotAManager), _)) => {
            let status = Status::unavailable(format!("the manager at {addr} is no longer the leader"));
            Err(Lost { status, sent: false })
        }
        _ => Ok(response),
    }
}

/// True if there was no connection: the call cannot have reached the leader.
fn never_left(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(e) = cause {
        let io = e.downcast_ref::<std::io::Error>();
        if e.is::<tonic::ConnectError>()
            || io.is_some_and(|io| io.kind() == std::io::ErrorKind::ConnectionRefused)
        {
            return true;
        }
        cause = e.source();
    }
    false
}

/// Returns the error for a lost leader. Not `Unavailable`, because that means that nothing was done.
fn leader_changed() -> Status {
    Status::deadline_exceeded(
        "the leader changed before it responded, so the command may or may not have been applied: check, \
         and run it again if needed",
    )
}

/// True if the response is that of [`not_leader`].
fn is_elsewhere(response: &Response) -> bool {
    let refused = response.headers().get("grpc-status").is_some_and(|code| code == "9");
    refused && response.headers().contains_key(LEADER_METADATA)
}

#[cfg(test)]
mod tests {
    use std::io::{Error, ErrorKind};

    use hyper_util::rt::TokioIo;
    use tokio::io::DuplexStream;

    use super::*;

    /// A host without power does not even refuse connections.
    #[tokio::test]
    async fn a_call_that_found_no_connection_was_not_sent() {
        for kind in [ErrorKind::TimedOut, ErrorKind::HostUnreachable, ErrorKind::ConnectionRefused] {
            let refusing = tower::service_fn(move |_: http::Uri| async move {
                Err::<TokioIo<DuplexStream>, Error>(Error::from(kind))
            });
            let endpoint = tonic::transport::Endpoint::from_static("http://leader");
            let channel = endpoint.connect_with_connector_lazy(refusing);
            let lost = pass_on(&channel, "leader", Request::new(Body::empty())).await.err().unwrap();
            assert!(!lost.sent, "{kind}: {}", lost.status);
            assert_eq!(lost.status.code(), tonic::Code::Unavailable, "{kind}");
        }
    }
}
