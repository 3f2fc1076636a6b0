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
