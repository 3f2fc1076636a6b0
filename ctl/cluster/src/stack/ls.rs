//! `swarmctl stack ls`: lists stacks.

use std::collections::BTreeMap;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_proto::v1::ListServicesRequest;
use swarm_stack::NAMESPACE_LABEL;
use swarm_types::stack::Stack;

use super::record;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let services = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    let labels = services.into_iter().filter_map(|entry| entry.service?.spec?.annotations);
    let stacks = labels.filter_map(|annotations| annotations.labels.get(NAMESPACE_LABEL).cloned());
    let records = record::list("", client).await?;
    output::text(&listing(stacks, &records).render(&args.format)?);
    Ok(())
}

/// Returns the table of stacks. `stacks`: name of the stack of each service.
fn listing(stacks: impl Iterator<Item = String>, records: &[Stack]) -> Listing {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    stacks.for_each(|stack| *counts.entry(stack).or_default() += 1);
    let state =
        |name: &str| Some(records.iter().find(|record| record.name == name)?.deploys.last()?.state.as_str());
    Listing::of(counts.keys())
        .column("Name", "NAME", |name| name)
        .column("Services", "SERVICES", |name| counts[name].to_string())
        .column("LastDeploy", "LAST DEPLOY", |name| state(name).unwrap_or_default())
        .finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stacks_have_as_many_services() {
        let shop = Stack { name: "shop".into(), deploys: vec![Default::default()], ..Stack::default() };
        let list = listing(["shop", "ci", "shop"].into_iter().map(str::to_owned), &[shop]);
        assert_eq!(
            list.render(&Format::default()).unwrap(),
            "NAME      SERVICES   LAST DEPLOY\nci        1\nshop      2          running\n"
        );
    }
}
