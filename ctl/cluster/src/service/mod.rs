//! `swarmctl service …`: manages services.

mod create;
pub mod history;
pub(crate) mod image;
mod inspect;
pub mod logs;
pub(crate) mod ls;
mod pre_deploy;
mod ps;
pub mod rebalance;
pub mod registry_login;
mod restart;
mod rm;
mod run;
mod scale;
mod update;

use clap::Subcommand;
use swarm_ctl_base::client::{Client, UPDATE_TRIES};
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::convert::Malformed;
use swarm_proto::convert::release_id;
use swarm_proto::v1::{GetServiceRequest, ListServicesRequest, UpdateServiceRequest, cluster_change};
use swarm_types::service::releases::ReleaseId;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Service, ServiceSpec};

use crate::dry_run;

#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Create a service
    Create(Box<create::Args>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(ls::Args),
    /// List the tasks of services
    Ps(ps::Args),
    /// Show the details of services
    Inspect(inspect::Args),
    /// Change the number of tasks of services
    Scale(scale::Args),
    /// Change a service
    Update(Box<update::Args>),
    /// Replace all tasks of a service, following its update settings
    Restart(restart::Args),
    /// Move running tasks to nodes with fewer tasks
    Rebalance(rebalance::Args),
    /// List the versions of a service, with user, machine and changes
    History(history::Args),
    /// Undo the last change of a service, not counting restarts
    Rollback(update::RollbackArgs),
    /// Run a job now and wait for it to finish
    Run(run::Args),
    /// Remove services
    #[command(visible_alias = "remove")]
    Rm(rm::Args),
    /// Show the logs of a service or task
    Logs(logs::Args),
}

pub async fn run(command: ServiceCommand, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        ServiceCommand::Create(args) => Box::pin(create::run(*args, &client)).await,
        ServiceCommand::Ls(args) => ls::run(args, &client).await,
        ServiceCommand::Ps(args) => ps::run(args, &client).await,
        ServiceCommand::Inspect(args) => inspect::run(args, &client).await,
        ServiceCommand::Scale(args) => scale::run(args, &client).await,
        ServiceCommand::Update(args) => Box::pin(update::run(*args, &client)).await,
        ServiceCommand::Restart(args) => Box::pin(restart::run(args, &client)).await,
        ServiceCommand::Rebalance(args) => Box::pin(rebalance::run(args, &client)).await,
        ServiceCommand::Rollback(args) => Box::pin(update::rollback(args, &client)).await,
        ServiceCommand::History(args) => history::run(args, &client).await,
        ServiceCommand::Run(args) => Box::pin(run::run(args, &client)).await,
        ServiceCommand::Rm(args) => rm::run(args, &client).await,
        ServiceCommand::Logs(args) => logs::run(args, &client).await,
    }
}

/// Returns the service with this id, name or prefix of an id.
pub(crate) async fn get(client: &Client, reference: &str) -> Outcome<Service> {
    Ok(get_with_rollout(client, reference).await?.0)
}

/// Returns a service with the result of its last change.
async fn get_with_rollout(client: &Client, reference: &str) -> Outcome<(Service, Option<Rollout>)> {
    let request = GetServiceRequest { reference: reference.to_owned() };
    let entry = client.control().get_service(request).await?.into_inner().entry.unwrap_or_default();
    let missing = Malformed { field: "service".into(), problem: "missing".into() };
    let rollout = entry.rollout.and_then(|rollout| rollout.try_into().ok());
    Ok((Service::try_from(entry.service.ok_or(missing)?)?, rollout))
}

/// Returns all services of the cluster.
pub async fn list(client: &Client) -> Outcome<Vec<Service>> {
    let entries = client.control().list_services(ListServicesRequest {}).await?.into_inner().services;
    let services = entries.into_iter().filter_map(|entry| entry.service);
    Ok(services.map(Service::try_from).collect::<Result<_, _>>()?)
}

/// A change of a service: an edited spec, or a return to the previous one.
pub enum Change<'a> {
    Edit(&'a dyn Fn(&mut ServiceSpec) -> Result<(), String>),
    /// An edit after which the tasks may lack the data of a mount.
    EditMounts(&'a dyn Fn(&mut ServiceSpec) -> Result<(), String>),
    Rollback,
}

/// Returns a change of a service as a command of a dry run.
async fn dry_command(client: &Client, reference: &str, change: Change<'_>) -> Outcome<dry_run::Command> {
    let mut service = get(client, reference).await?;
    if let Change::Edit(edit) | Change::EditMounts(edit) = &change {
        edit(&mut service.spec).map_err(Failure::Refused)?;
    }
    let request = UpdateServiceRequest {
        service_id: service.id.to_string(),
        version: service.meta.version,
        spec: Some((&service.spec).into()),
        rollback: matches!(change, Change::Rollback),
        rollback_to: 0,
        rollback_to_good: matches!(change, Change::Rollback),
        start_empty: matches!(change, Change::EditMounts(_)),
    };
    Ok(dry_run::apply(vec![cluster_change::Change::UpdateService(request)]))
}

/// A change that the managers have accepted.
pub struct Changed {
    /// The service before it.
    pub before: Service,
    /// The service after it; none if it was removed at once.
    pub after: Option<Service>,
    /// Release that is in progress after it.
    pub release: Option<ReleaseId>,
}

/// Changes a service. Retries if another client has changed it at the same time.
pub async fn change(client: &Client, reference: &str, change: Change<'_>) -> Outcome<Changed> {
    let mut tries = 0;
    let mut first = None;
    loop {
        tries += 1;
        let before = get(client, reference).await?;
        // After a change by another client, a rollback would undo that change.
        if matches!(change, Change::Rollback)
            && *first.get_or_insert_with(|| before.spec.clone()) != before.spec
        {
            let text = format!(
                "roll back {reference}: it was changed concurrently: see `swarmctl service inspect {reference}`, \
                 then try again to undo that change"
            );
            return Err(Failure::Refused(text));
        }
        let mut spec = before.spec.clone();
        if let Change::Edit(edit) | Change::EditMounts(edit) = &change {
            edit(&mut spec).map_err(Failure::Refused)?;
        }
        let request = UpdateServiceRequest {
            service_id: before.id.to_string(),
            version: before.meta.version,
            spec: Some((&spec).into()),
            rollback: matches!(change, Change::Rollback),
            rollback_to: 0,
            rollback_to_good: matches!(change, Change::Rollback),
            start_empty: matches!(change, Change::EditMounts(_)),
        };
        match client.control().update_service(request).await.map_err(Failure::from) {
            Ok(answer) => {
                let answer = answer.into_inner();
                client.warnings.print(&answer.warnings);
                let after = answer.service.map(Service::try_from).transpose()?;
                return Ok(Changed { before, after, release: release_id(answer.release) });
            }
            Err(Failure::Stale(_)) if tries < UPDATE_TRIES => {}
            Err(failure) => return Err(failure),
        }
    }
}
