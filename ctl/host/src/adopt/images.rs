//! Gives all nodes the images that the old services run: from their registry if possible, otherwise from Docker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use futures::StreamExt;
use futures::future::join_all;
use http::Method;
use swarm_ctl_admin::dockerd::Docker;
use swarm_ctl_admin::dockerd::answer::Image;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{docker_api, output, registry};
use swarm_ctl_cluster::service::registry_login;
use swarm_proto::v1::load_image_request::Message;
use swarm_proto::v1::{
    GetImageRequest, ImageProgress, LoadImageHeader, LoadImageRequest, PullImageRequest, TagImageRequest,
};
use swarm_sys::lock;
use swarm_types::image::name::{ImageName, digest_in, without_digest};
use swarm_types::node::{Node, NodeState};
use tonic::Streaming;

use super::plan::Plan;
use super::site::Site;

/// Beginning of the tag of a registry's image that was copied from Docker. With its own tag it would take precedence over the
/// registry in later deploys.
pub(super) const COPY_TAG: &str = ":adopted-";

/// Also changes the specs to the names under which the nodes have the images.
pub(super) async fn copy(plan: &mut Plan<'_>, site: &Site<'_>, shares_logins: bool) -> Outcome {
    let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for service in &plan.services {
        users.entry(service.old.image().to_owned()).or_default().extend(service.old.hosts());
    }
    if shares_logins {
        registry_login::share(&site.client, &Vec::from_iter(users.keys())).await?;
    }
    for (image, hosts) in &users {
        output::note(&format!("Copying image {}", without_digest(image)));
        let name = provide(site, image, hosts).await?;
        for service in plan.services.iter_mut().filter(|service| service.old.image() == image) {
            Arc::make_mut(&mut service.spec.task).container.image.clone_from(&name);
        }
    }
    Ok(())
}

/// Returns the name of the image in this cluster. `hosts`: where it runs.
async fn provide(site: &Site<'_>, image: &str, hosts: &BTreeSet<String>) -> Outcome<String> {
    let found = find(site, image, hosts).await?;
    let mut why = None;
    if let Some(pinned) = pinned(image, found.as_ref().map(|(_, old)| old)) {
        let auth = registry::login_for(&pinned);
        let request = PullImageRequest { image: pinned.clone(), auth, ..PullImageRequest::default() };
        match async { finish(site.client.control().pull_image(request).await?.into_inner()).await }.await {
            Ok(_) => return Ok(pinned),
            Err(failure) => why = Some(failure),
        }
    }
    let Some((daemon, old)) = found else {
        let why = why.map(|why| format!(" ({why})")).unwrap_or_default();
        if !hosts.is_empty() {
            return Err(Failure::Refused(format!(
                "image {image} cannot be pulled{why}, and Docker no longer has it under that name"
            )));
        }
        output::warnings(&[format!("image {image} was not copied: no host has it{why}")]);
        return Ok(image.to_owned());
    };
    let id = old.id.as_str();
    let name = name_of_copy(image, id);
    if let Some(why) = why.filter(|_| name != image) {
        output::warnings(&[format!(
            "image {image} cannot be pulled ({why}), so it is copied from Docker as {name}. Before the next deploy, run \
             `swarmctl login` and use --with-registry-auth"
        )]);
    }
    if !all_have(site, &name, id).await {
        let loaded = load(site, daemon, if name == image { image } else { id }).await?;
        if name != image {
            tag(site, loaded.first().map_or(id, String::as_str), &name).await?;
        }
    }
    Ok(name)
}

/// Returns a daemon that has the image, and its description there.
async fn find<'s>(
    site: &'s Site<'_>,
    image: &str,
    hosts: &BTreeSet<String>,
) -> Outcome<Option<(&'s Docker, Image)>> {
    let mut daemons = Vec::from_iter(&site.daemons);
    daemons.sort_by_key(|(id, _)| !hosts.contains(*id));
    for (_, daemon) in daemons {
        if let Some(found) = daemon.image(image).await? {
            return Ok(Some((daemon, found)));
        }
    }
    Ok(None)
}

/// Returns the name with the digest in its registry; none for an image that was built or loaded.
pub(super) fn pinned(image: &str, old: Option<&Image>) -> Option<String> {
    if image.contains('@') {
        return Some(image.to_owned());
    }
    digest_in(&old?.repo_digests, image).map(|digest| format!("{image}@{digest}"))
}

/// `docker save` does not keep the digest.
pub(super) fn name_of_copy(image: &str, id: &str) -> String {
    let short: String = id.trim_start_matches("sha256:").chars().take(12).collect();
    if image.contains('@') {
        format!("{}{COPY_TAG}{short}", ImageName::split(image).repository)
    } else {
        image.to_owned()
    }
}

fn ready<'s>(site: &'s Site<'_>) -> impl Iterator<Item = &'s Node> {
    site.facts.nodes.iter().filter(|node| node.status.state == NodeState::Ready)
}

async fn all_have(site: &Site<'_>, name: &str, id: &str) -> bool {
    let has = async |node: &Node| {
        let found = site
            .client
            .node_api(node.id.as_str())
            .get_image(GetImageRequest { image: name.to_owned() })
            .await;
        found.is_ok_and(|found| found.into_inner().image.is_some_and(|image| image.id == id))
    };
    !join_all(ready(site).map(has)).await.contains(&false)
}

/// Returns the names of the loaded images.
async fn load(site: &Site<'_>, daemon: &Docker, image: &str) -> Outcome<Vec<String>> {
    let request = docker_api::request(
        Method::GET,
        daemon.route(&["images", "get"]).with("names", image),
        docker_api::empty(),
    );
    // Docker writes the whole archive before it responds, so there is no time limit.
    let archive = docker_api::pieces(daemon.api.send(request).await?);
    let broken = Arc::new(Mutex::new(None));
    // A request stream cannot contain errors.
    let chunks = archive.scan(Arc::clone(&broken), |broken, piece| {
        std::future::ready(piece.map_err(|e| *lock(broken) = Some(e)).ok().map(Message::Chunk))
    });
    let messages = futures::stream::iter([Message::Header(LoadImageHeader::default())]).chain(chunks);
    let requests = messages.map(|message| LoadImageRequest { message: Some(message) });
    let loaded = async { finish(site.client.control().load_image(requests).await?.into_inner()).await }.await;
    let broken = lock(&broken).take();
    broken
        .map_or(loaded, Err)
        .map_err(|why| Failure::Refused(format!("copy image {image} from {}: {why}", daemon.host)))
}

async fn tag(site: &Site<'_>, image: &str, name: &str) -> Outcome {
    for node in ready(site) {
        let request = TagImageRequest { image: image.to_owned(), name: name.to_owned() };
        site.client.node_api(node.id.as_str()).tag_image(request).await?;
    }
    Ok(())
}

/// Waits for a pull or load, and returns the names of its images. One node is enough, because the others can fetch it from there.
async fn finish(mut progress: Streaming<ImageProgress>) -> Outcome<Vec<String>> {
    let (mut names, mut errors) = (None, Vec::new());
    while let Some(message) = progress.message().await? {
        if !message.error.is_empty() {
            errors.push(format!("{}: {}", message.node_name, message.error));
        } else if message.done {
            names = Some(message.images);
        }
    }
    let names = names.ok_or_else(|| {
        Failure::Refused(errors.first().cloned().unwrap_or_else(|| "no node has responded".into()))
    })?;
    output::warnings(&errors);
    Ok(names)
}
