//! Outage: how long a manager has had no leader, and which manager reports that.
//!
//! Reads:   whether this manager has a leader; what other managers without one know.
//! Writes:  nothing: without a leader the store cannot change.
//! Never:   reports an election.
//! Start:   [`OutageWatch::observe`], [`Gap::is_due`].
//!
//! Managers without a leader add their [`Gap`] to the messages of the election. So those that reach each other send one alert, and
//! a manager that returns and is elected learns when the outage began.

use crate::control::alert::SHORTEST_OUTAGE;
use std::time::Duration;

use swarm_types::time::Timestamp;

/// Time that a manager has to send the alert before the next one tries.
const TURN: Duration = Duration::from_secs(20);
/// Managers that lost their leader within this time of each other lost the same one.
const SAME_LOSS: Duration = Duration::from_secs(10);

/// The present period without a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap {
    /// Time at which it began.
    pub since: Timestamp,
    /// True if a manager saw the leader disappear. Otherwise `since` is the start of a manager.
    pub is_exact: bool,
    /// True if a manager has sent the alert.
    pub is_reported: bool,
}

impl Gap {
    /// True if a manager is to send the alert. `rank`: number of managers that it reaches and that try before it.
    pub fn is_due(&self, rank: u32, now: Timestamp) -> bool {
        !self.is_reported
            && now.since(self.since) >= SHORTEST_OUTAGE.saturating_add(TURN.saturating_mul(rank))
    }
}

/// Follows whether a manager has a leader.
#[derive(Debug, Clone)]
pub struct OutageWatch {
    gap: Option<Gap>,
    /// Time of the newest change in the store when the manager started: there was a leader then.
    last_change: Timestamp,
    /// True if the node was removed from the cluster. It then has no leader even if the cluster is healthy.
    is_removed: bool,
}

impl OutageWatch {
    /// Creates the watch of a manager that starts. `before`: the gap in which it stopped.
    pub fn new(before: Option<Gap>, last_change: Timestamp, now: Timestamp) -> OutageWatch {
        let gap = Some(Gap { since: now, is_exact: false, is_reported: false });
        let mut watch = OutageWatch { gap, last_change: last_change.min(now), is_removed: false };
        before.into_iter().for_each(|gap| watch.merge(gap));
        watch
    }

    /// Returns the present gap; none while there is a leader.
    pub fn gap(&self) -> Option<Gap> {
        self.gap
    }

    /// Records whether there is a leader. Returns the length of the outage that this ends.
    pub fn observe(&mut self, has_leader: bool, now: Timestamp) -> Option<Duration> {
        if has_leader {
            return self
                .gap
                .take()
                .map(|gap| now.since(gap.since))
                .filter(|length| *length >= SHORTEST_OUTAGE);
        }
        self.gap.get_or_insert(Gap { since: now, is_exact: true, is_reported: false });
        None
    }

    /// Adds what another manager knows. The last one to have seen a leader is right: the other was only disconnected.
    pub fn merge(&mut self, other: Gap) {
        let Some(own) = &mut self.gap else { return };
        let (earlier, later) = (own.since.min(other.since), own.since.max(other.since));
        let since = match (own.is_exact, other.is_exact) {
            // The transit of a message makes its time look later, so the later time would shorten the gap with each exchange.
            (true, true) if later.since(earlier) <= SAME_LOSS => earlier,
            (true, true) => later,
            (true, false) => own.since,
            (false, true) => other.since,
            (false, false) => earlier,
        };
        own.since = since.max(self.last_change);
        own.is_exact |= other.is_exact;
        own.is_reported |= other.is_reported;
    }

    /// Records that the node was removed from the cluster.
    pub fn set_removed(&mut self) {
        self.is_removed = true;
    }

    /// Returns the present gap, unless it is no sign of an outage of the cluster.
    pub fn gap_to_report(&self) -> Option<Gap> {
        self.gap.filter(|_| !self.is_removed)
    }

    /// Records that this manager has sent the alert.
    pub fn set_reported(&mut self) {
        self.gap.iter_mut().for_each(|gap| gap.is_reported = true);
    }
}

/// Returns the text of the alert. It is also true if only this manager is disconnected from the others.
pub fn text(own: &str, unreachable: &[String], managers: usize) -> String {
    let (reachable, needed) = (managers.saturating_sub(unreachable.len()), managers / 2 + 1);
    let state = format!("manager {own} has no leader: it reaches {reachable} of {managers} managers");
    if reachable >= needed {
        return format!("{state}, but no election succeeds. Run `journalctl -u swarmd` on them");
    }
    format!(
        "{state}, and {needed} are needed. Unreachable: {}. If they are down, the cluster accepts no changes and replaces no \
         tasks. Run `swarmctl check` on {own}",
        unreachable.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Timestamp {
        Timestamp(seconds * 1000)
    }

    /// Returns the watch of a manager that had a leader until this second.
    fn lost_at(second: u64) -> OutageWatch {
        let mut watch = OutageWatch::new(None, at(0), at(1));
        assert_eq!(watch.observe(true, at(2)), None);
        watch.observe(false, at(second));
        watch
    }

    #[test]
    fn a_removed_manager_reports_no_outage() {
        let mut watch = lost_at(100);
        assert!(watch.gap_to_report().unwrap().is_due(0, at(130)));
        watch.set_removed();
        assert_eq!(watch.gap_to_report(), None);
        assert!(watch.gap().is_some(), "it must not report that it has a leader again either");
    }

    #[test]
    fn an_election_is_no_outage() {
        let mut watch = lost_at(100);
        assert!(!watch.gap().unwrap().is_due(0, at(129)));
        assert_eq!(watch.observe(true, at(129)), None);
        watch.merge(lost_at(10).gap().unwrap());
        assert_eq!(watch.gap(), None, "only the other manager is disconnected");
    }

    #[test]
    fn managers_that_reach_each_other_send_one_alert() {
        for can_send in [[true, true, true], [false, true, true], [false, false, true]] {
            let (mut all, mut sent) = ([lost_at(100), lost_at(101), lost_at(100)], Vec::new());
            for (second, rank) in (102..400).flat_map(|second| (0..3).map(move |rank| (second, rank))) {
                let gap = all[rank].gap().unwrap();
                all.iter_mut().for_each(|other| other.merge(gap));
                if gap.is_due(u32::try_from(rank).unwrap(), at(second)) && can_send[rank] {
                    all[rank].set_reported();
                    sent.push(rank);
                }
            }
            assert_eq!(sent, [can_send.iter().position(|can| *can).unwrap()]);
        }
    }

    #[test]
    fn a_manager_that_returns_learns_the_length() {
        let length = |last_change, survivor: OutageWatch| {
            let mut returned = OutageWatch::new(None, at(last_change), at(999));
            returned.merge(survivor.gap().unwrap());
            returned.observe(true, at(1000)).map(|length| length.as_secs())
        };
        assert_eq!(length(50, lost_at(900)), Some(100));
        assert_eq!(length(940, lost_at(100)), Some(60), "the other one was disconnected before");
        assert_eq!(length(50, OutageWatch::new(None, at(50), at(950))), Some(50), "all were off");
        let mut restarted = OutageWatch::new(lost_at(900).gap(), at(50), at(999));
        assert_eq!(restarted.observe(true, at(1000)), Some(Duration::from_secs(100)));
    }

    #[test]
    fn slow_messages_do_not_shorten_an_outage() {
        let delayed =
            |watch: &OutageWatch| watch.gap().map(|gap| Gap { since: Timestamp(gap.since.0 + 700), ..gap });
        let (mut survivor, mut returned) = (lost_at(100), OutageWatch::new(None, at(50), at(130)));
        for _ in 0..5 {
            returned.merge(delayed(&survivor).unwrap());
            survivor.merge(delayed(&returned).unwrap());
        }
        assert_eq!(survivor.observe(true, at(131)), Some(Duration::from_secs(31)));
        assert_eq!(returned.observe(true, at(131)), Some(Duration::from_millis(30_300)));
    }

    #[test]
    fn the_last_manager_to_see_a_leader_is_right() {
        let mut disconnected = lost_at(100);
        disconnected.merge(lost_at(200).gap().unwrap());
        assert_eq!(disconnected.observe(true, at(202)), None);
    }

    #[test]
    fn the_text_names_the_missing_managers() {
        let lost = text("m1", &["m2".into(), "m3".into()], 3);
        assert!(
            lost.contains("it reaches 1 of 3 managers, and 2 are needed. Unreachable: m2, m3."),
            "{lost}"
        );
        assert!(text("m1", &["m3".into()], 3).contains("2 of 3 managers, but no election succeeds"));
    }
}
