//! A manager that was away while its cluster was restored elsewhere: it follows the restored cluster, as a worker.

use swarm_types::node::Role;

use super::{Machine, Member, MemberError, remove_folder};
use crate::state_dir::BACKUPS;

impl Member {
    /// Follows the restored cluster that called this manager, if one did. The state of the lost one remains in a backup.
    pub(crate) async fn give_way(&mut self, machine: &Machine) -> Result<(), MemberError> {
        let Some(leader) = self.successors.first().cloned() else { return Ok(()) };
        if let Some(role) = &self.manager {
            let backup = role.manager.back_up(&machine.state.join(BACKUPS)).await;
            let backup = backup.map_err(MemberError::LastBackup)?;
            tracing::warn!(
                manager.addr = leader,
                backup = %backup.display(),
                "the cluster was restored elsewhere while this manager was offline: following the restored cluster"
            );
        }
        // The agent connects to it when the session with the manager of this node ends.
        self.agent.name_leader(leader);
        self.record.managers = std::mem::take(&mut self.successors);
        self.record.was_manager = true;
        machine.state.save(&self.record)?;
        self.stop_manager(machine).await;
        remove_folder(machine.state.join("manager"))?;
        Ok(())
    }

    /// Keeps the last state of a manager that becomes a worker without a change of its own cluster. Another one leads the node then:
    /// it was restored at an address that the node knows. (Or the change was made while the manager was away.)
    pub(super) async fn keep_last_state(&self, machine: &Machine) -> Result<(), MemberError> {
        let Some(role) = &self.manager else { return Ok(()) };
        let view = role.manager.state().view();
        let was_demoted = view.node(&self.record.node()).is_none_or(|node| node.spec.role == Role::Worker);
        // Without a key, no leader has had the time to make one.
        if was_demoted || view.cluster().is_none_or(|own| own.backup_keys.0.is_empty()) {
            return Ok(());
        }
        let backup = role.manager.back_up(&machine.state.join(BACKUPS)).await;
        let backup = backup.map_err(MemberError::LastBackup)?;
        tracing::info!(backup = %backup.display(), "saved this former manager's last state to a backup");
        Ok(())
    }
}
