//! Protects the data that a move replaces, where the 7 days for which its node keeps it do not suffice.

use swarm_manager_core::volume;
use swarm_proto::v1;
use tonic::Status;

use super::Move;

impl Move {
    /// Sets the data on the destination aside without an expiry, if it may be the only copy of its writes.
    pub(super) async fn keep_other_data(&self) -> Result<(), Status> {
        let (view, to) = (self.shared.state.view(), self.moving.to);
        let is_other =
            view.volume(&self.id).is_some_and(|one| volume::moving::replaces_other_data(&view, one, &to));
        if is_other && volume::snapshot::check_node(&view, &to).is_ok() {
            let request =
                v1::SetOwnVolumeAsideRequest { name: self.name.clone(), at_ms: self.shared.now().0 };
            self.shared.node_api(to).await?.set_own_volume_aside(request).await?;
        }
        Ok(())
    }
}
