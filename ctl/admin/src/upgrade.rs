//! `swarmctl upgrade`: replaces the programs of the nodes over ssh, one node after the other.
//!
//! The order and the conditions for going on are decided by `swarm_types::cluster::upgrade`. The programs come over ssh and not
//! over the cluster's own connections, so that an admin's certificate alone cannot change programs of a machine.

mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::{Contexts, Globals};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::ssh::Destination;
use swarm_ctl_cluster::{domain, dry_run};
use swarm_proto::v1;
use swarm_types::cluster::build::is_older;
use swarm_types::cluster::upgrade::{Member, Presence, Snapshot, Step, Upgrade, check_path, next, order};
use swarm_types::cluster::version::{self, Version};
use swarm_types::node::{Node, NodeState, Role};
use tokio::time::{Instant, sleep};

use crate::remote::install::Installed;
use crate::remote::package::Release;
use node::Target;

/// Interval at which the cluster is looked at while it recovers.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Advice for a user who wants the former release again.
const WAY_BACK: &str = "to return to an earlier release, restore a backup from before the upgrade with \
                        `swarmctl init --restore`; docs/upgrading.md has the steps";

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Workers are upgraded first and the leader last. Each node is upgraded once the previous one is ready and all services \
                        run; containers keep running. Stops at the first error; run it again to resume.\n\
                        Nodes that were added with `join --ssh` have a known SSH address. For others: --ssh NODE=USER@HOST\n\
                        Example: swarmctl upgrade --dry-run dist/swarmd_0.7.0_amd64.deb"
)]
pub struct Args {
    /// Only show the order, the versions, what would be installed, and the tasks that would start or stop
    #[arg(long)]
    dry_run: bool,
    /// Only accepted for its error
    #[arg(long, hide = true)]
    downgrade: bool,
    /// Skip this node; may be repeated
    #[arg(long, value_name = "NODE")]
    skip: Vec<String>,
    /// SSH address of a node: NODE=[USER@]HOST[:PORT]; saved in the context
    #[arg(long, value_name = "NODE=HOST")]
    ssh: Vec<String>,
    /// SSH option in ssh_config format, for the nodes of --ssh; may be repeated
    #[arg(long = "ssh-option", value_name = "NAME=VALUE", requires = "ssh", allow_hyphen_values = true)]
    ssh_options: Vec<String>,
    /// Format of --dry-run: table, json, or a Go template of fields: Node, Role, From, To, Package
    #[arg(long, value_name = "FORMAT", requires = "dry_run")]
    format: Option<String>,
    /// A package from `cargo xtask dist`, a directory of packages, or the URL of either; each node gets the package type that it already uses
    #[arg(value_name = "FILE|URL")]
    file: String,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    if args.downgrade {
        return Err(Failure::Usage(format!("--downgrade is no longer supported: {WAY_BACK}")));
    }
    let release = Release::open(&args.file).await?;
    let now = look(globals).await?;
    let skipped = references(&now.members, &args.skip)?;
    let chosen: Vec<&Member> = now.members.iter().filter(|member| !skipped.contains(&member.id)).collect();
    check_path(&now.members, &release.version)
        .map_err(|why| Failure::Refused(format!("nothing was changed: {why}")))?;
    let ways = ways(&args, globals, &now.members)?;
    let targets = reach(&chosen, &ways, &release).await?;
    let mut upgrade = Upgrade {
        remaining: chosen.iter().map(|member| member.id).collect(),
        skipped,
        incomplete_before: now.incomplete.clone(),
        since_last: None,
    };
    if args.dry_run {
        let members = order(&now.members, &upgrade.remaining).into_iter();
        let steps: Vec<_> =
            members.filter_map(|member| Some((member, targets.get(member.id.as_str())?))).collect();
        let listing = Listing::of(&steps)
            .column("Node", "NODE", |(member, _)| &member.name)
            .column("Role", "ROLE", |(member, _)| member.role.as_str())
            .column("From", "FROM", |(_, target)| &target.version)
            .column("To", "TO", |_| &release.version)
            .column("Package", "PACKAGE", |(_, target)| &target.package.file)
            .finish();
        let shows_tasks = args.format.is_none();
        output::text(&listing.render(&Format { format: args.format, quiet: false })?);
        if shows_tasks {
            let nodes = order(&now.members, &upgrade.remaining).into_iter();
            let commands = nodes.map(|member| dry_run::Command::UpgradeNode(member.id.to_string())).collect();
            dry_run::note(&Client::connect(globals).await?, commands).await?;
        }
        return match next(&upgrade, &now) {
            Step::Stop(trouble) => Err(Failure::Refused(format!("the upgrade would not start: {trouble}"))),
            Step::Replace(_) | Step::Wait(_) | Step::Done => Ok(()),
        };
    }
    go(&mut upgrade, now, &targets, &release, globals).await?;
    output::line(&format!("All nodes run {}.", release.version));
    let client = Client::connect(globals).await?;
    let domains = client.control().list_domains(v1::ListDomainsRequest {}).await?.into_inner().domains;
    output::warnings(&domain::closed(&domains));
    output::warnings(&super::check::open_ports(&client).await);
    Ok(())
}

/// Replaces the programs node by node until all are done or one does not recover.
async fn go(
    upgrade: &mut Upgrade,
    mut now: Snapshot,
    targets: &BTreeMap<String, Target>,
    release: &Release,
    globals: &Globals,
) -> Outcome {
    let mut last: Option<(&Target, Instant)> = None;
    loop {
        upgrade.since_last = last.map(|(_, at)| at.elapsed());
        match next(upgrade, &now) {
            Step::Done => {
                output::progress("");
                return Ok(());
            }
            Step::Stop(trouble) => {
                output::progress("");
                return Err(stopped(&trouble.to_string(), last.map(|(target, _)| target), upgrade));
            }
            Step::Wait(trouble) => {
                output::progress(&format!("waiting: {trouble}"));
                sleep(LOOK_AGAIN).await;
            }
            Step::Replace(id) => {
                output::progress("");
                upgrade.remaining.remove(&id);
                let Some(target) = targets.get(id.as_str()) else { continue };
                match target.replace(release).await {
                    Ok(Installed::Same) => {
                        output::note(&format!("{}: already has these binaries", target.name))
                    }
                    Ok(Installed::Changed) => {
                        output::note(&format!("{}: runs {}", target.name, release.version))
                    }
                    Err(failure) => return Err(stopped(&failure.to_string(), Some(target), upgrade)),
                }
                last = Some((target, Instant::now()));
            }
        }
        now = match look(globals).await {
            Ok(now) => now,
            // The connected manager may be the one that restarts, and the others may be electing a leader.
            Err(failure) => match last {
                Some((_, at)) if at.elapsed() < swarm_types::cluster::upgrade::PATIENCE => {
                    sleep(LOOK_AGAIN).await;
                    now
                }
                last => return Err(stopped(&failure.to_string(), last.map(|(target, _)| target), upgrade)),
            },
        };
    }
}

fn stopped(why: &str, last: Option<&Target>, upgrade: &Upgrade) -> Failure {
    let Some(last) = last else {
        return Failure::Refused(format!(
            "the upgrade did not start: {why}. Use --skip NODE to skip an unreachable node"
        ));
    };
    Failure::Refused(format!(
        "the upgrade stopped after {}, and {} nodes were not touched: {why}.\n\
         To resume after fixing the problem: run the same command again. The cluster works in the meantime.",
        last.name,
        upgrade.remaining.len()
    ))
}

/// Returns the present state of the cluster.
async fn look(globals: &Globals) -> Outcome<Snapshot> {
    let client = Client::connect(globals).await?;
    let entries = client.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    let services = client.control().list_services(v1::ListServicesRequest {}).await?.into_inner().services;
    let entries = entries.into_iter().map(super::node::entry).collect::<Outcome<Vec<_>>>()?;
    let cluster = client.control().get_cluster(v1::GetClusterRequest {}).await?.into_inner();
    let version = Version(cluster.level.map_or(0, |level| level.level));
    let members =
        entries.into_iter().map(|(node, manager)| member(&node, manager.as_ref(), version)).collect();
    let incomplete = services
        .iter()
        .filter(|entry| entry.running_tasks < entry.desired_tasks)
        .filter_map(|entry| Some(entry.service.as_ref()?.spec.as_ref()?.annotations.as_ref()?.name.clone()));
    Ok(Snapshot { members, incomplete: incomplete.collect() })
}

fn member(node: &Node, manager: Option<&v1::ManagerStatus>, cluster: Version) -> Member {
    let is_leader = manager.is_some_and(|manager| manager.leader);
    let is_reachable = manager.is_none_or(|manager| manager.leader || manager.reachable);
    let role = if manager.is_some() { Role::Manager } else { node.role };
    let presence = match (node.status.state, role) {
        (NodeState::Ready, _) if is_reachable => Presence::Ready,
        _ if version::refusal(node, cluster).is_some() => Presence::Refused,
        (NodeState::Down, Role::Worker) => Presence::Gone,
        _ => Presence::Awaited,
    };
    Member {
        id: node.id,
        name: node.display_name().to_owned(),
        role,
        is_leader,
        presence,
        release: node.description.engine_version.clone(),
    }
}

/// Returns the ids of nodes that the user named.
fn references(members: &[Member], names: &[String]) -> Outcome<BTreeSet<swarm_types::id::NodeId>> {
    let find = |name: &String| find(members, name).map(|member| member.id);
    names.iter().map(find).collect()
}

fn find<'a>(members: &'a [Member], name: &str) -> Outcome<&'a Member> {
    let found = members.iter().find(|member| member.name == name || member.id.as_str() == name);
    found.ok_or_else(|| Failure::NotFound(format!("no such node: {name} (see `swarmctl node ls`)")))
}

/// Returns the way to each node: from the flags, which are kept in the context, or from the context.
fn ways(args: &Args, globals: &Globals, members: &[Member]) -> Outcome<BTreeMap<String, Destination>> {
    let mut given = BTreeMap::new();
    for pair in &args.ssh {
        let Some((name, host)) = pair.split_once('=') else {
            return Err(Failure::Usage(format!("`{pair}`: expected NODE=[USER@]HOST[:PORT]")));
        };
        let to = Destination { host: host.trim().to_owned(), options: args.ssh_options.clone() };
        given.insert(find(members, name.trim())?.id.to_string(), to);
    }
    let contexts = Contexts::open()?;
    let name = globals.context().map(|name| name.split('@').next().unwrap_or_default().to_owned());
    let Some(mut context) = name.and_then(|name| contexts.read(&name).ok()) else { return Ok(given) };
    if !given.is_empty() {
        context.ssh.extend(given);
        contexts.write(context.clone(), None)?;
    }
    Ok(context.ssh)
}

/// Connects to all nodes before anything is changed, and reports every node that cannot be upgraded.
async fn reach(
    members: &[&Member],
    ways: &BTreeMap<String, Destination>,
    release: &Release,
) -> Outcome<BTreeMap<String, Target>> {
    let mut targets = BTreeMap::new();
    let mut refused = Vec::new();
    for member in members {
        let target = match ways.get(member.id.as_str()) {
            Some(to) => Target::connect(member, to, release).await,
            None => Err(Failure::Refused(format!(
                "its SSH address is unknown: --ssh {}=[USER@]HOST",
                member.name
            ))),
        };
        match target {
            Ok(target) if is_older(&release.version, &target.version) => refused.push(format!(
                "{}: has {}, which is newer than {}; {WAY_BACK}",
                member.name, target.version, release.version
            )),
            Ok(target) => drop(targets.insert(member.id.to_string(), target)),
            Err(failure) => refused.push(format!("{}: {failure}", member.name)),
        }
    }
    match refused.is_empty() {
        true => Ok(targets),
        false => Err(Failure::Refused(format!(
            "nothing was changed:\n  - {}\nUse --skip NODE to skip a node that is down",
            refused.join("\n  - ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_manager_is_not_ready() {
        let node = swarm_types::testing::manager("m1");
        let status = |leader, reachable| v1::ManagerStatus { leader, reachable, addr: String::new() };
        let presence = |status| member(&node, Some(&status), Version::CURRENT).presence;
        assert_eq!(presence(status(true, false)), Presence::Ready);
        assert_eq!(presence(status(false, false)), Presence::Awaited);
    }

    #[test]
    fn a_worker_below_the_cluster_version_is_refused_and_not_down() {
        let mut node = swarm_types::testing::node("w1");
        (node.description.version, node.description.engine_version) = (Version::PREVIOUS, "0.6.0".into());
        node.status.state = NodeState::Down;
        let presence = |cluster| member(&node, None, cluster).presence;
        assert_eq!([Version::PREVIOUS, Version::CURRENT].map(presence), [Presence::Gone, Presence::Refused]);
    }

    #[test]
    fn a_stop_names_the_way_on() {
        let first = stopped("w1 is not ready", None, &Upgrade::default()).to_string();
        assert_eq!(
            first,
            "the upgrade did not start: w1 is not ready. Use --skip NODE to skip an unreachable node"
        );
    }
}
