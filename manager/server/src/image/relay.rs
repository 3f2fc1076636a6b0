//! Passes an image from one node to another through the leader, for nodes that cannot connect to
//! each other ([`crate::image::transfer`] is for all others). Nothing is stored on the way.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use swarm_manager_core::control::registry_login;
use swarm_manager_core::image;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::time::timeout;
use tonic::Status;

use crate::node::client::Failure;
use crate::shared::Shared;

/// Most images that pass through the leader at a time; other nodes wait.
pub(crate) const AT_ONCE: usize = 4;
/// Time limit for each chunk from the node that has the image.
const PATIENCE: Duration = Duration::from_secs(15);

pub(crate) type ArchiveStream = Pin<Box<dyn Stream<Item = Result<v1::ArchiveChunk, Status>> + Send>>;

/// Refuses a node that may not have the image.
pub(crate) fn check_need(view: &View, node: NodeId, image: &str) -> Result<(), Status> {
    match image::source::may_have(view, &node, image) {
        true => Ok(()),
        false => Err(Status::permission_denied(format!("no task of this node needs the image {image}"))),
    }
}

/// Returns the image for a task of `node`, from the first other node that has it.
pub(crate) async fn fetch(shared: &Arc<Shared>, node: NodeId, image: &str) -> Result<ArchiveStream, Status> {
    let view = shared.state.view();
    check_need(&view, node, image)?;
    let room = Arc::clone(&shared.image_relays).acquire_owned().await;
    let room = room.map_err(|_| Status::unavailable("this manager is stopping"))?;
    for source in image::source::sources(&view, &node, image) {
        let Ok(client) = shared.node_client(source) else { continue };
        let mut pieces = client.copy_image(image.to_owned());
        let Ok(Some(Ok(first))) = timeout(PATIENCE, pieces.next()).await else { continue };
        tracing::info!(image, node.id = %node, source.id = %source, "sending an image from one node to another");
        return Ok(Box::pin(async_stream::stream! {
            let _held = room;
            let mut piece = Some(Ok(first));
            loop {
                match piece {
                    Some(Ok(v1::CopyImageResponse { data })) => yield Ok(v1::ArchiveChunk { data }),
                    Some(Err(_)) => {
                        yield Err(Status::unavailable("the node that sent the image stopped midway"));
                        return;
                    }
                    None => return,
                }
                piece = timeout(PATIENCE, pieces.next()).await.unwrap_or(Some(Err(Failure::Gone)));
            }
        }));
    }
    Err(Status::not_found("no other node has it"))
}

/// Returns the login for the registry of an image that a task of `node` needs.
pub(crate) fn login(
    shared: &Shared,
    node: NodeId,
    image: &str,
) -> Result<v1::GetRegistryLoginResponse, Status> {
    let view = shared.state.view();
    check_need(&view, node, image)?;
    let auth = registry_login::find(&view, image)
        .map(|login| v1::RegistryAuth { username: login.username, password: login.password });
    Ok(v1::GetRegistryLoginResponse { auth })
}
