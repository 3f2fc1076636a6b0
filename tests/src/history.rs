//! Histories of concurrent API calls, and the sequential model against which they are checked.
//!
//! Clients work on [`KEYS`] service names. Each write stores a value that no other write has, so that every response
//! identifies the writes that it reflects. A client updates and removes only what it has read, by id.

mod linearizability;
#[cfg(test)]
mod tests;
mod watch;

use std::fmt;
use std::time::Duration;

pub use watch::{Event, Watch};

/// Number of service names. Few names make conflicts frequent.
pub const KEYS: usize = 4;

/// A service as a client reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Value with which the service was created. It stands for the id.
    pub origin: u32,
    pub value: u32,
}

pub type State = [Option<Entry>; KEYS];

/// A call. Reads include what they returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Create {
        key: usize,
        value: u32,
    },
    /// Compare-and-set. With the value of `from`, it changes nothing.
    Update {
        key: usize,
        from: Entry,
        value: u32,
    },
    Remove {
        key: usize,
        origin: u32,
    },
    Get {
        key: usize,
        found: Option<Entry>,
    },
    List(State),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Done,
    AlreadyExists,
    NotFound,
    OutOfSequence,
    /// An error that promises that the call had no effect, and reveals nothing about the state.
    Unavailable,
    /// No response: the call may take effect at any later time, or never.
    Unknown,
}

/// A call with its result. Times count from the start of the test.
#[derive(Debug, Clone)]
pub struct Operation {
    pub manager: &'static str,
    pub called: Duration,
    pub returned: Duration,
    pub action: Action,
    pub outcome: Outcome,
}

#[derive(Debug, Default)]
pub struct History {
    pub operations: Vec<Operation>,
    pub watches: Vec<Watch>,
}

impl Action {
    /// Returns what a single server would respond, and its next state. `None` for a read that found something else.
    fn apply(self, state: State) -> Option<(Outcome, State)> {
        let rejected = |outcome| Some((outcome, state));
        let written = |key: usize, entry| {
            let mut next = state;
            next[key] = entry;
            Some((Outcome::Done, next))
        };
        let exists = |key: usize, origin| state[key].is_some_and(|entry: Entry| entry.origin == origin);
        match self {
            Action::Create { key, .. } if state[key].is_some() => rejected(Outcome::AlreadyExists),
            Action::Create { key, value } => written(key, Some(Entry { origin: value, value })),
            Action::Update { key, from, .. } if !exists(key, from.origin) => rejected(Outcome::NotFound),
            Action::Update { key, from, .. } if state[key] != Some(from) => rejected(Outcome::OutOfSequence),
            Action::Update { key, from, value } => written(key, Some(Entry { value, ..from })),
            Action::Remove { key, origin } if !exists(key, origin) => rejected(Outcome::NotFound),
            Action::Remove { key, .. } => written(key, None),
            Action::Get { key, found } => (state[key] == found).then_some((Outcome::Done, state)),
            Action::List(found) => (state == found).then_some((Outcome::Done, state)),
        }
    }

    /// Returns the key that the call changes if it succeeds, and the new value.
    fn change(self) -> Option<(usize, Option<u32>)> {
        match self {
            Action::Create { key, value } => Some((key, Some(value))),
            Action::Update { key, from, value } => (value != from.value).then_some((key, Some(value))),
            Action::Remove { key, .. } => Some((key, None)),
            Action::Get { .. } | Action::List(_) => None,
        }
    }
}

impl History {
    /// Checks that the operations are linearizable, and that each watch reported every write once and in order.
    ///
    /// # Errors
    /// The first violation, with the operations around it.
    pub fn check(mut self) -> Result<(), String> {
        watch::check(&self.watches, &mut self.operations)?;
        linearizability::check(&self.operations)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { manager, called, returned, action, outcome } = self;
        write!(f, "{called:.3?} to {returned:.3?} on {manager}: {action:?}: {outcome:?}")
    }
}
