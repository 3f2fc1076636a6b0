//! The response of a session, with a buffer for each message.
//!
//! tonic keeps a buffer of the size of the largest message for as long as a stream lasts. The first messages of a session are
//! complete sets, so that would be half a megabyte for each node of a large cluster.

use std::sync::{Arc, Mutex};

use bytes::{BufMut, Bytes};
use futures::{Stream, StreamExt, stream};
use http::{HeaderMap, HeaderValue};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use swarm_proto::v1;
use tonic::Status;
use tonic::body::Body;

use crate::call::gate::Response;

/// Bytes before a gRPC message: whether it is compressed, and its length.
const PREFIX: usize = 5;

/// Extension of a response: the body that [`insert`] puts in place of tonic's.
#[derive(Clone)]
pub(crate) struct SessionBody(Arc<Mutex<Option<Body>>>);

impl SessionBody {
    pub(crate) fn new(messages: impl Stream<Item = v1::SessionMessage> + Send + 'static) -> SessionBody {
        let success = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
        let frames =
            messages.map(|message| frame(&message)).chain(stream::iter([Ok(Frame::trailers(success))]));
        SessionBody(Arc::new(Mutex::new(Some(Body::new(StreamBody::new(frames))))))
    }
}

fn frame(message: &v1::SessionMessage) -> Result<Frame<Bytes>, Status> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(length.try_into().map_err(|_| Status::resource_exhausted("a message exceeds 4 GiB"))?);
    message.encode(&mut bytes).expect("a vector has room for every message");
    Ok(Frame::data(bytes.into()))
}

/// Returns the response with the body of its session, if it has one.
pub(crate) fn insert(mut response: Response) -> Response {
    let session = response.extensions_mut().remove::<SessionBody>();
    if let Some(body) = session.and_then(|session| swarm_sys::lock(&session.0).take()) {
        *response.body_mut() = body;
    }
    response
}
