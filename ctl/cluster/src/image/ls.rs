//! `swarmctl image ls`: the images of all nodes as one list.

use std::collections::BTreeMap;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::image_node::Nodes;
use swarm_ctl_container::image_row::{self, ImageRow, NONE};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::image::{ImageFilter, LIST};
use swarm_proto::v1::{
    ImageFailure, ImageInfo, ListImagesRequest, ListImagesResponse, ListOwnImagesRequest,
    ListOwnImagesResponse, NodeImages,
};
use swarm_types::image::name::ImageName;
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
    listing(&merged(&answer.nodes, &filter, args.no_trunc), args.digests, now).print(&args.format)?;
    let (down, there): (Vec<_>, Vec<_>) =
        answer.nodes.iter().partition(|n| n.failure() == ImageFailure::NodeDown);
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

/// A name of an image, with the nodes that have it.
struct Row<'a> {
    image: ImageRow,
    nodes: Vec<&'a str>,
}

fn merged<'a>(nodes: &'a [NodeImages], filter: &ImageFilter, whole: bool) -> Vec<Row<'a>> {
    let mut rows: BTreeMap<(String, String, &str), Row<'_>> = BTreeMap::new();
    for node in nodes {
        for info in node.images.iter().filter(|info| filter.fits(info)) {
            for image in named(info, filter, whole) {
                // A node that received the image from another node knows neither its digest nor, without a tag, its repository.
                let repository = if image.tag == NONE { NONE } else { &image.repository };
                let key = (repository.to_owned(), image.tag.clone(), info.id.as_str());
                let row = rows.entry(key).or_insert_with(|| Row { image: image.clone(), nodes: Vec::new() });
                row.nodes.push(&node.node_name);
                if row.image.digest.is_none() {
                    row.image = image;
                }
            }
        }
    }
    rows.values_mut().for_each(|row| row.nodes.sort_unstable());
    rows.into_values().collect()
}

/// Returns the rows of those names of an image that match the filter.
fn named(info: &ImageInfo, filter: &ImageFilter, whole: bool) -> Vec<ImageRow> {
    if info.tags.is_empty() && filter.is_by_name() {
        return Vec::new();
    }
    let rows = image_row::rows(&info.into(), whole).into_iter();
    let rows = rows.filter(|row| filter.has_name(&format!("{}:{}", row.repository, row.tag)));
    // Unlike Docker's list, this one has milliseconds, and the digest in any repository.
    let any_digest = || Some(ImageName::split(info.digests.first()?).digest?.to_owned());
    let created = Timestamp(info.created_at_ms);
    rows.map(|row| ImageRow { created, digest: row.digest.or_else(any_digest), ..row }).collect()
}

fn listing(rows: &[Row<'_>], with_digests: bool, now: Timestamp) -> Listing {
    Listing::of(rows)
        .column("Repository", "REPOSITORY", |row| &row.image.repository)
        .column("Tag", "TAG", |row| &row.image.tag)
        .column("ID", "IMAGE ID", |row| &row.image.id)
        .column("Digest", if with_digests { "DIGEST" } else { "" }, |row| {
            row.image.digest.as_deref().unwrap_or(NONE)
        })
        .column("CreatedSince", "CREATED", |row| image_row::age(row.image.created, now))
        .column("Size", "SIZE", |row| human::size(row.image.size_bytes))
        .field("CreatedAt", |row| row.image.created.to_string())
        .column("Nodes", "NODES", |row| row.nodes.join(","))
        .finish()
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
        let list = listing(&merged(&nodes, &ImageFilter::default(), false), false, Timestamp(7_200_001));
        expect![[r#"
            REPOSITORY            TAG       IMAGE ID       CREATED       SIZE      NODES
            <none>                <none>    0123456789ab   2 hours ago   4.2MB     m1
            demo                  1         0123456789ab   2 hours ago   4.2MB     m1,m2
            localhost:5000/demo   latest    0123456789ab   2 hours ago   4.2MB     m2
        "#]]
        .assert_eq(&list.render(&Format::default()).unwrap());
    }

    #[test]
    fn an_image_without_a_tag_has_the_repository_that_any_node_knows() {
        let node = |name: &str, digests: Vec<String>| NodeImages {
            node_name: name.into(),
            images: vec![ImageInfo { id: "sha256:0a".into(), digests, ..ImageInfo::default() }],
            ..NodeImages::default()
        };
        let nodes = [node("m1", vec![]), node("m2", vec!["demo@sha256:0b".into()]), node("m3", vec![])];
        let list = listing(&merged(&nodes, &ImageFilter::default(), false), true, Timestamp(0));
        let format =
            Format { format: Some("{{.Repository}} {{.Tag}} {{.Digest}} {{.Nodes}}".into()), quiet: false };
        assert_eq!(list.render(&format).unwrap(), "demo <none> sha256:0b m1,m2,m3\n");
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
            let rows = merged(&nodes, &filter.map_err(|e| e.to_string())?, false);
            let ids = rows.iter().map(|row| row.image.id[..1].to_owned());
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
