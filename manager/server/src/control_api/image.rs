//! Commands for images on the cluster's nodes.

use std::sync::Arc;

use futures::stream::{self, StreamExt};
use swarm_manager_core::control::registry_login::{self, Login};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::image::name::is_same;
use swarm_types::node::Role;
use tonic::{Status, Streaming};
use v1::load_image_request::Message;

use crate::image::{self, ProgressStream, outdated};
use crate::node::client::ImageCall;
use crate::shared::Shared;

pub(super) async fn load(
    shared: &Arc<Shared>,
    view: &View,
    mut chunks: Streaming<v1::LoadImageRequest>,
) -> Result<ProgressStream, Status> {
    let header = match chunks.message().await?.and_then(|m| m.message) {
        Some(Message::Header(header)) => header,
        Some(Message::Chunk(_)) | None => {
            return Err(Status::invalid_argument("the archive header must precede its data"));
        }
    };
    let nodes = image::nodes(view, &header.nodes)?;
    let id = shared.new_id();
    let transfer = shared.transfers.receive(id.clone(), &mut chunks).await?;
    let call = ImageCall::Load { transfer: id, protected_images: header.protected_images };
    let progress = image::everywhere(shared, view, nodes, &call, transfer);
    Ok(if header.nodes.is_empty() { outdated::mark_after(shared, progress, None) } else { progress })
}

pub(super) fn pull(
    shared: &Arc<Shared>,
    view: &View,
    request: v1::PullImageRequest,
) -> Result<ProgressStream, Status> {
    let request_names_none = request.nodes.is_empty();
    let mut nodes = image::nodes(view, &request.nodes)?;
    let v1::PullImageRequest { image, auth, only_look, .. } = request;
    if only_look && request_names_none {
        // One node can answer for all; this one is available.
        nodes.retain(|(id, _)| *id == shared.node);
    }
    // Workers get a login only for their own tasks.
    let is_manager = |id: &NodeId| view.node(id).is_some_and(|node| node.role == Role::Manager);
    if only_look
        && auth.is_none()
        && !image.contains('@')
        && matches!(&nodes[..], [(id, _)] if is_manager(id))
        && let Some(login) = registry_login::find(view, &image)
    {
        return Ok(look_with_stored_login(shared, nodes, image, login));
    }
    let tag = (request_names_none && !only_look && !image.contains('@')).then(|| image.clone());
    let call = match only_look {
        true => ImageCall::Find(v1::FindImageRequest { image, auth, only_tags: false }),
        false => ImageCall::Pull(v1::PullOwnImageRequest { image, auth, ..Default::default() }),
    };
    let progress = image::everywhere(shared, view, nodes, &call, ());
    Ok(if tag.is_some() { outdated::mark_after(shared, progress, tag) } else { progress })
}

/// Resolves a tag as nodes pull it: with the cluster's login, and without it if that is refused, because the image may be public.
fn look_with_stored_login(
    shared: &Arc<Shared>,
    nodes: Vec<(NodeId, String)>,
    image: String,
    Login { username, password }: Login,
) -> ProgressStream {
    let shared = Arc::clone(shared);
    let look = move |auth| {
        let call = ImageCall::Find(v1::FindImageRequest { image: image.clone(), auth, only_tags: false });
        image::everywhere(&shared, &shared.state.view(), nodes.clone(), &call, ())
    };
    let first = look(Some(v1::RegistryAuth { username, password }));
    Box::pin(first.flat_map(move |progress| match progress {
        Ok(refused) if !refused.error.is_empty() && !refused.is_unknown => look(None),
        progress => stream::iter([progress]).boxed(),
    }))
}

pub(super) fn remove(
    shared: &Arc<Shared>,
    view: &View,
    request: v1::RemoveImageRequest,
) -> Result<ProgressStream, Status> {
    let nodes = image::nodes(view, &request.nodes)?;
    // Nodes without a task of the service would lose their copy, and could then not take over its tasks.
    if request.nodes.is_empty()
        && !request.force
        && let Some(service) = view.services().find(|s| is_same(&s.spec.task.container.image, &request.image))
    {
        return Err(Status::failed_precondition(format!(
            "service {} is using image {}: remove it first, or use --force, or --node for the copies of some nodes",
            service.spec.annotations.name, request.image
        )));
    }
    let call = v1::RemoveOwnImageRequest { image: request.image, force: request.force };
    Ok(image::everywhere(shared, view, nodes, &ImageCall::Remove(call), ()))
}

pub(super) async fn list(
    shared: &Arc<Shared>,
    view: &View,
    request: &v1::ListImagesRequest,
) -> Result<v1::ListImagesResponse, Status> {
    let nodes = image::nodes(view, &request.nodes)?;
    Ok(v1::ListImagesResponse { nodes: image::list(shared, nodes).await })
}

pub(super) async fn put_login(
    shared: &Shared,
    request: v1::PutRegistryLoginRequest,
) -> Result<v1::PutRegistryLoginResponse, Status> {
    let v1::PutRegistryLoginRequest { registry, auth, unproven, image } = request;
    let v1::RegistryAuth { username, password } =
        auth.ok_or_else(|| Status::invalid_argument("auth: missing"))?;
    let login = Login { username, password };
    // The image is optional. The registry is derived from an image name, so any name in it will do.
    let looked_up = if image.is_empty() { format!("{registry}/image") } else { image.clone() };
    let is_kept = shared
        .write(|draft, context| match registry_login::find(draft, &looked_up) {
            Some(known) if unproven && known != login => Ok(false),
            _ => registry_login::put(draft, &registry, &image, &login, context).map(|()| true),
        })
        .await?;
    if is_kept {
        tracing::info!(registry, "registry credentials stored");
    }
    Ok(v1::PutRegistryLoginResponse { refused: !is_kept })
}
