//! TLS handshakes: turn a byte stream into one whose peer is authenticated.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, ServerName};
use swarm_types::id::{ClusterId, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

use crate::peer::{PeerError, PeerIdentity};
use crate::pin::{self, PinError, PinnedClient};
use crate::tls::{ALPN, DOCKERS_ALPN, RAFT_ALPN, TlsIdentity};

/// Reason why an incoming connection is dropped.
#[derive(Debug, thiserror::Error)]
pub enum AcceptError {
    /// The handshake took too long.
    #[error("TLS handshake took longer than {0:?}")]
    Timeout(Duration),
    /// The client's certificate is invalid, or the client closed the connection.
    #[error("TLS handshake: {0}")]
    Handshake(io::Error),
    /// The client's certificate is valid, but its subject is not that of a node or an admin.
    #[error("read the client's certificate")]
    Peer(#[source] PeerError),
    /// The client's certificate belongs to another cluster.
    #[error("client {node} belongs to cluster {cluster}")]
    Cluster { node: NodeId, cluster: ClusterId },
}

/// Reason why an outgoing connection failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The handshake took too long.
    #[error("TLS handshake took longer than {0:?}")]
    Timeout(Duration),
    /// The server does not belong to the cluster of the join token.
    #[error(transparent)]
    Pin(PinError),
    /// The server's certificate is not that of a manager of this cluster, or has expired.
    #[error("verify the manager's certificate: {0}")]
    Certificate(rustls::CertificateError),
    /// Any other error.
    #[error("TLS handshake: {0}")]
    Handshake(io::Error),
    /// The server's certificate is valid, but its subject is not that of a node.
    #[error("read the manager's certificate")]
    Peer(#[source] PeerError),
}

/// Performs the server's handshake with the current `identity`. A client that wants to join has no certificate; if a
/// client sends one, it must belong to this cluster. [`client_of`] returns its identity.
pub async fn accept<S>(
    stream: S,
    identity: &TlsIdentity,
    limit: Duration,
) -> Result<server::TlsStream<S>, AcceptError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let acceptor = TlsAcceptor::from(identity.server_config());
    let accepted = timeout(limit, acceptor.accept(stream)).await.map_err(|_| AcceptError::Timeout(limit))?;
    let stream = accepted.map_err(AcceptError::Handshake)?;
    if let Some(peer) = client_of(&stream).map_err(AcceptError::Peer)?
        && peer.cluster != identity.own().cluster
    {
        return Err(AcceptError::Cluster { node: peer.node, cluster: peer.cluster });
    }
    Ok(stream)
}

/// Connects to a manager of this cluster with the own certificate, and returns the manager's identity.
pub async fn connect<S>(
    stream: S,
    identity: &TlsIdentity,
    limit: Duration,
) -> Result<(client::TlsStream<S>, PeerIdentity), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    start(stream, identity.client_config(), identity.server_name(), limit).await
}

/// Connects like [`connect`], but for Docker's API, which uses HTTP/1.
pub async fn connect_for_docker<S>(
    stream: S,
    identity: &TlsIdentity,
    limit: Duration,
) -> Result<(client::TlsStream<S>, PeerIdentity), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut config = ClientConfig::clone(&identity.client_config());
    config.alpn_protocols = vec![DOCKERS_ALPN.to_vec()];
    start(stream, Arc::new(config), identity.server_name(), limit).await
}

/// Connects like [`connect`], but for Raft's messages: see [`is_for_raft`].
pub async fn connect_for_raft<S>(
    stream: S,
    identity: &TlsIdentity,
    limit: Duration,
) -> Result<(client::TlsStream<S>, PeerIdentity), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut config = ClientConfig::clone(&identity.client_config());
    config.alpn_protocols.insert(0, RAFT_ALPN.to_vec());
    start(stream, Arc::new(config), identity.server_name(), limit).await
}

/// Connects to any node of this cluster, to request the addresses of the managers, to name them, or to read layers that are
/// verified by their digests. No other call may use such a connection.
pub async fn connect_to_any<S>(
    stream: S,
    identity: &TlsIdentity,
    limit: Duration,
) -> Result<(client::TlsStream<S>, PeerIdentity), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    start(stream, identity.asking_config(), identity.server_name(), limit).await
}

/// Connects to a manager of the cluster that `client` pins, without an own certificate. Afterwards
/// [`PinnedClient::root`] returns the cluster's root.
pub async fn connect_pinned<S>(
    stream: S,
    client: &PinnedClient,
    limit: Duration,
) -> Result<(client::TlsStream<S>, PeerIdentity), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = ServerName::try_from("manager").expect("a valid name; the pin decides, not the name");
    start(stream, client.config(), name, limit).await
}

/// Returns the identity of the client; `None` if it sent no certificate.
pub fn client_of<S>(stream: &server::TlsStream<S>) -> Result<Option<PeerIdentity>, PeerError> {
    PeerIdentity::from_chain(stream.get_ref().1.peer_certificates())
}

/// Returns the certificates that the client sent, its own first.
pub fn chain_of<S>(stream: &server::TlsStream<S>) -> Vec<CertificateDer<'static>> {
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    chain.iter().map(|certificate| certificate.clone().into_owned()).collect()
}

/// True if the client negotiated HTTP/2, as all clients in this project do.
pub fn speaks_http2<S>(stream: &server::TlsStream<S>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(ALPN)
}

/// True if the client connected with [`connect_for_raft`].
pub fn is_for_raft<S>(stream: &server::TlsStream<S>) -> bool {
    stream.get_ref().1.alpn_protocol() == Some(RAFT_ALPN)
}

async fn start<S>(
    stream: S,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
    limit: Duration,
) -> Result<(client::TlsStream<S>, PeerIdentity), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let connecting = TlsConnector::from(config).connect(name, stream);
    let connected = timeout(limit, connecting).await.map_err(|_| ConnectError::Timeout(limit))?;
    let stream = connected.map_err(failed)?;
    let peer =
        PeerIdentity::from_chain(stream.get_ref().1.peer_certificates()).map_err(ConnectError::Peer)?;
    Ok((stream, peer.ok_or(ConnectError::Peer(PeerError::Parse))?))
}

fn failed(error: io::Error) -> ConnectError {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    if let Some(cause) = tls.and_then(pin::cause) {
        return ConnectError::Pin(cause);
    }
    match tls {
        Some(rustls::Error::InvalidCertificate(cause)) => ConnectError::Certificate(cause.clone()),
        Some(_) | None => ConnectError::Handshake(error),
    }
}

#[cfg(test)]
pub(crate) mod tests;
