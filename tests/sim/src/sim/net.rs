//! Simulated network: reachability, delays and losses.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::IdSource;

/// Index of a host; the user's machine comes after the last one.
pub type Host = usize;

/// Network between the hosts.
#[derive(Debug, Default)]
pub struct Net {
    /// Pairs (from, to) without a connection.
    cuts: BTreeSet<(Host, Host)>,
    /// Lost messages, in thousandths. Streams lose no messages, but delay them.
    pub loss_permille: u64,
    /// Duplicated Raft messages, in thousandths.
    pub twice_permille: u64,
    /// Messages of assignments that are lost, duplicated or late, in thousandths.
    pub unruly_permille: u64,
    /// Longest normal delay in milliseconds.
    pub jitter_ms: u64,
    /// Hosts behind a congested link, and the longest delay that it adds in milliseconds.
    pub congested: BTreeMap<Host, u64>,
}

impl Net {
    /// Blocks messages in one direction.
    pub fn cut(&mut self, from: Host, to: Host) {
        self.cuts.insert((from, to));
    }
    /// Disconnects `host` from all others.
    pub fn cut_off(&mut self, host: Host, hosts: usize) {
        for other in (0..=hosts).filter(|other| *other != host) {
            self.cuts.insert((host, other));
            self.cuts.insert((other, host));
        }
    }
    /// Lets the hosts of `side` reach only each other.
    pub fn split(&mut self, side: &BTreeSet<Host>, hosts: usize) {
        for a in 0..hosts {
            for b in (0..hosts).filter(|b| side.contains(&a) != side.contains(b)) {
                self.cuts.insert((a, b));
            }
        }
    }
    /// Connects `host` again.
    pub fn heal(&mut self, host: Host) {
        self.cuts.retain(|(a, b)| *a != host && *b != host);
        self.congested.remove(&host);
    }
    /// Ends all network faults.
    pub fn heal_all(&mut self) {
        *self = Net::default();
    }
    /// Returns true if nothing is disconnected, lost or congested.
    pub fn is_whole(&self) -> bool {
        self.cuts.is_empty() && self.loss_permille == 0 && self.congested.is_empty()
    }
    /// Returns true if a message would arrive.
    pub fn reaches(&self, from: Host, to: Host) -> bool {
        !self.cuts.contains(&(from, to))
    }
    /// Returns the delay of a message in milliseconds; `None` if it is lost.
    pub fn datagram(&self, from: Host, to: Host, dice: &mut IdSource) -> Option<u64> {
        if !self.reaches(from, to) || dice.below(1000) < self.loss_permille {
            return None;
        }
        Some(self.delay(from, to, dice))
    }
    /// Returns the delay of a part of a stream, which is sent again if it is lost; `None` without a connection.
    pub fn stream(&self, from: Host, to: Host, dice: &mut IdSource) -> Option<u64> {
        if !self.reaches(from, to) {
            return None;
        }
        let again = if dice.below(1000) < self.loss_permille { 200 } else { 0 };
        Some(self.delay(from, to, dice) + again)
    }
    fn delay(&self, from: Host, to: Host, dice: &mut IdSource) -> u64 {
        let longest = self.congested.get(&from).max(self.congested.get(&to)).filter(|_| from != to);
        1 + dice.below(self.jitter_ms + 2 + longest.unwrap_or(&0))
    }
}
