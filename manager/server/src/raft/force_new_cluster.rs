//! Continues a cluster with one manager, after the others were lost for good.

use std::time::Duration;

use swarm_manager_core::backup::restore::continue_alone;

use crate::shared::Shared;

/// Time limit for becoming leader. The only manager of a cluster leads after a tick or two.
const PATIENCE: Duration = Duration::from_secs(10);

/// Records the new membership in the cluster's state: Raft has removed the other managers already, and this one may
/// have a new address. Must be called again if it was interrupted.
pub(crate) async fn take_over(shared: &Shared) -> Result<(), tonic::Status> {
    let mut status = shared.raft.watch();
    // If Raft has stopped, or this manager does not lead, the write below fails.
    drop(tokio::time::timeout(PATIENCE, status.wait_for(|s| s.is_leader() || s.stopped)).await);
    shared.add_member(shared.node, shared.addr.clone(), 0).await?;
    if shared.write(|draft, _| Ok(continue_alone(draft, &shared.node))).await? {
        tracing::warn!("cluster continues with this manager only: all others were removed");
    }
    Ok(())
}
