//! `/swarm`: the cluster, and the membership of this node.

use http::StatusCode;
use serde_json::json;
use swarm_gateway_model::{cluster, request};
use swarm_proto::v1;
use swarm_types::cluster::{Cluster, ClusterSpec};
use tonic::{Code, Status};

use super::sent;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Further attempts to update a recovered cluster, which its new leader changes at the same time.
const RETRIES: u32 = 3;

/// Returns status 503 instead of 400 if the node refuses a request because of its membership, as Docker does.
fn place(status: Status) -> Problem {
    match status.code() {
        Code::FailedPrecondition => Problem::new(StatusCode::SERVICE_UNAVAILABLE, status.message()),
        _ => status.into(),
    }
}

pub(super) async fn stored(daemon: &Daemon) -> Outcome<Cluster> {
    let answer = daemon.control().get_cluster(v1::GetClusterRequest {}).await?;
    Ok(Cluster::try_from(sent(answer.into_inner().cluster)?)?)
}

pub(crate) async fn inspect(daemon: &Daemon) -> Outcome<Reply> {
    let mut out = cluster::cluster(&stored(daemon).await?);
    let tokens = match daemon.control().get_join_tokens(v1::GetJoinTokensRequest {}).await {
        // Only admins get them. Portainer needs the rest.
        Err(status) if status.code() == Code::PermissionDenied => v1::GetJoinTokensResponse::default(),
        answer => answer?.into_inner(),
    };
    out["JoinTokens"] = json!({"Worker": tokens.worker, "Manager": tokens.manager});
    Ok(reply::json(&out))
}

pub(crate) async fn init(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let init: request::cluster::Init = request::read(call.json().await?)?;
    let spec = Some(init.spec()?).filter(|spec| *spec != ClusterSpec::default());
    // As in Docker, a node that is in no swarm makes a new one.
    let force_new_cluster = init.force_new_cluster && daemon.info().await?.state != "inactive";
    let request = v1::InitRequest {
        availability: v1::Availability::from(init.availability()?).into(),
        advertise_addr: init.advertise_addr.clone(),
        listen_addr: init.listen_addr.clone(),
        spec: spec.as_ref().map(Into::into),
        data_path_addr: init.data_path_addr.clone(),
        force_new_cluster,
    };
    let answer = daemon.local().init(request).await.map_err(place)?.into_inner();
    if force_new_cluster && spec.is_some() {
        apply_settings(daemon, &init).await.map_err(|problem| {
            let text = "the cluster was recovered, but its settings are unchanged; use `docker swarm update`";
            Problem::new(problem.status, format!("{text}: {}", problem.message))
        })?;
    }
    Ok(reply::json(&answer.node_id.into()))
}

/// Applies the settings of the request to a recovered cluster, which has kept its own.
async fn apply_settings(daemon: &Daemon, init: &request::cluster::Init) -> Outcome<()> {
    let mut retries = 0..RETRIES;
    loop {
        let stored = stored(daemon).await?;
        let spec = init.recovered_spec(&stored.spec)?;
        if spec == stored.spec {
            return Ok(());
        }
        let (version, spec) = (stored.meta.version, Some((&spec).into()));
        let request = v1::UpdateClusterRequest { version, spec, ..v1::UpdateClusterRequest::default() };
        let updated = daemon.control().update_cluster(request).await;
        if updated.is_ok() || retries.next().is_none() {
            return Ok(updated.map(drop)?);
        }
    }
}

pub(crate) async fn join(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let join: request::cluster::Join = request::read(call.json().await?)?;
    let request = v1::JoinRequest {
        availability: v1::Availability::from(join.availability()?).into(),
        token: join.join_token,
        remote_addrs: join.remote_addrs,
        advertise_addr: join.advertise_addr,
        listen_addr: join.listen_addr,
        data_path_addr: join.data_path_addr,
    };
    let answer = daemon.local().join(request).await.map_err(place)?.into_inner();
    if answer.joined {
        return Ok(reply::empty(StatusCode::OK));
    }
    let info = daemon.local().info(v1::InfoRequest {}).await;
    let cause = info.ok().map(|info| info.into_inner().error).filter(|cause| !cause.is_empty());
    let text = format!(
        "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use \
         the \"docker info\" command to see the current swarm status of your node.{}",
        cause.map(|cause| format!(" Last error: {cause}")).unwrap_or_default()
    );
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

pub(crate) async fn leave(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    daemon.local().leave(v1::LeaveRequest { force: call.is_on("force") }).await.map_err(place)?;
    Ok(reply::empty(StatusCode::OK))
}

pub(crate) async fn update(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let version = call.object_version()?;
    let stored = stored(daemon).await?;
    let spec = request::cluster::read_change(call.json().await?, &stored.spec)?;
    let request = v1::UpdateClusterRequest {
        version,
        spec: Some((&spec).into()),
        rotate_worker_token: call.is_on("rotateWorkerToken"),
        rotate_manager_token: call.is_on("rotateManagerToken"),
        revoke_admin: String::new(),
        confirm_admins: Vec::new(),
        rotate_root: spec.force_rotate != stored.spec.force_rotate,
        rotate_unlock_key: call.is_on("rotateManagerUnlockKey"),
    };
    daemon.control().update_cluster(request).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Returns the key that managers need after a restart; empty: none.
pub(crate) async fn unlock_key(daemon: &Daemon) -> Outcome<Reply> {
    let answer = daemon.control().get_unlock_key(v1::GetUnlockKeyRequest {}).await?.into_inner();
    Ok(reply::json(&json!({"UnlockKey": answer.unlock_key})))
}

pub(crate) async fn unlock(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let unlock: request::cluster::Unlock = request::read(call.json().await?)?;
    let request = v1::UnlockRequest { unlock_key: unlock.unlock_key };
    match daemon.local().unlock(request).await {
        Ok(_) => Ok(reply::empty(StatusCode::OK)),
        Err(status) => Err(match status.code() {
            Code::InvalidArgument => Problem::new(StatusCode::UNAUTHORIZED, status.message()),
            Code::FailedPrecondition => Problem::new(StatusCode::CONFLICT, status.message()),
            _ => status.into(),
        }),
    }
}
