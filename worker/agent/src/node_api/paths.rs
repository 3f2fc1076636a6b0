//! Reports on the sources of bind mounts.

use std::future::ready;
use std::time::Duration;

use futures::{StreamExt, stream};
use swarm_proto::v1;

use swarm_worker_executor::Executor;

/// Shorter than the leader waits, so that a silent file server does not hide the other paths.
const LIMIT: Duration = Duration::from_millis(1500);
const CONCURRENT: usize = 32;

pub(super) async fn survey(executor: &dyn Executor, paths: Vec<String>) -> v1::SurveyPathsResponse {
    let checks = stream::iter(paths).map(|path| async move {
        let report = executor.survey_path(&path).await?;
        Some((path, v1::PathReport::from(report)))
    });
    let in_time = checks.buffer_unordered(CONCURRENT).take_until(tokio::time::sleep(LIMIT));
    v1::SurveyPathsResponse { reports: in_time.filter_map(ready).collect().await }
}
