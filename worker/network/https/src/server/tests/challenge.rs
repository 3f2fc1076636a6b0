//! Challenges of http-01 for domains whose tasks run an ACME client.

use super::*;

/// Starts a task that answers the tokens that `is_known` accepts, and shows a page for all others.
async fn acme_client(is_known: fn(&str) -> bool, running: &mut JoinSet<()>) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let addr = listener.local_addr().unwrap();
    running.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
            let token = head.split(' ').nth(1).unwrap().rsplit('/').next().unwrap();
            let text = if is_known(token) { format!("{token}.of-task\n") } else { "<html>".to_owned() };
            let answer = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{text}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    addr
}

#[tokio::test]
async fn a_task_answers_only_its_own_tokens() {
    let (bed, mut tasks) = (Bed::new().await, JoinSet::new());
    let certbot = acme_client(|token| token == "mine", &mut tasks).await;
    let stateless = acme_client(|_| true, &mut tasks).await;
    for (rules, task, token, is_passed) in [
        ("", certbot, "mine", true),
        ("", certbot, "other", false),
        ("", stateless, "other", false),
        ("from=192.0.2.1", certbot, "mine", false),
    ] {
        bed.lead_by(rules, &[task]);
        let path = format!("/.well-known/acme-challenge/{token}");
        let request = format!("GET {path} HTTP/1.1\r\nhost: {NAME}\r\nconnection: close\r\n\r\n");
        let (mut stream, mut answer) = (TcpStream::connect(bed.http).await.unwrap(), String::new());
        stream.write_all(request.as_bytes()).await.unwrap();
        stream.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer.ends_with(&format!("\r\n\r\n{token}.of-task")), is_passed, "{answer}");
        assert!(!answer.contains("<html>"), "{answer}");
    }
}
