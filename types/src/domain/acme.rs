//! Certificates for domains from an authority that browsers trust, by ACME (RFC 8555).

use std::collections::BTreeMap;
use std::fmt;

use crate::data::Content;
use crate::domain::Domain;
use crate::time::Timestamp;

/// The cluster's account at an authority. `Debug` omits its key.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct AcmeAccount {
    /// URL of the authority's directory.
    pub directory: String,
    /// Mail address to which the authority may write; empty: none.
    pub mail: String,
    /// Names of the authority in CAA entries, which restrict authorities to certain domains; empty: unknown.
    pub caa_names: Vec<String>,
    /// Certificates that the authority's own server is verified with, PEM; empty: those that the system trusts.
    pub roots_pem: String,
    /// URL and private key of the account, as the ACME client encodes them. Secret.
    pub credentials: String,
    /// Thumbprint of the account's key (RFC 7638).
    pub thumbprint: String,
    /// Program or URL that sets entries in DNS: see [`dns_hook`]. Empty: the authority calls the nodes.
    pub dns_hook: String,
}

impl AcmeAccount {
    /// True if both accounts are at the same authority, with different mail addresses.
    pub fn has_other_mail_than(&self, other: &AcmeAccount) -> bool {
        self.directory == other.directory && self.roots_pem == other.roots_pem && self.mail != other.mail
    }
}

impl fmt::Debug for AcmeAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeAccount").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// State of the certificate of one name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CertificateOrder {
    /// URL of the open order; empty: there is none.
    pub url: String,
    /// Private key for the ordered certificate, PKCS#8. Secret.
    pub key: Content,
    /// SHA-256 that nodes show the authority by TLS (tls-alpn-01), as a hexadecimal text; empty: it verifies the name in
    /// another way.
    pub tls_challenge: String,
    /// Number of failures since the last success.
    pub failures: u32,
    /// Time of the first of these failures.
    pub failing_since: Timestamp,
    /// Time before which there is no further attempt.
    pub retry_at: Timestamp,
    /// Reason of the last failure.
    pub error: String,
    /// End of the certificate that the present authority has issued; zero: it has issued none.
    pub expires: Timestamp,
    /// Time at which that certificate is replaced.
    pub renew_at: Timestamp,
    /// Time at which the authority's renewal window (RFC 9773) is read again.
    pub window_at: Timestamp,
}

/// Part of a node's settings that concerns the certificates of domains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DomainCertificates {
    /// Second part of the answer to each http-01 challenge: the thumbprint of the account's key. It is the same for all
    /// challenges, so nodes can answer every one. Without an account, the cluster's id: `domain check` recognizes the
    /// cluster by it.
    pub challenge_key: String,
    /// Names that an authority verifies by TLS at the moment, as in [`CertificateOrder::tls_challenge`].
    pub tls_challenges: BTreeMap<String, String>,
    /// Names whose certificate the managers have, with its id. All nodes use the same one.
    pub stored: BTreeMap<String, String>,
    /// Id of the cluster's authority, which issues the others, one for each node.
    pub issuer: String,
}

/// Parses `NAME=SECRET`: a domain, and the secret that contains its certificate and key.
///
/// # Errors
/// If there is no secret, or the name is not a domain without path and port.
pub fn own_certificate(text: &str) -> Result<(String, String), String> {
    let text = crate::text::file::trim(text);
    let (name, secret) = text.split_once('=').unwrap_or((text, ""));
    let domain: Domain = name.trim().parse().map_err(|e: crate::domain::DomainError| e.to_string())?;
    let secret = secret.trim();
    if secret.is_empty() {
        return Err(format!("`{text}` does not specify a secret: use {}=SECRET", domain.name));
    }
    Ok((domain.name, secret.to_owned()))
}

/// Parses what sets entries in DNS for an authority: the path of a program on the managers, or the URL of a web service.
/// They are called as by the providers `exec` and `httpreq` of lego.
///
/// # Errors
/// If it is neither.
pub fn dns_hook(text: &str) -> Result<String, String> {
    let text = crate::text::file::trim(text);
    let start = text.to_ascii_lowercase();
    let is_url = start.starts_with("https://") || start.starts_with("http://");
    match text.is_empty() || text.starts_with('/') || is_url {
        true => Ok(text.trim_end_matches('/').to_owned()),
        false => Err(format!(
            "`{text}` cannot set DNS records: specify the absolute path of a program that exists on every \
             manager, or a URL that begins with https://"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_and_its_secret() {
        let pair = |name: &str, secret: &str| Ok((name.to_owned(), secret.to_owned()));
        assert_eq!(own_certificate("a.example=tls"), pair("a.example", "tls"));
        assert_eq!(own_certificate(" *.A.Example = tls\r\n"), pair("*.a.example", "tls"));
        assert!(own_certificate("a.example").unwrap_err().contains("use a.example=SECRET"));
        assert!(own_certificate("10.0.0.1=tls").unwrap_err().contains("is an IP address"));
    }

    #[test]
    fn programs_and_services_that_set_entries() {
        for text in ["", "/usr/local/bin/txt", "https://ann:x@dns.lab/api", "http://10.0.0.1:8080"] {
            assert_eq!(dns_hook(&format!(" {text}\r\n")).as_deref(), Ok(text));
        }
        assert!(dns_hook("txt.sh").unwrap_err().contains("absolute path"));
    }

    #[test]
    fn keys_are_not_printed() {
        let account = AcmeAccount { credentials: "hunter2".into(), ..AcmeAccount::default() };
        let order = CertificateOrder { key: Content::from(b"hunter2".to_vec()), ..Default::default() };
        assert!(!format!("{account:?} {order:?}").contains("hunter2"));
    }
}
