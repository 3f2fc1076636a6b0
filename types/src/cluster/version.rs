//! The cluster version: the release whose API a cluster has. See `docs/upgrading.md`.
//!
//! Related: `manager/core/src/node/version.rs` raises it, and `proto/src/stamps.rs` finds the version that a request needs.

use std::fmt;

use crate::node::{Node, NodeState, Role};

/// Names of the releases, from [`Version::FIRST`] on.
const RELEASES: [&str; 2] = ["0.6.0", "0.7.0"];

/// Number of a release. Each has the next one, and 0 is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Version(pub u32);

impl Version {
    /// Oldest version that a cluster or an API client can have.
    pub const FIRST: Version = Version(7);
    /// Version of this release.
    pub const CURRENT: Version = Version(8);
    /// The only other version whose nodes work beside those of this release.
    pub const PREVIOUS: Version = Version(Version::CURRENT.0 - 1);

    /// Returns the version that applies in a cluster which has stored this one. No older node is admitted, so none lacks more.
    #[must_use]
    pub fn effective(self) -> Version {
        self.max(Version::PREVIOUS)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.checked_sub(Version::FIRST.0).map(|at| RELEASES.get(at as usize)) {
            Some(Some(name)) => f.write_str(name),
            Some(None) => write!(f, "newer than {}", Version::CURRENT),
            None => write!(f, "older than {}", Version::FIRST),
        }
    }
}

/// Returns the refusal of a node that runs `release` in a cluster of the version `needed`.
pub fn too_old(name: &str, release: &dyn fmt::Display, needed: Version) -> String {
    format!(
        "node {name} runs swarmd {release}, but the cluster needs {needed}: install it with swarmctl upgrade"
    )
}

/// Returns the refusal that a node gets when it connects, judged by its last report.
pub fn refusal(node: &Node, cluster: Version) -> Option<String> {
    let release = &node.description.engine_version;
    let is_refused =
        !release.is_empty() && node.description.version < cluster && node.status.state != NodeState::Ready;
    is_refused.then(|| too_old(node.display_name(), release, cluster))
}

/// True if a node keeps its cluster from rising to the version of this release.
pub fn holds_back(node: &Node) -> bool {
    let is_older = node.description.version < Version::CURRENT;
    match node.status.state {
        NodeState::Ready => is_older,
        // Its report may be outdated, such as one in a restored backup.
        NodeState::Unknown => true,
        NodeState::Down => is_older && [node.role, node.spec.role].contains(&Role::Manager),
    }
}

/// Returns the refusal of something that needs the version of this release before the cluster has it.
pub fn too_early<'a>(what: &str, nodes: impl IntoIterator<Item = &'a Node>) -> String {
    /// Most nodes that are named.
    const NAMED: usize = 10;
    let (older, silent): (Vec<&Node>, Vec<&Node>) = nodes
        .into_iter()
        .filter(|node| holds_back(node))
        .partition(|node| node.description.version < Version::CURRENT);
    let names = |nodes: &[&Node]| {
        let mut names = Vec::from_iter(nodes.iter().map(|node| node.display_name()));
        names.sort_unstable();
        match names.split_at_checked(NAMED) {
            Some((named, rest @ [_, ..])) => format!("{} and {} more", named.join(", "), rest.len()),
            _ => names.join(", "),
        }
    };
    let step = match (&older[..], &silent[..]) {
        ([_, ..], _) => format!("upgrade or remove {}", names(&older)),
        ([], [_, ..]) => format!("wait for {} to be ready or down", names(&silent)),
        ([], []) => "try again in a moment".to_owned(),
    };
    format!("{what} needs swarmd {} on all nodes: {step}", Version::CURRENT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn at(mut node: Node, version: Version, state: NodeState) -> Node {
        (node.description.version, node.description.engine_version) = (version, version.to_string());
        node.status.state = state;
        node
    }

    #[test]
    fn the_current_version_is_that_of_the_programs() {
        assert_eq!(Version::CURRENT.to_string(), env!("CARGO_PKG_VERSION"));
        assert_eq!(Version(Version::CURRENT.0 + 1).to_string(), format!("newer than {}", Version::CURRENT));
        assert_eq!(Version(3).to_string(), "older than 0.6.0");
        assert_eq!(
            [Version(3), Version::CURRENT].map(Version::effective),
            [Version::PREVIOUS, Version::CURRENT]
        );
    }

    #[test]
    fn only_a_worker_that_is_down_may_be_older() {
        let (old, new) = (Version::PREVIOUS, Version::CURRENT);
        for (node, version, state, holds) in [
            (testing::node("w"), old, NodeState::Ready, true),
            (testing::node("w"), new, NodeState::Ready, false),
            (testing::node("w"), new, NodeState::Unknown, true),
            (testing::node("w"), old, NodeState::Down, false),
            (testing::manager("m"), old, NodeState::Down, true),
            (testing::manager("m"), new, NodeState::Down, false),
        ] {
            assert_eq!(holds_back(&at(node, version, state)), holds, "{version} {state:?}");
        }
    }

    #[test]
    fn a_refusal_names_the_nodes_and_the_step() {
        let node = |name: &str, version, state| at(testing::node(name), version, state);
        let step = |nodes: &[Node]| too_early("x", nodes).split_once(": ").unwrap().1.to_owned();
        let silent = node("w3", Version::CURRENT, NodeState::Unknown);
        let older = ["w2", "w1"].map(|name| node(name, Version::PREVIOUS, NodeState::Ready));
        assert_eq!(step(&[&older[..], std::slice::from_ref(&silent)].concat()), "upgrade or remove w1, w2");
        assert_eq!(step(&[silent]), "wait for w3 to be ready or down");
        assert!(step(&vec![older[0].clone(); 12]).ends_with("w2 and 2 more"));
        let down = node("w1", Version::PREVIOUS, NodeState::Down);
        assert!(refusal(&down, Version::CURRENT).is_some() && refusal(&down, Version::PREVIOUS).is_none());
    }
}
