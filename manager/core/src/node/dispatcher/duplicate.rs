//! Duplicate: distinguishes a node that reconnects from a second machine with a copy of its disk.
//!
//! Reads:   registrations and heartbeats.
//! Writes:  nothing but itself.
//! Never:   takes a session from an agent that responds; calls an agent a copy because of a timeout.
//! Start:   [`Duplicates::judge`].
//!
//! An agent has at most one heartbeat in flight. So if two arrive after another agent has begun to register, both agents
//! run at the same time.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

/// Heartbeat period that is requested for a probe, and the time that the agent has to respond.
pub const PROBE_PERIOD: Duration = Duration::from_millis(100);
const PROBE_LIMIT: Duration = Duration::from_secs(2);
/// Time after its last attempt for which a copy is remembered.
const REMEMBERED: Duration = Duration::from_secs(30);

/// An agent that registers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// Random id of this run of the agent.
    pub instance: String,
    /// Source address of its connection, without a port.
    pub addr: String,
    /// True if a leader has refused it as a copy. It must not win the race after a leader change, or a reboot of the original.
    pub is_copy: bool,
}

impl Claim {
    fn is_same(&self, other: &Claim) -> bool {
        self.instance == other.instance
    }
}

/// Start of the wait for heartbeats of the connected agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Probe {
    heartbeats: u64,
    since: Timestamp,
}

/// Decision about a registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The agent gets the session.
    Admit,
    /// Request heartbeats from the connected agent, and judge again with this probe.
    Wait(Probe),
    /// The agent is a copy.
    Refuse,
}

/// The last admitted agent of each node, with its number of heartbeats, and the last refused one.
#[derive(Debug, Clone, Default)]
pub struct Duplicates {
    holders: BTreeMap<NodeId, (Claim, u64)>,
    copies: BTreeMap<NodeId, (Claim, Timestamp)>,
}

impl Duplicates {
    /// Decides on a registration. `is_connected`: the node has a session. `probe`: from the last verdict on this registration.
    pub fn judge(
        &mut self,
        node: NodeId,
        claim: &Claim,
        is_connected: bool,
        probe: Option<Probe>,
        now: Timestamp,
    ) -> Verdict {
        self.copies.retain(|_, (_, at)| now.since(*at) < REMEMBERED);
        let is_known = claim.is_copy || self.copies.get(&node).is_some_and(|(copy, _)| copy.is_same(claim));
        let rival = self.holders.get(&node).filter(|(holder, _)| is_connected && !holder.is_same(claim));
        let verdict = match (rival.map(|(_, heartbeats)| *heartbeats), probe) {
            _ if is_known => Verdict::Refuse,
            (None, _) => Verdict::Admit,
            (Some(heartbeats), Some(probe)) if heartbeats >= probe.heartbeats + 2 => Verdict::Refuse,
            (Some(_), Some(probe)) if now.since(probe.since) < PROBE_LIMIT => Verdict::Wait(probe),
            (Some(heartbeats), Some(probe)) if heartbeats == probe.heartbeats => Verdict::Admit,
            (Some(heartbeats), _) => Verdict::Wait(Probe { heartbeats, since: now }),
        };
        match verdict {
            Verdict::Admit => drop(self.holders.insert(node, (claim.clone(), 0))),
            Verdict::Refuse => drop(self.copies.insert(node, (claim.clone(), now))),
            Verdict::Wait(_) => {}
        }
        verdict
    }

    /// Counts a heartbeat of the node's current session.
    pub fn record_heartbeat(&mut self, node: &NodeId) {
        if let Some((_, heartbeats)) = self.holders.get_mut(node) {
            *heartbeats += 1;
        }
    }

    /// Returns the nodes that have a copy, each with the address of that.
    pub fn copies(&self, now: Timestamp) -> BTreeMap<NodeId, String> {
        let recent = self.copies.iter().filter(|(_, (_, at))| now.since(*at) < REMEMBERED);
        recent.map(|(node, (copy, _))| (*node, copy.addr.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(instance: &str, addr: &str) -> Claim {
        Claim { instance: instance.into(), addr: addr.into(), is_copy: false }
    }

    /// Lets `second` register while `first` is connected, whose heartbeats arrive at these times. Returns the verdict and its time.
    fn contest(all: &mut Duplicates, first: &Claim, second: &Claim, heartbeats: &[u64]) -> (Verdict, u64) {
        let (node, mut probe) = (NodeId::new("n"), None);
        assert_eq!(all.judge(node, first, false, None, Timestamp(0)), Verdict::Admit);
        for ms in 0..10_000 {
            match all.judge(node, second, true, probe, Timestamp(ms)) {
                Verdict::Wait(next) => probe = Some(next),
                verdict => return (verdict, ms),
            }
            if heartbeats.contains(&(ms + 1)) {
                all.record_heartbeat(&node);
            }
        }
        panic!("no verdict");
    }

    #[test]
    fn only_an_agent_that_runs_beside_another_is_a_copy() {
        for (case, first, second, heartbeats, expected) in [
            ("changed address", claim("a", "1"), claim("a", "2"), &[][..], (Verdict::Admit, 0)),
            ("reboot", claim("a", "1"), claim("b", "2"), &[], (Verdict::Admit, 2000)),
            (
                "reboot with a delayed heartbeat",
                claim("a", "1"),
                claim("b", "1"),
                &[50],
                (Verdict::Admit, 4000),
            ),
            (
                "copy behind the same NAT",
                claim("a", "1"),
                claim("b", "1"),
                &[100, 200],
                (Verdict::Refuse, 200),
            ),
            ("slow original", claim("a", "1"), claim("b", "2"), &[1900, 2500, 3000], (Verdict::Refuse, 3000)),
        ] {
            assert_eq!(contest(&mut Duplicates::default(), &first, &second, heartbeats), expected, "{case}");
        }
    }

    #[test]
    fn a_copy_stays_refused_while_the_original_is_away() {
        let (mut all, node, copy) = (Duplicates::default(), NodeId::new("n"), claim("b", "2"));
        contest(&mut all, &claim("a", "1"), &copy, &[100, 200]);
        assert_eq!(all.judge(node, &copy, false, None, Timestamp(5000)), Verdict::Refuse);
        assert_eq!(all.copies(Timestamp(6000)), [(node, "2".to_owned())].into());
        assert_eq!(all.judge(node, &claim("restarted", "2"), false, None, Timestamp(6000)), Verdict::Admit);
        assert!(all.copies(Timestamp(35_000)).is_empty());
        let (mut next_leader, copy) = (Duplicates::default(), Claim { is_copy: true, ..copy });
        assert_eq!(next_leader.judge(node, &copy, false, None, Timestamp(0)), Verdict::Refuse);
    }
}
