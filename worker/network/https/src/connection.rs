//! Connections to tasks, kept open for further requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use swarm_sys::lock;
use swarm_types::domain::access::Tls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use crate::body::Body;
use crate::early_response::TaskStream;
use crate::outlier::Outliers;
use crate::task_tls;

/// Time limit for the TLS handshake with a task.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Time after which an idle connection is not used again.
const IDLE: Duration = Duration::from_secs(30);
/// The same for a request that cannot be repeated, and so fails if the task closes the connection at that moment. Servers close
/// idle connections after 2 seconds (Gunicorn) or later.
pub(crate) const BRIEFLY_IDLE: Duration = Duration::from_secs(1);
/// Number of earlier connections that must still be open for such a request. Some servers, such as that of BusyBox, close each
/// one a moment after its response without announcing it.
const RECENT: usize = 8;
/// Most connections to one task that are kept.
const MOST_KEPT: usize = 256;
/// Most headers of a response.
const MOST_HEADERS: usize = 500;

/// Connection on which requests can be sent, one after the other.
pub(crate) type Sender = SendRequest<Body>;

/// Connection on which many requests can be sent at a time.
pub(crate) type SharedSender = http2::SendRequest<Body>;

/// Connections by the address of the task.
#[derive(Debug, Default)]
pub(crate) struct Connections {
    /// Connections with the time of their last response, which may still be arriving. The oldest comes first.
    kept: Mutex<BTreeMap<SocketAddr, VecDeque<(Instant, Sender)>>>,
    /// Connections for gRPC, which needs HTTP/2.
    shared: Mutex<BTreeMap<SocketAddr, SharedSender>>,
    running: TaskTracker,
    /// TLS of all these connections.
    tls: Option<Tls>,
    pub(crate) outliers: Arc<Outliers>,
}

impl Connections {
    /// Returns connections that use TLS, and share the outliers with these.
    pub(crate) fn with_tls(&self, tls: Tls) -> Connections {
        Connections { tls: Some(tls), outliers: Arc::clone(&self.outliers), ..Connections::default() }
    }

    /// Returns an idle connection to a task, which may close it at any moment. A request that is not repeatable gets one only
    /// if that is unlikely.
    pub(crate) fn idle(&self, to: SocketAddr, is_repeatable: bool) -> Option<Sender> {
        let mut kept = lock(&self.kept);
        let open = kept.get_mut(&to)?;
        let at = open.iter().rposition(|(_, sender)| sender.is_ready())?;
        let idle = open[at].0.elapsed();
        let closes_soon = || open.range(..at).rev().take(RECENT).any(|(_, sender)| sender.is_closed());
        let is_usable = if is_repeatable { idle < IDLE } else { idle < BRIEFLY_IDLE && !closes_soon() };
        if !is_usable {
            return None;
        }
        open.remove(at).map(|(_, sender)| sender)
    }

    /// Begins HTTP/1.1 on a new connection to a task.
    pub(crate) async fn open(&self, stream: TcpStream) -> io::Result<Sender> {
        let Some(tls) = &self.tls else { return self.begin_http1(stream).await };
        // In a box, so that requests without TLS need no memory for it.
        Box::pin(async move {
            let stream = timeout(HANDSHAKE, task_tls::connect(stream, tls, task_tls::HTTP1)).await??;
            self.begin_http1(Box::new(stream)).await
        })
        .await
    }

    async fn begin_http1<S>(&self, stream: S) -> io::Result<Sender>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let stream = TokioIo::new(TaskStream::new(stream));
        let (sender, connection) =
            Builder::new().max_headers(MOST_HEADERS).handshake(stream).await.map_err(io::Error::other)?;
        // Errors are returned with the request that they concern.
        self.running.spawn(async move { drop(connection.with_upgrades().await) });
        Ok(sender)
    }

    /// Returns the open connection to a task for gRPC.
    pub(crate) fn shared(&self, to: SocketAddr) -> Option<SharedSender> {
        lock(&self.shared).get(&to).filter(|sender| !sender.is_closed()).cloned()
    }

    /// Begins HTTP/2 on a new connection to a task, and keeps it for gRPC.
    pub(crate) async fn open_shared(&self, to: SocketAddr, stream: TcpStream) -> io::Result<SharedSender> {
        let Some(tls) = &self.tls else { return self.begin_http2(to, stream).await };
        Box::pin(async move {
            let stream = timeout(HANDSHAKE, task_tls::connect(stream, tls, task_tls::HTTP2)).await??;
            self.begin_http2(to, Box::new(stream)).await
        })
        .await
    }

    async fn begin_http2<S>(&self, to: SocketAddr, stream: S) -> io::Result<SharedSender>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let handshake = http2::Builder::new(TokioExecutor::new()).handshake(TokioIo::new(stream));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        self.running.spawn(async move { drop(connection.await) });
        lock(&self.shared).insert(to, sender.clone());
        Ok(sender)
    }

    /// Keeps a connection for another request, from when the response has been read. Nothing waits for that: a task of the
    /// runtime for each response would cost more than a search.
    pub(crate) fn keep(&self, to: SocketAddr, sender: Sender) {
        let mut kept = lock(&self.kept);
        let open = kept.entry(to).or_default();
        // A response that is still arriving is completed all the same.
        while open.len() >= MOST_KEPT || open.front().is_some_and(|(since, _)| since.elapsed() >= IDLE) {
            open.pop_front();
        }
        open.push_back((Instant::now(), sender));
    }

    /// Closes the connections to all other tasks as soon as they are idle, and those that have been idle for too long.
    pub(crate) fn keep_only(&self, tasks: &BTreeSet<SocketAddr>) {
        lock(&self.shared).retain(|task, sender| tasks.contains(task) && !sender.is_closed());
        lock(&self.kept).retain(|task, open| {
            open.retain(|(since, _)| since.elapsed() < IDLE);
            tasks.contains(task) && !open.is_empty()
        });
    }
}
