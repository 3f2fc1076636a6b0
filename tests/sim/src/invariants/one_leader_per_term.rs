//! No term has two leaders (Raft: election safety).

use std::collections::BTreeMap;

use crate::reach;

/// Leader of each term.
#[derive(Debug, Default)]
pub struct OneLeaderPerTerm(BTreeMap<u64, usize>);

impl OneLeaderPerTerm {
    /// Records an election.
    ///
    /// # Errors
    /// Fails if another manager was elected in this term.
    pub fn elected(&mut self, term: u64, host: usize) -> Result<(), String> {
        reach::met_if(self.0.values().any(|other| *other != host));
        match self.0.insert(term, host) {
            Some(other) if other != host => Err(format!("term {term} is led by {other} and {host}")),
            _ => Ok(()),
        }
    }
}
