//! Transfer of images from and to registries and archives.

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt, stream};
use serde_json::{Value, json};
use swarm_gateway_model::image_reference::is_named;
use swarm_gateway_model::platform;
use swarm_proto::v1::node_api_client::NodeApiClient;
use swarm_proto::{CHUNK_BYTES, v1};
use swarm_types::image::name::{ImageName, digest_in, is_same};
use swarm_types::task::placement::go_architecture;

use super::image::check_platform;
use super::registry::auth;
use super::system::own_images;
use crate::call::Call;
use crate::daemon::{Calls, Daemon};
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Broken, Reply};

/// Formats a progress message as one line, as clients expect it.
pub(super) fn line(value: &Value) -> Bytes {
    Bytes::from(format!("{value}\r\n"))
}

/// Beginning of the message about an error.
const FAILURE: &[u8] = br#"{"error"#;

pub(super) fn failure(text: &str) -> Bytes {
    line(&json!({"errorDetail": {"message": text}, "error": text}))
}

/// Fails if the request names another platform than the node's.
async fn check_node(daemon: &Daemon, call: &Call, what: &str) -> Outcome<()> {
    let asked = platform::from_request(call.text("platform"));
    if asked.is_empty() {
        return Ok(());
    }
    let machine = daemon.info().await?.architecture;
    let machine = go_architecture(&machine);
    match platform::fits(&asked, "linux", machine, "") {
        true => Ok(()),
        false => Err(Problem::invalid(format!(
            "platform {asked}: nodes only {what} images for their own platform (linux/{machine} on this node)"
        ))),
    }
}

/// Returns the images to pull. As in Docker, a name without a tag stands for all tags of its repository.
async fn wanted(daemon: &Daemon, call: &Call) -> Outcome<Vec<String>> {
    let (name, tag) = (call.text("fromImage"), call.text("tag"));
    let has_tag = ImageName::parse(name).is_ok_and(|name| name.tag.is_some() || name.digest.is_some());
    match tag {
        "" if has_tag => Ok(vec![name.to_owned()]),
        "" => {
            let request = v1::FindImageRequest { image: name.to_owned(), auth: auth(call)?, only_tags: true };
            let tags = daemon.own_node().find_image(request).await?.into_inner().tags;
            match tags.is_empty() {
                true => Err(Problem::missing(format!("the registry has no tags for {name}"))),
                false => Ok(tags.iter().map(|tag| format!("{name}:{tag}")).collect()),
            }
        }
        digest if digest.contains(':') => Ok(vec![format!("{name}@{digest}")]),
        tag => Ok(vec![format!("{name}:{tag}")]),
    }
}

pub(crate) async fn pull(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    check_node(daemon, call, "pull").await?;
    let (images, auth) = (wanted(daemon, call).await?, auth(call)?);
    let known = own_images(daemon).await?;
    let node = daemon.own_node();
    let pulls = images.into_iter().map(move |image| {
        let before = known.iter().find(|known| is_named(known, &image)).map(|known| known.id.clone());
        follow(node.clone(), image, auth.clone(), before)
    });
    Ok(until_failure(stream::iter(pulls).flatten()))
}

/// Returns the messages about several images, one after the other, and none after an error.
fn until_failure(lines: impl Stream<Item = Result<Bytes, Broken>> + Send + 'static) -> Reply {
    let lines = async_stream::stream! {
        for await line in lines {
            let is_failure = line.as_ref().is_ok_and(|line| line.starts_with(FAILURE));
            yield line;
            if is_failure {
                return;
            }
        }
    };
    reply::stream("application/json", lines)
}

/// Pulls an image. Returns the messages about it. `before`: id of the image that has the name until then.
fn follow(
    mut node: NodeApiClient<Calls>,
    image: String,
    auth: Option<v1::RegistryAuth>,
    before: Option<String>,
) -> BoxStream<'static, Result<Bytes, Broken>> {
    let request = v1::PullOwnImageRequest { image: image.clone(), auth, ..Default::default() };
    let steps = async_stream::stream! {
        yield Ok(line(&json!({"status": format!("Pulling from {}", ImageName::split(&image).full_path()), "id": ImageName::split(&image).version()})));
        let mut steps = match node.follow_pull(request).await {
            Ok(steps) => steps.into_inner(),
            Err(e) => {
                yield Ok(failure(e.message()));
                return;
            }
        };
        loop {
            match steps.message().await {
                Ok(Some(v1::FollowPullResponse { image: Some(pulled), .. })) => {
                    for message in pulled_lines(&pulled, &image, before.as_deref()) {
                        yield Ok(line(&message));
                    }
                }
                Ok(Some(step)) => yield Ok(line(&layer(&step))),
                Ok(None) => return,
                Err(e) => {
                    yield Ok(failure(e.message()));
                    return;
                }
            }
        }
    };
    steps.boxed()
}

/// Returns the message about a layer, in Docker's words.
fn layer(step: &v1::FollowPullResponse) -> Value {
    let digest = step.layer.split_once(':').map_or(step.layer.as_str(), |(_, digest)| digest);
    let id = digest.get(..12).unwrap_or(digest);
    let mut detail = json!({});
    let status = match step.state() {
        v1::LayerState::Exists => "Already exists",
        v1::LayerState::Unpacking => "Download complete",
        v1::LayerState::Complete => "Pull complete",
        v1::LayerState::Downloading | v1::LayerState::Unspecified => {
            detail = json!({"current": step.received_bytes, "total": step.size_bytes});
            "Downloading"
        }
    };
    json!({"status": status, "progressDetail": detail, "id": id})
}

/// Returns the last messages of a pull. `before`: id of the image that had the name until now.
fn pulled_lines(pulled: &v1::ImageInfo, image: &str, before: Option<&str>) -> Vec<Value> {
    let digest = pulled_digest(pulled, image).map(|digest| json!({"status": format!("Digest: {digest}")}));
    let result = match before == Some(pulled.id.as_str()) {
        true => format!("Status: Image is up to date for {image}"),
        false => format!("Status: Downloaded newer image for {image}"),
    };
    digest.into_iter().chain([json!({"status": result})]).collect()
}

/// Returns the digest that an image has in the repository of the name `image`. In others it may have another.
fn pulled_digest<'a>(pulled: &'a v1::ImageInfo, image: &'a str) -> Option<&'a str> {
    ImageName::split(image).digest.or_else(|| digest_in(&pulled.digests, image))
}

/// Splits pieces of a body, which may have any length, to the size of gRPC messages.
fn chunks(pieces: impl Stream<Item = Bytes> + Send + 'static) -> impl Stream<Item = Bytes> + Send + 'static {
    pieces.flat_map(|piece| {
        let cuts = (0..piece.len()).step_by(CHUNK_BYTES);
        let cut: Vec<Bytes> = cuts.map(|at| piece.slice(at..piece.len().min(at + CHUNK_BYTES))).collect();
        stream::iter(cut)
    })
}

pub(crate) async fn load(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    check_node(daemon, call, "load").await?;
    let pieces = chunks(call.pieces()).map(|data| v1::LoadOwnImagesRequest { data, ..Default::default() });
    let loaded = match daemon.own_node().load_own_images(pieces).await {
        Ok(loaded) => loaded.into_inner().images,
        // As in Docker, a line of the stream: docker-py raises `ImageLoadError` for it.
        Err(e) => return Ok(reply::stream("application/json", stream::iter([Ok(failure(e.message()))]))),
    };
    let name = |image: &v1::ImageInfo| match image.tags.as_slice() {
        [] => vec![format!("Loaded image ID: {}\n", image.id)],
        tags => tags.iter().map(|tag| format!("Loaded image: {tag}\n")).collect(),
    };
    let lines: Vec<_> = loaded.iter().flat_map(name).map(|text| Ok(line(&json!({"stream": text})))).collect();
    Ok(reply::stream("application/json", stream::iter(lines)))
}

pub(crate) async fn save(daemon: &Daemon, call: &Call, images: Vec<String>) -> Outcome<Reply> {
    for image in &images {
        check_platform(daemon, call, image).await?;
    }
    let request = v1::SaveImagesRequest { images };
    let mut pieces = daemon.own_node().save_images(request).await?.into_inner();
    // Reads the first piece before answering, so that a missing image returns an error status.
    let first = pieces.message().await?;
    let rest =
        pieces.map(|piece| piece.map(|piece| piece.data).map_err(|e| Broken::from(e.message().to_owned())));
    let archive = stream::iter(first).map(|piece| Ok(piece.data)).chain(rest);
    Ok(reply::stream("application/x-tar", archive))
}

/// Returns the images to push. As in Docker, a name without a tag stands for all its tags on this node.
async fn pushed(daemon: &Daemon, name: &str, tag: &str) -> Outcome<Vec<String>> {
    if !tag.is_empty() {
        return Ok(vec![format!("{name}:{tag}")]);
    }
    if ImageName::parse(name).is_ok_and(|name| name.tag.is_some() || name.digest.is_some()) {
        return Ok(vec![name.to_owned()]);
    }
    let images = own_images(daemon).await?;
    let tags = images.iter().flat_map(|image| &image.tags);
    let mut tags: Vec<String> = tags
        .filter(|known| is_same(known, &format!("{name}:{}", ImageName::split(known).version())))
        .cloned()
        .collect();
    tags.sort();
    Ok(tags)
}

pub(crate) async fn push(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    let (images, auth) = (pushed(daemon, name, call.text("tag")).await?, auth(call)?);
    for image in &images {
        check_platform(daemon, call, image).await?;
    }
    let mut requests =
        images.into_iter().map(move |image| v1::PushImageRequest { image, auth: auth.clone() });
    let none = || Problem::missing(format!("An image does not exist locally with the tag: {name}"));
    let mut node = daemon.own_node();
    // The first one begins before the answer, so that a missing image returns an error status.
    let first = node.push_image(requests.next().ok_or_else(none)?).await?.into_inner();
    let others = stream::iter(requests).then(move |request| {
        let mut node = node.clone();
        async move {
            match node.push_image(request).await {
                Ok(steps) => steps.into_inner().boxed(),
                Err(e) => stream::iter([Err(e)]).boxed(),
            }
        }
    });
    let lines = first.chain(others.flatten()).map(|step| {
        Ok(match step {
            Ok(step) => line(&push_step(&step.message)),
            Err(e) => failure(e.message()),
        })
    });
    Ok(until_failure(lines))
}

/// Returns the message for a line of a push. One about a layer, such as `954a0e1c2b3d: Pushed`, has the layer as its id.
fn push_step(text: &str) -> Value {
    let is_layer = |id: &str| id.len() == 12 && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    match text.split_once(": ") {
        // A tag may look like a layer.
        Some((id, status)) if is_layer(id) && !status.starts_with("digest: ") => {
            json!({"status": status, "progressDetail": {}, "id": id})
        }
        _ => json!({"status": text}),
    }
}

/// Returns the body in pieces that fit into gRPC messages.
pub(super) fn body(call: &mut Call) -> impl Stream<Item = Bytes> + Send + 'static {
    chunks(call.pieces())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn long_pieces_are_cut() {
        let pieces = stream::iter([Bytes::from(vec![7; CHUNK_BYTES + 1]), Bytes::from_static(b"x")]);
        let sizes: Vec<usize> = pin!(chunks(pieces)).map(|chunk| chunk.len()).collect().await;
        assert_eq!(sizes, [CHUNK_BYTES, 1, 1]);
    }

    #[test]
    fn pushed_layers_have_an_id() {
        let layer = json!({"status": "Pushed", "progressDetail": {}, "id": "954a0e1c2b3d"});
        assert_eq!(push_step("954a0e1c2b3d: Pushed"), layer);
        let last = "954a0e1c2b3d: digest: sha256:0a size: 5";
        assert_eq!(push_step(last), json!({"status": last}));
    }

    #[test]
    fn a_pull_has_the_digest_of_its_own_repository() {
        let [hub, own] = ["0a", "0b"].map(|digits| format!("sha256:{}", digits.repeat(32)));
        let digests = vec![format!("alpine@{hub}"), format!("reg:5000/app@{own}")];
        let pulled = v1::ImageInfo { digests, ..v1::ImageInfo::default() };
        assert_eq!(pulled_digest(&pulled, "reg:5000/app:1"), Some(own.as_str()));
        assert_eq!(pulled_digest(&pulled, &format!("reg:5000/app@{own}")), Some(own.as_str()));
        assert_eq!(pulled_digest(&pulled, "docker.io/library/alpine:3"), Some(hub.as_str()));
    }
}
