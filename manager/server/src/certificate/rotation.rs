//! Change of the certificate authority: the next one issues all certificates, with a certificate from the present one for
//! nodes that do not trust it yet.

use swarm_identity::ca::{Grant, RootCa};
use swarm_identity::credentials::{Credentials, certs_from_pem, certs_to_pem};
use swarm_identity::csr::NodeKey;
use swarm_identity::digest::Digest;
use swarm_types::cluster::{Cluster, NextRoot, RootCa as StoredRoot};
use swarm_types::rights::Rights;
use swarm_types::time::Timestamp;
use tonic::Status;

use crate::certificate::ca;

/// Issues a certificate for a node or an admin. Certificates that lead to the present authority may follow it.
pub(crate) fn issue(cluster: &Cluster, csr: &[u8], grant: &Grant, now: Timestamp) -> Result<String, Status> {
    issue_with(cluster, csr, grant, &Rights::default(), now)
}

/// Issues a certificate like [`issue`], for a user with these rights.
pub(crate) fn issue_with(
    cluster: &Cluster,
    csr: &[u8],
    grant: &Grant,
    rights: &Rights,
    now: Timestamp,
) -> Result<String, Status> {
    let Some(next) = &cluster.next_root else { return ca::issue(cluster, csr, grant, rights, now) };
    let after = Cluster { root_ca: next.ca.clone(), ..cluster.clone() };
    Ok(ca::issue(&after, csr, grant, rights, now)? + &next.cross_cert_pem)
}

/// Issues a certificate for a new key of this machine, and returns it with the key and the trusted authorities.
pub(crate) fn credentials(cluster: &Cluster, grant: &Grant, now: Timestamp) -> Result<Credentials, Status> {
    let failed = |e: &dyn std::error::Error| Status::internal(format!("create a certificate: {e}"));
    let key = NodeKey::generate().map_err(|e| failed(&e))?;
    let chain = issue(cluster, &key.request().map_err(|e| failed(&e))?, grant, now)?;
    let chain = certs_from_pem(&chain).map_err(|e| failed(&e))?;
    let roots = certs_from_pem(&cluster.trusted_roots()).map_err(|e| failed(&e))?;
    Ok(Credentials { key, chain, roots })
}

/// Returns the digest of the present authority's certificate; empty if that cannot be read.
pub(crate) fn digest(cluster: &Cluster) -> String {
    let certs = certs_from_pem(&cluster.root_ca.cert_pem).unwrap_or_default();
    certs.first().map(|cert| Digest::of(cert).to_string()).unwrap_or_default()
}

/// Creates an authority that can replace the cluster's.
pub(crate) fn next(cluster: &Cluster, now: Timestamp) -> Result<NextRoot, Status> {
    let failed = |e: &dyn std::error::Error| Status::internal(format!("create a certificate authority: {e}"));
    let StoredRoot { cert_pem, key_pem } = &cluster.root_ca;
    let present = RootCa::from_pem(cert_pem, key_pem).map_err(|e| failed(&e))?;
    let next = RootCa::create(now).map_err(|e| failed(&e))?;
    let cross = present.cross_sign(&next, now).map_err(|e| failed(&e))?;
    Ok(NextRoot {
        ca: StoredRoot { cert_pem: next.cert_pem(), key_pem: next.key_pem() },
        cross_cert_pem: certs_to_pem(&[cross]),
        ..NextRoot::default()
    })
}
