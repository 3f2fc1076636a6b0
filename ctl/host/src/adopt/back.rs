//! `adopt --back`: checks that Docker can run its services again, and only then stops those of this cluster.

use std::collections::BTreeSet;

use http::Method;
use swarm_ctl_admin::dockerd::Docker;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::{docker_api, output, registry};
use swarm_ctl_cluster::service;

use super::old::Swarm;
use super::plan::back::{self, MissingImages};
use super::plan::{belongs_to, in_both};
use super::site::{Direction, Site};
use super::switch::{remove, restore};
use super::{Args, file, secrets};

/// `client`: none if the user has stopped the containers of this cluster.
pub(super) async fn run(args: &Args, swarm: &Swarm, docker: &Docker, client: Option<&Client>) -> Outcome {
    secrets::remove_helper(docker).await?;
    let services = match client {
        Some(client) => service::list(client).await.map_err(|failure| without_cluster(&failure))?,
        None => Vec::new(),
    };
    let is_deployed = |name: &&String| services.iter().any(|one| belongs_to(&one.spec.annotations, name));
    let is_stopped = |name: &str| swarm.services.iter().any(|old| old.unit == name && old.record.is_some());
    let (names, others): (Vec<String>, Vec<String>) =
        args.names.iter().cloned().partition(|name| is_stopped(name));
    if let Some(name) = others.iter().find(is_deployed) {
        return Err(Failure::Refused(format!("nothing was changed, because {}", in_both(name))));
    }
    if let Some(why) = swarm.separation(&names, is_stopped) {
        return Err(Failure::Refused(format!("nothing was changed, because {why}")));
    }
    others.iter().for_each(|name| output::line(&format!("{name} is not stopped in Docker: nothing to do")));
    if names.is_empty() {
        return Ok(());
    }
    if let Some(client) = client {
        let problems = problems(client, docker, swarm, &names).await?;
        // If nothing runs here, a refusal would only keep the other services down too.
        if !problems.is_empty() && names.iter().any(|name| is_deployed(&name)) {
            let refusal = super::refusal(&format!("return {} to Docker", names.join(", ")), &problems);
            return Err(Failure::Refused(format!(
                "{refusal}\nTo go back regardless, first remove them from this cluster with `swarmctl stack rm` or `swarmctl service rm`."
            )));
        }
        output::warnings(&problems);
    }
    output::warnings(&[
        "Docker's volumes have the data from before the move. Later writes stay behind, in the volumes of this cluster".into(),
    ]);
    if let Some(client) = client {
        for name in names.iter().filter(is_deployed) {
            let (path, _) = file::write(name, "removed", &args.output_dir, swarm, client).await?;
            output::note(&format!("Saved the current settings of {name} in {}", path.display()));
        }
        remove(client, &names).await?;
    }
    restore(docker, client, swarm, &names).await?;
    names.iter().for_each(|name| output::line(&format!("{name} runs in Docker again")));
    Ok(())
}

pub(super) fn without_cluster(failure: &Failure) -> Failure {
    Failure::Refused(format!(
        "{failure}\nThe containers of this cluster may still run. If it cannot be repaired, disable swarmd and reboot each host, then add \
         --docker-only."
    ))
}

async fn problems(client: &Client, docker: &Docker, swarm: &Swarm, names: &[String]) -> Outcome<Vec<String>> {
    output::note("Inspecting the hosts");
    let site = Box::pin(Site::read(client, docker, swarm, Direction::Back)).await?;
    let images: BTreeSet<&str> =
        swarm.services_of(names).into_iter().map(|service| service.image()).collect();
    let mut missing = MissingImages::new();
    for image in images {
        let mut hosts = BTreeSet::new();
        for (id, daemon) in &site.daemons {
            if daemon.image(image).await?.is_none() {
                hosts.insert(id.clone());
            }
        }
        if !hosts.is_empty() && !is_in_registry(docker, image).await {
            missing.insert(image.to_owned(), hosts);
        }
    }
    Ok(back::problems(swarm, &site.facts, names, &missing))
}

/// The user's login stands in for the one that the service has, which Docker does not reveal.
async fn is_in_registry(docker: &Docker, image: &str) -> bool {
    let route = docker.route(&["distribution", image, "json"]);
    let request = registry::with_login(docker_api::request(Method::GET, route, docker_api::empty()), image);
    docker.call(docker.api.send(request)).await.is_ok()
}
