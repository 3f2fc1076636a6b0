//! Layer offers: what other nodes may read from this one.
//!
//! Reads:   offers that the leader has requested.
//! Writes:  nothing.
//! Never:   extends an offer because it is used: only the leader does.
//! Start:   [`Offers::allows`].

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::time::Timestamp;

/// Time in which a node may begin to read what was offered.
const LIFETIME: Duration = Duration::from_secs(60);

/// Content of an offer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    /// The manifests and layers of the image with this name.
    Image(String),
    /// The layer of a build step, by its diff ID.
    Layer(String),
    /// A snapshot of the volume with this name.
    Snapshot(String, SnapshotId),
}

/// Offers of this node, each with the time at which it was made.
#[derive(Debug, Default)]
pub struct Offers(BTreeMap<(NodeId, Content), Timestamp>);

impl Offers {
    /// Offers `content` to `node`, or renews the offer.
    pub fn add(&mut self, node: NodeId, content: Content, now: Timestamp) {
        self.0.retain(|_, at| is_valid(*at, now));
        self.0.insert((node, content), now);
    }

    /// True if `node` may begin to read `content`.
    pub fn allows(&self, node: NodeId, content: Content, now: Timestamp) -> bool {
        self.0.get(&(node, content)).is_some_and(|at| is_valid(*at, now))
    }

    /// True if any node may begin to read anything.
    pub fn is_open(&self, now: Timestamp) -> bool {
        self.0.values().any(|at| is_valid(*at, now))
    }
}

fn is_valid(made_at: Timestamp, now: Timestamp) -> bool {
    now.since(made_at) < LIFETIME
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offer_is_for_one_node_one_image_and_one_minute() {
        let image = |name: &str| Content::Image(name.to_owned());
        let mut offers = Offers::default();
        assert!(!offers.is_open(Timestamp(1000)));
        offers.add("w1".into(), image("web:1"), Timestamp(1000));
        assert!(offers.allows("w1".into(), image("web:1"), Timestamp(60_999)));
        assert!(!offers.allows("w2".into(), image("web:1"), Timestamp(1000)));
        assert!(!offers.allows("w1".into(), image("web:2"), Timestamp(1000)));
        assert!(!offers.allows("w1".into(), image("web:1"), Timestamp(61_000)));
        assert!(!offers.allows("w1".into(), Content::Layer("web:1".into()), Timestamp(1000)));
        assert!(offers.is_open(Timestamp(60_999)) && !offers.is_open(Timestamp(61_000)));
        offers.add("w1".into(), image("web:1"), Timestamp(31_000));
        assert!(offers.allows("w1".into(), image("web:1"), Timestamp(61_000)), "renewed");
    }
}
