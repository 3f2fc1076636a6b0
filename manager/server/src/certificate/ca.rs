//! gRPC service of the certificate authority: accepts nodes into the cluster and renews their certificates.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use swarm_identity::ca::{Grant, IssueError, RootCa};
use swarm_identity::csr::{Csr, CsrError};
use swarm_identity::role::Role as CertRole;
use swarm_identity::server_certificate::ServerCertificate;
use swarm_identity::token::JoinToken;
use swarm_manager_core::control::{self, cluster::Joining};
use swarm_manager_core::domain::certificate;
use swarm_manager_core::node::version;
use swarm_proto::v1;
use swarm_types::cluster::Cluster;
use swarm_types::cluster::version::Version;
use swarm_types::domain::certificate_end;
use swarm_types::id::{DataId, NodeId, from_digest};
use swarm_types::node::{Node, Role};
use swarm_types::time::Timestamp;
use tonic::{Request, Response, Status};

use crate::call::peer::Peer;
use crate::shared::Shared;

/// Implements [`v1::ca_server::Ca`].
#[derive(Clone)]
pub struct CaApi {
    shared: Arc<Shared>,
}

impl CaApi {
    /// Creates the service for a manager.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        CaApi { shared }
    }

    fn cluster(&self) -> Result<Arc<Cluster>, Status> {
        let view = self.shared.state.view();
        view.cluster()
            .cloned()
            .ok_or_else(|| Status::unavailable("this manager does not have the cluster's state yet"))
    }

    /// Issues a certificate for a domain of a service to a node of the cluster.
    fn issue_domain(
        &self,
        node: NodeId,
        request: &v1::IssueDomainCertificateRequest,
    ) -> Result<v1::IssueDomainCertificateResponse, Status> {
        let (cluster, view) = (self.cluster()?, self.shared.state.view());
        let name = &request.name;
        if !certificate::names(&view).contains(name.as_str()) {
            return Err(Status::not_found(format!("no service has the domain {name}")));
        }
        let wanted = certificate::for_nodes(&view);
        let stored = wanted.stored.get(name);
        if let Some(secret) = stored.and_then(|id| view.data_object(&id.as_str().into())) {
            match ServerCertificate::from_pem(&secret.spec.content.0) {
                Ok(certificate) => return Ok(shared_by_nodes(certificate, secret.id)),
                Err(e) => tracing::warn!(
                    domain = name,
                    secret = secret.spec.annotations.name,
                    error = %e,
                    "domain certificate cannot be read, nodes get one from the cluster CA"
                ),
            }
        }
        let csr = Csr::from_der(&request.csr).map_err(|e| unreadable(&e))?;
        let now = self.shared.now();
        let (cert_pem, end) = issue_domain(&cluster, &csr, name, node, now)?;
        tracing::info!(node.id = %node, domain = name, "domain certificate issued");
        Ok(v1::IssueDomainCertificateResponse {
            cert_pem,
            expires_ms: end.as_millis(),
            id: stored.cloned().unwrap_or(wanted.issuer),
            ..Default::default()
        })
    }

    /// Issues a certificate for a node of the cluster, with its present role. The last one may have expired long ago.
    pub(crate) fn renew(&self, id: &NodeId, csr: &[u8]) -> Result<v1::RenewCertificateResponse, Status> {
        let cluster = self.cluster()?;
        let view = self.shared.state.view();
        let node = view.node(id).ok_or_else(|| {
            Status::not_found(format!(
                "node {id} is not a member of the cluster: after `swarmctl leave` on it, it can join again"
            ))
        })?;
        let ttl = cluster.spec.cert_expiry;
        let grant =
            Grant { node: *id, role: cert_role(node.role), cluster: cluster.id, ttl, addr: addr_of(node) };
        let cert_pem = crate::certificate::rotation::issue(&cluster, csr, &grant, self.shared.now())?;
        tracing::info!(node.id = %node.id, node.role = node.role.as_str(), "certificate renewed");
        Ok(v1::RenewCertificateResponse {
            cert_pem,
            root_cert_pem: cluster.trusted_roots(),
            role: v1::Role::from(node.role).into(),
        })
    }
}

/// Returns the answer with a certificate that all nodes use.
fn shared_by_nodes(certificate: ServerCertificate, id: DataId) -> v1::IssueDomainCertificateResponse {
    v1::IssueDomainCertificateResponse {
        cert_pem: swarm_identity::credentials::certs_to_pem(&certificate.chain),
        expires_ms: certificate.expires.as_millis(),
        key: certificate.key.into(),
        id: id.to_string(),
    }
}

fn root(cluster: &Cluster) -> Result<RootCa, Status> {
    let root = RootCa::from_pem(&cluster.root_ca.cert_pem, &cluster.root_ca.key_pem);
    root.map_err(|e| Status::internal(format!("load the cluster's root CA: {e}")))
}

/// Issues a certificate for a domain, and returns it with its end. As for nodes, certificates that lead to the present
/// authority may follow it.
fn issue_domain(
    cluster: &Cluster,
    csr: &Csr,
    name: &str,
    node: NodeId,
    now: Timestamp,
) -> Result<(String, Timestamp), Status> {
    let after = match &cluster.next_root {
        Some(next) => root(&Cluster { root_ca: next.ca.clone(), ..cluster.clone() })?,
        None => root(cluster)?,
    };
    let end = certificate_end(now).min(after.expires());
    let cert = after.issue_domain(csr, name, node, (now, end));
    let cert = cert.map_err(|e| Status::internal(format!("issue certificate: {e}")))?;
    let cross = cluster.next_root.as_ref().map(|next| next.cross_cert_pem.as_str()).unwrap_or_default();
    Ok((swarm_identity::credentials::certs_to_pem(&[cert]) + cross, end))
}

/// Issues a certificate for a node's key.
pub(crate) fn issue(
    cluster: &Cluster,
    csr: &[u8],
    grant: &Grant,
    rights: &swarm_types::rights::Rights,
    now: swarm_types::time::Timestamp,
) -> Result<String, Status> {
    let csr = Csr::from_der(csr).map_err(|e| unreadable(&e))?;
    let cert = root(cluster)?.issue_with(&csr, grant, rights, now).map_err(|e| match e {
        IssueError::TooShort(_) => Status::invalid_argument(e.to_string()),
        _ => Status::internal(format!("issue certificate: {e}")),
    })?;
    Ok(swarm_identity::credentials::certs_to_pem(&[cert]))
}

/// Returns the address at which other nodes reach the node.
fn addr_of(node: &Node) -> Option<IpAddr> {
    let manager = node.manager.as_ref().and_then(|manager| manager.addr.parse::<SocketAddr>().ok());
    manager.map(|addr| addr.ip()).or_else(|| node.status.addr.parse().ok())
}

fn unreadable(error: &CsrError) -> Status {
    Status::invalid_argument(format!("read certificate request: {error}"))
}

fn cert_role(role: Role) -> CertRole {
    match role {
        Role::Worker => CertRole::Worker,
        Role::Manager => CertRole::Manager,
    }
}

/// Returns the role that the token grants.
fn role_of(cluster: &Cluster, token: &str) -> Result<Role, Status> {
    let refused = || Status::permission_denied("invalid join token");
    let shown: JoinToken = token.parse().map_err(|_| refused())?;
    let is = |kept: &str| kept.parse::<JoinToken>().is_ok_and(|kept| kept.same_secret(&shown));
    match (is(&cluster.join_tokens.worker), is(&cluster.join_tokens.manager)) {
        (true, _) => Ok(Role::Worker),
        (_, true) => Ok(Role::Manager),
        (false, false) => Err(refused()),
    }
}

#[tonic::async_trait]
impl v1::ca_server::Ca for CaApi {
    async fn get_root_certificate(
        &self,
        _: Request<v1::GetRootCertificateRequest>,
    ) -> Result<Response<v1::GetRootCertificateResponse>, Status> {
        let root_cert_pem = self.cluster()?.root_ca.cert_pem.clone();
        Ok(Response::new(v1::GetRootCertificateResponse { root_cert_pem }))
    }

    async fn trust_root(
        &self,
        request: Request<v1::TrustRootRequest>,
    ) -> Result<Response<v1::TrustRootResponse>, Status> {
        let peer = request.extensions().get::<Peer>().and_then(|p| p.identity.clone());
        let node = peer
            .ok_or_else(|| {
                Status::unauthenticated("a node certificate is required to confirm the root certificate")
            })?
            .node;
        let cert_pem = request.into_inner().root_cert_pem;
        self.shared.write(|draft, _| control::cluster::trust_root(draft, node, &cert_pem)).await?;
        tracing::info!(node.id = %node, "node trusts the next certificate authority");
        Ok(Response::new(v1::TrustRootResponse {}))
    }

    async fn join_cluster(
        &self,
        request: Request<v1::JoinClusterRequest>,
    ) -> Result<Response<v1::JoinClusterResponse>, Status> {
        let remote = request.extensions().get::<Peer>().and_then(|peer| peer.remote);
        let request = request.into_inner();
        let cluster = self.cluster()?;
        let role = role_of(&cluster, &request.token)?;
        let (reported, needed) = (Version(request.level), self.shared.state.version());
        if reported < needed {
            return Err(Status::failed_precondition(format!(
                "this node runs swarmd {reported}, but the cluster needs {needed}: install it first"
            )));
        }
        if role == Role::Manager {
            version::admit_manager("this node", reported).map_err(|e| crate::call::status::denied(&e))?;
        }
        let availability = v1::Availability::try_from(request.availability)
            .map_err(|e| Status::invalid_argument(format!("availability: {e}")))?;
        // The id is derived from the key: a node that repeats its request because the answer was lost, here or at
        // another manager, gets the same id.
        let csr = Csr::from_der(&request.csr).map_err(|e| unreadable(&e))?;
        let id: NodeId = from_digest(csr.key_digest()).into();
        let now = self.shared.now();
        // The certificate is issued first: an invalid request must not create a node.
        let (ttl, addr) = (cluster.spec.cert_expiry, remote.map(|addr| addr.ip()));
        let grant = Grant { node: id, role: cert_role(role), cluster: cluster.id, ttl, addr };
        let cert_pem = crate::certificate::rotation::issue(&cluster, &request.csr, &grant, now)?;
        let volumes = request.volumes.into_iter().map(Into::into).collect();
        let joining =
            Joining { node: id, role, availability: availability.into(), addr: String::new(), volumes };
        self.shared.write(|draft, _| control::cluster::join(draft, &joining)).await?;
        tracing::info!(node.id = %id, node.role = role.as_str(), "node joined the cluster");
        Ok(Response::new(v1::JoinClusterResponse {
            node_id: id.to_string(),
            cluster_id: cluster.id.to_string(),
            role: v1::Role::from(role).into(),
            cert_pem,
            root_cert_pem: cluster.trusted_roots(),
            manager_addrs: self.shared.manager_addrs(),
        }))
    }

    async fn renew_certificate(
        &self,
        request: Request<v1::RenewCertificateRequest>,
    ) -> Result<Response<v1::RenewCertificateResponse>, Status> {
        let peer = request.extensions().get::<Peer>().and_then(|p| p.identity.clone());
        let peer = peer
            .ok_or_else(|| Status::unauthenticated("a node must present its own certificate to renew it"))?;
        self.renew(&peer.node, &request.into_inner().csr).map(Response::new)
    }

    async fn issue_domain_certificate(
        &self,
        request: Request<v1::IssueDomainCertificateRequest>,
    ) -> Result<Response<v1::IssueDomainCertificateResponse>, Status> {
        let peer = request.extensions().get::<Peer>().and_then(|p| p.identity.clone());
        let peer =
            peer.ok_or_else(|| Status::unauthenticated("only nodes can request domain certificates"))?;
        self.issue_domain(peer.node, &request.into_inner()).map(Response::new)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::RootCertStore;
    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier;
    use rustls_pki_types::{ServerName, UnixTime};
    use swarm_identity::credentials::certs_from_pem;
    use swarm_identity::csr::NodeKey;

    use super::*;

    #[test]
    fn old_and_new_clients_accept_domains_while_the_authority_changes() {
        let now = Timestamp(1_790_000_000_000);
        let before = RootCa::create(now).unwrap();
        let mut cluster = Cluster::default();
        (cluster.root_ca.cert_pem, cluster.root_ca.key_pem) = (before.cert_pem(), before.key_pem());
        let next = crate::certificate::rotation::next(&cluster, now).unwrap();
        let roots = [before.cert_pem(), next.ca.cert_pem.clone()];
        cluster.next_root = Some(next);
        let csr = Csr::of(&NodeKey::generate().unwrap());
        let (pem, _) = issue_domain(&cluster, &csr, "a.example", "n".into(), now).unwrap();
        let chain = certs_from_pem(&pem).unwrap();
        for root in roots {
            let mut trusted = RootCertStore::empty();
            trusted.add(certs_from_pem(&root).unwrap().remove(0)).unwrap();
            let provider = Arc::new(swarm_sys::tls::provider());
            let verifier =
                WebPkiServerVerifier::builder_with_provider(Arc::new(trusted), provider).build().unwrap();
            let name = ServerName::try_from("a.example").unwrap();
            let at = UnixTime::since_unix_epoch(Duration::from_millis(now.0));
            verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], at).unwrap();
        }
    }
}
