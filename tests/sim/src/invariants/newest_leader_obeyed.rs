//! An agent that accepted a message of a leader accepts none from the leader of an earlier term. The earlier
//! leader may have been suspended, and tasks that its outdated assignments lack would be stopped.
//!
//! Holds for the life of a process, because agents do not store terms on disk.

use std::collections::BTreeMap;

use crate::reach;

/// Newest accepted term, by host and life of its process.
#[derive(Debug, Default)]
pub struct NewestLeaderObeyed(BTreeMap<(usize, u64), u64>);

impl NewestLeaderObeyed {
    /// Records that an agent accepts a message from the leader of this term.
    ///
    /// # Errors
    /// Fails if the agent accepted one of a later term before.
    pub fn told(&mut self, host: usize, life: u64, term: u64) -> Result<(), String> {
        let newest = self.0.entry((host, life)).or_insert(term);
        reach::met_if(term != *newest);
        if term < *newest {
            return Err(format!("host {host} obeys the leader of term {term} after that of {newest}"));
        }
        *newest = term;
        Ok(())
    }
}
