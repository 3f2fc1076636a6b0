//! `swarmctl node update`, `promote` and `demote`: change nodes.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarm_ctl_base::client::{Client, UPDATE_TRIES};
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output;
use swarm_ctl_cluster::dry_run::{self, Command};
use swarm_ctl_flags::label;
use swarm_proto::v1::{MoveVolumeRequest, UpdateNodeRequest};
use swarm_stack::plan::Difference;
use swarm_types::node::{Availability, Node, NodeSpec, Role};

use super::volumes;

/// Time limit for a manager to leave the Raft group, which takes less than a second if the others keep a majority.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// active, pause or drain
    #[arg(long, value_name = "WORD", value_parser = crate::swarm::availability)]
    availability: Option<Availability>,
    /// worker or manager
    #[arg(long, value_name = "ROLE", value_parser = role_word)]
    role: Option<Role>,
    /// Add or change a label
    #[arg(long, value_name = "KEY=VALUE", value_parser = label::parse)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Before draining, move the volumes that services would otherwise wait for to other nodes
    #[arg(long)]
    move_volumes: bool,
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    /// Name or ID of the node; `self` is the connected node
    node: String,
}

#[derive(Debug, clap::Args)]
pub struct Nodes {
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    /// Names or IDs of nodes; `self` is the connected node
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let is_drain = args.availability == Some(Availability::Drain);
    if args.move_volumes && !is_drain {
        return Err(Failure::Usage("--move-volumes needs --availability drain".into()));
    }
    if is_drain && !args.dry_run {
        Box::pin(volumes::move_away(client, &args.node, args.move_volumes)).await?;
        if !volumes::may_leave(client, &args.node, volumes::Change::Drain).await? {
            return Err(Failure::Refused(format!("node {} was not drained", args.node)));
        }
    }
    let missing = Cell::new(None);
    let edit = |spec: &mut NodeSpec| {
        missing.set(args.label_rm.iter().find(|key| !spec.annotations.labels.contains_key(*key)));
        if missing.get().is_some() {
            return false;
        }
        spec.availability = args.availability.unwrap_or(spec.availability);
        spec.role = args.role.unwrap_or(spec.role);
        label::change(&mut spec.annotations.labels, &args.label_add, &args.label_rm);
        true
    };
    let mut command = None;
    if args.dry_run {
        command = dry_command(client, &args.node, edit).await?;
    } else {
        change(client, &args.node, edit).await?;
    }
    if let Some(key) = missing.get() {
        return Err(Failure::Refused(format!("{} has no label `{key}`: nothing was changed", args.node)));
    }
    if let Some(command) = command {
        let mut commands = Vec::new();
        if args.move_volumes {
            for one in Box::pin(volumes::moves(client, &args.node, true)).await? {
                commands.push(Command::MoveVolume(MoveVolumeRequest {
                    reference: one.volume,
                    to_node: one.node_id,
                }));
            }
        }
        commands.push(command);
        return dry_run::run(client, commands, &args.format).await;
    }
    output::line(&args.node);
    Ok(())
}

pub(crate) async fn role(nodes: Nodes, role: Role, client: &Client) -> Outcome {
    if nodes.dry_run {
        let mut commands = Vec::new();
        for reference in &nodes.nodes {
            let edit = |spec: &mut NodeSpec| std::mem::replace(&mut spec.role, role) != role;
            commands.extend(dry_command(client, reference, edit).await?);
        }
        return dry_run::run(client, commands, &nodes.format).await;
    }
    let mut several = Several::new();
    let (mut client, mut demoted) = (client.clone(), false);
    for reference in &nodes.nodes {
        let edit = |spec: &mut NodeSpec| std::mem::replace(&mut spec.role, role) != role;
        let mut changed = change(&client, reference, edit).await;
        let until = Instant::now() + PATIENCE;
        // The connected manager may have been demoted by an earlier change. Continues with another manager.
        while demoted && matches!(changed, Err(Failure::Refused(_))) && Instant::now() < until {
            tokio::time::sleep(PATIENCE / 30).await;
            client = client.again().await.unwrap_or(client);
            changed = change(&client, reference, edit).await;
        }
        demoted |= role == Role::Worker && matches!(changed, Ok(Some(_)));
        let Some(changed) = several.note(changed) else { continue };
        output::line(&match (changed.is_some(), role) {
            (true, Role::Manager) => format!("Node {reference} promoted to a manager in the swarm."),
            (true, Role::Worker) => format!("Manager {reference} demoted in the swarm."),
            (false, role) => format!("Node {reference} is already a {}.", role.as_str()),
        });
        if changed.is_some() && role == Role::Worker && stays(reference, &client).await {
            output::note(&format!(
                "{reference} remains a manager for now: without it the others would lose quorum. It is demoted as soon as they have a quorum of their own: bring back the managers that are down (`swarmctl node ls`)"
            ));
        }
    }
    several.finish()
}

/// True if a demoted node is still a manager after [`PATIENCE`].
async fn stays(reference: &str, client: &Client) -> bool {
    let until = Instant::now() + PATIENCE;
    while Instant::now() < until {
        // An error means that the connected node was the one that was demoted.
        match super::get(client, reference).await {
            Ok((_, Some(_))) => tokio::time::sleep(PATIENCE / 30).await,
            Ok((_, None)) | Err(_) => return false,
        }
    }
    true
}

/// Changes a node's spec. `f` edits it and returns false if it is unchanged; then nothing is sent.
pub async fn change(
    client: &Client,
    reference: &str,
    f: impl Fn(&mut NodeSpec) -> bool,
) -> Outcome<Option<Node>> {
    let mut tries = 0;
    loop {
        tries += 1;
        let (mut node, _) = super::get(client, reference).await?;
        if !f(&mut node.spec) {
            return Ok(None);
        }
        let request = UpdateNodeRequest {
            node_id: node.id.to_string(),
            version: node.meta.version,
            spec: Some((&node.spec).into()),
        };
        match client.control().update_node(request).await.map_err(Failure::from) {
            Ok(changed) => {
                output::warnings(&changed.into_inner().warnings);
                return Ok(Some(node));
            }
            Err(Failure::Stale(_)) if tries < UPDATE_TRIES => {}
            Err(failure) => return Err(failure),
        }
    }
}

/// Prints the fields that [`change`] would change, and returns its request as a command of a dry run.
async fn dry_command(
    client: &Client,
    reference: &str,
    edit: impl Fn(&mut NodeSpec) -> bool,
) -> Outcome<Option<Command>> {
    let (mut node, _) = super::get(client, reference).await?;
    let before = node.spec.clone();
    if !edit(&mut node.spec) {
        return Ok(None);
    }
    if before != node.spec {
        dry_run::print_fields(
            '~',
            &format!("node {}", node.display_name()),
            &differences(&before, &node.spec),
        );
    }
    let (node_id, version) = (node.id.to_string(), node.meta.version);
    Ok(Some(Command::UpdateNode(UpdateNodeRequest { node_id, version, spec: Some((&node.spec).into()) })))
}

fn differences(old: &NodeSpec, new: &NodeSpec) -> Vec<Difference> {
    let fields = |spec: &NodeSpec| -> BTreeMap<String, String> {
        let labels = spec
            .annotations
            .labels
            .iter()
            .map(|(key, value)| (format!("labels.{key}"), format!("{value:?}")));
        let own = [("availability", spec.availability.as_str()), ("role", spec.role.as_str())];
        labels.chain(own.map(|(field, value)| (field.to_owned(), value.to_owned()))).collect()
    };
    let (old, new) = (fields(old), fields(new));
    let names: BTreeSet<&String> =
        old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)).collect();
    let difference = |name: &String| {
        let [old, new] = [&old, &new].map(|fields| fields.get(name).cloned().unwrap_or_default());
        Difference { field: output::one_line(name), old, new }
    };
    names.into_iter().map(difference).collect()
}

fn role_word(text: &str) -> Result<Role, String> {
    match text {
        "worker" => Ok(Role::Worker),
        "manager" => Ok(Role::Manager),
        _ => Err("expected worker or manager".into()),
    }
}
