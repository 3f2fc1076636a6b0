//! `down` and `rm`: remove the containers of a project, with its networks, volumes and images.

use std::collections::BTreeSet;

use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::listing::Format;
use swarm_ctl_docker::volume;
use swarm_gateway_model::summary::{NetworkSummary, VolumeList, VolumeSummary};

use super::node::{self, Node};
use super::plan::Found;
use super::project::{Project, in_files};
use super::{label, mount};

#[derive(Debug, Default, clap::Args)]
#[command(after_help = "Named volumes are kept unless --volumes is given.")]
pub(crate) struct Args {
    /// Also remove containers of services not defined in the Compose files, and those created by `run`
    #[arg(long)]
    remove_orphans: bool,
    /// Also remove images: all, or local for only those without a custom tag
    #[arg(long, value_name = "KIND", value_parser = ["all", "local"])]
    rmi: Option<String>,
    /// Seconds to wait before killing a container [default: the container's stop timeout, or 10]
    #[arg(short, long, value_name = "SECONDS", allow_hyphen_values = true)]
    timeout: Option<i64>,
    /// Also remove the project's volumes, with their data
    #[arg(short, long)]
    volumes: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RmArgs {
    /// Do not prompt for confirmation
    #[arg(short, long)]
    force: bool,
    /// Stop running containers first
    #[arg(short, long)]
    stop: bool,
    /// Also remove their anonymous volumes
    #[arg(short, long)]
    volumes: bool,
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

pub(crate) async fn run(args: Args, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let found = node.containers().await?;
    let is_known = |name: &str| project.is_none_or(|project| project.model.services.contains_key(name));
    let is_left_out = |name: &str| project.is_some_and(|project| project.left_out.contains(name));
    let is_chosen = |one: &Found| {
        let is_named = args.services.is_empty() || args.services.contains(&one.service);
        let is_own = !one.is_one_off && is_known(&one.service);
        is_named && (is_own || args.remove_orphans && !is_left_out(&one.service))
    };
    let chosen: Vec<Found> = found.iter().filter(|one| is_chosen(one)).cloned().collect();
    for group in node::groups(&chosen).into_iter().rev() {
        node::all(group.into_iter().map(async |one: &Found| {
            node.stop(one, args.timeout).await?;
            node.remove(one, args.volumes).await
        }))
        .await?;
    }
    let mut is_done = !chosen.is_empty();
    if !args.services.is_empty() {
        return Ok(());
    }
    if let Some(kind) = &args.rmi {
        is_done |= images(node, project, &found, kind == "all").await?;
    }
    let external = project.map(external_networks).unwrap_or_default();
    let networks: Vec<NetworkSummary> = node.api.list(of_project(node, "networks")?).await?;
    let names = networks.into_iter().map(|network| network.name).filter(|name| !external.contains(name));
    is_done |= objects(node, "networks", "Network", names.collect()).await?;
    if args.volumes {
        let own = project.map(own_volumes);
        let is_own = |name: &String| own.as_ref().is_none_or(|own| own.contains(name));
        let names = volumes_of(node).await?.into_iter().map(|volume| volume.name).filter(is_own);
        is_done |= objects(node, "volumes", "Volume", names.collect()).await?;
    }
    if !is_done {
        output::warnings(&[format!("No resource found to remove for project \"{}\".", node.project)]);
    }
    Ok(())
}

/// Removes all containers and networks of the project.
pub(crate) async fn remove_all(project: Option<&Project>, node: &Node<'_>) -> Outcome {
    run(Args { remove_orphans: true, ..Args::default() }, project, node).await
}

/// Returns the names of the networks that other projects use too.
fn external_networks(project: &Project) -> BTreeSet<String> {
    let external = project.model.networks.iter().filter(|(_, network)| network.external);
    external.map(|(key, _)| project.network_name(key)).collect()
}

/// Returns the names of the volumes that the project's services use, except external ones. The data of others stays: a volume
/// with the project's label may have become external, belong to a profile that is not chosen, or be no longer in the files.
fn own_volumes(project: &Project) -> BTreeSet<String> {
    let keys = project.model.services.values().flat_map(mount::volumes);
    let is_external = |key: &str| project.model.volumes.get(key).is_some_and(|volume| volume.external);
    keys.filter(|key| !is_external(key)).map(|key| project.volume_name(key)).collect()
}

/// Returns the route that lists the project's networks or volumes.
fn of_project(node: &Node<'_>, path: &str) -> Outcome<Route> {
    Route::new(&[path]).filtered(&[format!("label={}={}", label::PROJECT, node.project)])
}

async fn volumes_of(node: &Node<'_>) -> Outcome<Vec<VolumeSummary>> {
    Ok(node.api.get::<VolumeList>(of_project(node, "volumes")?).await?.volumes)
}

/// Removes networks or volumes, except those in use. Returns false if there are none.
async fn objects(node: &Node<'_>, path: &str, kind: &str, names: BTreeSet<String>) -> Outcome<bool> {
    for name in &names {
        match node.api.delete(Route::new(&[path, name])).await {
            Ok(_) => node.event(kind, name, "Removed"),
            Err(failure) if failure.is_missing() => {}
            Err(Failure::Daemon { status: 403 | 409, message, .. }) => {
                node.event(kind, name, &format!("Resource is still in use: {message}"));
            }
            Err(failure) => return Err(failure),
        }
    }
    Ok(!names.is_empty())
}

/// Removes the images of services. `all`: also those with a name in the files.
async fn images(node: &Node<'_>, project: Option<&Project>, found: &[Found], all: bool) -> Outcome<bool> {
    let mut names = BTreeSet::new();
    match project {
        Some(project) => {
            let own = project.model.services.iter().filter(|(_, service)| all || service.image.is_none());
            names.extend(own.map(|(name, service)| project.image(name, service)));
        }
        None => names.extend(found.iter().map(|one| format!("{}-{}", node.project, one.service))),
    }
    let mut is_done = false;
    for name in names {
        match node.api.delete(Route::new(&["images", &name])).await {
            Ok(_) => node.event("Image", &name, "Removed"),
            Err(failure) if failure.is_missing() => continue,
            Err(Failure::Daemon { status: 409, message, .. }) => {
                node.event("Image", &name, &format!("Resource is still in use: {message}"));
            }
            Err(failure) => return Err(failure),
        }
        is_done = true;
    }
    Ok(is_done)
}

pub(crate) async fn rm(args: RmArgs, project: Option<&Project>, node: &Node<'_>) -> Outcome {
    let mut chosen = in_files(node.of_services(&args.services).await?, project);
    if args.stop {
        node.stop_all(&chosen, None).await?;
        chosen.iter_mut().for_each(|one| one.state = "exited".into());
    }
    chosen.retain(|one| !one.is_running());
    if chosen.is_empty() {
        output::note("No stopped containers");
        return Ok(());
    }
    let names: Vec<&str> = chosen.iter().map(|one| one.name.as_str()).collect();
    if !args.force && !confirmed(&format!("Going to remove {}", names.join(", ")))? {
        return Ok(());
    }
    node::all(chosen.iter().map(|one| node.remove(one, args.volumes))).await
}

/// Prints the volumes of the project, or those that services mount.
pub(crate) async fn volumes(format: Format, services: &[String], node: &Node<'_>) -> Outcome {
    let mut volumes = volumes_of(node).await?;
    let mut mounted = BTreeSet::new();
    for container in node.listed().await? {
        if services.iter().any(|name| name == container.label(label::SERVICE)) {
            mounted.extend(container.mounts.into_iter().map(|mount| mount.name));
        }
    }
    volumes.retain(|volume| services.is_empty() || mounted.contains(&volume.name));
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    volume::print(volumes.iter(), format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_data_of_the_chosen_services_goes() {
        let project = Project::of(
            "
services:
  db: {image: a, volumes: ['data:/data', 'kept:/kept', '/cache', './site:/site']}
  tool: {image: a, profiles: [tools], volumes: ['tool:/tool']}
volumes: {data: {}, kept: {external: true, name: shop_kept}, tool: {}, unused: {}}
",
        );
        assert_eq!(own_volumes(&project), BTreeSet::from(["shop_data".to_owned()]));
    }
}
