//! Challenges over TLS (tls-alpn-01, RFC 8737), as an authority checks them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Protocol by which a server recognizes the authority.
const PROTOCOL: &[u8] = b"acme-tls/1";

/// Requests the answer to a challenge for a name. Returns true if the server's certificate contains the digest.
///
/// # Errors
/// If the server accepts no connection.
pub async fn answers(server: SocketAddr, name: &str, digest: &[u8; 32]) -> io::Result<bool> {
    let stream = TcpStream::connect(server).await?;
    let provider = Arc::new(swarm_sys::tls::provider());
    let settings = ClientConfig::builder_with_provider(provider.clone());
    let settings = settings.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    let mut settings = settings
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyServer(provider)))
        .with_no_client_auth();
    settings.alpn_protocols = vec![PROTOCOL.to_vec()];
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    // Other servers refuse the protocol.
    let Ok(stream) = TlsConnector::from(Arc::new(settings)).connect(name, stream).await else {
        return Ok(false);
    };
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
    Ok(certificates.first().is_some_and(|own| own.windows(digest.len()).any(|part| part == digest)))
}

/// Accepts every certificate: the content is the answer, as for the authority.
#[derive(Debug)]
struct AnyServer(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
