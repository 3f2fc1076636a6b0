//! Assignments: checks that messages of the assignment stream arrive without a gap, and lists what each one changes.
//!
//! Reads:   one [`AssignmentsMessage`]; the ids of the tasks that the node has.
//! Writes:  the number of the last message applied, as a value.
//! Never:   changes a task; guesses the content of a missing message.
//! Start:   [`Chain::accept`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::task::assignment::{AssignmentChange, AssignmentsKind, AssignmentsMessage};

/// Position in the session's stream of assignment messages.
#[derive(Debug, Clone, Default)]
pub struct Chain {
    applied: Option<u64>,
    resync_requested: bool,
}

/// Decision about a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Apply it: it is the next one, or a complete set.
    Apply,
    /// Drop it: it was applied already, or a complete set is on its way.
    Ignore,
    /// Request a complete set: a message before this one is missing. Returned once for each gap.
    Gap,
}

impl Chain {
    /// Begins a new session: only a complete set is accepted next.
    pub fn reset(&mut self) {
        *self = Self::default();
    }

    /// Returns [`Verdict::Apply`] if `message` is the next one, and remembers its number.
    pub fn accept(&mut self, message: &AssignmentsMessage) -> Verdict {
        self.accept_numbers(message.kind, message.results_in)
    }

    /// Same as [`Chain::accept`], for a message of any kind with these numbers.
    pub fn accept_numbers(&mut self, kind: AssignmentsKind, results_in: u64) -> Verdict {
        match kind {
            // A repeated complete set is older than the messages applied after it.
            AssignmentsKind::Complete if self.applied.is_some_and(|at| results_in <= at) => Verdict::Ignore,
            AssignmentsKind::Complete => {
                self.applied = Some(results_in);
                self.resync_requested = false;
                Verdict::Apply
            }
            AssignmentsKind::Incremental { applies_to } => match self.applied {
                Some(at) if at == applies_to => {
                    self.applied = Some(results_in);
                    Verdict::Apply
                }
                Some(at) if results_in <= at => Verdict::Ignore,
                _ if self.resync_requested => Verdict::Ignore,
                _ => {
                    self.applied = None;
                    self.resync_requested = true;
                    Verdict::Gap
                }
            },
        }
    }
}

/// Changes to the node's tasks by an accepted message.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Changes {
    /// Tasks to add or replace.
    pub update: Vec<Arc<Task>>,
    /// Tasks to remove.
    pub remove: BTreeSet<TaskId>,
}

/// Lists the changes by `message` for a node that has the tasks `known`.
pub fn changes(message: &AssignmentsMessage, known: impl Iterator<Item = TaskId>) -> Changes {
    let mut changes = Changes::default();
    if message.kind == AssignmentsKind::Complete {
        changes.remove.extend(known);
    }
    for change in &message.changes {
        match change {
            AssignmentChange::Update(task) => {
                changes.remove.remove(&task.id);
                changes.update.push(Arc::clone(task));
            }
            AssignmentChange::Remove(id) => {
                changes.update.retain(|t| t.id != *id);
                changes.remove.insert(*id);
            }
        }
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: AssignmentsKind, results_in: u64, changes: Vec<AssignmentChange>) -> AssignmentsMessage {
        AssignmentsMessage { kind, results_in, changes, put_data: Vec::new(), remove_data: Vec::new() }
    }
    fn diff(applies_to: u64) -> AssignmentsMessage {
        message(AssignmentsKind::Incremental { applies_to }, applies_to + 1, vec![])
    }
    fn whole(results_in: u64) -> AssignmentsMessage {
        message(AssignmentsKind::Complete, results_in, vec![])
    }

    #[test]
    fn refuses_a_gap_once_and_waits_for_the_whole_set() {
        let mut chain = Chain::default();
        let verdicts: Vec<_> =
            [diff(3), diff(4), whole(7), diff(7), diff(7), diff(9), diff(10), whole(2), diff(2)]
                .iter()
                .map(|m| chain.accept(m))
                .collect();
        use Verdict::{Apply, Gap, Ignore};
        assert_eq!(verdicts, [Gap, Ignore, Apply, Apply, Ignore, Gap, Ignore, Apply, Apply]);
    }

    #[test]
    fn a_complete_set_that_comes_again_brings_nothing_back() {
        let mut chain = Chain::default();
        let verdicts: Vec<_> =
            [whole(1), diff(1), whole(1), diff(2)].iter().map(|m| chain.accept(m)).collect();
        assert_eq!(verdicts, [Verdict::Apply, Verdict::Apply, Verdict::Ignore, Verdict::Apply]);
        chain.reset();
        assert_eq!(chain.accept(&whole(1)), Verdict::Apply, "of another session");
    }

    #[test]
    fn what_a_complete_set_does_not_name_is_gone() {
        let task = |id: &str| Arc::new(Task { id: id.into(), ..Task::default() });
        let set = message(AssignmentsKind::Complete, 1, vec![AssignmentChange::Update(task("a"))]);
        let got = changes(&set, ["a".into(), "b".into()].into_iter());
        assert_eq!(got.update, [task("a")]);
        assert_eq!(got.remove, BTreeSet::from(["b".into()]));

        let part = message(
            AssignmentsKind::Incremental { applies_to: 1 },
            2,
            vec![AssignmentChange::Update(task("c")), AssignmentChange::Remove("c".into())],
        );
        let got = changes(&part, ["a".into()].into_iter());
        assert_eq!((got.update, got.remove), (vec![], BTreeSet::from(["c".into()])));
    }
}
