//! Client connections to any node of the cluster, for two purposes: to request the present list of managers from a node
//! that was a manager, and to read layers, which are verified by their digests.
//!
//! All other calls go to managers only ([`crate::tls`]). A worker's answer is a hint: the managers in it must still
//! prove that they are managers.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerified;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error};
use rustls_pki_types::{CertificateDer, UnixTime};
use swarm_types::id::ClusterId;

use crate::peer::PeerIdentity;
use crate::role::Role;
use crate::verifier::{Rule, Verifier};

/// Accepts each node of this cluster that has a valid client certificate.
pub(crate) struct AnyNode {
    callers: Arc<dyn ClientCertVerifier>,
    cluster: ClusterId,
}

impl AnyNode {
    /// `callers` verifies the certificate: that of a worker is valid for clients only.
    pub(crate) fn verifier(callers: Arc<dyn ClientCertVerifier>, cluster: ClusterId) -> Arc<Verifier<Self>> {
        Verifier::new(Self { callers, cluster })
    }
}

impl Rule for AnyNode {
    fn accept(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.callers.verify_client_cert(end_entity, intermediates, now)?;
        let peer = PeerIdentity::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        if peer.cluster != self.cluster || peer.role == Role::Admin {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        Ok(ServerCertVerified::assertion())
    }
}

impl fmt::Debug for AnyNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AnyNode({})", self.cluster)
    }
}
