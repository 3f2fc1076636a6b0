//! TLS settings made from credentials: TLS 1.3, no resumption, replaceable at run time.
//!
//! - A server sends its certificate and all roots (a joining node looks for the pinned one among them). It requests a
//!   client certificate, which is optional, because a joining node has none. A certificate that is sent must be valid.
//! - A client accepts only managers of its cluster: their name is `manager.<cluster>` and their purpose "server", which
//!   the authority grants to managers alone. (The verification of certificates itself ignores CN, OU and O.) The only
//!   exceptions are requests for the addresses of the managers and for layers, which may go to any node: [`crate::any_node`].
//! - Sessions are never resumed: a resumed session would outlive the replacement of its certificate or root.
//! - The end of a certificate's validity is checked against the given [`Clock`], its start is not. A node whose own
//!   certificate has expired may still connect, to renew it: [`crate::dates`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, VerifierBuilderError, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use swarm_types::id::{ClusterId, NodeId};
use swarm_types::time::{Clock, Timestamp};

use crate::any_node::AnyNode;
use crate::ca;
use crate::credentials::{Credentials, CredentialsError};
use crate::dates::{Callers, Managers};
use crate::peer::PeerIdentity;

/// The TLS identity of one node (or admin) at present, and its rules for peers. Shared by all listeners and clients.
pub struct TlsIdentity {
    clock: Arc<dyn Clock>,
    current: ArcSwap<Current>,
}

struct Current {
    credentials: Credentials,
    peer: PeerIdentity,
    name: ServerName<'static>,
    callers: Arc<dyn ClientCertVerifier>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    asking: Arc<ClientConfig>,
}

/// Reason why credentials cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The parts of the credentials do not belong together.
    #[error("check credentials")]
    Credentials(#[source] CredentialsError),
    /// A root certificate cannot be used as an authority.
    #[error("use root certificate")]
    Root(#[source] rustls::Error),
    /// No verifier can be created from the roots.
    #[error("use root certificates")]
    Verifier(#[source] VerifierBuilderError),
    /// The own certificate was not issued by any of the roots.
    #[error("verify own certificate against the roots")]
    Untrusted(#[source] rustls::Error),
    /// The cluster's id is not valid in a TLS name.
    #[error("malformed cluster id `{0}`")]
    Name(ClusterId),
    /// rustls refuses the settings.
    #[error("set up TLS")]
    Setup(#[source] rustls::Error),
    /// The new credentials belong to another node or cluster.
    #[error("new certificate is for node {node} of cluster {cluster}, not for this one")]
    Stranger { node: NodeId, cluster: ClusterId },
}

impl TlsIdentity {
    /// Creates the settings. Expired credentials are accepted (the caller can check them with [`TlsIdentity::own`]),
    /// credentials that no root has issued are not.
    pub fn new(credentials: Credentials, clock: Arc<dyn Clock>) -> Result<Self, TlsError> {
        let current = Current::new(credentials, &clock)?;
        Ok(Self { clock, current: ArcSwap::from_pointee(current) })
    }

    /// Replaces certificate, key and roots for all later handshakes. Open connections are not affected. If the new
    /// credentials are invalid, or belong to another node or cluster, the old ones remain.
    pub fn update(&self, credentials: Credentials) -> Result<(), TlsError> {
        let next = Current::new(credentials, &self.clock)?;
        let own = self.own();
        if (&next.peer.node, &next.peer.cluster) != (&own.node, &own.cluster) {
            return Err(TlsError::Stranger { node: next.peer.node, cluster: next.peer.cluster });
        }
        self.current.store(Arc::new(next));
        Ok(())
    }

    /// Checks whether [`TlsIdentity::update`] would accept these credentials.
    pub fn check(&self, credentials: &Credentials) -> Result<(), TlsError> {
        Current::new(credentials.clone(), &self.clock).map(drop)
    }

    /// Returns the identity in the own certificate.
    pub fn own(&self) -> PeerIdentity {
        self.current.load().peer.clone()
    }

    /// Returns the time against which certificates are checked.
    pub fn now(&self) -> Timestamp {
        self.clock.wall()
    }

    /// Returns the credentials in use.
    pub fn credentials(&self) -> Credentials {
        self.current.load().credentials.clone()
    }

    /// Returns the server name that every manager of this cluster must have in its certificate.
    pub fn server_name(&self) -> ServerName<'static> {
        self.current.load().name.clone()
    }

    /// Returns the settings for the next incoming connection.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().server)
    }

    /// True if a certificate with which a client has connected, leaf first, leads to an authority that counts today.
    pub fn trusts_client(&self, chain: &[CertificateDer<'_>]) -> bool {
        let verify = |leaf, others| {
            self.current.load().callers.verify_client_cert(leaf, others, unix_time(self.now())).is_ok()
        };
        chain.split_first().is_some_and(|(leaf, others)| verify(leaf, others))
    }

    /// Returns the settings for the next outgoing connection.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current.load().client)
    }
}

impl TlsIdentity {
    /// Returns the settings for a connection to any node that only requests the addresses of the managers, or layers.
    pub(crate) fn asking_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current.load().asking)
    }
}

impl fmt::Debug for TlsIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TlsIdentity({:?})", self.current.load().peer)
    }
}

impl Current {
    fn new(credentials: Credentials, clock: &Arc<dyn Clock>) -> Result<Self, TlsError> {
        let peer = credentials.check().map_err(TlsError::Credentials)?;
        let name = ca::server_name(&peer.cluster).ok_or_else(|| TlsError::Name(peer.cluster))?;
        let roots = root_store(&credentials.roots)?;
        let callers = client_verifier(&roots)?;
        callers
            .verify_client_cert(&credentials.chain[0], &credentials.chain[1..], unix_time(peer.not_before))
            .map_err(TlsError::Untrusted)?;
        let any = AnyNode::verifier(callers.clone(), peer.cluster);
        let server = Arc::new(server_config(&credentials, callers.clone(), clock)?);
        let managers = Arc::new(Managers(manager_verifier(roots).map_err(TlsError::Verifier)?));
        let client = Arc::new(client_config(&credentials, managers, clock)?);
        let asking = Arc::new(client_config(&credentials, any, clock)?);
        Ok(Self { credentials, peer, name, callers, server, client, asking })
    }
}

fn server_config(
    credentials: &Credentials,
    callers: Arc<dyn ClientCertVerifier>,
    clock: &Arc<dyn Clock>,
) -> Result<ServerConfig, TlsError> {
    let chain = credentials.chain.iter().chain(&credentials.roots).cloned().collect();
    let builder = ServerConfig::builder_with_details(provider(), time_of(clock));
    let mut config = builder
        .with_protocol_versions(&[&TLS13])
        .map_err(TlsError::Setup)?
        .with_client_cert_verifier(callers)
        .with_single_cert(chain, credentials.key.to_rustls())
        .map_err(TlsError::Setup)?;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.alpn_protocols = vec![RAFT_ALPN.to_vec(), ALPN.to_vec(), DOCKERS_ALPN.to_vec()];
    Ok(config)
}

fn client_config(
    credentials: &Credentials,
    servers: Arc<dyn ServerCertVerifier>,
    clock: &Arc<dyn Clock>,
) -> Result<ClientConfig, TlsError> {
    let config = client_builder(clock)
        .map_err(TlsError::Setup)?
        .dangerous()
        .with_custom_certificate_verifier(servers)
        .with_client_auth_cert(credentials.chain.clone(), credentials.key.to_rustls())
        .map_err(TlsError::Setup)?;
    Ok(finished(config))
}

fn client_verifier(roots: &Arc<RootCertStore>) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider()).allow_unauthenticated();
    Ok(Arc::new(Callers(verifier.build().map_err(TlsError::Verifier)?)))
}

/// HTTP/2: the protocol of all connections between nodes.
pub(crate) const ALPN: &[u8] = b"h2";
/// HTTP/2 with Raft's messages only.
pub(crate) const RAFT_ALPN: &[u8] = b"swarm-raft";
/// HTTP/1.1: the protocol of clients of Docker's API.
pub(crate) const DOCKERS_ALPN: &[u8] = b"http/1.1";

pub(crate) fn root_store(roots: &[CertificateDer<'static>]) -> Result<Arc<RootCertStore>, TlsError> {
    let mut store = RootCertStore::empty();
    for root in roots {
        store.add(root.clone()).map_err(TlsError::Root)?;
    }
    Ok(Arc::new(store))
}

pub(crate) fn manager_verifier(
    roots: Arc<RootCertStore>,
) -> Result<Arc<WebPkiServerVerifier>, VerifierBuilderError> {
    WebPkiServerVerifier::builder_with_provider(roots, provider()).build()
}

pub(crate) fn client_builder(
    clock: &Arc<dyn Clock>,
) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, rustls::Error> {
    ClientConfig::builder_with_details(provider(), time_of(clock)).with_protocol_versions(&[&TLS13])
}

/// Sets what is common to all client configurations.
pub(crate) fn finished(mut config: ClientConfig) -> ClientConfig {
    config.resumption = Resumption::disabled();
    config.alpn_protocols = vec![ALPN.to_vec()];
    config
}

/// Returns the crypto provider. It is set explicitly everywhere: a process-wide default could be missing or a different
/// one.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(swarm_sys::tls::provider())
}

fn unix_time(at: Timestamp) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(at.as_millis()))
}

fn time_of(clock: &Arc<dyn Clock>) -> Arc<dyn TimeProvider> {
    Arc::new(ClockTime(Arc::clone(clock)))
}

/// Adapter from [`Clock`] to the time source of rustls.
struct ClockTime(Arc<dyn Clock>);

impl TimeProvider for ClockTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix_time(self.0.wall()))
    }
}

impl fmt::Debug for ClockTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClockTime({})", self.0.wall())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::tests::{NOW, grant, issue_for, root};
    use crate::credentials::tests::credentials;
    use crate::handshake::tests::TestClock;
    use crate::role::Role;

    #[test]
    fn no_resumption_and_only_tls13() {
        let identity =
            TlsIdentity::new(credentials(&root(), "n1", Role::Manager), TestClock::at(NOW)).unwrap();
        let server = identity.server_config();
        assert_eq!(server.send_tls13_tickets, 0);
        assert!(!server.session_storage.can_cache());
        assert!(!server.ticketer.enabled());
        assert_eq!(server.alpn_protocols, [&b"swarm-raft"[..], b"h2", b"http/1.1"]);
        assert_eq!(identity.server_name(), ca::server_name(&identity.own().cluster).unwrap());
    }

    #[test]
    fn bad_credentials_are_refused_and_the_old_stay() {
        let (ca, other) = (root(), root());
        let clock = TestClock::at(NOW);
        let identity = TlsIdentity::new(credentials(&ca, "n1", Role::Worker), clock.clone()).unwrap();
        let before = identity.own();

        let mut untrusted = credentials(&ca, "n1", Role::Worker);
        untrusted.roots = vec![other.cert().clone()];
        assert!(matches!(identity.update(untrusted), Err(TlsError::Untrusted(_))));
        let stranger = identity.update(credentials(&ca, "n2", Role::Worker)).unwrap_err();
        assert!(stranger.to_string().starts_with("new certificate is for node n2 of cluster"));
        let mut elsewhere = grant("n1", Role::Worker);
        elsewhere.cluster = "other".into();
        let (leaf, key) = issue_for(&ca, &elsewhere, NOW);
        let elsewhere = Credentials { key, chain: vec![leaf], roots: vec![ca.cert().clone()] };
        assert!(matches!(identity.update(elsewhere), Err(TlsError::Stranger { .. })));
        let mut mixed = credentials(&ca, "n1", Role::Worker);
        mixed.key = credentials(&ca, "n1", Role::Worker).key;
        assert!(matches!(identity.update(mixed), Err(TlsError::Credentials(CredentialsError::Mismatch(_)))));
        assert_eq!(identity.own(), before);

        identity.update(credentials(&ca, "n1", Role::Manager)).unwrap();
        assert_eq!(identity.own().role, Role::Manager);
    }

    /// While the authority changes, nodes that know only the old one verify certificates of the new one.
    #[test]
    fn a_certificate_of_the_next_authority_is_valid_for_both() {
        let (old, next) = (root(), root());
        let (leaf, key) = issue_for(&next, &grant("n1", Role::Manager), NOW);
        let cross = old.cross_sign(&next, NOW).unwrap();
        for roots in [vec![old.cert().clone()], vec![next.cert().clone()]] {
            let chain = vec![leaf.clone(), cross.clone()];
            let credentials = Credentials { key: key.clone(), chain, roots };
            let again = Credentials::from_pem(&credentials.to_pem()).unwrap();
            assert_eq!((&again.chain, &again.roots), (&credentials.chain, &credentials.roots));
            TlsIdentity::new(again, TestClock::at(NOW)).unwrap();
        }
        let (client, _) = issue_for(&old, &grant("alice", Role::Admin), NOW);
        let trusts = |ca: &ca::RootCa| {
            let identity =
                TlsIdentity::new(credentials(ca, "n1", Role::Manager), TestClock::at(NOW)).unwrap();
            identity.trusts_client(std::slice::from_ref(&client))
        };
        assert!(trusts(&old) && !trusts(&next), "a client that has connected with the old one");
        let alone = Credentials { key, chain: vec![leaf], roots: vec![old.cert().clone()] };
        let refused = TlsIdentity::new(alone, TestClock::at(NOW)).unwrap_err();
        assert!(matches!(refused, TlsError::Untrusted(_)));
    }

    #[test]
    fn expired_credentials_can_be_looked_at() {
        let late = NOW.plus(ca::DEFAULT_TTL * 2);
        let identity =
            TlsIdentity::new(credentials(&root(), "n1", Role::Worker), TestClock::at(late)).unwrap();
        assert!(identity.own().expires < late);
    }
}
