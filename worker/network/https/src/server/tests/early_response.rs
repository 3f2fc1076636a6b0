//! Responses that come before the end of an upload.

use super::stream::{listen, until};
use super::*;

/// More than the buffers of all sockets hold.
const LENGTH: usize = 32 << 20;

/// Sends a whole upload before it reads, as many clients do. Returns the response.
async fn upload(bed: &Bed) -> String {
    let mut client = bed.connect(NAME, b"http/1.1").await.unwrap();
    let head = format!("PUT / HTTP/1.1\r\nhost: a.example\r\ncontent-length: {LENGTH}\r\n\r\n");
    client.write_all(head.as_bytes()).await.unwrap();
    client.write_all(&vec![0; LENGTH]).await.unwrap();
    let mut status = String::new();
    BufReader::new(client).read_line(&mut status).await.unwrap();
    status
}

#[tokio::test]
async fn the_refusal_of_an_upload_reaches_the_client() {
    let (bed, (task, addr)) = (Bed::new().await, listen().await);
    bed.lead_to(&[addr]);
    for (response, status) in [
        ("HTTP/1.1 413 Too Large\r\ncontent-length: 2\r\n\r\nno", "413"),
        ("HTTP/1.0 401 Unauthorized\r\n\r\nno", "401"),
        ("", "502"),
    ] {
        let refuse = async {
            let (mut stream, _) = task.accept().await.unwrap();
            until(&mut stream, "\r\n\r\n").await;
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        };
        let (line, ()) = tokio::join!(upload(&bed), refuse);
        assert!(line.contains(status), "{line}");
    }
    bed.lead_to(&[]);
    assert!(upload(&bed).await.contains("503"), "the proxy's own refusal");
}

#[tokio::test]
async fn writes_to_a_closed_task_fail_only_after_its_response_is_read() {
    let (ours, mut task) = tokio::io::duplex(64);
    let mut ours = crate::early_response::TaskStream::new(ours);
    task.write_all(b"no").await.unwrap();
    drop(task);
    ours.write_all(b"upload").await.unwrap();
    assert_eq!(ours.read_to_end(&mut Vec::new()).await.unwrap(), 2);
    assert!(ours.write_all(b"upload").await.is_err());
}
