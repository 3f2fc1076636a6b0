//! The standby copy of a volume, its failovers, and the snapshot of the last deploy.

use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::MAX_AGE;

use super::Sheet;

fn name(nodes: &[Node], id: NodeId) -> String {
    let name = nodes.iter().find(|node| node.id == id).map(Node::display_name);
    name.filter(|name| !name.is_empty()).map_or_else(|| id.to_string(), str::to_owned)
}

/// Returns the node with the standby copy, and the most that a failover would lose; empty if the volume is to have none.
pub fn standby_copy(volume: &Volume, nodes: &[Node], now: Timestamp) -> String {
    let copy = volume.standby.as_deref().and_then(|standby| Some((standby.node, standby.copy?)));
    let is_blocked = volume.standby.as_ref().is_some_and(|standby| !standby.obstacle.is_empty());
    match copy {
        Some((node, _)) if is_blocked => format!("{}, no failover", name(nodes, node)),
        // The age of a copy that is on time changes each second, so its limit is shown.
        Some((node, copy)) => {
            let seconds = copy.lag(now).max(MAX_AGE).as_millis().div_ceil(1000);
            format!("{}, at most {seconds}s", name(nodes, node))
        }
        None if volume.spec.standby > 0 => "none".to_owned(),
        None => String::new(),
    }
}

/// Returns the lines about snapshots and the standby copy in the summary of a volume. `related`: the other volumes of its
/// services.
pub fn volume_states(volume: &Volume, related: &[&Volume], nodes: &[Node], now: Timestamp) -> String {
    let mut out = Sheet(String::new());
    out.some("Snapshots:", if volume.spec.snapshots { "on" } else { "" });
    if let Some(deploy) = &volume.deploy_snapshot {
        let state = match deploy.error.as_str() {
            "" => format!("{} on {}, taken {}", deploy.id, name(nodes, deploy.node), deploy.taken_at),
            error => format!("none: {error}"),
        };
        out.line("Deploy snapshot:", format!("{state} (stack {})", deploy.stack));
    }
    out.some("Standby:", &standby_copy(volume, nodes, now));
    if let Some(standby) = &volume.standby {
        out.some(" Error:", &standby.error);
        if standby.obstacle != standby.error {
            out.some(" No failover:", &standby.obstacle);
        }
        if standby.extended_until > now {
            out.line(" Leases extended to:", standby.extended_until);
        }
    }
    for (node, failover) in &volume.failovers {
        let (from, to) = (name(nodes, *node), name(nodes, failover.to));
        let seconds = failover.missing.as_millis().div_ceil(1000);
        out.line(
            "Failover:",
            format!("from {from} to {to} at {}, at most {seconds}s are missing", failover.at),
        );
        let newer = match failover.kept_as.as_deref() {
            None => format!("on {from}, which has not returned"),
            Some("") => "none".to_owned(),
            Some(kept) => format!("volume {kept} on {from}"),
        };
        out.line(" Newer data:", newer);
        if let Some(kept) = failover.kept_as.as_deref().filter(|kept| !kept.is_empty()) {
            let mut names = vec![volume.spec.annotations.name.as_str()];
            for other in related {
                if other.failovers.get(node).is_some_and(|its| its.at == failover.at) {
                    names.push(other.spec.annotations.name.as_str());
                }
            }
            out.line(" Return to it:", format!("swarmctl volume restore --id {kept} {}", names.join(" ")));
        }
    }
    out.0
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_types::volume::standby::{Failover, Standby, StandbyCopy};

    use super::*;

    #[test]
    fn a_late_copy_shows_its_age() {
        let mut volume = Volume::default();
        assert_eq!(standby_copy(&volume, &[], Timestamp(0)), "");
        volume.spec.standby = 1;
        volume.standby = Some(Box::new(Standby { node: "n2".into(), ..Standby::default() }));
        assert_eq!(standby_copy(&volume, &[], Timestamp(0)), "none");
        let node = Node { id: "n2".into(), ..swarm_types::testing::node("w2") };
        for (is_current, now, expected) in [
            (false, 3000, "w2, at most 10s"),
            (false, 11_001, "w2, at most 11s"),
            (true, 99_000, "w2, at most 10s"),
        ] {
            let copy = StandbyCopy { taken_at: Timestamp(1000), is_current, ..StandbyCopy::default() };
            volume.standby.as_mut().unwrap().copy = Some(copy);
            assert_eq!(standby_copy(&volume, std::slice::from_ref(&node), Timestamp(now)), expected);
        }
        volume.standby.as_mut().unwrap().obstacle = "full".into();
        assert_eq!(standby_copy(&volume, &[node], Timestamp(0)), "w2, no failover");
    }

    #[test]
    fn a_failover_names_the_loss_and_the_newer_data() {
        let mut volume = Volume::default();
        assert_eq!(volume_states(&volume, &[], &[], Timestamp(0)), "");
        let missing = Duration::from_millis(3100);
        let failover =
            Failover { to: "w2".into(), at: Timestamp(1000), missing, kept_as: Some("db.x".into()) };
        volume.failovers.insert("w1".into(), failover);
        volume.spec.annotations.name = "db".into();
        let mut logs = volume.clone();
        logs.spec.annotations.name = "logs".into();
        assert_eq!(
            volume_states(&volume, &[&logs, &Volume::default()], &[], Timestamp(0)),
            "Failover:               from w1 to w2 at 1970-01-01T00:00:01.000Z, at most 4s are missing\n \
             Newer data:            volume db.x on w1\n \
             Return to it:          swarmctl volume restore --id db.x db logs\n"
        );
    }
}
