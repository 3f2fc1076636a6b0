//! The response of a session, with a buffer for each message, or for each part of a large one.
//!
//! tonic keeps a buffer of the size of the largest message for as long as a stream lasts. The first messages of a session are
//! complete sets, so that would be half a megabyte for each node of a large cluster.

use std::mem::take;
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
use v1::session_message::Message as Kind;

use crate::call::gate::Response;

/// Bytes before a gRPC message: whether it is compressed, and its length.
const PREFIX: usize = 5;

/// Changes of networks that are encoded at a time. After a change of the leader, thousands of nodes each wait for megabytes
/// of them, which are shared until then.
const CHANGES: usize = 256;

/// Extension of a response: the body that [`insert`] puts in place of tonic's.
#[derive(Clone)]
pub(crate) struct SessionBody(Arc<Mutex<Option<Body>>>);

impl SessionBody {
    pub(crate) fn new(messages: impl Stream<Item = v1::SessionMessage> + Send + 'static) -> SessionBody {
        let success = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
        let data =
            messages.flat_map(|message| stream::iter(encode(message))).map(|bytes| bytes.map(Frame::data));
        let frames = data.chain(stream::iter([Ok(Frame::trailers(success))]));
        SessionBody(Arc::new(Mutex::new(Some(Body::new(StreamBody::new(frames))))))
    }
}

/// Returns the bytes of a gRPC message, which are only made when they are needed.
fn encode(message: v1::SessionMessage) -> impl Iterator<Item = Result<Bytes, Status>> {
    let parts = split(message);
    let mut length = Some(parts.iter().map(Message::encoded_len).sum::<usize>());
    parts.into_iter().map(move |part| {
        let mut bytes = Vec::with_capacity(PREFIX + part.encoded_len());
        if let Some(length) = length.take() {
            bytes.put_u8(0);
            bytes.put_u32(
                length.try_into().map_err(|_| Status::resource_exhausted("a message exceeds 4 GiB"))?,
            );
        }
        part.encode(&mut bytes).expect("a vector has room for every message");
        Ok(bytes.into())
    })
}

/// Returns parts whose concatenated encodings are decoded as the message: Protocol Buffers merges them.
fn split(mut message: v1::SessionMessage) -> Vec<v1::SessionMessage> {
    let mut rest = match &mut message.message {
        Some(Kind::Networks(networks)) if networks.changes.len() > CHANGES => take(&mut networks.changes),
        Some(_) | None => Vec::new(),
    }
    .into_iter();
    let mut parts = vec![message];
    while rest.len() > 0 {
        let networks = v1::Networks { changes: rest.by_ref().take(CHANGES).collect(), ..Default::default() };
        parts.push(v1::SessionMessage { message: Some(Kind::Networks(networks)) });
    }
    parts
}

/// Returns the response with the body of its session, if it has one.
pub(crate) fn insert(mut response: Response) -> Response {
    let session = response.extensions_mut().remove::<SessionBody>();
    if let Some(body) = session.and_then(|session| swarm_sys::lock(&session.0).take()) {
        *response.body_mut() = body;
    }
    response
}

#[cfg(test)]
mod tests {
    use bytes::Buf;

    use super::*;

    #[test]
    fn a_large_message_is_encoded_in_parts_and_decoded_as_one() {
        for (count, parts) in [(0, 1), (CHANGES, 1), (3 * CHANGES + 1, 5)] {
            let changes = (0..count).map(|n| Bytes::from(n.to_string())).collect();
            let networks = v1::Networks { applies_to: Some(3), results_in: 4, changes };
            let message = v1::SessionMessage { message: Some(Kind::Networks(networks)) };
            let encoded: Vec<Bytes> = encode(message.clone()).map(Result::unwrap).collect();
            assert_eq!(encoded.len(), parts);
            let mut bytes = Bytes::from(encoded.concat());
            assert_eq!((bytes.get_u8(), bytes.get_u32() as usize), (0, bytes.len()));
            assert_eq!(v1::SessionMessage::decode(bytes).unwrap(), message);
        }
    }
}
