//! Floating addresses and their holders, as results of `swarmctl check`.

use swarm_ctl_cluster::address::summary;
use swarm_proto::v1::AddressEntry;
use swarm_proto::v1::address_entry::State;

use super::finding::{Finding, NodeFacts, Verdict};

/// Returns a result for each address. Without a leader, `entries` are the last known state.
pub(super) fn findings(entries: Vec<AddressEntry>, nodes: &[NodeFacts], has_leader: bool) -> Vec<Finding> {
    let finding = |entry: AddressEntry| {
        let responds = nodes.iter().any(|facts| facts.node.id.as_str() == entry.node_id && facts.responds());
        let (result, rest) = match entry.state() {
            State::Failed => (Verdict::Wrong, String::new()),
            State::Pending => (Verdict::Unknown, String::new()),
            State::Active if !has_leader => (Verdict::Unknown, ", and cannot move without a leader".into()),
            State::Active if !responds => (Verdict::Unknown, ", whose daemon is not responding".into()),
            State::Active if entry.warning.is_empty() => (Verdict::Right, String::new()),
            State::Active => (Verdict::Right, format!("; {}", entry.warning)),
        };
        Finding {
            check: "addresses",
            result,
            found: summary(&entry) + &rest,
            node: entry.node_name,
            remedy: entry.remedy,
        }
    };
    entries.into_iter().map(finding).collect()
}
