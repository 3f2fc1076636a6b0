//! Protects the data that a move replaces, where the 7 days for which its node keeps it do not apply or do not suffice.

use swarm_manager_core::volume;
use swarm_proto::v1;
use swarm_types::volume::snapshot::LEVEL;
use tonic::Status;

use super::Move;

impl Move {
    /// True if the destination runs a release that deletes the data that a move replaces. Fails if it cannot set that aside.
    pub(super) async fn destination_overwrites(&self) -> Result<bool, Status> {
        let (name, to) = (&self.name, self.moving.to);
        let request = v1::ListOwnVolumesRequest { name: name.clone(), without_sizes: true };
        let listed = self.shared.node_api(to).await?.list_own_volumes(request).await?.into_inner();
        if listed.keeps_replaced_data || self.moving.from == to {
            return Ok(false);
        }
        let view = self.shared.state.view();
        let can_set_aside = view.node(&to).is_some_and(|node| node.description.container_level >= LEVEL);
        if !can_set_aside && listed.volumes.iter().any(|own| own.name == *name) {
            let node = view.node_name(&to);
            return Err(Status::failed_precondition(format!(
                "node {node} has data of this volume, which its swarmd would overwrite: upgrade it, or delete that data with \
                 `swarmctl volume rm --node {node} {name}`"
            )));
        }
        Ok(can_set_aside)
    }

    /// Sets the data on the destination aside without an expiry, if the node would delete it or it may be the only copy of its writes.
    pub(super) async fn keep_other_data(&self, overwrites: bool) -> Result<(), Status> {
        let (view, to) = (self.shared.state.view(), self.moving.to);
        let is_other =
            view.volume(&self.id).is_some_and(|one| volume::moving::replaces_other_data(&view, one, &to));
        if overwrites || (is_other && volume::snapshot::check_node(&view, &to).is_ok()) {
            // Not the start of the move: in a repeated one, older nodes would find the name taken, and keep nothing.
            let request =
                v1::SetOwnVolumeAsideRequest { name: self.name.clone(), at_ms: self.shared.now().0 };
            self.shared.node_api(to).await?.set_own_volume_aside(request).await?;
        }
        Ok(())
    }
}
