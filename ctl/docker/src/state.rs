//! Commands that change the state of containers: `stop`, `restart`, `kill`, `pause`, `unpause`, `rename`, `rm`, `wait`,
//! `update` and `container prune`.

use serde_json::{Value, json};
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_flags::standalone::limit::LimitFlags;
use swarm_ctl_flags::standalone::restart;

#[derive(Debug, clap::Args)]
pub struct StopArgs {
    /// Signal to send [default: the container's stop signal, or SIGTERM]
    #[arg(short, long, value_name = "SIGNAL", default_value = "", hide_default_value = true)]
    signal: String,
    /// Seconds to wait before killing the container, -1 for no limit [default: the container's stop timeout, or 10]
    #[arg(short, long, alias = "time", value_name = "SECONDS", allow_hyphen_values = true)]
    timeout: Option<i64>,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct KillArgs {
    /// Signal to send
    #[arg(short, long, value_name = "SIGNAL", default_value = "KILL")]
    signal: String,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct NamesArgs {
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct RenameArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
    #[arg(value_name = "NAME")]
    name: String,
}

#[derive(Debug, clap::Args)]
pub struct RmArgs {
    /// Also remove running containers
    #[arg(short, long)]
    force: bool,
    /// Also remove their anonymous volumes
    #[arg(short, long)]
    volumes: bool,
    /// Remove the given links (CONTAINER/NAME) instead of containers
    #[arg(short, long)]
    link: bool,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl container update --memory 512m --restart always cache")]
pub struct UpdateArgs {
    /// Restart policy: no, on-failure[:N], always or unless-stopped
    #[arg(long, value_name = "POLICY", value_parser = restart)]
    restart: Option<swarm_gateway_model::request::create::Restart>,
    #[command(flatten)]
    limits: LimitFlags,
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct PruneArgs {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Only containers that match: label, label! (without this label), until (created before; 24h: ago)
    #[arg(long, value_name = "KEY=VALUE")]
    filter: Vec<String>,
}

fn container(name: &str, action: &str) -> Route {
    Route::new(&["containers", name, action])
}

/// Sends a request for each container, and prints the names for which it succeeded.
async fn each(api: &DockerApi, containers: &[String], route: impl Fn(&str) -> Route) -> Outcome {
    let mut several = Several::new();
    for name in containers {
        if several.note(api.post(route(name), &Value::Null).await).is_some() {
            output::line(name);
        }
    }
    several.finish()
}

pub(crate) async fn stop(args: StopArgs, action: &str, api: &DockerApi) -> Outcome {
    let seconds = args.timeout.map(|seconds| seconds.to_string()).unwrap_or_default();
    let route = |name: &str| container(name, action).with("signal", &args.signal).with("t", &seconds);
    each(api, &args.containers, route).await
}

pub(crate) async fn kill(args: KillArgs, api: &DockerApi) -> Outcome {
    each(api, &args.containers, |name| container(name, "kill").with("signal", &args.signal)).await
}

/// Runs `pause` or `unpause`.
pub(crate) async fn pause(args: NamesArgs, action: &str, api: &DockerApi) -> Outcome {
    each(api, &args.containers, |name| container(name, action)).await
}

pub(crate) async fn rename(args: RenameArgs, api: &DockerApi) -> Outcome {
    api.post(container(&args.container, "rename").with("name", &args.name), &Value::Null).await?;
    Ok(())
}

pub(crate) async fn rm(args: RmArgs, api: &DockerApi) -> Outcome {
    let is_link = |name: &String| name.trim_start_matches('/').contains('/');
    if let Some(name) = args.containers.iter().find(|name| args.link && !is_link(name)) {
        return Err(Failure::Usage(format!("--link {name}: expected CONTAINER/NAME")));
    }
    let mut several = Several::new();
    for name in &args.containers {
        let route = Route::new(&["containers", name.trim_start_matches('/')]);
        let route = route.when("force", args.force).when("v", args.volumes).when("link", args.link);
        match api.delete(route).await {
            // As in Docker, a missing container is no failure with --force.
            Err(failure) if args.force && failure.is_missing() => failure.print(),
            removed => {
                if several.note(removed).is_some() {
                    output::line(name);
                }
            }
        }
    }
    several.finish()
}

pub(crate) async fn wait(args: NamesArgs, api: &DockerApi) -> Outcome {
    let mut several = Several::new();
    for name in &args.containers {
        if let Some(end) = several.note(api.post(container(name, "wait"), &Value::Null).await) {
            output::line(&end["StatusCode"].to_string());
        }
    }
    several.finish()
}

pub(crate) async fn update(args: UpdateArgs, api: &DockerApi) -> Outcome {
    let body = json!(args.limits.host(args.restart));
    if body.as_object().is_some_and(serde_json::Map::is_empty) {
        return Err(Failure::Refused("you must provide one or more flags when using this command".into()));
    }
    let mut several = Several::new();
    for name in &args.containers {
        if let Some(answer) = several.note(api.post(container(name, "update"), &body).await) {
            let warnings = answer["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
            warnings.for_each(|warning| output::note(&format!("WARNING: {warning}")));
            output::line(name);
        }
    }
    several.finish()
}

pub(crate) async fn prune(args: PruneArgs, api: &DockerApi) -> Outcome {
    let route = Route::new(&["containers", "prune"]).filtered(&args.filter)?;
    if !args.force && !confirmed("WARNING! This will remove all stopped containers.")? {
        return Ok(());
    }
    let pruned = api.post(route, &Value::Null).await?;
    deleted(&pruned, "Containers");
    reclaimed(&pruned);
    Ok(())
}

/// Prints the names of the objects that a prune has removed. `kind`: the objects, such as `Volumes`.
pub(crate) fn deleted(pruned: &Value, kind: &str) {
    let names = pruned[format!("{kind}Deleted")].as_array().into_iter().flatten().filter_map(Value::as_str);
    let names: Vec<&str> = names.collect();
    if !names.is_empty() {
        output::text(&format!("Deleted {kind}:\n{}\n\n", names.join("\n")));
    }
}

/// Prints the disk space that a prune has freed.
pub(crate) fn reclaimed(pruned: &Value) {
    let bytes = pruned["SpaceReclaimed"].as_u64().unwrap_or_default();
    output::line(&format!("Total reclaimed space: {}", human::total(bytes)));
}
