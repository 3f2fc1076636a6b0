//! Calls for operations on this node's images.

use futures::StreamExt;
use futures::stream::BoxStream;
use swarm_proto::v1;
use swarm_worker_executor::image::{Commit, LayerState, PullStep};
use swarm_worker_executor::{Executor, RegistryAuth};
use tonic::{Status, Streaming};

use super::status;

pub(super) fn login(auth: v1::RegistryAuth) -> RegistryAuth {
    RegistryAuth { username: auth.username, password: auth.password }
}

pub(super) async fn load(
    executor: &dyn Executor,
    mut requests: Streaming<v1::LoadOwnImagesRequest>,
) -> Result<v1::LoadOwnImagesResponse, Status> {
    let mut first = requests.message().await?.unwrap_or_default();
    let protected = std::mem::take(&mut first.protected_images);
    let requests = futures::stream::iter((!first.data.is_empty()).then_some(Ok(first))).chain(requests);
    let piece = |piece: Result<v1::LoadOwnImagesRequest, Status>| match piece {
        Ok(piece) => Ok(piece.data),
        Err(e) => Err(std::io::Error::other(format!("receive the archive: {}", e.message()))),
    };
    let images =
        executor.images().load_except(requests.map(piece).boxed(), protected).await.map_err(status)?;
    Ok(v1::LoadOwnImagesResponse { images: images.iter().map(Into::into).collect() })
}

pub(super) async fn pull(
    executor: &dyn Executor,
    request: v1::PullOwnImageRequest,
) -> Result<v1::PullOwnImageResponse, Status> {
    let images = executor.images();
    if request.for_task {
        let image = images.get_for_task(request.image, request.no_pull).await.map_err(status)?;
        return Ok(v1::PullOwnImageResponse { image: Some((&image).into()) });
    }
    let image = images.pull(request.image, request.auth.map(login)).await;
    Ok(v1::PullOwnImageResponse { image: Some((&image.map_err(status)?).into()) })
}

pub(super) fn follow_pull(
    executor: &dyn Executor,
    request: v1::PullOwnImageRequest,
) -> BoxStream<'static, Result<v1::FollowPullResponse, Status>> {
    let steps = executor.images().follow_pull(request.image, request.auth.map(login));
    steps.map(|step| step.map(pull_step).map_err(status)).boxed()
}

fn pull_step(step: PullStep) -> v1::FollowPullResponse {
    let (layer, state) = match step {
        PullStep::Done(image) => {
            return v1::FollowPullResponse { image: Some((&image).into()), ..Default::default() };
        }
        PullStep::Layer(layer, state) => (layer, state),
    };
    let (received_bytes, size_bytes) = match state {
        LayerState::Downloading { received, total } => (received, total),
        LayerState::Exists | LayerState::Unpacking | LayerState::Complete => (0, 0),
    };
    let state = match state {
        LayerState::Exists => v1::LayerState::Exists,
        LayerState::Downloading { .. } => v1::LayerState::Downloading,
        LayerState::Unpacking => v1::LayerState::Unpacking,
        LayerState::Complete => v1::LayerState::Complete,
    };
    v1::FollowPullResponse { layer, state: state.into(), received_bytes, size_bytes, image: None }
}

pub(super) async fn list(executor: &dyn Executor) -> Result<v1::ListOwnImagesResponse, Status> {
    let images = executor.images().list().await.map_err(status)?;
    Ok(v1::ListOwnImagesResponse { images: images.iter().map(Into::into).collect(), ..Default::default() })
}

pub(super) async fn find(
    executor: &dyn Executor,
    request: v1::FindImageRequest,
) -> Result<v1::FindImageResponse, Status> {
    let (images, auth) = (executor.images(), request.auth.map(login));
    if request.only_tags {
        let tags = images.tags(request.image, auth).await.map_err(status)?;
        return Ok(v1::FindImageResponse { tags, ..v1::FindImageResponse::default() });
    }
    let known = images.look(request.image, auth).await.map_err(status)?;
    let platforms = known.platforms.iter().map(Into::into).collect();
    Ok(v1::FindImageResponse { digest: known.digest.unwrap_or_default(), platforms, tags: Vec::new() })
}

pub(super) async fn copy(
    executor: &dyn Executor,
    request: v1::CopyImageRequest,
) -> Result<BoxStream<'static, Result<v1::CopyImageResponse, Status>>, Status> {
    let archive = executor.images().export(request.image).await.map_err(status)?;
    let piece = |piece: std::io::Result<bytes::Bytes>| match piece {
        Ok(data) => Ok(v1::CopyImageResponse { data }),
        Err(e) => Err(Status::unavailable(format!("read the image: {e}"))),
    };
    Ok(archive.map(piece).boxed())
}

pub(super) async fn check_login(
    executor: &dyn Executor,
    request: v1::CheckLoginRequest,
) -> Result<v1::CheckLoginResponse, Status> {
    let auth = request.auth.ok_or_else(|| Status::invalid_argument("auth: missing"))?;
    executor.images().check_login(request.registry, login(auth)).await.map_err(status)?;
    Ok(v1::CheckLoginResponse {})
}

pub(super) async fn search(
    executor: &dyn Executor,
    request: v1::SearchImagesRequest,
) -> Result<v1::SearchImagesResponse, Status> {
    let v1::SearchImagesRequest { term, limit, auth } = request;
    let images = executor.images().search(term, limit, auth.map(login)).await.map_err(status)?;
    Ok(v1::SearchImagesResponse { images })
}

pub(super) async fn tag_image(
    executor: &dyn Executor,
    request: v1::TagImageRequest,
) -> Result<v1::TagImageResponse, Status> {
    executor.images().tag(request.image, request.name).await.map_err(status)?;
    Ok(v1::TagImageResponse {})
}

pub(super) async fn commit_container(
    executor: &dyn Executor,
    request: v1::CommitContainerRequest,
) -> Result<v1::CommitContainerResponse, Status> {
    let invalid = |field: &str, e: &dyn std::fmt::Display| Status::invalid_argument(format!("{field}: {e}"));
    let v1::CommitContainerRequest { task_id, container, names, author, message, changes, no_pause } =
        request;
    let commit = Commit {
        task: task_id.parse().map_err(|e| invalid("task_id", &e))?,
        container: container.unwrap_or_default().try_into().map_err(|e| invalid("container", &e))?,
        names,
        author,
        message,
        changes,
        pauses: !no_pause,
    };
    let image_id = executor.images().commit(commit).await.map_err(status)?;
    Ok(v1::CommitContainerResponse { image_id })
}

pub(super) async fn get_image(
    executor: &dyn Executor,
    request: v1::GetImageRequest,
) -> Result<v1::GetImageResponse, Status> {
    let details = executor.images().details(request.image).await.map_err(status)?;
    let layer = |(diff_id, size_bytes)| v1::ImageLayer { diff_id, size_bytes };
    Ok(v1::GetImageResponse {
        image: Some((&details.info).into()),
        config: details.config,
        layers: details.layers.into_iter().map(layer).collect(),
        pulled_at_ms: details.pulled.0,
    })
}

pub(super) async fn prune_images(
    executor: &dyn Executor,
    request: v1::PruneImagesRequest,
) -> Result<v1::PruneImagesResponse, Status> {
    executor.images().prune(request).await.map_err(status)
}

pub(super) async fn get_disk_usage(
    executor: &dyn Executor,
    _: v1::GetDiskUsageRequest,
) -> Result<v1::GetDiskUsageResponse, Status> {
    let usage = executor.images().disk_usage().await.map_err(status)?;
    let volumes = executor.volumes().list(None, true).await.map_err(status)?;
    let mut of_volumes = v1::DiskUsage::default();
    for volume in volumes {
        let is_used = !volume.tasks.is_empty();
        of_volumes.total += 1;
        of_volumes.active += u64::from(is_used);
        of_volumes.size_bytes += volume.size_bytes;
        of_volumes.reclaimable_bytes += if is_used { 0 } else { volume.size_bytes };
    }
    Ok(v1::GetDiskUsageResponse { volumes: Some(of_volumes), ..usage })
}

pub(super) async fn save_images(
    executor: &dyn Executor,
    request: v1::SaveImagesRequest,
) -> Result<BoxStream<'static, Result<v1::SaveImagesResponse, Status>>, Status> {
    let archive = executor.images().save(request.images).await.map_err(status)?;
    let piece = |piece: std::io::Result<bytes::Bytes>| match piece {
        Ok(data) => Ok(v1::SaveImagesResponse { data }),
        Err(e) => Err(Status::unavailable(format!("read the image: {e}"))),
    };
    Ok(archive.map(piece).boxed())
}

pub(super) fn push_image(
    executor: &dyn Executor,
    request: v1::PushImageRequest,
) -> BoxStream<'static, Result<v1::PushImageResponse, Status>> {
    let lines = executor.images().push(request.image, request.auth.map(login));
    lines.map(|line| line.map(|message| v1::PushImageResponse { message }).map_err(status)).boxed()
}
