//! Marks the state directory of a manager with the feature level of its cluster, so that older daemons refuse it.

use swarm_types::node::Role;

use super::{Machine, Member, MemberError};

/// Level of ff0f340, the first release with autolock.
const AUTOLOCK_LEVEL: u32 = 2;

impl Member {
    /// Stores the feature level of the cluster while this node has the managers' log.
    pub(crate) fn follow_level(&mut self, machine: &Machine) -> Result<(), MemberError> {
        let mut record = self.record.clone();
        // A manager that has just started may not have applied its whole log yet.
        let applied = self.manager.as_ref().map_or(0, |role| role.manager.state().level());
        let is_manager = self.role() == Role::Manager;
        let level = if is_manager { applied.max(record.required_level()) } else { 0 };
        record.require_level(level);
        if record != self.record {
            machine.state.save(&record)?;
            self.record = record;
        }
        // The 0.1.0 releases all have the same record, so it cannot admit only the last of them. A renewal of the
        // certificate undoes this step until the next call.
        if level == AUTOLOCK_LEVEL {
            self.keys.exclude_releases_without_autolock()?;
        }
        Ok(())
    }
}
