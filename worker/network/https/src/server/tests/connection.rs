//! Connections that are kept open, to tasks and to clients.

use super::stream::{listen, until};
use super::*;
use crate::connection::BRIEFLY_IDLE;

const POST: &[u8] = b"POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 4\r\n\r\nsent";
const DONE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone";

/// Lets time pass at once.
async fn pass(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// Sends a request with a body, which the task must get on a new connection. Returns that after the response.
async fn post_anew(client: &mut TlsStream<TcpStream>, task: &TcpListener) -> TcpStream {
    client.write_all(POST).await.unwrap();
    let (mut stream, _) = task.accept().await.unwrap();
    until(&mut stream, "sent").await;
    stream.write_all(DONE).await.unwrap();
    until(client, "done").await;
    stream
}

#[tokio::test]
async fn requests_with_a_body_share_a_connection_and_are_not_sent_twice() {
    let (bed, (task, addr)) = (Bed::new().await, listen().await);
    bed.lead_to(&[addr, addr]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    let mut kept = post_anew(&mut client, &task).await;
    let served = async move {
        for _ in 0..20 {
            client.write_all(POST).await.unwrap();
            until(&mut kept, "sent").await;
            kept.write_all(DONE).await.unwrap();
            until(&mut client, "done").await;
        }
        client.write_all(POST).await.unwrap();
        until(&mut kept, "sent").await;
        drop(kept);
        until(&mut client, "502 Bad Gateway").await;
    };
    tokio::select! {
        biased;
        _ = task.accept() => panic!("a second connection was opened"),
        () = served => {}
    }
}

#[tokio::test]
async fn a_request_with_a_body_avoids_connections_that_the_task_closes() {
    let (bed, (task, addr)) = (Bed::new().await, listen().await);
    bed.lead_to(&[addr]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    let mut closed = post_anew(&mut client, &task).await;
    closed.shutdown().await.unwrap();
    assert_eq!(closed.read(&mut [0]).await.unwrap(), 0);
    let _idle = post_anew(&mut client, &task).await;
    pass(BRIEFLY_IDLE).await;
    post_anew(&mut client, &task).await;
}

#[tokio::test]
async fn a_request_with_a_body_expects_a_task_to_close_its_connections_again() {
    let (bed, (task, addr)) = (Bed::new().await, listen().await);
    bed.lead_to(&[addr]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    let mut closed = post_anew(&mut client, &task).await;
    closed.shutdown().await.unwrap();
    assert_eq!(closed.read(&mut [0]).await.unwrap(), 0);
    let mut about_to_close = post_anew(&mut client, &task).await;
    tokio::select! {
        _ = until(&mut about_to_close, "POST") => panic!("the connection was used again"),
        _ = post_anew(&mut client, &task) => {}
    }
}

/// True if the kernel's keepalive timer runs for the IPv4 socket with these ports (proc_net_tcp(5)).
fn has_keepalive(local: SocketAddr, remote: SocketAddr) -> bool {
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let is_at = |field: &str, addr: SocketAddr| field.ends_with(&format!(":{:04X}", addr.port()));
    let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.any(|row| is_at(row[1], local) && is_at(row[2], remote) && row[5].starts_with("02:"))
}

#[tokio::test]
async fn the_kernel_probes_silent_clients_and_tasks() {
    let (bed, (task, addr)) = (Bed::new().await, listen().await);
    bed.lead_to(&[addr]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    let kept = post_anew(&mut client, &task).await;
    let (of_client, of_proxy) = (client.get_ref().0.local_addr().unwrap(), kept.peer_addr().unwrap());
    // The table shows another timer until all data is acknowledged.
    let probed = async {
        while !has_keepalive(bed.https, of_client) || !has_keepalive(of_proxy, addr) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), probed).await.unwrap();
}

#[tokio::test]
async fn idle_connections_outlast_those_of_balancers() {
    let bed = Bed::new().await;
    let request = b"GET / HTTP/1.1\r\nhost: b.example\r\n\r\n";
    // The second one is trusted: see `Routes::of_name`.
    bed.lead_to(&[]);
    for (from, idle) in [([127, 0, 0, 1], 170), ([127, 0, 0, 7], 600)] {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        let mut stream = socket.connect(bed.http).await.unwrap();
        for pause in [idle, idle + 30] {
            stream.write_all(request).await.unwrap();
            until(&mut stream, "no service has this address\n").await;
            pass(Duration::from_secs(pause)).await;
            // The proxy acts on its timers.
            sleep(Duration::from_millis(1)).await;
        }
        let closed = timeout(Duration::from_secs(20), stream.read_to_end(&mut Vec::new())).await;
        assert!(closed.is_ok(), "{from:?}");
    }
}

#[tokio::test]
async fn the_first_request_has_less_time() {
    let bed = Bed::new().await;
    let mut stream = TcpStream::connect(bed.http).await.unwrap();
    stream.write_all(b"GET / HTTP/1.1\r\nhost: a.ex").await.unwrap();
    let closed = async {
        while timeout(Duration::from_millis(100), stream.read(&mut [0])).await.is_err() {
            pass(Limits::OF_CLIENT.first).await;
        }
    };
    timeout(Limits::OF_CLIENT.next - Limits::OF_CLIENT.first, closed).await.unwrap();
}

/// A request that the proxy answers itself, and the end of its answer.
const UNKNOWN: &[u8] = b"GET / HTTP/1.1\r\nhost: b.example\r\n\r\n";
const NO_SERVICE: &str = "no service has this address\n";

#[tokio::test]
async fn hyper_gives_an_idle_connection_back_with_what_it_has_read() {
    let (bed, (listener, addr)) = (Bed::new().await, listen().await);
    let mut client = TcpStream::connect(addr).await.unwrap();
    let stream = ClientStream::new(listener.accept().await.unwrap().0);
    client.write_all(&[UNKNOWN, &UNKNOWN[..9]].concat()).await.unwrap();
    let (peer, limits) = (Peer { addr: addr.ip(), is_guessed: false }, Limits::OF_CLIENT);
    let deadline = pin!(sleep(limits.first));
    let stopped = pin!(std::future::pending::<()>());
    let served = Box::pin(bed.server.until_idle(stream, peer, Scheme::Http, limits, deadline, stopped));
    let mut idle = timeout(Duration::from_secs(20), served).await.unwrap().unwrap();
    until(&mut client, NO_SERVICE).await;
    client.shutdown().await.unwrap();
    let mut rest = Vec::new();
    idle.read_to_end(&mut rest).await.unwrap();
    assert_eq!(rest, &UNKNOWN[..9]);
}

#[tokio::test(start_paused = true)]
async fn hyper_keeps_a_busy_connection_until_it_pauses() {
    let (bed, (listener, addr)) = (Bed::new().await, listen().await);
    let mut client = TcpStream::connect(addr).await.unwrap();
    let mut stream = ClientStream::new(listener.accept().await.unwrap().0);
    client.write_all(UNKNOWN).await.unwrap();
    let (peer, limits) = (Peer { addr: addr.ip(), is_guessed: false }, Limits::OF_CLIENT);
    let (deadline, stopped) = (pin!(sleep(limits.first)), pin!(std::future::pending::<()>()));
    stream.readable().await.unwrap();
    stream.progress.set_idle_since(Instant::now());
    let served = Box::pin(bed.server.until_idle(stream, peer, Scheme::Http, limits, deadline, stopped));
    let idle = served.await.unwrap();
    let kept = idle.progress.idle_since().unwrap().elapsed();
    assert!((BUSY..BUSY * 2).contains(&kept), "{kept:?}");
}

#[tokio::test]
async fn a_head_may_begin_with_the_request_before_it() {
    let bed = Bed::new().await;
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    let mut rest = UNKNOWN;
    // After a pause, hyper gives the connection back. Without one, it keeps it.
    let cuts = |pause| (0..UNKNOWN.len()).map(move |cut| (cut, pause));
    for (cut, pause) in cuts(BUSY * 2).chain(cuts(Duration::ZERO)) {
        pass(pause).await;
        client.write_all(&[rest, &UNKNOWN[..cut]].concat()).await.unwrap();
        let answer = until(&mut client, NO_SERVICE).await;
        assert!(answer.starts_with("HTTP/1.1 404"), "{cut}: {answer}");
        rest = &UNKNOWN[cut..];
    }
}

#[tokio::test]
async fn a_part_of_a_head_does_not_extend_the_time_for_it() {
    let bed = Bed::new().await;
    let mut client = TcpStream::connect(bed.http).await.unwrap();
    client.write_all(UNKNOWN).await.unwrap();
    until(&mut client, NO_SERVICE).await;
    pass(Limits::OF_CLIENT.next / 2).await;
    client.write_all(&UNKNOWN[..9]).await.unwrap();
    // The proxy reads it.
    sleep(Duration::from_millis(1)).await;
    pass(Limits::OF_CLIENT.next / 2).await;
    let closed = timeout(Duration::from_secs(20), client.read(&mut [0])).await;
    assert_eq!(closed.unwrap().unwrap_or(0), 0);
}
