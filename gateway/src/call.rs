//! A client's HTTP request with parsed path, version and parameters.

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt};
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyDataStream, BodyExt, Limited};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use swarm_gateway_model::filter::Filters;

use crate::filter;
use crate::problem::{Outcome, Problem};

/// Newest and oldest supported version of the API.
pub(crate) const NEWEST: (u32, u32) = (1, 50);
pub(crate) const OLDEST: (u32, u32) = (1, 24);
/// Maximum size of a JSON body. A config may have 1 MB, which is a third longer in base64.
const MAX_BODY_BYTES: usize = 4 << 20;

/// A client's HTTP request.
pub(crate) struct Call {
    pub(crate) method: String,
    /// The decoded segments of the path, without the version.
    pub(crate) path: Vec<String>,
    /// API version of the client.
    pub(crate) version: (u32, u32),
    pub(crate) headers: HeaderMap,
    query: Vec<(String, String)>,
    body: Option<Incoming>,
    /// Becomes the raw connection after an answer that accepts the upgrade.
    pub(crate) upgrade: OnUpgrade,
}

impl Call {
    pub(crate) fn read(mut request: Request<Incoming>) -> Outcome<Call> {
        let upgrade = hyper::upgrade::on(&mut request);
        let (head, body) = request.into_parts();
        let decoded = |part: &str| percent_decode_str(part).decode_utf8_lossy().into_owned();
        let mut path: Vec<String> =
            head.uri.path().split('/').filter(|part| !part.is_empty()).map(decoded).collect();
        let version = match path.first().and_then(|first| version_of(first)) {
            Some(version) => {
                path.remove(0);
                version
            }
            None => NEWEST,
        };
        check(version)?;
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let query = query.map(|(key, value)| (key.into_owned(), value.into_owned())).collect();
        Ok(Call {
            method: head.method.to_string(),
            path,
            version,
            headers: head.headers,
            query,
            body: Some(body),
            upgrade,
        })
    }

    /// Returns a copy of the request if it only reads.
    pub(crate) fn again(&self) -> Option<Call> {
        let is_read = self.method == "GET" || self.method == "HEAD";
        is_read.then(|| Call {
            method: self.method.clone(),
            path: self.path.clone(),
            version: self.version,
            headers: self.headers.clone(),
            query: self.query.clone(),
            body: None,
            upgrade: self.upgrade.clone(),
        })
    }

    /// Returns the value of a parameter, or an empty string if it is missing.
    pub(crate) fn text(&self, key: &str) -> &str {
        self.all(key).next().unwrap_or_default()
    }
    /// Returns all values of a parameter that may be given several times.
    pub(crate) fn all(&self, key: &str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }
    /// Returns a boolean parameter. Like Docker, treats all values but these as true.
    pub(crate) fn is_on(&self, key: &str) -> bool {
        !matches!(self.text(key).to_ascii_lowercase().as_str(), "" | "0" | "no" | "false" | "none")
    }
    /// Returns the version of the object on which the change is based.
    pub(crate) fn object_version(&self) -> Outcome<u64> {
        let text = self.text("version");
        text.parse().map_err(|_| Problem::invalid(format!("invalid version `{text}`: expected a number")))
    }
    /// Returns the filters. Refuses those that the endpoint does not support.
    pub(crate) fn filters(&self) -> Outcome<Filters> {
        let method = if self.method == "HEAD" { "GET" } else { &self.method };
        filter::read(&format!("{method} {}", self.path.join("/")), self.text("filters"))
    }

    /// Returns the whole body.
    pub(crate) async fn bytes(&mut self) -> Outcome<Bytes> {
        let Some(body) = self.body.take() else { return Ok(Bytes::new()) };
        let body = Limited::new(body, MAX_BODY_BYTES).collect().await;
        let body = body.map_err(|e| {
            let is_long = e.downcast_ref::<http_body_util::LengthLimitError>().is_some();
            let code = if is_long { StatusCode::PAYLOAD_TOO_LARGE } else { StatusCode::BAD_REQUEST };
            Problem::new(code, format!("read the request's body (at most {MAX_BODY_BYTES} bytes): {e}"))
        })?;
        Ok(body.to_bytes())
    }
    /// Returns the body in pieces, without a size limit. The stream ends early if the client disconnects.
    pub(crate) fn pieces(&mut self) -> impl Stream<Item = Bytes> + Send + 'static {
        let body = self.body.take().map(BodyDataStream::new);
        stream::iter(body)
            .flatten()
            .take_while(|piece| std::future::ready(piece.is_ok()))
            .filter_map(|piece| std::future::ready(piece.ok()))
    }
    /// Parses the body as JSON. An empty one counts as an empty object.
    pub(crate) async fn json(&mut self) -> Outcome<Value> {
        let bytes = self.bytes().await?;
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return Ok(Value::Object(serde_json::Map::new()));
        }
        serde_json::from_slice(&bytes).map_err(|e| Problem::invalid(format!("read the request's JSON: {e}")))
    }
}

fn version_of(part: &str) -> Option<(u32, u32)> {
    let (major, minor) = part.strip_prefix('v')?.split_once('.')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

fn check(version: (u32, u32)) -> Outcome<()> {
    let text = |(major, minor)| format!("{major}.{minor}");
    if version > NEWEST {
        let newest = text(NEWEST);
        let text = text(version);
        return Err(Problem::invalid(format!(
            "client version {text} is too new. Maximum supported API version is {newest}"
        )));
    }
    if version < OLDEST {
        let oldest = text(OLDEST);
        let text = text(version);
        return Err(Problem::invalid(format!(
            "client version {text} is too old. Minimum supported API version is {oldest}, please upgrade your client to a \
             newer version"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_and_checked() {
        assert_eq!(version_of("v1.41"), Some((1, 41)));
        assert_eq!(version_of("volumes"), None);
        assert!(check((1, 24)).is_ok() && check(NEWEST).is_ok());
        assert!(check((1, 99)).unwrap_err().message.contains("too new"));
        assert!(check((1, 12)).unwrap_err().message.contains("too old"));
    }
}
