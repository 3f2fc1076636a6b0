//! Rule about log collectors that get nothing from a node.
//!
//! Reads:   the errors that nodes report.
//! Writes:  nothing.
//! Never:   raises an alert for each node: a collector that is down affects all of them.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};

use super::Measured;
use super::rule::{Condition, Found};
use crate::monitoring::why::listed;
use crate::store::View;

/// Time for which a collector may be away, as for its own update. The lines wait on the nodes meanwhile.
const PATIENCE: Duration = Duration::from_secs(120);

pub(super) fn conditions(view: &View, measured: &Measured) -> Found {
    let mut found = Found::new();
    for (address, errors) in &measured.log_errors {
        let Some(error) = errors.values().next() else { continue };
        let mut nodes = Vec::from_iter(errors.keys().map(|node| view.node_name(node)));
        nodes.sort();
        let text = format!("{} cannot send logs to it: {error}", listed(&nodes));
        let key = AlertKey { kind: AlertKind::LogCollector, subject: address.clone() };
        found.insert(key, Condition { name: address.clone(), text, patience: PATIENCE, tasks: 0 });
    }
    found
}
