//! Commands for backups and their keys.

use swarm_manager_core::backup::key::KeyRequest;
use swarm_proto::v1;
use tonic::Status;

use crate::backup;
use crate::shared::Shared;

pub(super) async fn keys(
    shared: &Shared,
    request: v1::GetBackupKeysRequest,
) -> Result<v1::GetBackupKeysResponse, Status> {
    let v1::GetBackupKeysRequest { rotate, shown } = request;
    let keys = backup::keys(shared, KeyRequest { rotate, shown }).await?;
    let view = shared.state.view();
    let password = view.cluster().map(|cluster| cluster.backup_target.password.clone());
    Ok(v1::GetBackupKeysResponse { keys, repository_password: password.unwrap_or_default() })
}
