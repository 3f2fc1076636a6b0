//! `swarmctl stack history`: lists the deploys of a stack.

use serde_json::{Value, json};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_types::stack::{Deploy, DeployState, DeployedService, Removal, Stack};
use swarm_types::time::Timestamp;

use super::cluster::{self, nothing_found};
use super::record;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The managers keep the last ten deploys, and the last one that succeeded. In CHANGES, `~` marks a service\n\
             that the deploy created or changed, and `-` an object that it removed. JSON has the versions and the snapshots.\n\
             \n\
             Example: swarmctl stack history shop"
)]
pub struct Args {
    #[command(flatten)]
    format: Format,
    #[arg(value_name = "STACK")]
    stack: String,
}

/// Most changes that a row names.
const SHOWN_CHANGES: usize = 5;

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let name = &args.stack;
    let records = record::list(name, client).await?;
    let record = records.into_iter().find(|record| record.name == *name);
    if record.is_none() {
        cluster::read(client).await?.services_of(name).next().ok_or_else(|| nothing_found(name))?;
        output::note(&format!(
            "Stack {name} has no recorded deploy: its history begins with the next `swarmctl stack deploy`"
        ));
    }
    output::text(&listing(&record.unwrap_or_default()).render(&args.format)?);
    Ok(())
}

fn listing(stack: &Stack) -> Listing {
    let time = |at: Timestamp| if at.is_zero() { String::new() } else { at.to_string() };
    Listing::of(&stack.deploys)
        .column("Deploy", "DEPLOY", |deploy| deploy.number.to_string())
        .column("Time", "TIME", |deploy| time(deploy.started_at))
        .column("User", "USER", |deploy| &deploy.author.user)
        .column("State", "STATE", |deploy| deploy.state.as_str())
        .column("Changes", "CHANGES", |deploy| changes(stack, deploy))
        .column("Cause", "CAUSE", |deploy| &deploy.cause)
        .field("Machine", |deploy| &deploy.author.machine)
        .field("Ended", |deploy| time(deploy.ended_at))
        .field("Services", |deploy| Vec::from_iter(deploy.services.iter().map(service)))
        .field("Removals", |deploy| {
            let all = removals(deploy);
            Vec::from_iter(
                all.map(|one| json!({"Kind": one.kind.as_str(), "Name": one.name, "Done": one.is_done})),
            )
        })
        .field("Snapshots", |deploy| {
            let taken = deploy.snapshots.iter().filter(|(_, snapshot)| snapshot.error.is_empty());
            Vec::from_iter(
                taken.map(|(volume, snapshot)| json!({"Volume": volume, "ID": snapshot.id.as_str()})),
            )
        })
        .finish()
}

fn service(one: &DeployedService) -> Value {
    json!({"Name": one.name, "Version": one.version, "Image": one.image, "Changed": one.is_changed})
}

/// Returns the removals that a deploy has made, or may still make.
fn removals(deploy: &Deploy) -> impl Iterator<Item = &Removal> {
    deploy.removals.iter().filter(|one| one.is_done || deploy.state != DeployState::Undone)
}

fn changes(stack: &Stack, deploy: &Deploy) -> String {
    let prefix = format!("{}_", stack.name);
    let short = |name: &str| name.strip_prefix(&prefix).unwrap_or(name).to_owned();
    let changed =
        deploy.services.iter().filter(|one| one.is_changed).map(|one| format!("~{}", short(&one.name)));
    let removed = removals(deploy)
        .map(|one| format!("-{}{}", short(&one.name), if one.is_done { "" } else { " (pending)" }));
    let mut all: Vec<String> = changed.chain(removed).collect();
    if all.len() > SHOWN_CHANGES + 1 {
        let rest = all.split_off(SHOWN_CHANGES).len();
        all.push(format!("and {rest} more"));
    }
    all.join(" ")
}

#[cfg(test)]
mod tests {
    use swarm_types::stack::RemovalKind;

    use super::*;

    #[test]
    fn a_row_names_few_changes_and_no_removal_that_was_taken_back() {
        let changed =
            |n| DeployedService { name: format!("shop_s{n}"), is_changed: n > 0, ..Default::default() };
        let old =
            Removal { kind: RemovalKind::Service, id: "o".into(), name: "shop_old".into(), is_done: false };
        let deploy = |state, count| Deploy {
            state,
            services: (0..count).map(changed).collect(),
            removals: vec![old.clone()],
            ..Deploy::default()
        };
        let deploys = vec![
            deploy(DeployState::Undone, 2),
            deploy(DeployState::Succeeded, 9),
            deploy(DeployState::Running, 2),
        ];
        let format = Format { format: Some("{{.State}}: {{.Changes}}".into()), quiet: false };
        assert_eq!(
            listing(&Stack { name: "shop".into(), deploys, ..Stack::default() }).render(&format).unwrap(),
            "undone: ~s1\nsucceeded: ~s1 ~s2 ~s3 ~s4 ~s5 and 4 more\nrunning: ~s1 -old (pending)\n"
        );
    }
}
