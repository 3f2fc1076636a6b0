//! Identity of a peer: node, role and cluster, read from its certificate.
//!
//! Parsing is strict. It does not verify issuer, dates and purpose: the TLS handshake has done that before, see
//! [`crate::tls`].

use rustls_pki_types::CertificateDer;
use swarm_types::id::{ClusterId, MAX_ID_BYTES, NodeId};
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;
use x509_parser::certificate::X509Certificate;
use x509_parser::der_parser::oid::Oid;
use x509_parser::oid_registry::{
    OID_X509_COMMON_NAME, OID_X509_ORGANIZATION_NAME, OID_X509_ORGANIZATIONAL_UNIT,
};
use x509_parser::prelude::FromDer;
use x509_parser::x509::X509Name;

use crate::role::{Role, read_ou};

/// Content of a certificate of this cluster's authority.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerIdentity {
    /// Common name (CN): the node's id; for [`Role::Admin`] the name of the person or context.
    pub node: NodeId,
    /// Organizational unit (OU): the role of the holder.
    pub role: Role,
    /// Organization (O): the cluster that issued the certificate.
    pub cluster: ClusterId,
    /// First moment at which the certificate is valid (an hour before it was issued).
    pub not_before: Timestamp,
    /// Last moment at which the certificate is valid.
    pub expires: Timestamp,
    /// Serial number, lower-case hexadecimal.
    pub serial: String,
    /// Rights of a user, from the OU; all for nodes.
    pub rights: Rights,
}

/// Reason why a certificate does not name a node or an admin.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The bytes are not a certificate, or there are more bytes after it.
    #[error("parse certificate")]
    Parse,
    /// An attribute of the subject is absent.
    #[error("certificate subject has no {attribute}")]
    Missing { attribute: &'static str },
    /// An attribute of the subject occurs more than once, which is ambiguous.
    #[error("certificate subject has more than one {attribute}")]
    Repeated { attribute: &'static str },
    /// The subject has an attribute besides CN, OU and O.
    #[error("certificate subject has an unexpected attribute: {oid}")]
    Foreign { oid: String },
    /// An attribute is not text.
    #[error("read {attribute} of the certificate subject")]
    Text { attribute: &'static str },
    /// The OU is not that of a role.
    #[error("certificate has the unknown role `{ou}`")]
    Role { ou: String },
    /// CN or O is not an id.
    #[error("certificate has a malformed {attribute}: `{value}`")]
    Id { attribute: &'static str, value: String },
    /// The certificate is that of an authority, which does not name a node.
    #[error("certificate belongs to a CA, not to a node")]
    Authority,
    /// A date is before 1970.
    #[error("certificate has dates that are out of range")]
    Dates,
}

/// Reason why an authenticated peer may not make a call.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum PeerRefused {
    /// The peer belongs to another cluster.
    #[error("node {node} belongs to cluster {cluster}")]
    Cluster { node: NodeId, cluster: ClusterId },
    /// The peer's certificate has expired while the connection was open.
    #[error("certificate of node {node} expired at {expires}")]
    Expired { node: NodeId, expires: Timestamp },
    /// The peer's role is not allowed for this call.
    #[error("role {role} of node {node} is not allowed here")]
    Role { node: NodeId, role: Role },
    /// The peer was removed from the cluster.
    #[error("node {node} was removed from the cluster")]
    Removed { node: NodeId },
}

impl PeerIdentity {
    /// Reads the holder's identity from one certificate.
    pub fn from_der(der: &[u8]) -> Result<Self, PeerError> {
        let cert = parse(der)?;
        if cert.is_ca() {
            return Err(PeerError::Authority);
        }
        let subject = Subject::read(cert.subject())?;
        let ou = subject.unit;
        let node = NodeId::new(checked_id("node id", subject.name)?);
        let (role, rights) = read_ou(ou).ok_or_else(|| PeerError::Role { ou: ou.to_owned() })?;
        Ok(Self {
            node,
            role,
            cluster: ClusterId::new(checked_id("cluster id", subject.organization)?),
            not_before: millis(cert.validity().not_before.timestamp())?,
            expires: millis(cert.validity().not_after.timestamp())?,
            serial: hex::encode(cert.raw_serial()),
            rights,
        })
    }

    /// Reads the identity from the chain that a peer presented, leaf first; `None` if it presented no certificate.
    pub fn from_chain(chain: Option<&[CertificateDer<'_>]>) -> Result<Option<Self>, PeerError> {
        chain.and_then(<[_]>::first).map(|leaf| Self::from_der(leaf)).transpose()
    }

    /// Checks that this peer may make a call that is open to the `allowed` roles of `cluster`.
    ///
    /// Must be called for every call, because connections outlive certificates and memberships. `removed` must read the
    /// current list of removed nodes.
    pub fn check(
        &self,
        cluster: &ClusterId,
        allowed: &[Role],
        now: Timestamp,
        removed: impl FnOnce(&PeerIdentity) -> bool,
    ) -> Result<(), PeerRefused> {
        let node = self.node;
        if self.cluster != *cluster {
            return Err(PeerRefused::Cluster { node, cluster: self.cluster });
        }
        if now > self.expires {
            return Err(PeerRefused::Expired { node, expires: self.expires });
        }
        if removed(self) {
            return Err(PeerRefused::Removed { node });
        }
        if !allowed.contains(&self.role) {
            return Err(PeerRefused::Role { node, role: self.role });
        }
        Ok(())
    }
}

/// True if `id` can be the id of a node or a cluster in a certificate: one DNS label of `0-9a-z-` (the cluster's id is
/// part of a DNS name) of at most 25 characters (a longer one would be cut off, and could then equal another one).
pub fn is_id(id: &str) -> bool {
    (1..=MAX_ID_BYTES).contains(&id.len())
        && id.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_lowercase() || b == b'-')
        && !id.starts_with('-')
        && !id.ends_with('-')
}

pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, PeerError> {
    match X509Certificate::from_der(der) {
        Ok(([], cert)) => Ok(cert),
        Ok(_) | Err(_) => Err(PeerError::Parse),
    }
}

pub(crate) fn millis(seconds: i64) -> Result<Timestamp, PeerError> {
    let seconds = u64::try_from(seconds).map_err(|_| PeerError::Dates)?;
    Ok(Timestamp(seconds.saturating_mul(1000)))
}

fn checked_id<'a>(attribute: &'static str, value: &'a str) -> Result<&'a str, PeerError> {
    if is_id(value) { Ok(value) } else { Err(PeerError::Id { attribute, value: value.to_owned() }) }
}

struct Subject<'a> {
    name: &'a str,
    unit: &'a str,
    organization: &'a str,
}

impl<'a> Subject<'a> {
    fn read(subject: &'a X509Name<'_>) -> Result<Self, PeerError> {
        let known = [OID_X509_COMMON_NAME, OID_X509_ORGANIZATIONAL_UNIT, OID_X509_ORGANIZATION_NAME];
        if let Some(other) = subject.iter_attributes().find(|a| !known.contains(a.attr_type())) {
            return Err(PeerError::Foreign { oid: other.attr_type().to_id_string() });
        }
        Ok(Self {
            name: the_one(subject, &OID_X509_COMMON_NAME, "CN")?,
            unit: the_one(subject, &OID_X509_ORGANIZATIONAL_UNIT, "OU")?,
            organization: the_one(subject, &OID_X509_ORGANIZATION_NAME, "O")?,
        })
    }
}

fn the_one<'a>(
    subject: &'a X509Name<'_>,
    oid: &Oid<'_>,
    attribute: &'static str,
) -> Result<&'a str, PeerError> {
    let mut found = subject.iter_attributes().filter(|a| a.attr_type() == oid);
    let first = found.next().ok_or(PeerError::Missing { attribute })?;
    if found.next().is_some() {
        return Err(PeerError::Repeated { attribute });
    }
    first.as_str().map_err(|_| PeerError::Text { attribute })
}

#[cfg(test)]
mod tests;
