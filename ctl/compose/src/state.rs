//! `start`, `stop`, `restart`, `kill`, `pause` and `unpause`: change the state of a project's containers.

use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};

use super::node::{self, Node};
use super::plan::Found;
use super::project::{Project, in_files};
use super::start;

#[derive(Debug, clap::Args)]
pub(crate) struct Names {
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct StopArgs {
    /// Seconds to wait before killing a container [default: the container's stop timeout, or 10]
    #[arg(short, long, value_name = "SECONDS", allow_hyphen_values = true)]
    timeout: Option<i64>,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RestartArgs {
    /// Do not restart dependent services that have `restart: true`
    #[arg(long)]
    no_deps: bool,
    #[command(flatten)]
    pub(crate) stop: StopArgs,
}

impl RestartArgs {
    /// Returns the arguments for services whose files have changed.
    pub(crate) fn of(services: Vec<String>) -> RestartArgs {
        RestartArgs { no_deps: false, stop: StopArgs { timeout: None, services } }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct KillArgs {
    /// Also kill containers of services not defined in the Compose files
    #[arg(long)]
    remove_orphans: bool,
    /// Signal to send
    #[arg(short, long, value_name = "SIGNAL", default_value = "SIGKILL")]
    signal: String,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

/// Starts existing containers, with those of the services that they need.
pub(crate) async fn start_again(args: Names, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let found = node.chosen(&args.services).await?;
    if found.is_empty() {
        return Err(Failure::Refused(format!(
            "project {} has no containers: create them with `up`",
            node.project
        )));
    }
    let Some(project) = project else {
        for group in node::groups(&found) {
            node::all(group.into_iter().map(|one| post(node, one, "start", "Started"))).await?;
        }
        return Ok(());
    };
    start::start(node, project, &project.chosen(&args.services, true)?, &|_| ()).await
}

/// Stops services. One without a container does not run, which is no error.
pub(crate) async fn stop(args: StopArgs, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let found = in_files(node.of_services(&args.services).await?, project);
    node.stop_all(&found, args.timeout).await
}

pub(crate) async fn restart(args: RestartArgs, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let RestartArgs { no_deps, stop: StopArgs { timeout, mut services } } = args;
    let dependent = project.into_iter().flat_map(|project| &project.model.services).filter(|(_, service)| {
        service.depends_on.iter().any(|(name, needed)| needed.restart && services.contains(name))
    });
    let dependent: Vec<String> = dependent.map(|(name, _)| name.clone()).collect();
    let found = node.chosen(&services).await?;
    services.extend(dependent);
    let found = if no_deps || services.is_empty() { found } else { node.of_services(&services).await? };
    let found = in_files(found, project);
    for group in node::groups(&found) {
        node::all(group.into_iter().map(async |one: &Found| {
            let seconds = timeout.map(|seconds| seconds.to_string()).unwrap_or_default();
            let route = Route::new(&["containers", &one.id, "restart"]).with("t", seconds);
            node.api.post(route, &Value::Null).await?;
            node.event("Container", &one.name, "Restarted");
            Ok(())
        }))
        .await?;
    }
    Ok(())
}

pub(crate) async fn kill(args: KillArgs, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let mut found = in_files(node.chosen(&args.services).await?, project.filter(|_| !args.remove_orphans));
    found.retain(Found::is_running);
    node::all(found.iter().map(async |one: &Found| {
        let route = Route::new(&["containers", &one.id, "kill"]).with("signal", &args.signal);
        node::gone_is_done(node.api.post(route, &Value::Null).await)?;
        node.event("Container", &one.name, "Killed");
        Ok(())
    }))
    .await
}

/// Runs `pause` or `unpause`.
pub(crate) async fn pause(
    args: Names,
    project: Option<&Project>,
    node: &Node<'_>,
    is_pause: bool,
) -> Outcome {
    let mut found = in_files(node.chosen(&args.services).await?, project);
    found.retain(|one| one.state == if is_pause { "running" } else { "paused" });
    let (action, state) = if is_pause { ("pause", "Paused") } else { ("unpause", "Unpaused") };
    node::all(found.iter().map(|one| post(node, one, action, state))).await
}

async fn post(node: &Node<'_>, one: &Found, action: &str, state: &str) -> Outcome {
    node.api.post(Route::new(&["containers", &one.id, action]), &Value::Null).await?;
    node.event("Container", &one.name, state);
    Ok(())
}
