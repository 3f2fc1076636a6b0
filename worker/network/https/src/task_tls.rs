//! TLS to tasks and login services, and the checks of their certificates.

use std::io;
use std::sync::{Arc, OnceLock};

use ring::digest::{SHA256, digest};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use rustls_platform_verifier::Verifier;
use swarm_types::domain::access::{Check, Tls};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Names of the protocols in ALPN.
pub(crate) const HTTP1: &[u8] = b"http/1.1";
pub(crate) const HTTP2: &[u8] = b"h2";

/// Begins TLS on a connection. An error of the kind `InvalidData` is one of TLS itself.
pub(crate) async fn connect(
    stream: TcpStream,
    tls: &Tls,
    protocol: &[u8],
) -> io::Result<TlsStream<TcpStream>> {
    let name = match tls.name.as_str() {
        "" => ServerName::IpAddress(stream.peer_addr()?.ip().into()),
        name => ServerName::try_from(name.to_owned()).map_err(invalid)?,
    };
    let mut settings = settings(&tls.check).map_err(invalid)?;
    settings.alpn_protocols = vec![protocol.to_vec()];
    TlsConnector::from(Arc::new(settings)).connect(name, stream).await
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn settings(check: &Check) -> Result<ClientConfig, Error> {
    let provider = Arc::new(swarm_sys::tls::provider());
    let verifier: Arc<dyn ServerCertVerifier> = match check {
        Check::Authority => authorities(&provider)?,
        Check::Fingerprint(hex) => {
            Arc::new(Pinned { sha256: Some(hex.clone()), provider: Arc::clone(&provider) })
        }
        Check::Insecure => Arc::new(Pinned { sha256: None, provider: Arc::clone(&provider) }),
    };
    let settings = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(settings.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Returns the verifier with the authorities of the system, whose files are read once.
fn authorities(provider: &Arc<CryptoProvider>) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    static LOADED: OnceLock<Arc<dyn ServerCertVerifier>> = OnceLock::new();
    if let Some(verifier) = LOADED.get() {
        return Ok(Arc::clone(verifier));
    }
    let verifier: Arc<dyn ServerCertVerifier> = Arc::new(Verifier::new(Arc::clone(provider))?);
    Ok(Arc::clone(LOADED.get_or_init(|| verifier)))
}

/// Accepts one certificate, whatever its names, dates and issuer are.
#[derive(Debug)]
struct Pinned {
    /// Fingerprint of the certificate; none: any is accepted, also one of X.509 version 1, whose signatures rustls cannot check.
    sha256: Option<String>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.sha256.as_ref().is_none_or(|wanted| *wanted == hex::encode(digest(&SHA256, own.as_ref())))
        {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.sha256.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, own, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if self.sha256.is_none() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, own, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
