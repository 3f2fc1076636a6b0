//! Searches for an order of the operations that a single server could have produced.
//!
//! This is Lowe's just-in-time linearization ("Testing for linearizability", 2017): the history is replayed by time, with
//! all configurations that explain it so far. The state is not partitioned by key, so a list must show one instant.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Action, Operation, Outcome, State};

/// Number of earlier writes that a violation is printed with.
const CONTEXT: usize = 12;

/// One way to explain the history up to now.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Configuration {
    state: State,
    /// Indexes of the calls in progress that have taken effect.
    applied: BTreeSet<usize>,
}

/// Indexes of the calls that may take effect now.
#[derive(Default)]
struct Pending {
    in_progress: BTreeSet<usize>,
    /// Writes without a response, which stay pending for ever, by their key and the origin that they need there.
    lost: BTreeMap<(usize, Option<u32>), Vec<usize>>,
}

impl Pending {
    fn add(&mut self, index: usize, operation: &Operation) {
        let needed = match (operation.outcome, operation.action) {
            (Outcome::Unknown, Action::Create { key, .. }) => (key, None),
            (Outcome::Unknown, Action::Update { key, from, .. }) => (key, Some(from.origin)),
            (Outcome::Unknown, Action::Remove { key, origin }) => (key, Some(origin)),
            _ => {
                self.in_progress.insert(index);
                return;
            }
        };
        self.lost.entry(needed).or_default().push(index);
    }

    fn candidates(&self, state: State) -> impl Iterator<Item = usize> {
        let origins = state.into_iter().map(|entry| entry.map(|entry| entry.origin));
        let lost = origins.enumerate().filter_map(|needed| self.lost.get(&needed)).flatten();
        self.in_progress.iter().chain(lost).copied()
    }
}

pub(super) fn check(operations: &[Operation]) -> Result<(), String> {
    let mut configurations = BTreeSet::from([Configuration::default()]);
    let mut pending = Pending::default();
    for (_, is_response, index) in timeline(operations) {
        if !is_response {
            pending.add(index, &operations[index]);
            continue;
        }
        let next = including(index, &configurations, &pending, operations);
        if next.is_empty() {
            return Err(describe(&operations[index], &configurations, operations));
        }
        configurations = next;
        pending.in_progress.remove(&index);
    }
    Ok(())
}

/// Returns the calls and responses that matter, by time: true for a response, and the index of the operation.
fn timeline(operations: &[Operation]) -> Vec<(Duration, bool, usize)> {
    let mut timeline = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        let (call, response) = ((operation.called, false, index), (operation.returned, true, index));
        match operation.outcome {
            Outcome::Unavailable => {}
            Outcome::Unknown => timeline.extend(operation.action.change().map(|_| call)),
            _ => timeline.extend([call, response]),
        }
    }
    timeline.sort();
    // A service that no client has seen is never removed, so one lost creation of a key explains as much as all of them.
    // The search would otherwise try all their combinations.
    let seen = BTreeSet::from_iter(operations.iter().flat_map(|operation| origins(operation.action)));
    let mut keys = BTreeSet::new();
    timeline.retain(|&(_, _, index)| match (operations[index].outcome, operations[index].action) {
        (Outcome::Unknown, Action::Create { key, value }) => seen.contains(&value) || keys.insert(key),
        _ => true,
    });
    timeline
}

/// Returns the services that a call names or has read.
fn origins(action: Action) -> Vec<u32> {
    match action {
        Action::Create { .. } => Vec::new(),
        Action::Update { from, .. } => vec![from.origin],
        Action::Remove { origin, .. } => vec![origin],
        Action::Get { found, .. } => found.iter().map(|entry| entry.origin).collect(),
        Action::List(state) => state.iter().flatten().map(|entry| entry.origin).collect(),
    }
}

/// Returns the configurations in which the operation `due` has taken effect, after any other pending ones.
fn including(
    due: usize,
    configurations: &BTreeSet<Configuration>,
    pending: &Pending,
    operations: &[Operation],
) -> BTreeSet<Configuration> {
    let (mut found, mut visited) = (BTreeSet::new(), BTreeSet::new());
    let mut open = Vec::from_iter(configurations.iter().cloned());
    while let Some(mut current) = open.pop() {
        let mut writes = Vec::new();
        for index in pending.candidates(current.state) {
            match next_state(&operations[index], current.state) {
                // Taking an operation without effect as early as possible excludes no order.
                Some(state) if state == current.state => drop(current.applied.insert(index)),
                Some(state) if !current.applied.contains(&index) => writes.push((index, state)),
                _ => {}
            }
        }
        if current.applied.remove(&due) {
            found.insert(current);
        } else if visited.insert(current.clone()) {
            for (index, state) in writes {
                let mut applied = current.applied.clone();
                // An update or removal without a response stays pending, but cannot succeed twice, because no value
                // returns. Recording it would keep configurations apart that differ in nothing else.
                let Operation { outcome, action, .. } = operations[index];
                if outcome != Outcome::Unknown || matches!(action, Action::Create { .. }) {
                    applied.insert(index);
                }
                open.push(Configuration { state, applied });
            }
        }
    }
    found
}

/// Returns the state after an operation, if the operation can take effect in this one.
fn next_state(operation: &Operation, state: State) -> Option<State> {
    let expected = if operation.outcome == Outcome::Unknown { Outcome::Done } else { operation.outcome };
    operation.action.apply(state).filter(|(outcome, _)| *outcome == expected).map(|(_, next)| next)
}

fn describe(failed: &Operation, before: &BTreeSet<Configuration>, operations: &[Operation]) -> String {
    let states = BTreeSet::from_iter(before.iter().map(|configuration| configuration.state));
    let mut writes = Vec::from_iter(operations.iter().filter(|operation| {
        operation.called <= failed.returned
            && operation.action.change().is_some()
            && matches!(operation.outcome, Outcome::Done | Outcome::Unknown)
    }));
    writes.sort_by_key(|operation| operation.called);
    let writes: String =
        writes[writes.len().saturating_sub(CONTEXT)..].iter().map(|write| format!("\n  {write}")).collect();
    format!("not linearizable: {failed}\npossible states: {states:?}\nlatest writes:{writes}")
}
