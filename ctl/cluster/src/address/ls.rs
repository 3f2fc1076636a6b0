//! `swarmctl address ls`: lists the floating addresses with their holders.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::AddressEntry;
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
}

const COLUMNS: &[Column] = &[
    Column { field: "Address", header: "ADDRESS" },
    Column { field: "Node", header: "NODE" },
    Column { field: "State", header: "STATE" },
    Column { field: "Since", header: "SINCE" },
    Column { field: "Constraints", header: "CONSTRAINTS" },
    Column { field: "Hook", header: "HOOK" },
    Column { field: "Problem", header: "PROBLEM" },
    Column { field: "Warning", header: "" },
];
/// Index of the time in [`COLUMNS`].
const SINCE: usize = 3;

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let (entries, now) = (super::list(client).await?, system::now());
    let listing = Listing { columns: COLUMNS, rows: entries.iter().map(|entry| row(entry, now)).collect() };
    output::text(&listing.render(&args.format)?);
    if args.format.format.is_none() && !args.format.quiet {
        let warnings = entries.into_iter().map(|entry| entry.warning).filter(|text| !text.is_empty());
        output::warnings(&Vec::from_iter(warnings));
    }
    Ok(())
}

fn row(entry: &AddressEntry, now: Timestamp) -> Row {
    let spec = entry.spec.clone().unwrap_or_default();
    let since = Some(Timestamp(entry.since_ms)).filter(|since| !since.is_zero());
    let values = [
        &entry.address,
        &entry.node_name,
        &entry.state().as_str_name().to_lowercase(),
        &since.map(|since| since.to_string()).unwrap_or_default(),
        &spec.constraints.join(", "),
        &spec.hook,
        &entry.problem,
        &entry.warning,
    ];
    Row {
        values: values.map(|text| json!(text)).to_vec(),
        shown: since.map(|since| (SINCE, human::ago(since, now))),
    }
}
