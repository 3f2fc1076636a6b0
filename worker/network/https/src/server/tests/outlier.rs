//! Tasks that cannot be reached.

use tokio::net::TcpSocket;

use super::stream::{listen, until};
use super::*;

const GET: &str = "GET / HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\n\r\n";
const POST: &str = "POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 4\r\nconnection: close\r\n\r\nsent";

/// Returns a task on another node whose kernel drops each SYN, and the connection that fills its backlog.
async fn silent_task() -> (TcpListener, SocketAddr, TcpStream) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let addr = listener.local_addr().unwrap();
    (listener, addr, TcpStream::connect(addr).await.unwrap())
}

async fn until_ejected(bed: &Bed, task: SocketAddr, is_ejected: bool) {
    let reached = async {
        while bed.server.forwarder.connections.outliers.is_ejected(task) != is_ejected {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(30), reached).await.unwrap();
}

#[tokio::test]
async fn a_silent_task_is_overtaken_and_left_out_until_it_accepts() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let (listener, silent, _waiting) = silent_task().await;
    let all = [silent, task(1, &mut tasks).await, task(2, &mut tasks).await];
    bed.lead_to(&all);
    let (outliers, routes) = (&bed.server.forwarder.connections.outliers, bed.server.forwarder.routes());
    let candidates = |draw| outliers.candidates(routes.find(NAME, "/").unwrap().order(draw), false);
    let shares = || {
        let firsts: Vec<_> = (0..12).map(|draw| candidates(draw).left[0]).collect();
        all.map(|task| firsts.iter().filter(|first| **first == task).count())
    };
    let mut racing = candidates(0);
    assert_ne!(outliers.connect(&mut racing).await.unwrap().0, silent);
    assert_eq!(racing.left[0], silent, "it has not failed yet");
    assert!(bed.call(POST).await.contains("4 octets"));
    until_ejected(&bed, silent, true).await;
    assert_eq!(shares(), [0, 6, 6]);
    assert_eq!(candidates(0).left.back(), Some(&silent), "the last resort");
    tasks.spawn(async move { while listener.accept().await.is_ok() {} });
    until_ejected(&bed, silent, false).await;
    assert_eq!(shares(), [4, 4, 4]);
}

#[tokio::test]
async fn only_a_request_without_effects_leaves_an_unreachable_node() {
    for (request, expected) in [(GET, "other"), (POST, "first")] {
        let (bed, (other, other_addr)) = (Bed::new().await, listen().await);
        let first = TcpListener::bind("127.0.0.2:0").await.unwrap();
        let first_addr = first.local_addr().unwrap();
        bed.lead_to(&[first_addr, other_addr]);
        let respond = async |mut stream: TcpStream, name: &str| {
            let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n{name}");
            stream.write_all(response.as_bytes()).await.unwrap();
            stream
        };
        let tasks = async {
            let (mut stream, _) = first.accept().await.unwrap();
            until(&mut stream, "\r\n\r\n").await;
            let mut routes = Routes::clone(&bed.server.forwarder.routes());
            routes.avoided.insert(first_addr.ip());
            bed.server.forwarder.set_routes(routes);
            let patience = Duration::from_millis(if request == GET { 30_000 } else { 300 });
            let Ok(second) = timeout(patience, other.accept()).await else {
                return respond(stream, "first").await;
            };
            let (mut second, _) = second.unwrap();
            until(&mut second, "\r\n\r\n").await;
            respond(second, "other").await
        };
        let (response, _open) = tokio::join!(bed.call(request), tasks);
        assert!(response.ends_with(expected), "{response}");
    }
}
