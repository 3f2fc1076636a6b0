//! Stamps: the cluster version that added each method, field and enum value of the API.
//!
//! `cargo xtask gen` writes them to `gen/stamps.txt`. They are applied to encoded messages, so a new field needs no code. Protocol
//! Buffers drop unknown fields silently, so a request must not reach a program that is older than its newest stamp.

mod wire;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::BytesMut;
use futures::StreamExt;
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use prost::Message;
use prost::encoding::decode_varint;
use swarm_types::cluster::version::Version;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Request;

use crate::{MAX_MESSAGE_BYTES, rights};

/// Bytes before each message of a call: one for the compression, four for the length.
const HEADER_BYTES: usize = 5;

/// A method, field or enum value, with the version that added it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    /// First version that has it.
    pub version: Version,
    /// `Service.Method`, `Message.field` or `Enum.VALUE`.
    pub name: &'static str,
}

struct Line {
    stamp: Stamp,
    content: Content,
}

/// Content of a field, or the request of a method.
enum Content {
    Message(&'static str),
    Enum(&'static str),
    Plain,
}

/// Lines by message and field number, by enum and value, and by the path of a method and 0.
struct Stamps(BTreeMap<(&'static str, u64), Line>);

static STAMPS: LazyLock<Stamps> = LazyLock::new(|| Stamps::parse(include_str!("gen/stamps.txt")));

impl Stamps {
    /// Reads lines of the form `PARENT NUMBER NAME VERSION [message|enum TYPE]`.
    fn parse(text: &'static str) -> Stamps {
        let line = |line: &'static str| {
            let words = Vec::from_iter(line.split(' '));
            let content = match words[4..] {
                ["message", name] => Content::Message(name),
                ["enum", name] => Content::Enum(name),
                _ => Content::Plain,
            };
            let version = Version(words[3].parse().expect("the generator writes numbers"));
            let number = words[1].parse().expect("the generator writes numbers");
            ((words[0], number), Line { stamp: Stamp { version, name: words[2] }, content })
        };
        Stamps(text.lines().map(line).collect())
    }

    fn newest(&self, message: &'static str, bytes: &[u8]) -> Option<Stamp> {
        // No recursion, because the sender chooses the depth.
        let (mut open, mut newest) = (vec![(message, bytes)], None);
        while let Some((message, bytes)) = open.pop() {
            for field in wire::fields(bytes) {
                let Some(line) = self.0.get(&(message, field.number.into())) else { continue };
                newest = newest.max(Some(line.stamp));
                match line.content {
                    Content::Message(inner) => open.push((inner, field.content)),
                    Content::Enum(inner) => {
                        let mut packed = field.content;
                        let packed = std::iter::from_fn(|| decode_varint(&mut packed).ok());
                        let values = field.varint.into_iter().chain(packed);
                        newest =
                            newest.max(values.filter_map(|one| Some(self.0.get(&(inner, one))?.stamp)).max());
                    }
                    Content::Plain => {}
                }
            }
        }
        newest.filter(|stamp| stamp.version > Version::FIRST)
    }

    fn of_method(&self, path: &str) -> Option<&Line> {
        self.0
            .iter()
            .take_while(|((parent, _), _)| parent.starts_with('/'))
            .find(|(key, _)| key.0 == path)
            .map(|(_, line)| line)
    }

    async fn of_request(&self, request: Request<Body>) -> Result<(Request<Body>, Option<Stamp>), Status> {
        let path = request.uri().path();
        let Some(line) = self.of_method(path) else { return Ok((request, None)) };
        let of_method = Some(line.stamp).filter(|stamp| stamp.version > Version::FIRST);
        let (Content::Message(message), true) = (&line.content, rights::is_writing(path)) else {
            return Ok((request, of_method));
        };
        let (parts, mut body) = request.into_parts();
        let start = read_first_message(&mut body).await?.freeze();
        let newest = self.newest(message, start.get(HEADER_BYTES..).unwrap_or_default());
        let start = BodyStream::new(Full::new(start).map_err(|never| match never {}));
        let body = Body::new(StreamBody::new(start.chain(BodyStream::new(body))));
        Ok((Request::from_parts(parts, body), newest.max(of_method)))
    }
}

/// Reads a body until it has a whole message. The service refuses one that is cut off or too long.
async fn read_first_message(body: &mut Body) -> Result<BytesMut, Status> {
    let mut bytes = BytesMut::new();
    loop {
        let length = bytes
            .first_chunk()
            .map(|[_, length @ ..]: &[u8; HEADER_BYTES]| u32::from_be_bytes(*length) as usize);
        if length.is_some_and(|length| length > MAX_MESSAGE_BYTES || bytes.len() >= HEADER_BYTES + length) {
            return Ok(bytes);
        }
        let Some(frame) = body.frame().await else { return Ok(bytes) };
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
}

/// Returns a request unchanged, with its newest stamp: that of its method, or for a call that writes, of its first message.
///
/// # Errors
/// Fails if the body cannot be read.
pub async fn of_request(request: Request<Body>) -> Result<(Request<Body>, Option<Stamp>), Status> {
    STAMPS.of_request(request).await
}

/// Checks the `sender_level` of a spec that creates an object. 0 is a client that has not read one before.
///
/// # Errors
/// Fails for a client of a release that is no longer supported.
pub fn check_creation(sender_level: u32) -> Result<(), Status> {
    if sender_level == 0 { Ok(()) } else { check_sender(Version(sender_level)) }
}

/// Checks that the sender of an update knows all of `stored`, the message of the type `name` that it replaces.
///
/// # Errors
/// Fails if the update would remove a setting in silence.
pub fn check_update(name: &'static str, stored: &impl Message, sender_level: u32) -> Result<(), Status> {
    let sender = Version(sender_level);
    check_sender(sender)?;
    if sender >= Version::CURRENT {
        return Ok(());
    }
    check_known(STAMPS.newest(name, &stored.encode_to_vec()), sender)
}

fn check_known(newest: Option<Stamp>, sender: Version) -> Result<(), Status> {
    match newest.filter(|stamp| stamp.version > sender) {
        Some(Stamp { name, version }) => Err(Status::failed_precondition(format!(
            "this update would remove {name}, which the client does not know: upgrade swarmctl to {version}"
        ))),
        None => Ok(()),
    }
}

fn check_sender(sender: Version) -> Result<(), Status> {
    (sender >= Version::FIRST).ok_or_else(|| {
        Status::failed_precondition(format!(
            "this client is {sender}: upgrade swarmctl to {}. An API client must send back the `sender_level` that it \
             has read",
            Version::CURRENT
        ))
    })
}

#[cfg(test)]
mod tests;
