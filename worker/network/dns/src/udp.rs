//! DNS over UDP: all waiting queries are received with one system call, and answered with one.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::socket::{ControlMessage, MsgFlags, MultiHeaders, SockaddrStorage, recvmmsg, sendmmsg};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use tracing::warn;

use crate::flood::Flood;
use crate::handler::{Handler, Step, count};
use crate::listener::Listener;
use crate::message::Transport;
use crate::shuffle::Shuffle;

/// Number of messages received at once.
const BATCH: usize = 32;
/// Maximum size of a query in bytes; the kernel truncates a longer one, which is then unreadable.
const MAX_QUESTION: usize = 2048;
/// Pause after a socket error that does not concern a single message.
const REST: Duration = Duration::from_millis(100);

/// Answers the queries of a socket; never returns.
pub(crate) async fn serve(handler: Arc<Handler>, location: Listener, socket: UdpSocket) {
    let socket = Arc::new(socket);
    let mut flood = Flood::new(handler.settings.questions_per_second, handler.settings.burst);
    let mut shuffle = Shuffle::default();
    let mut buffers = vec![[0; MAX_QUESTION]; BATCH];
    let mut answers = Vec::with_capacity(BATCH);
    let mut forwards = JoinSet::new();
    // A failure that lasts gets one line in the log.
    let mut fails = false;
    loop {
        // Reads until the kernel returns EAGAIN: to clear the readiness after a small batch might lose the event
        // of a query that arrived meanwhile.
        let received = socket.async_io(Interest::READABLE, || receive(&socket, &mut buffers)).await;
        let messages = match received {
            Ok(messages) => {
                fails = false;
                messages
            }
            Err(error) => {
                if !std::mem::replace(&mut fails, true) {
                    warn!(?location, %error, "cannot receive DNS queries over UDP, trying again");
                }
                tokio::time::sleep(REST).await;
                continue;
            }
        };
        let now = Instant::now();
        for ((len, from), buffer) in messages.into_iter().zip(&buffers) {
            let Some(from) = from else { continue };
            let source = from.ip().to_canonical();
            if !flood.admit(source, now) {
                count(&handler.tally.flooded);
                handler.note_flood(location, source, now);
                continue;
            }
            match handler.handle(location, source, &buffer[..len], Transport::Udp, &mut shuffle) {
                Step::Send(bytes) => answers.push((bytes, from)),
                Step::Nothing => {}
                Step::Forward(request) => match handler.forward(source, request) {
                    Ok(answer) => {
                        let (handler, socket) = (handler.clone(), socket.clone());
                        forwards.spawn(async move {
                            if socket.send_to(&answer.await, from).await.is_err() {
                                count(&handler.tally.unsent);
                            }
                        });
                    }
                    Err(error) => answers.push((error, from)),
                },
            }
        }
        send(&handler, &socket, &answers);
        answers.clear();
        while forwards.try_join_next().is_some() {}
    }
}

/// Receives the waiting messages. Returns the length and the source of each.
fn receive(
    socket: &UdpSocket,
    buffers: &mut [[u8; MAX_QUESTION]],
) -> io::Result<Vec<(usize, Option<SocketAddr>)>> {
    let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(buffers.len(), None);
    let mut slices: Vec<_> = buffers.iter_mut().map(|buffer| [IoSliceMut::new(buffer)]).collect();
    let messages =
        recvmmsg(socket.as_raw_fd(), &mut headers, slices.iter_mut(), MsgFlags::MSG_DONTWAIT, None)?;
    Ok(messages.map(|message| (message.bytes, message.address.and_then(address))).collect())
}

fn address(storage: SockaddrStorage) -> Option<SocketAddr> {
    let v4 = storage.as_sockaddr_in().map(|addr| SocketAddrV4::from(*addr).into());
    v4.or_else(|| storage.as_sockaddr_in6().map(|addr| SocketAddrV6::from(*addr).into()))
}

/// Sends answers. Those that the kernel refuses are lost, as UDP allows: the client retries.
fn send(handler: &Handler, socket: &UdpSocket, answers: &[(Vec<u8>, SocketAddr)]) {
    let mut rest = answers;
    while !rest.is_empty() {
        let sent = match rest {
            [(bytes, to)] => socket.try_send_to(bytes, *to).map(|_| 1),
            _ => send_many(socket, rest),
        };
        rest = match sent {
            Ok(sent) => &rest[sent.max(1)..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => rest,
            Err(_) => {
                count(&handler.tally.unsent);
                &rest[1..]
            }
        };
    }
}

/// Sends several answers with one system call. Returns the number sent.
fn send_many(socket: &UdpSocket, answers: &[(Vec<u8>, SocketAddr)]) -> io::Result<usize> {
    let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(answers.len(), None);
    let slices: Vec<_> = answers.iter().map(|(bytes, _)| [IoSlice::new(bytes)]).collect();
    let to: Vec<_> = answers.iter().map(|(_, to)| Some(SockaddrStorage::from(*to))).collect();
    let nothing: [ControlMessage<'_>; 0] = [];
    let sent = sendmmsg(
        socket.as_raw_fd(),
        &mut headers,
        slices.iter(),
        to.as_slice(),
        nothing.as_slice(),
        MsgFlags::MSG_DONTWAIT,
    )?;
    Ok(sent.count())
}
