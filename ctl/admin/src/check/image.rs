//! Finds tags of services that mean different images on different nodes.

use std::collections::{BTreeMap, BTreeSet};

use swarm_ctl_base::client::Client;
use swarm_ctl_cluster::service;
use swarm_proto::v1::{ListImagesRequest, NodeImages};
use swarm_types::image::name::is_same;

use super::finding::{Finding, Verdict};

/// Returns a finding for each such tag. Other checks report nodes that do not answer.
pub(super) async fn findings(client: &Client) -> Vec<Finding> {
    let services = service::list(client).await.unwrap_or_default();
    let images = services.iter().map(|service| service.spec.task.container.image.as_str());
    let tags: BTreeSet<&str> = images.filter(|image| !image.contains('@')).collect();
    if tags.is_empty() {
        return Vec::new();
    }
    let listed = client.control().list_images(ListImagesRequest::default()).await;
    let nodes = listed.map(|answer| answer.into_inner().nodes).unwrap_or_default();
    tags.into_iter().filter_map(|tag| finding(tag, &nodes)).collect()
}

fn finding(tag: &str, nodes: &[NodeImages]) -> Option<Finding> {
    // Names of the nodes, by architecture and image ID.
    let mut found = BTreeMap::<&str, BTreeMap<&str, BTreeSet<&str>>>::new();
    for node in nodes {
        for image in node.images.iter().filter(|image| image.tags.iter().any(|name| is_same(name, tag))) {
            let architecture = image.platform.as_ref().map_or("", |platform| &platform.architecture);
            found.entry(architecture).or_default().entry(&image.id).or_default().insert(&node.node_name);
        }
    }
    let describe = |(id, names): (&str, BTreeSet<&str>)| {
        let short: String = id.trim_start_matches("sha256:").chars().take(12).collect();
        format!("{short} on {}", Vec::from_iter(names).join(", "))
    };
    let images: Vec<String> =
        found.into_values().find(|images| images.len() > 1)?.into_iter().map(describe).collect();
    Some(Finding {
        check: "images",
        result: Verdict::Wrong,
        node: String::new(),
        found: format!("{tag} differs between nodes: {}", images.join("; ")),
        remedy: format!(
            "swarmctl image load, or swarmctl image pull {tag}; then swarmctl service restart SERVICE"
        ),
    })
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{ImageInfo, Platform};

    use super::*;

    #[test]
    fn a_tag_may_differ_only_between_architectures() {
        let node = |name: &str, id: &str, architecture: &str| {
            let platform = Some(Platform { os: "linux".into(), architecture: architecture.into() });
            let image =
                ImageInfo { id: id.into(), tags: vec!["web:1".into()], platform, ..ImageInfo::default() };
            NodeImages { node_name: name.into(), images: vec![image], ..NodeImages::default() }
        };
        let nodes = [
            node("m1", "sha256:aa", "amd64"),
            node("w1", "sha256:bb", "arm64"),
            node("w2", "sha256:cc", "amd64"),
        ];
        assert_eq!(finding("web:1", &nodes[..2]), None);
        assert_eq!(
            finding("web:1", &nodes).unwrap().found,
            "web:1 differs between nodes: aa on m1; cc on w2"
        );
    }
}
