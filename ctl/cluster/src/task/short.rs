//! The commands without a noun, such as `swarmctl exec`: Docker's words for containers, applied to tasks on any node.

use clap::Subcommand;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;

use crate::task::{attach, commit, cp, debug, diff, exec, port_forward, ps, stats, top, wait};
use crate::{events, inspect, service};

#[derive(Debug, Subcommand)]
pub enum TaskShort {
    /// Stream a task's output until it exits
    Attach(attach::Args),
    /// Create an image from a task's container, with its changes
    Commit(commit::Args),
    /// Copy files between a task and this machine
    Cp(cp::Args),
    /// Debug a task with tools from another image, even if it has no shell
    Debug(debug::Args),
    /// List the files that a task has changed in its container
    Diff(diff::Args),
    /// Show cluster events
    Events(events::Args),
    /// Run a command in a task on any node
    Exec(exec::Args),
    /// Show details of objects of any kind, by name or ID
    Inspect(inspect::Args),
    /// Show the logs of a service or task
    Logs(service::logs::Args),
    /// Forward local ports to a task
    PortForward(port_forward::Args),
    /// List the running tasks in the cluster
    Ps(ps::Args),
    /// Show the resource usage of tasks: CPU, memory, network, disk
    Stats(stats::Args),
    /// List the processes of a task
    Top(top::Args),
    /// Wait for tasks to exit, and print their exit codes
    Wait(wait::Args),
}

impl TaskShort {
    /// Returns the names of tasks and services in the command.
    pub fn names(&self) -> Vec<&str> {
        let names = match self {
            TaskShort::Attach(args) => std::slice::from_ref(&args.reference),
            TaskShort::Commit(args) => std::slice::from_ref(&args.reference),
            TaskShort::Cp(args) => return args.names(),
            TaskShort::Diff(args) => std::slice::from_ref(&args.reference),
            TaskShort::Exec(args) => std::slice::from_ref(&args.reference),
            TaskShort::Inspect(args) => &args.references,
            TaskShort::Logs(args) => std::slice::from_ref(&args.reference),
            TaskShort::Stats(args) => &args.references,
            TaskShort::Top(args) => std::slice::from_ref(&args.reference),
            TaskShort::Wait(args) => &args.tasks,
            TaskShort::Debug(_) | TaskShort::Events(_) | TaskShort::PortForward(_) | TaskShort::Ps(_) => &[],
        };
        names.iter().map(String::as_str).collect()
    }
}

/// True if one of these names is that of a container that a user started on the called node, and of no task or service.
pub async fn are_standalone(names: &[&str], globals: &Globals) -> bool {
    // The command itself reports the error.
    let Ok(client) = Client::connect(globals).await else { return false };
    let known = client.standalone_containers(globals).await;
    let is_it = |name: &str, (id, own): &(String, String)| {
        own == name || id == name || swarm_types::id::is_prefix(name, id)
    };
    let mut found =
        names.iter().filter(|name| known.iter().any(|container| is_it(name, container))).peekable();
    if found.peek().is_none() {
        return false;
    }
    let tasks = client.tasks(None).await.unwrap_or_default().tasks;
    let is_task = |name: &str| {
        tasks.iter().any(|task| {
            task.service_annotations.name == name || task.name() == name || task.full_name() == name
        })
    };
    found.any(|name| !is_task(name))
}

pub async fn run(command: TaskShort, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    match command {
        TaskShort::Attach(args) => attach::run(args, &client).await,
        TaskShort::Commit(args) => commit::run(args, &client).await,
        TaskShort::Cp(args) => cp::run(args, &client).await,
        TaskShort::Debug(args) => debug::run(args, &client).await,
        TaskShort::Diff(args) => diff::run(args, &client).await,
        TaskShort::Events(args) => events::run(args, &client).await,
        TaskShort::Exec(args) => exec::run(args, &client).await,
        TaskShort::Inspect(args) => inspect::run(args, &client).await,
        TaskShort::Logs(args) => service::logs::run(args, &client).await,
        TaskShort::PortForward(args) => port_forward::run(args, &client).await,
        TaskShort::Ps(args) => ps::run(args, &client, globals).await,
        TaskShort::Stats(args) => stats::run(args, &client).await,
        TaskShort::Top(args) => top::run(args, &client).await,
        TaskShort::Wait(args) => wait::run(args, &client).await,
    }
}
