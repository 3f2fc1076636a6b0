//! `swarmctl address ls`: lists the floating addresses with their holders.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::AddressEntry;
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let (entries, now) = (super::list(client).await?, system::now());
    listing(&entries, now).print(&args.format)?;
    if args.format.format.is_none() && !args.format.quiet {
        let warnings = entries.into_iter().map(|entry| entry.warning).filter(|text| !text.is_empty());
        output::warnings(&Vec::from_iter(warnings));
    }
    Ok(())
}

fn listing(entries: &[AddressEntry], now: Timestamp) -> Listing {
    let since = |entry: &AddressEntry| Some(Timestamp(entry.since_ms)).filter(|since| !since.is_zero());
    let spec = |entry: &AddressEntry| entry.spec.clone().unwrap_or_default();
    Listing::of(entries)
        .column("Address", "ADDRESS", |entry| &entry.address)
        .column("Node", "NODE", |entry| &entry.node_name)
        .column("State", "STATE", |entry| entry.state().as_str_name().to_lowercase())
        .column("Since", "SINCE", |entry| since(entry).map(|at| at.to_string()).unwrap_or_default())
        .shown_as(|entry| since(entry).map(|at| human::ago(at, now)).unwrap_or_default())
        .column("Constraints", "CONSTRAINTS", |entry| spec(entry).constraints.join(", "))
        .column("Hook", "HOOK", |entry| spec(entry).hook)
        .column("Problem", "PROBLEM", |entry| &entry.problem)
        .field("Warning", |entry| &entry.warning)
        .finish()
}
