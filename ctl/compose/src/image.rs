//! `pull`, `push` and `images`: the images of a project's services.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome, Several};
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::{output, system};
use swarm_ctl_container::image_row::short_id;
use swarm_ctl_docker::image;
use swarm_ctl_docker::image::pull::{Shown, pull};
use swarm_ctl_docker::image::{Push, push_image};
use swarm_ctl_flags::since;
use swarm_stack::model::PullPolicy;
use swarm_types::time::Timestamp;

use super::build::{BuildArgs, build_one};
use super::label;
use super::node::Node;
use super::project::Project;

#[derive(Debug, clap::Args)]
pub(crate) struct PullArgs {
    /// Continue with the other images after an error
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Skip services that can be built
    #[arg(long)]
    ignore_buildable: bool,
    /// Also pull the images of dependencies
    #[arg(long)]
    include_deps: bool,
    /// Pull policy: always, or missing to pull only images that the node does not have
    #[arg(long, value_name = "POLICY", value_parser = ["always", "missing"])]
    policy: Option<String>,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PushArgs {
    /// Continue with the other images after an error
    #[arg(long)]
    ignore_push_failures: bool,
    /// Also push the images of dependencies
    #[arg(long)]
    include_deps: bool,
    /// Suppress progress output
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

/// Cases in which `up`, `create` and `run` build and pull images.
#[derive(Debug, Default)]
pub(crate) struct Wanted<'a> {
    pub(crate) builds: bool,
    pub(crate) may_build: bool,
    /// `always`, `missing`, `never` or `build`, in place of the services' own policy.
    pub(crate) policy: Option<&'a str>,
    pub(crate) quiet_build: bool,
    pub(crate) quiet_pull: bool,
}

/// Builds and pulls the images of services, and returns their ids.
pub(crate) async fn ensure(
    node: &Node<'_>,
    project: &Project,
    services: &BTreeSet<String>,
    wanted: &Wanted<'_>,
) -> Outcome<BTreeMap<String, String>> {
    let (mut ids, mut pulled) = (BTreeMap::new(), BTreeSet::new());
    let now = system::now();
    for (name, service) in project.built_first(services) {
        let image = project.image(name, service);
        let policy = wanted.policy.map(policy).or_else(|| service.resolved_pull_policy());
        let about = about(node, &image).await?;
        let is_due = is_due(policy, about.as_ref(), now);
        let mut id = about.as_ref().and_then(id_of);
        if let Some(build) = service.build.as_ref().filter(|_| wanted.may_build) {
            if id.is_none() || wanted.builds || policy == Some(PullPolicy::Build) {
                let args = BuildArgs::of_service(wanted.quiet_build);
                build_one(node, project, name, service, build, &args).await?;
                id = self::about(node, &image).await?.as_ref().and_then(id_of);
            }
        } else if is_due && pulled.insert(image.clone()) {
            let platform = service.platform.as_deref().unwrap_or_default();
            pull(node.api, &image, platform, Shown::of(wanted.quiet_pull)).await?;
            id = self::about(node, &image).await?.as_ref().and_then(id_of);
        }
        let id = id.ok_or_else(|| {
            Failure::Refused(format!(
                "service {name}: image {image} not found on the node: pull or build it first"
            ))
        })?;
        ids.insert(name.clone(), id);
    }
    Ok(ids)
}

/// Returns the policy that a flag names.
fn policy(name: &str) -> PullPolicy {
    match name {
        "always" => PullPolicy::Always,
        "never" => PullPolicy::Never,
        "build" => PullPolicy::Build,
        _ => PullPolicy::Missing,
    }
}

/// True if an image is pulled. `about`: the node's description of it, if the node has it.
fn is_due(policy: Option<PullPolicy>, about: Option<&Value>, now: Timestamp) -> bool {
    let Some(about) = about else { return policy != Some(PullPolicy::Never) };
    match policy {
        Some(PullPolicy::Always) => true,
        Some(PullPolicy::Every(time)) => {
            let pulled = about["Metadata"]["LastTagTime"].as_str().and_then(|at| since::parse(at, now).ok());
            pulled.is_none_or(|pulled| now.since(pulled) >= time)
        }
        _ => false,
    }
}

fn id_of(about: &Value) -> Option<String> {
    about["Id"].as_str().map(str::to_owned)
}

/// Returns the node's description of an image, or `None` if the node does not have it.
async fn about(node: &Node<'_>, image: &str) -> Outcome<Option<Value>> {
    match node.api.get_raw(Route::new(&["images", image, "json"])).await {
        Ok(about) => Ok(Some(about)),
        Err(failure) if failure.is_missing() => Ok(None),
        Err(failure) => Err(failure),
    }
}

pub(crate) async fn pull_all(args: PullArgs, project: &Project, node: &Node<'_>) -> Outcome {
    let chosen = project.chosen(&args.services, args.include_deps)?;
    let (mut several, mut done) = (Several::new(), BTreeSet::new());
    for (name, service) in project.model.services.iter().filter(|(name, _)| chosen.contains(*name)) {
        let image = project.image(name, service);
        let is_built = service.build.is_some() && (args.ignore_buildable || service.image.is_none());
        let is_kept = match args.policy.as_deref().map(policy).or(service.pull_policy) {
            Some(PullPolicy::Never | PullPolicy::Build) => true,
            Some(PullPolicy::Missing) => about(node, &image).await?.is_some(),
            _ => false,
        };
        if is_built || is_kept || !done.insert(image.clone()) {
            continue;
        }
        let platform = service.platform.as_deref().unwrap_or_default();
        let pulled = pull(node.api, &image, platform, Shown::of(args.quiet)).await;
        match pulled {
            // As in Compose: such an image can be built instead.
            Err(failure) if args.ignore_pull_failures || service.build.is_some() => failure.print(),
            pulled => {
                if several.note(pulled).is_some() && !args.quiet {
                    output::note(&format!(" {name}  Pulled"));
                }
            }
        }
    }
    several.finish()
}

pub(crate) async fn push_one(node: &Node<'_>, image: &str, is_quiet: bool) -> Outcome {
    push_image(node.api, Push { image, quiet: is_quiet, ..Push::default() }).await
}

pub(crate) async fn push(args: PushArgs, project: &Project, node: &Node<'_>) -> Outcome {
    let chosen = project.chosen(&args.services, args.include_deps)?;
    let mut several = Several::new();
    for (name, service) in project.model.services.iter().filter(|(name, _)| chosen.contains(*name)) {
        if service.build.is_none() {
            continue;
        }
        match push_one(node, &project.image(name, service), args.quiet).await {
            Err(failure) if args.ignore_push_failures => failure.print(),
            pushed => drop(several.note(pushed)),
        }
    }
    several.finish()
}

/// Prints the images of the project's containers.
pub(crate) async fn list(format: &Format, services: &[String], node: &Node<'_>) -> Outcome {
    let mut containers = node.listed().await?;
    containers
        .retain(|one| services.is_empty() || services.iter().any(|name| name == one.label(label::SERVICE)));
    containers.sort_by(|a, b| a.name().cmp(b.name()));
    let mut rows = Vec::new();
    for container in containers {
        // The image may have been removed.
        let image = node.api.get::<About>(Route::new(&["images", &container.image_id, "json"])).await;
        rows.push((container, image.unwrap_or_default()));
    }
    Listing::of(&rows)
        .column("ContainerName", "CONTAINER", |(container, _)| container.name())
        .column("Repository", "REPOSITORY", |(container, _)| image::split(&container.image).0)
        .column("Tag", "TAG", |(container, _)| match image::split(&container.image) {
            (_, "") => "latest",
            (_, tag) => tag,
        })
        .column("Platform", "PLATFORM", |(_, image)| format!("{}/{}", image.os, image.architecture))
        .column("ID", "IMAGE ID", |(container, _)| short_id(&container.image_id, false))
        .column("Size", "SIZE", |(_, image)| output::human::size(image.size))
        .print(format)?;
    Ok(())
}

/// The fields of `docker image inspect` that the list shows.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct About {
    os: String,
    architecture: String,
    size: u64,
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_last_pull_decides_about_the_next_one() {
        let hour = Duration::from_secs(3600);
        let now = Timestamp(0).plus(hour * 24);
        let about = |time: &str| json!({"Id": "a", "Metadata": {"LastTagTime": time}});
        let (old, new) = (about("1970-01-01T00:00:00Z"), about("1970-01-01T23:00:00.5Z"));
        let daily = Some(PullPolicy::Every(hour * 24));
        for (policy, about, expected) in [
            (daily, Some(&old), true),
            (daily, Some(&new), false),
            (daily, None, true),
            (Some(PullPolicy::Every(hour / 2)), Some(&new), true),
            (Some(PullPolicy::Always), Some(&new), true),
            (Some(PullPolicy::Missing), Some(&old), false),
            (None, Some(&old), false),
            (None, None, true),
            (Some(PullPolicy::Never), None, false),
        ] {
            assert_eq!(is_due(policy, about, now), expected, "{policy:?} {about:?}");
        }
    }
}
