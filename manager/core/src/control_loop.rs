//! Control loop: one task of the leader, such as scheduling, repeated whenever the store changes.
//!
//! Reads:   nothing: defines a trait, and the time of the next run.
//! Writes:  nothing.
//! Never:   sleeps; keeps state that [`ControlLoop::restore`] could not rebuild.
//! Start:   [`ControlLoop`].

use std::collections::BTreeSet;

use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::plan::Plan;
use crate::store::{Event, View};

/// One task of the leader, such as scheduling or restarting.
pub trait ControlLoop {
    /// Rebuilds the state of the loop from the store: for a new leader, and after a refused plan.
    fn restore(view: &View) -> Self
    where
        Self: Sized;

    /// Marks the objects that an event concerns as dirty. Must be cheap, and decides nothing.
    ///
    /// Called with committed events, including those of the loop's own plans, and, just before [`Self::plan`], with the
    /// changes that earlier loops planned in the same pass. The same change may therefore arrive twice.
    fn observe(&mut self, event: &Event);

    /// Decides for the dirty objects. `plan` includes the changes of the earlier loops in this pass. The same view,
    /// time and ids always give the same plan. Objects that do not fit into the plan (see [`Plan::is_full`]) stay
    /// dirty, and [`Wake::Now`] is returned.
    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake;
}

/// Time at which a loop must plan again even without an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Wake {
    /// Only after an event.
    #[default]
    Never,
    /// At this time.
    At(Timestamp),
    /// At once: work is left for which the plan had no room.
    Now,
}

impl Wake {
    /// Returns the earlier of the two.
    #[must_use]
    pub fn min(self, other: Wake) -> Wake {
        match (self, other) {
            (Wake::Now, _) | (_, Wake::Now) => Wake::Now,
            (Wake::Never, wake) | (wake, Wake::Never) => wake,
            (Wake::At(a), Wake::At(b)) => Wake::At(a.min(b)),
        }
    }
}

/// Removes the timers that have expired, and returns their subjects.
pub(crate) fn take_due<T: Ord>(
    timers: &mut BTreeSet<(Timestamp, T)>,
    now: Timestamp,
) -> impl Iterator<Item = T> {
    std::iter::from_fn(move || {
        timers.first().filter(|(at, _)| *at <= now)?;
        timers.pop_first().map(|(_, subject)| subject)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_wake_wins() {
        let (early, late) = (Wake::At(Timestamp(1)), Wake::At(Timestamp(2)));
        assert_eq!(late.min(early), early);
        assert_eq!(Wake::Never.min(late), late);
        assert_eq!(late.min(Wake::Now), Wake::Now);
        assert_eq!(Wake::Never.min(Wake::Never), Wake::Never);
    }
}
