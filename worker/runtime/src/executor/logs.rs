//! Implements the agent's log streams with the logs of containers.

use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use swarm_types::id::TaskId;
use swarm_worker_executor::{ExecError, LogLine, LogOptions, LogStream};
use swarm_worker_shim::config::LogTarget;

use super::temporary;
use crate::container::{self, Containers, LogError};

/// Returns the output of the task's container.
pub(super) fn stream(
    containers: Containers,
    task: TaskId,
    options: LogOptions,
) -> BoxStream<'static, Result<LogLine, ExecError>> {
    let wanted = container::LogOptions {
        tail: options.tail.map(|n| usize::try_from(n).unwrap_or(usize::MAX)),
        since: (!options.since.is_zero()).then_some(options.since),
        follow: options.follow,
        stdout: options.stdout,
        stderr: options.stderr,
    };
    let opened = async move {
        if containers.config(task.as_str()).is_some_and(|config| config.log_target == LogTarget::Nowhere) {
            return Err(ExecError::Fatal(
                "the log driver of the task is `none`: its output is not kept".into(),
            ));
        }
        if containers.has_only_files(task.as_str()) {
            return Ok(stream::empty().boxed());
        }
        match containers.logs(task.as_str(), wanted).await {
            Ok(lines) => Ok(lines.map_ok(LogLine::from).map_err(temporary).boxed()),
            // The container was removed already, or is not created yet: there is no output.
            Err(LogError::NotFound(_)) => Ok(stream::empty().boxed()),
            Err(e) => Err(temporary(e)),
        }
    };
    stream::once(opened).try_flatten().boxed()
}

impl From<container::LogLine> for LogLine {
    fn from(line: container::LogLine) -> LogLine {
        LogLine {
            at_ns: line.time_ns,
            stream: match line.stream {
                container::LogStream::Stdout => LogStream::Stdout,
                container::LogStream::Stderr => LogStream::Stderr,
            },
            data: line.content,
            partial: line.partial,
        }
    }
}
