//! Commands for the cluster's settings and join tokens.

use swarm_identity::credentials::certs_from_pem;
use swarm_identity::digest::Digest;
use swarm_identity::file_key::FileKey;
use swarm_identity::token::JoinToken;
use swarm_manager_core::control;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::cluster::{Cluster, ClusterSpec};
use swarm_types::id::NodeId;
use tonic::Status;

use crate::call::status::malformed;
use crate::certificate;
use crate::shared::Shared;

pub(super) fn current(view: &View) -> Result<&Cluster, Status> {
    view.cluster().map(AsRef::as_ref).ok_or_else(|| Status::unavailable("the cluster has no state yet"))
}

pub(super) fn get(shared: &Shared, view: &View) -> Result<v1::GetClusterResponse, Status> {
    let cluster = Some(v1::Cluster::public(current(view)?));
    Ok(v1::GetClusterResponse {
        cluster,
        lists_admin_certificates: true,
        level: Some(shared.state.describe_version()),
    })
}

pub(super) async fn update(
    shared: &Shared,
    mut request: v1::UpdateClusterRequest,
) -> Result<v1::UpdateClusterResponse, Status> {
    shared.barrier().await?;
    let cluster = current(&shared.state.view())?.clone();
    if let Some(sent) = &request.spec {
        let shown = v1::Cluster::public(&cluster).spec.unwrap_or_default();
        swarm_proto::stamps::check_update("ClusterSpec", &shown, sent.sender_level)?;
    }
    if let Some(spec) = request.spec.as_mut().filter(|spec| spec.published_ports.is_empty()) {
        spec.published_ports = cluster.spec.published_ports.as_str().into();
    }
    let autolock = request.spec.as_ref().and_then(|spec| spec.autolock).unwrap_or(cluster.spec.autolock);
    let spec: Option<ClusterSpec> = request.spec.map(TryInto::try_into).transpose().map_err(malformed)?;
    let spec = spec.map(|spec| ClusterSpec { autolock, ..spec });
    let unlock_key =
        FileKey::generate().map_err(|e| Status::internal(format!("generate an unlock key: {e}")))?;
    let unlock_key = unlock_key.to_string();
    let revoked = match request.revoke_admin.as_str() {
        "" => None,
        name => Some(admin_name(name)?),
    };
    let confirmed =
        request.confirm_admins.iter().map(|name| admin_name(name)).collect::<Result<Vec<_>, _>>()?;
    let worker = request.rotate_worker_token.then(|| new_token(&cluster)).transpose()?;
    let manager = request.rotate_manager_token.then(|| new_token(&cluster)).transpose()?;
    let next =
        request.rotate_root.then(|| certificate::rotation::next(&cluster, shared.now())).transpose()?;
    shared
        .write(|draft, _| {
            if let Some(spec) = spec.clone() {
                control::cluster::update(draft, request.version, spec)?;
            }
            if let Some(name) = revoked {
                control::cluster::revoke_admin(draft, name)?;
            }
            confirmed.iter().try_for_each(|name| control::admin_certificate::confirm(draft, *name))?;
            if let Some(next) = next.clone() {
                control::cluster::rotate_root(draft, next)?;
            }
            control::unlock_key::follow_settings(draft, request.rotate_unlock_key, &unlock_key)?;
            control::cluster::rotate_tokens(draft, worker.clone(), manager.clone())
        })
        .await?;
    tracing::info!(
        settings = spec.is_some(),
        worker_token = worker.is_some(),
        manager_token = manager.is_some(),
        revoked_admin = request.revoke_admin,
        root = next.is_some(),
        unlock_key = request.rotate_unlock_key,
        "cluster updated"
    );
    let view = shared.state.view();
    Ok(v1::UpdateClusterResponse { cluster: Some(v1::Cluster::public(current(&view)?)) })
}

/// Returns the digest of the root that join tokens name.
fn root_digest(cluster: &Cluster) -> Result<Digest, Status> {
    let roots = certs_from_pem(&cluster.root_ca.cert_pem);
    let roots = roots.map_err(|e| Status::internal(format!("read the root certificate: {e}")))?;
    roots
        .first()
        .map(|root| Digest::of(root))
        .ok_or_else(|| Status::internal("the cluster has no root certificate"))
}

/// Creates a join token for the cluster's root.
fn new_token(cluster: &Cluster) -> Result<String, Status> {
    let token = JoinToken::generate(root_digest(cluster)?).map_err(|e| Status::internal(e.to_string()))?;
    Ok(token.to_string())
}

pub(super) fn join_tokens(shared: &Shared, view: &View) -> Result<v1::GetJoinTokensResponse, Status> {
    let cluster = current(view)?;
    // The secrets stay when the root changes.
    let digest = root_digest(cluster)?;
    let shown = |kept: &str| match kept.parse::<JoinToken>() {
        Ok(token) => token.with_digest(digest).to_string(),
        Err(_) => kept.to_owned(),
    };
    Ok(v1::GetJoinTokensResponse {
        worker: shown(&cluster.join_tokens.worker),
        manager: shown(&cluster.join_tokens.manager),
        manager_addrs: shared.manager_addrs(),
    })
}

pub(super) fn unlock_key(view: &View) -> Result<v1::GetUnlockKeyResponse, Status> {
    Ok(v1::GetUnlockKeyResponse { unlock_key: current(view)?.unlock_key.text.clone() })
}

pub(super) fn admin_name(name: &str) -> Result<NodeId, Status> {
    match swarm_identity::peer::is_id(name) {
        true if swarm_types::web::login_id(&NodeId::new(name)).is_some() => {
            Err(Status::invalid_argument("name: it is reserved for a login of the web interface"))
        }
        true => Ok(NodeId::new(name)),
        false => Err(Status::invalid_argument("name: use at most 25 characters a-z, 0-9 and `-`")),
    }
}
