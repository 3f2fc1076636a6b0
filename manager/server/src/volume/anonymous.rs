//! Finds the volumes that the image of a service declares, before its tasks report them.

use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::control::apply::{Command, spec_of};
use swarm_manager_core::volume::anonymous;
use swarm_proto::v1;
use swarm_types::container::MountKind;
use swarm_types::service::ServiceSpec;

use crate::shared::Shared;

/// Time for this node to describe an image.
const LIMIT: Duration = Duration::from_millis(500);

/// Returns the warnings for a spec whose image runs already, or is on this node.
pub(crate) async fn warnings(shared: &Shared, spec: &ServiceSpec) -> Vec<String> {
    let container = &spec.task.container;
    if !container.mounts.iter().any(|mount| matches!(mount.kind, MountKind::Volume(_))) {
        return Vec::new();
    }
    if let Some(paths) = anonymous::known_paths(&shared.state.view(), spec) {
        return anonymous::warnings(spec, paths);
    }
    let paths = tokio::time::timeout(LIMIT, Box::pin(paths(shared, container.image.clone()))).await;
    anonymous::warnings(spec, &paths.ok().flatten().unwrap_or_default())
}

/// Returns the [`warnings`] for all services of a deploy.
pub(crate) async fn of_commands(shared: &Shared, commands: &[Command]) -> Vec<String> {
    let each: Vec<_> =
        commands.iter().filter_map(spec_of).map(|named| warnings(shared, &named.spec)).collect();
    join_all(each).await.concat()
}

async fn paths(shared: &Shared, image: String) -> Option<Vec<String>> {
    let found =
        shared.node_api(shared.node).await.ok()?.get_image(v1::GetImageRequest { image }).await.ok()?;
    let config: serde_json::Value = serde_json::from_slice(found.get_ref().config.as_ref()).ok()?;
    Some(config["config"]["Volumes"].as_object()?.keys().cloned().collect())
}
