//! Resource usage and processes of this node's tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_proto::v1;
use swarm_types::time::Timestamp;
use swarm_worker_executor::Executor;
use swarm_worker_executor::task_access::{ProcessTable, TaskAccess, TaskUsage};
use swarm_worker_executor::usage::{Series, Used};
use tonic::Status;

use super::{status, task};

pub(super) async fn of_node(tasks: &dyn TaskAccess) -> Result<v1::GetUsageResponse, Status> {
    let usage = tasks.usage().await.map_err(status)?;
    Ok(v1::GetUsageResponse {
        at_ns: usage.at_ns,
        memory_bytes: usage.memory_bytes,
        tasks: usage.tasks.into_iter().map(usage_out).collect(),
    })
}

fn usage_out(usage: TaskUsage) -> v1::TaskUsage {
    v1::TaskUsage {
        task_id: usage.task.to_string(),
        cpu_ns: usage.cpu_ns,
        memory_bytes: usage.memory_bytes,
        memory_limit_bytes: usage.memory_limit_bytes,
        processes: usage.processes,
        received_bytes: usage.received_bytes,
        sent_bytes: usage.sent_bytes,
        read_bytes: usage.read_bytes,
        written_bytes: usage.written_bytes,
    }
}

/// Returns the usage of the last day.
pub(super) async fn history(
    executor: &Arc<dyn Executor>,
    request: v1::GetUsageHistoryRequest,
) -> Result<v1::GetUsageHistoryResponse, Status> {
    let executor = Arc::clone(executor);
    let read = move || {
        let Some(history) = executor.tasks().history() else {
            return Err(Status::unimplemented("this node keeps no usage history"));
        };
        let is_wanted = |series: &Series| is_named(series, &request.references);
        let found = history.read(Timestamp(request.since_ms), request.step_ms, &is_wanted);
        found.map_err(|e| Status::unavailable(format!("read the usage history: {e}")))
    };
    let found = tokio::task::spawn_blocking(read).await;
    let found = found.map_err(|e| Status::internal(format!("read the usage history: {e}")))??;
    Ok(v1::GetUsageHistoryResponse { series: found.into_iter().map(series_out).collect() })
}

fn is_named(series: &Series, references: &[String]) -> bool {
    let is_meant = |reference: &String| {
        *reference == series.service
            || *reference == series.name
            || !series.task.is_empty() && series.task.as_str().starts_with(reference.as_str())
    };
    references.is_empty() || references.iter().any(is_meant)
}

fn series_out((series, steps): (Series, BTreeMap<Timestamp, Used>)) -> v1::UsageSeries {
    let step = |(at, used): (Timestamp, Used)| v1::UsageStep {
        at_ms: at.0,
        length_ms: used.length_ms,
        cpu_ms: used.cpu_ms,
        memory_bytes: used.memory_bytes,
        received_bytes: used.received_bytes,
        sent_bytes: used.sent_bytes,
        read_bytes: used.read_bytes,
        written_bytes: used.written_bytes,
    };
    let Series { task, service, name } = series;
    v1::UsageSeries { task_id: task.to_string(), service, name, steps: steps.into_iter().map(step).collect() }
}

pub(super) async fn processes(
    tasks: &dyn TaskAccess,
    request: v1::ListProcessesRequest,
) -> Result<v1::ListProcessesResponse, Status> {
    let task = task(&request.task_id)?;
    if request.ps_args.is_empty() {
        let processes = tasks.processes(task).await.map_err(status)?;
        return Ok(v1::ListProcessesResponse { processes, ..Default::default() });
    }
    let ProcessTable { titles, rows } = tasks.process_table(task, request.ps_args).await.map_err(status)?;
    let rows = rows.into_iter().map(|values| v1::ProcessRow { values }).collect();
    Ok(v1::ListProcessesResponse { titles, rows, ..Default::default() })
}
