//! A registry with answers defined by a test.

use super::*;

/// Answer of a fake registry.
#[derive(Clone)]
pub(super) enum Answer {
    Full(Vec<u8>),
    Status(u16),
    /// A status line and headers, without a body.
    Head(String),
    /// This number of bytes, after which the connection is closed.
    Cut(Vec<u8>, usize),
    /// This number of bytes, after which the connection hangs.
    Hang(Vec<u8>, usize),
}

/// Returns the answer for a path (followed by a space and the request's credentials, if any) and the number of the
/// request.
pub(super) type Behaviour = Arc<dyn Fn(&str, u32) -> Answer + Send + Sync>;

/// A registry with defined faults, which counts its requests.
pub(super) struct FakeRegistry {
    pub(super) address: String,
    pub(super) hits: Arc<Mutex<BTreeMap<String, u32>>>,
    pub(super) _tasks: JoinSet<()>,
}

impl FakeRegistry {
    pub(super) async fn start(behaviour: Behaviour) -> FakeRegistry {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let hits = Arc::new(Mutex::new(BTreeMap::new()));
        let counted = Arc::clone(&hits);
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(serve(socket, Arc::clone(&behaviour), Arc::clone(&counted)));
            }
        });
        FakeRegistry { address, hits, _tasks: tasks }
    }

    pub(super) fn reference(&self, name: &str) -> Reference {
        Reference::parse(&format!("{}/{name}", self.address)).unwrap()
    }

    pub(super) fn hits(&self, part: &str) -> u32 {
        self.hits.lock().unwrap().iter().filter(|(path, _)| path.contains(part)).map(|(_, n)| n).sum()
    }
}

pub(super) async fn serve(
    mut socket: TcpStream,
    behaviour: Behaviour,
    hits: Arc<Mutex<BTreeMap<String, u32>>>,
) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        let mut byte = [0u8; 1];
        if socket.read_exact(&mut byte).await.is_err() {
            return;
        }
        request.push(byte[0]);
        if request[0] != b'G' {
            return; // somebody tries TLS
        }
    }
    let text = String::from_utf8(request).unwrap();
    let path = text.split(' ').nth(1).unwrap().to_string();
    let range = text
        .to_lowercase()
        .split("range: bytes=")
        .nth(1)
        .and_then(|r| r.split('-').next()?.parse::<usize>().ok());
    let shown = text.lines().find_map(|line| line.strip_prefix("authorization: "));
    let path = shown.map_or(path.clone(), |shown| format!("{path} {shown}"));
    let nth = {
        let mut hits = hits.lock().unwrap();
        let n = hits.entry(path.clone()).or_insert(0);
        *n += 1;
        *n
    };
    let (body, sent, hang) = match behaviour(&path, nth) {
        Answer::Status(code) => {
            let head = format!("HTTP/1.1 {code} X\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            return drop(socket.write_all(head.as_bytes()).await);
        }
        Answer::Head(head) => {
            let head = format!("HTTP/1.1 {head}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
            return drop(socket.write_all(head.as_bytes()).await);
        }
        Answer::Full(body) => (body.clone(), body.len(), false),
        Answer::Cut(body, n) => (body, n, false),
        Answer::Hang(body, n) => (body, n, true),
    };
    let from = range.unwrap_or(0);
    let status = if range.is_some() { "206 Partial Content" } else { "200 OK" };
    let head =
        format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len() - from);
    drop(socket.write_all(head.as_bytes()).await);
    drop(socket.write_all(&body[from..sent.max(from)]).await);
    drop(socket.flush().await);
    if hang {
        std::future::pending::<()>().await;
    }
}
