//! First contact: a node that only has a join token recognises the cluster by the digest in it.
//!
//! The server sends its certificate and its roots. The root whose digest is in the token becomes the only trusted one,
//! and then everything is verified as usual: signatures, dates, purpose, name. The token's secret is not sent before.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::{CertificateError, ClientConfig, Error, OtherError};
use rustls_pki_types::{CertificateDer, UnixTime};
use swarm_types::time::Clock;

use crate::ca;
use crate::dates;
use crate::digest::Digest;
use crate::peer::{PeerError, PeerIdentity};
use crate::role::Role;
use crate::tls;
use crate::verifier::{Rule, Verifier};

/// A client without a certificate that trusts the servers certified by the root with a given digest.
#[derive(Debug)]
pub struct PinnedClient {
    config: Arc<ClientConfig>,
    verifier: Arc<Verifier<Pinned>>,
}

/// Reason why a server does not match the join token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PinError {
    /// None of the server's roots has the digest in the token.
    #[error("remote CA does not match fingerprint, expected {expected}")]
    Fingerprint { expected: Digest },
    /// The server's certificate belongs to a node that is not a manager.
    #[error("remote is not a manager: its certificate is for a {role}")]
    NotManager { role: Role },
    /// The server's certificate does not name a node.
    #[error("remote certificate is not a node certificate")]
    Peer(#[source] PeerError),
}

impl PinnedClient {
    /// Creates a client that accepts only managers whose root has the digest `pin`.
    pub fn new(pin: Digest, clock: &Arc<dyn Clock>) -> Result<Self, Error> {
        let verifier =
            Verifier::new(Pinned { pin, learned: OnceLock::new(), mismatch: AtomicBool::new(false) });
        let config = tls::client_builder(clock)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::clone(&verifier) as Arc<dyn ServerCertVerifier>)
            .with_no_client_auth();
        Ok(Self { config: Arc::new(tls::finished(config)), verifier })
    }

    /// Returns the settings for the next connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.config)
    }

    /// Returns the root with the pinned digest, known after the first successful handshake.
    pub fn root(&self) -> Option<CertificateDer<'static>> {
        self.verifier.rule.learned.get().cloned()
    }

    /// True if a server was refused because it belongs to another cluster ([`PinError::Fingerprint`]).
    pub fn has_refused_other_cluster(&self) -> bool {
        self.verifier.rule.mismatch.load(Ordering::Relaxed)
    }
}

struct Pinned {
    pin: Digest,
    learned: OnceLock<CertificateDer<'static>>,
    mismatch: AtomicBool,
}

impl Rule for Pinned {
    fn accept(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let pinned = intermediates.iter().find(|cert| Digest::of(cert) == self.pin);
        let Some(root) = pinned.map(|root| root.clone().into_owned()) else {
            self.mismatch.store(true, Ordering::Relaxed);
            return Err(refused(PinError::Fingerprint { expected: self.pin }));
        };
        let peer = PeerIdentity::from_der(end_entity).map_err(|e| refused(PinError::Peer(e)))?;
        if peer.role != Role::Manager {
            return Err(refused(PinError::NotManager { role: peer.role }));
        }
        // The cluster's id is not known yet, so the certificate is verified against the server name that follows from
        // the certificate itself.
        let name = ca::server_name(&peer.cluster).ok_or(CertificateError::BadEncoding)?;
        let roots =
            tls::root_store(std::slice::from_ref(&root)).map_err(|_| CertificateError::BadEncoding)?;
        let verifier = tls::manager_verifier(roots).map_err(|e| Error::General(e.to_string()))?;
        let now = dates::moment(end_entity, now);
        let verified = verifier.verify_server_cert(end_entity, intermediates, &name, ocsp_response, now)?;
        self.learned.get_or_init(|| root);
        Ok(verified)
    }
}

impl fmt::Debug for Pinned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pinned({})", self.pin)
    }
}

fn refused(error: PinError) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(error))))
}

/// Returns the [`PinError`] in the error of a handshake, if that was the cause.
pub(crate) fn cause(error: &Error) -> Option<PinError> {
    match error {
        Error::InvalidCertificate(CertificateError::Other(other)) => {
            other.0.downcast_ref::<PinError>().cloned()
        }
        _ => None,
    }
}
