//! `swarmctl image save`: writes images to an archive.

use std::io::Write;
use std::path::PathBuf;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_container::image_node::{Nodes, with_image};
use swarm_proto::v1::SaveImagesRequest;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl image save demo:1 | gzip > demo.tar.gz\n\
             `swarmctl image load` and `docker load` read the archive.")]
pub struct Args {
    /// Write to this file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    nodes: Nodes,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

pub async fn run(args: Args, client: &Client) -> Outcome {
    if args.output.is_none() && output::is_terminal() {
        return Err(Failure::Refused(
            "refusing to write an archive to a terminal: use -o FILE, or redirect the output".into(),
        ));
    }
    let (node, _) = with_image(client, &args.nodes, &args.images[0]).await?;
    let request = SaveImagesRequest { images: args.images };
    let mut pieces = client.node_api(&node.id).save_images(request).await?.into_inner();
    let Some(path) = args.output else {
        while let Some(piece) = pieces.message().await? {
            output::bytes(&piece.data);
        }
        return Ok(());
    };
    // Written to a temporary file first, so that the target never contains an incomplete archive.
    let failed = |e: std::io::Error| Failure::io(format!("write {}", path.display()), &e);
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(std::path::Path::new("."));
    let mut file = tempfile::NamedTempFile::new_in(dir).map_err(failed)?;
    while let Some(piece) = pieces.message().await? {
        file.write_all(&piece.data).map_err(failed)?;
    }
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o644);
    file.as_file().set_permissions(mode).map_err(failed)?;
    file.persist(&path).map(drop).map_err(|e| failed(e.error))
}
