//! `swarmctl stack rollback`: undoes the last deploy of a stack.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{output, system};
use swarm_proto::convert::release_id;
use swarm_proto::v1::stack_intent::Action;
use swarm_proto::v1::{
    AppliedChange, ApplyRequest, RemoveServiceRequest, UpdateServiceRequest, cluster_change::Change,
};
use swarm_stack::plan::{Cluster, Return, is_undone, last_deploy, return_point, way_back};
use swarm_types::service::Service;
use swarm_types::service::UpdateState;
use swarm_types::stack::Stack;

use super::cluster::{self, nothing_found};
use super::{change, data, removal};
use crate::dry_run;
use crate::progress::{self, Followed, Wait, WaitFlags};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Services that the last deploy changed return to their previous specs, secrets and configs; those that \n\
             it created are removed, and those that it removed (`--prune`) are created again. Failed deploys directly before\n\
             it are undone too.\n\
             \n\
             Examples:\n\
             \x20 swarmctl stack rollback shop\n\
             \x20 swarmctl stack rollback --data shop"
)]
pub struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Also restore the stack's volumes from the snapshots taken before the undone deploys; the replaced data is kept for 7 days
    #[arg(long)]
    data: bool,
    /// Do not prompt for confirmation of --data
    #[arg(short, long, requires = "data")]
    yes: bool,
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(value_name = "STACK")]
    stack: String,
}

/// Returns the cluster, the number of the last deploy of a stack, and that of the one to which a rollback returns.
async fn read(stack: &str, client: &Client) -> Outcome<(Cluster, u64, u64)> {
    let mut cluster = cluster::read_stack(stack, client).await?;
    cluster::add_versions(stack, &mut cluster, client).await?;
    let last = last_deploy(stack, &cluster);
    let good = return_point(stack, &cluster, last);
    Ok((cluster, last, good))
}

/// Prints the command that undoes the failed deploy with this number, if it would be accepted and undo no later one.
pub(super) async fn advise(stack: &str, number: u64, client: &Client) {
    let Ok((cluster, last, good)) = read(stack, client).await else { return };
    if last == number && way_back(stack, &cluster, good).is_ok() {
        output::note(&format!("Undo: swarmctl stack rollback {stack}"));
    }
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let (cluster, last, good) = read(&args.stack, client).await?;
    let point = cluster.record.as_ref().and_then(|record| record.return_point.as_ref());
    // Without a return point, only the snapshots from before the last deploy are known.
    let good = if args.data && point.is_none() { last.saturating_sub(1) } else { good };
    let services: Vec<_> = cluster.services_of(&args.stack).collect();
    let unfinished = data::unfinished(&args.stack, &cluster.volumes).filter(|_| args.data);
    if services.is_empty() && is_undone(&args.stack, &cluster, 0) && unfinished.is_none() {
        return Err(nothing_found(&args.stack));
    }
    if !args.data && cluster.record.is_some() && is_undone(&args.stack, &cluster, good) {
        return await_earlier(args, &services, client).await;
    }
    let way = match unfinished.is_some() || (args.data && is_undone(&args.stack, &cluster, good)) {
        // An earlier rollback, perhaps by the managers, has left the data as the release made it.
        true => Vec::new(),
        false => way_back(&args.stack, &cluster, good).map_err(Failure::Refused)?,
    };
    if good + 1 < last {
        output::note(&format!(
            "Note: the deploy before the last one had not succeeded, so the stack returns to its state before deploy {}",
            good + 1
        ));
    }
    let record = cluster.record.as_ref().filter(|_| unfinished.is_none());
    let restored =
        record.into_iter().flat_map(Stack::removed_services).map(|one| one.spec.annotations.name.clone());
    let intent = record.map(|_| change::intent(&args.stack, Action::RollBack, last));
    let request = change::request(way.iter().map(wire), intent);
    let snapshots = unfinished.or(point.map(|point| point.snapshots_before).filter(|number| *number != 0));
    let Some(applied) = apply(args, snapshots.unwrap_or(last), request, client).await? else { return Ok(()) };
    let mut followed = if args.data { restarted(&services, &way) } else { Vec::new() };
    for (name, applied) in restored.zip(applied.iter().skip(way.len())).filter(|(_, applied)| applied.changed)
    {
        if !args.wait.quiet {
            output::line(&format!("Creating service {name}"));
        }
        followed.push(Followed {
            id: applied.id.clone(),
            name,
            depends_on: Vec::new(),
            wait: Wait::created(),
        });
    }
    followed.extend(way.iter().filter_map(|step| announce(step, &applied, &args.wait)));
    let has_removed = way.iter().any(|step| matches!(step, Return::Remove(_)));
    progress::follow_all(client, followed, &args.wait).await?;
    match has_removed {
        true => removal::networks(client, &args.stack, Vec::new(), &args.wait).await,
        false => Ok(()),
    }
}

/// Waits for the rollback that has undone the last deploy already, if it has not completed.
async fn await_earlier(args: &Args, services: &[&Service], client: &Client) -> Outcome {
    output::note(&format!(
        "stack {} was already rolled back to the state before its last deploy",
        args.stack
    ));
    let is_open = |service: &&&Service| {
        matches!(service.update_state(), Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused))
    };
    let followed = |service: &&Service| Followed {
        id: service.id.to_string(),
        name: service.spec.annotations.name.clone(),
        depends_on: Vec::new(),
        wait: Wait { release: service.releases.in_progress(), rollback: true, ..Wait::default() },
    };
    match args.dry_run {
        true => dry_run::run(client, vec![dry_run::apply(Vec::new())], &args.format).await,
        false => {
            progress::follow_all(client, services.iter().filter(is_open).map(followed).collect(), &args.wait)
                .await
        }
    }
}

/// Prints a step that has been applied. Returns its service, unless that is removed.
fn announce(step: &Return<'_>, applied: &[AppliedChange], flags: &WaitFlags) -> Option<Followed> {
    let (verb, service) = match step {
        Return::RollBack(service) | Return::Restore(service, _) => ("Rolling back", service),
        Return::Remove(service) => ("Removing", service),
    };
    let name = service.spec.annotations.name.clone();
    if !flags.quiet {
        output::line(&format!("{verb} service {name}"));
    }
    let own = applied.iter().find(|one| one.id == service.id.as_str());
    let release = own.and_then(|own| release_id(own.release));
    let wait = Wait { release, rollback: true, before: service.update_status(), ..Wait::default() };
    let followed = Followed { id: service.id.to_string(), name, depends_on: Vec::new(), wait };
    (!matches!(step, Return::Remove(_))).then_some(followed)
}

fn wire(step: &Return<'_>) -> Change {
    match step {
        Return::RollBack(service) | Return::Restore(service, _) => {
            Change::UpdateService(UpdateServiceRequest {
                start_empty: false,
                service_id: service.id.to_string(),
                version: service.meta.version,
                spec: None,
                rollback: true,
                rollback_to: if let Return::Restore(_, number) = step { *number } else { 0 },
                rollback_to_good: false,
            })
        }
        Return::Remove(service) => {
            Change::RemoveService(RemoveServiceRequest { reference: service.id.to_string() })
        }
    }
}

/// Makes the changes, and with `--data` restores the snapshots from before the deploy with this number. Returns none after a dry run.
async fn apply(
    args: &Args,
    revision: u64,
    changes: ApplyRequest,
    client: &Client,
) -> Outcome<Option<Vec<AppliedChange>>> {
    if args.data {
        let request = data::request(&args.stack, revision, &changes);
        data::preview(client, &request).await?;
        if !args.dry_run {
            if !args.yes {
                data::confirm(&args.stack)?;
            }
            return data::roll_back(client, request, args.wait.quiet).await.map(Some);
        }
        output::note("Note: all tasks with these volumes restart, which is not shown");
        output::note(
            "Note: the snapshots replace the on_rollback steps, which do not run even if they are listed",
        );
    }
    if !args.dry_run {
        let answer = change::submit(client, changes).await?;
        output::warnings(&answer.warnings);
        return Ok(Some(answer.changes));
    }
    if !changes.changes.is_empty() || changes.intent.is_some() {
        dry_run::run(client, vec![dry_run::of_request(changes)], &args.format).await?;
    }
    Ok(None)
}

/// Returns the services that keep their specs and have mounts: their tasks may restart with the restored data.
fn restarted(services: &[&Service], way: &[Return<'_>]) -> Vec<Followed> {
    let is_changed = |service: &Service| {
        way.iter().any(|(Return::RollBack(other) | Return::Restore(other, _) | Return::Remove(other))| {
            other.id == service.id
        })
    };
    let others = services.iter().copied().filter(|service| !is_changed(service));
    let now = system::now();
    let follow = |service: &Service| Followed {
        id: service.id.to_string(),
        name: service.spec.annotations.name.clone(),
        depends_on: Vec::new(),
        wait: Wait::unchanged(service, now),
    };
    others.filter(|service| !service.spec.task.container.mounts.is_empty()).map(follow).collect()
}
