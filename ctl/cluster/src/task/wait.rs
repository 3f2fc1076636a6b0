//! `swarmctl wait`: waits until tasks have ended and prints their exit codes.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::retry::Retry;
use swarm_ctl_container::task;
use swarm_proto::v1::watch_event::Kind;
use swarm_proto::v1::watch_message::Message;
use swarm_proto::v1::{WatchRequest, object};
use swarm_types::task::Task;

/// Polling interval for a task of a worker.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Task names (web.3) or IDs
    #[arg(required = true, value_name = "TASK")]
    pub(super) tasks: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    for reference in &args.tasks {
        let task = match task::running(client, reference).await {
            Ok(running) => task::get(client, &running.id).await?,
            // The task may have ended already.
            Err(_) => task::get(client, reference).await?,
        };
        output::line(&exit_code(client, task).await?.to_string());
    }
    Ok(())
}

/// Waits until a task has ended. Returns its exit code.
pub(crate) async fn exit_code(client: &Client, mut task: Task) -> Outcome<i32> {
    let mut retry = Retry::new();
    loop {
        if task.status.state.is_terminal() {
            return code(&task);
        }
        if client.is_worker() {
            // A worker has no event stream for clients, so the task is polled.
            tokio::time::sleep(LOOK_AGAIN).await;
            task = task::get(client, task.id.as_str()).await?;
            continue;
        }
        let request = WatchRequest { service: task.service.to_string(), ..WatchRequest::default() };
        let failure = match client.control().watch(request).await {
            Ok(stream) => match until_ended(stream.into_inner(), &mut task, &mut retry).await? {
                None => continue,
                Some(status) => status,
            },
            // The service was removed, so the task is polled until it has ended or is removed too.
            Err(status) if status.code() == tonic::Code::NotFound => {
                task = task::get(client, task.id.as_str()).await?;
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
                continue;
            }
            Err(status) => status,
        };
        retry.after(failure).await?;
    }
}

fn code(task: &Task) -> Outcome<i32> {
    match task.status.container.as_ref().filter(|container| !container.container_id.is_empty()) {
        Some(container) => Ok(container.exit_code),
        None => {
            let why = if task.status.err.is_empty() { "its exit code is unknown" } else { &task.status.err };
            Err(Failure::Refused(format!("{} is {}: {why}", task.name(), task.status.state)))
        }
    }
}

fn forgotten(task: &Task) -> Failure {
    Failure::Refused(format!("{} no longer exists, and its exit code is unknown", task.name()))
}

/// Reads one watch stream. Returns `None` if the task has ended, or the error that ended the stream.
async fn until_ended(
    mut stream: tonic::Streaming<swarm_proto::v1::WatchMessage>,
    task: &mut Task,
    retry: &mut Retry,
) -> Outcome<Option<tonic::Status>> {
    let mut is_known = false;
    loop {
        let message = match stream.message().await {
            Ok(Some(message)) => message.message,
            Ok(None) => return Ok(Some(tonic::Status::unavailable("the watch ended"))),
            Err(status) => return Ok(Some(status)),
        };
        retry.reset();
        let (object, is_gone) = match message {
            Some(Message::Current(object)) => (Some(object), false),
            Some(Message::Event(event)) => (event.object.clone(), event.kind() == Kind::Deleted),
            Some(Message::Synced(_)) if !is_known => return Err(forgotten(task)),
            Some(Message::Synced(_) | Message::Rollout(_)) | None => continue,
        };
        let Some(object::Object::Task(found)) = object.and_then(|object| object.object) else { continue };
        if found.id == task.id.as_str() {
            is_known = true;
            *task = Task::try_from(found)?;
            match task.status.state.is_terminal() {
                true => return Ok(None),
                false if is_gone => return Err(forgotten(task)),
                false => {}
            }
        }
    }
}
