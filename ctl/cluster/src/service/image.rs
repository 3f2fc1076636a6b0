//! Looks up the tag of a service's image, for [`swarm_types::image::pin`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::registry;
use swarm_ctl_container::image_node;
use swarm_proto::v1::{
    ImageFailure, ImageInfo, ImageProgress, ListImagesRequest, NodeImages, PullImageRequest,
};
use swarm_types::image::name::{ImageName, digest_in, digest_of_tag, is_same};
use swarm_types::image::pin::{self, LIST_LIMIT, LOOKUP_LIMIT, Lookup};
use swarm_types::service::ServiceSpec;
use swarm_types::task::placement::Platform;
use tonic::{Code, Status};

/// Time after which the user learns what the command waits for.
const SLOW: Duration = Duration::from_secs(3);

/// Result of the request to the registry.
#[derive(Debug, Default)]
pub(crate) struct Looked {
    lookup: Lookup,
    /// Platforms that the image supports. Empty if unknown.
    platforms: Vec<Platform>,
    /// True if the registry gave no answer, so that nothing is known about the image or the login.
    pub(crate) is_unknown: bool,
    /// For an image that the registry does not have: the result of [`missing`].
    missing: Option<Option<String>>,
}

impl Looked {
    /// True if the image was found in a registry that accepted the user's login.
    pub(crate) fn is_on_registry(&self) -> bool {
        matches!(self.lookup, Lookup::Digest(_))
    }

    /// Returns the reason why the lookup failed; empty: it did not.
    pub(crate) fn error(&self) -> &str {
        if let Lookup::Failed(why) = &self.lookup { why } else { "" }
    }

    /// Returns the warning for a service that gets `image`, and has had `before`.
    pub(crate) fn warning(&self, image: &str, before: &str) -> Option<String> {
        let own = self.missing.clone().filter(|_| digest_of_tag(before, image).is_none());
        own.unwrap_or_else(|| pin::pin(image, before, &self.lookup).warning)
    }
}

/// Requests the digest through the default node for builds, or if there is none, through a node that a manager selects.
pub(crate) async fn look(client: &Client, image: &str) -> Looked {
    let unknown = |error: String| ImageProgress { error, is_unknown: true, ..ImageProgress::default() };
    let mut lookup = Box::pin(last_progress(client, image));
    let mut answer = tokio::time::timeout(SLOW, &mut lookup).await;
    if answer.is_err() {
        output::note(&format!("Waiting for the registry to resolve {image}"));
        answer = tokio::time::timeout(LOOKUP_LIMIT - SLOW, lookup).await;
    }
    let mut progress = match answer {
        Ok(Ok(progress)) => progress,
        // The user's role may not allow lookups.
        Ok(Err(status)) if status.code() == Code::PermissionDenied => return Looked::default(),
        Ok(Err(status)) => unknown(status.message().to_owned()),
        Err(_) => unknown(format!("no response within {} s", LOOKUP_LIMIT.as_secs())),
    };
    let (is_missing, digest) = (progress.failure() == ImageFailure::NoSuchImage, progress.images.pop());
    let ImageProgress { error, is_unknown, platforms, .. } = progress;
    let missing = match is_missing {
        true => Some(missing(image, &error, &images_of_nodes(client).await)),
        false => None,
    };
    let lookup =
        if error.is_empty() { digest.map_or(Lookup::Loaded, Lookup::Digest) } else { Lookup::Failed(error) };
    Looked { lookup, platforms: platforms.into_iter().map(Platform::from).collect(), is_unknown, missing }
}

async fn images_of_nodes(client: &Client) -> Vec<NodeImages> {
    match tokio::time::timeout(LIST_LIMIT, client.control().list_images(ListImagesRequest::default())).await {
        Ok(Ok(answer)) => answer.into_inner().nodes,
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

async fn last_progress(client: &Client, image: &str) -> Result<ImageProgress, Status> {
    let nodes = image_node::default_builder(client).await.into_iter().collect();
    let auth = registry::login_for(image);
    let request = PullImageRequest { image: image.to_owned(), nodes, auth, only_look: true };
    let mut stream = client.control().pull_image(request).await?.into_inner();
    while let Some(progress) = stream.message().await? {
        if progress.done {
            return Ok(progress);
        }
    }
    Err(Status::unavailable("no node is ready to call the registry"))
}

/// Returns the warning for an image that is not in the registry: the nodes that lack it, the reason why they cannot get
/// it, and the alternatives. `None` if nodes get it from another one by its digest.
fn missing(image: &str, error: &str, nodes: &[NodeImages]) -> Option<String> {
    let repository = ImageName::split(image).repository;
    let why = error.strip_prefix(&format!("No such image: {image}: ")).unwrap_or(error);
    let is_pinned = image.contains('@');
    let is_it = |known: &ImageInfo| {
        let names = if is_pinned { &known.digests } else { &known.tags };
        names.iter().any(|name| is_same(name, image))
    };
    let has = |node: &&NodeImages| node.images.iter().any(is_it);
    let (have, lack): (Vec<_>, Vec<_>) = nodes.iter().filter(|node| node.error.is_empty()).partition(has);
    if is_pinned && !have.is_empty() {
        return None;
    }
    if lack.is_empty() {
        return Some(format!("{error}. Nodes that do not have the image will reject the service's tasks"));
    }
    let names = |nodes: &[&NodeImages]| {
        let mut names: Vec<_> = nodes.iter().map(|node| node.node_name.clone()).collect();
        names.sort_unstable();
        human::list(&names)
    };
    let lacking =
        format!("{} {} {image}, and {why}", names(&lack), if lack.len() == 1 { "lacks" } else { "lack" });
    let tags = lack.iter().flat_map(|node| &node.images).flat_map(|image| &image.tags);
    let alike: BTreeSet<&String> =
        tags.filter(|tag| ImageName::split(tag).repository == repository).collect();
    let alike: Vec<String> = alike.into_iter().take(3).cloned().collect();
    Some(match (have.is_empty(), alike.is_empty()) {
        (false, _) => {
            let copies = have.iter().flat_map(|node| &node.images).filter(|known| is_it(known));
            let have = format!("{} {}", names(&have), if have.len() == 1 { "has" } else { "have" });
            match with_digest(image, copies) {
                Some(name) => {
                    format!("{lacking}. {have} it: use {name} so that other nodes pull it from there")
                }
                None => format!("{lacking}. {have} it; use swarmctl image load to copy it to all nodes"),
            }
        }
        (true, true) => format!("{lacking}. Add it with swarmctl image load"),
        (true, false) => {
            let they = if lack.len() == 1 { "It has" } else { "They have" };
            format!("{lacking}. {they} {}; add others with swarmctl image load", human::list(&alike))
        }
    })
}

/// Adds the digest of the nodes' copies to a name, if it is the same for all. The user decides whether to use it: a
/// worker in the wrong hands can report any image under this tag.
fn with_digest<'a>(image: &str, copies: impl Iterator<Item = &'a ImageInfo>) -> Option<String> {
    let mut digests: BTreeSet<Option<&str>> = copies.map(|copy| digest_in(&copy.digests, image)).collect();
    let name = format!("{image}@{}", digests.pop_first()??);
    (digests.is_empty() && ImageName::parse(&name).is_ok()).then_some(name)
}

/// Adds the digest to the spec's image. Another image than `before`, that of the stored spec, also brings its platforms.
pub(crate) fn pin(spec: &mut ServiceSpec, looked: &Looked, before: &str) {
    let task = Arc::make_mut(&mut spec.task);
    task.container.image = pin::pin(&task.container.image, before, &looked.lookup).image;
    if task.container.image != before {
        task.placement.platforms.clone_from(&looked.platforms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_says_where_and_what_there_is_instead() {
        let node = |name: &str, tags: &[&str]| NodeImages {
            node_name: name.into(),
            images: vec![ImageInfo {
                tags: tags.iter().map(ToString::to_string).collect(),
                ..ImageInfo::default()
            }],
            ..NodeImages::default()
        };
        let error = "No such image: nginx:latest: docker.io does not resolve";
        let say = |nodes: &[NodeImages]| missing("nginx:latest", error, nodes).expect("a warning");
        assert_eq!(
            say(&[node("m3", &["nginx:1.22"]), node("m1", &["nginx:1.22", "web:1"])]),
            "m1 and m3 lack nginx:latest, and docker.io does not resolve. They have nginx:1.22; add others with \
             swarmctl image load"
        );
        assert_eq!(
            say(&[node("m1", &[])]),
            "m1 lacks nginx:latest, and docker.io does not resolve. Add it with swarmctl image load"
        );
        assert_eq!(
            say(&[node("m1", &[]), node("w1", &["nginx:latest"])]),
            "m1 lacks nginx:latest, and docker.io does not resolve. w1 has it; use swarmctl image load to copy it to all nodes"
        );
        assert!(say(&[]).starts_with(error));
    }

    #[test]
    fn an_image_that_a_worker_built_is_offered_by_its_digest() {
        let digest = |letter: &str| format!("sha256:{}", letter.repeat(64));
        let node = |name: &str, digests: &[String]| {
            let copy = |version: &String| ImageInfo {
                tags: vec!["shop:1".into()],
                digests: vec![format!("other@{}", digest("c")), format!("shop@{version}")],
                ..ImageInfo::default()
            };
            let images = digests.iter().map(copy).collect();
            NodeImages { node_name: name.into(), images, ..NodeImages::default() }
        };
        let error = "No such image: shop:1: docker.io does not resolve";
        let (a, b) = (digest("a"), digest("b"));
        let built = [node("m1", &[]), node("w1", std::slice::from_ref(&a))];
        let pinned = format!("shop:1@{a}");
        assert_eq!(
            missing("shop:1", error, &built).unwrap(),
            format!(
                "m1 lacks shop:1, and docker.io does not resolve. w1 has it: use {pinned} so that other \
                 nodes pull it from there"
            )
        );
        assert_eq!(missing(&pinned, error, &built), None, "nodes get it from w1");
        assert!(missing(&format!("shop:1@{b}"), error, &built).is_some(), "no node has this version");
        let differing = [node("m1", &[]), node("w1", &[a]), node("w2", &[b])];
        let warning = missing("shop:1", error, &differing).unwrap();
        assert!(
            warning.ends_with("w1 and w2 have it; use swarmctl image load to copy it to all nodes"),
            "{warning}"
        );
        let forged = [node("m1", &[]), node("w1", &["$(reboot)".to_owned()])];
        assert!(!missing("shop:1", error, &forged).unwrap().contains("reboot"), "not a digest");
    }

    #[test]
    fn another_image_may_be_for_other_machines() {
        let platform = |name: &str| vec![Platform { os: "linux".into(), architecture: name.into() }];
        let mut spec = ServiceSpec::default();
        let looked = |digest: Option<&str>, platforms| Looked {
            lookup: digest.map_or(Lookup::Skipped, |digest| Lookup::Digest(digest.into())),
            platforms,
            ..Looked::default()
        };
        Arc::make_mut(&mut spec.task).container.image = "web:1".into();
        pin(&mut spec, &looked(Some("sha256:a"), platform("arm64")), "");
        assert_eq!(spec.task.placement.platforms, platform("arm64"));
        pin(&mut spec, &looked(None, Vec::new()), "web:1@sha256:a");
        assert_eq!(spec.task.placement.platforms, platform("arm64"), "the image is the same");
        Arc::make_mut(&mut spec.task).container.image = "web:2".into();
        pin(&mut spec, &looked(None, Vec::new()), "web:1@sha256:a");
        assert_eq!(spec.task.placement.platforms, [], "nobody knows of the new one");
    }
}
