//! `images`: lists the images of the called node.

use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::human;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::system;
use swarm_ctl_container::image_row::{ImageRow, NONE, age, rows};
use swarm_types::time::Timestamp;

use super::tree;

#[derive(Debug, clap::Args)]
#[command(after_help = "`swarmctl image ls` lists the images of all nodes.")]
pub struct Args {
    /// Accepted for compatibility with Docker: intermediate images are not kept as images
    #[arg(short, long, hide_short_help = true)]
    all: bool,
    /// Show registry digests
    #[arg(long)]
    digests: bool,
    /// Only images that match: reference (name[:tag], with * and ?), dangling (true: untagged), label, label! (without
    /// this label), before or since (an image), until (created before; 24h: ago)
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
    #[command(flatten)]
    format: Format,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// List each image once, with all its tags and whether a container uses it
    #[arg(long, conflicts_with_all = ["digests", "format", "quiet"])]
    tree: bool,
    /// Only images with this name
    #[arg(value_name = "NAME[:TAG]")]
    reference: Option<String>,
}

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    let named = args.reference.iter().map(|name| format!("reference={name}"));
    let filters: Vec<String> = args.filter.iter().cloned().chain(named).collect();
    let images = api.list(Route::new(&["images", "json"]).when("all", args.all).filtered(&filters)?).await?;
    if args.tree {
        return tree::print(&images, args.no_trunc, api).await;
    }
    let rows: Vec<ImageRow> = images.iter().flat_map(|image| rows(image, args.no_trunc)).collect();
    listing(&rows, args.digests, system::now()).print(&args.format)?;
    Ok(())
}

fn listing(rows: &[ImageRow], with_digests: bool, now: Timestamp) -> Listing {
    let digest = |row: &ImageRow| row.digest.clone().unwrap_or_else(|| NONE.into());
    let time = |at: Timestamp| human::time(&if at.is_zero() { String::new() } else { at.to_string() });
    Listing::of(rows)
        .column("Repository", "REPOSITORY", |row| &row.repository)
        .column("Tag", "TAG", |row| &row.tag)
        .when(with_digests, |list| list.column("Digest", "DIGEST", digest))
        .column("ID", "IMAGE ID", |row| &row.id)
        .column("CreatedSince", "CREATED", |row| age(row.created, now))
        .field("CreatedAt", |row| time(row.created))
        .column("Size", "SIZE", |row| human::size(row.size_bytes))
        .when(!with_digests, |list| list.field("Digest", digest))
        .field("Containers", |_| "N/A")
        .field("SharedSize", |_| "N/A")
        .field("UniqueSize", |_| "N/A")
        .field("VirtualSize", |row| human::total(row.size_bytes))
        .finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use swarm_gateway_model::summary::ImageSummary;

    use super::*;

    #[test]
    fn looks_as_dockers() {
        let image = |names: &[&str], digests: &[&str]| ImageSummary {
            id: format!("sha256:{}", "0a".repeat(32)),
            repo_tags: names.iter().map(ToString::to_string).collect(),
            repo_digests: digests.iter().map(ToString::to_string).collect(),
            created: 60,
            size: 4_500_000,
            ..ImageSummary::default()
        };
        let images = [image(&["demo:1", "reg:5000/demo:2"], &["demo@sha256:0b"]), image(&[], &[])];
        let show = |with_digests| {
            let rows: Vec<_> = images.iter().flat_map(|image| rows(image, false)).collect();
            listing(&rows, with_digests, Timestamp(240_000)).render(&Format::default()).unwrap()
        };
        expect![[r#"
            REPOSITORY      TAG       IMAGE ID       CREATED         SIZE
            demo            1         0a0a0a0a0a0a   3 minutes ago   4.5MB
            reg:5000/demo   2         0a0a0a0a0a0a   3 minutes ago   4.5MB
            <none>          <none>    0a0a0a0a0a0a   3 minutes ago   4.5MB
            REPOSITORY      TAG       DIGEST      IMAGE ID       CREATED         SIZE
            demo            1         sha256:0b   0a0a0a0a0a0a   3 minutes ago   4.5MB
            reg:5000/demo   2         <none>      0a0a0a0a0a0a   3 minutes ago   4.5MB
            <none>          <none>    <none>      0a0a0a0a0a0a   3 minutes ago   4.5MB
        "#]]
        .assert_eq(&(show(false) + &show(true)));
    }
}
