//! Managers that a node knows, as `worker/agent/src/managers.rs` stores them.

use super::net::Host;

/// Number of former managers that are kept.
const FORMER: usize = 16;

/// Managers that a node knows.
#[derive(Debug, Clone, Default)]
pub struct Managers {
    /// Managers, the leader first.
    learned: Vec<Host>,
    former: Vec<Host>,
    /// Managers from the log of this node's own manager.
    given: Vec<Host>,
    named: Option<Host>,
    /// Index of the next manager to dial.
    pub next: usize,
}

impl Managers {
    /// Returns the manager to dial now.
    pub fn pick(&mut self) -> Option<Host> {
        if let Some(named) = self.named.take() {
            return Some(named);
        }
        let all: Vec<Host> = self.now().collect();
        let former: Vec<Host> = self.former.iter().copied().filter(|f| !all.contains(f)).collect();
        let turns = (all.len() + usize::from(!former.is_empty())).max(1);
        let picked = match all.get(self.next % turns) {
            Some(manager) => Some(*manager),
            None => former.get(self.next / turns % former.len().max(1)).copied(),
        };
        self.next = self.next.wrapping_add(1);
        picked
    }
    /// Records the leader that another node named.
    pub fn named(&mut self, leader: Option<Host>) {
        self.named = leader;
    }
    /// The daemon starts; its manager has these in its log.
    pub fn given(&mut self, group: Vec<Host>) {
        self.given = group;
    }
    /// Records the current managers.
    pub fn learn(&mut self, managers: Vec<Host>) {
        if managers.is_empty() || managers == self.learned {
            return;
        }
        let before = std::mem::replace(&mut self.learned, managers);
        self.former.retain(|a| !self.learned.contains(a) && !before.contains(a));
        self.former.splice(0..0, before.into_iter().filter(|a| !self.learned.contains(a)));
        self.former.truncate(FORMER);
        self.next = 1;
    }
    /// Returns all known managers, the current ones first.
    pub fn all(&self) -> impl Iterator<Item = Host> {
        self.now().chain(self.former.iter().copied())
    }

    fn now(&self) -> impl Iterator<Item = Host> {
        let given = self.given.iter().filter(|h| !self.learned.contains(h));
        self.learned.iter().chain(given).copied()
    }
}
