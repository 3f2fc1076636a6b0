//! Marks the state directory of a manager with the cluster version, so that older daemons refuse it.

use swarm_types::node::Role;

use super::{Machine, Member, MemberError};

impl Member {
    /// Stores the cluster version while this node has the managers' log.
    pub(crate) fn follow_version(&mut self, machine: &Machine) -> Result<(), MemberError> {
        let mut record = self.record.clone();
        let applied = self.manager.as_ref().map(|role| role.manager.state().version().0);
        record.cluster_version = match self.role() {
            // A manager that has just started may not have applied its whole log yet.
            Role::Manager => applied.max(record.cluster_version),
            Role::Worker => None,
        };
        if record != self.record {
            machine.state.save(&record)?;
            self.record = record;
        }
        Ok(())
    }
}
