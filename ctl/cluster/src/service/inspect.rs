//! `swarmctl service inspect`: shows the details of services.

use serde_json::{Value, json};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::{output, system};
use swarm_types::service::rollout::Rollout;

use crate::network;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    /// Print a readable summary instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut found = Found::new("service");
    let pretty = args.flags.is_pretty(args.pretty);
    for reference in &args.services {
        let answer = super::get_with_rollout(client, reference).await;
        let Some((service, rollout)) = found.note(reference, answer)? else { continue };
        // Needed for the names of networks and the prefix lengths of addresses.
        let networks = match service.endpoint.vips.is_empty() && service.spec.task.networks.is_empty() {
            true => Vec::new(),
            false => network::list(client).await?,
        };
        if pretty {
            let sheet = output::pretty::service(&service, &networks, system::now());
            found.sheet(sheet + &rollout.as_ref().map(output::pretty::rollout).unwrap_or_default());
            continue;
        }
        let mut object = output::inspect::service(&service, &networks);
        if let Some(rollout) = &rollout {
            object["Rollout"] = json_of(rollout);
        }
        found.object(object);
    }
    found.print(&args.flags, pretty)
}

fn json_of(rollout: &Rollout) -> Value {
    let (reason, message) = match rollout {
        Rollout::Failed(failure) => (failure.cause.as_str(), failure.message.as_str()),
        Rollout::InProgress | Rollout::Succeeded => ("", ""),
    };
    json!({"State": rollout.as_str(), "Reason": reason, "Message": message})
}
