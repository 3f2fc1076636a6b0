//! `swarmctl network prune`: removes unused networks.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::network::may_prune;
use swarm_gateway_model::filter::prune::{PRUNE, PruneFilter};
use swarm_types::network::Network;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Filter networks: label=KEY[=VALUE], label!=KEY[=VALUE], or until=TIME (created before; 24h: ago)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
}

const WARNING: &str = "WARNING! This will remove all custom networks not used by at least one service.";

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let filter = PruneFilter::new(Filters::from_flags(&args.filter, PRUNE)?, system::now())?;
    if !args.force && !confirmed(WARNING)? {
        return Err(Failure::Refused("network prune has been cancelled".into()));
    }
    let mut removed = Vec::new();
    let mut last = Ok(());
    for network in super::list(client).await?.iter().filter(|network| may_prune(&filter, network)) {
        match prune(client, network).await {
            Ok(true) => removed.push(network.spec.annotations.name.clone()),
            Ok(false) => {}
            Err(failure) => {
                output::error(&failure.to_string());
                last = Err(Failure::Exit(1));
            }
        }
    }
    if !removed.is_empty() {
        output::text(&format!("Deleted Networks:\n{}\n", removed.join("\n")));
    }
    last
}

/// Removes a network without services. Returns false if it is in use or was removed by another client. Prints the
/// reason if a task or container still uses it.
async fn prune(client: &Client, network: &Network) -> Outcome<bool> {
    match super::get(client, network.id.as_str()).await {
        Ok((_, on)) if !on.services.is_empty() => return Ok(false),
        Ok(_) => {}
        Err(Failure::NotFound(_)) => return Ok(false),
        Err(failure) => return Err(failure),
    }
    match super::rm::remove(client, network.id.as_str()).await {
        Ok(()) => Ok(true),
        Err(Failure::NotFound(_)) => Ok(false),
        // The manager's message contains the names of the tasks or the container.
        Err(Failure::InUse(why)) => {
            output::note(&format!("Kept: {why}"));
            Ok(false)
        }
        Err(failure) => Err(failure),
    }
}
