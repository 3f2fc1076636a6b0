//! `docker container prune`.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_gateway_model::filter::image;
use swarm_gateway_model::filter::prune::PruneFilter;
use swarm_proto::v1;

use super::{Call, Daemon, Outcome, Reply, reply};
use crate::api::container::{Found, all, sizes};

/// Removes the standalone containers that are not running, and the files of stopped tasks.
pub(crate) async fn prune(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = PruneFilter::new(call.filters()?, daemon.now())?;
    let all = all(daemon, false).await?;
    let is_old = |found: &Found| {
        let state = found.standalone.as_ref().map(|standalone| standalone.state);
        matches!(state, Some("exited" | "created"))
            && filter.fits(&found.task.meta, &found.task.spec.container.labels)
    };
    let old: Vec<Found> = all.into_iter().filter(is_old).collect();
    let sizes = if old.is_empty() { BTreeMap::new() } else { sizes(daemon).await? };
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for found in old {
        let container_id = found.container.container_id;
        let request = v1::RemoveContainerRequest { container_id: container_id.clone(), ..Default::default() };
        if daemon.standalone().remove_container(request).await.is_ok() {
            removed.push(container_id);
            bytes += sizes.get(found.task.id.as_str()).copied().unwrap_or_default();
        }
    }
    let filters = image::prune(&call.filters()?, daemon.now())?;
    let of_tasks = v1::PruneImagesRequest { stopped_tasks: true, only_build_cache: true, ..filters };
    bytes += daemon.own_node().prune_images(of_tasks).await?.into_inner().reclaimed_bytes;
    crate::api::event::pruned(daemon, "container", bytes);
    Ok(reply::json(&json!({"ContainersDeleted": removed, "SpaceReclaimed": bytes})))
}
