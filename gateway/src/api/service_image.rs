//! Resolves the tag that a client sends for a service, as `swarmctl` does before it calls the managers.
//!
//! Docker's nodes pull a tag for every task, so SDKs and recent versions of its client send no digest. Our nodes use the
//! image that they have, so the tag is resolved once for each release.

use std::time::Duration;

use swarm_gateway_model::request::service_image::{Change, set_image};
use swarm_proto::v1;
use swarm_types::image::name::{ImageName, digest_in, digest_of_tag, is_same};
use swarm_types::image::pin::{LIST_LIMIT, LOOKUP_LIMIT, Lookup, pin};
use swarm_types::node::{Node, NodeState, Role};
use swarm_types::service::ServiceSpec;
use tokio::time::timeout;
use tonic::Status;

use crate::daemon::Daemon;

/// Time limit for a registry that the request does not depend on.
const OPTIONAL_LOOKUP: Duration = Duration::from_secs(2);

/// Adds the digest to the image of a spec, and returns a warning if the service may not run the registry's current image.
/// `before`: image of the stored spec, if there is one.
pub(super) async fn resolve(
    daemon: &Daemon,
    spec: &mut ServiceSpec,
    before: &str,
    change: Change,
) -> Option<String> {
    let tag = spec.task.container.image.clone();
    ImageName::parse(&tag).ok().filter(|name| name.digest.is_none())?;
    let (current, is_pulled) = (digest_of_tag(before, &tag), !spec.task.container.no_pull);
    if change != Change::Release {
        set_image(spec, before);
        // `docker service update --image TAG` sends this, and its user expects a release.
        let current = current.filter(|_| change == Change::Repeat && is_pulled)?;
        let found = timeout(OPTIONAL_LOOKUP, find(daemon, &tag, true)).await;
        return matches!(found, Ok(Lookup::Digest(digest)) if digest != current).then(|| {
            format!("{tag} refers to another image now, but this update changes nothing: `docker service update --force` runs that image")
        });
    }
    let lookup = if is_pulled { find(daemon, &tag, current.is_some()).await } else { Lookup::Loaded };
    let pinned = pin(&tag, before, &lookup);
    set_image(spec, &pinned.image);
    pinned.warning
}

/// Looks for an image that was built or loaded on this node or the default node for builds, and then in the registry. `is_pinned`: the
/// service has a digest for this tag.
async fn find(daemon: &Daemon, tag: &str, is_pinned: bool) -> Lookup {
    let own = daemon.own_node().get_image(v1::GetImageRequest { image: tag.to_owned() }).await;
    if let Some(found) = own.ok().and_then(|own| as_local(&own.into_inner().image?, tag, is_pinned)) {
        return found;
    }
    let copies = timeout(LIST_LIMIT, copies(daemon, tag, is_pinned)).await;
    let Copies { of_builder, are_all_local } = copies.ok().and_then(Result::ok).unwrap_or_default();
    if let Some(found) = of_builder {
        return found;
    }
    // Other nodes are not trusted with a digest, but their copies show that there may be no registry.
    let is_optional = are_all_local && !is_pinned;
    if is_optional && ImageName::parse(tag).is_ok_and(|name| name.domain.is_none()) {
        return Lookup::Loaded;
    }
    let limit = if is_optional { OPTIONAL_LOOKUP } else { LOOKUP_LIMIT };
    match timeout(limit, look_up(daemon, tag)).await {
        Ok(found) => found.unwrap_or_else(|status| Lookup::Failed(status.message().to_owned())),
        Err(_) => Lookup::Failed(format!("no response within {} s", limit.as_secs())),
    }
}

/// Returns the meaning of a tag whose image is not from a registry.
fn as_local(image: &v1::ImageInfo, tag: &str, is_pinned: bool) -> Option<Lookup> {
    match digest_in(&image.digests, tag) {
        None => Some(Lookup::Loaded),
        Some(digest) if image.built => Some(Lookup::Digest(digest.to_owned())),
        // An archive with digests may be older than what the service got from the registry.
        Some(_) => (image.loaded && !is_pinned).then_some(Lookup::Loaded),
    }
}

/// Images of the nodes that have a tag.
#[derive(Default)]
struct Copies {
    /// That of the default node for builds, if it was built or loaded.
    of_builder: Option<Lookup>,
    /// True if there are some, and none is from a registry.
    are_all_local: bool,
}

async fn copies(daemon: &Daemon, tag: &str, is_pinned: bool) -> Result<Copies, Status> {
    let lists = daemon.control().list_images(v1::ListImagesRequest::default()).await?.into_inner().nodes;
    let copy = |list: v1::NodeImages| {
        let image = list.images.iter().find(|image| image.tags.iter().any(|name| is_same(name, tag)))?;
        Some((list.node_id, as_local(image, tag, is_pinned)))
    };
    let copies: Vec<_> = lists.into_iter().filter_map(copy).collect();
    if copies.iter().all(|(_, local)| local.is_none()) {
        return Ok(Copies::default());
    }
    let nodes = daemon.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = nodes.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    let managers = nodes.filter(|node| node.role == Role::Manager && node.status.state == NodeState::Ready);
    let builder = managers.min_by_key(|node| node.display_name().to_owned()).map(|node| node.id.to_string());
    let are_all_local = copies.iter().all(|(_, local)| local.is_some());
    let of_builder =
        copies.into_iter().find(|(id, _)| Some(id) == builder.as_ref()).and_then(|(_, local)| local);
    Ok(Copies { of_builder, are_all_local })
}

/// Requests the digest through the leader, which has the cluster's login for the registry.
async fn look_up(daemon: &Daemon, tag: &str) -> Result<Lookup, Status> {
    let request = v1::PullImageRequest { image: tag.to_owned(), only_look: true, ..Default::default() };
    let mut stream = daemon.control().pull_image(request).await?.into_inner();
    while let Some(mut progress) = stream.message().await? {
        if !progress.error.is_empty() {
            return Err(Status::unavailable(progress.error));
        }
        if progress.done {
            return Ok(progress.images.pop().map_or(Lookup::Loaded, Lookup::Digest));
        }
    }
    Err(Status::unavailable("no node is ready to call the registry"))
}
