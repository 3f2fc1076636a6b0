//! Asks the nodes of a restored cluster for their volumes, which may have moved or appeared after the backup.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::volume::held::record_after_restore;
use swarm_manager_core::volume::survey::{LastUse, Survey, record, restored_at};
use swarm_proto::v1;
use swarm_types::container::volume::is_anonymous;
use swarm_types::id::{NodeId, TaskId};
use swarm_types::meta::Annotations;
use swarm_types::time::Timestamp;
use swarm_types::volume::HeldVolume;
use swarm_types::volume::replaced::replaced_at;

use crate::shared::Shared;

/// Time between two checks: shorter than the restart of a task with outdated data usually takes.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Longest wait for a node's list.
const LIST_WITHIN: Duration = Duration::from_secs(5);

/// Runs until the time after a restore is over; returns immediately in any other cluster.
pub(crate) async fn run(shared: Arc<Shared>) {
    let shared = &*shared;
    let mut survey = Survey::default();
    loop {
        let Some(restored_at) = restored_at(&shared.state.view(), shared.now()) else { return };
        let nodes = survey.unreported(&shared.state.view());
        let calls: Vec<_> =
            nodes.iter().map(|node| tokio::time::timeout(LIST_WITHIN, report_of(shared, *node))).collect();
        let reports = join_all(calls).await;
        for (node, report) in nodes.into_iter().zip(reports) {
            let Ok(Some(volumes)) = report else { continue };
            let held: Vec<HeldVolume> = volumes.iter().filter_map(|own| held(own, restored_at)).collect();
            let written = shared.write(|draft, _| {
                record_after_restore(draft, node, &held);
                Ok(())
            });
            if written.await.is_ok() {
                survey.add(node, volumes.into_iter().filter_map(last_use).collect());
            }
        }
        let findings = survey.findings(&shared.state.view(), restored_at);
        for finding in findings {
            let written = shared.write(|draft, _| {
                record(draft, &finding);
                Ok(!draft.is_empty())
            });
            let is_recorded = written.await.unwrap_or(false);
            if is_recorded {
                tracing::info!(volume.name = finding.name, node.id = %finding.node, "node has data from after the cluster backup");
                survey.close(finding);
            }
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Returns the volumes that tasks have had on a node; none if the call fails.
async fn report_of(shared: &Shared, node: NodeId) -> Option<Vec<v1::OwnVolume>> {
    let mut client = shared.node_api(node).await.ok()?;
    let request = v1::ListOwnVolumesRequest { name: String::new(), without_sizes: true };
    let volumes = client.list_own_volumes(request).await.ok()?.into_inner().volumes;
    Some(volumes.into_iter().filter(|own| !own.local).collect())
}

/// Returns a named volume whose last task started before the restore.
fn held(own: &v1::OwnVolume, restored_at: Timestamp) -> Option<HeldVolume> {
    let last = own.last_use.as_ref().filter(|last| Timestamp(last.started_at_ms) < restored_at)?;
    (!is_anonymous(&own.name) && replaced_at(&own.name).is_none()).then(|| HeldVolume {
        annotations: Annotations { name: own.name.clone(), labels: own.labels.clone() },
        task: TaskId::new(&last.task_id),
        written_at: Timestamp(own.written_at_ms.max(own.created_at_ms)),
        has_options: !own.options.is_empty(),
    })
}

fn last_use(own: v1::OwnVolume) -> Option<(String, LastUse)> {
    let last = own.last_use?;
    let used = LastUse {
        task: TaskId::new(&last.task_id),
        started_at: Timestamp(last.started_at_ms),
        written_at: Timestamp(own.written_at_ms),
        // A power loss also leaves a use without an end.
        is_running: last.writable && last.ended_at_ms == 0 && own.tasks.contains(&last.task_id),
    };
    Some((own.name, used))
}
