//! `images`: lists the images of the called node.

use serde_json::{Value, json};
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_types::text::human::duration;
use swarm_types::time::Timestamp;

use super::{split, tree};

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

const COLUMNS: &[Column] = &[
    Column { field: "Repository", header: "REPOSITORY" },
    Column { field: "Tag", header: "TAG" },
    Column { field: "ID", header: "IMAGE ID" },
    Column { field: "CreatedSince", header: "CREATED" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "Size", header: "SIZE" },
    Column { field: "Digest", header: "" },
    Column { field: "Containers", header: "" },
    Column { field: "SharedSize", header: "" },
    Column { field: "UniqueSize", header: "" },
    Column { field: "VirtualSize", header: "" },
];

const WITH_DIGESTS: &[Column] = &[
    Column { field: "Repository", header: "REPOSITORY" },
    Column { field: "Tag", header: "TAG" },
    Column { field: "Digest", header: "DIGEST" },
    Column { field: "ID", header: "IMAGE ID" },
    Column { field: "CreatedSince", header: "CREATED" },
    Column { field: "CreatedAt", header: "" },
    Column { field: "Size", header: "SIZE" },
    Column { field: "Containers", header: "" },
    Column { field: "SharedSize", header: "" },
    Column { field: "UniqueSize", header: "" },
    Column { field: "VirtualSize", header: "" },
];

pub(crate) async fn run(args: Args, api: &DockerApi) -> Outcome {
    let named = args.reference.iter().map(|name| format!("reference={name}"));
    let filters: Vec<String> = args.filter.iter().cloned().chain(named).collect();
    let listed = api.get(Route::new(&["images", "json"]).when("all", args.all).filtered(&filters)?).await?;
    if args.tree {
        return tree::print(&listed, args.no_trunc, api).await;
    }
    let now = system::now();
    let columns = if args.digests { WITH_DIGESTS } else { COLUMNS };
    let images = listed.as_array().into_iter().flatten();
    let rows = images.flat_map(|image| rows(image, columns, args.no_trunc, now)).collect();
    output::text(&Listing { columns, rows }.render(&args.format)?);
    Ok(())
}

/// Returns an id without its algorithm, and its first twelve digits unless `is_whole`.
pub(crate) fn short(id: &str, is_whole: bool) -> &str {
    let bare = id.strip_prefix("sha256:").unwrap_or(id);
    if is_whole { id } else { bare.get(..12).unwrap_or(bare) }
}

/// Returns the time since `seconds` after 1970, and that time itself.
pub(super) fn age(seconds: u64, now: Timestamp) -> (String, String) {
    let created = Timestamp(seconds * 1000);
    if seconds == 0 {
        return ("N/A".into(), String::new());
    }
    (format!("{} ago", duration(now.since(created))), created.to_string())
}

/// Returns a row for each name of an image.
fn rows(image: &Value, columns: &[Column], is_whole: bool, now: Timestamp) -> Vec<Row> {
    let texts = |field: &str| {
        let texts = image[field].as_array().into_iter().flatten().filter_map(Value::as_str);
        texts.filter(|text| !text.starts_with("<none>")).map(str::to_owned).collect::<Vec<_>>()
    };
    let (mut names, digests) = (texts("RepoTags"), texts("RepoDigests"));
    if names.is_empty() {
        names.push(digests.first().map_or("<none>", |name| split(name).0).to_owned() + ":<none>");
    }
    let row = |name: &String| {
        let (repository, tag) = split(name);
        let digest = digests.iter().map(|name| split(name)).find(|(of, _)| *of == repository);
        let (since, created) = age(image["Created"].as_u64().unwrap_or_default(), now);
        let size = image["Size"].as_u64().unwrap_or_default();
        let value = |column: &Column| match column.field {
            "Repository" => json!(repository),
            "Tag" => json!(tag),
            "Digest" => json!(digest.map_or("<none>", |(_, digest)| digest)),
            "ID" => json!(short(image["Id"].as_str().unwrap_or_default(), is_whole)),
            "CreatedSince" => json!(since),
            "CreatedAt" => json!(human::time(&created)),
            "Size" => json!(human::size(size)),
            "VirtualSize" => json!(human::total(size)),
            _ => json!("N/A"),
        };
        Row { shown: None, values: columns.iter().map(value).collect() }
    };
    names.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn looks_as_dockers() {
        let image = |names: Value, digests: Value| {
            json!({
                "Id": format!("sha256:{}", "0a".repeat(32)), "RepoTags": names, "RepoDigests": digests, "Created": 60,
                "Size": 4_500_000,
            })
        };
        let named = image(json!(["demo:1", "reg:5000/demo:2"]), json!(["demo@sha256:0b"]));
        let show = |columns: &'static [Column]| {
            let images = [&named, &image(json!([]), json!([]))];
            let rows =
                images.iter().flat_map(|image| rows(image, columns, false, Timestamp(240_000))).collect();
            Listing { columns, rows }.render(&Format::default()).unwrap()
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
        .assert_eq(&(show(COLUMNS) + &show(WITH_DIGESTS)));
    }
}
