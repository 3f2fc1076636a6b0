//! [`Metrics`]: latencies and counts of a manager's calls and control loops.
//!
//! Labels have a fixed set of values, or name a manager, so that the number of series does not grow with the cluster.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, Opts};
use swarm_manager_core::store::{Event, Object};
use swarm_manager_raft::node::LATENCY_BUCKETS;
use swarm_types::id::NodeId;
use swarm_types::task::state::TaskState;

use crate::shared::Shared;

/// Upper bounds in seconds. A start may include the pull of a large image.
const START_BUCKETS: [f64; 12] = [0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0, 300.0];
const VALID: &str = "names and buckets of metrics are valid";

/// Metrics since the start of the manager.
pub(crate) struct Metrics {
    /// By method and code.
    pub(crate) calls: IntCounterVec,
    /// By method.
    pub(crate) call_duration: HistogramVec,
    pub(crate) pass_duration: Histogram,
    task_start: Histogram,
    /// Usual duration of a write to the Raft log, as each other manager has last reported it.
    log_syncs: Mutex<BTreeMap<NodeId, Duration>>,
}

impl Default for Metrics {
    fn default() -> Self {
        let latency = |name, help| HistogramOpts::new(name, help).buckets(LATENCY_BUCKETS.into());
        let calls =
            Opts::new("swarm_manager_requests_total", "Completed gRPC calls, by method and status code.");
        let call_duration = latency(
            "swarm_manager_request_duration_seconds",
            "Time from a gRPC call to its response headers.",
        );
        let pass =
            latency("swarm_manager_pass_duration_seconds", "Time of a pass of the leader's control loops.");
        let start = HistogramOpts::new(
            "swarm_task_start_duration_seconds",
            "Time from the creation of a task until it runs.",
        );
        Metrics {
            calls: IntCounterVec::new(calls, &["method", "code"]).expect(VALID),
            call_duration: HistogramVec::new(call_duration, &["method"]).expect(VALID),
            pass_duration: Histogram::with_opts(pass).expect(VALID),
            task_start: Histogram::with_opts(start.buckets(START_BUCKETS.into())).expect(VALID),
            log_syncs: Mutex::default(),
        }
    }
}

impl Metrics {
    /// Records the tasks that have begun to run. Only the leader calls this, so that a sum counts each task once.
    pub(crate) fn record_starts(&self, events: &[Event]) {
        for event in events {
            if let Event::Updated { old: Object::Task(old), new: Object::Task(new) } = event
                && old.status.state < TaskState::Running
                && new.status.state == TaskState::Running
            {
                self.task_start.observe(new.status.running_since.since(new.meta.created_at).as_secs_f64());
            }
        }
    }

    pub(crate) fn record_log_sync(&self, manager: NodeId, duration: Duration) {
        swarm_sys::lock(&self.log_syncs).insert(manager, duration);
    }
}

/// Returns the usual duration of a write to the Raft log for each manager that answers.
pub(crate) fn log_syncs(shared: &Shared) -> BTreeMap<NodeId, Duration> {
    let members = shared.raft.status().members;
    let mut syncs = swarm_sys::lock(&shared.metrics.log_syncs).clone();
    syncs.retain(|node, _| members.iter().any(|one| one.reachable && one.member.node_id == *node));
    syncs.insert(shared.node, shared.raft.metrics().recent_sync(Instant::now()));
    syncs
}

/// Returns the current values of a manager. Families may be empty.
pub(crate) fn collect(shared: &Shared) -> Vec<MetricFamily> {
    let Metrics { calls, call_duration, pass_duration, task_start, .. } = &*shared.metrics;
    let agents = IntGauge::new("swarm_manager_connected_agents", "Nodes with a session; 0 on followers.")
        .expect(VALID);
    agents.set(shared.sessions.count().try_into().unwrap_or(i64::MAX));
    let lag = Opts::new(
        "swarm_raft_follower_lag_entries",
        "Entries of the leader that a follower has not confirmed.",
    );
    let (lag, view) =
        (IntGaugeVec::new(lag, &["follower_id", "follower_name"]).expect(VALID), shared.state.view());
    for one in shared.raft.status().members.iter().filter(|one| one.member.node_id != shared.node) {
        if let Some(entries) = one.lag {
            let id = one.member.node_id;
            lag.with_label_values(&[id.as_str(), &view.node_name(&id)])
                .set(entries.try_into().unwrap_or(i64::MAX));
        }
    }
    let all: [&dyn Collector; 6] = [&lag, &agents, pass_duration, task_start, calls, call_duration];
    shared.raft.metrics().collect().into_iter().chain(all.iter().flat_map(|one| one.collect())).collect()
}
