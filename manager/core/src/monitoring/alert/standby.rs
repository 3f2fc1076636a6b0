//! Rules about the pools of nodes, standby copies and failovers.
//!
//! Reads:   volumes, nodes; the pools that nodes report.
//! Writes:  nothing.
//! Never:   wants a standby copy of a volume without data.
//! Start:   [`conditions`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::standby::{Failover, MAX_AGE};

use super::rule::Condition;
use super::{Measured, Pool};
use crate::store::View;

/// Time for which a copy is late before that is an alert.
const LATE_FOR: Duration = Duration::from_secs(30);
/// Least time for which a failover is an alert.
const FAILOVER_FOR: Duration = Duration::from_secs(3600);
/// Least free bytes of a pool, beside a tenth of its size.
const POOL_FREE_BYTES: u64 = 1 << 30;

/// Returns the conditions that are met.
pub(super) fn conditions(view: &View, measured: &Measured, now: Timestamp) -> Vec<(AlertKey, Condition)> {
    let mut found = Vec::new();
    let mut add = |kind: AlertKind, subject: String, name: &str, patience: Duration, text: String| {
        found.push((
            AlertKey { kind, subject },
            Condition { name: name.to_owned(), text, patience, tasks: 0 },
        ));
    };
    for (node, pool) in &measured.pools {
        if let Some(text) = of_pool(pool) {
            add(AlertKind::VolumePool, node.to_string(), &view.node_name(node), Duration::ZERO, text);
        }
    }
    for volume in view.volumes() {
        let name = &volume.spec.annotations.name;
        if let Some(text) = late(view, volume, now) {
            add(AlertKind::StandbyLate, volume.id.to_string(), name, LATE_FOR, text);
        }
        for (from, failover) in &volume.failovers {
            let is_awaited = failover.kept_as.is_none() && view.node(from).is_some();
            if is_awaited || now.since(failover.at) < FAILOVER_FOR {
                // Each failover loses data, so each has a message.
                let subject = format!("{}.{}", volume.id, failover.at.0);
                add(
                    AlertKind::Failover,
                    subject,
                    name,
                    Duration::ZERO,
                    failed_over(view, name, from, failover),
                );
            }
        }
    }
    found
}

fn of_pool(pool: &Pool) -> Option<String> {
    if !pool.error.is_empty() {
        return Some(format!("its volume pool is not mounted or cannot grow: {}", pool.error));
    }
    let least = POOL_FREE_BYTES.max(pool.used_bytes.saturating_add(pool.free_bytes) / 10);
    (pool.free_bytes < least).then(|| {
        let megabytes = pool.free_bytes / 1_000_000;
        format!(
            "its volume pool has {megabytes} MB left, and the oldest snapshots are deleted first: free up \
             disk space"
        )
    })
}

fn late(view: &View, volume: &Volume, now: Timestamp) -> Option<String> {
    let standby = volume.standby.as_deref().filter(|_| volume.newest().is_some())?;
    let state = match standby.copy.map(|copy| copy.lag(now)) {
        Some(lag) if lag <= MAX_AGE => {
            return (!standby.obstacle.is_empty())
                .then(|| format!("it cannot fail over: {}", standby.obstacle));
        }
        Some(lag) => {
            format!("its standby copy on {} is {} s old", view.node_name(&standby.node), seconds(lag))
        }
        None if standby.node.is_empty() => {
            "it has no standby copy, and no node is available for one".to_owned()
        }
        None => format!("it has no standby copy on {} yet", view.node_name(&standby.node)),
    };
    Some(if standby.error.is_empty() { state } else { format!("{state}: {}", standby.error) })
}

fn failed_over(view: &View, name: &str, from: &NodeId, failover: &Failover) -> String {
    let (from, to, missing) = (view.node_name(from), view.node_name(&failover.to), seconds(failover.missing));
    let rest = match failover.kept_as.as_deref() {
        None => {
            // An alert keeps its first text, which must stay true after the node has returned.
            format!(". `swarmctl volume inspect --pretty {name}` shows where the newer data of {from} is")
        }
        Some("") => String::new(),
        Some(kept) => format!(". The newer data is in volume {kept} on {from}"),
    };
    format!(
        "{from} was lost, and tasks continue with the standby copy on {to}: at most {missing} s are missing{rest}"
    )
}

fn seconds(time: Duration) -> u128 {
    time.as_millis().div_ceil(1000)
}

#[cfg(test)]
mod tests {
    use swarm_types::testing;
    use swarm_types::volume::VolumeCopy;
    use swarm_types::volume::standby::{Standby, StandbyCopy};

    use super::*;
    use crate::store::Draft;

    /// Returns the texts about a volume at this second.
    fn texts(mut volume: Volume, second: u64) -> Vec<String> {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        draft.put_node(testing::node("w1"));
        draft.put_node(testing::node("w2"));
        (volume.id, volume.spec.annotations.name) = ("v".into(), "data".into());
        volume.copies.insert("w1".into(), VolumeCopy { started_at: Timestamp(1), ..VolumeCopy::default() });
        draft.put_volume(volume);
        let found = conditions(&draft, &Measured::default(), Timestamp(second * 1000));
        found.into_iter().map(|(_, condition)| condition.text).collect()
    }

    #[test]
    fn a_pool_needs_a_gibibyte_and_a_tenth() {
        let pool = |used: u64, free: u64| Pool {
            used_bytes: used << 29,
            free_bytes: free << 29,
            error: String::new(),
        };
        let is_short =
            [(0, 1), (0, 2), (90, 10), (91, 9)].map(|(used, free)| of_pool(&pool(used, free)).is_some());
        assert_eq!(is_short, [true, false, false, true]);
        assert!(of_pool(&Pool { error: "damaged".into(), ..pool(0, 9) }).unwrap().ends_with(": damaged"));
    }

    #[test]
    fn a_copy_is_late_after_ten_seconds_of_use() {
        let with = |copy: Option<StandbyCopy>| {
            let standby = Standby { node: "w2".into(), copy, error: "full".into(), ..Standby::default() };
            Volume { standby: Some(Box::new(standby)), ..Volume::default() }
        };
        let copy = StandbyCopy::default();
        assert!(texts(with(Some(copy)), 10).is_empty());
        assert_eq!(texts(with(Some(copy)), 11), ["its standby copy on w2 is 11 s old: full"]);
        assert!(texts(with(Some(StandbyCopy { is_current: true, ..copy })), 99).is_empty());
        assert_eq!(texts(with(None), 1), ["it has no standby copy on w2 yet: full"]);
    }

    #[test]
    fn an_obstacle_is_an_alert_although_the_copy_is_on_time() {
        let standby =
            Standby { copy: Some(StandbyCopy::default()), obstacle: "full".into(), ..Standby::default() };
        let volume = Volume { standby: Some(Box::new(standby)), ..Volume::default() };
        assert_eq!(texts(volume, 1), ["it cannot fail over: full"]);
    }

    #[test]
    fn a_failover_lasts_an_hour_and_until_the_node_returns() {
        let with = |kept_as: Option<String>| {
            let missing = Duration::from_millis(3200);
            let failover = Failover { to: "w2".into(), at: Timestamp(0), missing, kept_as };
            Volume { failovers: [(NodeId::new("w1"), failover)].into(), ..Volume::default() }
        };
        assert!(texts(with(None), 9000)[0].contains("on w2: at most 4 s are missing"));
        assert!(texts(with(None), 9000)[0].ends_with("shows where the newer data of w1 is"));
        assert!(texts(with(Some("old".into())), 3599)[0].ends_with("in volume old on w1"));
        assert!(texts(with(Some("old".into())), 3600).is_empty());
    }
}
