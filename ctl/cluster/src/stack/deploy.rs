//! `swarmctl stack deploy`: creates or updates a stack.

use std::collections::BTreeSet;

use swarm_ctl_base::client::{Client, UPDATE_TRIES};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::difference::Values;
use swarm_ctl_base::system::SystemClock;
use swarm_proto::convert::release_id;
use swarm_proto::v1::{AppliedChange, ApplyRequest};
use swarm_stack::StackSpec;
use swarm_stack::plan::{Plan, Step};
use swarm_types::domain::Domain;
use swarm_types::service::ServiceSpec;
use swarm_types::stack::Removal;
use swarm_types::time::Clock;

use super::files::FileFlags;
use super::images::Resolve;
use super::prepare::{Prepared, prepare};
use super::{change, prune};
use crate::progress::{self, Followed, Wait, WaitFlags};
use crate::service::registry_login;
use crate::volume::{anonymous, schedule};
use crate::{domain, dry_run, network};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The managers accept all changes or none, and finish the deploy even if this command is interrupted. It waits\n\
             until all services run, and fails if one does not; the stack stays deployed. Unchanged services are not restarted,\n\
             but must be running too: a paused update is resumed, and a failed job runs again.\n\
             \n\
             Examples:\n\
             \x20 swarmctl stack deploy -c compose.yaml shop\n\
             \x20 swarmctl stack deploy -c compose.yaml -c production.yaml --prune shop\n\
             \x20 envsubst < template.yaml | swarmctl stack deploy -c - shop"
)]
pub struct Args {
    #[command(flatten)]
    files: FileFlags,
    #[command(flatten)]
    wait: WaitFlags,
    /// Remove services, networks, secrets and configs of the stack that are no longer in its files; volumes and what a rollback needs are kept
    #[arg(long)]
    prune: bool,
    /// Accept that a mount with data is removed, or replaced by an empty one; the old data is kept
    #[arg(long)]
    start_empty: bool,
    /// Query the registry to resolve image tags to digests: always, only for changed images, or never
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = Resolve::Always)]
    resolve_image: Resolve,
    /// Store your registry credentials in the cluster, so that nodes can pull the images
    #[arg(long)]
    with_registry_auth: bool,
    /// Fail if the stack has changed since `stack export --format json` printed this version; `none`: fail if it exists
    #[arg(long, value_name = "VERSION")]
    if_version: Option<String>,
    /// Only show the changes, and the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    format: dry_run::StepFormat,
    /// Name of the stack: its services are named STACK_SERVICE
    #[arg(value_name = "STACK")]
    stack: String,
}

impl Args {
    pub(super) fn read(&self) -> Outcome<StackSpec> {
        self.files.stack(&self.stack)
    }
}

pub(crate) async fn run(args: &Args, stack: &StackSpec, client: &Client) -> Outcome {
    if args.with_registry_auth && !args.dry_run {
        let images: Vec<&String> = stack.services.iter().map(|s| &s.spec.task.container.image).collect();
        registry_login::share(client, &images).await?;
    }
    let mut tries = 0;
    loop {
        tries += 1;
        let prepared =
            prepare(stack, args.resolve_image, args.prune, args.if_version.as_deref(), client).await?;
        match once(args, &prepared, client).await {
            // Another client has changed the cluster at the same time. Compares again, because the changes may be
            // different now.
            Err(Failure::Stale(_)) if tries < UPDATE_TRIES => {}
            // The managers have made a removal of the last deploy or `stack rm` in between.
            Err(Failure::NotFound(_)) if tries == 1 => {}
            Err(failure) => return Err(failure),
            Ok(Begun { mut services, waiting }) => {
                if !args.dry_run {
                    warn_of_backups(stack, client).await;
                }
                let followed: Vec<String> = services.iter().map(|service| service.name.clone()).collect();
                // A change may also affect other services, such as those that share a volume.
                if prepared.plan.steps.is_empty() {
                    services.retain(|service| !prepared.settled.contains(&service.id.as_str().into()));
                }
                let has_undo = services.iter().any(|service| service.wait.is_undone_with_stack);
                let result = progress::follow_all(client, services, &args.wait).await;
                if has_undo && matches!(result, Err(Failure::Exit(1))) {
                    Box::pin(super::rollback::advise(&args.stack, prepared.plan.number, client)).await;
                }
                result?;
                if !args.dry_run {
                    network::closed_port::warn(client, &with_new_ports(&prepared.plan), &[]).await;
                }
                if !args.wait.detach && !args.dry_run {
                    let (names, old) = (new_names(&prepared.plan), old_domains(&prepared.plan));
                    domain::served::wait(client, &names, &old, args.wait.quiet).await;
                    output::warnings(&network::unanswered::of_services(client, &followed).await);
                    anonymous::print(client, |name| followed.contains(name)).await;
                }
                return if args.dry_run {
                    Ok(())
                } else {
                    prune::finish(&args.stack, &prepared, &waiting, &args.wait, client).await
                };
            }
        }
    }
}

/// Each deploy warns, also one that changes nothing.
async fn warn_of_backups(stack: &StackSpec, client: &Client) {
    let containers = stack.services.iter().map(|service| &service.spec.task.container);
    let mounted: Vec<&str> =
        containers.flat_map(|container| &container.mounts).map(|mount| mount.source.as_str()).collect();
    if !mounted.is_empty() {
        client.warnings.print(&schedule::obstacles(client, |name| mounted.contains(&name)).await);
    }
}

fn print_steps(stack: &str, prepared: &Prepared, waiting: &[Removal]) {
    let Prepared { plan, warnings, .. } = prepared;
    plan.steps.iter().filter(|step| !prune::is_later(step, waiting)).for_each(change::print);
    match (plan.steps.is_empty(), warnings.kept.is_empty()) {
        (true, true) => output::line(&format!("Stack {stack} is up to date")),
        (true, false) => output::line(&format!("Stack {stack} is unchanged, and its images may be outdated")),
        (false, _) => {
            plan.kept.iter().for_each(|kept| output::line(&format!("Keeping {kept} for a rollback")))
        }
    }
}

/// A deploy after its transaction.
#[derive(Default)]
struct Begun {
    services: Vec<Followed>,
    /// Removals that the managers make when it has succeeded.
    waiting: Vec<Removal>,
}

/// Applies the changes.
async fn once(args: &Args, prepared: &Prepared, client: &Client) -> Outcome<Begun> {
    let plan = &prepared.plan;
    if !prepared.refusals.is_empty() {
        return Err(Failure::Refused(prepared.refusals.join("\n")));
    }
    if args.files.strict && !prepared.warnings.kept.is_empty() {
        let kept = prepared.warnings.kept.join("\n");
        return Err(Failure::Refused(format!(
            "{kept}\nNo service was changed. Try again, or use --resolve-image changed."
        )));
    }
    let request = prepared.request().map(|request| change::starting_empty(request, args.start_empty));
    let answer = match request.clone() {
        Some(request) => change::submit(client, ApplyRequest { dry_run: args.dry_run, ..request }).await?,
        None => Default::default(),
    };
    prepared.warnings.print();
    output::warnings(&plan.warnings);
    client.warnings.print(&answer.warnings);
    plan.notes.iter().for_each(|note| output::note(&format!("Note: {note}")));
    if args.dry_run {
        if !args.format.is_given() {
            output::text(&in_detail(&plan.steps, args.format.values()));
        }
        plan.steps.iter().for_each(change::send);
        if let Some(request) = request {
            dry_run::append(client, vec![dry_run::of_request(request)], &args.format).await?;
        }
        if plan.steps.iter().any(Step::is_removal) {
            // Removals after the transaction may open more.
            let mut opened = super::diff::access_warnings(prepared, client).await;
            opened.retain(|warning| !answer.access_warnings.contains(warning));
            output::warnings(&opened);
        }
        return Ok(Begun::default());
    }
    output::message::send("applied", &true.into());
    let waiting = prune::waiting(&args.stack, prepared, client).await?;
    if !args.wait.quiet {
        print_steps(&args.stack, prepared, &waiting);
    }
    let follow = |(step, applied): (&Step, AppliedChange)| {
        let (spec, wait) = match step {
            Step::CreateService(service) => (&service.spec, Wait::created()),
            Step::UpdateService { old, new, .. } | Step::RetryService { old, new } => {
                (&new.spec, Wait { before: old.update_status(), ..Wait::default() })
            }
            _ => return None,
        };
        let (release, is_undone_with_stack) = (release_id(applied.release), spec.revision() > 1);
        Some(followed(applied.id, spec, Wait { release, is_undone_with_stack, ..wait }))
    };
    let changed = plan.steps.iter().zip(answer.changes).filter_map(follow);
    let now = SystemClock.now();
    let unchanged = prepared
        .unchanged
        .iter()
        .map(|service| followed(service.id.to_string(), &service.spec, Wait::unchanged(service, now)));
    Ok(Begun { services: changed.chain(unchanged).collect(), waiting })
}

/// Returns the names of the services that have been created, or got other domains.
fn new_names(plan: &Plan) -> BTreeSet<String> {
    let name = |step: &Step| match step {
        Step::CreateService(service) => Some(service.spec.annotations.name.clone()),
        Step::UpdateService { old, new, .. } if old.spec.domains != new.spec.domains => {
            Some(new.spec.annotations.name.clone())
        }
        _ => None,
    };
    plan.steps.iter().filter_map(name).collect()
}

/// Returns the names of the services whose published ports a plan sets or changes.
fn with_new_ports(plan: &Plan) -> Vec<&str> {
    let changed = plan.steps.iter().filter_map(|step| match step {
        Step::CreateService(service) => Some(&service.spec),
        Step::UpdateService { old, new, .. } if old.spec.endpoint.ports != new.spec.endpoint.ports => {
            Some(&new.spec)
        }
        _ => None,
    });
    changed
        .filter(|spec| !spec.endpoint.ports.is_empty())
        .map(|spec| spec.annotations.name.as_str())
        .collect()
}

/// Returns the domains that updated services had before.
fn old_domains(plan: &Plan) -> Vec<Domain> {
    let old = plan.steps.iter().filter_map(|step| match step {
        Step::UpdateService { old, .. } => Some(&old.spec.domains),
        _ => None,
    });
    old.flatten().cloned().collect()
}

fn followed(id: String, spec: &ServiceSpec, wait: Wait) -> Followed {
    let depends_on = spec.depends_on.iter().map(|dependency| dependency.service.clone()).collect();
    Followed { id, name: spec.annotations.name.clone(), depends_on, wait }
}

/// Returns all changes of a plan with their differences.
pub(super) fn in_detail(steps: &[Step], values: Values) -> String {
    match steps.is_empty() {
        true => "nothing to change\n".into(),
        false => steps.iter().map(|step| change::in_detail(step, values)).collect(),
    }
}
