//! The audit: compares namespaces with the plan at intervals, in case notifications were lost.

use std::collections::BTreeSet;

use swarm_worker_network_plan::kernel::Place;

use super::Engine;

/// Most namespaces of tasks in one audit. New tasks wait while they are read.
const AUDITED_TASKS: usize = 16;

impl Engine {
    /// Compares the host, the sandboxes and the next tasks with the plan; the nftables tables only if their generation has
    /// changed.
    pub(super) fn audit(&mut self) {
        if self.has_plan {
            let due = audited(self.namespaces.keys().copied(), &mut self.last_audited);
            for (_, netns) in self.namespaces.iter_mut().filter(|(place, _)| due.contains(place)) {
                netns.doubt_paths();
                if crate::nft::dump::generation(&mut netns.nft).ok() != netns.generation {
                    netns.doubt_tables();
                }
            }
            self.repair();
        }
        self.publish();
    }
}

/// Returns the namespaces of an audit, out of the sorted `places`: those of tasks take turns, beginning after `last`.
fn audited(places: impl Iterator<Item = Place>, last: &mut Option<Place>) -> BTreeSet<Place> {
    let (mut tasks, shared): (Vec<_>, Vec<_>) =
        places.partition(|place| matches!(place, Place::Task(_) | Place::Standalone(_)));
    let done = tasks.partition_point(|place| Some(*place) <= *last);
    tasks.rotate_left(done);
    tasks.truncate(AUDITED_TASKS);
    *last = tasks.last().copied();
    tasks.into_iter().chain(shared).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_take_turns_in_audits_and_the_host_is_in_each() {
        let tasks = (0..2 * AUDITED_TASKS + 1).map(|n| Place::Task(format!("t{n}").as_str().into()));
        let all: BTreeSet<Place> = tasks.chain([Place::Host]).collect();
        let (mut last, mut seen) = (None, BTreeSet::new());
        for _ in 0..3 {
            let due = audited(all.iter().copied(), &mut last);
            assert!(due.contains(&Place::Host));
            assert_eq!(due.len(), AUDITED_TASKS + 1);
            seen.extend(due);
        }
        assert_eq!(seen, all);
    }
}
