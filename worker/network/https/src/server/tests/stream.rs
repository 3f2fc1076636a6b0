//! Bodies that take their time: events, uploads, gRPC, slow senders; and requests whose task goes away.

use std::sync::atomic::{AtomicUsize, Ordering};

use http::{HeaderMap, HeaderValue};
use hyper::body::Frame;

use super::*;

pub(super) async fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let addr = listener.local_addr().unwrap();
    (listener, addr)
}

/// Reads until the text has arrived.
pub(super) async fn until(stream: &mut (impl AsyncReadExt + Unpin), text: &str) -> String {
    let mut read = Vec::new();
    while !String::from_utf8_lossy(&read).contains(text) {
        assert!(stream.read_buf(&mut read).await.unwrap() > 0, "{}", String::from_utf8_lossy(&read));
    }
    String::from_utf8_lossy(&read).into_owned()
}

#[tokio::test]
async fn events_arrive_one_by_one() {
    let bed = Bed::new().await;
    let (task, addr) = listen().await;
    bed.lead_by(",compress", &[addr]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nhost: a.example\r\n\r\n").await.unwrap();
    let (mut task, _) = task.accept().await.unwrap();
    until(&mut task, "\r\n\r\n").await;
    task.write_all(b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\ndata: 1\n\n").await.unwrap();
    until(&mut client, "data: 1\n\n").await;
    // The task sends this only after the client has the first one.
    task.write_all(b"data: 2\n\n").await.unwrap();
    until(&mut client, "data: 2\n\n").await;
}

#[tokio::test]
async fn a_connection_to_a_task_is_used_again_after_its_response() {
    let bed = Bed::new().await;
    let (listener, addr) = listen().await;
    bed.lead_to(&[addr]);
    let get = b"GET / HTTP/1.1\r\nhost: a.example\r\n\r\n";
    let mut one = bed.connect(NAME, b"http/1.1").await.unwrap();
    let mut two = bed.connect(NAME, b"http/1.1").await.unwrap();
    one.write_all(get).await.unwrap();
    let (mut first, _) = listener.accept().await.unwrap();
    until(&mut first, "\r\n\r\n").await;
    first.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 8\r\n\r\nhalf").await.unwrap();
    until(&mut one, "half").await;
    two.write_all(get).await.unwrap();
    // The first response still arrives.
    let (mut second, _) = listener.accept().await.unwrap();
    until(&mut second, "\r\n\r\n").await;
    second.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone").await.unwrap();
    until(&mut two, "done").await;
    two.write_all(get).await.unwrap();
    until(&mut second, "\r\n\r\n").await;
    // Without the task, its connection ends with the response, for which the change of routes does not wait.
    let choices = bed.server.forwarder.set_routes(Routes::default());
    assert_eq!(Arc::strong_count(&choices), 1);
    first.write_all(b"rest").await.unwrap();
    until(&mut one, "rest").await;
    assert_eq!(first.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn uploads_are_not_held_back_and_have_no_limit() {
    let bed = Bed::new().await;
    let (task, addr) = listen().await;
    bed.lead_to(&[addr]);
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    const SIZE: usize = 32 << 20;
    let head = format!("PUT / HTTP/1.1\r\nhost: a.example\r\ncontent-length: {SIZE}\r\n\r\nfirst");
    client.write_all(head.as_bytes()).await.unwrap();
    let (mut task, _) = task.accept().await.unwrap();
    until(&mut task, "first").await;
    let (mut read, mut write) = tokio::io::split(client);
    let sent = async {
        let rest = vec![b'x'; SIZE - 5];
        write.write_all(&rest).await.unwrap();
        // TLS may hold back what the socket did not take at once.
        write.flush().await.unwrap();
    };
    let received = async {
        let mut left = SIZE - 5;
        let mut piece = vec![0; 1 << 16];
        while left > 0 {
            let read = task.read(&mut piece).await.unwrap();
            assert!(read > 0, "{left} octets are missing");
            left -= read;
        }
        task.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
    };
    tokio::join!(sent, received);
    until(&mut read, "204").await;
}

#[tokio::test]
async fn grpc_reaches_tasks_by_http_2_with_its_trailers() {
    let (bed, mut running) = (Bed::new().await, JoinSet::new());
    let (listener, addr) = listen().await;
    bed.lead_to(&[addr]);
    running.spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let answer = service_fn(|request: Request<Incoming>| async move {
            assert_eq!(
                (request.version(), request.headers()["te"].as_bytes()),
                (http::Version::HTTP_2, &b"trailers"[..])
            );
            assert_eq!(request.uri().path(), "/x.Y/Z");
            let sent = request.into_body().collect().await.unwrap().to_bytes();
            let status =
                HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from_static("0"))]);
            let frames = [Ok::<_, Infallible>(Frame::data(sent)), Ok(Frame::trailers(status))];
            Ok::<_, Infallible>(Response::new(http_body_util::StreamBody::new(tokio_stream::iter(frames))))
        });
        // Serves until the test ends.
        drop(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), answer).await);
    });
    let stream = bed.connect(NAME, b"h2").await.unwrap();
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.unwrap();
    running.spawn(async move { drop(connection.await) });
    // The second one uses the same connection to the task.
    for _ in 0..2 {
        let request = Request::post("https://a.example/x.Y/Z").header("content-type", "application/grpc");
        let request = request.header("te", "trailers").body(body::text("message".into())).unwrap();
        let answer = sender.send_request(request).await.unwrap().into_body().collect().await.unwrap();
        assert_eq!(answer.trailers().unwrap()["grpc-status"], "0");
        assert_eq!(answer.to_bytes(), "message");
    }
}

#[tokio::test]
async fn a_grpc_client_may_pause() {
    let (bed, mut running) = (Bed::new().await, JoinSet::new());
    let (listener, addr) = listen().await;
    bed.lead_to(&[addr]);
    running.spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let echo = service_fn(|request: Request<Incoming>| async move {
            Ok::<_, Infallible>(Response::new(request.into_body()))
        });
        drop(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), echo).await);
    });
    let stream = bed.connect(NAME, b"h2").await.unwrap();
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.unwrap();
    running.spawn(async move { drop(connection.await) });
    let (messages, sent) = tokio::sync::mpsc::channel(1);
    let sent = http_body_util::StreamBody::new(tokio_stream::wrappers::ReceiverStream::new(sent));
    let request = Request::post("https://a.example/x.Y/Z").header("content-type", "application/grpc");
    let answer = sender.send_request(request.body(sent).unwrap());
    messages.send(Ok::<_, Infallible>(Frame::data(bytes::Bytes::from("1")))).await.unwrap();
    let mut answer = answer.await.unwrap().into_body();
    assert_eq!(answer.frame().await.unwrap().unwrap().into_data().unwrap(), "1");
    // From here on, time passes at once when all wait.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(100)).await;
    messages.send(Ok(Frame::data(bytes::Bytes::from("2")))).await.unwrap();
    assert_eq!(answer.frame().await.unwrap().unwrap().into_data().unwrap(), "2");
}

#[tokio::test]
async fn slow_senders_are_cut_off() {
    let bed = Bed::new().await;
    let (task, addr) = listen().await;
    bed.lead_to(&[addr]);
    let mut slow = bed.connect(NAME, b"http/1.1").await.unwrap();
    slow.write_all(b"POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 9\r\n\r\nx").await.unwrap();
    let (mut task, _) = task.accept().await.unwrap();
    until(&mut task, "x").await;
    let mut headless = bed.connect(NAME, b"http/1.1").await.unwrap();
    headless.write_all(b"GET / HTTP/1.1\r\nhost: a.ex").await.unwrap();
    let mut silent = TcpStream::connect(bed.https).await.unwrap();
    // From here on, time passes at once when all wait.
    tokio::time::pause();
    until(&mut slow, "408 Request Timeout").await;
    let mut answer = Vec::new();
    let _closed = headless.read_to_end(&mut answer).await;
    assert!(!answer.starts_with(b"HTTP/1.1 2"), "{}", String::from_utf8_lossy(&answer));
    assert_eq!(silent.read(&mut [0]).await.unwrap_or(0), 0, "a client without a TLS handshake");
}

/// Starts a task that reads each request and closes the connection without an answer. Returns the number of requests too.
async fn crashing(running: &mut JoinSet<()>) -> (SocketAddr, Arc<AtomicUsize>) {
    let (listener, addr) = listen().await;
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    running.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            until(&mut stream, "\r\n\r\n").await;
            count.fetch_add(1, Ordering::Relaxed);
        }
    });
    (addr, requests)
}

#[tokio::test]
async fn a_request_that_may_have_reached_a_task_is_not_sent_twice() {
    let (bed, mut running) = (Bed::new().await, JoinSet::new());
    let (bad, requests) = crashing(&mut running).await;
    let good = task(1, &mut running).await;
    bed.lead_to(&[bad, bad, bad]);
    let post = "POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";
    assert!(bed.call(post).await.starts_with("HTTP/1.1 502"));
    assert_eq!(requests.swap(0, Ordering::Relaxed), 1);
    let get = "GET / HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\n\r\n";
    assert!(bed.call(get).await.starts_with("HTTP/1.1 502"));
    assert_eq!(requests.load(Ordering::Relaxed), 2, "one that changes nothing is repeated once");
    bed.lead_to(&[bad, good]);
    for _ in 0..4 {
        assert!(bed.call(get).await.starts_with("HTTP/1.1 200"));
    }
}

#[tokio::test]
async fn a_response_may_have_more_headers_than_a_request() {
    for (cookies, expected) in [(499, "200 OK"), (500, "headers are too many or too long")] {
        let (bed, (task, addr)) = (Bed::new().await, listen().await);
        bed.lead_to(&[addr]);
        let served = async {
            let (mut stream, _) = task.accept().await.unwrap();
            until(&mut stream, "\r\n\r\n").await;
            let head = format!(
                "HTTP/1.1 200 OK\r\n{}content-length: 0\r\n\r\n",
                "set-cookie: a=b\r\n".repeat(cookies)
            );
            stream.write_all(head.as_bytes()).await.unwrap();
            stream
        };
        let get = "GET / HTTP/1.1\r\nhost: a.example\r\nconnection: close\r\n\r\n";
        let (answer, _stream) = tokio::join!(bed.call(get), served);
        assert!(answer.contains(expected), "{answer}");
    }
}
