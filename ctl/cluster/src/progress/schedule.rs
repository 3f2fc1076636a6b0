//! Services whose tasks run by the clock: a command does not wait for them.

use swarm_ctl_base::output;
use swarm_types::time::Timestamp;

use super::Progress;

impl Progress {
    /// Returns the last line of the command if there is nothing to wait for.
    pub(super) fn runs_later(&self, now: Timestamp) -> Option<String> {
        let service = self.service.as_ref().filter(|_| self.synced && !self.removed)?;
        if service.is_scheduled() {
            return Some(output::schedule::in_words(service, now));
        }
        // After a change, the managers determine the result.
        let restart = &service.spec.task.restart;
        (restart.is_periodic() && self.wait.unchanged_at.is_some())
            .then(|| format!("runs {} after each exit", output::human::go_duration(restart.delay)))
    }
}
