//! Tags that a node has missed: marks them after a load or pull, and removes the node's old images when it is back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use swarm_manager_core::image::outdated_tag;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::image::name::{ImageName, is_same};
use swarm_types::node::{NodeState, Role};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::ProgressStream;
use crate::node::client::{Failure, ImageCall};
use crate::shared::Shared;

/// Interval at which nodes that are back are noticed.
const TICK: Duration = Duration::from_millis(500);
/// Time limit for the removals on one node, and the pause after a failure.
const LIMIT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(5);

type Tags = BTreeMap<String, String>;

/// Passes on the progress of a call to all nodes, and then marks its tags on those that were away: `pulled`, or else the loaded ones.
pub(crate) fn mark_after(
    shared: &Arc<Shared>,
    mut progress: ProgressStream,
    pulled: Option<String>,
) -> ProgressStream {
    let shared = Arc::clone(shared);
    Box::pin(async_stream::stream! {
        let (mut absent, mut source) = (Vec::new(), None);
        while let Some(message) = progress.next().await {
            if let Some(last) = message.as_ref().ok().filter(|message| message.done) {
                let node = NodeId::new(&last.node_id);
                let is_manager = shared.state.view().node(&node).is_some_and(|node| node.role == Role::Manager);
                if last.error.is_empty() && is_manager {
                    source = Some((node, pulled.clone().map_or_else(|| last.images.clone(), |tag| vec![tag])));
                } else if last.failure() == v1::ImageFailure::NodeDown || (!last.error.is_empty() && shared.node_client(node).is_err()) {
                    absent.push(node);
                }
            }
            yield message;
        }
        if let Some((source, names)) = source.filter(|_| !absent.is_empty())
            && let Err(e) = mark(&shared, source, &names, &absent).await
        {
            let why = e.message();
            yield Err(Status::unavailable(format!("nodes that are down will keep their old image: {why}")));
        }
    })
}

async fn mark(
    shared: &Arc<Shared>,
    source: NodeId,
    names: &[String],
    absent: &[NodeId],
) -> Result<(), Status> {
    let mut tags = tags_of(shared, source).await.map_err(|e| Status::unavailable(e.to_string()))?;
    tags.retain(|tag, _| names.iter().any(|name| is_same(name, tag)));
    let marked = shared.write(|draft, _| {
        outdated_tag::mark(draft, &source, absent, &tags);
        Ok(())
    });
    marked.await
}

/// Returns the tags of a node, each with the ID of its image.
async fn tags_of(shared: &Arc<Shared>, node: NodeId) -> Result<Tags, Failure> {
    let images = shared.node_client(node).map_err(|_| Failure::Gone)?.list_images().await?;
    let tags = |v1::ImageInfo { id, tags, .. }| tags.into_iter().map(move |tag| (tag, id.clone()));
    Ok(images.into_iter().flat_map(tags).collect())
}

/// Removes outdated tags from the nodes that are connected, while this manager leads. Never returns.
pub(crate) async fn remove(shared: Arc<Shared>) {
    loop {
        sleep(TICK).await;
        let due: Vec<(NodeId, Tags)> = {
            let view = shared.state.view();
            let due = view
                .nodes()
                .filter(|node| !node.outdated_tags.is_empty() && node.status.state == NodeState::Ready);
            due.filter(|node| shared.node_client(node.id).is_ok())
                .map(|node| (node.id, node.outdated_tags.clone()))
                .collect()
        };
        let each: Vec<_> =
            due.into_iter().map(|(node, tags)| timeout(LIMIT, remove_on(&shared, node, tags))).collect();
        for error in join_all(each).await.into_iter().filter_map(|result| result.ok()?.err()) {
            tracing::info!(error, "outdated images of a node are not removed yet, will retry");
            sleep(RETRY).await;
        }
    }
}

/// Gives an image a second tag if a service needs it by its digest: it would be deleted with its last tag.
async fn keep_if_pinned(
    shared: &Shared,
    node: NodeId,
    image: &v1::ImageInfo,
    tag: &str,
) -> Result<(), Status> {
    let is_its_digest = |digest: &str| image.digests.iter().any(|name| name.ends_with(digest));
    let needed = super::of_services(&shared.state.view());
    if needed.iter().filter_map(|name| ImageName::split(name).digest).any(is_its_digest) {
        let repository = ImageName::split(tag).repository;
        let short: String = image.id.trim_start_matches("sha256:").chars().take(12).collect();
        let request =
            v1::TagImageRequest { image: image.id.clone(), name: format!("{repository}:outdated-{short}") };
        crate::image::transfer::client(shared, node).await?.tag_image(request).await?;
    }
    Ok(())
}

async fn remove_on(shared: &Arc<Shared>, node: NodeId, wanted: Tags) -> Result<(), String> {
    let failed = |e: Failure| format!("node {node}: {e}");
    let listing = shared.node_client(node).map_err(|_| failed(Failure::Gone))?.list_images();
    let images = listing.await.map_err(failed)?;
    let mut outdated = Vec::new();
    for image in &images {
        let tags = image.tags.iter().filter(|tag| wanted.get(*tag).is_some_and(|new| *new != image.id));
        outdated.extend(tags.map(|tag| (image, tag.clone())));
    }
    for (old, image) in outdated {
        keep_if_pinned(shared, node, old, &image).await.map_err(|e| failed(e.into()))?;
        tracing::info!(node.id = %node, image, "removing a tag that changed while its node was unreachable");
        // An image that containers use only loses its name.
        let call = ImageCall::Remove(v1::RemoveOwnImageRequest { image, force: true });
        let mut messages = shared.node_client(node).map_err(|_| failed(Failure::Gone))?.image(call);
        while let Some(message) = messages.next().await {
            let v1::ImageProgress { error, done, .. } = message.map_err(failed)?;
            if !error.is_empty() {
                return Err(failed(Failure::Refused(error)));
            } else if done {
                break;
            }
        }
    }
    let cleared = shared.write(|draft, _| {
        outdated_tag::clear(draft, &node, &wanted);
        Ok(())
    });
    cleared.await.map_err(|e| e.message().to_owned())
}
