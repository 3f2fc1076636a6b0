//! Merges the log lines of several tasks into one stream: by time, or in order of arrival if the stream
//! follows new lines.

use std::sync::Arc;

use futures::future::FutureExt;
use futures::stream::{BoxStream, StreamExt, select_all};
use swarm_types::id::TaskId;
use swarm_worker_executor::{ExecError, Executor, LogLine, LogOptions};

use crate::task_states::TaskStates;

/// Line of a task, or the error of reading it.
pub(crate) type Read = (TaskId, Result<LogLine, ExecError>);
/// Stream of the log lines of one or more tasks.
pub(crate) type Lines = BoxStream<'static, Read>;

/// Returns the lines of `tasks`. With `follow`, the lines of a task that has not started yet are added once it has.
pub(crate) fn lines(
    executor: Arc<dyn Executor>,
    states: Arc<TaskStates>,
    tasks: Vec<TaskId>,
    options: &LogOptions,
) -> Lines {
    let one = |id: TaskId| -> Lines {
        let (executor, states, options) = (Arc::clone(&executor), Arc::clone(&states), options.clone());
        let opened = async move {
            if options.follow {
                states.until_started(id).await;
            }
            executor.logs(id, options)
        };
        opened.flatten_stream().map(move |line| (id, line)).boxed()
    };
    let streams = tasks.into_iter().map(one);
    if options.follow {
        return select_all(streams).boxed();
    }
    merged(streams.collect())
}

/// Merges streams by time, oldest line first. Errors are passed on immediately.
fn merged(streams: Vec<Lines>) -> Lines {
    async_stream::stream! {
        let mut heads = Vec::new();
        for mut stream in streams {
            if let Some(first) = stream.next().await {
                heads.push((first, stream));
            }
        }
        let when = |(_, line): &Read| line.as_ref().ok().map(|line| line.at_ns);
        while let Some(at) = (0..heads.len()).min_by_key(|n| when(&heads[*n].0)) {
            let next = heads[at].1.next().await;
            match next {
                Some(next) => yield std::mem::replace(&mut heads[at].0, next),
                None => yield heads.swap_remove(at).0,
            }
        }
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use swarm_worker_executor::LogStream;

    use super::*;

    #[tokio::test]
    async fn merges_by_time() {
        let line = |at| LogLine {
            at_ns: at,
            stream: LogStream::Stdout,
            data: format!("{at}").into(),
            partial: false,
        };
        let stream = |id: &'static str, times: &'static [u64]| -> Lines {
            futures::stream::iter(times.iter().map(move |at| (id.into(), Ok(line(*at))))).boxed()
        };
        let all = merged(vec![stream("a", &[1, 4, 5]), stream("b", &[]), stream("c", &[2, 3, 9])]);
        let times: Vec<_> = all.map(|(_, line)| line.expect("a line").at_ns).collect().await;
        assert_eq!(times, [1, 2, 3, 4, 5, 9]);
    }
}
