//! Detects that a connection by HTTP/1.1 is idle, so that it can wait for its next request without hyper.
//!
//! hyper keeps 8 kB for reading and 8 kB for writing as long as it has a connection, and has no call that frees them or shows
//! its state. But it starts its timer for the next head exactly when both messages of the last exchange are complete.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::rt::{Sleep, Timer};
use swarm_sys::lock;
use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// Connection of a client, with or without TLS.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// Ready when a read is likely to return octets or the end of the stream. Takes no octet from the stream.
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>>;
}

impl Transport for TcpStream {
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read_ready(context)
    }
}

impl Transport for Box<TlsStream<TcpStream>> {
    fn poll_readable(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut **self).poll_fill_buf(context).map_ok(|_| ())
    }
}

/// State of hyper on a connection, as its timer, its service and its stream observe it. All of them run in one task.
#[derive(Default)]
pub(crate) struct Progress {
    awaits_head: AtomicBool,
    has_new_request: AtomicBool,
    has_unsent: AtomicBool,
    has_body: AtomicBool,
    /// End of the last response.
    idle_since: Mutex<Option<tokio::time::Instant>>,
}

impl Progress {
    /// Called when the head of a request has arrived.
    pub(crate) fn begin_request(&self, has_body: bool) {
        self.has_body.store(has_body, Ordering::Relaxed);
        self.awaits_head.store(false, Ordering::Relaxed);
        self.has_new_request.store(true, Ordering::Relaxed);
    }

    /// True if a request has begun since the last call.
    pub(crate) fn take_request(&self) -> bool {
        self.has_new_request.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn idle_since(&self) -> Option<tokio::time::Instant> {
        *lock(&self.idle_since)
    }

    pub(crate) fn set_idle_since(&self, at: tokio::time::Instant) {
        *lock(&self.idle_since) = Some(at);
    }

    /// True while no request is under way.
    pub(crate) fn awaits_head(&self) -> bool {
        self.awaits_head.load(Ordering::Relaxed)
    }

    /// True if the client may still be sending the body of a request.
    pub(crate) fn may_be_uploading(&self) -> bool {
        self.has_body.load(Ordering::Relaxed) && !self.awaits_head()
    }

    /// True if the kernel has all that hyper has written, and hyper does not close the connection.
    pub(crate) fn is_flushed(&self) -> bool {
        !self.has_unsent.load(Ordering::Relaxed)
    }
}

/// hyper's timer for the head of a request. It never expires: the limit must also hold while hyper does not have the connection.
pub(crate) struct HeadTimer(pub(crate) Arc<Progress>);

impl Timer for HeadTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        self.0.awaits_head.store(true, Ordering::Relaxed);
        Box::pin(Endless)
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(Duration::MAX)
    }
}

struct Endless;

impl Future for Endless {
    type Output = ();

    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}

impl Sleep for Endless {}

/// Connection that hyper gets for each series of requests.
pub(crate) struct ClientStream<T> {
    transport: T,
    /// Beginning of the next head, which hyper had read when it gave the connection back.
    unread: Bytes,
    pub(crate) progress: Arc<Progress>,
}

impl<T: Transport> ClientStream<T> {
    pub(crate) fn new(transport: T) -> Self {
        ClientStream { transport, unread: Bytes::new(), progress: Arc::default() }
    }

    /// Makes these octets the next ones to be read. They are copied: a part of hyper's buffer would keep all of it.
    pub(crate) fn put_back(&mut self, octets: &[u8]) {
        self.unread = Bytes::from([octets, &self.unread[..]].concat());
    }

    /// Waits until the client sends something, or closes the connection.
    pub(crate) async fn readable(&mut self) -> io::Result<()> {
        if !self.unread.is_empty() {
            return Ok(());
        }
        poll_fn(|context| self.transport.poll_readable(context)).await
    }

    /// Returns the transport for an operation after which it must be flushed.
    fn for_writing(&mut self) -> Pin<&mut T> {
        self.progress.has_unsent.store(true, Ordering::Relaxed);
        Pin::new(&mut self.transport)
    }
}

impl<T: Transport> AsyncRead for ClientStream<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.unread.is_empty() {
            return Pin::new(&mut this.transport).poll_read(context, buffer);
        }
        let length = this.unread.len().min(buffer.remaining());
        buffer.put_slice(&this.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<T: Transport> AsyncWrite for ClientStream<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, octets: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().for_writing().poll_write(context, octets)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().for_writing().poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.for_writing().poll_flush(context))?;
        this.progress.has_unsent.store(false, Ordering::Relaxed);
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().for_writing().poll_shutdown(context)
    }
}
