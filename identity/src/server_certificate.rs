//! Certificates for domains that all nodes use: PEM texts with the certificate, those that lead to its authority, and the
//! private key, in any order.

use std::fmt;

use pem::Pem;
use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Decode, Encode};
use pkcs8::{PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use rustls::crypto::ring::sign::any_supported_type;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use sha2::{Digest, Sha256};
use swarm_types::time::Timestamp;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use crate::peer::{self, PeerError};

/// A certificate that proves host names, with its key. `Debug` omits the key.
#[derive(Clone)]
pub struct ServerCertificate {
    /// The certificate first, then those that lead to its authority.
    pub chain: Vec<CertificateDer<'static>>,
    /// Private key, PKCS#8. Secret.
    pub key: Vec<u8>,
    /// Name of the authority.
    pub issuer: String,
    /// Beginning of the certificate.
    pub begins: Timestamp,
    /// End of the certificate.
    pub expires: Timestamp,
    names: Vec<String>,
}

/// Reason why a certificate cannot be used for a domain.
#[derive(Debug, thiserror::Error)]
pub enum ServerCertificateError {
    /// The text is not PEM.
    #[error("it is not in PEM format: expected -----BEGIN CERTIFICATE----- and -----BEGIN PRIVATE KEY-----")]
    Pem,
    /// There is no certificate.
    #[error("it has no certificate: put the certificate, its chain and the private key into one file")]
    NoCertificate,
    /// There is no private key, or more than one.
    #[error("it has {0} private keys: put the certificate, its chain and exactly one key into one file")]
    Keys(usize),
    /// The private key needs a password.
    #[error("its private key is encrypted: remove the passphrase with `openssl pkey -in KEY -out PLAIN`")]
    Encrypted,
    /// The private key is damaged, or of a kind that is not supported.
    #[error("its private key is not supported: use RSA with at least 2048 bits, P-256, P-384 or Ed25519")]
    Key,
    /// A certificate is damaged.
    #[error("read certificate")]
    Certificate(#[source] PeerError),
    /// No certificate belongs to the private key.
    #[error("the private key belongs to another certificate")]
    Mismatch,
    /// The certificate is for other names.
    #[error("the certificate is for {1}, not for {0}")]
    Name(String, String),
    /// The certificate has ended.
    #[error("the certificate expired at {0}")]
    Ended(Timestamp),
    /// The certificate is not valid yet.
    #[error("the certificate is not valid before {0}")]
    NotYet(Timestamp),
}

use ServerCertificateError as Error;

/// Returns a new certificate with its key as PEM, and its SHA-256 in hexadecimal, by which clients must verify it.
///
/// # Errors
/// The system has no random numbers.
pub fn self_signed(name: &str) -> Result<(String, String), rcgen::Error> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = rcgen::CertificateParams::new([name.to_owned()])?.self_signed(&key)?;
    let fingerprint = hex::encode(Sha256::digest(certificate.der()));
    Ok((certificate.pem() + &key.serialize_pem(), fingerprint))
}

impl ServerCertificate {
    /// Reads the text.
    ///
    /// # Errors
    /// If a part is missing or damaged, or the key belongs to another certificate.
    pub fn from_pem(text: &[u8]) -> Result<Self, Error> {
        let (mut chain, mut keys) = (Vec::new(), Vec::new());
        for part in pem::parse_many(text).map_err(|_| Error::Pem)? {
            match part.tag() {
                "CERTIFICATE" => chain.push(CertificateDer::from(part.into_contents())),
                "ENCRYPTED PRIVATE KEY" => return Err(Error::Encrypted),
                tag if tag.ends_with("PRIVATE KEY") => keys.push(part),
                // openssl writes the parameters of a key before it.
                _ => {}
            }
        }
        if chain.is_empty() {
            return Err(if keys.is_empty() { Error::Pem } else { Error::NoCertificate });
        }
        let [key] = <[Pem; 1]>::try_from(keys).map_err(|keys| Error::Keys(keys.len()))?;
        if key.headers().get("Proc-Type").is_some_and(|value| value.contains("ENCRYPTED")) {
            return Err(Error::Encrypted);
        }
        let at = chain.iter().position(|der| is_for(der, &key)).ok_or_else(|| reason(&key))?;
        let leaf = chain.remove(at);
        chain.insert(0, leaf);
        let cert = peer::parse(&chain[0]).map_err(Error::Certificate)?;
        let millis = |seconds| peer::millis(seconds).map_err(Error::Certificate);
        Ok(Self {
            key: to_pkcs8(&cert, &key).ok_or(Error::Key)?,
            issuer: issuer(&cert),
            begins: millis(cert.validity().not_before.timestamp())?,
            expires: millis(cert.validity().not_after.timestamp())?,
            names: names(&cert),
            chain,
        })
    }

    /// Checks that the certificate proves `name` at the time `now`.
    ///
    /// # Errors
    /// If it is for other names, has ended, or has not begun.
    pub fn check(&self, name: &str, now: Timestamp) -> Result<(), Error> {
        let above = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let covers = |own: &String| own.eq_ignore_ascii_case(name) || Some(own.to_lowercase()) == above;
        if !self.names.iter().any(covers) {
            let names = if self.names.is_empty() { "no host name".to_owned() } else { self.names.join(", ") };
            return Err(Error::Name(name.to_owned(), names));
        }
        match () {
            () if self.expires <= now => Err(Error::Ended(self.expires)),
            () if self.begins > now => Err(Error::NotYet(self.begins)),
            () => Ok(()),
        }
    }
}

impl fmt::Debug for ServerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ServerCertificate({} until {})", self.names.join(", "), self.expires)
    }
}

/// Returns the forms that the key can have, given the name of its PEM part.
fn private_key(key: &Pem) -> PrivateKeyDer<'static> {
    let der = key.contents().to_vec();
    match key.tag() {
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
        _ => PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(der)),
    }
}

fn is_for(der: &CertificateDer<'_>, key: &Pem) -> bool {
    let Ok(cert) = peer::parse(der) else { return false };
    let signer = any_supported_type(&private_key(key)).ok();
    signer.is_some_and(|signer| signer.public_key().is_some_and(|own| own.as_ref() == cert.public_key().raw))
}

fn reason(key: &Pem) -> Error {
    if any_supported_type(&private_key(key)).is_ok() { Error::Mismatch } else { Error::Key }
}

fn names(cert: &X509Certificate<'_>) -> Vec<String> {
    let names = cert.subject_alternative_name().ok().flatten();
    let names = names.iter().flat_map(|names| &names.value.general_names);
    let dns = names.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    dns.collect()
}

/// Returns the organization of the authority, or its common name.
fn issuer(cert: &X509Certificate<'_>) -> String {
    let issuer = cert.issuer();
    let named = issuer.iter_organization().chain(issuer.iter_common_name()).find_map(|a| a.as_str().ok());
    named.map_or_else(|| issuer.to_string(), ToOwned::to_owned)
}

/// Returns the key in PKCS#8 (RFC 5208), which is the older forms with the algorithm, as the certificate names it.
fn to_pkcs8(cert: &X509Certificate<'_>, key: &Pem) -> Option<Vec<u8>> {
    if key.tag() == "PRIVATE KEY" {
        return Some(key.contents().to_vec());
    }
    let public = SubjectPublicKeyInfoRef::from_der(cert.public_key().raw).ok()?;
    PrivateKeyInfoRef::new(public.algorithm, OctetStringRef::new(key.contents()).ok()?).to_der().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::ca::RootCa;
    use crate::credentials::{certs_to_pem, key_to_pem};
    use crate::csr::{Csr, NodeKey};

    const NOW: Timestamp = Timestamp(1_790_000_000_000);

    fn issue(name: &str) -> (String, String) {
        let (ca, key) = (RootCa::create(NOW).unwrap(), NodeKey::generate().unwrap());
        let end = NOW.plus(Duration::from_secs(86_400));
        let cert = ca.issue_domain(&Csr::of(&key), name, "n".into(), (NOW, end)).unwrap();
        (certs_to_pem(&[ca.cert().clone(), cert]), key_to_pem(&key))
    }

    #[test]
    fn parts_may_have_any_order() {
        let (chain, key) = issue("*.a.example");
        let cert =
            ServerCertificate::from_pem(format!("{chain}{key}").replace('\n', "\r\n").as_bytes()).unwrap();
        assert_eq!((cert.chain.len(), &cert.names[..]), (2, &["*.a.example".to_owned()][..]));
        assert!(cert.issuer.starts_with("swarm-ca"), "{}", cert.issuer);
        cert.check("App.a.example", NOW).unwrap();
        cert.check("*.a.example", NOW).unwrap();
        let refused = |name: &str, now| cert.check(name, now).unwrap_err().to_string();
        assert_eq!(refused("a.example", NOW), "the certificate is for *.a.example, not for a.example");
        assert!(refused("x.a.example", cert.expires).starts_with("the certificate expired at"));
        assert!(refused("x.a.example", Timestamp(1)).starts_with("the certificate is not valid before"));
    }

    #[test]
    fn refusals_name_the_part_that_is_wrong() {
        let ((chain, key), (_, other)) = (issue("a.example"), issue("a.example"));
        let refused = |text: &str| ServerCertificate::from_pem(text.as_bytes()).unwrap_err().to_string();
        assert!(refused("hello").contains("not in PEM format"));
        assert!(refused(&key).contains("no certificate"));
        assert!(refused(&chain).contains("0 private keys"));
        assert!(refused(&format!("{chain}{key}{other}")).contains("2 private keys"));
        assert_eq!(refused(&format!("{chain}{other}")), "the private key belongs to another certificate");
        let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        assert!(refused(&format!("{chain}{encrypted}")).contains("is encrypted"));
    }

    #[test]
    fn older_forms_of_keys_are_converted() {
        let (chain, key) = issue("a.example");
        let whole = pem::parse(&key).unwrap();
        let sec1 = PrivateKeyInfoRef::from_der(whole.contents()).unwrap().private_key.as_bytes();
        let old = pem::encode(&Pem::new("EC PRIVATE KEY", sec1));
        let cert = ServerCertificate::from_pem(format!("{old}{chain}").as_bytes()).unwrap();
        assert_eq!(cert.key, whole.contents());
    }
}
