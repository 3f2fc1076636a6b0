//! Bodies of requests and responses, and the lowest speed of senders.

use std::error::Error;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full};
use hyper::body::{Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep, sleep};

use crate::early_response::Upload;

/// Longest time for the next [`LEAST`] octets of a request's body. There is no limit on the whole body.
const PATIENCE: Duration = Duration::from_secs(30);
const LEAST: usize = 1024;

/// Error of any body.
pub(crate) type BodyError = Box<dyn Error + Send + Sync>;
/// Body of a request to a task, or of a response to a client.
pub(crate) type Body = UnsyncBoxBody<Bytes, BodyError>;

/// Returns a body without content.
pub(crate) fn empty() -> Body {
    Empty::new().map_err(|never| match never {}).boxed_unsync()
}

/// Returns a text as a body.
pub(crate) fn text(text: String) -> Body {
    Full::new(Bytes::from(text)).map_err(|never| match never {}).boxed_unsync()
}

/// Returns the body of a task's response.
pub(crate) fn of_task(body: Incoming) -> Body {
    body.map_err(Into::into).boxed_unsync()
}

/// Returns the body of a client's request, which fails with [`TooSlow`] if the client sends too little.
pub(crate) fn of_client(body: Upload) -> Body {
    Paced { body, timer: None, waited: Duration::ZERO, received: 0 }.boxed_unsync()
}

/// Returns the body of a gRPC request, in which a client may pause for as long as it waits for messages of the task.
pub(crate) fn of_grpc_client(body: Upload) -> Body {
    body.map_err(|e| Broken(e).into()).boxed_unsync()
}

/// Error: a client sends its request too slowly.
#[derive(Debug)]
pub(crate) struct TooSlow;

impl fmt::Display for TooSlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "less than {LEAST} bytes of the request arrived within {PATIENCE:?}")
    }
}

impl Error for TooSlow {}

/// Error: the body of a client's request ends early, or is malformed.
#[derive(Debug)]
pub(crate) struct Broken(hyper::Error);

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the request's body is malformed or incomplete")
    }
}

impl Error for Broken {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0)
    }
}

struct Paced {
    body: Upload,
    /// Runs while the proxy waits for the client, with the time at which it was started.
    timer: Option<(Pin<Box<Sleep>>, Instant)>,
    /// Time waited since the last [`LEAST`] octets. Waits for the task do not count.
    waited: Duration,
    received: usize,
}

impl hyper::body::Body for Paced {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(context) {
            this.waited += this.timer.take().map_or(Duration::ZERO, |(_, since)| since.elapsed());
            if let Some(Ok(frame)) = &frame {
                this.received += frame.data_ref().map_or(0, Bytes::len);
            }
            if this.received >= LEAST {
                (this.received, this.waited) = (0, Duration::ZERO);
            }
            return Poll::Ready(frame.map(|frame| frame.map_err(|e| Broken(e).into())));
        }
        let left = PATIENCE.saturating_sub(this.waited);
        let (timer, _) = this.timer.get_or_insert_with(|| (Box::pin(sleep(left)), Instant::now()));
        ready!(timer.as_mut().poll(context));
        Poll::Ready(Some(Err(TooSlow.into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
