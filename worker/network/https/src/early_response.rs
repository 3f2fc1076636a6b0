//! Delivers a response that comes before the end of its request, such as the refusal of a large upload (RFC 9112, 9.5 and 9.6).

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

/// Limits of [`linger`], as in nginx: for the next bytes, and in total.
const SILENCE: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(30);
/// Time for which an [`Upload`] is discarded. It is short, because some clients show the response only after the reset.
const BEFORE_RESET: Duration = Duration::from_secs(2);

/// Discards the rest of a client's request. Closing a socket with unread data resets the connection, and a client that is
/// still sending would fail before it reads the response.
pub(crate) async fn linger(mut client: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; 16 << 10];
    let discard = async { while let Ok(Ok(1..)) = timeout(SILENCE, client.read(&mut buffer)).await {} };
    let _expired = timeout(LONGEST, discard).await;
}

/// Body of a client's request. With HTTP/2, dropping an unfinished body resets its stream, and curl 7.88 then discards a
/// response that it has not processed yet. So the rest is read for a moment first.
pub(crate) struct Upload {
    /// None only while it is dropped.
    body: Option<Incoming>,
    /// Runs the reading of the rest; none if there is no need for it.
    tasks: Option<TaskTracker>,
}

impl Upload {
    pub(crate) fn new(body: Incoming, tasks: Option<&TaskTracker>) -> Upload {
        Upload { tasks: tasks.filter(|_| !body.is_end_stream()).cloned(), body: Some(body) }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if let (Some(mut body), Some(tasks)) = (self.body.take_if(|body| !body.is_end_stream()), &self.tasks)
        {
            tasks.spawn(async move {
                timeout(BEFORE_RESET, async { while let Some(Ok(_)) = body.frame().await {} }).await
            });
        }
    }
}

/// Connection to a task that reports no write error while there may be a response to read. hyper gives up at the first error.
pub(crate) struct TaskStream<S> {
    stream: S,
    is_read_to_end: bool,
}

impl<S> TaskStream<S> {
    pub(crate) fn new(stream: S) -> Self {
        TaskStream { stream, is_read_to_end: false }
    }

    /// Replaces the error of a closed connection by `discarded`.
    fn tolerate<T>(&self, result: io::Result<T>, discarded: T) -> Poll<io::Result<T>> {
        let is_closed =
            |e: &io::Error| matches!(e.kind(), ErrorKind::BrokenPipe | ErrorKind::ConnectionReset);
        Poll::Ready(
            result.or_else(|e| if is_closed(&e) && !self.is_read_to_end { Ok(discarded) } else { Err(e) }),
        )
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TaskStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        self.is_read_to_end |= buffer.filled().len() == before;
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TaskStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.tolerate(written, bytes.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, parts));
        self.tolerate(written, parts.iter().map(|part| part.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = ready!(Pin::new(&mut self.stream).poll_flush(context));
        self.tolerate(flushed, ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
