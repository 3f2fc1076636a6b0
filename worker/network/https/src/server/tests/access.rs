//! Domains that admit only some clients, and tasks that speak HTTPS.

use std::sync::Mutex;

use swarm_sys::lock;
use swarm_types::domain::access::{Check, Tls};

use super::rule::{by_http, get, header};
use super::*;

/// Balancers: see `Routes::of_name`.
const GUESSED: [u8; 4] = [127, 0, 0, 7];
const BY_HEADER: [u8; 4] = [127, 0, 0, 8];
const BY_PROTOCOL: [u8; 4] = [127, 0, 0, 9];

const LOGIN: &str = ",forward-auth=http://sso:9091/api/authz/forward-auth?a=b,auth-response-header=remote-user,\
                     auth-response-header=remote-groups,auth-response-header=x-forwarded-user,\
                     auth-response-header=x-authentik-*,auth-cookie=session";

fn status(answer: &str) -> &str {
    answer.split(' ').nth(1).unwrap_or_default()
}

async fn read_head(stream: &mut (impl AsyncBufReadExt + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap_or(0) > 0 {}
    head
}

#[tokio::test]
async fn a_client_that_forges_its_address_stays_outside() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let task = task(1, &mut tasks).await;
    bed.lead_by(",from=127.0.0.1", &[task]);
    assert_eq!(status(&bed.call(&get("/", "")).await), "200");
    // The balancers are in the list themselves, as they often are.
    bed.lead_by(",from=192.0.2.0/24,from=2001:db8::/32,from=127.0.0.7,from=127.0.0.8/31", &[task]);
    let forged = get("/", "x-forwarded-for: 192.0.2.9\r\nx-real-ip: 192.0.2.9\r\n");
    assert_eq!(status(&bed.call(&forged).await), "403");
    let (inside, outside) =
        ("PROXY TCP4 192.0.2.9 192.0.2.1 1 80\r\n", "PROXY TCP4 198.51.100.9 192.0.2.1 1 80\r\n");
    for (from, headers, expected) in [
        (BY_HEADER, "x-forwarded-for: 192.0.2.9\r\n", "200"),
        (BY_HEADER, "x-forwarded-for: 198.51.100.9, 2001:db8::9, 127.0.0.8\r\n", "200"),
        (BY_HEADER, "x-forwarded-for: 192.0.2.9, 198.51.100.9\r\n", "403"),
        (BY_HEADER, "x-forwarded-for: 192.0.2.9\r\nx-forwarded-for: 198.51.100.9\r\n", "403"),
        (BY_HEADER, "x-forwarded-for: 192.0.2.9, junk\r\n", "403"),
        (BY_HEADER, "x-forwarded-for: 192.0.2.9, 127.0.0.7\r\n", "403"),
        (BY_HEADER, "x-forwarded-for: 192.0.2.9, 127.0.0.9\r\n", "403"),
        (BY_HEADER, "x-real-ip: 192.0.2.9\r\n", "403"),
        (BY_HEADER, "", "403"),
        (GUESSED, "x-forwarded-for: 192.0.2.9\r\n", "403"),
        (GUESSED, "", "403"),
    ] {
        let answer = by_http(&bed, from, &get("/", &format!("x-forwarded-proto: https\r\n{headers}"))).await;
        assert_eq!(status(&answer), expected, "{from:?} {headers}");
    }
    for (from, start, expected) in [
        (BY_PROTOCOL, inside, Some("200")),
        (BY_PROTOCOL, outside, Some("403")),
        (BY_PROTOCOL, "PROXY UNKNOWN\r\n", Some("403")),
        (BY_PROTOCOL, "", None),
        (BY_HEADER, inside, None),
        (GUESSED, inside, Some("403")),
        ([127, 0, 0, 1], inside, None),
    ] {
        let answer = by_tcp(&bed, from, start, &forged).await;
        assert_eq!(answer.as_deref().map(status), expected, "{from:?} {start}");
    }
}

/// Sends a request by HTTPS as a balancer that passes on TCP after these octets. None if there is no TLS.
async fn by_tcp(bed: &Bed, from: [u8; 4], start: &str, request: &str) -> Option<String> {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((from, 0).into()).unwrap();
    let mut stream = socket.connect(bed.https).await.unwrap();
    stream.write_all(start.as_bytes()).await.unwrap();
    let any = Tls { name: NAME.into(), check: Check::Insecure };
    let mut stream = crate::task_tls::connect(stream, &any, b"http/1.1").await.ok()?;
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    Some(read_head(&mut BufReader::new(stream)).await)
}

/// Starts a server that decides as Authelia's `/api/authz/forward-auth` does. Returns it with the last head that it got.
async fn authelia(running: &mut JoinSet<()>) -> (SocketAddr, Arc<Mutex<String>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let (addr, last) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(String::new())));
    let shared = Arc::clone(&last);
    running.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let head = read_head(&mut stream).await;
            lock(&shared).clone_from(&head);
            let value = |name: &str| header(&head, name).unwrap_or_default().to_owned();
            let (host, uri) = (value("x-forwarded-host"), value("x-forwarded-uri"));
            let answer = match value("cookie").as_str() {
                "session=crash" => continue,
                "session=ann" => {
                    "200 OK\r\nremote-user: ann\r\nx-forwarded-user: ann\r\nx-authentik-uid: 7\r\n\
                                  x-private: 1\r\nset-cookie: session=new\r\nset-cookie: other=1"
                        .to_owned()
                }
                _ => format!(
                    "302 Found\r\nlocation: https://sso.example/?rd=https://{host}{uri}\r\nset-cookie: s=1"
                ),
            };
            let answer = format!("HTTP/1.1 {answer}\r\nconnection: close\r\ncontent-length: 5\r\n\r\nlogin");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (addr, last)
}

fn route(rules: &str, task: SocketAddr, logins: &[SocketAddr]) -> Route {
    let login_tasks = logins.iter().map(|addr| Target { addr: *addr, weight: 1 }).collect();
    let tasks = vec![Target { addr: task, weight: 1 }];
    Route { rules: rules.parse().unwrap(), tasks, login_tasks, ..Route::default() }
}

fn lead(bed: &Bed, routes: Vec<Route>) {
    bed.server.forwarder.set_routes(Routes::of_name(NAME, routes));
}

#[tokio::test]
async fn a_login_service_decides_and_names_the_user() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let (task, (login, last)) = (task(1, &mut tasks).await, authelia(&mut tasks).await);
    lead(&bed, vec![route(LOGIN, task, &[login])]);
    let forged = "remote-user: admin\r\nremote_user: admin\r\nremote-groups: admin\r\nx_authentik_name: admin\r\n\
                  x-original-url: https://public.example/\r\nx-forwarded-uri: /public\r\nx-forwarded-for: 192.0.2.9\r\n";
    let answer = bed.call(&get("/x?y", forged)).await;
    assert_eq!(
        header(&answer, "location"),
        Some("https://sso.example/?rd=https://a.example/x?y"),
        "{answer}"
    );
    assert!(answer.ends_with("\r\n\r\nlogin") && header(&answer, "set-cookie") == Some("s=1"), "{answer}");
    let got = lock(&last).clone();
    assert!(
        got.starts_with("GET /api/authz/forward-auth?a=b HTTP/1.1\r\n") && !got.contains("public"),
        "{got}"
    );
    assert_eq!(
        (header(&got, "host"), header(&got, "x-forwarded-for")),
        (Some("sso:9091"), Some("127.0.0.1"))
    );

    let post = format!(
        "POST / HTTP/1.1\r\nhost: a.example\r\n{forged}cookie: session=ann\r\ncontent-length: 3\r\n\
         proxy-authorization: Basic YW5u\r\nconnection: close, remote-user\r\n\r\nabc"
    );
    let answer = bed.call(&post).await;
    for part in [
        "3 octets",
        "remote-user: ann",
        "x-forwarded-user: ann",
        "x-authentik-uid: 7",
        "set-cookie: session=new",
    ] {
        assert!(answer.contains(part), "{part}: {answer}");
    }
    assert!(["admin", "x-private", "other=1", "YW5u"].iter().all(|part| !answer.contains(part)), "{answer}");
    let got = lock(&last).clone();
    assert_eq!((header(&got, "x-forwarded-method"), header(&got, "content-length")), (Some("POST"), None));
    assert_eq!(header(&got, "proxy-authorization"), Some("Basic YW5u"));

    let by_balancer =
        "x-forwarded-proto: https\r\nx-forwarded-host: public.example\r\nx-forwarded-for: 192.0.2.9\r\n";
    for (from, client) in [(BY_HEADER, "192.0.2.9"), (GUESSED, "0.0.0.0")] {
        by_http(&bed, from, &get("/", by_balancer)).await;
        let got = lock(&last).clone();
        assert_eq!(
            (header(&got, "x-forwarded-host"), header(&got, "x-forwarded-for")),
            (Some(NAME), Some(client))
        );
    }

    for (cookie, expected) in [("", "302"), ("cookie: session=ann\r\n", "101")] {
        let mut stream = BufReader::new(bed.connect(NAME, b"http/1.1").await.unwrap());
        let request = format!(
            "GET / HTTP/1.1\r\nhost: a.example\r\n{cookie}connection: upgrade\r\nupgrade: echo\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        assert_eq!(status(&read_head(&mut stream).await), expected);
        assert!(!lock(&last).contains("upgrade"));
    }

    for path in ["/public/../admin", "/public/%2e%2E%2Fadmin", "/public/..;/admin"] {
        assert_eq!(status(&bed.call(&get(path, "cookie: session=ann\r\n")).await), "400", "{path}");
    }

    lead(&bed, vec![route(&format!("{LOGIN},auth-request-header=accept"), task, &[login])]);
    assert_eq!(status(&bed.call(&get("/", "cookie: session=ann\r\n")).await), "302", "it gets no cookie");
}

#[tokio::test]
async fn no_client_gets_in_without_an_answer_of_the_login_service() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let (task, (login, _)) = (task(1, &mut tasks).await, authelia(&mut tasks).await);
    let closed = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap().local_addr().unwrap();
    for (logins, session, expected) in [
        (vec![], "ann", "502"),
        (vec![closed], "ann", "502"),
        (vec![login], "crash", "502"),
        (vec![closed, login], "ann", "200"),
        (vec![closed, login], "ann", "200"),
    ] {
        lead(&bed, vec![route(LOGIN, task, &logins)]);
        let answer = bed.call(&get("/", &format!("cookie: session={session}\r\n"))).await;
        assert_eq!(status(&answer), expected, "{logins:?} {answer}");
    }
}

#[tokio::test]
async fn a_login_service_at_a_domain_of_the_cluster_is_called_directly() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let (task, (login, last)) = (task(1, &mut tasks).await, authelia(&mut tasks).await);
    let own = Route { path: "/sso".into(), ..route(",strip-path=/sso", login, &[]) };
    lead(&bed, vec![own, route(",forward-auth=https://a.example/sso/verify", task, &[])]);
    assert_eq!(status(&bed.call(&get("/x", "cookie: session=ann\r\n")).await), "200");
    let got = lock(&last).clone();
    assert!(got.starts_with("GET /verify ") && header(&got, "x-forwarded-uri") == Some("/x"), "{got}");
    lead(&bed, vec![route(",forward-auth=https://a.example/sso/verify", task, &[])]);
    assert_eq!(status(&bed.call(&get("/x", "")).await), "502", "the site does not decide for itself");
    let redirect = Route { path: "/sso".into(), ..route(",redirect=b.example", task, &[]) };
    lead(&bed, vec![redirect, route(",forward-auth=https://a.example/sso/verify", task, &[])]);
    assert_eq!(status(&bed.call(&get("/x", "")).await), "502", "the tasks of a redirect do not decide");
}

#[tokio::test]
async fn a_request_to_a_login_service_that_returns_to_a_node_is_refused() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let (task, (login, last)) = (task(1, &mut tasks).await, authelia(&mut tasks).await);
    // The wildcard includes the host of the URL, which needs no DNS.
    let mut by_address = route(&format!(",forward-auth=http://sso.example:{}/", login.port()), task, &[]);
    by_address.rules.login.as_mut().unwrap().url.host = "127.0.0.1".into();
    bed.server.forwarder.set_routes(Routes::of_name("*.0.0.1", vec![by_address]));
    let request = get("/", "x-forwarded-proto: https\r\n").replace("a.example", "a.0.0.1");
    assert_eq!(status(&by_http(&bed, BY_HEADER, &request).await), "302");
    let got = lock(&last).clone();
    assert_eq!(header(&got, "swarm-login-request"), Some("1"), "{got}");

    lead(&bed, vec![route("", task, &[])]);
    assert_eq!(status(&bed.call(&get("/", "")).await), "200");
    assert_eq!(status(&bed.call(&get("/", "swarm-login-request: 1\r\n")).await), "502");
}

#[tokio::test]
async fn tasks_speak_https_with_or_without_a_check() {
    // A second proxy is the task: it has a certificate that it has signed itself.
    let (bed, inner, mut tasks) = (Bed::new().await, Bed::new().await, JoinSet::new());
    inner.lead_to(&[task(1, &mut tasks).await]);
    let sha256 = |bed: &Bed| hex::encode(ring::digest::digest(&ring::digest::SHA256, bed.root.as_ref()));
    let at = |path: &str, tls: &str| Route {
        path: path.into(),
        ..route(&format!(",task-tls{tls},task-tls-name={NAME}"), inner.https, &[])
    };
    let routes = vec![
        at("/any", "=insecure"),
        at("/pinned", &format!("=sha256:{}", sha256(&inner))),
        at("/other", &format!("=sha256:{}", sha256(&bed))),
        at("/authority", ""),
    ];
    lead(&bed, routes);
    // In this order, a connection that was opened without a check would be at hand.
    for (path, expected) in
        [("/any", "task 1"), ("/pinned", "task 1"), ("/other", "TLS"), ("/authority", "TLS")]
    {
        let answer = bed.call(&get(path, "")).await;
        assert!(answer.contains(expected), "{path}: {answer}");
    }
}
