//! Images of this node, and their history, names and removal.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_gateway_model::filter::image::{self, ImageFilter};
use swarm_gateway_model::image::{Known, inspect as shown, parent};
use swarm_gateway_model::image_reference::is_named;
use swarm_gateway_model::platform;
use swarm_gateway_model::summary::{HistoryStep, ImageSummary};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_types::time::Timestamp;

use super::sent;
use super::system::own_images;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filters = call.filters()?;
    let images = own_images(daemon).await?;
    let filter = ImageFilter::new(filters, images.iter(), daemon.now())?;
    let mut shown: Vec<v1::ImageInfo> = images.iter().filter(|image| filter.fits(image)).cloned().collect();
    if filter.is_by_name() {
        for image in &mut shown {
            image.tags.retain(|name| filter.has_name(name));
            image.digests.retain(|name| filter.has_name(name));
        }
        shown.retain(|image| !image.tags.is_empty() || !image.digests.is_empty());
    }
    // As in Docker, so that `docker images -q | head -1` is the newest one.
    shown.sort_by_key(|image| std::cmp::Reverse(image.created_at_ms));
    Ok(reply::typed(&Vec::from_iter(shown.iter().map(ImageSummary::from))))
}

async fn get(daemon: &Daemon, name: &str) -> Outcome<(v1::GetImageResponse, Value)> {
    let request = v1::GetImageRequest { image: name.to_owned() };
    let found = daemon.own_node().get_image(request).await?.into_inner();
    let config = serde_json::from_slice(&found.config).unwrap_or_default();
    Ok((found, config))
}

/// Checks the platforms of a request: nodes have images of their own platform only.
pub(super) async fn check_platform(daemon: &Daemon, call: &Call, name: &str) -> Outcome<()> {
    for sent in call.all("platform").chain(call.all("platforms")) {
        super::standalone::fits_platform(daemon, name, &platform::from_request(sent)).await?;
    }
    Ok(())
}

pub(crate) async fn inspect(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    // Checked first, so that a missing image causes Docker's error message.
    let images = own_images(daemon).await?;
    if !images.iter().any(|image| is_named(image, name)) {
        return Err(Problem::missing(format!("No such image: {name}")));
    }
    check_platform(daemon, call, name).await?;
    let request = v1::GetImageRequest { image: name.to_owned() };
    let found = daemon.own_node().get_image(request).await?.into_inner();
    let v1::ImageInfo { id, tags, digests, size_bytes, .. } = sent(found.image)?;
    let parent = parent(&found.config);
    let parent = if images.iter().any(|image| image.id == parent) { parent.as_str() } else { "" };
    let (tags, digests, size, config) = (&tags, &digests, size_bytes, &found.config);
    let pulled = Timestamp(found.pulled_at_ms);
    Ok(reply::json(&shown(&Known { id: &id, tags, digests, parent, size, config, pulled })))
}

/// Returns the build steps of an image, the last one first.
pub(crate) async fn history(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    check_platform(daemon, call, name).await?;
    let (found, config) = get(daemon, name).await?;
    let image = sent(found.image)?;
    let mut sizes = found.layers.iter().map(|layer| layer.size_bytes);
    let steps = config["history"].as_array().into_iter().flatten();
    let mut steps: Vec<HistoryStep> = steps
        .map(|step| {
            let has_layer = step["empty_layer"] != Value::Bool(true);
            let size = if has_layer { sizes.next().unwrap_or_default() } else { 0 };
            let text = |field: &str| step[field].as_str().unwrap_or_default();
            HistoryStep {
                id: "<missing>".into(),
                created: seconds_of(text("created")).cast_signed(),
                created_by: text("created_by").to_owned(),
                tags: None,
                size,
                comment: text("comment").to_owned(),
            }
        })
        .collect();
    steps.reverse();
    if let Some(last) = steps.first_mut() {
        last.id = image.id;
        last.tags = Some(image.tags);
    }
    Ok(reply::typed(&steps))
}

/// Converts an RFC 3339 time to seconds since 1970. Returns 0 for any other text.
fn seconds_of(text: &str) -> u64 {
    swarm_gateway_model::moment::dated(text).map_or(0, |at| at.0 / 1000)
}

pub(crate) async fn tag(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    let tag = if call.text("tag").is_empty() { "latest" } else { call.text("tag") };
    let request =
        v1::TagImageRequest { image: name.to_owned(), name: format!("{}:{tag}", call.text("repo")) };
    daemon.own_node().tag_image(request).await?;
    Ok(reply::empty(StatusCode::CREATED))
}

/// Creates an image from a container and its changes.
pub(crate) async fn commit(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let found = super::container::find(daemon, call.text("container")).await?;
    let (repository, tag) = (call.text("repo"), call.text("tag"));
    let name = if tag.is_empty() { repository.to_owned() } else { format!("{repository}:{tag}") };
    let request = v1::CommitContainerRequest {
        task_id: found.task.id.to_string(),
        container: Some((&found.task.spec.container).into()),
        names: (!repository.is_empty()).then_some(name).into_iter().collect(),
        author: call.text("author").to_owned(),
        message: call.text("comment").to_owned(),
        changes: call.all("changes").map(str::to_owned).collect(),
        no_pause: !call.text("pause").is_empty() && !call.is_on("pause"),
    };
    let image = daemon.node(found.route.as_str())?.commit_container(request).await?.into_inner().image_id;
    Ok(reply::created(&json!({ "Id": image })))
}

pub(crate) async fn remove(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    check_platform(daemon, call, name).await?;
    let request = v1::RemoveOwnImageRequest { image: name.to_owned(), force: call.is_on("force") };
    let removed = match daemon.own_node().remove_own_image(request).await {
        Ok(answer) => answer.into_inner().removed,
        Err(e) => {
            let is_missing = Refusal::of(&e) == Some(Refusal::NoSuchImage);
            let code = if is_missing { StatusCode::NOT_FOUND } else { StatusCode::CONFLICT };
            return Err(Problem::new(code, with_container_ids(daemon, e.message()).await));
        }
    };
    let removed = removed.iter().filter_map(|line| line.split_once(": "));
    Ok(reply::json(&removed.map(|(what, which)| json!({what: which})).collect()))
}

/// Replaces the ids of tasks in an error of the node by those of their containers, which `docker ps` lists.
async fn with_container_ids(daemon: &Daemon, error: &str) -> String {
    let containers = super::container::all(daemon, false).await.unwrap_or_default();
    containers.iter().fold(error.to_owned(), |text, found| {
        let id = found.container.container_id.as_str();
        text.replace(&format!(" {} ", found.task.id), &format!(" {} ", id.get(..12).unwrap_or(id)))
    })
}

/// Removes images that no container needs: those without a name, or all.
pub(crate) async fn prune(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let mut request = image::prune(&call.filters()?, daemon.now())?;
    request.keep = needed(daemon).await?;
    let pruned = daemon.own_node().prune_images(request).await?.into_inner();
    let removed = pruned.removed.iter().filter_map(|line| line.split_once(": "));
    let removed: Vec<Value> = removed.map(|(what, which)| json!({what: which})).collect();
    super::event::pruned(daemon, "image", pruned.reclaimed_bytes);
    Ok(reply::json(&json!({"ImagesDeleted": removed, "SpaceReclaimed": pruned.reclaimed_bytes})))
}

/// Returns the images of the cluster's services, including those needed for a rollback.
async fn needed(daemon: &Daemon) -> Outcome<Vec<String>> {
    if !daemon.info().await?.is_manager {
        return Ok(Vec::new());
    }
    let services = super::service::stored(daemon).await?;
    let specs = services.iter().flat_map(|service| [Some(&service.spec), service.previous_spec()]);
    Ok(specs.flatten().map(|spec| spec.task.container.image.clone()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_images_are_read() {
        assert_eq!(seconds_of("1970-01-01T00:00:00Z"), 0);
        assert_eq!(seconds_of("2023-11-14T22:13:20.5Z"), 1_700_000_000);
        assert_eq!(seconds_of("2024-02-29T00:00:01Z"), 1_709_164_801);
        assert_eq!(seconds_of("2023-11-14T23:13:20+01:00"), 1_700_000_000);
        assert_eq!([seconds_of("0001-01-01T00:00:00Z"), seconds_of("once")], [0, 0]);
    }
}
