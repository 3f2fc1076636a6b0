//! Networks: the network set that managers sent to this node, the part that the kernel has applied, and the
//! reports to the dispatcher.
//!
//! Reads:   one [`NetworksMessage`] at a time; the status of the data plane.
//! Writes:  the set for the kernel to apply; one report at a time.
//! Never:   delays a report to batch changes: those that happen during a report go into the next one.
//! Start:   [`Networks::receive`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::network::set::{NetworkProblem, NetworkReport, NetworkSet, NetworksMessage};
use swarm_types::node::NetworkDescription;
use swarm_types::time::Timestamp;

use crate::assignments::{Chain, Verdict};

/// Delay after a reconnect to the managers before other nodes are reported as unreachable: their earlier
/// silence may come from this node's own outage. WireGuard in the kernel retries a handshake that it had
/// given up after 25 s at the latest; the next check of the peers follows.
const PEERS_SETTLE: Duration = Duration::from_secs(35);

/// Status of a node's networks, from its data plane.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkStatus {
    /// Problems with the configuration or the connections; sorted.
    pub problems: Vec<NetworkProblem>,
    /// Description of this node's end of the networks.
    pub description: NetworkDescription,
}

/// State of a worker's networks.
#[derive(Debug, Clone, Default)]
pub struct Networks {
    chain: Chain,
    set: Arc<NetworkSet>,
    /// Number of the last set sent to the kernel. The numbers of messages start again with each session, and
    /// a confirmation may arrive late.
    turn: u64,
    /// Message numbers of this session by turn, for the turns that the kernel has not applied yet.
    pending: BTreeMap<u64, u64>,
    done: u64,
    cleared: bool,
    applied: u64,
    status: NetworkStatus,
    /// Last report that the dispatcher of this session has confirmed.
    taken: Option<NetworkReport>,
    under_way: Option<NetworkReport>,
    /// Unreachable nodes in the last confirmed report of any session.
    known_silent: BTreeSet<NodeId>,
    /// End of [`PEERS_SETTLE`]: before it, no other node is reported as newly unreachable.
    settled_at: Timestamp,
}

impl Networks {
    /// Returns the set for the kernel to apply.
    pub fn set(&self) -> &Arc<NetworkSet> {
        &self.set
    }

    /// True if the kernel has applied the newest set.
    pub fn is_settled(&self) -> bool {
        self.done == self.turn
    }

    /// Applies the set that an earlier daemon stored on disk, until a manager sends another.
    pub fn restored(&mut self, set: &NetworkSet) -> (u64, Arc<NetworkSet>) {
        self.wanted(NetworkSet { version: 0, ..set.clone() })
    }

    /// Removes all networks, because this node has left the cluster or is a copy. Returns the empty set only once.
    pub fn clear(&mut self) -> Option<(u64, Arc<NetworkSet>)> {
        let first = !std::mem::replace(&mut self.cleared, true);
        first.then(|| self.wanted(NetworkSet::default()))
    }

    /// Ends a session: its message numbers become invalid, and the next session gets a complete report.
    pub fn interrupted(&mut self) {
        self.chain.reset();
        self.pending.clear();
        self.applied = 0;
        self.taken = None;
        self.under_way = None;
    }

    /// Begins a session with a complete report, but without unreachable nodes that the managers do not know of yet.
    pub fn connected(&mut self, now: Timestamp) {
        self.interrupted();
        self.settled_at = now.plus(PEERS_SETTLE);
    }

    /// Returns the time when problems that are held back become due.
    pub fn wake_at(&self, now: Timestamp) -> Option<Timestamp> {
        let held = now < self.settled_at && self.status.problems.iter().any(|p| !self.is_reportable(p, now));
        held.then_some(self.settled_at)
    }

    fn is_reportable(&self, problem: &NetworkProblem, now: Timestamp) -> bool {
        let is_known = |node| now >= self.settled_at || self.known_silent.contains(&node);
        problem.way_to().is_none_or(is_known)
    }

    /// Applies a message of this session. Returns the turn and the set for the kernel; `None` if the message is old.
    pub fn receive(&mut self, message: &NetworksMessage) -> Result<Option<(u64, Arc<NetworkSet>)>, Gap> {
        match self.chain.accept_numbers(message.kind, message.results_in) {
            Verdict::Apply => {}
            Verdict::Ignore => return Ok(None),
            Verdict::Gap => return Err(Gap),
        }
        let mut set = NetworkSet::clone(&self.set);
        set.take(message);
        let (turn, set) = self.wanted(set);
        self.pending.insert(turn, message.results_in);
        Ok(Some((turn, set)))
    }

    /// Records that the kernel has applied the set of this turn, and with it all earlier ones.
    pub fn applied(&mut self, turn: u64) {
        self.done = self.done.max(turn);
        while let Some(entry) = self.pending.first_entry().filter(|e| *e.key() <= turn) {
            self.applied = entry.remove();
        }
    }

    /// Stores the current status of the networks.
    pub fn status(&mut self, status: NetworkStatus) {
        self.status = status;
    }

    /// Records that the dispatcher has confirmed the report in progress.
    pub fn taken(&mut self) {
        if let Some(report) = self.under_way.take() {
            self.known_silent = report.problems.iter().filter_map(NetworkProblem::way_to).collect();
            self.taken = Some(report);
        }
    }

    /// Returns the next report; `None` if nothing changed or a report is in progress.
    pub fn next_report(&mut self, now: Timestamp) -> Option<NetworkReport> {
        let (report, is_described) = self.unreported(now)?;
        self.under_way = Some(report.clone());
        Some(NetworkReport { description: report.description.filter(|_| !is_described), ..report })
    }

    /// True if [`Networks::next_report`] would return a report.
    pub fn has_report(&self, now: Timestamp) -> bool {
        self.unreported(now).is_some()
    }

    /// Returns the complete report if one is due, and true if the dispatcher has its description.
    fn unreported(&self, now: Timestamp) -> Option<(NetworkReport, bool)> {
        if self.under_way.is_some() {
            return None;
        }
        let reportable = self.status.problems.iter().filter(|problem| self.is_reportable(problem, now));
        let now = NetworkReport {
            applied: self.applied,
            problems: reportable.cloned().collect(),
            description: Some(self.status.description.clone()),
        };
        let nothing =
            NetworkReport { description: Some(NetworkDescription::default()), ..Default::default() };
        let theirs = self.taken.as_ref().unwrap_or(&nothing);
        let is_described = theirs.description == now.description;
        (*theirs != now).then_some((now, is_described))
    }

    fn wanted(&mut self, set: NetworkSet) -> (u64, Arc<NetworkSet>) {
        self.turn += 1;
        self.set = Arc::new(set);
        (self.turn, Arc::clone(&self.set))
    }
}

/// Error for a missing message: a complete set is needed. Returned once for each gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gap;

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::network::set::{NetworkChange, SelfPart};
    use swarm_types::task::assignment::AssignmentsKind;

    fn whole(results_in: u64) -> NetworksMessage {
        let own = SelfPart { index: 7, ..SelfPart::default() };
        let changes = vec![NetworkChange::PutSelf(Arc::new(own))];
        NetworksMessage { kind: AssignmentsKind::Complete, results_in, changes }
    }
    fn diff(applies_to: u64) -> NetworksMessage {
        let kind = AssignmentsKind::Incremental { applies_to };
        NetworksMessage { kind, results_in: applies_to + 1, changes: vec![] }
    }
    fn problem(text: &str) -> NetworkStatus {
        let problem = NetworkProblem { subject: "port".into(), text: text.into(), target: None };
        NetworkStatus { problems: vec![problem], ..NetworkStatus::default() }
    }

    #[test]
    fn only_the_newest_number_is_reported_and_one_report_at_a_time() {
        let mut networks = Networks::default();
        assert_eq!(networks.next_report(Timestamp::ZERO), None, "nothing is known of it yet");
        let turns: Vec<u64> = [whole(4), diff(4), diff(5)]
            .iter()
            .map(|m| networks.receive(m).expect("fits").expect("is new").0)
            .collect();
        assert!(!networks.is_settled());
        networks.applied(turns[0]);
        assert_eq!(networks.next_report(Timestamp::ZERO).expect("is owed").applied, 4);
        networks.applied(turns[1]);
        networks.applied(turns[2]);
        assert_eq!(networks.next_report(Timestamp::ZERO), None, "one is under way");
        networks.taken();
        assert_eq!(networks.next_report(Timestamp::ZERO).expect("is owed").applied, 6);
        networks.taken();
        assert_eq!(networks.next_report(Timestamp::ZERO), None);
        assert!(networks.is_settled());
    }

    #[test]
    fn a_late_answer_of_an_earlier_session_confirms_nothing() {
        let mut networks = Networks::default();
        let (old, _) = networks.receive(&whole(9)).expect("fits").expect("is new");
        networks.interrupted();
        let (new, set) = networks.receive(&whole(2)).expect("fits").expect("is new");
        assert_eq!(set.own.as_ref().map(|own| own.index), Some(7));
        networks.applied(old);
        assert_eq!(networks.next_report(Timestamp::ZERO), None);
        networks.applied(new);
        assert_eq!(networks.next_report(Timestamp::ZERO).expect("is owed").applied, 2);
    }

    #[test]
    fn a_gap_is_reported_once_and_the_set_of_before_stays() {
        let mut networks = Networks::default();
        networks.receive(&whole(1)).expect("fits");
        assert_eq!(networks.receive(&diff(3)), Err(Gap));
        assert_eq!(networks.receive(&diff(4)), Ok(None));
        assert!(networks.set().own.is_some());
        assert!(networks.receive(&whole(7)).expect("fits").is_some());
    }

    #[test]
    fn problems_and_the_description_are_reported_when_they_change_and_once_a_session() {
        let mut networks = Networks::default();
        networks.status(problem("is taken"));
        let report = networks.next_report(Timestamp::ZERO).expect("is owed");
        assert_eq!((report.problems.len(), report.description), (1, None));
        networks.taken();
        let description = NetworkDescription { keys: vec!["k".into()], ..NetworkDescription::default() };
        networks.status(NetworkStatus { description: description.clone(), ..problem("is taken") });
        assert_eq!(
            networks.next_report(Timestamp::ZERO).expect("is owed").description,
            Some(description.clone())
        );
        networks.taken();
        networks.status(NetworkStatus { description: description.clone(), problems: vec![] });
        let report = networks.next_report(Timestamp::ZERO).expect("is owed");
        assert_eq!((report.problems.len(), report.description), (0, None));
        networks.interrupted();
        assert_eq!(networks.next_report(Timestamp::ZERO).expect("is owed").description, Some(description));
    }
    #[test]
    fn a_node_that_was_cut_off_does_not_blame_its_peers() {
        let other = |id: &str| NetworkProblem::of_way_to(id.into(), "is not responding".into());
        let status = |problems: &[NetworkProblem]| NetworkStatus {
            problems: problems.to_vec(),
            ..NetworkStatus::default()
        };
        let at = |seconds| Timestamp::ZERO.plus(Duration::from_secs(seconds));
        let mut networks = Networks::default();
        networks.connected(at(0));
        networks.status(status(&[other("blocked")]));
        assert_eq!(networks.next_report(at(1)), None);
        assert_eq!(networks.wake_at(at(1)), Some(at(35)));
        assert_eq!(networks.next_report(at(35)).expect("is owed").problems, [other("blocked")]);
        networks.taken();
        assert_eq!(networks.wake_at(at(36)), None);

        networks.interrupted();
        networks.status(status(&[other("blocked"), other("far")]));
        networks.connected(at(100));
        let report = networks.next_report(at(100)).expect("is owed");
        assert_eq!(report.problems, [other("blocked")], "this one was silent before");
        networks.taken();
        networks.status(status(&[other("blocked")]));
        assert_eq!((networks.wake_at(at(102)), networks.next_report(at(140))), (None, None));
    }
}
