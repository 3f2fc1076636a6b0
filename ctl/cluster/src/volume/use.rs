//! `swarmctl volume use`: selects the copy of a volume with which tasks continue.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::UseVolumeRequest;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl volume use --node w1 db     continue with the copy on w1, or fail over to it\n  swarmctl volume use --empty cache    start empty; existing copies are kept\n  swarmctl volume use --empty /srv/db  the same for the directory of a bind mount"
)]
pub struct Args {
    /// Node whose copy is used
    #[arg(long, value_name = "NODE", required_unless_present = "empty")]
    node: Option<String>,
    /// Start with an empty volume
    #[arg(long, conflicts_with = "node")]
    empty: bool,
    /// Fail over to the standby node without waiting for leases; only if the lost host is powered off
    #[arg(long, conflicts_with = "empty")]
    force: bool,
    /// Name of a volume, or absolute source path of a bind mount
    #[arg(value_name = "VOLUME")]
    volume: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let node = match &args.node {
        Some(node) => client.node_reference(node).await?,
        None => String::new(),
    };
    let request = UseVolumeRequest { reference: args.volume.clone(), node, holder_powered_off: args.force };
    let notice = client.control().use_volume(request).await?.into_inner().notice;
    if !notice.is_empty() {
        output::warnings(&[notice]);
    }
    output::line(&args.volume);
    Ok(())
}
