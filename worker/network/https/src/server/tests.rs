//! The proxy with clients and tasks on the loopback interface.

use std::net::Ipv4Addr;

use http::StatusCode;
use http_body_util::BodyExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use swarm_types::time::{Clock, Timestamp};

use super::*;
use crate::access_log::AccessLog;
use crate::body;
use crate::certificate::{Certificates, tls};
use crate::message::Certificate;
use crate::route::{Route, Routes, Target};
use swarm_types::domain::rule::Rules;

mod access;
mod challenge;
mod connection;
mod early_response;
mod outlier;
mod proxy_header;
mod rule;
mod stream;

const NAME: &str = "a.example";

struct Stopped;

impl Clock for Stopped {
    fn now(&self) -> Timestamp {
        Timestamp::ZERO
    }
}

/// A proxy, and the certificate that its clients trust.
struct Bed {
    server: Server,
    root: CertificateDer<'static>,
    http: SocketAddr,
    https: SocketAddr,
    _running: JoinSet<()>,
}

impl Bed {
    async fn new() -> Bed {
        let made = rcgen::generate_simple_self_signed([NAME.to_owned()]).unwrap();
        let root = made.cert.der().clone();
        let certificates = Arc::new(Certificates::default());
        let key = made.signing_key.serialize_der();
        let certificate =
            Certificate { name: NAME.into(), chain: vec![root.to_vec()], key, expires_ms: u64::MAX };
        certificates.put(certificate).unwrap();
        let server = Server {
            forwarder: Arc::default(),
            log: Arc::new(AccessLog::new(Arc::new(Stopped), "m1".into())),
            tls: TlsAcceptor::from(Arc::new(tls(certificates).unwrap())),
            clients: TaskTracker::new(),
            stop: CancellationToken::new(),
        };
        let mut running = JoinSet::new();
        let mut addrs = Vec::new();
        for scheme in [Scheme::Http, Scheme::Https] {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
            addrs.push(listener.local_addr().unwrap());
            running.spawn(server.clone().listen(listener, scheme, server.stop.clone()));
        }
        Bed { server, root, http: addrs[0], https: addrs[1], _running: running }
    }

    /// Makes the domain lead to tasks at these addresses.
    fn lead_to(&self, tasks: &[SocketAddr]) {
        self.lead_by("", tasks);
    }

    /// Makes the domain lead to tasks by rules.
    fn lead_by(&self, rules: &str, tasks: &[SocketAddr]) {
        let tasks = tasks.iter().map(|addr| Target { addr: *addr, weight: 1 }).collect();
        let rules: Rules = rules.parse().unwrap();
        let route = Route { service: "web".into(), sticky: rules.sticky, rules, tasks, ..Route::default() };
        self.server.forwarder.set_routes(Routes::of_name(NAME, vec![route]));
    }

    async fn connect(&self, name: &str, protocol: &[u8]) -> std::io::Result<TlsStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.root.clone()).unwrap();
        let settings = ClientConfig::builder_with_provider(Arc::new(swarm_sys::tls::provider()));
        let settings = settings.with_safe_default_protocol_versions().unwrap();
        let mut settings = settings.with_root_certificates(roots).with_no_client_auth();
        settings.alpn_protocols = vec![protocol.to_vec()];
        let stream = TcpStream::connect(self.https).await?;
        TlsConnector::from(Arc::new(settings))
            .connect(ServerName::try_from(name.to_owned()).unwrap(), stream)
            .await
    }

    /// Sends a request as text, and returns the whole answer.
    async fn call(&self, request: &str) -> String {
        let mut stream = self.connect(NAME, b"http/1.1").await.unwrap();
        // The proxy may answer before it has read everything.
        let _sent = stream.write_all(request.as_bytes()).await;
        let _flushed = stream.flush().await;
        let mut answer = Vec::new();
        // The proxy may close the connection without a farewell after an error.
        let _read = stream.read_to_end(&mut answer).await;
        String::from_utf8(answer).unwrap()
    }
}

/// Starts a task that answers each request with its number and the request's head, and switches protocols on request.
async fn task(number: usize, running: &mut JoinSet<()>) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let addr = listener.local_addr().unwrap();
    running.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((stream, _)) = listener.accept().await {
            connections.spawn(async move {
                let mut stream = BufReader::new(stream);
                loop {
                    let mut head = String::new();
                    while !head.ends_with("\r\n\r\n") {
                        if stream.read_line(&mut head).await.unwrap_or(0) == 0 {
                            return;
                        }
                    }
                    if head.contains("upgrade: echo") {
                        let answer = "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: echo\r\n\r\n";
                        stream.write_all(answer.as_bytes()).await.unwrap();
                        let (mut read, mut write) = tokio::io::split(stream);
                        drop(tokio::io::copy(&mut read, &mut write).await);
                        return;
                    }
                    if head.contains("transfer-encoding: chunked") {
                        let mut line = String::new();
                        while line != "0\r\n" {
                            line.clear();
                            if stream.read_line(&mut line).await.unwrap_or(0) == 0 {
                                return;
                            }
                        }
                        stream.read_line(&mut line).await.unwrap();
                    }
                    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                    let mut sent = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                    stream.read_exact(&mut sent).await.unwrap();
                    let text = format!("task {number}, {} octets\n{head}", sent.len());
                    let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{text}", text.len());
                    stream.write_all(answer.as_bytes()).await.unwrap();
                }
            });
        }
    });
    addr
}

#[tokio::test]
async fn requests_reach_tasks_that_accept_them() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let (one, two) = (task(1, &mut tasks).await, task(2, &mut tasks).await);
    let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap().local_addr().unwrap();
    bed.lead_to(&[closed, one, two]);
    let get = "GET /x?y HTTP/1.1\r\nhost: a.example\r\nx-forwarded-for: 9.9.9.9\r\nconnection: close\r\n\r\n";
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..6 {
        let answer = bed.call(get).await;
        assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
        assert!(
            answer.contains("GET /x?y HTTP/1.1") && answer.contains("x-forwarded-for: 127.0.0.1\r\n"),
            "{answer}"
        );
        seen.extend(["task 1", "task 2"].into_iter().filter(|task| answer.contains(task)));
    }
    assert_eq!(seen.len(), 2);
    let post = format!(
        "POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 300000\r\nconnection: close\r\n\r\n{}",
        "x".repeat(300_000)
    );
    for _ in 0..3 {
        assert!(bed.call(&post).await.contains("300000 octets"), "also when the first task refuses");
    }
    bed.lead_to(&[closed]);
    assert!(bed.call(get).await.starts_with("HTTP/1.1 502"));
    bed.lead_to(&[]);
    assert!(bed.call(get).await.starts_with("HTTP/1.1 503"));
}

#[tokio::test]
async fn an_authority_gets_the_answer_to_its_challenge() {
    let bed = Bed::new().await;
    let shown = async || {
        // The client does not know the critical extension, but has read the certificate.
        let error = bed.connect(NAME, crate::tls_challenge::PROTOCOL).await.unwrap_err();
        format!("{error:?}")
    };
    assert!(shown().await.contains("UnsupportedCriticalExtension"), "{}", shown().await);
    let provider = swarm_sys::tls::provider();
    let contains = |octets: &[u8]| {
        let made = crate::tls_challenge::certificate("b.example", &provider).unwrap();
        made.cert[0].windows(octets.len()).any(|part| part == octets)
    };
    assert!(!contains(&[7; 32]));
    crate::tls_challenge::set([("b.example".to_owned(), "07".repeat(32))].into());
    assert!(contains(&[7; 32]));
}

#[tokio::test]
async fn clients_use_http_2_and_other_protocols() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    bed.lead_to(&[task(1, &mut tasks).await]);
    let stream = bed.connect(NAME, b"h2").await.unwrap();
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.unwrap();
    tasks.spawn(async move { drop(connection.await) });
    for _ in 0..3 {
        let request = Request::get("https://a.example/two").body(body::empty()).unwrap();
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        let text = response.into_body().collect().await.unwrap().to_bytes();
        assert!(String::from_utf8_lossy(&text).contains("GET /two HTTP/1.1"));
    }

    let mut stream = BufReader::new(bed.connect(NAME, b"http/1.1").await.unwrap());
    let ask = "GET / HTTP/1.1\r\nhost: a.example\r\nconnection: Upgrade\r\nupgrade: echo\r\n\r\n";
    stream.write_all(ask.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(stream.read_line(&mut head).await.unwrap() > 0, "{head}");
    }
    assert!(head.starts_with("HTTP/1.1 101") && head.contains("upgrade: echo"), "{head}");
    stream.write_all(b"ping").await.unwrap();
    let mut four = [0; 4];
    stream.read_exact(&mut four).await.unwrap();
    assert_eq!(&four, b"ping");
}

/// RFC 9112: requests that two readers could understand differently. A request that is only the body of
/// another one stays that.
#[tokio::test]
async fn ambiguous_requests_are_refused() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    bed.lead_to(&[task(1, &mut tasks).await]);
    let chunked = "transfer-encoding: chunked\r\n\r\n";
    for (section, request) in [
        ("2.2: no carriage return within a line", "x: 1\r2: 3\r\n\r\n".to_owned()),
        ("5: no zero octet", "x: 1\0\r\n\r\n".to_owned()),
        ("5.1: no space before the colon", "content-length : 3\r\n\r\nabc".to_owned()),
        ("5.2: no folded line", "x: 1\r\n y: 2\r\n\r\n".to_owned()),
        (
            "6.1: the last coding is chunked",
            "transfer-encoding: chunked, identity\r\n\r\n0\r\n\r\n".to_owned(),
        ),
        ("6.1: chunked once", format!("transfer-encoding: chunked\r\n{chunked}0\r\n\r\n")),
        ("6.1: a known coding", "transfer-encoding: xchunked\r\n\r\n0\r\n\r\n".to_owned()),
        ("6.1: no other letters", "transfer-encoding: \u{b}chunked\r\n\r\n0\r\n\r\n".to_owned()),
        ("6.3: one length", "content-length: 3\r\ncontent-length: 4\r\n\r\nabcd".to_owned()),
        ("6.3: a number", "content-length: 0x3\r\n\r\nabc".to_owned()),
        ("6.3: no sign", "content-length: -3\r\n\r\nabc".to_owned()),
        ("6.3: no list of lengths", "content-length: 3, 4\r\n\r\nabcd".to_owned()),
        ("6.3: no overflow", "content-length: 18446744073709551619\r\n\r\nabc".to_owned()),
        ("7.1: a size of hexadecimal digits", format!("{chunked}0x3\r\nabc\r\n0\r\n\r\n")),
        ("7.1: no overflow", format!("{chunked}10000000000000003\r\nabc\r\n0\r\n\r\n")),
        ("7.1: a chunk is as long as its size", format!("{chunked}2\r\nabc\r\n0\r\n\r\n")),
        ("7.1: one size", format!("{chunked}3 0\r\nabc\r\n0\r\n\r\n")),
        ("7.1: lines end with CR LF", format!("{chunked}3\nabc\n0\n\n")),
        ("7.1.1: an extension is one line", format!("{chunked}3;x\n0\r\nabc\r\n0\r\n\r\n")),
    ] {
        let request = format!("POST / HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\n{request}");
        let answer = bed.call(&request).await;
        let status = answer.split(' ').nth(1).unwrap_or_default();
        assert!(status.starts_with('4') || status == "501", "{section}: {answer}");
    }
    let smuggled = "GET /second HTTP/1.1\r\nhost: a.example\r\n\r\n";
    let both = format!(
        "POST /first HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{smuggled}",
        smuggled.len()
    );
    let answer = bed.call(&both).await;
    assert!(answer.contains(&format!("{} octets\nPOST /first", smuggled.len())), "{answer}");
    assert_eq!(answer.matches("HTTP/1.1 200").count(), 1, "the second one is only a body");
}

#[tokio::test]
async fn unknown_names_and_ambiguous_requests_are_refused() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    bed.lead_to(&[task(1, &mut tasks).await]);
    assert!(bed.connect("b.example", b"http/1.1").await.is_err(), "there is no certificate");
    let status = |answer: String| answer.split(' ').nth(1).unwrap_or_default().to_owned();
    for (head, expected) in [
        ("GET / HTTP/1.1\r\nhost: b.example\r\n", "404"),
        ("GET / HTTP/1.1\r\n", "400"),
        ("GET / HTTP/1.1\r\nhost: a.example\r\nhost: a.example\r\n", "400"),
        ("POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 5\r\ncontent-length: 6\r\n", "400"),
        ("POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: +5\r\n", "400"),
        ("POST / HTTP/1.1\r\nhost: a.example\r\ntransfer-encoding: chunked, x\r\n", "400"),
        ("GET / HTTP/1.1\r\nhost : a.example\r\n", "400"),
        ("GET / HTTP/1.1\r\nhost: a.example\r\nx: 1\r\n 2\r\n", "400"),
        ("GET / HTTP/1.1\r\n x: 1\r\nhost: a.example\r\n", "400"),
        ("GET /x y HTTP/1.1\r\nhost: a.example\r\n", "400"),
        ("GET / HTTP/1.1 x\r\nhost: a.example\r\n", "400"),
        ("GET http://b.example/ HTTP/1.1\r\nhost: a.example\r\n", "400"),
        ("CONNECT a.example:443 HTTP/1.1\r\nhost: a.example\r\n", "405"),
    ] {
        let answer = bed.call(&format!("{head}connection: close\r\n\r\n0\r\n\r\n")).await;
        assert_eq!(status(answer), expected, "{head}");
    }
    // The length that does not count (RFC 9112, 6.3) never reaches a task.
    let both = "POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 5\r\ntransfer-encoding: chunked\r\n";
    let answer = bed.call(&format!("{both}connection: close\r\n\r\n0\r\n\r\n")).await;
    assert!(status(answer.clone()) == "400" || !answer.contains("content-length: 5"), "{answer}");
    let large = format!(
        "GET / HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\nx: {}\r\n\r\n",
        "x".repeat(100_000)
    );
    assert_eq!(status(bed.call(&large).await), "431");
    let many = format!(
        "GET / HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\n{}\r\n",
        "x: 1\r\n".repeat(MOST_HEADERS)
    );
    assert_eq!(status(bed.call(&many).await), "431");
}

#[tokio::test]
async fn http_leads_to_https() {
    let bed = Bed::new().await;
    bed.lead_to(&[]);
    for (host, expected) in [("A.example:80", "308"), ("b.example", "404")] {
        let mut stream = TcpStream::connect(bed.http).await.unwrap();
        let request = format!("GET /x?y=1 HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer.split(' ').nth(1), Some(expected), "{answer}");
        assert_eq!(answer.contains("location: https://a.example/x?y=1\r\n"), expected == "308");
    }
}

#[tokio::test]
async fn a_request_under_way_is_completed_at_the_end() {
    let bed = Bed::new().await;
    let task = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    bed.lead_to(&[task.local_addr().unwrap()]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nhost: a.example\r\n\r\n").await.unwrap();
    let (mut task, _) = task.accept().await.unwrap();
    assert!(task.read(&mut [0; 1024]).await.unwrap() > 0);
    bed.server.stop.cancel();
    task.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone").await.unwrap();
    let mut answer = Vec::new();
    let _read = client.read_to_end(&mut answer).await;
    assert!(answer.ends_with(b"done"), "{}", String::from_utf8_lossy(&answer));
}

#[tokio::test]
async fn an_idle_connection_gets_one_more_answer_at_the_end() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    bed.lead_to(&[task(1, &mut tasks).await]);
    let stream = TokioIo::new(bed.connect(NAME, b"http/1.1").await.unwrap());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
    tasks.spawn(async move { drop(connection.await) });
    for is_last in [false, true] {
        if is_last {
            bed.server.stop.cancel();
            // The connection would be closed meanwhile.
            sleep(Duration::from_millis(50)).await;
        }
        let request = Request::get("/").header("host", NAME).body(body::empty()).unwrap();
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.headers().get("connection").is_some_and(|value| value == "close"), is_last);
        assert!(response.collect().await.unwrap().to_bytes().starts_with(b"task 1"));
    }
}
