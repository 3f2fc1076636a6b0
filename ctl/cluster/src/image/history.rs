//! `swarmctl image history`: lists the build steps of an image.

use serde_json::Value;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_ctl_container::image_node::{Nodes, with_image};
use swarm_proto::v1::GetImageResponse;
use swarm_types::time::Timestamp;

/// Maximum length of a step's text in the table.
const STEP: usize = 45;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
    /// Do not truncate steps and IDs
    #[arg(long)]
    no_trunc: bool,
    #[command(flatten)]
    nodes: Nodes,
    #[arg(value_name = "IMAGE")]
    image: String,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    let (_, image) = with_image(client, &args.nodes, &args.image).await?;
    let listing = listing(&image, args.no_trunc, system::now());
    output::text(&listing.render(&args.format)?);
    Ok(())
}

/// Lists the steps, newest first, each with the size of its layer.
fn listing(image: &GetImageResponse, whole: bool, now: Timestamp) -> Listing {
    let config: Value = serde_json::from_slice(&image.config).unwrap_or_default();
    let mut layers = image.layers.iter().map(|layer| layer.size_bytes);
    let id = image.image.as_ref().map(|image| image.id.clone()).unwrap_or_default();
    let id = if whole { id } else { id.trim_start_matches("sha256:").chars().take(12).collect() };
    let steps = config.get("history").and_then(Value::as_array).cloned().unwrap_or_default();
    let mut rows = Vec::new();
    for step in &steps {
        let text = |key: &str| step.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
        let is_empty = step.get("empty_layer").and_then(Value::as_bool).unwrap_or(false);
        rows.push(Step {
            id: "<missing>".into(),
            created: text("created"),
            created_by: if whole { text("created_by") } else { human::cut(&text("created_by"), STEP) },
            size_bytes: if is_empty { 0 } else { layers.next().unwrap_or(0) },
            comment: text("comment"),
        });
    }
    if let Some(last) = rows.last_mut() {
        last.id = id;
    }
    Listing::of(rows.iter().rev())
        .column("ID", "IMAGE", |step| &step.id)
        .column("CreatedSince", "CREATED", |step| since(&step.created, now))
        .column("CreatedBy", "CREATED BY", |step| &step.created_by)
        .column("Size", "SIZE", |step| human::size(step.size_bytes))
        .column("Comment", "COMMENT", |step| &step.comment)
        .field("CreatedAt", |step| &step.created)
        .finish()
}

/// A step of an image's build.
struct Step {
    id: String,
    created: String,
    created_by: String,
    size_bytes: u64,
    comment: String,
}

fn since(created: &str, now: Timestamp) -> String {
    match Timestamp::from_rfc3339(created) {
        Some(at) => human::ago(at, now),
        None => "N/A".into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_proto::v1::{ImageInfo, ImageLayer};

    use super::*;

    #[test]
    fn each_step_has_the_size_of_its_layer() {
        let config = json!({ "history": [
            { "created": "1970-01-01T00:00:00Z", "created_by": "COPY a b" },
            { "created": "1970-01-01T00:00:00Z", "created_by": "CMD [\"a\"]", "empty_layer": true },
            { "created_by": "RUN x" },
        ]});
        let layer = |size_bytes| ImageLayer { size_bytes, ..ImageLayer::default() };
        let image = GetImageResponse {
            image: Some(ImageInfo { id: "sha256:0123456789abcdef".into(), ..ImageInfo::default() }),
            config: config.to_string().into(),
            layers: vec![layer(1000), layer(2000)],
            ..GetImageResponse::default()
        };
        let format = Format { format: Some("{{.ID}} {{.CreatedBy}} {{.Size}}".into()), quiet: false };
        let text = listing(&image, false, Timestamp(7_200_000)).render(&format).unwrap();
        assert_eq!(text, "0123456789ab RUN x 2kB\n<missing> CMD [\"a\"] 0B\n<missing> COPY a b 1kB\n");
    }
}
