//! `swarmctl stack rollback`: undoes the last deploy of a stack.

use swarm_proto::v1::{
    AppliedChange, CreateServiceRequest, RemoveServiceRequest, UpdateServiceRequest, cluster_change::Change,
};
use swarm_stack::plan::{Cluster, Return, is_undone, last_deploy, last_good, way_back};
use swarm_types::service::Service;

use super::cluster::{self, nothing_found};
use super::{change, data, record, removal};
use crate::client::Client;
use crate::command::dry_run;
use crate::error::{Failure, Outcome};
use crate::level::list_older_managers;
use crate::output;
use crate::progress::{self, Followed, Wait, WaitFlags};

/// Level of the first managers that know `rollback_to`.
const RESTORE_LEVEL: u32 = 6;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Services that the last deploy changed return to their previous specs, secrets and configs; those that \n\
             it created are removed, and those that it removed (`--prune`) are created again. Failed deploys directly before\n\
             it are undone too, except with --data.\n\
             \n\
             Examples:\n\
             \x20 swarmctl stack rollback shop\n\
             \x20 swarmctl stack rollback --data shop"
)]
pub(crate) struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Also restore the stack's volumes from the snapshots taken before the deploy; the replaced data is kept for 7 days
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
    let mut cluster = cluster::read(client).await?;
    cluster::add_versions(stack, &mut cluster, client).await?;
    let last = last_deploy(stack, &cluster);
    let good = last_good(stack, &cluster, last);
    Ok((cluster, last, good))
}

/// Prints the command that undoes a failed deploy, if it would be accepted.
pub(super) async fn advise(stack: &str, client: &Client) {
    if read(stack, client).await.is_ok_and(|(cluster, _, good)| way_back(stack, &cluster, good).is_ok()) {
        output::note(&format!("Undo: swarmctl stack rollback {stack}"));
    }
}

/// Fails if a manager would take the return to a version for a rollback to the previous spec.
async fn check_managers(way: &[Return<'_>], client: &Client) -> Outcome {
    match way.iter().find(|step| matches!(step, Return::Restore(..))) {
        Some(Return::Restore(service, _))
            if list_older_managers(client).await?.iter().any(|one| one.level < RESTORE_LEVEL) =>
        {
            Err(Failure::Refused(format!(
                "service {} was changed since the last deploy, and managers before 0.5.0 cannot undo both: upgrade them, or \
                 deploy the files you want instead",
                service.spec.annotations.name
            )))
        }
        _ => Ok(()),
    }
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let (cluster, last, good) = read(&args.stack, client).await?;
    // The snapshots are from before the last deploy.
    let good = if args.data { last.saturating_sub(1) } else { good };
    let services: Vec<_> = cluster.services_of(&args.stack).collect();
    let unfinished = data::unfinished(&args.stack, &cluster.volumes).filter(|_| args.data);
    let restored = record::to_restore(&args.stack, &cluster).filter(|_| unfinished.is_none());
    if services.is_empty() && restored.is_none() && unfinished.is_none() {
        return Err(nothing_found(&args.stack));
    }
    let way = match unfinished.is_some() || (args.data && is_undone(&args.stack, &cluster, good)) {
        // An earlier rollback, perhaps by the managers, has left the data as the release made it.
        true => Vec::new(),
        false => way_back(&args.stack, &cluster, good).map_err(Failure::Refused)?,
    };
    check_managers(&way, client).await?;
    if good + 1 < last {
        output::note(
            "Note: the deploy before the last one had not succeeded, so the stack returns to the last one that did",
        );
    }
    let restored = restored.filter(|(revision, _)| *revision > good);
    let restored = restored.map(|(_, changes)| changes).unwrap_or_default();
    let changes = way.iter().map(wire);
    let returned = changes.len();
    let only_removes = !way.is_empty() && way.iter().all(|step| matches!(step, Return::Remove(_)));
    let note = match restored.is_empty() {
        true => only_removes.then(|| record::undone(&args.stack, &cluster, last)),
        false => Some(record::restored(&args.stack)),
    };
    let changes = changes.chain(restored.iter().cloned()).chain(note).collect();
    let last = unfinished.unwrap_or(last);
    let Some(applied) = apply(args, last, changes, client).await? else { return Ok(()) };
    let mut followed = if args.data { restarted(&services, &way) } else { Vec::new() };
    for (change, applied) in restored.into_iter().zip(applied.into_iter().skip(returned)) {
        let Change::CreateService(CreateServiceRequest { spec: Some(spec) }) = change else { continue };
        let name = spec.annotations.map(|annotations| annotations.name).unwrap_or_default();
        if !args.wait.quiet {
            output::line(&format!("Creating service {name}"));
        }
        let wait = Wait { is_new: true, ..Wait::default() };
        followed.push(Followed { id: applied.id, name, depends_on: Vec::new(), wait });
    }
    let mut has_removed = false;
    for step in way {
        let (verb, service) = match step {
            Return::RollBack(service) | Return::Restore(service, _) => ("Rolling back", service),
            Return::Remove(service) => ("Removing", service),
        };
        let name = service.spec.annotations.name.clone();
        if !args.wait.quiet {
            output::line(&format!("{verb} service {name}"));
        }
        match step {
            Return::RollBack(_) | Return::Restore(..) => followed.push(Followed {
                id: service.id.to_string(),
                name,
                depends_on: Vec::new(),
                wait: Wait { rollback: true, before: service.update_status.clone(), ..Wait::default() },
            }),
            Return::Remove(_) => has_removed = true,
        }
    }
    progress::follow_all(client, followed, &args.wait).await?;
    match has_removed {
        true => removal::networks(client, &args.stack, Vec::new(), &args.wait).await,
        false => Ok(()),
    }
}

fn wire(step: &Return<'_>) -> Change {
    match step {
        Return::RollBack(service) | Return::Restore(service, _) => {
            Change::UpdateService(UpdateServiceRequest {
                service_id: service.id.to_string(),
                version: service.meta.version,
                spec: None,
                rollback: true,
                rollback_to: if let Return::Restore(_, number) = step { *number } else { 0 },
            })
        }
        Return::Remove(service) => {
            Change::RemoveService(RemoveServiceRequest { reference: service.id.to_string() })
        }
    }
}

/// Makes the changes that undo the deploy with this number. Returns none after a dry run.
async fn apply(
    args: &Args,
    revision: u64,
    changes: Vec<Change>,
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
        let answer = change::apply(client, changes, false).await?;
        output::warnings(&answer.warnings);
        return Ok(Some(answer.changes));
    }
    if !changes.is_empty() {
        dry_run::run(client, vec![dry_run::apply(changes)], &args.format).await?;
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
    let now = crate::system::now();
    let follow = |service: &Service| Followed {
        id: service.id.to_string(),
        name: service.spec.annotations.name.clone(),
        depends_on: Vec::new(),
        wait: Wait::unchanged(service, now),
    };
    others.filter(|service| !service.spec.task.container.mounts.is_empty()).map(follow).collect()
}
