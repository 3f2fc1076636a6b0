//! `swarmctl image ls`: the images of all nodes as one list.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::image_node::Nodes;
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::image::{ImageFilter, LIST};
use swarm_proto::v1::{
    ImageFailure, ImageInfo, ListImagesRequest, ListImagesResponse, ListOwnImagesRequest,
    ListOwnImagesResponse, NodeImages,
};
use swarm_types::image::name::{ImageName, digest_in};
use swarm_types::time::Timestamp;
use tonic::{Code, Status};

#[derive(Debug, clap::Args)]
#[command(after_help = "On a worker, or outside a swarm, this lists the local images.")]
pub struct Args {
    /// Only images that match: reference (name[:tag], with * and ?), dangling (true: untagged), label, label! (without
    /// this label), before or since (an image), until (created before; 24h: ago)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Show registry digests
    #[arg(long)]
    digests: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    nodes: Nodes,
    /// Only images with this name
    #[arg(value_name = "NAME[:TAG]")]
    reference: Option<String>,
}

const COLUMNS: &[Column] = &[
    Column { field: "Repository", header: "REPOSITORY" },
    Column { field: "Tag", header: "TAG" },
    Column { field: "ID", header: "IMAGE ID" },
    Column { field: "Digest", header: "" },
    Column { field: "CreatedSince", header: "CREATED" },
    Column { field: "Size", header: "SIZE" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "Nodes", header: "NODES" },
];

const WITH_DIGESTS: &[Column] = &[
    Column { field: "Repository", header: "REPOSITORY" },
    Column { field: "Tag", header: "TAG" },
    Column { field: "ID", header: "IMAGE ID" },
    Column { field: "Digest", header: "DIGEST" },
    Column { field: "CreatedSince", header: "CREATED" },
    Column { field: "Size", header: "SIZE" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "Nodes", header: "NODES" },
];

pub async fn run(args: Args, client: &Client) -> Outcome {
    let named = args.reference.iter().map(|name| format!("reference={name}"));
    let wanted: Vec<String> = args.filter.iter().cloned().chain(named).collect();
    let filters = Filters::from_flags(&wanted, LIST)?;
    let nodes = args.nodes.references(client).await?;
    let only_own = args.nodes.is_only_self();
    let answer = match client.control().list_images(ListImagesRequest { nodes }).await {
        Ok(answer) => answer.into_inner(),
        Err(status) if only_own && status.code() == Code::FailedPrecondition => own(client, status).await?,
        Err(status) => return Err(status.into()),
    };
    let (images, now) = (answer.nodes.iter().flat_map(|node| &node.images), system::now());
    let filter = ImageFilter::new(filters, images, now)?;
    let mut listing = listing(&answer.nodes, &filter, args.no_trunc, now);
    if args.digests {
        listing.columns = WITH_DIGESTS;
    }
    output::text(&listing.render(&args.format)?);
    let (down, there): (Vec<_>, Vec<_>) =
        answer.nodes.iter().partition(|n| n.error_kind() == ImageFailure::NodeDown);
    if !there.is_empty() && !down.is_empty() {
        let names: Vec<&str> = down.iter().map(|node| node.node_name.as_str()).collect();
        output::note(&format!("Skipped nodes that are down: {}", names.join(", ")));
    }
    let asked = if there.is_empty() { down } else { there };
    let failed: Vec<_> = asked.into_iter().filter(|n| !n.error.is_empty()).collect();
    failed.iter().for_each(|node| output::error(&format!("{}: {}", node.node_name, node.error)));
    if failed.is_empty() { Ok(()) } else { Err(Failure::Exit(1)) }
}

/// Returns the images of a node that is not a manager, which it lists itself.
async fn own(client: &Client, refused: Status) -> Outcome<ListImagesResponse> {
    let answer = client.local().list_own_images(ListOwnImagesRequest {}).await;
    let ListOwnImagesResponse { hostname, images } = answer.map_err(|_| refused)?.into_inner();
    let node = NodeImages { node_name: hostname, images, ..NodeImages::default() };
    Ok(ListImagesResponse { nodes: vec![node] })
}

fn listing(nodes: &[NodeImages], filter: &ImageFilter, whole: bool, now: Timestamp) -> Listing {
    let mut images: BTreeMap<(String, String, &str), (&ImageInfo, Vec<&str>)> = BTreeMap::new();
    for node in nodes {
        for image in node.images.iter().filter(|image| filter.fits(image)) {
            let nameless = ["<none>:<none>".to_owned()];
            let tags = match image.tags.is_empty() && !filter.is_by_name() {
                true => &nameless[..],
                false => &image.tags,
            };
            for tag in tags {
                let name = ImageName::split(tag);
                let (repository, tag) = (name.repository, name.version());
                if filter.has_name(&format!("{repository}:{tag}")) {
                    let key = (repository.to_owned(), tag.to_owned(), image.id.as_str());
                    let known = images.entry(key).or_insert((image, Vec::new()));
                    known.1.push(&node.node_name);
                    // A node that received the image from another node does not know the digest.
                    if known.0.digests.is_empty() {
                        known.0 = image;
                    }
                }
            }
        }
    }
    let rows = images
        .iter()
        .map(|((repository, tag, _), (image, nodes))| row(repository, tag, image, nodes, whole, now));
    Listing { columns: COLUMNS, rows: rows.collect() }
}

fn row(repository: &str, tag: &str, image: &ImageInfo, nodes: &[&str], whole: bool, now: Timestamp) -> Row {
    let bare = image.id.strip_prefix("sha256:").unwrap_or(&image.id);
    let id = if whole { image.id.as_str() } else { bare.get(..12).unwrap_or(bare) };
    let first = || ImageName::split(image.digests.first()?).digest;
    let digest = digest_in(&image.digests, repository).or_else(first).unwrap_or("<none>");
    let created = Timestamp(image.created_at_ms);
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    Row {
        shown: None,
        values: vec![
            json!(repository),
            json!(tag),
            json!(id),
            json!(digest),
            json!(if created.is_zero() { "N/A".into() } else { human::ago(created, now) }),
            json!(human::size(image.size_bytes)),
            json!(created.to_string()),
            json!(nodes.join(",")),
        ],
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn images_of_all_nodes_are_merged() {
        let image = |tags: &[&str]| ImageInfo {
            id: "sha256:0123456789abcdef".into(),
            tags: tags.iter().map(ToString::to_string).collect(),
            size_bytes: 4_200_000,
            created_at_ms: 1,
            ..ImageInfo::default()
        };
        let node =
            |name: &str, images| NodeImages { node_name: name.into(), images, ..NodeImages::default() };
        let nodes = [
            node("m2", vec![image(&["demo:1", "localhost:5000/demo"])]),
            node("m1", vec![image(&["demo:1"]), image(&[])]),
        ];
        let list = listing(&nodes, &ImageFilter::default(), false, Timestamp(7_200_001));
        expect![[r#"
            REPOSITORY            TAG       IMAGE ID       CREATED       SIZE      NODES
            <none>                <none>    0123456789ab   2 hours ago   4.2MB     m1
            demo                  1         0123456789ab   2 hours ago   4.2MB     m1,m2
            localhost:5000/demo   latest    0123456789ab   2 hours ago   4.2MB     m2
        "#]]
        .assert_eq(&list.render(&Format::default()).unwrap());
    }

    #[test]
    fn images_are_filtered() {
        let image = |id: &str, tag: &str, created_at_ms| ImageInfo {
            id: format!("sha256:{id}"),
            tags: if tag.is_empty() { vec![] } else { vec![tag.into()] },
            created_at_ms,
            labels: [("stage".to_owned(), id[..1].to_owned())].into(),
            ..ImageInfo::default()
        };
        let images = vec![image("aaaa", "old:1", 1), image("bbbb", "new:1", 2), image("cccc", "", 3)];
        let nodes = [NodeImages { images, ..NodeImages::default() }];
        let ids = |filter: &str| -> Result<String, String> {
            let filters = Filters::from_flags(&[filter.to_owned()], LIST).unwrap();
            let filter = ImageFilter::new(filters, nodes[0].images.iter(), Timestamp(4));
            let list = listing(&nodes, &filter.map_err(|e| e.to_string())?, false, Timestamp(4));
            let ids = list.rows.iter().map(|row| row.values[2].as_str().unwrap()[..1].to_owned());
            Ok(ids.collect::<Vec<_>>().join(" "))
        };
        for (filter, expected) in [
            ("dangling=true", "c"),
            ("dangling=false", "b a"),
            ("label=stage=b", "b"),
            ("before=new:1", "a"),
            ("since=old:1", "c b"),
            ("since=bbbb", "c"),
            ("reference=n*", "b"),
            ("reference=*:1", "b a"),
        ] {
            assert_eq!(ids(filter).as_deref(), Ok(expected), "{filter}");
        }
        assert!(ids("since=lost:1").unwrap_err().contains("No such image: lost:1"));
        assert!(ids("since=sha256:").is_err(), "the beginning of every id");
    }
}
