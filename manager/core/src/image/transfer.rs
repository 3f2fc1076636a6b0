//! Image transfers: the source from which each node fetches an image.
//!
//! Reads:   reports of the nodes that fetch an image, and the nodes that were found to have it.
//! Writes:  nothing in the store: a new leader rebuilds all of it from the next reports.
//! Never:   checks whether a node may have the image ([`may_have`](crate::image::source::may_have)); assigns a cycle.
//! Start:   [`Transfers::report`].
//!
//! A node sends on what it receives, so the nodes form a chain behind the registry or behind a node that has the image.
//! Each link carries one copy, all at the same time. Leaves are nodes that others should not depend on: the leader, and
//! nodes that are slow, unreachable or have failed. They are moved to the end of a chain.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

/// Most nodes that receive an image from one node at a time.
const RECEIVERS_MAX: usize = 3;
/// Number of nodes pulling an image from which on another one prefers a busy or slow node to the registry.
const PULLS_MAX: usize = 2;
/// Time without a report after which a node no longer counts as fetching.
const SILENCE: Duration = Duration::from_secs(10);
/// Time without a report after which the holders of an image are looked up again.
const IDLE: Duration = Duration::from_secs(60);
/// Time for which a node that another one could not connect to is no source: mostly a firewall closes its port.
const UNREACHABLE: Duration = Duration::from_secs(3600);
/// Age at which an offer is renewed: half of its lifetime on the node.
const RENEWAL: Duration = Duration::from_secs(30);
/// A link is slow if it carries less than [`SLOW_BYTES`] in this time, while its source has that many more.
const RATE_WINDOW: Duration = Duration::from_secs(10);
const SLOW_BYTES: u64 = 5_000_000;
/// Shortest time between two searches for an image on all nodes.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// Name of an image as tasks have it, and the platform for which it is fetched.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageKey {
    /// Name of the image.
    pub image: String,
    /// Operating system and architecture, as in `linux/amd64`.
    pub platform: String,
}

/// State of a node that needs an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It has no source.
    Searching,
    /// It receives from this node.
    Fetching(NodeId),
    /// It receives from the registry.
    Pulling,
    /// This node has stopped sending, or has sent wrong data.
    Broken(NodeId),
    /// No connection to this node could be opened.
    Unreachable(NodeId),
    /// It has the image.
    Complete,
    /// It has stopped without the image.
    Ended,
}

/// Report of a node that needs an image.
#[derive(Debug, Clone)]
pub struct Report {
    /// The reporting node.
    pub node: NodeId,
    /// Digest of the image: a tag may get another one while nodes still fetch the former.
    pub digest: String,
    /// State of the node.
    pub state: State,
    /// Bytes of the compressed layers that the node has.
    pub received_bytes: u64,
    /// Bytes of all compressed layers; 0: not known yet.
    pub size_bytes: u64,
    /// False if the registry has failed, or is not to be used.
    pub may_pull: bool,
}

/// Source that a node is to use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignment {
    /// The node from which it fetches already.
    Unchanged(NodeId),
    /// A node that first has to offer the image to it, or to renew its offer.
    Offer(NodeId),
    /// The registry.
    Registry,
}

/// All transfers of images that the leader coordinates.
#[derive(Debug, Default)]
pub struct Transfers {
    by_image: BTreeMap<ImageKey, Transfer>,
    /// Time of the failed connection to each node.
    unreachable: BTreeMap<NodeId, Timestamp>,
    expired_at: Timestamp,
}

#[derive(Debug, Default)]
struct Transfer {
    members: BTreeMap<NodeId, Member>,
    used_at: Timestamp,
    searched_at: Option<Timestamp>,
}

/// A node that has the image, or fetches it.
#[derive(Debug, Default)]
struct Member {
    digest: String,
    is_complete: bool,
    /// None: it is complete, or gets the image from the registry or through the leader.
    source: Option<NodeId>,
    received_bytes: u64,
    /// Number of nodes that have got the image from it.
    copies: u32,
    is_slow: bool,
    has_failed: bool,
    reported_at: Timestamp,
    offered_at: Timestamp,
    /// Start of the measurement of its rate, and the bytes that it had then.
    window: (Timestamp, u64),
}

/// Quality of a node as a source, the best first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// No leaf, and it sends to leaves at most.
    Free,
    /// The leader or a slow holder, which sends to leaves at most.
    Spare,
    /// It shares its link with another chain.
    Busy,
    /// It is slow and lacks a part of the image.
    Slow,
}

impl Transfers {
    /// Removes nodes that no longer report, and transfers that have ended. To be called before the other functions.
    pub fn expire(&mut self, now: Timestamp) {
        if now.since(self.expired_at) < Duration::from_secs(1) {
            return;
        }
        self.expired_at = now;
        self.unreachable.retain(|_, at| now.since(*at) < UNREACHABLE);
        self.by_image.retain(|_, transfer| now.since(transfer.used_at) < IDLE);
        for transfer in self.by_image.values_mut() {
            transfer
                .members
                .retain(|_, member| member.is_complete || now.since(member.reported_at) < SILENCE);
        }
    }

    /// True if another node than `to` has or fetches the image, and has not failed as a source.
    pub fn has_source(&self, key: &ImageKey, to: &NodeId) -> bool {
        self.by_image.get(key).is_some_and(|transfer| {
            transfer.members.iter().any(|(id, member)| id != to && !member.has_failed)
        })
    }

    /// True if all nodes are to be searched for the image now: no holder is known, and the last search is not recent.
    pub fn begin_search(&mut self, key: &ImageKey, now: Timestamp) -> bool {
        let transfer = transfer_of(&mut self.by_image, key, now);
        let has_holder = transfer.members.values().any(|member| member.is_complete && !member.has_failed);
        let is_due = !has_holder && transfer.searched_at.is_none_or(|at| now.since(at) >= SEARCH_PAUSE);
        if is_due {
            transfer.searched_at = Some(now);
        }
        is_due
    }

    /// Records a node that was found to have the image.
    pub fn add_holder(&mut self, key: &ImageKey, node: NodeId, digest: &str, now: Timestamp) {
        let member = transfer_of(&mut self.by_image, key, now).members.entry(node).or_default();
        if !member.is_complete || member.has_failed || member.digest != digest {
            *member = Member::holder(digest);
        }
    }

    /// Records a report, and returns the source of the node. None: there is none, or the node needs none any more.
    pub fn report(
        &mut self,
        key: &ImageKey,
        report: &Report,
        leader: NodeId,
        now: Timestamp,
    ) -> Option<Assignment> {
        if let State::Unreachable(node) = report.state {
            self.unreachable.insert(node, now);
        }
        let transfer = transfer_of(&mut self.by_image, key, now);
        transfer.record(report, now);
        match report.state {
            State::Complete | State::Ended => return None,
            State::Pulling => return Some(Assignment::Registry),
            State::Searching | State::Fetching(_) | State::Broken(_) | State::Unreachable(_) => {}
        }
        let choice = Choice { members: &transfer.members, unreachable: &self.unreachable, leader };
        let source = choice.source_for(report);
        let member = transfer.members.get_mut(&report.node)?;
        let is_kept = member.source == source;
        member.set_source(source, now);
        let Some(source) = source else { return report.may_pull.then_some(Assignment::Registry) };
        if is_kept && now.since(member.offered_at) < RENEWAL {
            return Some(Assignment::Unchanged(source));
        }
        member.offered_at = now;
        Some(Assignment::Offer(source))
    }
}

fn transfer_of<'a>(
    all: &'a mut BTreeMap<ImageKey, Transfer>,
    key: &ImageKey,
    now: Timestamp,
) -> &'a mut Transfer {
    let transfer = all.entry(key.clone()).or_default();
    transfer.used_at = now;
    transfer
}

impl Transfer {
    fn record(&mut self, report: &Report, now: Timestamp) {
        let source = match report.state {
            State::Ended => return drop(self.members.remove(&report.node)),
            State::Complete => return self.complete(report),
            State::Searching => {
                self.members.remove(&report.node);
                None
            }
            State::Pulling => None,
            State::Fetching(source) => {
                // A new leader may not have seen the source yet. Its own report corrects this.
                self.members.entry(source).or_insert_with(|| Member::holder(&report.digest));
                Some(source)
            }
            State::Broken(source) | State::Unreachable(source) => {
                self.members.entry(source).or_insert_with(|| Member::holder(&report.digest)).has_failed =
                    true;
                None
            }
        };
        let member = self.members.entry(report.node).or_default();
        if member.is_complete || member.digest != report.digest {
            let window = (now, report.received_bytes);
            *member = Member { digest: report.digest.clone(), window, ..Member::default() };
        }
        (member.received_bytes, member.reported_at) = (report.received_bytes, now);
        member.set_source(source, now);
        if matches!(report.state, State::Fetching(_) | State::Pulling) {
            self.measure(report, source, now);
        }
    }

    fn complete(&mut self, report: &Report) {
        let former = self.members.remove(&report.node).unwrap_or_default();
        if let Some(source) = former.source.and_then(|source| self.members.get_mut(&source)) {
            source.copies += 1;
        }
        let holder =
            Member { copies: former.copies, is_slow: former.is_slow, ..Member::holder(&report.digest) };
        self.members.insert(report.node, holder);
    }

    /// Marks both ends of a slow link, because either may be the cause.
    fn measure(&mut self, report: &Report, source: Option<NodeId>, now: Timestamp) {
        let sender = source.and_then(|source| self.members.get(&source));
        let available = sender.filter(|sender| !sender.is_complete).map_or(u64::MAX, |s| s.received_bytes);
        let Some(member) = self.members.get_mut(&report.node) else { return };
        let (since, bytes_before) = member.window;
        if now.since(since) < RATE_WINDOW {
            return;
        }
        member.window = (now, report.received_bytes);
        let is_unpacking = report.size_bytes > 0 && report.received_bytes >= report.size_bytes;
        let is_slow = report.received_bytes.saturating_sub(bytes_before) < SLOW_BYTES
            && available.saturating_sub(report.received_bytes) >= SLOW_BYTES;
        // A node that is slow with its next source too is the cause itself.
        if !is_slow || is_unpacking || member.is_slow {
            return;
        }
        member.is_slow = true;
        if let Some(sender) = source.and_then(|source| self.members.get_mut(&source)) {
            sender.is_slow = true;
        }
    }
}

impl Member {
    fn holder(digest: &str) -> Member {
        Member { digest: digest.to_owned(), is_complete: true, ..Member::default() }
    }

    fn set_source(&mut self, source: Option<NodeId>, now: Timestamp) {
        if self.source != source {
            (self.source, self.window) = (source, (now, self.received_bytes));
        }
    }
}

/// All that the choice of a source depends on.
struct Choice<'a> {
    members: &'a BTreeMap<NodeId, Member>,
    unreachable: &'a BTreeMap<NodeId, Timestamp>,
    leader: NodeId,
}

/// The other nodes that receive from a node.
#[derive(Clone, Copy, Default)]
struct Receivers {
    count: usize,
    has_chain: bool,
}

impl Choice<'_> {
    /// Returns the best node; none if there is none, or the registry is better.
    fn source_for(&self, report: &Report) -> Option<NodeId> {
        let own = self.members.get(&report.node)?;
        let others = || self.members.iter().filter(|(id, _)| **id != report.node);
        let mut receivers: BTreeMap<NodeId, Receivers> = BTreeMap::new();
        for (id, member) in others().filter(|(_, member)| !member.has_failed) {
            let Some(source) = member.source else { continue };
            let of_source = receivers.entry(source).or_default();
            of_source.count += 1;
            of_source.has_chain |= !self.is_leaf(id, member);
        }
        let mut ranked = Vec::new();
        for (id, member) in others().filter(|(id, member)| self.is_usable(id, member)) {
            let receivers = receivers.get(id).copied().unwrap_or_default();
            if member.digest == report.digest && receivers.count < RECEIVERS_MAX {
                let load = (self.class(id, member, receivers), receivers.count, own.source != Some(*id));
                ranked.push((load, !member.is_complete, member.copies, Reverse(member.received_bytes), *id));
            }
        }
        ranked.sort_unstable();
        let mut ranked = ranked.into_iter().map(|((class, ..), .., id)| (class, id));
        let (class, best) = ranked.find(|(_, id)| !self.is_behind(*id, report.node))?;
        let running_pulls =
            others().filter(|(_, member)| !member.is_complete && member.source.is_none()).count();
        let is_registry_better = match class {
            Class::Free => false,
            Class::Spare => self.members.get(&best).is_some_and(|member| member.is_slow),
            // A leaf would take the pull from a node that can begin a chain.
            Class::Busy | Class::Slow => !self.is_leaf(&report.node, own),
        };
        let pulls = is_registry_better && report.may_pull && running_pulls < PULLS_MAX;
        (!pulls).then_some(best)
    }

    fn is_usable(&self, id: &NodeId, member: &Member) -> bool {
        !member.has_failed && !self.unreachable.contains_key(id)
    }

    fn is_leaf(&self, id: &NodeId, member: &Member) -> bool {
        *id == self.leader || member.is_slow || !self.is_usable(id, member)
    }

    fn class(&self, id: &NodeId, member: &Member, receivers: Receivers) -> Class {
        if member.is_slow && !member.is_complete {
            Class::Slow
        } else if receivers.has_chain {
            Class::Busy
        } else if self.is_leaf(id, member) {
            Class::Spare
        } else {
            Class::Free
        }
    }

    /// True if `node` receives from `first`, directly or through others.
    fn is_behind(&self, node: NodeId, first: NodeId) -> bool {
        let sources = std::iter::successors(Some(node), |node| self.members.get(node)?.source);
        // Reports are not trusted: they may describe a cycle.
        sources.take(self.members.len()).any(|source| source == first)
    }
}

#[cfg(test)]
mod tests;
