//! Binary messages of the WebSocket: a kind (1 byte), the number of a call (4 bytes, big-endian) and a payload.
//! `web/page/src/connection/socket.ts` is the other end.

use bytes::{Buf, BufMut, Bytes};
use serde::Deserialize;
use serde_json::json;
use tonic::Status;

/// From the page. The payload is a line of JSON ([`Target`]), followed by the request.
const OPEN: u8 = 0;
/// To the page: bytes of the response, with the framing of gRPC.
const DATA: u8 = 1;
/// To the page: the status as JSON.
const END: u8 = 2;
/// From the page.
const CANCEL: u8 = 3;
/// From the page: the number of bytes that it has processed (4 bytes, big-endian).
const CREDIT: u8 = 4;
/// To the page, which cannot see the pings of WebSocket.
const HEARTBEAT: u8 = 5;
/// From the page: a further request of a call that takes a stream, or a part of a command's standard input.
const INPUT: u8 = 6;

/// The method of a call, and all metadata that a page may set.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct Target {
    /// Such as `swarm.v1.Control/Watch`.
    pub(crate) method: String,
    /// ID of the node, for a call of `NodeApi`.
    pub(crate) node: Option<String>,
    /// A manager may answer from its own state.
    #[serde(default)]
    pub(crate) stale: bool,
    /// Size of a command's standard input, which follows in further messages.
    #[serde(default, rename = "inputBytes")]
    pub(crate) input_bytes: usize,
}

/// A message from the page.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Open(Target, Bytes),
    Cancel,
    Credit(u32),
    Input(Bytes),
}

/// Returns the number of the call and the message; `None` if it is malformed.
pub(crate) fn parse(mut bytes: Bytes) -> Option<(u32, Frame)> {
    let (kind, call) = (bytes.try_get_u8().ok()?, bytes.try_get_u32().ok()?);
    let frame = match kind {
        OPEN => {
            let line = bytes.split_to(bytes.iter().position(|byte| *byte == b'\n')? + 1);
            Frame::Open(serde_json::from_slice(&line).ok()?, bytes)
        }
        CANCEL => Frame::Cancel,
        CREDIT => Frame::Credit(bytes.try_get_u32().ok()?),
        INPUT => Frame::Input(bytes),
        _ => return None,
    };
    Some((call, frame))
}

pub(crate) fn data(call: u32, bytes: &[u8]) -> Bytes {
    encode(DATA, call, bytes)
}

pub(crate) fn end(call: u32, status: &Status) -> Bytes {
    encode(
        END,
        call,
        json!({ "code": i32::from(status.code()), "message": status.message() }).to_string().as_bytes(),
    )
}

pub(crate) fn heartbeat() -> Bytes {
    encode(HEARTBEAT, 0, &[])
}

/// Returns a message with the framing of gRPC: a flag for compression and the length, laid out like our own header.
pub(crate) fn grpc(message: &[u8]) -> Bytes {
    encode(0, u32::try_from(message.len()).unwrap_or(u32::MAX), message)
}

fn encode(first: u8, number: u32, payload: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(5 + payload.len());
    bytes.put_u8(first);
    bytes.put_u32(number);
    bytes.put_slice(payload);
    bytes.into()
}

#[cfg(test)]
pub(crate) mod page {
    //! Messages as a page writes them.

    use super::*;

    pub(crate) fn open(call: u32, target: &serde_json::Value, request: &[u8]) -> Bytes {
        encode(OPEN, call, &[format!("{target}\n").as_bytes(), request].concat())
    }

    pub(crate) fn credit(call: u32, bytes: u32) -> Bytes {
        encode(CREDIT, call, &bytes.to_be_bytes())
    }

    pub(crate) fn input(call: u32, request: &[u8]) -> Bytes {
        encode(INPUT, call, request)
    }

    pub(crate) fn cancel(call: u32) -> Bytes {
        encode(CANCEL, call, &[])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_call_is_read_back_and_no_part_of_it_panics(call: u32, method: String, request: Vec<u8>, at: usize, byte: u8) {
            let bytes = page::open(call, &json!({ "method": method }), &request);
            let header = bytes.len() - request.len();
            let expected = Frame::Open(Target { method, node: None, stale: false, input_bytes: 0 }, request.into());
            prop_assert_eq!(parse(bytes.clone()), Some((call, expected)));
            prop_assert_eq!(parse(bytes.slice(..at % header)), None);
            let mut damaged = bytes.to_vec();
            damaged[at % bytes.len()] = byte;
            parse(damaged.into());
        }
    }
}
