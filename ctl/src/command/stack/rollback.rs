//! `swarmctl stack rollback`: undoes the last deploy of a stack.

use swarm_proto::v1::{
    CreateServiceRequest, RemoveServiceRequest, UpdateServiceRequest, cluster_change::Change,
};
use swarm_stack::plan::{Return, last_revision, way_back};

use super::cluster::{self, nothing_found};
use super::{change, record, removal};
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
             Example: swarmctl stack rollback shop"
)]
pub(crate) struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    #[arg(value_name = "STACK")]
    stack: String,
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let cluster = cluster::read(client).await?;
    let services: Vec<_> = cluster.services_of(&args.stack).collect();
    let restored = record::to_restore(&args.stack, &cluster);
    if services.is_empty() && restored.is_none() {
        return Err(nothing_found(&args.stack));
    }
    let removed = restored.as_ref().map(|(revision, _)| *revision);
    let way = way_back(&args.stack, &services, removed).map_err(Failure::Refused)?;
    let restored = restored.filter(|(revision, _)| *revision >= last_revision(services.iter().copied()));
    let restored = restored.map(|(_, changes)| changes).unwrap_or_default();
    let changes = way.iter().map(|step| match step {
        Return::RollBack(service) => Change::UpdateService(UpdateServiceRequest {
            service_id: service.id.to_string(),
            version: service.meta.version,
            spec: None,
            rollback: true,
        }),
        Return::Remove(service) => {
            Change::RemoveService(RemoveServiceRequest { reference: service.id.to_string() })
        }
    });
    let returned = changes.len();
    let note = (!restored.is_empty()).then(|| record::restored(&args.stack));
    let changes = changes.chain(restored.iter().cloned()).chain(note).collect();
    if args.dry_run {
        return dry_run::run(client, vec![dry_run::apply(changes)], &args.format).await;
    }
    let applied = change::apply(client, changes, false).await?.changes;
    let mut followed = Vec::new();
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
