//! DNS over TCP (RFC 7766): a connection may have several pending queries, answered as each is ready.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use swarm_sys::lock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::warn;

use crate::flood::Flood;
use crate::handler::{Handler, Step, count};
use crate::listener::Listener;
use crate::message::Transport;
use crate::shuffle::Shuffle;

/// Maximum size of a query in bytes; a longer one ends the connection.
const MAX_QUESTION: usize = 4096;
/// Limit on pending queries in one connection; no more are read until one is answered.
const PIPELINE: usize = 32;
/// Pause of a connection whose source exceeds its query rate, and after a socket error.
const REST: Duration = Duration::from_millis(20);

/// State that the connections of one listener share.
struct Room {
    handler: Arc<Handler>,
    location: Listener,
    flood: Mutex<Flood>,
    by_source: Mutex<HashMap<IpAddr, usize>>,
}

/// A connection that counts towards the limits until it is dropped.
struct Seat {
    room: Arc<Room>,
    source: IpAddr,
}

/// Accepts connections until another process closes the socket (`ss -K`), which is then unusable.
pub(crate) async fn serve(handler: Arc<Handler>, location: Listener, listener: TcpListener) {
    let flood = Flood::new(handler.settings.questions_per_second, handler.settings.burst);
    let room = Room { handler, location, flood: Mutex::new(flood), by_source: Mutex::default() };
    let room = Arc::new(room);
    let mut connections = JoinSet::new();
    // A failure that lasts gets one line in the log.
    let mut fails = false;
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
        };
        match accepted {
            Ok((stream, from)) => {
                fails = false;
                match Seat::take(&room, from.ip().to_canonical()) {
                    Some(seat) => drop(connections.spawn(converse(seat, stream))),
                    None => count(&room.handler.tally.connections_refused),
                }
            }
            Err(error) if is_closed(&error) => {
                warn!(?location, %error, "another process closed the TCP socket for DNS, reopening it");
                return;
            }
            Err(error) => {
                if !std::mem::replace(&mut fails, true) {
                    warn!(?location, %error, "cannot accept TCP connections for DNS, trying again");
                }
                tokio::time::sleep(REST).await;
            }
        }
    }
}

/// True for the error that `accept` returns on a socket that does not listen any more.
fn is_closed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidInput
}

impl Seat {
    fn take(room: &Arc<Room>, source: IpAddr) -> Option<Self> {
        let settings = &room.handler.settings;
        let mut by_source = lock(&room.by_source);
        let own = by_source.get(&source).copied().unwrap_or(0);
        let all: usize = by_source.values().sum();
        if own >= settings.connections_per_source || all >= settings.connections {
            return None;
        }
        by_source.insert(source, own + 1);
        Some(Self { room: room.clone(), source })
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut by_source = lock(&self.room.by_source);
        if let Some(own) = by_source.get_mut(&self.source) {
            *own -= 1;
            if *own == 0 {
                by_source.remove(&self.source);
            }
        }
    }
}

async fn converse(seat: Seat, stream: TcpStream) {
    // send small messages at once: client and server wait for each other's
    let _best_effort = stream.set_nodelay(true);
    let (reader, writer) = stream.into_split();
    let (answers, waiting) = mpsc::channel(PIPELINE);
    let idle = seat.room.handler.settings.idle;
    let write = write(writer, waiting, idle);
    tokio::pin!(write);
    tokio::select! {
        // `read` returns when all queries are answered, and drops its end of the channel
        () = read(&seat, reader, answers) => write.await,
        () = &mut write => {}
    }
}

/// Reads queries until the client closes the connection, sends none for too long or sends an invalid one.
async fn read(seat: &Seat, mut reader: OwnedReadHalf, answers: mpsc::Sender<Vec<u8>>) {
    let room = &seat.room;
    let mut shuffle = Shuffle::default();
    let mut buffer = vec![0; MAX_QUESTION];
    let mut forwards: JoinSet<()> = JoinSet::new();
    loop {
        let Ok(Ok(len)) = timeout(room.handler.settings.idle, question(&mut reader, &mut buffer)).await
        else {
            break;
        };
        while !lock(&room.flood).admit(seat.source, Instant::now()) {
            count(&room.handler.tally.flooded);
            room.handler.note_flood(room.location, seat.source, Instant::now());
            tokio::time::sleep(REST).await;
        }
        let bytes = &buffer[..len];
        let answer =
            match room.handler.handle(room.location, seat.source, bytes, Transport::Tcp, &mut shuffle) {
                Step::Send(bytes) => bytes,
                Step::Nothing => break,
                Step::Forward(request) => match room.handler.forward(seat.source, request) {
                    Err(error) => error,
                    Ok(answer) => {
                        while forwards.len() >= PIPELINE {
                            forwards.join_next().await;
                        }
                        let answers = answers.clone();
                        // if the client has closed the connection, the answer is dropped
                        forwards.spawn(async move { answers.send(answer.await).await.unwrap_or_default() });
                        continue;
                    }
                },
            };
        if answers.send(answer).await.is_err() {
            break;
        }
    }
    while forwards.join_next().await.is_some() {}
}

/// Reads one query into `buffer` and returns its length.
async fn question(reader: &mut OwnedReadHalf, buffer: &mut [u8]) -> io::Result<usize> {
    let len = usize::from(reader.read_u16().await?);
    let Some(bytes) = buffer.get_mut(..len) else {
        return Err(io::Error::other("query is too long"));
    };
    reader.read_exact(bytes).await?;
    Ok(len)
}

/// Sends answers; returns when there are no more, or when the client does not read them.
async fn write(mut writer: OwnedWriteHalf, mut waiting: mpsc::Receiver<Vec<u8>>, patience: Duration) {
    while let Some(answer) = waiting.recv().await {
        let Ok(len) = u16::try_from(answer.len()) else { return };
        let framed = [&len.to_be_bytes()[..], &answer].concat();
        let Ok(Ok(())) = timeout(patience, writer.write_all(&framed)).await else { return };
    }
}
