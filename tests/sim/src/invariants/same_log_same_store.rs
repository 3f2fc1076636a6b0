//! Managers that applied the same entries have equal stores, also those that started from a snapshot.

use std::collections::BTreeMap;

use swarm_manager_core::store::View;

use crate::reach;

/// Interval, in entries, at which complete stores are compared.
const EVERY: u64 = 8;

/// Stores after some of the entries.
#[derive(Debug, Default)]
pub struct SameLogSameStore(BTreeMap<u64, View>);

impl SameLogSameStore {
    /// Records the store of a manager after an entry.
    ///
    /// # Errors
    /// Fails if another manager had another store after this entry.
    pub fn applied(&mut self, host: usize, index: u64, view: &View) -> Result<(), String> {
        if !index.is_multiple_of(EVERY) {
            return Ok(());
        }
        reach::met_if(self.0.contains_key(&index));
        let known = self.0.entry(index).or_insert_with(|| view.clone());
        if known != view {
            return Err(format!("the store of host {host} differs at entry {index}"));
        }
        while self.0.len() > 64 {
            self.0.pop_first();
        }
        Ok(())
    }
}
