//! Gives each call a span for the log, and counts and times the calls of a manager.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Frame, SizeHint};
use swarm_proto::callers::ROLES;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Layer, Service};
use tracing::{Instrument, Span};

use crate::call::gate::{GateLayer, Keeper, Request, Response};
use crate::call::peer::Peer;
use crate::call::serve::{Calls, calls};
use crate::call::user_rights::rpc_path;
use crate::monitoring::metrics::Metrics;

/// Names of the status codes by number, as in the metrics of etcd and other Go servers.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Returns the method of a call, such as `Control/ListTasks`. Any client can invent paths, so those are all `unknown`.
fn method(request: &Request) -> &'static str {
    static KNOWN: LazyLock<BTreeMap<&str, &str>> = LazyLock::new(|| {
        ROLES.iter().map(|(path, _)| (*path, path.trim_start_matches("/swarm.v1."))).collect()
    });
    KNOWN.get(rpc_path(request.uri().path())).unwrap_or(&"unknown")
}

fn span(request: &Request, method: &str) -> Span {
    let identity = request.extensions().get::<Peer>().and_then(|peer| peer.identity.as_ref());
    tracing::info_span!("call", method, caller = identity.map(|identity| identity.node.as_str()))
}

/// Returns services whose calls have a span.
pub fn traced(services: Calls) -> Calls {
    calls(GateLayer(Trace).layer(services))
}

#[derive(Clone)]
struct Trace;

impl Keeper for Trace {
    async fn answer<S>(self, mut service: S, request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        let span = span(&request, method(&request));
        service.call(request).instrument(span).await
    }
}

/// Gives calls a span, and records them in the metrics.
#[derive(Clone)]
pub(crate) struct Observe(pub(crate) Arc<Metrics>);

impl Keeper for Observe {
    async fn answer<S>(self, mut service: S, request: Request) -> Result<Response, S::Error>
    where
        S: Service<Request, Response = Response, Future: Send, Error: Send> + Send,
    {
        let (method, began) = (method(&request), Instant::now());
        let span = span(&request, method);
        let mut count = Count { metrics: self.0, method, code: Code::Cancelled };
        let response = service.call(request).instrument(span.clone()).await?;
        let duration = began.elapsed();
        tracing::trace!(parent: &span, ?duration, "call answered");
        count.metrics.call_duration.with_label_values(&[method]).observe(duration.as_secs_f64());
        // A call that fails at once has its status in the headers.
        count.read(response.headers());
        Ok(response.map(|body| Body::new(Counted { body, count })))
    }
}

/// Counts a call when it is dropped, so that one whose client has gone counts too.
struct Count {
    metrics: Arc<Metrics>,
    method: &'static str,
    code: Code,
}

impl Count {
    fn read(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get(Status::GRPC_STATUS) {
            self.code = Code::from_bytes(code.as_bytes());
        }
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        let code = CODES.get(self.code as usize).unwrap_or(&"Unknown");
        self.metrics.calls.with_label_values(&[self.method, code]).inc();
    }
}

/// Body of a response, which ends with the status.
struct Counted {
    body: Body,
    count: Count,
}

impl hyper::body::Body for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => {
                frame.trailers_ref().into_iter().for_each(|trailers| self.count.read(trailers))
            }
            Some(Err(status)) => self.count.code = status.code(),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::{BodyExt, StreamBody};
    use tower::{ServiceExt, service_fn};

    use super::*;

    /// Refuses `ListNodes` at once, and answers other calls with a stream that ends with `NotFound`.
    async fn answer(request: Request) -> Result<Response, Infallible> {
        if request.uri().path().ends_with("ListNodes") {
            return Ok(Status::permission_denied("no").into_http());
        }
        let mut trailers = HeaderMap::new();
        Status::not_found("gone").add_header(&mut trailers).unwrap();
        let frames = [Frame::data(Bytes::from_static(b"x")), Frame::trailers(trailers)].map(Ok::<_, Status>);
        Ok(Response::new(Body::new(StreamBody::new(futures::stream::iter(frames)))))
    }

    #[tokio::test]
    async fn each_call_counts_once_with_its_final_code() {
        let metrics = Arc::new(Metrics::default());
        let call = |path: &str| {
            let request = http::Request::builder().uri(path).body(Body::empty()).unwrap();
            GateLayer(Observe(metrics.clone())).layer(service_fn(answer)).oneshot(request)
        };
        let count = |method: &str, code: &str| metrics.calls.with_label_values(&[method, code]).get();
        drop(call("/swarm.v1.Control/ListNodes").await);
        assert_eq!(count("Control/ListNodes", "PermissionDenied"), 1);
        drop(call("/limited/operator,stack=shop/swarm.v1.Control/ListNodes").await);
        assert_eq!(count("Control/ListNodes", "PermissionDenied"), 2, "forwarded with limited rights");
        let open = call("/swarm.v1.Control/Logs").await.unwrap();
        assert_eq!(count("Control/Logs", "NotFound"), 0, "the stream has not ended");
        open.into_body().collect().await.unwrap();
        drop(call("/swarm.v1.Control/Logs").await);
        assert_eq!([count("Control/Logs", "NotFound"), count("Control/Logs", "Canceled")], [1, 1]);
        for path in ["/a", "/swarm.v1.Control/Invented"] {
            call(path).await.unwrap().into_body().collect().await.unwrap();
        }
        assert_eq!(count("unknown", "NotFound"), 2);
    }
}
