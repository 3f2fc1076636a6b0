//! The PROXY protocol of haproxy, versions 1 and 2: a trusted balancer that does not decrypt connections sends the address of
//! the client before anything else.

#[cfg(any(test, fuzzing))]
pub mod fuzz;

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

const TEXT: &[u8] = b"PROXY ";
/// Longest header of version 1.
const LONGEST_LINE: usize = 107;
const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// Octets of version 2 before the addresses.
const FIXED: usize = 16;
/// Version and command of a connection of the balancer itself, which checks whether this node answers.
const LOCAL: u8 = 0x20;
/// Version and command of a client's connection.
const PROXY: u8 = 0x21;
/// Most octets of addresses and extensions.
const MOST: u16 = 4096;
/// Pause if only a part of the first octets has arrived.
const PAUSE: Duration = Duration::from_millis(5);

/// Reads the header if there is one. Returns the address of the client; none if the balancer does not name it. `is_required`: a
/// connection without the header is an error.
pub(crate) async fn client(stream: &mut TcpStream, is_required: bool) -> io::Result<Option<IpAddr>> {
    let mut start = [0; SIGNATURE.len()];
    loop {
        let arrived = stream.peek(&mut start).await?;
        let is_start = |of: &[u8]| start[..arrived.min(of.len())] == of[..arrived.min(of.len())];
        if arrived == 0 || !is_start(TEXT) && !is_start(SIGNATURE) {
            return if is_required { Err(malformed()) } else { Ok(None) };
        }
        if is_start(TEXT) && arrived >= TEXT.len() {
            return line(stream).await;
        }
        if arrived == SIGNATURE.len() {
            return binary(stream).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Reads a header such as `PROXY TCP4 192.0.2.9 192.0.2.1 5000 443`.
async fn line(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<IpAddr>> {
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") {
        if line.len() == LONGEST_LINE {
            return Err(malformed());
        }
        line.push(stream.read_u8().await?);
    }
    let text = std::str::from_utf8(&line).map_err(|_| malformed())?;
    let mut words = text.split_whitespace().skip(1);
    match words.next() {
        Some("TCP4" | "TCP6") => words.next().and_then(|addr| addr.parse().ok()).map(Some).ok_or(malformed()),
        Some("UNKNOWN") => Ok(None),
        _ => Err(malformed()),
    }
}

async fn binary(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<IpAddr>> {
    let mut head = [0; FIXED];
    stream.read_exact(&mut head).await?;
    let length = u16::from_be_bytes([head[14], head[15]]);
    if !matches!(head[12], LOCAL | PROXY) || length > MOST {
        return Err(malformed());
    }
    let mut rest = vec![0; length.into()];
    stream.read_exact(&mut rest).await?;
    // Two addresses and two ports.
    let source = match (head[12], head[13] >> 4) {
        (PROXY, 1) => rest.first_chunk::<4>().filter(|_| length >= 12).map(|addr| IpAddr::from(*addr)),
        (PROXY, 2) => rest.first_chunk::<16>().filter(|_| length >= 36).map(|addr| IpAddr::from(*addr)),
        _ => return Ok(None),
    };
    source.map(Some).ok_or_else(malformed)
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "malformed PROXY protocol header")
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    /// Returns the client that these octets name, and what follows them.
    async fn read(sent: &[u8]) -> (io::Result<Option<IpAddr>>, Vec<u8>) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut balancer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        balancer.write_all(sent).await.unwrap();
        balancer.shutdown().await.unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        let client = client(&mut stream, false).await;
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.unwrap();
        (client, rest)
    }

    #[tokio::test]
    async fn headers_name_the_client() {
        let binary = |kind: [u8; 2], addrs: &[u8]| {
            let length = u16::try_from(addrs.len()).unwrap().to_be_bytes();
            [SIGNATURE, &kind, &length, addrs, b"GET"].concat()
        };
        let v4 = binary([0x21, 0x11], &[192, 0, 2, 9, 192, 0, 2, 1, 0, 1, 1, 187]);
        for (sent, client) in [
            (&b"PROXY TCP4 192.0.2.9 192.0.2.1 5000 443\r\nGET"[..], Some("192.0.2.9")),
            (b"PROXY TCP6 2001:db8::9 2001:db8::1 5000 443\r\nGET", Some("2001:db8::9")),
            (b"PROXY UNKNOWN\r\nGET", None),
            (&v4, Some("192.0.2.9")),
            (&binary([0x20, 0], &[]), None),
            (b"GET", None),
        ] {
            let (read, rest) = read(sent).await;
            assert_eq!(read.unwrap(), client.map(|addr| addr.parse().unwrap()), "{sent:?}");
            assert_eq!(rest, b"GET", "{sent:?}");
        }
        assert_eq!(read(b"POST").await.1, b"POST");
        for sent in [&b"PROXY TCP4 x\r\n"[..], &[&b"PROXY "[..], &[b'x'; 200]].concat()] {
            assert!(read(sent).await.0.is_err());
        }
        // An unknown command, and addresses that are missing or incomplete.
        for (kind, length) in [([0x22, 0x11], 12), ([0x21, 0x11], 0), ([0x21, 0x11], 11), ([0x21, 0x21], 35)]
        {
            assert!(read(&binary(kind, &vec![1; length])).await.0.is_err(), "{kind:x?} with {length} octets");
        }
    }
}
