//! Joins a cluster with a join token, and renews the node's certificate.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use swarm_identity::credentials::{Credentials, CredentialsError, certs_from_pem, certs_to_pem};
use swarm_identity::csr::{KeyError, NodeKey};
use swarm_identity::pin::PinnedClient;
use swarm_identity::tls::TlsIdentity;
use swarm_identity::token::{JoinToken, TokenError};
use swarm_manager_server::Manager;
use swarm_proto::v1;
use swarm_sys::error::chain;
use swarm_types::id::{ClusterId, NodeId};
use swarm_types::time::Clock;
use swarm_types::volume::HeldVolume;
use swarm_worker_agent::Dialer;
use tonic::Code;
use tonic::transport::Channel;
use v1::ca_client::CaClient;

use crate::connect;

/// Error: the machine could not become a node, or its certificate could not be renewed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    #[error("a join token is necessary to join a swarm")]
    NoToken,
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error("generate a key")]
    Key(#[from] KeyError),
    #[error("prepare TLS")]
    Tls(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error("connect to {addr}")]
    Connect {
        addr: String,
        #[source]
        source: tonic::transport::Error,
    },
    /// The manager belongs to another cluster than the token.
    #[error("connect to {addr}")]
    OtherCluster {
        addr: String,
        #[source]
        source: tonic::transport::Error,
    },
    #[error("{}", words(.0))]
    Refused(tonic::Status),
    #[error("the manager's certificate was not verified")]
    NoRoot,
    #[error("read the certificate that the manager sent")]
    Certificate(#[from] CredentialsError),
    #[error("the manager sent an invalid ID: {0}")]
    Id(String),
}

impl JoinError {
    /// True if a later attempt may succeed: the manager was not reachable, or the cluster had no leader.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            JoinError::Connect { .. } => true,
            JoinError::Refused(status) => matches!(
                status.code(),
                Code::Unavailable | Code::Unknown | Code::DeadlineExceeded | Code::Cancelled | Code::Internal
            ),
            JoinError::OtherCluster { .. }
            | JoinError::NoToken
            | JoinError::Token(_)
            | JoinError::Key(_)
            | JoinError::Tls(_)
            | JoinError::NoRoot
            | JoinError::Certificate(_)
            | JoinError::Id(_) => false,
        }
    }

    /// True if the cluster does not know this node (any more).
    pub(crate) fn is_removal(&self) -> bool {
        matches!(self, JoinError::Refused(status) if matches!(status.code(), Code::NotFound | Code::PermissionDenied))
    }
}

/// Returns the manager's error text, or the reason why it could not be reached.
fn words(status: &tonic::Status) -> String {
    match std::error::Error::source(status) {
        Some(cause) => chain(cause),
        None => status.message().to_owned(),
    }
}

/// Result of a join.
pub(crate) struct Joined {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) credentials: Credentials,
    pub(crate) managers: Vec<String>,
}

/// Data that a machine sends with its request to join.
#[derive(Clone)]
pub(crate) struct Application {
    pub(crate) token: String,
    pub(crate) availability: v1::Availability,
    pub(crate) hostname: String,
    pub(crate) volumes: Vec<HeldVolume>,
    /// The same key for all attempts, by which the managers recognise repeated requests.
    pub(crate) key: NodeKey,
}

/// Parses a join token.
pub(crate) fn token(text: &str) -> Result<JoinToken, JoinError> {
    if text.is_empty() {
        return Err(JoinError::NoToken);
    }
    Ok(text.parse()?)
}

/// Sends the manager at `addr` a request to join. It contains the token's secret, and is sent only to a manager whose
/// root certificate matches the digest in the token.
pub(crate) async fn join(
    addr: &str,
    wish: &Application,
    clock: &Arc<dyn Clock>,
) -> Result<Joined, JoinError> {
    let token = token(&wish.token)?;
    let pin = PinnedClient::new(token.digest(), clock).map_err(|e| JoinError::Tls(Box::new(e)))?;
    let pin = Arc::new(pin);
    let channel = connect::pinned(addr, pin.clone()).await;
    let channel = channel.map_err(|source| match (addr.to_owned(), pin.has_refused_other_cluster()) {
        (addr, true) => JoinError::OtherCluster { addr, source },
        (addr, false) => JoinError::Connect { addr, source },
    })?;
    let Application { key, volumes, .. } = wish.clone();
    let request = v1::JoinClusterRequest {
        token: wish.token.clone(),
        csr: key.request()?.into(),
        availability: wish.availability.into(),
        hostname: wish.hostname.clone(),
        level: swarm_types::cluster::version::Version::CURRENT.0,
        volumes: volumes.iter().map(Into::into).collect(),
    };
    let answer = CaClient::new(channel).join_cluster(request).await.map_err(JoinError::Refused)?.into_inner();
    let root = pin.root().ok_or(JoinError::NoRoot)?;
    let chain = certs_from_pem(&answer.cert_pem)?;
    // There is a second one while the authority changes.
    let named = certs_from_pem(&answer.root_cert_pem)?;
    let roots = if named.contains(&root) { named } else { vec![root] };
    let credentials = Credentials { key, chain, roots };
    credentials.check()?;
    Ok(Joined {
        node: answer.node_id.parse().map_err(|_| JoinError::Id(answer.node_id.clone()))?,
        cluster: answer.cluster_id.parse().map_err(|_| JoinError::Id(answer.cluster_id.clone()))?,
        credentials,
        managers: answer.manager_addrs,
    })
}

/// Joins a cluster without a daemon, for the simulated nodes of benchmarks. Returns the id of the new node, the addresses of
/// the managers, and a dialer with the node's certificate.
///
/// # Errors
/// If the manager at `addr` cannot be reached, or refuses the token.
pub async fn join_without_daemon(
    addr: &str,
    token: &str,
    hostname: &str,
    clock: &Arc<dyn Clock>,
) -> anyhow::Result<(NodeId, Vec<String>, Arc<dyn Dialer>)> {
    let (token, hostname, key) = (token.to_owned(), hostname.to_owned(), NodeKey::generate()?);
    let application =
        Application { token, availability: v1::Availability::Active, hostname, volumes: Vec::new(), key };
    let joined = join(addr, &application, clock).await?;
    let identity = TlsIdentity::new(joined.credentials, clock.clone())?;
    Ok((joined.node, joined.managers, connect::Connector::new(Arc::new(identity), None)))
}

/// Requests a new certificate, with the current role of the node, from the manager behind `channel`.
pub(crate) async fn renew(channel: Channel, roots: &Credentials) -> Result<Credentials, JoinError> {
    let key = NodeKey::generate()?;
    let request = v1::RenewCertificateRequest { csr: key.request()?.into() };
    let answer = CaClient::new(channel).renew_certificate(request).await.map_err(JoinError::Refused)?;
    renewed(key, &answer.into_inner(), roots)
}

/// Like [`renew`], for a manager that signs its own certificate.
pub(crate) fn renew_own(manager: &Manager, roots: &Credentials) -> Result<Credentials, JoinError> {
    let key = NodeKey::generate()?;
    let answer = manager.renew_own(&key.request()?).map_err(JoinError::Refused)?;
    renewed(key, &answer, roots)
}

/// Notifies the leader behind `channel` that this node trusts the next certificate authority.
pub(crate) async fn confirm(channel: Channel, root: &CertificateDer<'static>) -> Result<(), JoinError> {
    let request = v1::TrustRootRequest { root_cert_pem: certs_to_pem(std::slice::from_ref(root)) };
    CaClient::new(channel).trust_root(request).await.map(drop).map_err(JoinError::Refused)
}

/// Returns the credentials in the answer of a manager. Its authorities are trusted, as it was verified by the present
/// ones.
fn renewed(
    key: NodeKey,
    answer: &v1::RenewCertificateResponse,
    present: &Credentials,
) -> Result<Credentials, JoinError> {
    let chain = certs_from_pem(&answer.cert_pem)?;
    let named = certs_from_pem(&answer.root_cert_pem)?;
    let roots = if named.is_empty() { present.roots.clone() } else { named };
    let credentials = Credentials { key, chain, roots };
    credentials.check()?;
    Ok(credentials)
}
