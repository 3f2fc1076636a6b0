//! The root certificate authority of a cluster, which issues certificates.
//!
//! The caller decides on node, role, cluster and lifetime; the request contributes only the public key.

mod domain;

use std::net::IpAddr;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use ring::rand::{SecureRandom, SystemRandom};
use rustls_pki_types::{CertificateDer, ServerName};
use swarm_types::id::{ClusterId, NodeId};
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;
use time::OffsetDateTime;

use crate::credentials::{self, Credentials};
use crate::csr::{Csr, NodeKey};
use crate::digest::Digest;
use crate::peer::{self, PeerError};
use crate::role::{Role, write_ou};

/// Time by which a certificate is valid before it is issued, for nodes whose clock is behind.
pub const BACKDATE: Duration = Duration::from_secs(3600);
/// Shortest lifetime of a node's certificate.
pub const MIN_TTL: Duration = Duration::from_secs(3600);
/// Default lifetime of a node's certificate: 90 days.
pub const DEFAULT_TTL: Duration = Duration::from_secs(90 * 24 * 3600);
const DAY_MS: u64 = 24 * 3600 * 1000;
/// Lifetime of a root certificate: 20 years.
pub const ROOT_TTL: Duration = Duration::from_secs(20 * 365 * 24 * 3600);

/// A root authority: certificate and key.
pub struct RootCa {
    cert: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    expires: Timestamp,
}

/// Reason why a root cannot be created or read.
#[derive(Debug, thiserror::Error)]
pub enum RootError {
    /// Key or certificate could not be created.
    #[error("create root certificate")]
    Create(#[source] rcgen::Error),
    /// The system's random generator failed.
    #[error("generate a serial number")]
    Random,
    /// The time cannot be represented in a certificate.
    #[error("time {0} does not fit into a certificate")]
    Time(Timestamp),
    /// The text does not contain exactly one certificate.
    #[error("parse root certificate: expected one PEM certificate")]
    Pem,
    /// The certificate is damaged.
    #[error("parse root certificate")]
    Parse(#[source] PeerError),
    /// The certificate is not that of an authority.
    #[error("root certificate is not a CA certificate")]
    NotAuthority,
    /// The key is damaged or of an unknown kind.
    #[error("parse root key")]
    Key(#[source] rcgen::Error),
    /// The key does not belong to the certificate.
    #[error("root key does not belong to the root certificate")]
    Mismatch,
}

/// Reason why a certificate is not issued.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The lifetime is shorter than [`MIN_TTL`].
    #[error("certificate expiry must be at least 1h, got {}s", .0.as_secs())]
    TooShort(Duration),
    /// The root certificate has expired.
    #[error("root certificate expires at {0}")]
    RootExpired(Timestamp),
    /// The id has characters or a length that a certificate does not allow.
    #[error("malformed {attribute}: `{value}`")]
    Id { attribute: &'static str, value: String },
    /// The time cannot be represented in a certificate.
    #[error("time {0} does not fit into a certificate")]
    Time(Timestamp),
    /// The system's random generator failed.
    #[error("generate a serial number")]
    Random,
    /// The signature failed.
    #[error("sign certificate of {node}")]
    Sign {
        node: NodeId,
        #[source]
        source: rcgen::Error,
    },
}

/// Content of a certificate that is to be issued.
#[derive(Debug, Clone)]
pub struct Grant {
    /// Common name (CN): the node's id, or an admin's name.
    pub node: NodeId,
    /// Organizational unit (OU).
    pub role: Role,
    /// Organization (O).
    pub cluster: ClusterId,
    /// Lifetime from now on: at least [`MIN_TTL`], and cut off at the end of the root's own.
    pub ttl: Duration,
    /// Address of a manager, for clients that compare it with the certificate, as Docker's do.
    pub addr: Option<IpAddr>,
}

impl RootCa {
    /// Creates a root, valid from an hour ago for 20 years. Its name contains the id of its key, so that two roots
    /// never have the same name.
    pub fn create(now: Timestamp) -> Result<Self, RootError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(RootError::Create)?;
        let expires = now.plus(ROOT_TTL);
        let params = authority(&key, 1, now, expires)?;
        let cert = params.self_signed(&key).map_err(RootError::Create)?.der().clone();
        Ok(Self { cert, issuer: Issuer::new(params, key), expires })
    }

    /// Reads the root from its certificate and key.
    pub fn from_pem(cert: &str, key: &str) -> Result<Self, RootError> {
        let certs = credentials::certs_from_pem(cert).map_err(|_| RootError::Pem)?;
        let [cert] = <[_; 1]>::try_from(certs).map_err(|_| RootError::Pem)?;
        let key = KeyPair::from_pem(key).map_err(RootError::Key)?;
        let parsed = peer::parse(&cert).map_err(RootError::Parse)?;
        if !parsed.is_ca() {
            return Err(RootError::NotAuthority);
        }
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(RootError::Mismatch);
        }
        let expires = peer::millis(parsed.validity().not_after.timestamp()).map_err(RootError::Parse)?;
        let issuer = Issuer::from_ca_cert_der(&cert, key).map_err(RootError::Create)?;
        Ok(Self { cert, issuer, expires })
    }

    /// Issues a certificate for the key of another root. With it, nodes that trust only this root accept certificates
    /// of the other one.
    pub fn cross_sign(&self, other: &RootCa, now: Timestamp) -> Result<CertificateDer<'static>, RootError> {
        let key = other.issuer.key();
        // Certificates from managers whose clocks are behind begin earlier, and are verified at their beginning.
        let since = Timestamp(now.as_millis().saturating_sub(DAY_MS));
        let params = authority(key, 0, since, self.expires.min(other.expires))?;
        Ok(params.signed_by(key, &self.issuer).map_err(RootError::Create)?.der().clone())
    }

    /// The root's certificate.
    pub fn cert(&self) -> &CertificateDer<'static> {
        &self.cert
    }

    /// The root's certificate as PEM.
    pub fn cert_pem(&self) -> String {
        credentials::certs_to_pem(std::slice::from_ref(&self.cert))
    }

    /// The root's private key as PEM. Secret: it belongs into the encrypted store of the managers only.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Digest of the root's certificate, which join tokens contain.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.cert)
    }

    /// End of the root's lifetime.
    pub fn expires(&self) -> Timestamp {
        self.expires
    }

    /// Issues a certificate for the key in `csr` with the content of `grant`, valid from an hour before `now`.
    pub fn issue(
        &self,
        csr: &Csr,
        grant: &Grant,
        now: Timestamp,
    ) -> Result<CertificateDer<'static>, IssueError> {
        self.issue_with(csr, grant, &Rights::default(), now)
    }

    /// Issues a certificate like [`RootCa::issue`], for a user with these rights.
    pub fn issue_with(
        &self,
        csr: &Csr,
        grant: &Grant,
        rights: &Rights,
        now: Timestamp,
    ) -> Result<CertificateDer<'static>, IssueError> {
        let mut params = self.params(grant, now)?;
        // Replaces the attribute in its place.
        params.distinguished_name.push(DnType::OrganizationalUnitName, write_ou(grant.role, rights));
        let cert = params.signed_by(&csr.key, &self.issuer);
        Ok(cert.map_err(|source| IssueError::Sign { node: grant.node, source })?.der().clone())
    }

    /// Issues complete credentials for `key` in the process that has the root's key: at init, and for admins.
    pub fn credentials(
        &self,
        key: NodeKey,
        grant: &Grant,
        now: Timestamp,
    ) -> Result<Credentials, IssueError> {
        let leaf = self.issue(&Csr::of(&key), grant, now)?;
        Ok(Credentials { key, chain: vec![leaf], roots: vec![self.cert.clone()] })
    }

    fn params(&self, grant: &Grant, now: Timestamp) -> Result<CertificateParams, IssueError> {
        if grant.ttl < MIN_TTL {
            return Err(IssueError::TooShort(grant.ttl));
        }
        if now >= self.expires {
            return Err(IssueError::RootExpired(self.expires));
        }
        let node = label("node id", grant.node.as_str())?;
        let cluster = label("cluster id", grant.cluster.as_str())?;
        let expires = now.plus(grant.ttl).min(self.expires);
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, cluster);
        params.distinguished_name.push(DnType::OrganizationalUnitName, grant.role.ou());
        params.distinguished_name.push(DnType::CommonName, node);
        params.not_before = date(backdated(now)).ok_or(IssueError::Time(now))?;
        params.not_after = date(expires).ok_or(IssueError::Time(expires))?;
        params.serial_number = Some(serial().ok_or(IssueError::Random)?);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if grant.role.serves() {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
            let name = server_name(&grant.cluster).ok_or_else(|| malformed("cluster id", cluster))?;
            let name = name.to_str().into_owned().try_into().map_err(|_| malformed("cluster id", cluster))?;
            params.subject_alt_names = vec![SanType::DnsName(name)];
            params.subject_alt_names.extend(grant.addr.map(SanType::IpAddress));
        }
        Ok(params)
    }
}

impl std::fmt::Debug for RootCa {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "RootCa({})", self.digest())
    }
}

/// Returns the content of an authority's certificate. `below`: number of other authorities that may follow it in a chain.
fn authority(
    key: &KeyPair,
    below: u8,
    now: Timestamp,
    expires: Timestamp,
) -> Result<CertificateParams, RootError> {
    let key_id = hex::encode(&Digest::of(&key.subject_public_key_info()).0[..8]);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("swarm-ca {key_id}"));
    params.not_before = date(backdated(now)).ok_or(RootError::Time(now))?;
    params.not_after = date(expires).ok_or(RootError::Time(expires))?;
    params.serial_number = Some(serial().ok_or(RootError::Random)?);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(below));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

/// Returns the TLS name of every manager of `cluster`, `manager.<cluster id>`; `None` if that is not a valid name.
pub fn server_name(cluster: &ClusterId) -> Option<ServerName<'static>> {
    ServerName::try_from(format!("manager.{cluster}")).ok()
}

fn label<'a>(attribute: &'static str, value: &'a str) -> Result<&'a str, IssueError> {
    if peer::is_id(value) { Ok(value) } else { Err(malformed(attribute, value)) }
}

fn malformed(attribute: &'static str, value: &str) -> IssueError {
    IssueError::Id { attribute, value: value.to_owned() }
}

fn backdated(now: Timestamp) -> Timestamp {
    Timestamp(now.since(Timestamp::ZERO).saturating_sub(BACKDATE).as_secs() * 1000)
}

fn date(at: Timestamp) -> Option<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp(i64::try_from(at.as_millis() / 1000).ok()?).ok()
}

/// Returns 126 random bits below a set one: positive, never zero, always 16 bytes.
fn serial() -> Option<SerialNumber> {
    let mut bytes = [0u8; 16];
    SystemRandom::new().fill(&mut bytes).ok()?;
    bytes[0] = (bytes[0] & 0x7f) | 0x40;
    Some(SerialNumber::from_slice(&bytes))
}

#[cfg(test)]
pub(crate) mod tests;
