//! Stops and restores services in Docker.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use serde_json::Value;
use swarm_ctl_admin::dockerd::Docker;
use swarm_ctl_admin::dockerd::answer::{Service, Task, TaskState};
use swarm_ctl_base::client::UPDATE_TRIES;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_types::node::NodeState;
use tokio::time::{Instant, sleep};

use super::super::old::{OldService, Stage, Swarm, running};
use super::super::plan::Plan;
use super::super::site::Site;
use super::{PAUSE, STOP_LIMIT};

/// Time for restored services to run.
const START_LIMIT: Duration = Duration::from_secs(300);

/// Replaces the spec of a service by what `change` makes of its current one. Docker refuses that if the service has changed since.
async fn update(docker: &Docker, id: &str, change: impl Fn(&OldService) -> Outcome<Value>) -> Outcome {
    let mut tries = 0;
    loop {
        tries += 1;
        let service: Service = docker.get(&["services", id]).await?;
        let spec = change(&OldService::new(&service, &[]))?;
        let route = docker.route(&["services", id, "update"]).with("version", service.version.index);
        match docker.call(docker.api.post(route, &spec)).await {
            Err(failure) if tries < UPDATE_TRIES && failure.to_string().contains("out of sequence") => {}
            result => return result.map(drop),
        }
    }
}

/// Tells Docker to stop the services of a plan.
pub(super) async fn stop(plan: &Plan<'_>, docker: &Docker) -> Outcome {
    // The copy may have taken hours.
    let now = Swarm::new(docker.read_swarm().await?);
    let changed = |name: &str| {
        Failure::Refused(format!("service {name} has changed or moved in Docker during the copy: try again"))
    };
    for current in
        now.services.iter().filter(|one| plan.services.iter().any(|planned| planned.old.unit == one.unit))
    {
        let planned = plan
            .services
            .iter()
            .find(|one| one.old.id == current.id)
            .ok_or_else(|| changed(&current.name))?;
        let has_data = !planned.data_hosts.is_empty() || planned.has_volumes();
        if current.spec != planned.old.spec
            || (has_data && current.running.iter().any(|place| !planned.old.running.contains(place)))
        {
            return Err(changed(&current.name));
        }
    }
    let stops = plan.services.iter().map(|service| {
        update(docker, &service.old.id, move |current| match current.spec == service.old.spec {
            true => Ok(service.old.stopped(&service.pins, Stage::Stopped)),
            false => Err(changed(&current.name)),
        })
    });
    // All must have ended before a failure restores the services.
    join_all(stops).await.into_iter().collect()
}

/// Waits until no container of the plan's services runs in Docker.
pub(super) async fn await_stopped(swarm: &Swarm, plan: &Plan<'_>, site: &Site<'_>) -> Outcome {
    let grace =
        plan.services.iter().filter_map(|service| service.spec.task.container.stop_grace_period).max();
    let (began, limit) = (Instant::now(), STOP_LIMIT.saturating_add(grace.unwrap_or_default()));
    while let Some(active) = find_active(swarm, plan, site).await? {
        if began.elapsed() > limit {
            return Err(Failure::Refused(format!(
                "{active} has not stopped in Docker within {} s",
                limit.as_secs()
            )));
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

fn is_active(swarm: &Swarm, task: &Task) -> bool {
    task.is_active() && swarm.nodes.get(&task.node).is_some_and(|node| node.status.state == NodeState::Ready)
}

/// Returns a task or container that may still write. The hosts are asked too, because a manager can lose track of a container.
async fn find_active(swarm: &Swarm, plan: &Plan<'_>, site: &Site<'_>) -> Outcome<Option<String>> {
    let ids: Vec<&str> = plan.services.iter().map(|service| service.old.id.as_str()).collect();
    if let Some(task) = site.docker.tasks_of(&ids).await?.into_iter().find(|task| is_active(swarm, task)) {
        return Ok(Some(format!("task {} on {}", task.id, swarm.hostname(&task.node))));
    }
    let lists = try_join_all(site.daemons.values().map(Docker::containers)).await?;
    let container =
        lists.iter().flatten().find(|container| container.service().is_some_and(|id| ids.contains(&id)));
    Ok(container.map(|container| format!("container {}", container.name())))
}

/// Records the progress of the move in the stopped services that are behind it.
pub(super) async fn mark(docker: &Docker, services: &[&OldService], stage: Stage) -> Outcome {
    let advance = |current: &OldService| match &current.record {
        Some(record) => Ok(current.stopped(&record.pins, stage.max(record.stage()))),
        None => {
            Err(Failure::Refused(format!("service {} was started in Docker again: stop it", current.name)))
        }
    };
    let behind = services.iter().filter(|old| old.stage() < Some(stage));
    join_all(behind.map(|old| update(docker, &old.id, advance))).await.into_iter().collect()
}

/// Starts the stopped services of these stacks again, and waits until they have as many tasks as before.
pub(super) async fn restore(docker: &Docker, names: &[String]) -> Outcome {
    let swarm = Swarm::new(docker.read_swarm().await?);
    let mut stopped = swarm.services_of(names);
    stopped.retain(|old| old.record.is_some());
    if !stopped.is_empty() {
        output::note("Starting the services in Docker");
    }
    join_all(stopped.iter().map(|old| restore_service(docker, &swarm, old))).await.into_iter().collect()
}

async fn restore_service(docker: &Docker, swarm: &Swarm, old: &OldService) -> Outcome {
    // Docker would start a task beside the one that is still stopping, with the same volume.
    let is_stopping = |task: &Task| is_active(swarm, task) && task.desired_state > TaskState::Running;
    let tasks = await_tasks(docker, old, "has not stopped", |tasks| !tasks.iter().any(is_stopping)).await?;
    if old.has_slot_data() {
        let wanted = tasks.iter().filter(|task| task.desired_state == TaskState::Running).count();
        for slots in wanted.max(1)..old.running.len() {
            update(docker, &old.id, |current| Ok(current.partly_restored(slots, swarm))).await?;
            let is_placed = |task: &&Task| task.desired_state == TaskState::Running && is_active(swarm, task);
            await_tasks(docker, old, "does not run", |tasks| tasks.iter().filter(is_placed).count() >= slots)
                .await?;
        }
    }
    update(docker, &old.id, |current| Ok(current.restored())).await?;
    if let Some(record) = old.record.as_ref().filter(|record| !record.pins.is_empty()) {
        let pins = record.pins.join(", ");
        output::note(&format!(
            "Service {} has the new constraint {pins}, so that it finds its data",
            old.name
        ));
    }
    let replicas =
        old.spec["Mode"]["Replicated"]["Replicas"].as_u64().and_then(|count| usize::try_from(count).ok());
    let wanted = old.running.len().min(replicas.unwrap_or(usize::MAX));
    let tasks = await_tasks(docker, old, "is restored, but does not run", |tasks| {
        running(&old.id, tasks).len() >= wanted
    })
    .await?;
    let now = running(&old.id, &tasks);
    let moved = old.running.iter().filter(|task| old.has_slot_data() && !now.contains(task)).map(|task| {
        let (name, slot, host) = (&old.name, task.slot, swarm.hostname(&task.node));
        format!("Docker has started {name}.{slot} without its data, which is on {host}: copy its volume from there")
    });
    output::warnings(&Vec::from_iter(moved));
    Ok(())
}

/// Returns the tasks of a service once they meet a condition. `problem`: what it means if they never do.
async fn await_tasks(
    docker: &Docker,
    old: &OldService,
    problem: &str,
    is_met: impl Fn(&[Task]) -> bool,
) -> Outcome<Vec<Task>> {
    let began = Instant::now();
    loop {
        let tasks = docker.tasks_of(&[&old.id]).await?;
        if is_met(&tasks) {
            return Ok(tasks);
        }
        if began.elapsed() > START_LIMIT {
            return Err(Failure::Refused(format!(
                "service {0} {problem}: see `docker service ps {0}`",
                old.name
            )));
        }
        sleep(PAUSE * 3).await;
    }
}
