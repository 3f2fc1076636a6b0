//! `swarmctl secret rm` and `swarmctl config rm`: remove secrets or configs.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_proto::v1::{self, RemoveDataRequest, cluster_change::Change};
use swarm_types::data::DataKind;

use crate::dry_run;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Only check the change, and show the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

pub(crate) async fn run(kind: DataKind, args: Args, client: &Client) -> Outcome {
    let mut several = Several::new();
    for name in args.names {
        let request = RemoveDataRequest { kind: v1::DataKind::from(kind).into(), reference: name.clone() };
        if args.dry_run {
            several.note(
                super::preview(client, '-', kind, &name, Change::RemoveData(request), &args.format).await,
            );
            continue;
        }
        let removed = client.control().remove_data(request).await;
        if several.note(removed.map_err(Failure::from)).is_some() {
            output::line(&name);
        }
    }
    several.finish()
}
