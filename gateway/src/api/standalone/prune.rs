//! `docker container prune`.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_gateway_model::filter::prune::PruneFilter;
use swarm_proto::v1;

use super::{Call, Daemon, Outcome, Reply, reply};
use crate::api::container::{Found, all, of_task, sizes};

/// Removes this node's containers that are not running. Tasks keep their logs.
pub(crate) async fn prune(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = PruneFilter::new(call.filters()?, daemon.now())?;
    let all = all(daemon, false).await?;
    let is_old = |found: &Found| {
        let state = found.standalone.as_ref().map(|standalone| standalone.state);
        state.map_or(found.task.status.state.is_terminal(), |state| matches!(state, "exited" | "created"))
            && filter.fits(&found.task.meta, &found.task.spec.container.labels)
    };
    let old: Vec<Found> = all.into_iter().filter(is_old).collect();
    let sizes = if old.is_empty() { BTreeMap::new() } else { sizes(daemon).await? };
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for found in old {
        let container_id = found.container.container_id.clone();
        let request = v1::RemoveContainerRequest { container_id: container_id.clone(), ..Default::default() };
        let is_removed = match found.standalone {
            Some(_) => daemon.standalone().remove_container(request).await.is_ok(),
            None => of_task::remove(daemon, &found).await.is_ok(),
        };
        if is_removed {
            removed.push(container_id);
            bytes += sizes.get(found.task.id.as_str()).copied().unwrap_or_default();
        }
    }
    crate::api::event::pruned(daemon, "container", bytes);
    Ok(reply::json(&json!({"ContainersDeleted": removed, "SpaceReclaimed": bytes})))
}
