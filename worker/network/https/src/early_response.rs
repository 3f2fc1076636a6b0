//! Delivers a response that comes before the end of its request, such as the refusal of a large upload (RFC 9112, 9.5 and 9.6).

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::timeout;

/// Limits of [`linger`], as in nginx: for the next bytes, and in total.
const SILENCE: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(30);

/// Discards the rest of a client's request. Closing a socket with unread data resets the connection, and a client that is
/// still sending would fail before it reads the response.
pub(crate) async fn linger(mut client: impl AsyncRead + Unpin) {
    let mut buffer = vec![0; 16 << 10];
    let discard = async { while let Ok(Ok(1..)) = timeout(SILENCE, client.read(&mut buffer)).await {} };
    let _expired = timeout(LONGEST, discard).await;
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
