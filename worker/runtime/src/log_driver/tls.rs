//! TLS to a collector, with the options `syslog-tls-*`. Files are read for each connection, so they can be renewed.

use std::io;
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use swarm_types::container::LogDriver;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub(super) async fn connect(
    stream: TcpStream,
    host: &str,
    driver: &LogDriver,
) -> io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let driver = driver.clone();
    let settings = tokio::task::spawn_blocking(move || settings(&driver)).await??;
    TlsConnector::from(Arc::new(settings)).connect(name, stream).await
}

fn settings(driver: &LogDriver) -> io::Result<ClientConfig> {
    let provider = Arc::new(swarm_sys::tls::provider());
    let trusted = certificates(driver, "syslog-tls-ca-cert")?;
    // As in Docker, the option counts without a value.
    let skip = "syslog-tls-skip-verify";
    let is_skipped = driver.options.contains_key(skip)
        && (driver.option(skip).is_empty() || driver.flag(skip) == Some(true));
    // The verifier of the platform would write an error to the daemon's log at each retry.
    let authorities = (!is_skipped).then(|| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            rustls_native_certs::load_native_certs().certs.into_iter().chain(trusted.clone()),
        );
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build()
    });
    let authorities = authorities.transpose().map_err(io::Error::other)?;
    let verifier = Arc::new(Verifier { authorities, trusted, provider: Arc::clone(&provider) });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(verifier);
    let chain = certificates(driver, "syslog-tls-cert")?;
    if chain.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let option = "syslog-tls-key";
    let key = PrivateKeyDer::from_pem_slice(&read(driver, option)?).map_err(|e| failed(driver, option, e))?;
    builder.with_client_auth_cert(chain, key).map_err(|e| failed(driver, option, e))
}

/// Returns the certificates in the file that an option names; none if it is not set.
fn certificates(driver: &LogDriver, option: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    if driver.option(option).is_empty() {
        return Ok(Vec::new());
    }
    match CertificateDer::pem_slice_iter(&read(driver, option)?).collect::<Result<Vec<_>, _>>() {
        Ok(all) if !all.is_empty() => Ok(all),
        _ => Err(failed(driver, option, "the file has no certificate in PEM format")),
    }
}

fn read(driver: &LogDriver, option: &str) -> io::Result<Vec<u8>> {
    const LARGEST: u64 = 1 << 20;
    let path = driver.option(option);
    let file = std::fs::metadata(path).map_err(|e| failed(driver, option, e))?;
    if !file.is_file() || file.len() > LARGEST {
        return Err(failed(driver, option, "expected a regular file of at most 1 MiB"));
    }
    let bytes = std::fs::read(path).map_err(|e| failed(driver, option, e))?;
    Ok(swarm_types::text::file::decode_lossy(&bytes).into_bytes())
}

fn failed(driver: &LogDriver, option: &str, why: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{option} {}: {why}", driver.option(option)))
}

#[derive(Debug)]
struct Verifier {
    /// Checks with the authorities of the system and `trusted`; none: any certificate is accepted.
    authorities: Option<Arc<WebPkiServerVerifier>>,
    /// A server may also have one of these itself. OpenSSL marks a self-signed one as an authority, which rustls refuses.
    trusted: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.authorities.as_ref().filter(|_| !self.trusted.iter().any(|trusted| trusted == own)) {
            Some(authorities) => authorities.verify_server_cert(own, chain, name, ocsp, now),
            None => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let unchecked = Ok(HandshakeSignatureValid::assertion());
        self.authorities
            .as_ref()
            .map_or(unchecked, |checks| checks.verify_tls12_signature(message, own, signed))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let unchecked = Ok(HandshakeSignatureValid::assertion());
        self.authorities
            .as_ref()
            .map_or(unchecked, |checks| checks.verify_tls13_signature(message, own, signed))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
