//! Frames on the socket between daemon and resident: a length (four octets, little-endian), JSON of this length, and
//! optional file descriptors.
//!
//! The other end may have another version, or be broken. Invalid data causes an error, and nothing worse.

use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_sys::unix_socket;
use zeroize::Zeroizing;

/// Octets of the largest message: the routes to some hundred thousand tasks.
const LONGEST: usize = 32 << 20;
/// Octets that are allocated before the content arrives. Messages with keys of the tunnel are never longer, so that no
/// copy of one stays in memory when a buffer grows.
const AT_FIRST: usize = 16 << 10;
/// Octets of the length field.
const HEAD: usize = 4;

/// Error of sending or receiving a message.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error("the peer closed the connection")]
    Gone,
    #[error("a message of {0} bytes is too long")]
    TooLong(usize),
    #[error("a message cannot be read")]
    Unreadable(#[source] serde_json::Error),
    #[error(transparent)]
    Socket(#[from] io::Error),
}

impl From<FrameError> for io::Error {
    fn from(error: FrameError) -> io::Error {
        match error {
            FrameError::Socket(e) => e,
            FrameError::Gone => io::Error::new(io::ErrorKind::UnexpectedEof, error),
            FrameError::TooLong(_) | FrameError::Unreadable(_) => {
                io::Error::new(io::ErrorKind::InvalidData, error)
            }
        }
    }
}

/// Sends a message, with file descriptors.
///
/// # Errors
/// If the message is too long, or the socket does not take it.
pub fn send(
    stream: &UnixStream,
    message: &impl Serialize,
    files: &[BorrowedFd<'_>],
) -> Result<(), FrameError> {
    let mut frame = Zeroizing::new(Vec::with_capacity(AT_FIRST));
    frame.extend_from_slice(&[0; HEAD]);
    serde_json::to_writer(&mut *frame, message).map_err(FrameError::Unreadable)?;
    let length = frame.len() - HEAD;
    if length > LONGEST {
        return Err(FrameError::TooLong(length));
    }
    let head = u32::try_from(length).map_err(|_| FrameError::TooLong(length))?.to_le_bytes();
    frame[..HEAD].copy_from_slice(&head);
    let sent = unix_socket::send(stream, &[IoSlice::new(&frame)], files).map_err(|e| match e.kind() {
        io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => FrameError::Gone,
        _ => FrameError::Socket(e),
    })?;
    let mut stream = stream;
    Ok(stream.write_all(&frame[sent..])?)
}

/// Waits for a message, and returns it with its file descriptors.
///
/// # Errors
/// As [`read`].
pub fn receive<T: DeserializeOwned>(stream: &UnixStream) -> Result<(T, Vec<OwnedFd>), FrameError> {
    let mut arriving = Arriving { stream, files: Vec::new() };
    let message = read(&mut arriving)?;
    Ok((message, arriving.files))
}

/// Reads one message.
///
/// # Errors
/// If no whole message of this type arrives. Only after [`FrameError::Unreadable`] can the next one be read.
pub fn read<T: DeserializeOwned>(from: &mut impl Read) -> Result<T, FrameError> {
    let mut head = [0; HEAD];
    exact(from, &mut head)?;
    let length = usize::try_from(u32::from_le_bytes(head)).unwrap_or(usize::MAX);
    if length > LONGEST {
        return Err(FrameError::TooLong(length));
    }
    // the length is not trusted: memory is allocated as the octets arrive
    let mut text = Zeroizing::new(vec![0; length.min(AT_FIRST)]);
    exact(from, &mut text)?;
    while text.len() < length {
        let at = text.len();
        text.resize(length.min(at * 2), 0);
        exact(from, &mut text[at..])?;
    }
    serde_json::from_slice(&text).map_err(FrameError::Unreadable)
}

fn exact(from: &mut impl Read, to: &mut [u8]) -> Result<(), FrameError> {
    from.read_exact(to).map_err(|e| match e.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => FrameError::Gone,
        _ => FrameError::Socket(e),
    })
}

/// The socket, and the file descriptors that have arrived.
struct Arriving<'a> {
    stream: &'a UnixStream,
    files: Vec<OwnedFd>,
}

impl Read for Arriving<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let (length, files) = unix_socket::receive(self.stream, to)?;
        self.files.extend(files);
        Ok(length)
    }
}

#[cfg(test)]
mod tests;
