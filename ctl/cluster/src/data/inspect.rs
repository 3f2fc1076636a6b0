//! `swarmctl secret inspect` and `swarmctl config inspect`: show the details of secrets or configs.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::DataEntry;
use swarm_types::data::{DataKind, DataObject};

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    /// Print a readable summary instead of JSON
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

pub(crate) async fn run(kind: DataKind, args: Args, client: &Client) -> Outcome {
    let mut found = Found::new(kind.as_str());
    let pretty = args.flags.is_pretty(args.pretty);
    for name in &args.names {
        let Some(answer) = found.note(name, super::get(client, kind, name).await)? else { continue };
        let entry = answer.entry.unwrap_or_default();
        let services = entry.services.clone();
        let data = object(entry)?;
        if pretty {
            let versions = answer.versions.into_iter().map(object).collect::<Outcome<Vec<_>>>()?;
            found.sheet(output::pretty::data(&data, &services, &versions));
        } else {
            found.object(swarm_gateway_model::data(&data));
        }
    }
    found.print(&args.flags, pretty)
}

/// Returns the secret or config in an answer.
pub(super) fn object(entry: DataEntry) -> Outcome<DataObject> {
    let missing = Malformed { field: "object".into(), problem: "missing".into() };
    Ok(DataObject::try_from(entry.object.ok_or(missing)?)?)
}
