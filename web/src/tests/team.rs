//! The server at a domain, with managers that are played here.

use std::net::IpAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use super::*;
use crate::limit::MOST_ATTEMPTS;
use crate::team::{MOST_TABS, Visitor};

/// Managers for whom the token of each user is the name. `Cluster::renewed` fails when `ended` changes.
struct Managers {
    ended: watch::Receiver<()>,
}

impl Logins for Managers {
    fn accept<'a>(&'a self, invitation: &'a str, address: IpAddr) -> BoxFuture<'a, Result<NewLogin, Status>> {
        Box::pin(std::future::ready(match invitation {
            "valid" => Ok(NewLogin { token: format!("from-{address}"), lifetime: Duration::from_secs(9) }),
            "for alice" => Ok(NewLogin { token: "alice".into(), lifetime: Duration::from_secs(9) }),
            "early" => Err(Status::unavailable("no leader at 192.0.2.1")),
            _ => Err(Status::unauthenticated("used")),
        }))
    }

    fn has_sso(&self) -> BoxFuture<'_, Result<bool, Status>> {
        Box::pin(std::future::ready(Ok(true)))
    }

    fn begin_sso<'a>(&'a self, secret: &'a str) -> BoxFuture<'a, Result<String, Status>> {
        Box::pin(std::future::ready(Ok(format!("https://id.example/?state={secret}"))))
    }

    fn finish_sso(&self, callback: Callback, address: IpAddr) -> BoxFuture<'_, Result<NewLogin, Status>> {
        self.accept(if callback.state == callback.secret { "valid" } else { "" }, address)
    }

    fn user<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<User, Status>> {
        let cluster = Arc::new(Managers { ended: self.ended.clone() });
        Box::pin(std::future::ready(match token {
            "alice" | "bob" => Ok(User { name: token.into(), rights: Rights::viewer(), cluster }),
            "early" => Err(Status::unavailable("no leader at 192.0.2.1")),
            _ => Err(Status::unauthenticated("revoked")),
        }))
    }

    fn log_out<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<(), Status>> {
        Box::pin(std::future::ready(if token == "early" {
            Err(Status::unavailable("no leader"))
        } else {
            Ok(())
        }))
    }
}

impl Cluster for Managers {
    fn connect(&self) -> Result<Channel, String> {
        Ok(Endpoint::from_static("http://127.0.0.1:1").connect_lazy())
    }

    fn versions<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Value, String>> {
        Box::pin(std::future::pending())
    }

    fn program(&self) -> Result<std::process::Command, String> {
        Err("no program".into())
    }

    fn renewed(&self) -> BoxFuture<'_, Result<Arc<dyn Cluster>, Status>> {
        Box::pin(async {
            self.ended.clone().changed().await.unwrap();
            Err(Status::unauthenticated("revoked"))
        })
    }
}

struct Site {
    server: Arc<Server>,
    end: watch::Sender<()>,
    tasks: JoinSet<()>,
}

impl Site {
    fn new() -> Site {
        Site::with(None)
    }

    fn with(own_host: Option<String>) -> Site {
        let (end, ended) = watch::channel(());
        let audience = Audience::Team(Team::new(Managers { ended }, own_host));
        let server =
            Arc::new(Server { audience, directory: None, tls: None, processes: Processes::default() });
        Site { server, end, tasks: JoinSet::new() }
    }

    /// Returns the whole response to a request with these further lines in its head.
    async fn request(&mut self, line: &str, headers: &str, body: &str) -> String {
        let (mut ours, theirs) = tokio::io::duplex(1 << 20);
        self.tasks.spawn(request::serve(Arc::clone(&self.server), theirs, Some([192, 0, 2, 1].into())));
        let length = body.len();
        let head = format!(
            "{line} HTTP/1.1\nHost: ops.example\nConnection: close\nContent-Length: {length}\n{headers}\n"
        );
        ours.write_all((head.replace('\n', "\r\n") + body).as_bytes()).await.unwrap();
        let mut response = Vec::new();
        ours.read_to_end(&mut response).await.unwrap();
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Opens a socket of a user.
    async fn tab(&mut self, user: &str) -> (WebSocketStream<DuplexStream>, Message) {
        self.tab_with(format!("__Host-swarmd={}", hex::encode(user)).as_bytes(), &zeros(user)).await
    }

    /// Opens a socket with this `Cookie` header and mask, and returns it with the server's first message.
    async fn tab_with(&mut self, cookies: &[u8], mask: &str) -> (WebSocketStream<DuplexStream>, Message) {
        let headers =
            [(http::header::COOKIE, http::HeaderValue::from_bytes(cookies).unwrap())].into_iter().collect();
        let (ours, theirs) = tokio::io::duplex(1 << 20);
        self.tasks.spawn(session::run(Arc::clone(&self.server), theirs, Visitor::of(&headers), None));
        let mut socket = WebSocketStream::from_raw_socket(ours, Role::Client, None).await;
        socket.send(Message::text(json!({"token": "alice", "mask": mask}).to_string())).await.unwrap();
        let answer = socket.next().await.unwrap().unwrap();
        (socket, answer)
    }
}

const OWN: &str = "Origin: https://ops.example\n";

/// Returns the mask with which a cookie is its token in hexadecimal digits.
fn zeros(token: &str) -> String {
    "00".repeat(token.len())
}

fn header(response: &str, start: &str) -> String {
    let line = response.lines().find_map(|line| line.strip_prefix(start));
    line.and_then(|line| line.split(';').next()).unwrap_or_default().to_owned()
}

/// Returns the cookie and the mask in the response to a login.
fn parts(response: &str) -> (String, String) {
    let (_, mask) = response.split_once("#login=").or(response.split_once("\r\n\r\n")).unwrap();
    (header(response, "set-cookie: __Host-swarmd="), mask.lines().next().unwrap_or_default().to_owned())
}

/// Returns the token in the response to a login; empty if it has failed.
fn token(response: &str) -> String {
    let (cookie, mask) = parts(response);
    crate::team::mask::token(&cookie, &mask).unwrap_or_default()
}

/// Returns the user of a welcome, or the code and the reason of a refusal.
fn outcome(message: &Message) -> String {
    match message {
        Message::Close(Some(close)) => format!("{} {}", u16::from(close.code), close.reason),
        welcome => serde_json::from_str::<Value>(welcome.to_text().unwrap()).unwrap()["user"].to_string(),
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_own_origin_logs_in_or_opens_a_socket() {
    let mut site = Site::new();
    for line in ["POST /login/invitation", "POST /login/end", "GET /socket"] {
        for origin in [
            "https://shop.example",
            "https://x.ops.example",
            "https://ops.example:8443",
            "http://ops.example",
            "null",
            "",
        ] {
            let origin = if origin.is_empty() { String::new() } else { format!("Origin: {origin}\n") };
            let headers = format!("{origin}Cookie: __Host-swarmd=alice\nSec-WebSocket-Key: a\n");
            let response = site.request(line, &headers, "valid").await;
            assert!(
                response.starts_with("HTTP/1.1 403") && response.contains("other origins"),
                "{line} {origin}"
            );
        }
    }
    assert!(
        site.request("GET /login/end", "", "").await.starts_with("HTTP/1.1 404"),
        "a link cannot log out"
    );
    let response =
        site.request("POST /login/invitation", &format!("{OWN}X-Real-IP: 192.0.2.9\n"), "valid").await;
    let attributes = "; Max-Age=9; Path=/; Secure; HttpOnly; SameSite=Lax\r\n";
    assert!(response.starts_with("HTTP/1.1 200") && response.contains(attributes), "{response}");
    assert_eq!(token(&response), "from-192.0.2.9");
}

#[tokio::test(start_paused = true)]
async fn the_cookie_alone_gives_no_access() {
    let mut site = Site::new();
    let (cookie, mask) = parts(&site.request("POST /login/invitation", OWN, "for alice").await);
    let (other_cookie, other_mask) = parts(&site.request("POST /login/invitation", OWN, "for alice").await);
    assert_ne!(cookie, other_cookie);
    let header = format!("__Host-swarmd={cookie}");
    for wrong in ["", &zeros("alice"), &cookie, &other_mask] {
        assert_eq!(outcome(&site.tab_with(header.as_bytes(), wrong).await.1), "4001 ", "{wrong}");
    }
    assert_eq!(outcome(&site.tab_with(header.as_bytes(), &mask).await.1), r#""alice""#);
}

#[tokio::test(start_paused = true)]
async fn a_failed_login_sets_no_cookie_and_attempts_are_limited() {
    let mut site = Site::new();
    let cases = [("used", "403"), ("early", "503"), (&"valid".repeat(1000), "403")];
    for (invitation, status) in cases {
        let response = site.request("POST /login/invitation", OWN, invitation).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(!response.contains("set-cookie") && !response.contains("192.0.2.1"), "{response}");
    }
    for _ in cases.len()..MOST_ATTEMPTS {
        assert!(site.request("POST /login/invitation", OWN, "used").await.starts_with("HTTP/1.1 403"));
    }
    assert!(site.request("POST /login/invitation", OWN, "valid").await.starts_with("HTTP/1.1 429"));
    let other = format!("{OWN}X-Real-IP: 192.0.2.9\n");
    assert!(site.request("POST /login/invitation", &other, "valid").await.starts_with("HTTP/1.1 200"));
}

#[tokio::test(start_paused = true)]
async fn only_the_cookie_of_this_host_counts() {
    let mut site = Site::new();
    // Each `%` stands for the cookie of the user.
    for (user, cookies, expected) in [
        ("alice", &b"__Host-swarmd=%"[..], r#""alice""#),
        ("bob", b"a=\xff; swarmd=00; x__Host-swarmd=00; __Host-swarmd=%", r#""bob""#),
        ("alice", b"", "4001 "),
        ("alice", b"__host-swarmd=%; __Host-swarmd2=%; \xc2\xa0__Host-swarmd=%", "4001 "),
        ("mallory", b"__Host-swarmd=%", "4001 "),
        ("early", b"__Host-swarmd=%", "1013 The managers cannot check your login"),
    ] {
        let cookies =
            cookies.split(|byte| *byte == b'%').collect::<Vec<_>>().join(hex::encode(user).as_bytes());
        assert_eq!(
            outcome(&site.tab_with(&cookies, &zeros(user)).await.1),
            expected,
            "{}",
            cookies.escape_ascii()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn tabs_are_limited_for_each_user_and_end_with_their_login() {
    let (mut site, mut tabs) = (Site::new(), Vec::new());
    for _ in 0..MOST_TABS.0 {
        let (socket, welcome) = site.tab("alice").await;
        assert_eq!(outcome(&welcome), r#""alice""#);
        tabs.push(socket);
    }
    assert_eq!(outcome(&site.tab("alice").await.1), "1013 Too many tabs are open: close some");
    assert_eq!(outcome(&site.tab("bob").await.1), r#""bob""#);
    site.end.send(()).unwrap();
    for mut tab in tabs {
        assert_eq!(outcome(&tab.next().await.unwrap().unwrap()), "4001 ");
    }
}

#[tokio::test(start_paused = true)]
async fn commands_are_limited_for_each_user_before_their_input_arrives() {
    let mut site = Site::new();
    let (mut tab, _) = site.tab("alice").await;
    let (target, most) =
        (json!({ "method": "swarmctl/CheckStack", "inputBytes": 9 }), crate::process::MOST_OF_TEAM.0);
    for call in (1..).take(most + 1) {
        tab.send(Message::Binary(page::open(call, &target, b""))).await.unwrap();
    }
    let end = tab.next().await.unwrap().unwrap().into_data();
    assert!(String::from_utf8_lossy(&end).contains("too many commands"), "{end:?}");
    assert!(site.server.processes.reserve("bob", true).is_ok());
}

#[tokio::test(start_paused = true)]
async fn single_sign_on_returns_to_a_screen_of_this_site() {
    let mut site = Site::new();
    for (next, expected) in [
        ("%2Fservices%2Fweb%2Flogs%3Fq%3Da%2520b", "/services/web/logs?q=a%20b"),
        ("//other.example", "//other.example"),
        ("https://other.example", "/"),
        (".other.example", "/"),
        ("@other.example", "/"),
        ("/%0d%0aset-cookie:a", "/"),
        ("/login/sso", "/"),
    ] {
        let begun = site.request(&format!("GET /login/sso?next={next}"), "", "").await;
        let line = format!("GET /login/callback?{}", header(&begun, "location: https://id.example/?"));
        assert!(site.request(&line, "", "").await.starts_with("HTTP/1.1 403"), "another browser");
        let finished =
            site.request(&line, &format!("Cookie: {}\n", header(&begun, "set-cookie: ")), "").await;
        let (_, mask) = parts(&finished);
        assert_eq!(header(&finished, "location: "), format!("https://ops.example{expected}#login={mask}"));
        assert_eq!(token(&finished), "from-0.0.0.0");
    }
}

#[tokio::test(start_paused = true)]
async fn at_a_port_of_its_own_no_header_names_the_client() {
    let mut site = Site::with(Some("public.example".into()));
    for (origin, is_accepted) in
        [("public.example", true), ("ops.example", true), ("public.example:8444", false)]
    {
        let headers = format!("Origin: https://{origin}\nX-Real-IP: 198.51.100.7\n");
        let response = site.request("POST /login/invitation", &headers, "valid").await;
        assert_eq!(token(&response) == "from-192.0.2.1", is_accepted, "{response}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_logout_removes_the_cookie_without_a_quorum() {
    let headers = format!("{OWN}Cookie: __Host-swarmd={}\n", hex::encode("early"));
    let response = Site::new().request("POST /login/end", &headers, &zeros("early")).await;
    assert!(
        response.contains("__Host-swarmd=; Max-Age=0") && response.contains("not responding"),
        "{response}"
    );
}
