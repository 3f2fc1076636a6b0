//! WebSocket connections of clients that attach to a container (RFC 6455). Browsers have no other way to a terminal.

use std::io;

use bytes::Bytes;
use futures::{SinkExt, StreamExt, TryStreamExt};
use http::HeaderMap;
use http::header::{HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};
use tokio_util::io::{CopyToBytes, SinkWriter, StreamReader};

use crate::exec_session::{FromClient, ToClient};
use crate::problem::{Outcome, Problem};
use crate::reply::Reply;

/// Adds the headers that accept the connection to `reply`.
pub(crate) fn accept(headers: &HeaderMap, reply: &mut Reply) -> Outcome<()> {
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY) else {
        return Err(Problem::invalid(
            "attach/ws: not a WebSocket request (missing Sec-WebSocket-Key header)",
        ));
    };
    let accepted = HeaderValue::try_from(derive_accept_key(key.as_bytes())).expect("base64");
    reply.headers_mut().insert(SEC_WEBSOCKET_ACCEPT, accepted);
    reply.headers_mut().insert(UPGRADE, HeaderValue::from_static("websocket"));
    Ok(())
}

/// Returns the bytes of the client's messages, and a writer that sends a message for each piece.
pub(crate) async fn split<S>(connection: S) -> (FromClient, ToClient)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (to_client, from_client) =
        WebSocketStream::from_raw_socket(connection, Role::Server, None).await.split();
    let data = |message| {
        std::future::ready(Ok(match message {
            Message::Text(text) => Some(Bytes::from(text)),
            Message::Binary(data) => Some(data),
            Message::Ping(_) | Message::Pong(_) | Message::Close(_) | Message::Frame(_) => None,
        }))
    };
    let read = StreamReader::new(from_client.map_err(io::Error::other).try_filter_map(data));
    let message = |data: Bytes| std::future::ready(Ok::<_, io::Error>(Message::Binary(data)));
    let write = SinkWriter::new(CopyToBytes::new(to_client.sink_map_err(io::Error::other).with(message)));
    (Box::pin(read), Box::pin(write))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn bytes_travel_in_messages() {
        let (client, server) = tokio::io::duplex(1024);
        let (mut read, mut write) = split(server).await;
        let mut client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
        client.send(Message::text("ls")).await.unwrap();
        client.send(Message::binary("\n")).await.unwrap();
        write.write_all(b"bin etc").await.unwrap();
        write.flush().await.unwrap();
        assert_eq!(client.next().await.unwrap().unwrap(), Message::binary("bin etc"));
        client.send(Message::Close(None)).await.unwrap();
        let mut typed = String::new();
        read.read_to_string(&mut typed).await.unwrap();
        assert_eq!(typed, "ls\n");
    }

    /// Key and answer of RFC 6455, section 1.3.
    #[test]
    fn a_key_is_answered() {
        let mut headers = HeaderMap::new();
        let mut reply = crate::reply::empty(http::StatusCode::SWITCHING_PROTOCOLS);
        assert!(accept(&headers, &mut reply).is_err());
        headers.insert(SEC_WEBSOCKET_KEY, HeaderValue::from_static("dGhlIHNhbXBsZSBub25jZQ=="));
        accept(&headers, &mut reply).unwrap();
        assert_eq!(reply.headers()[SEC_WEBSOCKET_ACCEPT], "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }
}
