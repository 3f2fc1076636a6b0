//! `swarmctl stack rollback`: undoes the last deploy of a stack.

use swarm_proto::v1::{
    AppliedChange, CreateServiceRequest, RemoveServiceRequest, UpdateServiceRequest, cluster_change::Change,
};
use swarm_stack::plan::{Return, is_undone, last_deploy, way_back};
use swarm_types::service::Service;

use super::cluster::{self, nothing_found};
use super::{change, data, record, removal};
use crate::client::Client;
use crate::command::dry_run;
use crate::error::{Failure, Outcome};
use crate::output;
use crate::progress::{self, Followed, Wait, WaitFlags};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Services that the last deploy changed return to their previous specs, secrets and configs; those that \n\
             it created are removed, and those that it removed (`--prune`) are created again.\n\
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
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(value_name = "STACK")]
    stack: String,
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let (cluster, _) = cluster::read_with_results(&args.stack, client).await?;
    let services: Vec<_> = cluster.services_of(&args.stack).collect();
    let unfinished = data::unfinished(&args.stack, &cluster.volumes).filter(|_| args.data);
    let restored = record::to_restore(&args.stack, &cluster).filter(|_| unfinished.is_none());
    if services.is_empty() && restored.is_none() && unfinished.is_none() {
        return Err(nothing_found(&args.stack));
    }
    let way = match unfinished.is_some() || (args.data && is_undone(&args.stack, &cluster)) {
        // An earlier rollback, perhaps by the managers, has left the data as the release made it.
        true => Vec::new(),
        false => way_back(&args.stack, &cluster).map_err(Failure::Refused)?,
    };
    let last = last_deploy(&args.stack, &cluster);
    let restored = restored.filter(|(revision, _)| *revision >= last);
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
            Return::RollBack(service) => ("Rolling back", service),
            Return::Remove(service) => ("Removing", service),
        };
        let name = service.spec.annotations.name.clone();
        if !args.wait.quiet {
            output::line(&format!("{verb} service {name}"));
        }
        match step {
            Return::RollBack(_) => followed.push(Followed {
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
        Return::RollBack(service) => Change::UpdateService(UpdateServiceRequest {
            service_id: service.id.to_string(),
            version: service.meta.version,
            spec: None,
            rollback: true,
        }),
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
        way.iter().any(|(Return::RollBack(other) | Return::Remove(other))| other.id == service.id)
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
