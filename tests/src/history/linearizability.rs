//! Searches for an order of the operations that a single server could have produced.
//!
//! This is Lowe's just-in-time linearization ("Testing for linearizability", 2017): the history is replayed by time, with
//! all configurations that explain it so far. The state is not partitioned by key, so a list must show one instant.

use std::collections::BTreeSet;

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

pub(super) fn check(operations: &[Operation]) -> Result<(), String> {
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
    let mut configurations = BTreeSet::from([Configuration::default()]);
    let mut pending = BTreeSet::new();
    for (_, is_response, index) in timeline {
        if !is_response {
            pending.insert(index);
            continue;
        }
        let next = including(index, &configurations, &pending, operations);
        if next.is_empty() {
            return Err(describe(&operations[index], &configurations, operations));
        }
        configurations = next;
        pending.remove(&index);
    }
    Ok(())
}

/// Returns the configurations in which the operation `due` has taken effect, after any other pending ones.
fn including(
    due: usize,
    configurations: &BTreeSet<Configuration>,
    pending: &BTreeSet<usize>,
    operations: &[Operation],
) -> BTreeSet<Configuration> {
    let (mut found, mut visited) = (BTreeSet::new(), BTreeSet::new());
    let mut open = Vec::from_iter(configurations.iter().cloned());
    while let Some(mut current) = open.pop() {
        let mut writes = Vec::new();
        for &index in pending {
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
