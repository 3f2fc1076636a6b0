//! The certificates of this process, selected by the name that a client requests (SNI).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use swarm_sys::lock;
use swarm_sys::tls::provider;

use crate::message::Certificate;
use crate::route::{Routes, wildcard};
use crate::tls_challenge;

/// Protocols that clients may use, the preferred one first.
const PROTOCOLS: [&[u8]; 3] = [b"h2", b"http/1.1", tls_challenge::PROTOCOL];

/// Certificates by name. A client that requests another name, or none, gets no connection.
#[derive(Debug, Default)]
pub(crate) struct Certificates(Mutex<BTreeMap<String, (Certificate, Arc<CertifiedKey>)>>);

impl Certificates {
    /// Adds a certificate, or replaces that of its name.
    pub(crate) fn put(&self, certificate: Certificate) -> Result<(), rustls::Error> {
        let chain = certificate.chain.iter().map(|der| CertificateDer::from(der.clone())).collect();
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(certificate.key.clone()));
        let certified = CertifiedKey::from_der(chain, key, &provider())?;
        lock(&self.0).insert(certificate.name.clone(), (certificate, Arc::new(certified)));
        Ok(())
    }

    /// Forgets the certificates of names without a route.
    pub(crate) fn keep_only(&self, routes: &Routes) {
        let names: std::collections::BTreeSet<&String> = routes.names().collect();
        lock(&self.0).retain(|name, _| names.contains(name));
    }

    /// Returns the end of each certificate, in milliseconds since 1970.
    pub(crate) fn ends(&self) -> BTreeMap<String, u64> {
        lock(&self.0).iter().map(|(name, (certificate, _))| (name.clone(), certificate.expires_ms)).collect()
    }

    pub(crate) fn all(&self) -> Vec<Certificate> {
        lock(&self.0).values().map(|(certificate, _)| certificate.clone()).collect()
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name()?.to_ascii_lowercase();
        let found = {
            let all = lock(&self.0);
            let (_, found) = all.get(&name).or_else(|| all.get(&wildcard(&name)?))?;
            Arc::clone(found)
        };
        let is_authority = hello.alpn().is_some_and(|offered| offered.eq([tls_challenge::PROTOCOL]));
        if is_authority { tls_challenge::certificate(&name, &provider()) } else { Some(found) }
    }
}

/// Returns the TLS settings for clients.
pub(crate) fn tls(certificates: Arc<Certificates>) -> Result<ServerConfig, rustls::Error> {
    let settings = ServerConfig::builder_with_provider(Arc::new(provider()));
    let settings = settings.with_safe_default_protocol_versions()?.with_no_client_auth();
    let mut settings = settings.with_cert_resolver(certificates);
    settings.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    // Clients that return continue their session without a signature.
    settings.ticketer = ring::Ticketer::new()?;
    Ok(settings)
}
