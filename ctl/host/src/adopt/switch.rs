//! Stops the services of one cluster, and starts those of the other only when that is confirmed.

mod docker_side;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Parser;
use swarm_ctl_admin::dockerd::Docker;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_cluster::progress::{self, Followed, Wait, WaitFlags};
use swarm_ctl_cluster::service;
use swarm_ctl_cluster::stack::change::apply;
use swarm_proto::v1::RemoveServiceRequest;
use swarm_proto::v1::cluster_change::Change;
use swarm_types::meta::Annotations;
use swarm_types::node::{Node, NodeState};
use swarm_types::service::{Mode, Service};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::old::{OldService, Stage, Swarm};
use super::plan::{Plan, belongs_to};
use super::site::Site;
use super::volumes::Imports;
use super::{Args, adoption, objects, secrets};

/// Time between two checks of tasks.
const PAUSE: Duration = Duration::from_millis(100);
/// Time that a task gets to stop, beyond its grace period.
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// Time for reading the logs of a failed deploy, which delays the return to Docker.
const LOG_LIMIT: Duration = Duration::from_secs(5);
const INTERRUPTED: u8 = 130;

/// Signals that end a command, such as that of a lost SSH connection. They must not leave both sides stopped.
pub(super) struct Signals([Signal; 3]);

impl Signals {
    pub(super) fn catch() -> Outcome<Signals> {
        let catch = |kind| signal(kind).map_err(|e| Failure::io("handle signals", &e));
        Ok(Signals([
            catch(SignalKind::interrupt())?,
            catch(SignalKind::terminate())?,
            catch(SignalKind::hangup())?,
        ]))
    }

    pub(super) async fn unless_received<T>(&mut self, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        let [interrupt, terminate, hangup] = &mut self.0;
        let received = async {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {}, _ = hangup.recv() => {} }
        };
        tokio::select! {
            biased;
            () = received => Err(Failure::Program(INTERRUPTED, "the command was interrupted".into())),
            outcome = work => outcome,
        }
    }
}

/// Stops the old services and creates the new ones. After a failure, also one of the `imports`, the old ones run again, unless
/// that could lose a write. Services with data of their own are left to [`complete`], which never removes them.
pub(super) async fn forward(
    args: &Args,
    swarm: &Swarm,
    plan: &Plan<'_>,
    site: &Site<'_>,
    imports: Outcome<Imports>,
    signals: &mut Signals,
) -> Outcome {
    let names: Vec<String> =
        plan.names.iter().filter(|name| !plan.deployed.contains(name)).cloned().collect();
    let began = Instant::now();
    let stop = async {
        let imports = imports?;
        output::note("Stopping the services in Docker");
        // Not interrupted: an update that is under way could follow the restore.
        docker_side::stop(plan, site.docker).await?;
        signals.unless_received(docker_side::await_stopped(swarm, plan, site)).await?;
        signals.unless_received(imports.finish(&site.client)).await
    };
    if let Err(failure) = Box::pin(stop).await {
        let restored = restore(site.docker, Some(&site.client), swarm, &names);
        return Err(undone(&failure, Box::pin(restored).await, &names));
    }
    output::note(&format!("Deploying the services, {} s after the stop began", began.elapsed().as_secs()));
    let start = async {
        site.client.warnings.print(&objects::deploy(plan, &site.client, false).await?.warnings);
        if plan.has_own_data() {
            return Ok(());
        }
        await_running(&site.client, &swarm.services_of(&names), args.start_timeout).await
    };
    let Err(failure) = signals.unless_received(Box::pin(start)).await else { return Ok(()) };
    // A deploy can take effect although its call has failed.
    if failure.exit_code() == INTERRUPTED || (plan.has_own_data() && may_exist(&site.client, &names).await) {
        return Err(unfinished(&failure, &names));
    }
    print_logs(&site.client, &names).await;
    output::note("Returning to Docker");
    let restored = async {
        remove(&site.client, &names).await?;
        restore(site.docker, Some(&site.client), swarm, &names).await
    };
    Err(undone(&failure, Box::pin(restored).await, &names))
}

/// True unless the managers confirm that these stacks have no service.
async fn may_exist(client: &Client, names: &[String]) -> bool {
    let Ok(services) = service::list(client).await else { return true };
    services.iter().any(|one| names.iter().any(|name| belongs_to(&one.spec.annotations, name)))
}

/// Prints the last output of the services with failed tasks.
async fn print_logs(client: &Client, names: &[String]) {
    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: service::logs::Args,
    }
    let print = async {
        let tasks = client.tasks(None).await?.tasks;
        let failed = tasks.iter().filter(|task| !task.is_live()).map(|task| &task.service_annotations);
        let own = failed.filter(|service| names.iter().any(|name| belongs_to(service, name)));
        for name in own.map(|service| service.name.as_str()).collect::<BTreeSet<_>>() {
            let line = Line::try_parse_from(["logs", "--tail", "20", name])
                .map_err(|e| Failure::Usage(e.to_string()))?;
            service::logs::run(line.args, client).await?;
        }
        Outcome::Ok(())
    };
    let _optional = tokio::time::timeout(LOG_LIMIT, Box::pin(print)).await;
}

fn cause(failure: &Failure) -> String {
    match failure {
        Failure::Exit(INTERRUPTED) => "the command was interrupted".to_owned(),
        Failure::Exit(_) => "a service has not started".to_owned(),
        other => other.to_string(),
    }
}

/// Returns the error of a move, with the state in which it has left the services.
fn undone(failure: &Failure, restored: Outcome, names: &[String]) -> Failure {
    let names = names.join(" ");
    let state = match restored {
        Ok(()) => "Nothing was adopted, and the services run in Docker.".to_owned(),
        Err(why) => {
            format!("The services may not be running in Docker: {why}. Run `swarmctl adopt --back {names}`.")
        }
    };
    Failure::Program(failure.exit_code(), format!("{}\n{state}", cause(failure)))
}

/// Returns the error of a move whose new services may have accepted writes, which only the user can give up.
fn unfinished(failure: &Failure, names: &[String]) -> Failure {
    let names = names.join(" ");
    let text = format!(
        "{}\nThe services stay in this cluster, where they may have accepted writes, and are stopped in Docker.\n\
         To finish the move, repair or remove any service that fails (see `swarmctl why SERVICE`), and run `swarmctl adopt {names}`.\n\
         To return to Docker without the writes since the move, run `swarmctl adopt --back {names}`.",
        cause(failure)
    );
    Failure::Program(failure.exit_code(), text)
}

/// Waits for the services that [`forward`] or an earlier command has left, and records that the move has ended.
pub(super) async fn complete(
    args: &Args,
    plan: &Plan<'_>,
    site: &Site<'_>,
    signals: &mut Signals,
) -> Outcome {
    let finish = async {
        let swarm = Swarm::new(site.docker.read_swarm().await?);
        let mut open = swarm.services_of(&plan.names);
        open.retain(|old| old.stage().is_some_and(|stage| stage < Stage::Complete));
        let mut awaited = open.clone();
        awaited.retain(|old| plan.has_own_data() || plan.deployed.contains(&old.unit));
        docker_side::mark(site.docker, &awaited, Stage::Deployed).await?;
        if let Err(failure) = await_running(&site.client, &awaited, args.start_timeout).await {
            print_logs(&site.client, &plan.names).await;
            return Err(failure);
        }
        secrets::remove_helper(site.docker).await?;
        docker_side::mark(site.docker, &open, Stage::Complete).await
    };
    signals.unless_received(Box::pin(finish)).await.map_err(|failure| unfinished(&failure, &plan.names))
}

/// Waits for the services that ran completely in Docker.
async fn await_running(client: &Client, old: &[&OldService], patience: Duration) -> Outcome {
    let has_run = |service: &Service| {
        let running = old
            .iter()
            .find(|old| old.name == service.spec.annotations.name)
            .map(|old| old.running.len() as u64);
        match service.spec.mode {
            Mode::Replicated { replicas } => running >= Some(replicas.max(1)),
            Mode::Global => running > Some(0),
            Mode::ReplicatedJob { .. } | Mode::GlobalJob => false,
        }
    };
    let followed = |service: Service| Followed {
        id: service.id.to_string(),
        name: service.spec.annotations.name,
        depends_on: Vec::new(),
        // The command prints its own ways out.
        wait: Wait { is_undone_with_stack: true, patience, ..Wait::created() },
    };
    let services = service::list(client).await?.into_iter().filter(has_run).map(followed).collect();
    progress::follow_all(client, services, &WaitFlags { detach: false, quiet: false }).await
}

/// Starts the services of these stacks in Docker again. `client`: none if this cluster cannot be reached.
pub(super) async fn restore(
    docker: &Docker,
    client: Option<&Client>,
    swarm: &Swarm,
    names: &[String],
) -> Outcome {
    docker_side::restore(docker, names).await?;
    if let Some(client) = client
        && let Err(failure) = adoption::remove(client, swarm, names).await
    {
        output::warnings(&[format!(
            "this cluster still lists the stacks and their ports as adopted: {failure}"
        )]);
    }
    Ok(())
}

/// Removes the services of these stacks from this cluster, and waits until their tasks have stopped.
pub(super) async fn remove(client: &Client, names: &[String]) -> Outcome {
    let is_selected = |service: &Annotations| names.iter().any(|name| belongs_to(service, name));
    // A task on a lost node may still write, and the managers would forget it with its service.
    let (nodes, tasks) = (super::site::nodes(client).await?, client.tasks(None).await?.tasks);
    let is_lost = |node: &&Node| {
        node.status.state != NodeState::Ready
            && tasks
                .iter()
                .any(|task| task.node == node.id && task.is_live() && is_selected(&task.service_annotations))
    };
    if let Some(node) = nodes.iter().find(is_lost) {
        let name = &node.description.hostname;
        return Err(Failure::Refused(format!(
            "node {name} is down, and may still run tasks of these services: start swarmd there, or make sure that they have stopped \
             and run `swarmctl node rm --force {name}`"
        )));
    }
    output::note("Stopping the services in this cluster");
    let services =
        service::list(client).await?.into_iter().filter(|service| is_selected(&service.spec.annotations));
    let removals: Vec<Change> = services
        .map(|one| Change::RemoveService(RemoveServiceRequest { reference: one.id.to_string() }))
        .collect();
    if !removals.is_empty() {
        apply(client, removals, false).await?;
    }
    await_stopped(client, &is_selected).await
}

/// Waits until no task of the selected services is left in this cluster.
pub(super) async fn await_stopped(client: &Client, is_selected: &dyn Fn(&Annotations) -> bool) -> Outcome {
    let began = Instant::now();
    loop {
        let tasks = client.tasks(None).await?.tasks;
        let live = tasks.iter().filter(|task| task.is_live() && is_selected(&task.service_annotations));
        let Some(last) = live.max_by_key(|task| task.spec.container.stop_grace_period) else { return Ok(()) };
        if began.elapsed()
            > STOP_LIMIT.saturating_add(last.spec.container.stop_grace_period.unwrap_or_default())
        {
            return Err(Failure::Refused(format!(
                "task {} of this cluster has not stopped: see `swarmctl node ls`",
                last.name()
            )));
        }
        sleep(PAUSE).await;
    }
}
