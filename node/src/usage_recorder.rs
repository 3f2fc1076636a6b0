//! Records what the containers of this node and the node itself use, for `stats --since`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::task::Task;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_agent::standalone::StandaloneContainers;
use swarm_worker_agent::usage_collector::{Collector, Reading};
use swarm_worker_executor::task_access::TaskUsage;
use swarm_worker_executor::usage::{Counters, Series};
use tokio::time::MissedTickBehavior;

use crate::node::Node;

/// Time between two readings. Tasks that end sooner may be missed.
const PERIOD: Duration = Duration::from_secs(15);

/// Records the usage until the daemon stops.
pub(crate) async fn record(node: Arc<Node>, standalone: StandaloneContainers, clock: Arc<dyn Clock>) {
    if node.executor().tasks().history().is_none() {
        return;
    }
    let (mut collector, mut is_failing) = (Collector::default(), false);
    let mut ticks = tokio::time::interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(minute) = collector.add(clock.now(), readings(&node, &standalone).await) else { continue };
        let owner = Arc::clone(&node);
        let store = move || owner.executor().tasks().history().map_or(Ok(()), |history| history.add(&minute));
        let stored = tokio::task::spawn_blocking(store).await;
        let failure = match stored {
            Ok(Ok(())) => None,
            Ok(Err(e)) => Some(e.to_string()),
            Err(e) => Some(e.to_string()),
        };
        if let (Some(error), false) = (&failure, is_failing) {
            tracing::warn!(error, "cannot store this node's usage history: some minutes are lost");
        }
        is_failing = failure.is_some();
    }
}

async fn readings(node: &Node, standalone: &StandaloneContainers) -> Vec<Reading> {
    let access = node.executor().tasks();
    let mut readings = Vec::new();
    if let Ok(counters) = access.machine_usage().await {
        let series = Series { name: node.hostname().to_owned(), ..Series::default() };
        readings.push(Reading { series, started: Timestamp::ZERO, counters });
    }
    let Ok(usage) = access.usage().await else { return readings };
    let mut usage: BTreeMap<TaskId, TaskUsage> = usage.tasks.into_iter().map(|one| (one.task, one)).collect();
    let mut add = |task: &Task| readings.extend(usage.remove(&task.id).map(|used| reading(task, &used)));
    node.tasks().await.iter().for_each(|task| add(task));
    standalone.list().await.iter().for_each(|container| add(&container.task));
    readings
}

fn reading(task: &Task, used: &TaskUsage) -> Reading {
    let service = if task.is_standalone() { String::new() } else { task.service_annotations.name.clone() };
    Reading {
        series: Series { task: task.id, service, name: task.name() },
        started: used.details.started,
        counters: Counters {
            cpu_ns: used.cpu_ns,
            memory_bytes: used.memory_bytes,
            received_bytes: used.received_bytes,
            sent_bytes: used.sent_bytes,
            read_bytes: used.read_bytes,
            written_bytes: used.written_bytes,
        },
    }
}
