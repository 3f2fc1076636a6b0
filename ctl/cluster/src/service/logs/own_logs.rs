//! Logs on a worker, which has only those of its own tasks.

use futures::StreamExt;
use futures::stream::{self, select_all};
use swarm_ctl_base::client::{Client, Tasks};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::system;
use swarm_ctl_flags::since;
use swarm_proto::v1::{LogOptions, ReadLogRequest};
use swarm_types::id::is_prefix;

use super::{LogFlags, Prefixes, prefix, print};

/// Prints the logs of a worker's own tasks. `reference`: name of a service, or name or id of a task.
pub(super) async fn show(args: &LogFlags, reference: &str, own: Tasks, client: &Client) -> Outcome {
    let Tasks { mut tasks, node_names } = own;
    tasks.retain(|task| {
        task.service_annotations.name == reference
            || task.name() == reference
            || is_prefix(reference, task.id.as_str())
    });
    if tasks.is_empty() {
        return Err(Failure::NotFound(format!(
            "no task of {reference} is on this node, and workers only know their own tasks: use a manager"
        )));
    }
    let now = system::now();
    let time = |text: &Option<String>| {
        text.as_deref().map(|text| since::parse(text, now)).transpose().map_err(Failure::Usage)
    };
    let (since, until) = (time(&args.since)?, time(&args.until)?);
    let options = LogOptions {
        tail: args.tail,
        since_ms: since.map_or(0, |since| since.0),
        follow: args.follow,
        stdout: true,
        stderr: true,
    };
    let mut prefixes = Prefixes::default();
    let mut logs = Vec::new();
    for task in &tasks {
        let name = prefix(task, &node_names, args);
        prefixes.width = prefixes.width.max(name.chars().count());
        prefixes.names.insert(task.id.to_string(), name);
        prefixes.services.insert(task.id.to_string(), task.service.to_string());
        let request = ReadLogRequest { task_id: task.id.to_string(), options: Some(options) };
        match client.node_api(task.node.as_str()).read_log(request).await {
            Ok(lines) => logs.push(lines.into_inner().boxed()),
            Err(status) => logs.push(stream::once(std::future::ready(Err(status))).boxed()),
        }
    }
    let mut lines = select_all(logs);
    while let Some(line) = lines.next().await {
        let line = line?;
        if until.is_none_or(|until| line.at_ns / 1_000_000 <= until.0) && args.has_text(&line) {
            print(&line, &prefixes, args);
        }
    }
    Ok(())
}
