//! Authority for tests: issues certificates by ACME (RFC 8555) over TLS, with a renewal window (RFC 9773). Verifies names by
//! HTTP, TLS and DNS like a real one, but not the signatures of requests.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use rustls::ServerConfig;
use serde_json::{Value, json};
use swarm_identity::ca::RootCa;
use swarm_identity::credentials::certs_to_pem;
use swarm_identity::csr::{Csr, NodeKey};
use swarm_identity::digest::Digest;
use swarm_node::SystemClock;
use swarm_types::time::{Clock, Timestamp};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

const DAY: Duration = Duration::from_secs(86_400);

/// Behaviour of the authority.
#[derive(Debug, Clone, Default)]
pub struct Behaviour {
    /// Address that is called to verify names; none: names are not verified.
    pub verifies_at: Option<SocketAddr>,
    /// File with the last entry that was set in DNS: `present NAME VALUE`. Names are verified by it.
    pub verifies_entry: Option<PathBuf>,
    /// True if names are verified by TLS only.
    pub only_tls: bool,
    /// True if checks do not end.
    pub holds: bool,
    /// Reason for which all checks fail; empty: they succeed.
    pub refuses: String,
    /// True if all answers are a web page.
    pub talks_nonsense: bool,
    /// Seconds after which a refused client may come back.
    pub retry_after: u64,
    /// True if all certificates are to be renewed now.
    pub wants_renewal: bool,
    /// True if the accounts so far were deleted.
    pub has_no_account: bool,
}

/// An order, as the authority sees it.
#[derive(Debug, Clone, Default)]
pub struct Order {
    pub name: String,
    /// Certificate that it replaces, if the client has named it.
    pub replaces: String,
    pub is_checked: bool,
    pub problem: String,
    /// The issued chain, PEM; empty: none yet.
    pub certificate: String,
}

struct Authority {
    url: String,
    ca: RootCa,
    behaviour: Mutex<Behaviour>,
    orders: Mutex<Vec<Order>>,
    thumbprint: Mutex<String>,
}

/// A running authority. Ends when dropped.
pub struct AcmeServer {
    /// URL of its directory.
    pub directory: String,
    /// Certificate by which its server and its certificates are verified.
    pub roots_pem: String,
    authority: Arc<Authority>,
    stop: CancellationToken,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AcmeServer {
    /// Starts an authority on a thread of its own, in the network namespace of the caller.
    pub fn start(ip: IpAddr) -> AcmeServer {
        let now = SystemClock::default().now();
        let ca = RootCa::create(now).expect("an authority");
        let key = NodeKey::generate().expect("a key");
        let cert = ca.issue_domain(&Csr::of(&key), "localhost", "acme".into(), (now, now.plus(DAY)));
        let provider = Arc::new(swarm_sys::tls::provider());
        let tls = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let tls = tls.expect("versions").with_no_client_auth();
        let tls = tls.with_single_cert(vec![cert.expect("a certificate")], key.to_rustls()).expect("a key");
        let listener = std::net::TcpListener::bind((ip, 0)).expect("a port");
        listener.set_nonblocking(true).expect("a listener");
        let url = format!("https://localhost:{}", listener.local_addr().expect("an address").port());
        let (directory, roots_pem) = (format!("{url}/dir"), ca.cert_pem());
        let (behaviour, orders, thumbprint) = Default::default();
        let authority = Arc::new(Authority { url, ca, behaviour, orders, thumbprint });
        let stop = CancellationToken::new();
        let (shared, end) = (authority.clone(), stop.clone());
        std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(end.run_until_cancelled(serve(
                listener,
                TlsAcceptor::from(Arc::new(tls)),
                shared,
            )));
        });
        AcmeServer { directory, roots_pem, authority, stop }
    }

    /// Changes the behaviour.
    pub fn behave(&self, change: impl FnOnce(&mut Behaviour)) {
        change(&mut lock(&self.authority.behaviour));
    }

    /// Returns all orders so far.
    pub fn orders(&self) -> Vec<Order> {
        lock(&self.authority.orders).clone()
    }
}

impl Drop for AcmeServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn serve(listener: std::net::TcpListener, tls: TlsAcceptor, authority: Arc<Authority>) {
    let listener = TcpListener::from_std(listener).expect("a listener");
    let mut clients = tokio::task::JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let (tls, authority) = (tls.clone(), authority.clone());
        clients.spawn(async move {
            let Ok(mut stream) = tls.accept(stream).await else { return };
            let Some((method, path, body)) = read(&mut stream).await else { return };
            let answer = authority.answer(&method, &path, &body).await;
            drop(stream.write_all(answer.as_bytes()).await);
            drop(stream.shutdown().await);
        });
    }
}

/// Reads a request: method, path, and the payload of its signed body.
async fn read(stream: &mut (impl AsyncReadExt + Unpin)) -> Option<(String, String, Value)> {
    let mut bytes = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&bytes).into_owned();
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| {
                let (name, value) = line.split_once(':')?;
                name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().ok())?
            });
            if body.len() >= length.unwrap_or(0) {
                let mut words = head.split(' ');
                let (method, path) = (words.next()?.to_owned(), words.next()?.to_owned());
                return Some((method, path, serde_json::from_str(body).unwrap_or_default()));
            }
        }
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    }
}

fn part(body: &Value, name: &str) -> Value {
    let text = BASE64_URL_SAFE_NO_PAD.decode(body[name].as_str().unwrap_or_default()).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

fn response(status: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nReplay-Nonce: n\r\nContent-Length: {length}\r\nConnection: close\r\n{headers}\r\n{body}"
    )
}

impl Authority {
    async fn answer(&self, method: &str, path: &str, body: &Value) -> String {
        let behaviour = lock(&self.behaviour).clone();
        if behaviour.talks_nonsense {
            return response("200 OK", "Content-Type: text/html\r\n", "<html>Welcome</html>");
        }
        let (payload, url) = (part(body, "payload"), &self.url);
        let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
        let number = parts.get(1).and_then(|text| text.parse::<usize>().ok()).unwrap_or(0);
        match parts[0] {
            "dir" => {
                let directory = json!({
                    "newNonce": format!("{url}/nonce"), "newAccount": format!("{url}/account"),
                    "newOrder": format!("{url}/new"), "renewalInfo": format!("{url}/window"),
                    "meta": {"termsOfService": format!("{url}/terms")},
                });
                response("200 OK", "", &directory.to_string())
            }
            "nonce" => "HTTP/1.1 200 OK\r\nReplay-Nonce: n\r\nConnection: close\r\n\r\n".to_owned(),
            "account" if behaviour.has_no_account && payload["onlyReturnExisting"] == true => {
                let problem =
                    r#"{"type":"urn:ietf:params:acme:error:accountDoesNotExist","detail":"unknown"}"#;
                response("400 Bad Request", "", problem)
            }
            "account" => {
                let jwk = part(body, "protected")["jwk"].clone();
                let thumb = format!(r#"{{"crv":"P-256","kty":"EC","x":{},"y":{}}}"#, jwk["x"], jwk["y"]);
                *lock(&self.thumbprint) = BASE64_URL_SAFE_NO_PAD.encode(Digest::of(thumb.as_bytes()).0);
                response("201 Created", &format!("Location: {url}/account/1\r\n"), r#"{"status":"valid"}"#)
            }
            "new" => {
                let name = payload["identifiers"][0]["value"].as_str().unwrap_or_default().to_owned();
                let replaces = payload["replaces"].as_str().unwrap_or_default().to_owned();
                let mut orders = lock(&self.orders);
                orders.push(Order { name, replaces, ..Order::default() });
                let headers = format!("Location: {url}/order/{}\r\n", orders.len() - 1);
                response("201 Created", &headers, &self.order(&orders[orders.len() - 1], orders.len() - 1))
            }
            "order" => response("200 OK", "", &self.order(&lock(&self.orders)[number], number)),
            "authz" => response("200 OK", "", &self.authorization(&lock(&self.orders)[number], number)),
            "check" => {
                self.check(number, &behaviour).await;
                response("200 OK", "", &self.challenge(&lock(&self.orders)[number], number).to_string())
            }
            "finalize" => {
                let order = &mut lock(&self.orders)[number];
                if !order.is_checked || !order.certificate.is_empty() {
                    let problem =
                        r#"{"type":"urn:ietf:params:acme:error:orderNotReady","detail":"not ready"}"#;
                    return response("403 Forbidden", "", problem);
                }
                order.certificate = self.issue(&order.name, payload["csr"].as_str().unwrap_or_default());
                response("200 OK", "", &self.order(order, number))
            }
            "cert" => response("200 OK", "", &lock(&self.orders)[number].certificate),
            "window" if method == "GET" => {
                let now = SystemClock::default().now();
                let begin = if behaviour.wants_renewal { now.minus(DAY) } else { now.plus(DAY / 2) };
                let end = begin.plus(Duration::from_secs(60));
                let window = json!({"suggestedWindow": {"start": begin.to_string(), "end": end.to_string()}});
                response("200 OK", "Retry-After: 60\r\n", &window.to_string())
            }
            _ => response("404 Not Found", "", r#"{"detail":"there is no such page"}"#),
        }
    }

    fn order(&self, order: &Order, number: usize) -> String {
        let status = match order {
            _ if !order.certificate.is_empty() => "valid",
            _ if !order.problem.is_empty() => "invalid",
            _ if order.is_checked => "ready",
            _ => "pending",
        };
        let url = &self.url;
        let mut state = json!({
            "status": status, "identifiers": [{"type": "dns", "value": order.name}],
            "authorizations": [format!("{url}/authz/{number}")], "finalize": format!("{url}/finalize/{number}"),
        });
        if !order.replaces.is_empty() {
            state["replaces"] = json!(order.replaces);
        }
        if !order.certificate.is_empty() {
            state["certificate"] = json!(format!("{url}/cert/{number}"));
        }
        state.to_string()
    }

    fn authorization(&self, order: &Order, number: usize) -> String {
        let challenge = self.challenge(order, number);
        let all = ["http-01", "tls-alpn-01", "dns-01"];
        let kinds = if lock(&self.behaviour).only_tls { &all[1..2] } else { &all[..] };
        let of_kind = |kind: &&str| {
            let mut challenge = challenge.clone();
            challenge["type"] = json!(kind);
            challenge
        };
        let name = order.name.trim_start_matches("*.");
        json!({
            "status": challenge["status"], "identifier": {"type": "dns", "value": name},
            "wildcard": order.name.starts_with('*'),
            "challenges": kinds.iter().map(of_kind).collect::<Vec<_>>(),
        })
        .to_string()
    }

    fn challenge(&self, order: &Order, number: usize) -> Value {
        let url = format!("{}/check/{number}", self.url);
        let mut challenge = json!({"type": "http-01", "url": url, "token": format!("token-{number}")});
        challenge["status"] = json!(match order {
            _ if !order.problem.is_empty() => "invalid",
            _ if order.is_checked => "valid",
            _ => "pending",
        });
        if !order.problem.is_empty() {
            challenge["error"] =
                json!({"type": "urn:ietf:params:acme:error:unauthorized", "detail": order.problem});
        }
        challenge
    }

    /// Verifies the name of an order.
    async fn check(&self, number: usize, behaviour: &Behaviour) {
        let name = lock(&self.orders)[number].name.clone();
        let mut problem = behaviour.refuses.clone();
        let expected = format!("token-{number}.{}", lock(&self.thumbprint));
        let digest = Digest::of(expected.as_bytes()).0;
        if let Some(file) = &behaviour.verifies_entry {
            let (set, value) = (read_last(file), BASE64_URL_SAFE_NO_PAD.encode(digest));
            let name = name.trim_start_matches("*.");
            if set != format!("present _acme-challenge.{name}. {value}") {
                problem = format!("the entry is {set:?}");
            }
        }
        if let Some(addr) = behaviour.verifies_at.filter(|_| problem.is_empty() && behaviour.only_tls) {
            let answer = swarm_manager_acme::tls_alpn::answers((addr.ip(), 443).into(), &name, &digest).await;
            if !matches!(answer, Ok(true)) {
                problem = format!("{name} answers {answer:?} by TLS");
            }
        } else if let Some(addr) = behaviour.verifies_at.filter(|_| problem.is_empty()) {
            let answer =
                call(addr, &name, &format!("token-{number}")).await.unwrap_or_else(|e| e.to_string());
            if !answer.ends_with(&format!("\r\n\r\n{expected}")) {
                problem = format!("{name} answers {answer:?}");
            }
        }
        let order = &mut lock(&self.orders)[number];
        order.is_checked = problem.is_empty() && !behaviour.holds;
        order.problem = problem;
    }

    fn issue(&self, name: &str, csr: &str) -> String {
        let now: Timestamp = SystemClock::default().now();
        let csr = Csr::from_der(&BASE64_URL_SAFE_NO_PAD.decode(csr).expect("base64")).expect("a request");
        let cert = self.ca.issue_domain(&csr, name, "acme".into(), (now, now.plus(DAY * 90)));
        certs_to_pem(&[cert.expect("a certificate")])
    }
}

/// Returns the last line of a file.
fn read_last(file: &Path) -> String {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    text.lines().last().unwrap_or_default().to_owned()
}

async fn call(addr: SocketAddr, host: &str, token: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(addr).await?;
    let head = format!(
        "GET /.well-known/acme-challenge/{token} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}
