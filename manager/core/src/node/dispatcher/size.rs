//! Size: the timing of a large cluster, in which each message of each node adds up at the leader.
//!
//! Reads:   the number of nodes, the cluster's heartbeat period.
//! Writes:  nothing.
//! Never:   changes anything in a cluster of up to [`LARGE`] nodes, or a period other than the default.
//! Start:   [`heartbeat_period`].

use std::time::Duration;

use swarm_types::defaults::HEARTBEAT_PERIOD;

use crate::store::View;

/// Number of nodes above which a cluster is large.
pub const LARGE: usize = 200;
/// The period of a large cluster is at least the first number of seconds and at most the second. It grows by one for each
/// [`NODES_PER_SECOND`], which limits the heartbeats to about a thousand a second.
const SECONDS: [u64; 2] = [2, 10];
const NODES_PER_SECOND: u64 = 1500;

/// True if the cluster has more than [`LARGE`] nodes, in any state.
pub fn is_large(view: &View) -> bool {
    view.node_count() > LARGE
}

/// Returns the time over which nodes spread their reconnects; zero unless the cluster is large.
pub fn spread(view: &View) -> Duration {
    let seconds = (SECONDS[0] + view.node_count() as u64 / NODES_PER_SECOND).min(SECONDS[1]);
    Duration::from_secs(if is_large(view) { seconds } else { 0 })
}

/// Returns the heartbeat period in effect. Clients send the whole spec with each update, so a period that equals the default
/// counts as not set.
pub fn heartbeat_period(view: &View) -> Duration {
    match view.cluster().map(|cluster| cluster.spec.heartbeat_period) {
        Some(period) if period != HEARTBEAT_PERIOD => period,
        Some(_) | None => HEARTBEAT_PERIOD.max(spread(view)),
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::cluster::Cluster;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::store::Draft;

    #[test]
    fn the_default_period_grows_above_200_nodes() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        for (nodes, period, spreads) in [(200, 1, 0), (201, 2, 2), (1499, 2, 2), (2003, 3, 3), (5003, 5, 5)] {
            for n in draft.node_count()..nodes {
                draft.put_node(testing::node(&format!("n{n}")));
            }
            assert_eq!(
                [heartbeat_period(&draft), spread(&draft)],
                [period, spreads].map(Duration::from_secs),
                "{nodes}"
            );
        }
        let mut cluster = Cluster::default();
        cluster.spec.heartbeat_period = Duration::from_millis(1500);
        draft.put_cluster(cluster);
        assert_eq!((heartbeat_period(&draft).as_millis(), spread(&draft).as_secs()), (1500, 5));
    }
}
