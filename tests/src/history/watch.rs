//! Checks the events of watches against the writes of the clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Action, Entry, Operation, Outcome, State};

/// What one watch has received. Its initial state is also an operation of the history.
#[derive(Debug, Clone, Default)]
pub struct Watch {
    pub manager: &'static str,
    /// The only key that is watched, until its service is removed.
    pub key: Option<usize>,
    pub initial: State,
    /// Time at which the initial state was complete.
    pub synced: Duration,
    pub events: Vec<Event>,
    /// True if the watch has reported a write that followed all others.
    pub is_complete: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct Event {
    pub received: Duration,
    pub key: usize,
    /// The service after a write, or before its removal.
    pub entry: Entry,
    pub is_removal: bool,
}

/// Indexes of the writes that did or may have succeeded.
#[derive(Default)]
struct Writes {
    by_value: BTreeMap<u32, usize>,
    /// Confirmed removals.
    by_origin: BTreeMap<u32, usize>,
    /// All confirmed writes, with the time of the call and the key.
    by_time: BTreeSet<(Duration, usize, usize)>,
}

/// Also marks the writes without a response that a watch has reported as done: they must not disappear.
pub(super) fn check(watches: &[Watch], operations: &mut [Operation]) -> Result<(), String> {
    let mut writes = Writes::default();
    for (index, operation) in operations.iter().enumerate() {
        match (operation.action, operation.action.change(), operation.outcome) {
            (_, Some((_, Some(value))), Outcome::Done | Outcome::Unknown) => {
                writes.by_value.insert(value, index)
            }
            (Action::Remove { origin, .. }, _, Outcome::Done) => writes.by_origin.insert(origin, index),
            _ => None,
        };
        if let (Some((key, _)), Outcome::Done) = (operation.action.change(), operation.outcome) {
            writes.by_time.insert((operation.called, key, index));
        }
    }
    for watch in watches {
        replay(watch, &writes, operations).map_err(|problem| {
            format!("watch of key {:?} on {} from {:.3?}: {problem}", watch.key, watch.manager, watch.synced)
        })?;
    }
    for event in watches.iter().flat_map(|watch| &watch.events).filter(|event| !event.is_removal) {
        let write = &mut operations[writes.by_value[&event.entry.value]];
        if write.outcome == Outcome::Unknown {
            (write.outcome, write.returned) = (Outcome::Done, event.received);
        }
    }
    Ok(())
}

fn replay(watch: &Watch, writes: &Writes, operations: &[Operation]) -> Result<(), String> {
    let (mut state, mut reported) = (watch.initial, BTreeSet::new());
    // Every write that was confirmed before this time precedes one that the watch has reported.
    let mut horizon = Duration::ZERO;
    for event in &watch.events {
        let before = state;
        state[event.key] = (!event.is_removal).then_some(event.entry);
        let (index, follows) = if event.is_removal {
            (writes.by_origin.get(&event.entry.origin), before[event.key] == Some(event.entry))
        } else {
            let index = writes.by_value.get(&event.entry.value);
            let write = index.ok_or_else(|| format!("{event:?} reports a write that has failed"))?;
            (index, operations[*write].action.apply(before) == Some((Outcome::Done, state)))
        };
        if !follows {
            return Err(format!("gap or duplicate: {event:?} after {:?}", before[event.key]));
        }
        let Some(&index) = index else { continue };
        let write = &operations[index];
        if !reported.insert(index) || (write.outcome == Outcome::Done && write.returned < horizon) {
            return Err(format!("repeated or out of order: {write}"));
        }
        horizon = horizon.max(write.called);
    }
    let horizon = if watch.is_complete { Duration::MAX } else { horizon };
    let later =
        writes.by_time.range((watch.synced, usize::MAX, 0)..).take_while(|(called, ..)| *called < horizon);
    let mut due = later.filter(|(_, key, index)| {
        watch.key.is_none_or(|own| own == *key) && operations[*index].returned < horizon
    });
    let missing = due.find(|(.., index)| !reported.contains(index));
    missing.map_or(Ok(()), |(.., index)| Err(format!("no event for {}", operations[*index])))
}
