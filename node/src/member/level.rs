//! Marks the state directory of a manager with the feature level of its cluster, so that older daemons refuse it.

use swarm_types::node::Role;

use super::{Machine, Member, MemberError};

impl Member {
    /// Stores the feature level of the cluster while this node has the managers' log.
    pub(crate) fn follow_level(&mut self, machine: &Machine) -> Result<(), MemberError> {
        let mut record = self.record.clone();
        // A manager that has just started may not have applied its whole log yet.
        let applied = self.manager.as_ref().map_or(0, |role| role.manager.state().level());
        let is_manager = self.role() == Role::Manager;
        record.require_level(if is_manager { applied.max(record.required_level()) } else { 0 });
        if record != self.record {
            machine.state.save(&record)?;
            self.record = record;
        }
        Ok(())
    }
}
