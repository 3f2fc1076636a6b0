//! Issues certificates to admins, and renews them.

use std::time::Duration;

use swarm_identity::ca::Grant;
use swarm_identity::credentials::certs_from_pem;
use swarm_identity::peer::PeerIdentity;
use swarm_identity::role::Role;
use swarm_manager_core::control;
use swarm_manager_core::control::host_limit::grant::Grant as HostGrant;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::cluster::Cluster;
use swarm_types::cluster::admin_certificate::AdminCertificate;
use swarm_types::id::NodeId;
use swarm_types::rights::Rights;
use tonic::{Request, Status};

use super::cluster::{admin_name, current};
use crate::call::admin_certificate::{listed_rights, of_call, validity};
use crate::certificate;
use crate::shared::Shared;

pub(super) async fn issue(
    shared: &Shared,
    view: &View,
    request: v1::IssueAdminCertificateRequest,
) -> Result<v1::IssueAdminCertificateResponse, Status> {
    let cluster = current(view)?;
    let ttl = match request.ttl_ms {
        0 => cluster.spec.cert_expiry,
        ms => Duration::from_millis(ms),
    };
    let name = admin_name(&request.name)?;
    let rights = match request.rights.as_str() {
        "" => Rights::default(),
        text => text.parse::<Rights>().map_err(|e| Status::invalid_argument(format!("rights: {e}")))?,
    };
    let rights = HostGrant::of(request.host_access).to_name(cluster, name.as_str(), rights);
    let (response, issued) = sign(shared, cluster, name, &rights, ttl, &request.csr)?;
    let certificate = AdminCertificate {
        name,
        validity: validity(&issued),
        rights: listed_rights(&issued),
        is_temporary: request.ttl_ms != 0,
        is_for_docker: request.for_docker,
        ..AdminCertificate::default()
    };
    let serial = &issued.serial;
    shared.write(|draft, _| control::admin_certificate::issue(draft, serial, certificate.clone())).await?;
    tracing::info!(admin = %name, "admin certificate issued");
    Ok(response)
}

pub(super) async fn renew(
    shared: &Shared,
    view: &View,
    request: Request<v1::RenewAdminCertificateRequest>,
) -> Result<v1::IssueAdminCertificateResponse, Status> {
    let old = of_call(request.extensions(), request.metadata().as_ref()).ok_or_else(|| {
        Status::failed_precondition("only the holder of an admin's certificate can renew it")
    })?;
    let (cluster, name) = (current(view)?, old.node);
    let (response, issued) =
        sign(shared, cluster, name, &old.rights, cluster.spec.cert_expiry, &request.get_ref().csr)?;
    let next = AdminCertificate {
        name,
        validity: validity(&issued),
        rights: listed_rights(&issued),
        renews: old.serial.clone(),
        ..AdminCertificate::default()
    };
    let (serial, until_now) = (&issued.serial, validity(&old));
    shared
        .write(|draft, _| control::admin_certificate::renew(draft, serial, next.clone(), until_now))
        .await?;
    tracing::info!(admin = %name, "admin certificate renewed");
    Ok(response)
}

/// Signs a certificate, which counts for nothing until it is returned. Returns the answer with it, and its content.
fn sign(
    shared: &Shared,
    cluster: &Cluster,
    name: NodeId,
    rights: &Rights,
    ttl: Duration,
    csr: &[u8],
) -> Result<(v1::IssueAdminCertificateResponse, PeerIdentity), Status> {
    // Times in certificates are in seconds: a certificate issued in the same second as a revocation or a restore would be
    // refused too.
    let suspended = cluster.suspension.as_ref().map(|suspension| suspension.until);
    let refused_until = cluster.revoked_admins.get(&name).copied().max(suspended);
    let after = refused_until.map(|until| until.plus(Duration::from_secs(1)));
    let now = shared.now().max(after.unwrap_or_default());
    let grant = Grant { node: name, role: Role::Admin, cluster: cluster.id, ttl, addr: None };
    let cert_pem = certificate::rotation::issue_with(cluster, csr, &grant, rights, now)?;
    let chain = certs_from_pem(&cert_pem).ok();
    let issued = PeerIdentity::from_chain(chain.as_deref()).ok().flatten();
    let issued = issued.ok_or_else(|| Status::internal("read the certificate that was just signed"))?;
    let response = v1::IssueAdminCertificateResponse {
        cert_pem,
        root_cert_pem: cluster.trusted_roots(),
        cluster_id: cluster.id.to_string(),
        manager_addrs: shared.manager_addrs(),
    };
    Ok((response, issued))
}
