//! Rule about floating addresses that clients do not reach.
//!
//! Reads:   Cluster.addresses, nodes.
//! Writes:  nothing.
//! Never:   reports a move that succeeds.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};

use super::rule::Condition;
use crate::address::{self, status::Status};
use crate::store::View;

/// Time for which a failure lasts before it is an alert. A hook is retried several times meanwhile.
const PATIENCE: Duration = Duration::from_secs(10);
/// The same for a move that has not finished.
const MOVE_PATIENCE: Duration = Duration::from_secs(60);

/// Returns a condition for each address that is not active.
pub(super) fn conditions(view: &View) -> impl Iterator<Item = (AlertKey, Condition)> {
    address::all(view).filter_map(|(addr, address)| {
        let (patience, text) = match address::status::of(view, addr, address) {
            Status::Active => return None,
            Status::Pending(text) => (MOVE_PATIENCE, text),
            Status::Failed(problem, remedy) => (PATIENCE, format!("{problem}. Remedy: {remedy}")),
        };
        let key = AlertKey { kind: AlertKind::FloatingAddress, subject: addr.to_string() };
        Some((key, Condition { name: addr.to_string(), text, patience, tasks: 0 }))
    })
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::Cluster;
    use swarm_types::network::floating::FloatingAddress;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::monitoring::alert::{Measured, Watcher, rule};
    use crate::store::Draft;

    #[test]
    fn a_hook_is_an_alert_while_it_fails() {
        let (addr, mut node) = ([203, 0, 113, 50].into(), testing::node("w1"));
        node.description.network.floating.entry(addr).or_default().is_held = true;
        let mut address = FloatingAddress { holder: node.id, generation: 1, ..FloatingAddress::default() };
        address.spec.hook = "/hook".into();
        let mut draft = Draft::new(View::default(), Timestamp(1));
        draft.put_cluster(Cluster {
            id: "c".into(),
            addresses: [(addr, address)].into(),
            ..Cluster::default()
        });
        draft.put_node(node);
        let mut after = |result| {
            address::control::record_hook(&mut draft, addr, ("w1".into(), 1), &result).unwrap();
            let key = AlertKey { kind: AlertKind::FloatingAddress, subject: addr.to_string() };
            rule::all(&draft, &Measured::default(), &Watcher::default(), Timestamp(1)).remove(&key)
        };
        assert!(
            after(Err("denied".into()))
                .unwrap()
                .text
                .starts_with("its hook failed: denied. Remedy: fix /hook")
        );
        assert_eq!(after(Ok(())), None);
    }
}
