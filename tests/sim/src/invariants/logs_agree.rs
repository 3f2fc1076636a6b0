//! All managers apply the same entry at the same place, and no place twice (Raft: state machine safety).

use std::collections::BTreeMap;

use crate::reach;

/// Applied entries.
#[derive(Debug, Default)]
pub struct LogsAgree {
    entries: BTreeMap<u64, (u64, u64)>,
    applied: BTreeMap<usize, u64>,
}

impl LogsAgree {
    /// Records that a manager starts from a snapshot of all entries up to `index`.
    pub fn restarted(&mut self, host: usize, index: u64) {
        self.applied.insert(host, index);
    }
    /// Records that a manager applied an entry.
    ///
    /// # Errors
    /// Fails if another manager applied another entry at this index, or this one skipped an entry.
    pub fn applied(&mut self, host: usize, index: u64, term: u64, data: u64) -> Result<(), String> {
        let before = self.applied.insert(host, index).unwrap_or_default();
        if index != before + 1 {
            return Err(format!("host {host} applied {index} after {before}"));
        }
        reach::met_if(self.entries.contains_key(&index));
        let known = *self.entries.entry(index).or_insert((term, data));
        if known == (term, data) {
            return Ok(());
        }
        Err(format!("entry {index} of host {host} has term {term}, elsewhere {}", known.0))
    }
    /// Returns the newest index that a manager has applied.
    pub fn newest(&self) -> u64 {
        self.entries.last_key_value().map_or(1, |(index, _)| *index)
    }
    /// Returns true if a manager applied the entry.
    pub fn has(&self, index: u64) -> bool {
        self.entries.contains_key(&index)
    }
}
