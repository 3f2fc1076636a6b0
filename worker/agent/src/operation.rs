//! Runs one operation of one task through the executor, until it ends or is cancelled.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use swarm_types::id::TaskId;
use swarm_types::task::ContainerStatus;
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::volume::directory::is_watched;
use swarm_worker_core::agent::Input;
use swarm_worker_core::serving::pause_while_running;
use swarm_worker_core::step::{Failure, Op, Outcome};
use swarm_worker_executor::Exit;
use swarm_worker_executor::{ExecError, Executor, FoundState, Missing};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::task_containers::TaskContainers;

/// Channel for [`Input::Waits`], [`Input::Listens`] and [`Input::Wrote`].
pub(crate) type Waits = mpsc::UnboundedSender<Input>;

/// Interval for querying why a task does not count as running yet, and whether it has written to a directory.
const LOOK: Duration = Duration::from_secs(1);

/// Performs `op` and returns its outcome. A panic of the executor counts as a failure of this operation only.
pub(crate) async fn perform(
    executor: Arc<dyn Executor>,
    containers: Arc<TaskContainers>,
    task: Arc<Task>,
    op: Op,
    cancel: CancellationToken,
    waits: Waits,
) -> (TaskId, Op, Outcome) {
    let id = task.id;
    let is_stopping = op == Op::Shutdown && containers.send_kill(id);
    let work = AssertUnwindSafe(execute(executor, &task, op, &waits)).catch_unwind();
    let outcome = tokio::select! {
        // A result that is ready takes precedence over a cancellation.
        biased;
        done = work => done.unwrap_or_else(|_| failed(false, format!("{} panicked", op.as_str()))),
        () = cancel.cancelled() => Outcome::Cancelled,
    };
    containers.observe(&task);
    if is_stopping {
        containers.send_stop(id);
    }
    match &outcome {
        // The status of a task shows why it cannot be prepared or started; that is no problem of this node.
        Outcome::Failed(failure) if failure.reason == TaskReason::WaitsForGpu => {}
        Outcome::Failed(failure) if failure.temporary || matches!(op, Op::Shutdown | Op::Remove) => {
            warn!(task.id = %id, op = op.as_str(), error = failure.err, "operation failed, trying again");
        }
        outcome => debug!(task.id = %id, op = op.as_str(), ?outcome, "operation ended"),
    }
    (id, op, outcome)
}

async fn execute(executor: Arc<dyn Executor>, task: &Task, op: Op, waits: &Waits) -> Outcome {
    let with_changes =
        |exit| Outcome::Ended(Exit { changed_mounts: executor.changed_mounts(task.id), ..exit });
    let outcome = match op {
        Op::Prepare => executor.prepare(task).await.map(|()| Outcome::Done),
        Op::Start => start(&*executor, task, waits).await,
        Op::Wait => tokio::select! {
                    biased;
                    ended = executor.wait(task.id) => ended.map(with_changes),
        never = watch_changes(&*executor, task, waits) => match never {},
                    never = watch_ports(&*executor, task, waits) => match never {},
                },
        Op::Shutdown => executor.shutdown(task.id).await.map(with_changes),
        Op::Remove => executor.remove(task.id).await.map(|()| Outcome::Done),
    };
    outcome.unwrap_or_else(|e| match e {
        ExecError::Missing(Missing::Gpu, err) => {
            Outcome::Failed(Failure { temporary: true, err, reason: TaskReason::WaitsForGpu })
        }
        ExecError::Missing(Missing::BindSource, err) => {
            Outcome::Failed(Failure { temporary: false, err, reason: TaskReason::NoBindSource })
        }
        other => failed(other.is_temporary(), other.to_string()),
    })
}

async fn start(executor: &dyn Executor, task: &Task, waits: &Waits) -> Result<Outcome, ExecError> {
    let mut started = executor.start(task);
    let mut sent = (None, None);
    let container = loop {
        match tokio::time::timeout(LOOK, &mut started).await {
            Ok(started) => break started?,
            Err(_) => {
                let found = executor.inspect(task.id).ok().flatten().map(|inspected| inspected.found);
                let running = found.filter(|found| found.state == FoundState::Running);
                let now = (executor.obstacle(task.id), running.map(|found| Box::new(found.container)));
                if now != sent {
                    let (why, container) = now.clone();
                    // The receiver is closed only when the daemon ends.
                    let _gone = waits.send(Input::Waits(task.id, why.unwrap_or_default(), container));
                }
                sent = now;
            }
        }
    };
    let container = ContainerStatus { changed_mounts: executor.changed_mounts(task.id), ..container };
    if container.pid != 0 {
        return Ok(Outcome::Started(container));
    }
    Ok(Outcome::EndedAtOnce(container, executor.wait(task.id).await?))
}

/// Reports the ports that a running task opens, for its connections and for its successor. Never returns.
async fn watch_ports(executor: &dyn Executor, task: &Task, waits: &Waits) -> Infallible {
    let began = Instant::now();
    let mut last = task.status.listening().cloned();
    while last.is_some() || !task.attachments.is_empty() {
        let is_open = last.as_ref().is_some_and(|last| last.is_open);
        tokio::time::sleep(pause_while_running(began.elapsed(), is_open)).await;
        if let Some(seen) = executor.listening(task).filter(|seen| last.as_ref() != Some(seen)) {
            last = Some(seen.clone());
            let _gone = waits.send(Input::Listens(task.id, seen));
        }
    }
    std::future::pending().await
}

/// Reports the first write of a running task to each of its directories. Never returns.
async fn watch_changes(executor: &dyn Executor, task: &Task, waits: &Waits) -> Infallible {
    let watched = task.spec.container.mounts.iter().filter(|mount| is_watched(mount)).count();
    let mut reported = 0;
    while reported < watched {
        let targets = executor.changed_mounts(task.id);
        if targets.len() > reported {
            reported = targets.len();
            let _gone = waits.send(Input::Wrote(task.id, targets));
        }
        tokio::time::sleep(LOOK).await;
    }
    std::future::pending().await
}

fn failed(temporary: bool, err: String) -> Outcome {
    Outcome::Failed(Failure { temporary, err, reason: TaskReason::Other })
}
