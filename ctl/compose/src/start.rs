//! Starts containers in their order, each one after its dependencies meet their conditions.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use swarm_ctl_base::docker_api::Route;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_gateway_model::request::create::Restart;
use swarm_stack::model::Condition;

use super::node::{self, Node};
use super::order::{self, Needs};
use super::plan::Found;
use super::project::Project;

/// Time between two looks at the state of a container.
const INTERVAL: Duration = Duration::from_millis(250);
/// Time before `up --wait` first looks at containers, as in Compose: a program that fails at once is still running right after
/// its start.
const FIRST_LOOK: Duration = Duration::from_millis(500);

/// State of a container that others wait for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Ready,
    Waiting,
    /// The condition cannot be met any more. The text begins with the reason.
    Failed(String),
}

/// Returns the progress of a container towards a condition. `may_lack_check`: a container without a health check is healthy as
/// soon as it runs, and one that has done its work needs no check any more.
pub(crate) fn progress(about: &Value, condition: Condition, may_lack_check: bool) -> Progress {
    let state = &about["State"];
    let name = about["Name"].as_str().unwrap_or_default().trim_start_matches('/');
    let status = state["Status"].as_str().unwrap_or_default();
    let has_ended = matches!(status, "exited" | "dead");
    let code = &state["ExitCode"];
    // A container that starts or ends may have no result of its check.
    let has_check = about["Config"]["Healthcheck"]["Test"][0].as_str().is_some_and(|kind| kind != "NONE");
    match condition {
        Condition::Started => Progress::Ready,
        Condition::Completed if has_ended && *code == 0 => Progress::Ready,
        Condition::Completed if has_ended => {
            Progress::Failed(format!("container {name} didn't complete successfully: exit {code}"))
        }
        Condition::Completed => Progress::Waiting,
        Condition::Healthy if has_ended && may_lack_check && *code == 0 && !is_repeated(about) => {
            Progress::Ready
        }
        Condition::Healthy if has_ended => Progress::Failed(format!("container {name} exited ({code})")),
        Condition::Healthy => match state["Health"]["Status"].as_str() {
            Some("healthy") => Progress::Ready,
            Some("unhealthy") => Progress::Failed(format!("container {name} is unhealthy")),
            None | Some("none" | "") if has_check => Progress::Waiting,
            None | Some("none" | "") if !may_lack_check => Progress::Failed(format!(
                "container {name} has no healthcheck configured: add `healthcheck`, or wait for `service_started`"
            )),
            None | Some("none" | "") if status == "running" => Progress::Ready,
            _ => Progress::Waiting,
        },
    }
}

/// True if the container is started again when its program ends with exit code 0.
fn is_repeated(about: &Value) -> bool {
    matches!(Restart::of_container(about).name.as_str(), "always" | "unless-stopped")
}

/// Waits until containers meet a condition.
async fn wait(node: &Node<'_>, containers: &[&Found], condition: Condition, may_lack_check: bool) -> Outcome {
    for container in containers {
        loop {
            match progress(&node.inspect(&container.id).await?, condition, may_lack_check) {
                Progress::Ready => break,
                Progress::Waiting => tokio::time::sleep(INTERVAL).await,
                Progress::Failed(why) => return Err(Failure::Refused(why)),
            }
        }
    }
    Ok(())
}

/// Waits until all containers of services run and are healthy, or have done their work, for `up --wait`.
pub(crate) async fn wait_for_all(
    node: &Node<'_>,
    services: &BTreeSet<String>,
    most: Option<Duration>,
) -> Outcome {
    tokio::time::sleep(FIRST_LOOK).await;
    let found = node.containers().await?;
    let own: Vec<&Found> =
        found.iter().filter(|one| !one.is_one_off && services.contains(&one.service)).collect();
    let waiting = node::all(own.into_iter().map(async |one: &Found| {
        wait(node, &[one], Condition::Healthy, true).await?;
        node.event("Container", &one.name, "Healthy");
        Ok(())
    }));
    match most {
        Some(most) => tokio::time::timeout(most, waiting).await.unwrap_or_else(|_| {
            Err(Failure::Refused(format!(
                "not all containers were healthy within {} seconds",
                most.as_secs()
            )))
        }),
        None => waiting.await,
    }
}

/// Waits until the services that another one needs meet its conditions.
pub(crate) async fn wait_for_needed(
    node: &Node<'_>,
    project: &Project,
    name: &str,
    services: &BTreeSet<String>,
) -> Outcome {
    let found: Vec<Found> = node.containers().await?.into_iter().filter(|one| !one.is_one_off).collect();
    conditions(node, project, name, services, &found).await
}

async fn conditions(
    node: &Node<'_>,
    project: &Project,
    name: &str,
    services: &BTreeSet<String>,
    found: &[Found],
) -> Outcome {
    for (other, dependency) in project.model.services[name].depends_on.iter() {
        let condition = dependency.condition.unwrap_or(Condition::Started);
        if condition == Condition::Started || !services.contains(other) {
            continue;
        }
        let needed: Vec<&Found> = found.iter().filter(|one| one.service == *other).collect();
        match wait(node, &needed, condition, false).await {
            Err(failure) if dependency.required.is_some_and(|required| !required.0) => {
                output::warnings(&[format!("optional dependency {other} of {name} failed: {failure}")]);
            }
            Err(failure) => {
                return Err(Failure::Refused(format!(
                    "dependency {other} of {name} failed to start: {failure}"
                )));
            }
            Ok(()) => {}
        }
    }
    Ok(())
}

/// Starts the containers of services that do not run. `started` gets each one after its start.
pub(crate) async fn start(
    node: &Node<'_>,
    project: &Project,
    services: &BTreeSet<String>,
    started: &dyn Fn(&Found),
) -> Outcome {
    let found: Vec<Found> = node.containers().await?.into_iter().filter(|one| !one.is_one_off).collect();
    let needs: Needs = project.needs().into_iter().filter(|(name, _)| services.contains(name)).collect();
    for group in order::groups(&needs).map_err(Failure::Refused)? {
        node::all(group.iter().map(async |name: &String| {
            let own: Vec<&Found> = found.iter().filter(|one| one.service == *name).collect();
            if own.iter().all(|one| one.is_running()) {
                own.iter().for_each(|one| node.event("Container", &one.name, "Running"));
                return Ok(());
            }
            conditions(node, project, name, services, &found).await?;
            for one in own.into_iter().filter(|one| !one.is_running()) {
                node.api.post(Route::new(&["containers", &one.id, "start"]), &Value::Null).await?;
                node.event("Container", &one.name, "Started");
                started(one);
            }
            Ok(())
        }))
        .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn conditions_are_met_by_states() {
        let state = |status: &str, code: i64, health: &str| json!({"Name": "/db", "State": {"Status": status, "ExitCode": code, "Health": {"Status": health}}});
        let failed = |found| matches!(found, Progress::Failed(_));
        let healthy = |about: &Value| progress(about, Condition::Healthy, false);
        assert_eq!(healthy(&state("running", 0, "starting")), Progress::Waiting);
        assert_eq!(healthy(&state("running", 0, "healthy")), Progress::Ready);
        assert!(
            failed(healthy(&state("running", 0, "unhealthy")))
                && failed(healthy(&state("exited", 0, "healthy")))
        );
        let unchecked = json!({"Name": "/db", "State": {"Status": "running"}});
        assert!(failed(healthy(&unchecked)));
        assert_eq!(progress(&unchecked, Condition::Healthy, true), Progress::Ready);
        let mut starting = unchecked.clone();
        starting["Config"] = json!({"Healthcheck": {"Test": ["CMD", "true"]}});
        assert_eq!(progress(&starting, Condition::Healthy, true), Progress::Waiting);
        assert_eq!(healthy(&starting), Progress::Waiting);
        let mut done = state("exited", 0, "");
        assert_eq!(progress(&done, Condition::Healthy, true), Progress::Ready, "it has done its work");
        assert!(failed(progress(&state("exited", 1, ""), Condition::Healthy, true)));
        done["HostConfig"] = json!({"RestartPolicy": {"Name": "always"}});
        assert!(failed(progress(&done, Condition::Healthy, true)), "it was to run on");
        let completed = |about: &Value| progress(about, Condition::Completed, false);
        assert_eq!(completed(&state("running", 0, "")), Progress::Waiting);
        assert_eq!(completed(&state("exited", 0, "")), Progress::Ready);
        assert_eq!(
            completed(&state("exited", 3, "")),
            Progress::Failed("container db didn't complete successfully: exit 3".into())
        );
    }
}
