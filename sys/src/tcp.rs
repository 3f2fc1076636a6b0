//! Long-lived TCP connections. Those of `reqwest` have the same keepalive by default, and gRPC and `ssh` send pings of their own.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use tokio::net::{TcpStream, ToSocketAddrs};

use crate::raw;

/// Silence after which the kernel sends a probe, as for Docker's connections. Firewalls and NAT gateways forget idle
/// connections after a few minutes.
const KEEPALIVE_SECONDS: u32 = 15;

/// Opens a connection that outlasts a quiet time, and fails if the other side is gone.
///
/// `limit` is the time after which it fails while data or probes stay unacknowledged, which includes a peer that reads nothing. Without
/// one, the kernel gives up on a silent peer after up to 15 minutes, and waits for one that does not read.
///
/// # Errors
/// If no address accepts the connection.
pub async fn connect(addr: impl ToSocketAddrs, limit: Option<Duration>) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(addr).await?;
    stream.set_nodelay(true)?;
    setsockopt(&stream, sockopt::TcpKeepIdle, &KEEPALIVE_SECONDS)?;
    setsockopt(&stream, sockopt::TcpKeepInterval, &KEEPALIVE_SECONDS)?;
    setsockopt(&stream, sockopt::KeepAlive, &true)?;
    if let Some(limit) = limit {
        setsockopt(
            &stream,
            sockopt::TcpUserTimeout,
            &u32::try_from(limit.as_millis()).map_err(io::Error::other)?,
        )?;
    }
    Ok(stream)
}

/// True if the other side's kernel has acknowledged all that was written.
///
/// # Errors
/// If the kernel refuses the request.
pub fn is_acknowledged(stream: &TcpStream) -> io::Result<bool> {
    raw::output_queue(stream.as_fd()).map(|bytes| bytes == 0)
}

#[cfg(test)]
mod tests {
    use nix::sys::socket::getsockopt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_has_keepalive_and_a_limit() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = connect(listener.local_addr().unwrap(), Some(Duration::from_millis(500))).await.unwrap();
        assert!(getsockopt(&stream, sockopt::KeepAlive).unwrap());
        assert_eq!(getsockopt(&stream, sockopt::TcpKeepIdle), Ok(15));
        assert_eq!(getsockopt(&stream, sockopt::TcpUserTimeout), Ok(500));
        assert!(is_acknowledged(&stream).unwrap());
        stream.writable().await.unwrap();
        while stream.try_write(&[0; 4096]).is_ok() {}
        assert!(!is_acknowledged(&stream).unwrap());
    }
}
