//! `swarmctl service update` and `rollback`: change a service, or undo its last change.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::update::UpdateFlags;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::{Service, ServiceSpec};

use super::image::{self, Looked};
use super::{Change, Changed, registry_login};
use crate::progress::{self, Wait, WaitFlags};
use crate::volume::anonymous;
use crate::{domain, dry_run, network};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Settings that you do not specify are unchanged. Shows the tasks being replaced, as `service create` does.\n\
             \n\
             Examples:\n\
             \x20 swarmctl service update --image demo:2 --update-parallelism 2 web\n\
             \x20 swarmctl service update --env-add LEVEL=debug --label-rm old web\n\
             \x20 swarmctl service update --publish-add 9090:80 --network-add back web\n\
             \x20 swarmctl service update --domain-add www.example.com --domain-add example.com/api:9000 web"
)]
pub struct Args {
    #[command(flatten)]
    wait: WaitFlags,
    #[command(flatten)]
    flags: UpdateFlags,
    /// Do not query the registry to resolve the image tag to a digest
    #[arg(long)]
    no_resolve_image: bool,
    /// Store your registry credentials in the cluster, so that nodes can pull the image
    #[arg(long)]
    with_registry_auth: bool,
    /// Accept that a mount with data is replaced by an empty one; the old data is kept
    #[arg(long)]
    start_empty: bool,
    /// Undo the last change of the service
    #[arg(long)]
    rollback: bool,
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    service: String,
}

#[derive(Debug, clap::Args)]
pub struct RollbackArgs {
    #[command(flatten)]
    wait: WaitFlags,
    /// Roll back to this version from `service history`, with its secrets and configs
    #[arg(long, value_name = "VERSION")]
    to: Option<u64>,
    /// Only show the fields that would change, and the tasks that would start and stop
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    service: String,
}

fn own(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

pub(crate) async fn run(mut args: Args, client: &Client) -> Outcome {
    args.flags.read_input().map_err(Failure::Usage)?;
    if args.rollback {
        let service = super::get(client, &args.service).await?;
        let mut spec = service.spec.clone();
        let edited = args.flags.apply(&mut spec, &own, &|name| Err(name.to_owned()));
        if edited.is_err() || spec != service.spec {
            return Err(Failure::Usage("other flags may not be combined with --rollback".into()));
        }
        let Args { wait, dry_run, format, service, .. } = args;
        return Box::pin(rollback(RollbackArgs { wait, to: None, dry_run, format, service }, client)).await;
    }
    let known = network::resolve(client, args.flags.networks()).await?;
    let looked = match &args.flags.image {
        Some(image) if !args.no_resolve_image => image::look(client, image).await,
        _ => Looked::default(),
    };
    if args.with_registry_auth && !args.dry_run {
        let now = super::get(client, &args.service).await?.spec.task.container.image.clone();
        registry_login::share(client, &[args.flags.image.as_ref().unwrap_or(&now)]).await?;
    }
    let edit = |spec: &mut ServiceSpec| {
        let before = spec.task.container.image.clone();
        args.flags.apply(spec, &own, &|name| network::id(&known, name))?;
        if !args.no_resolve_image {
            image::pin(spec, &looked, &before);
        }
        Ok(())
    };
    let change = match args.start_empty || args.flags.only_removes_mounts() {
        true => Change::EditMounts(&edit),
        false => Change::Edit(&edit),
    };
    let warn = |before: &str| {
        output::warnings(args.flags.image.as_ref().and_then(|image| looked.warning(image, before)).as_slice())
    };
    if args.dry_run {
        warn("");
        let command = super::dry_command(client, &args.service, change).await?;
        return dry_run::run(client, vec![command], &args.format).await;
    }
    let Changed { before, release, .. } = super::change(client, &args.service, change).await?;
    output::line(&args.service);
    warn(&before.spec.task.container.image);
    follow(client, &before, &args.wait, Wait { release, ..Wait::default() }).await?;
    if args.flags.adds_domain() && !args.wait.detach {
        let name = before.spec.annotations.name.clone();
        domain::served::wait(client, &[name].into(), &before.spec.domains, args.wait.quiet).await;
    }
    warn_of_tasks(client, &before, &args.wait).await;
    Ok(())
}

pub(crate) async fn rollback(args: RollbackArgs, client: &Client) -> Outcome {
    if let Some(number) = args.to {
        return Box::pin(rollback_to(&args, number, client)).await;
    }
    if args.dry_run {
        let command = super::dry_command(client, &args.service, Change::Rollback).await?;
        return dry_run::run(client, vec![command], &args.format).await;
    }
    let Changed { before, after, release } = super::change(client, &args.service, Change::Rollback).await?;
    output::line(&args.service);
    let cancels =
        before.pending().is_some_and(|p| before.is_unreleased() || p.run.state != RunState::Cancelled);
    if cancels && !args.wait.quiet {
        output::note("cancels the release that has not taken effect");
    }
    let target = after.as_ref().map(Service::newest_spec).filter(|_| !cancels && !args.wait.quiet);
    if target == Some(&before.spec) {
        output::note("changes nothing: its last release was already rolled back");
    } else if let Some(previous) = target {
        // Lists the differences, because the last change may not be the one that the user wants to undo.
        let networks = match before.spec.task.networks == previous.task.networks {
            true => Vec::new(),
            // Only for their names: the rollback has begun.
            false => network::list(client).await.unwrap_or_default(),
        };
        let mut differences = swarm_stack::plan::differences(&before.spec, previous, &networks);
        dry_run::name_versions(client, &mut differences).await;
        let lines = output::difference::lines(&differences, args.format.values());
        let heading = match super::history::skipped_to(client, &before, previous).await {
            Some(number) => format!("returns to version {number}, the last one that worked"),
            None => "undoes the last change".to_owned(),
        };
        output::note(format!("{heading}:\n{lines}").trim_end());
    }
    wait(client, &before, &args.wait, Wait { release, rollback: true, ..Wait::default() }).await
}

/// Updates a service to the spec of one of its versions.
async fn rollback_to(args: &RollbackArgs, number: u64, client: &Client) -> Outcome {
    let (id, wanted) = super::history::find(client, &args.service, number).await?;
    let edit = |spec: &mut ServiceSpec| -> Result<(), String> {
        *spec = super::history::as_update(&wanted, spec);
        Ok(())
    };
    if args.dry_run {
        let command = super::dry_command(client, &id, Change::EditMounts(&edit)).await?;
        return dry_run::run(client, vec![command], &args.format).await;
    }
    let Changed { before, release, .. } = super::change(client, &id, Change::EditMounts(&edit)).await?;
    output::line(&args.service);
    if !args.wait.quiet {
        // Only for their names: the update has begun.
        let networks = network::list(client).await.unwrap_or_default();
        let mut differences = super::history::changes(&before.spec, &wanted, &networks);
        dry_run::name_versions(client, &mut differences).await;
        let lines = output::difference::lines(&differences, args.format.values());
        output::note(format!("returns to version {number}:\n{lines}").trim_end());
    }
    if let Some(note) = super::pre_deploy::migration_note(&before, &wanted) {
        output::note(&note);
    }
    wait(client, &before, &args.wait, Wait { release, ..Wait::default() }).await
}

pub(super) async fn wait(client: &Client, before: &Service, flags: &WaitFlags, wait: Wait) -> Outcome {
    follow(client, before, flags, wait).await?;
    warn_of_tasks(client, before, flags).await;
    Ok(())
}

async fn follow(client: &Client, before: &Service, flags: &WaitFlags, wait: Wait) -> Outcome {
    let wait = Wait { before: before.update_status(), ..wait };
    progress::follow(client, before.id.as_str(), flags, wait).await
}

async fn warn_of_tasks(client: &Client, before: &Service, flags: &WaitFlags) {
    network::closed_port::warn(client, &[before.id.as_str()], &network::closed_port::ports_of(before)).await;
    if !flags.detach {
        anonymous::print_for(client, before.id.as_str()).await;
        output::warnings(&network::unanswered::warnings(client, &before.spec.annotations.name).await);
    }
}
