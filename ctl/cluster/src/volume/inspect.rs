//! `swarmctl volume inspect`: shows the details of volumes.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::{output, system};
use swarm_proto::v1::GetVolumeRequest;

use super::Known;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    /// Print a readable summary instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut found = Found::new("volume");
    let pretty = args.flags.is_pretty(args.pretty);
    let nodes = super::nodes(client).await?;
    for name in &args.volumes {
        let request = GetVolumeRequest { reference: name.clone() };
        let answer = client.control().get_volume(request).await.map_err(Failure::from);
        let Some(answer) = found.note(name, answer)? else { continue };
        let known = Known::try_from(answer.into_inner().entry.unwrap_or_default())?;
        match pretty {
            true => {
                let sheet = output::pretty::volume(
                    &known.volume,
                    &known.nodes,
                    &known.copies(&nodes),
                    &known.services,
                    known.default_backup_at,
                );
                let all =
                    if known.volume.failovers.is_empty() { Vec::new() } else { super::list(client).await? };
                let is_related = |other: &&Known| {
                    other.volume.id != known.volume.id
                        && other.services.iter().any(|one| known.services.contains(one))
                };
                let related: Vec<_> = all.iter().filter(is_related).map(|other| &other.volume).collect();
                let states = output::pretty::volume_states(&known.volume, &related, &nodes, system::now());
                found.sheet(format!("{sheet}{states}"));
            }
            false => found.object(json!(swarm_gateway_model::volume(&known.volume, &nodes))),
        }
    }
    found.print(&args.flags, pretty)
}
