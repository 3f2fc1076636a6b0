//! Opens connections to the daemon. It answers gRPC and Docker's API on the same addresses.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use swarm_identity::credentials::Credentials;
use swarm_identity::handshake;
use swarm_identity::tls::TlsIdentity;
use swarm_sys::error::chain;
use tokio::net::UnixStream;

use super::{Stream, local};
use crate::endpoint::Target;
use crate::error::{Failure, Outcome};
use crate::system::SystemClock;
use crate::text_file;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Time after which the next address is tried too. A host that is switched off refuses no connection.
const HEAD_START: Duration = Duration::from_secs(1);

/// Scheme of the socket through which the service of the web interface reaches its manager.
pub const RELAY: &str = "unix+tls://";

/// Protocol of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC over HTTP/2.
    Grpc,
    /// Docker's API over HTTP/1.
    Docker,
}

enum Address {
    Unix(PathBuf),
    Tcp(String, Arc<TlsIdentity>),
    /// A socket that leads to the port of a manager.
    Relay(PathBuf, Arc<TlsIdentity>),
}

/// The addresses of a target.
pub struct Dialer {
    addresses: Vec<Address>,
}

impl Dialer {
    pub(crate) fn new(target: &Target) -> Outcome<Dialer> {
        let mut identity = None;
        let mut addresses = Vec::new();
        for url in target.url.split(',').map(str::trim) {
            if let Some(path) = url.strip_prefix("unix://") {
                addresses.push(Address::Unix(path.into()));
            } else if let Some(path) = url.strip_prefix(RELAY) {
                addresses.push(Address::Relay(path.into(), load(&target.credentials, url)?));
            } else if let Some(host) = url.strip_prefix("tcp://") {
                let identity = match &identity {
                    Some(known) => Arc::clone(known),
                    None => Arc::clone(identity.insert(load(&target.credentials, url)?)),
                };
                let port = host.rsplit_once(':').is_some_and(|(_, p)| p.parse::<u16>().is_ok());
                let default = swarm_types::defaults::LISTEN_PORT;
                addresses.push(Address::Tcp(
                    if port { host.into() } else { format!("{host}:{default}") },
                    identity,
                ));
            } else {
                return Err(Failure::Usage(format!("`{url}` is neither unix:///PATH nor tcp://HOST:PORT")));
            }
        }
        Ok(Dialer { addresses })
    }

    /// Returns a connection to the first reachable address, and the address's number.
    pub(crate) async fn dial(&self, protocol: Protocol) -> io::Result<(usize, Box<dyn Stream>)> {
        let mut last = io::Error::other("no address");
        let manager = self.local_manager().await;
        let mut numbers = manager.into_iter().chain(0..self.addresses.len());
        let attempt = |number| async move { Ok((number, self.dial_one(number, protocol).await?)) };
        let mut attempts = FuturesUnordered::new();
        loop {
            attempts.extend(numbers.next().map(attempt));
            match tokio::time::timeout(HEAD_START, attempts.next()).await {
                Ok(Some(Ok(connected))) => return Ok(connected),
                Ok(Some(Err(e))) => last = e,
                Ok(None) => return Err(last),
                Err(_) => {}
            }
        }
    }

    /// Returns a connection to the address with this number.
    pub(crate) async fn dial_one(&self, number: usize, protocol: Protocol) -> io::Result<Box<dyn Stream>> {
        let dialled = tokio::time::timeout(CONNECT_LIMIT, self.addresses[number].dial(protocol)).await;
        dialled.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "no response within 5s")))
    }

    /// Returns the best manager if the target has several sockets of this machine.
    async fn local_manager(&self) -> Option<usize> {
        let socket = |(number, address): (usize, &Address)| match address {
            Address::Unix(socket) => Some((number, socket.clone())),
            Address::Tcp(..) | Address::Relay(..) => None,
        };
        let sockets: Vec<_> = self.addresses.iter().enumerate().filter_map(socket).collect();
        if sockets.len() < 2 {
            return None;
        }
        local::manager(sockets).await
    }
}

impl Address {
    async fn dial(&self, protocol: Protocol) -> io::Result<Box<dyn Stream>> {
        match self {
            Address::Unix(path) => Ok(Box::new(UnixStream::connect(path).await?)),
            Address::Tcp(host, identity) => {
                // No limit: a program in a container may leave its input unread for long.
                let stream = swarm_sys::tcp::connect(host, None).await?;
                secure(stream, identity, protocol).await
            }
            Address::Relay(path, identity) => {
                secure(UnixStream::connect(path).await?, identity, protocol).await
            }
        }
    }
}

async fn secure(
    stream: impl Stream + 'static,
    identity: &TlsIdentity,
    protocol: Protocol,
) -> io::Result<Box<dyn Stream>> {
    let connected = match protocol {
        Protocol::Grpc => handshake::connect(stream, identity, CONNECT_LIMIT).await,
        Protocol::Docker => handshake::connect_for_docker(stream, identity, CONNECT_LIMIT).await,
    };
    let (stream, _) = connected.map_err(|e| io::Error::other(chain(&e)))?;
    Ok(Box::new(stream))
}

/// Reads the certificate for an address from the files that contain its parts.
fn load(files: &[PathBuf], url: &str) -> Outcome<Arc<TlsIdentity>> {
    let Some(first) = files.first() else {
        return Err(Failure::Usage(format!(
            "{url} needs a context with a certificate: `swarmctl context import`"
        )));
    };
    let text = files.iter().map(|file| text_file::read(file)).collect::<Outcome<Vec<_>>>()?.join("\n");
    let bad = |e: &dyn std::error::Error| Failure::Refused(format!("use {}: {}", first.display(), chain(e)));
    let credentials = Credentials::from_pem(&text).map_err(|e| bad(&e))?;
    Ok(Arc::new(TlsIdentity::new(credentials, Arc::new(SystemClock)).map_err(|e| bad(&e))?))
}
