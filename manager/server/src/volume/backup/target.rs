//! The place for backups of volumes: it is stored once a node has opened it.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_manager_core::volume;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::volume::backup::BackupTarget;
use tokio::time::timeout;
use tonic::Status;

use super::{own_copies, ready_nodes, repository};
use crate::shared::Shared;
use crate::volume::moving::lost;

/// Time for a node to open the repository, or to make it.
const LIMIT: Duration = Duration::from_secs(60);
/// Name of the login with the keys of an SFTP server, as lines of a file `known_hosts`.
const HOST_KEYS: &str = "SSH_KNOWN_HOSTS";

/// Returns the place without its secrets.
pub(crate) fn get(view: &View) -> v1::GetBackupTargetResponse {
    let target = view.cluster().map(|cluster| cluster.backup_target.clone()).unwrap_or_default();
    v1::GetBackupTargetResponse { url: target.url, refused: target.is_refused }
}

/// Stores the place after nodes have opened it; without a URL, the decision that there is none.
pub(crate) async fn set(
    shared: &Arc<Shared>,
    request: v1::SetBackupTargetRequest,
) -> Result<v1::SetBackupTargetResponse, Status> {
    shared.barrier().await?;
    let v1::SetBackupTargetRequest { url, login, password } = request;
    if url.trim().is_empty() {
        let target = BackupTarget { is_refused: true, ..BackupTarget::default() };
        shared.write(|draft, _| volume::backup::set_target(draft, &target)).await?;
        tracing::info!("backup target removed: volumes are not backed up");
        return Ok(v1::SetBackupTargetResponse::default());
    }
    let url = BackupTarget::read_url(&url).map_err(Status::invalid_argument)?;
    let password = if password.is_empty() { stored_password(shared).await? } else { password };
    let target = BackupTarget { url, password, login, ..BackupTarget::default() };
    let v1::ListSavedVolumesResponse { volumes, host_keys, .. } = open(shared, &target).await?;
    let (backups, own) = (volumes.len() as u64, own_copies(shared, &volumes));
    let target = with_host_keys(target, &host_keys)?;
    shared
        .write(|draft, _| {
            volume::backup::set_target(draft, &target)?;
            // The advice for a lost volume names its backup only if it is known.
            volume::backup::know(draft, &own);
            Ok(())
        })
        .await?;
    tracing::info!(url = target.url, "backup target set");
    Ok(v1::SetBackupTargetResponse { backups, host_keys })
}

fn lacks_host_keys(target: &BackupTarget) -> bool {
    let has_key = |keys: &String| keys.contains(char::is_alphanumeric);
    target.url.to_ascii_lowercase().starts_with("sftp:") && !target.login.get(HOST_KEYS).is_some_and(has_key)
}

/// Adds the keys that a node has found. Without any, each connection would accept any server.
fn with_host_keys(mut target: BackupTarget, keys: &str) -> Result<BackupTarget, Status> {
    if !keys.is_empty() {
        target.login.insert(HOST_KEYS.to_owned(), keys.to_owned());
    }
    if lacks_host_keys(&target) {
        return Err(Status::failed_precondition(format!(
            "the host key of {} could not be read: pass it to `swarmctl backup target set` with --login \
             \"{HOST_KEYS}=HOST ssh-ed25519 AAAA…\"",
            target.url
        )));
    }
    Ok(target)
}

/// Pins the host key of an SFTP target that is stored without one. `node` is about to write to it.
pub(super) async fn ensure_host_keys(shared: &Arc<Shared>, node: NodeId) -> Result<(), Status> {
    let stored = |view: &View| view.cluster().map(|cluster| cluster.backup_target.clone());
    let Some(target) = stored(&shared.state.view()).filter(lacks_host_keys) else { return Ok(()) };
    let found = match open_on(shared, &target, shared.node, false).await {
        Ok(found) => found,
        Err(e) if node == shared.node => return Err(e),
        Err(_) => open_on(shared, &target, node, false).await?,
    };
    let pinned = with_host_keys(target.clone(), &found.host_keys)?;
    shared
        .write(|draft, _| match stored(draft).is_some_and(|now| now == target) {
            true => volume::backup::set_target(draft, &pinned),
            false => Ok(()),
        })
        .await?;
    tracing::info!(url = target.url, keys = found.host_keys.trim(), "host key of the backup target pinned");
    Ok(())
}

/// Returns the cluster's password. A new one is stored before any node uses it: a command that fails later may
/// already have created the repository, which only this password opens.
async fn stored_password(shared: &Shared) -> Result<String, Status> {
    let new =
        swarm_backup::Key::password().map_err(|e| Status::internal(format!("generate a password: {e}")))?;
    shared.write(|draft, _| volume::backup::ensure_password(draft, &new)).await
}

/// Removes the locks of the repository, and returns their owners.
pub(crate) async fn unlock(shared: &Arc<Shared>) -> Result<v1::UnlockBackupTargetResponse, Status> {
    shared.barrier().await?;
    let repository = Some(repository(&shared.state.view())?);
    let node = ready_nodes(shared).into_iter().next();
    let node = node.ok_or_else(|| Status::unavailable("no node is ready"))?;
    let mut client = shared.node_api(node).await?;
    let late = |_| Status::deadline_exceeded(format!("no response within {} s", LIMIT.as_secs()));
    let answer = client.unlock_repository(v1::UnlockRepositoryRequest { repository });
    let answer = timeout(LIMIT, answer).await.map_err(late)?;
    let owners = answer.map_err(lost)?.into_inner().owners;
    tracing::info!(owners = owners.join("; "), "locks of the backup target removed");
    Ok(v1::UnlockBackupTargetResponse { owners })
}

/// Lets nodes open the repository, and returns what is in it, and the keys of an SFTP server if they were not given. A folder must
/// be the same on all nodes.
async fn open(shared: &Arc<Shared>, target: &BackupTarget) -> Result<v1::ListSavedVolumesResponse, Status> {
    let nodes = ready_nodes(shared);
    let (first, others) = nodes.split_first().ok_or_else(|| Status::unavailable("no node is ready"))?;
    let found = open_on(shared, target, *first, true).await?;
    for node in others.iter().filter(|_| target.url.starts_with('/')) {
        if let Err(e) = open_on(shared, target, *node, false).await {
            return Err(Status::failed_precondition(format!(
                "{}. Every node must have the same directory at that path, for example from a file server",
                e.message()
            )));
        }
    }
    Ok(found)
}

async fn open_on(
    shared: &Arc<Shared>,
    target: &BackupTarget,
    node: NodeId,
    create: bool,
) -> Result<v1::ListSavedVolumesResponse, Status> {
    let BackupTarget { url, password, login, .. } = target.clone();
    let place = shared.state.view().node_name(&node);
    let request =
        v1::ListSavedVolumesRequest { repository: Some(v1::Repository { url, password, login }), create };
    let call = async {
        let mut client = shared.node_api(node).await?;
        let answer = client.list_saved_volumes(request).await;
        let answer = answer.map_err(lost)?;
        Ok(answer.into_inner())
    };
    let late = |_| Status::deadline_exceeded(format!("no response within {} s", LIMIT.as_secs()));
    let found = timeout(LIMIT, call).await.map_err(late).and_then(|found| found);
    found.map_err(|e: Status| {
        Status::failed_precondition(format!("open {} from node {place}: {}", target.url, e.message()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_sftp_target_is_refused_without_a_host_key() {
        let key = "* ssh-ed25519 AAAA";
        for (url, given, found, is_accepted) in [
            ("sftp://me@nas/x", "", "", false),
            ("sftp://me@nas/x", "''", "", false),
            ("sftp://me@nas/x", "", key, true),
            ("sftp://me@nas/x", key, "", true),
            ("s3://nas/bucket/x", "", "", true),
        ] {
            let login = [(HOST_KEYS.to_owned(), given.to_owned())].into();
            let target = BackupTarget { url: url.into(), login, ..BackupTarget::default() };
            assert_eq!(with_host_keys(target, found).is_ok(), is_accepted, "{url} {given} {found}");
        }
    }
}
