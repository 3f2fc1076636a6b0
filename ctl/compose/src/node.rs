//! The containers of a project on a node.

use futures::future::join_all;
use serde_json::Value;
use swarm_ctl_base::docker_api::{DockerApi, Route};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_gateway_model::summary::ContainerSummary;

use super::label;
use super::order::{self, Needs};
use super::plan::Found;

/// A project on the called node.
pub(crate) struct Node<'a> {
    pub(crate) api: &'a DockerApi,
    pub(crate) project: String,
    pub(crate) has_colours: bool,
    /// True if only errors and the output of containers are printed.
    pub(crate) is_quiet: bool,
}

/// Returns the first error, after all operations have ended.
pub(crate) async fn all(operations: impl Iterator<Item = impl Future<Output = Outcome>>) -> Outcome {
    join_all(operations).await.into_iter().collect()
}

impl Node<'_> {
    /// Prints that an object has a new state, in Compose's form.
    pub(crate) fn event(&self, kind: &str, name: &str, state: &str) {
        if !self.is_quiet {
            output::note(&format!(" {kind} {name}  {state}"));
        }
    }

    /// Returns all containers of the project, by name.
    pub(crate) async fn containers(&self) -> Outcome<Vec<Found>> {
        let mut found: Vec<Found> = self.listed().await?.iter().map(Found::read).collect();
        found.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(found)
    }

    /// Returns all containers of the project as the API lists them.
    pub(crate) async fn listed(&self) -> Outcome<Vec<ContainerSummary>> {
        let filter = [format!("label={}={}", label::PROJECT, self.project)];
        let route = Route::new(&["containers", "json"]).with("all", 1).filtered(&filter)?;
        self.api.list(route).await
    }

    /// Returns the containers of services, or all if no service is named, except those of `run`.
    pub(crate) async fn of_services(&self, services: &[String]) -> Outcome<Vec<Found>> {
        let mut found = self.containers().await?;
        found.retain(|one| !one.is_one_off && (services.is_empty() || services.contains(&one.service)));
        Ok(found)
    }

    /// Does the same as [`Node::of_services`]. Fails if a named service has no container.
    pub(crate) async fn chosen(&self, services: &[String]) -> Outcome<Vec<Found>> {
        let found = self.of_services(services).await?;
        match services.iter().find(|name| found.iter().all(|one| one.service != **name)) {
            Some(name) => {
                Err(Failure::Refused(format!("service \"{name}\" has no container: start it with `up`")))
            }
            None => Ok(found),
        }
    }

    /// Returns the container of a service on which a command works. `index`: its number; 0 for the first one, or else one
    /// of `run`.
    pub(crate) async fn container(&self, service: &str, index: u64) -> Outcome<Found> {
        let found = self.containers().await?;
        let own = found.into_iter().filter(|one| one.service == service && one.is_running());
        let own = own.filter(|one| index == 0 || one.number == index);
        let found = own.min_by_key(|one| (one.is_one_off, one.number));
        found.ok_or_else(|| match index {
            0 => Failure::Refused(format!("service \"{service}\" is not running: start it with `up`")),
            index => Failure::Refused(format!("service \"{service}\" is not running container #{index}")),
        })
    }

    pub(crate) async fn stop(&self, container: &Found, seconds: Option<i64>) -> Outcome {
        if !container.is_running() {
            return Ok(());
        }
        let seconds = seconds.map(|seconds| seconds.to_string()).unwrap_or_default();
        let route = Route::new(&["containers", &container.id, "stop"]).with("t", seconds);
        gone_is_done(self.api.post(route, &Value::Null).await)?;
        self.event("Container", &container.name, "Stopped");
        Ok(())
    }

    /// Removes a container with its volumes without a name, if `with_volumes`.
    pub(crate) async fn remove(&self, container: &Found, with_volumes: bool) -> Outcome {
        let route = Route::new(&["containers", &container.id]).with("force", 1).when("v", with_volumes);
        gone_is_done(self.api.delete(route).await)?;
        self.event("Container", &container.name, "Removed");
        Ok(())
    }

    /// Stops containers: those that others need stop last.
    pub(crate) async fn stop_all(&self, containers: &[Found], seconds: Option<i64>) -> Outcome {
        for group in groups(containers).into_iter().rev() {
            all(group.into_iter().map(|one| self.stop(one, seconds))).await?;
        }
        Ok(())
    }

    pub(crate) async fn inspect(&self, id: &str) -> Outcome<Value> {
        self.api.get_raw(Route::new(&["containers", id, "json"])).await
    }
}

/// Accepts that an object no longer exists.
pub(crate) fn gone_is_done(result: Outcome<Value>) -> Outcome {
    match result {
        Err(failure) if !failure.is_missing() => Err(failure),
        _ => Ok(()),
    }
}

/// Returns groups of containers in the order of their start, as their labels have it.
pub(crate) fn groups(containers: &[Found]) -> Vec<Vec<&Found>> {
    let mut needs = Needs::new();
    for one in containers {
        needs.entry(one.service.clone()).or_default().extend(one.needs.iter().cloned());
    }
    let of = |names: &Vec<String>| containers.iter().filter(|one| names.contains(&one.service)).collect();
    match order::groups(&needs) {
        Ok(groups) => groups.iter().map(of).collect(),
        // Labels of different versions of a file may contradict each other.
        Err(_) => vec![containers.iter().collect()],
    }
}
