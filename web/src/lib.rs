//! The server of the web interface: serves the page, and relays its calls to a daemon with the user's credentials. The daemon
//! checks the rights of each call, as it does for every other client. `swarmctl ui` serves one user on loopback, and the service of
//! `swarmctl ui enable` serves a team at a domain.
//!
//! In reading order: `request` (HTTP), `keys` (login on loopback), `team` (login at a domain), `session` (the WebSocket), `frame`
//! (its messages), `relay` (one call), `action` (the permitted commands), `process` (one command), `limit`.
//! The page is in `web/page`, and its bundle in `web/gen`.

mod action;
mod assets;
mod frame;
mod keys;
mod limit;
mod process;
mod relay;
mod request;
mod session;
mod team;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_types::rights::Rights;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use tokio_rustls::server::TlsStream;
use tonic::Status;
use tonic::transport::Channel;

pub use action::{ACTIONS, Action};
pub use keys::KEY_LIFETIME;
use keys::Keys;
use process::Processes;
use team::Team;
pub use team::{Callback, Logins, NewLogin};

/// Most connections at a time. Further ones wait in the listener's queue.
const MOST_CONNECTIONS: usize = 4096;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);

/// Access to the cluster.
pub trait Cluster: Send + Sync + 'static {
    /// Returns a new channel, which connects when it is used. Each tab gets its own: in a shared HTTP/2 connection, the unread
    /// streams of suspended tabs would use up the window of all.
    ///
    /// # Errors
    /// The credentials cannot be read.
    fn connect(&self) -> Result<Channel, String>;

    /// Returns the versions of a service with the differences between them, which the API does not compute.
    fn versions<'a>(&'a self, service: &'a str) -> BoxFuture<'a, Result<serde_json::Value, String>>;

    /// Returns `swarmctl` for this cluster, without the arguments of a command.
    ///
    /// # Errors
    /// The context has changed or is gone.
    fn program(&self) -> Result<std::process::Command, String>;

    /// Waits until new calls need other credentials, and returns the access with those. Fails with `Unauthenticated` when the
    /// login has ended.
    fn renewed(&self) -> BoxFuture<'_, Result<Arc<dyn Cluster>, Status>> {
        Box::pin(std::future::pending())
    }
}

/// The user of a tab.
#[derive(Clone)]
pub struct User {
    /// Name in the audit log; empty for a local socket.
    pub name: String,
    /// The page leaves out what these do not permit.
    pub rights: Rights,
    /// Access with the user's credentials.
    pub cluster: Arc<dyn Cluster>,
}

/// Who is served.
enum Audience {
    /// The user of the process, in the browsers that have opened a link.
    Local { user: User, title: String, keys: Keys },
    /// Everyone whom the managers accept.
    Team(Team),
}

/// The web server.
pub struct Server {
    audience: Audience,
    /// Directory to serve in place of the embedded bundle.
    directory: Option<PathBuf>,
    tls: Option<TlsAcceptor>,
    processes: Processes,
}

impl Server {
    /// Returns a server for loopback, to which no browser is logged in. `title`: the name of the cluster. `directory` replaces the
    /// embedded bundle, for development.
    pub fn local(user: User, title: String, directory: Option<PathBuf>) -> Arc<Server> {
        let audience = Audience::Local { user, title, keys: Keys::default() };
        Arc::new(Server { audience, directory, tls: None, processes: Processes::default() })
    }

    /// Returns a server for a domain. The nodes' proxies connect to it with TLS, and expect this certificate (PKCS#8 for the key).
    /// With `own_host`, browsers connect themselves or through a proxy of the team, and open it at that host.
    ///
    /// # Errors
    /// The key cannot be used.
    pub fn for_team(
        logins: impl Logins,
        chain: Vec<CertificateDer<'static>>,
        key: Vec<u8>,
        own_host: Option<String>,
    ) -> io::Result<Arc<Server>> {
        let provider = Arc::new(swarm_sys::tls::provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                builder.with_no_client_auth().with_single_cert(chain, PrivatePkcs8KeyDer::from(key).into())
            });
        let tls = Some(Arc::new(config.map_err(io::Error::other)?).into());
        let audience = Audience::Team(Team::new(logins, own_host));
        Ok(Arc::new(Server { audience, directory: None, tls, processes: Processes::default() }))
    }

    /// Waits for the commands that pages have started. Dropping the server interrupts them instead.
    pub async fn finish_commands(&self) {
        self.processes.finish().await;
    }

    /// Returns a link that logs in one browser. The key is in the fragment, which browsers send to no server or proxy.
    ///
    /// # Errors
    /// The system has no random numbers, or the server is for a team.
    pub fn link(&self, port: u16) -> io::Result<String> {
        let Audience::Local { keys, .. } = &self.audience else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        Ok(format!("http://127.0.0.1:{port}/#key={}", keys.issue()?))
    }

    /// Serves until the future is dropped.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) -> Infallible {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept(), if connections.len() < MOST_CONNECTIONS => match accepted {
                    Ok((stream, _)) => {
                        stream.set_nodelay(true).ok();
                        connections.spawn(Arc::clone(&self).serve_connection(stream));
                    }
                    // Out of file descriptors, until a connection ends.
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }

    async fn serve_connection(self: Arc<Self>, stream: TcpStream) {
        let Some(tls) = self.tls.clone() else { return request::serve(self, stream, None).await };
        let peer = stream.peer_addr().ok().map(|peer| peer.ip());
        if let Ok(Ok(stream)) = tokio::time::timeout(HANDSHAKE_WITHIN, handshake(&tls, stream)).await {
            request::serve(self, stream, peer).await;
        }
    }
}

/// Answers plain HTTP with advice, because a browser uses that for an address with a port.
async fn handshake(tls: &TlsAcceptor, mut stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
    const ADVICE: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nThis is the web interface of swarmd. Open its address with https://\n";
    let mut request = [0; 4096];
    if stream.peek(&mut request[..1]).await? == 0 || !request[0].is_ascii_uppercase() {
        return tls.accept(stream).await;
    }
    stream.write_all(ADVICE).await?;
    stream.shutdown().await?;
    // Unread data would reset the connection before the browser has the answer.
    while stream.read(&mut request).await? > 0 {}
    Err(io::ErrorKind::InvalidData.into())
}
