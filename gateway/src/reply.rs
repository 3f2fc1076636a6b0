//! HTTP answers.

use bytes::Bytes;
use futures::Stream;
use futures::StreamExt;
use futures::future::BoxFuture;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, StreamBody};
use hyper::body::Frame;
use serde::Serialize;
use serde_json::{Value, json};

use crate::problem::Problem;

/// Error that ends a body early, so that the client notices that a part is missing.
pub(crate) type Broken = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Body = UnsyncBoxBody<Bytes, Broken>;
pub(crate) type Reply = Response<Body>;
/// Task that uses the raw connection after an answer that accepts an upgrade.
pub(crate) type Session = BoxFuture<'static, ()>;

pub(crate) fn with(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let body = Full::new(body.into()).map_err(|never| match never {}).boxed_unsync();
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}

pub(crate) fn json(value: &Value) -> Reply {
    typed(value)
}

/// Does the same as [`json()`] for a typed response.
pub(crate) fn typed(response: &impl Serialize) -> Reply {
    // `to_string` would pass each token through a formatter.
    with(StatusCode::OK, "application/json", serde_json::to_vec(response).expect("all keys are strings"))
}

pub(crate) fn created(value: &Value) -> Reply {
    with(StatusCode::CREATED, "application/json", value.to_string())
}

/// Returns an answer without a body.
pub(crate) fn empty(status: StatusCode) -> Reply {
    let mut reply = Response::new(Empty::new().map_err(|never| match never {}).boxed_unsync());
    *reply.status_mut() = status;
    reply
}

pub(crate) fn problem(problem: &Problem) -> Reply {
    with(problem.status, "application/json", json!({"message": problem.message}).to_string())
}

/// Returns an answer whose body ends when `parts` ends.
pub(crate) fn stream(
    content_type: &'static str,
    parts: impl Stream<Item = Result<Bytes, Broken>> + Send + 'static,
) -> Reply {
    let mut reply =
        Response::new(BodyExt::boxed_unsync(StreamBody::new(parts.map(|part| part.map(Frame::data)))));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}
