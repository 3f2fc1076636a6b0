//! Reads the logs of tasks.

use std::sync::Arc;

use futures::StreamExt;
use swarm_proto::v1;
use swarm_types::id::TaskId;
use swarm_types::text::search::Search;
use swarm_worker_executor::Executor;
use tonic::Status;

use super::{Answers, NodeApi, status, task};
use crate::logs::{batches, options, whole_lines, wire};

pub(super) fn read(
    executor: &dyn Executor,
    request: v1::ReadLogRequest,
) -> Result<Answers<v1::LogLine>, Status> {
    let id = task(&request.task_id)?;
    let lines = whole_lines(id, executor.logs(id, options(request.options)));
    Ok(lines.map(|line| line.map_err(status)).boxed())
}

pub(super) fn read_all(
    node: &NodeApi,
    request: &v1::ReadLogsRequest,
) -> Result<Answers<v1::ReadLogsResponse>, Status> {
    let tasks = request.task_ids.iter().map(|id| task(id)).collect::<Result<_, _>>()?;
    let (executor, states) = (Arc::clone(&node.executor), Arc::clone(&node.states));
    let (options, search) = (options(request.options), Search::new(&request.grep, &request.grep_any_case));
    Ok(batches(executor, states, tasks, &options, search).map(Ok).boxed())
}

/// Returns the requests to the domains of a service.
pub(super) fn requests(executor: &dyn Executor, request: v1::ReadRequestsRequest) -> Answers<v1::LogLine> {
    let lines = executor.networks().http_log(request.service, options(request.options));
    lines.map(|line| line.map(|line| wire(TaskId::default(), line)).map_err(status)).boxed()
}
