//! Finds the services that need no watch, with one call for all of them.

use std::collections::{BTreeMap, BTreeSet};

use swarm_ctl_base::client::Client;
use swarm_ctl_base::system;
use swarm_proto::v1;
use swarm_types::id::ServiceId;
use swarm_types::service::{Service, UpdateState};
use swarm_types::time::Timestamp;

use super::{Progress, Verdict, Wait};

/// Returns the services that run completely, and have done so for long enough: a command that leaves them as they are has
/// nothing to wait for. Returns none if their tasks cannot be listed, as when a service has just been removed.
pub(crate) async fn settled(client: &Client, services: &[&Service]) -> BTreeSet<ServiceId> {
    if services.is_empty() {
        return BTreeSet::new();
    }
    let ids = services.iter().map(|service| service.id.to_string()).collect();
    let request = v1::ListTasksRequest { services: ids, ..v1::ListTasksRequest::default() };
    let Ok(listed) = client.control().list_tasks(request).await else { return BTreeSet::new() };
    let mut tasks: BTreeMap<String, Vec<v1::Task>> = BTreeMap::new();
    for task in listed.into_inner().tasks {
        tasks.entry(task.service_id.clone()).or_default().push(task);
    }
    let now = system::now();
    let is_done =
        |service: &&&Service| is_settled(service, tasks.remove(service.id.as_str()).unwrap_or_default(), now);
    services.iter().filter(is_done).map(|service| service.id).collect()
}

pub(super) fn is_settled(service: &Service, tasks: Vec<v1::Task>, now: Timestamp) -> bool {
    let is_updated = service.update_status().is_none_or(|status| status.state == UpdateState::Completed);
    let is_released = service.pending().is_none_or(|pending| !pending.is_open());
    let progress = Progress {
        service: Some(service.clone()),
        tasks: tasks.into_iter().map(|task| (task.id.clone(), task.into())).collect(),
        synced: true,
        ..Progress::new(Wait::unchanged(service, now), Vec::new())
    };
    let has_run = progress.verdict() == Verdict::Converged && progress.stable_after().is_zero();
    is_updated && is_released && has_run
}
