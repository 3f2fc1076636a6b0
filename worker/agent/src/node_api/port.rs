//! Connects a caller to a port of a task.

use bytes::{Bytes, BytesMut};
use swarm_proto::v1;
use swarm_worker_executor::task_access::{PortConnection, TaskAccess};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::net::{TcpStream, UdpSocket};
use tonic::{Status, Streaming};
use v1::open_port_request::Message as Input;
use v1::open_port_response::Message as Output;

use super::{Answers, status, task};

const PIECE: usize = 32 << 10;
const LONGEST_DATAGRAM: usize = 64 << 10;

pub(super) async fn open(
    tasks: &dyn TaskAccess,
    mut requests: Streaming<v1::OpenPortRequest>,
) -> Result<Answers<v1::OpenPortResponse>, Status> {
    let Some(Input::Start(start)) = requests.message().await?.and_then(|first| first.message) else {
        return Err(Status::invalid_argument("the first message must specify the port"));
    };
    let port = u16::try_from(start.port).ok().filter(|port| *port != 0);
    let port = port.ok_or_else(|| Status::invalid_argument("port: must be between 1 and 65535"))?;
    let connection = tasks.open_port(task(&start.task_id)?, port, start.udp).await.map_err(status)?;
    let (mut from, to) = match connection {
        PortConnection::Tcp(stream) => {
            let (read, write) = tokio::io::split(stream);
            (Reader::Tcp(read), Writer::Tcp(write))
        }
        PortConnection::Udp(socket) => {
            let socket = std::sync::Arc::new(socket);
            (Reader::Udp(socket.clone()), Writer::Udp(socket))
        }
    };
    Ok(Box::pin(async_stream::stream! {
        yield Ok(answer(Output::Connected(true)));
        let fed = feed(requests, to);
        tokio::pin!(fed);
        let mut is_fed = false;
        loop {
            tokio::select! {
                // False if the caller has disconnected.
                is_open = &mut fed, if !is_fed => match is_open {
                    true => is_fed = true,
                    false => return,
                },
                piece = from.read() => match piece {
                    Ok(Some(piece)) => yield Ok(answer(Output::Data(piece))),
                    Ok(None) => return,
                    Err(e) => {
                        yield Err(Status::aborted(format!("read from port {port} of the task: {e}")));
                        return;
                    }
                },
            }
        }
    }))
}

fn answer(message: Output) -> v1::OpenPortResponse {
    v1::OpenPortResponse { message: Some(message) }
}

enum Reader {
    Tcp(ReadHalf<TcpStream>),
    Udp(std::sync::Arc<UdpSocket>),
}

impl Reader {
    /// Returns some bytes or a datagram; `None` at the end of the stream.
    async fn read(&mut self) -> std::io::Result<Option<Bytes>> {
        match self {
            Reader::Tcp(stream) => {
                let mut piece = BytesMut::with_capacity(PIECE);
                let length = stream.read_buf(&mut piece).await?;
                Ok((length > 0).then(|| piece.freeze()))
            }
            Reader::Udp(socket) => {
                let mut datagram = vec![0; LONGEST_DATAGRAM];
                loop {
                    match socket.recv(&mut datagram).await {
                        Ok(length) => return Ok(Some(Bytes::copy_from_slice(&datagram[..length]))),
                        // No program listens on the port yet. UDP datagrams may be lost.
                        Err(e) if e.kind() == std::io::ErrorKind::ConnectionRefused => {}
                        Err(e) => return Err(e),
                    }
                }
            }
        }
    }
}

enum Writer {
    Tcp(WriteHalf<TcpStream>),
    Udp(std::sync::Arc<UdpSocket>),
}

/// Forwards the caller's data to the task. Returns true at the end of the data, false if the caller has disconnected.
async fn feed(mut requests: Streaming<v1::OpenPortRequest>, mut to: Writer) -> bool {
    loop {
        let message = match requests.message().await {
            Ok(Some(request)) => request.message,
            // The end of the requests closes only this direction; the caller may still read.
            Ok(None) => Some(Input::End(true)),
            Err(_) => return false,
        };
        match (message, &mut to) {
            (Some(Input::Data(data)), Writer::Tcp(stream)) => {
                // The program has stopped reading; its remaining output is still forwarded.
                if stream.write_all(&data).await.is_err() {
                    return true;
                }
            }
            (Some(Input::Data(data)), Writer::Udp(socket)) => {
                let _lost = socket.send(&data).await;
            }
            (Some(Input::End(_)), Writer::Tcp(stream)) => {
                let _closed = stream.shutdown().await;
                return true;
            }
            (Some(Input::End(_)), Writer::Udp(_)) => return true,
            (Some(Input::Start(_)) | None, _) => {}
        }
    }
}
