//! Rules for the heads of requests and responses: what is refused because two readers could understand it differently
//! (RFC 9112, RFC 9113), and what tasks and clients receive.

use std::borrow::Cow;

use http::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, HeaderMap, HeaderName, HeaderValue, TE,
    TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::{Method, Request, StatusCode, Uri, Version};

use crate::origin::Origin;
use crate::route::Route;
use crate::{password, request_rule};

/// Reason why a request is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Refusal(pub(crate) StatusCode, pub(crate) &'static str);

/// Usual number of headers that the proxy adds to a request.
const ADDED: usize = 5;

/// Host that a request is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host {
    /// Name in lower case, without port.
    pub(crate) name: String,
    /// Name and port, as the client sent them.
    pub(crate) sent: HeaderValue,
}

impl Host {
    /// Returns the port that the client has named, after a colon; empty: none.
    pub(crate) fn port(&self) -> &str {
        let sent = self.sent.to_str().unwrap_or_default();
        sent.find(':').map_or("", |at| &sent[at..])
    }
}

const BAD: StatusCode = StatusCode::BAD_REQUEST;

/// Most octets of a request's target and headers.
pub(crate) const LONGEST: usize = 64 << 10;

/// Checks a request, and returns its host.
pub(crate) fn check<B>(request: &Request<B>) -> Result<Host, Refusal> {
    if request.method() == Method::CONNECT {
        return Err(Refusal(StatusCode::METHOD_NOT_ALLOWED, "CONNECT is only for forward proxies"));
    }
    let headers = request.headers();
    // hyper limits what it has read when the head is incomplete, which can be more.
    if length(request) > LONGEST {
        return Err(Refusal(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "the headers are too long"));
    }
    if headers.contains_key(TRANSFER_ENCODING) {
        if headers.contains_key(CONTENT_LENGTH) {
            return Err(Refusal(BAD, "Content-Length and Transfer-Encoding are mutually exclusive"));
        }
        if request.version() != Version::HTTP_11 {
            return Err(Refusal(BAD, "Transfer-Encoding needs HTTP/1.1"));
        }
        let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
        let is_chunked =
            codings.next().is_some_and(|coding| coding.as_bytes().eq_ignore_ascii_case(b"chunked"));
        if !is_chunked || codings.next().is_some() {
            return Err(Refusal(StatusCode::NOT_IMPLEMENTED, "only chunked transfer coding is supported"));
        }
    }
    host(request)
}

fn length<B>(request: &Request<B>) -> usize {
    let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    let fields = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    target + fields.sum::<usize>()
}

fn host<B>(request: &Request<B>) -> Result<Host, Refusal> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let (host, more) = (hosts.next(), hosts.next());
    if more.is_some() {
        return Err(Refusal(BAD, "more than one Host header"));
    }
    let target = request.uri().authority().map(|authority| authority.as_str().as_bytes());
    if let (Some(target), Some(host)) = (target, host)
        && !target.eq_ignore_ascii_case(host.as_bytes())
    {
        return Err(Refusal(BAD, "the Host header does not match the request target"));
    }
    let sent = target.or(host.map(HeaderValue::as_bytes)).ok_or(Refusal(BAD, "no Host header"))?;
    let wrong = Refusal(BAD, "malformed Host header");
    let text = std::str::from_utf8(sent).map_err(|_| wrong)?;
    let (name, port) = text.rsplit_once(':').unwrap_or((text, ""));
    let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    let is_name = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_');
    if name.is_empty() || !name.bytes().all(is_name) || !port.bytes().all(|b| b.is_ascii_digit()) {
        return Err(wrong);
    }
    let sent = match host {
        Some(host) if target.is_none() => host.clone(),
        Some(_) | None => HeaderValue::from_bytes(sent).map_err(|_| wrong)?,
    };
    Ok(Host { name, sent })
}

/// Returns the protocol to which an HTTP/1.1 client wants to switch, such as `websocket`.
pub(crate) fn upgrade<B>(request: &Request<B>) -> Option<HeaderValue> {
    let headers = request.headers();
    let is_asked = words(headers, &CONNECTION).any(|word| word.eq_ignore_ascii_case("upgrade"));
    let protocol = headers.get(UPGRADE).filter(|_| is_asked && request.version() == Version::HTTP_11)?;
    // Over TLS it is no protocol (RFC 9113): a task that switched to it would read requests that no rule has checked.
    let is_http = protocol.to_str().is_ok_and(|text| text.to_ascii_lowercase().contains("h2c"));
    (!is_http).then(|| protocol.clone())
}

/// True for gRPC, which tasks serve by HTTP/2 only. gRPC-Web is another protocol.
pub(crate) fn is_grpc(parts: &Parts) -> bool {
    let kind = parts.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    let rest = kind.strip_prefix(b"application/grpc");
    parts.version == Version::HTTP_2 && rest.is_some_and(|rest| matches!(rest, [] | [b'+' | b';', ..]))
}

/// Changes the head of a request from HTTP/1.1 to HTTP/2.
pub(crate) fn for_http2(mut head: Request<()>) -> Result<Request<()>, Refusal> {
    let host = head.headers_mut().remove(HOST);
    let authority = host.as_ref().and_then(|host| host.to_str().ok()).unwrap_or_default();
    let uri = format!("http://{authority}{}", head.uri());
    *head.uri_mut() = uri.parse::<Uri>().map_err(|_| Refusal(BAD, "malformed path"))?;
    head.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
    *head.version_mut() = Version::HTTP_2;
    Ok(head)
}

/// Returns the head of the request that a task receives.
pub(crate) fn for_task(
    parts: &Parts,
    host: &Host,
    origin: &Origin,
    upgrade: Option<&HeaderValue>,
    route: &Route,
) -> Result<Request<()>, Refusal> {
    let rules = &route.rules;
    let mut headers = without_forged(&parts.headers);
    origin.describe(&host.sent, &mut headers).map_err(|_| Refusal(BAD, "unknown client"))?;
    headers.insert(HOST, host.sent.clone());
    if let Some(protocol) = upgrade {
        headers.insert(UPGRADE, protocol.clone());
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    }
    let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
    let path = request_rule::target(route, path, &mut headers);
    request_rule::change(&mut headers, &rules.request_headers);
    if !rules.user_header.is_empty() {
        let user = password::user(&parts.headers).filter(|_| !rules.users.is_empty());
        request_rule::name_user(&mut headers, &rules.user_header, user.as_deref());
    }
    let mut request = Request::new(());
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = Uri::try_from(path).map_err(|_| Refusal(BAD, "malformed path"))?;
    *request.headers_mut() = headers;
    Ok(request)
}

/// Returns the headers of a client with its cookies joined, and without those that concern only its connection or that a
/// proxy sets.
pub(crate) fn without_forged(sent: &HeaderMap) -> HeaderMap {
    let is_forged = |name: &HeaderName| {
        // Some programs do not distinguish `-` and `_`.
        let name = name.as_str();
        let name = if name.contains('_') { Cow::Owned(name.replace('_', "-")) } else { Cow::Borrowed(name) };
        name.starts_with("x-forwarded-") || matches!(&*name, "forwarded" | "x-real-ip" | "expect")
    };
    let mut headers = HeaderMap::with_capacity(sent.keys_len() + ADDED);
    for (name, value) in sent.iter().filter(|(name, _)| !is_forged(name) && !is_hop_by_hop(name.as_str())) {
        headers.append(name, value.clone());
    }
    for name in named_by_connection(sent) {
        headers.remove(name);
    }
    join_cookies(&mut headers);
    headers
}

/// Removes the headers that concern only the connection on which they came.
pub(crate) fn for_one_hop(headers: &mut HeaderMap) {
    let always = headers.keys().filter(|name| is_hop_by_hop(name.as_str())).cloned();
    for name in Vec::from_iter(always.chain(named_by_connection(headers))) {
        headers.remove(name);
    }
}

/// True for a header that concerns one connection only, even if `Connection` does not name it.
fn is_hop_by_hop(name: &str) -> bool {
    matches!(
        name,
        "connection"
            | "keep-alive"
            | "proxy-connection"
            | "proxy-authorization"
            | "te"
            | "transfer-encoding"
            | "upgrade"
    )
}

/// Returns the other headers that concern one connection only.
fn named_by_connection(headers: &HeaderMap) -> impl Iterator<Item = HeaderName> {
    words(headers, &CONNECTION).filter(|word| !is_hop_by_hop(word)).filter_map(|word| word.parse().ok())
}

fn words<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    let texts = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    texts.flat_map(|text| text.split(',')).map(str::trim)
}

/// HTTP/2 clients may send each cookie in a header of its own, HTTP/1.1 has one for all (RFC 9113, 8.2.3).
fn join_cookies(headers: &mut HeaderMap) {
    let cookies = || headers.get_all(COOKIE).into_iter().map(HeaderValue::as_bytes);
    if cookies().nth(1).is_some()
        && let Ok(all) = HeaderValue::from_bytes(&Vec::from_iter(cookies()).join(&b"; "[..]))
    {
        headers.insert(COOKIE, all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(target: &str, headers: &[(&str, &str)]) -> Request<()> {
        let mut request = Request::builder().uri(target);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap()
    }

    #[test]
    fn requests_that_two_readers_could_understand_differently() {
        let host = ("host", "a.example");
        for (target, headers, status) in [
            ("/", &[host][..], None),
            ("/", &[("host", "A.Example.:443")], None),
            ("http://a.example/x", &[host], None),
            ("http://a.example/x", &[], None),
            ("/", &[], Some(400)),
            ("/", &[host, host], Some(400)),
            ("http://b.example/x", &[host], Some(400)),
            ("/", &[("host", "")], Some(400)),
            ("/", &[("host", "a.example@b.example")], Some(400)),
            ("/", &[("host", "a.example/x")], Some(400)),
            ("/", &[("host", "a.example:80x")], Some(400)),
            ("/", &[host, ("transfer-encoding", "chunked")], None),
            ("/", &[host, ("transfer-encoding", "chunked"), ("content-length", "3")], Some(400)),
            ("/", &[host, ("transfer-encoding", "gzip, chunked")], Some(501)),
            ("/", &[host, ("transfer-encoding", "chunked"), ("transfer-encoding", "chunked")], Some(501)),
            ("/", &[host, ("transfer-encoding", "xchunked")], Some(501)),
        ] {
            let checked = check(&request(target, headers));
            assert_eq!(checked.as_ref().err().map(|e| e.0.as_u16()), status, "{target} {headers:?}");
            assert!(checked.is_err() || checked.unwrap().name == "a.example");
        }
        let long = "x".repeat(LONGEST);
        assert_eq!(check(&request("/", &[host, ("x", &long)])).unwrap_err().0.as_u16(), 431);
        let mut connect = request("a.example:443", &[host]);
        *connect.method_mut() = Method::CONNECT;
        assert_eq!(check(&connect).unwrap_err().0, StatusCode::METHOD_NOT_ALLOWED);
        let mut old = request("/", &[host, ("transfer-encoding", "chunked")]);
        *old.version_mut() = Version::HTTP_10;
        assert_eq!(check(&old).unwrap_err().0, BAD);
    }

    #[test]
    fn tasks_get_the_address_of_the_client_and_nothing_forged() {
        let sent = request(
            "https://a.example/x?y=1",
            &[
                ("connection", "x-secret, close"),
                ("x-secret", "1"),
                ("keep-alive", "5"),
                ("te", "trailers"),
                ("forwarded", "for=1.1.1.1"),
                ("x-forwarded-for", "1.1.1.1"),
                ("x_forwarded_proto", "http"),
                ("x-forwarded-port", "1"),
                ("cookie", "a=1"),
                ("cookie", "b=2"),
                ("accept", "*/*"),
            ],
        );
        let host = check(&sent).unwrap();
        let (parts, ()) = sent.into_parts();
        let client = "::ffff:10.0.0.9".parse().unwrap();
        let origin = Origin::of(&parts.headers, client, true, &[]);
        let head = for_task(&parts, &host, &origin, None, &Route::default()).unwrap();
        assert_eq!(head.uri(), "/x?y=1");
        let mut headers: Vec<_> = head
            .headers()
            .iter()
            .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
            .collect();
        headers.sort();
        assert_eq!(
            headers,
            [
                "accept: */*",
                "cookie: a=1; b=2",
                "host: a.example",
                "x-forwarded-for: 10.0.0.9",
                "x-forwarded-host: a.example",
                "x-forwarded-port: 443",
                "x-forwarded-proto: https",
                "x-real-ip: 10.0.0.9",
            ]
        );
    }

    /// The user has given his password already.
    #[test]
    fn tasks_get_the_user_from_the_password_only() {
        let got = |rules: &str, sent: &[(&str, &str)]| {
            let basic = ("authorization", "Basic Ym9iOnNlY3JldA==");
            let sent = request("/", &[&[("host", "a.example"), basic][..], sent].concat());
            let (host, (parts, ())) = (check(&sent).unwrap(), sent.into_parts());
            let origin = Origin::of(&parts.headers, [10, 0, 0, 9].into(), true, &[]);
            let route = Route { rules: rules.parse().unwrap(), ..Route::default() };
            let head = for_task(&parts, &host, &origin, None, &route).unwrap();
            let text = |name: &str| head.headers().get(name).map(|value| value.to_str().unwrap().to_owned());
            (text("x-user"), text("x_user"), text("authorization").is_some())
        };
        let rules = ",user=bob:{SHA}x=,user-header=X-User";
        let forged = [("x-user", "admin"), ("x-user", "root"), ("x_user", "admin")];
        assert_eq!(got(rules, &forged), (Some("bob".into()), None, true));
        assert_eq!(got(rules, &[("connection", "x-user")]), (Some("bob".into()), None, true));
        let without_password = format!("{rules},request-header=Authorization:");
        assert_eq!(got(&without_password, &[]), (Some("bob".into()), None, false));
    }

    #[test]
    fn grpc_needs_http_2() {
        let kind = |kind: &str| {
            let mut sent = request("https://a.example/x.Y/Z", &[("content-type", kind)]);
            *sent.version_mut() = Version::HTTP_2;
            is_grpc(&sent.into_parts().0)
        };
        assert!(kind("application/grpc") && kind("application/grpc+proto"));
        assert!(!kind("application/grpc-web+proto") && !kind("application/json"));
        let head = for_http2(request("/x.Y/Z?a", &[("host", "a.example:443")])).unwrap();
        assert_eq!(
            (head.uri().to_string().as_str(), head.headers().len()),
            ("http://a.example:443/x.Y/Z?a", 1)
        );
    }

    #[test]
    fn protocols_that_clients_may_switch_to() {
        let host = ("host", "a.example");
        let asks = |headers: &[_]| upgrade(&request("/", &[&[host][..], headers].concat()));
        let socket = asks(&[("connection", "keep-alive, Upgrade"), ("upgrade", "websocket")]);
        assert_eq!(socket.unwrap(), "websocket");
        assert_eq!(asks(&[("upgrade", "websocket")]), None);
        assert_eq!(asks(&[("connection", "upgrade"), ("upgrade", "H2C")]), None);
    }
}
