//! `swarmctl top`: lists the processes of a task.

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Column, Format, Listing, Row};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_container::task;
use swarm_proto::v1::{ListProcessesRequest, Process};
use swarm_types::time::Timestamp;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    format: Format,
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    pub(super) reference: String,
}

const COLUMNS: &[Column] = &[
    Column { field: "UID", header: "UID" },
    Column { field: "PID", header: "PID" },
    Column { field: "PPID", header: "PPID" },
    Column { field: "Started", header: "STARTED" },
    Column { field: "TTY", header: "TTY" },
    Column { field: "Time", header: "TIME" },
    Column { field: "Memory", header: "MEMORY" },
    Column { field: "Command", header: "CMD" },
];

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let subject = task::running(client, &args.reference).await?;
    let request = ListProcessesRequest { task_id: subject.id, ..ListProcessesRequest::default() };
    let answer = client.node_api(&subject.node).list_processes(request).await?.into_inner();
    let rows = answer.processes.iter().map(row).collect();
    output::text(&Listing { columns: COLUMNS, rows }.render(&args.format)?);
    Ok(())
}

fn row(process: &Process) -> Row {
    let seconds = process.cpu_ms / 1000;
    let time = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    let started = Timestamp(process.started_at_ms).to_string();
    Row {
        shown: None,
        values: vec![
            json!(process.user),
            json!(process.pid),
            json!(process.parent_pid),
            json!(started.split('.').next().unwrap_or_default()),
            json!(process.terminal),
            json!(time),
            json!(human::binary(process.memory_bytes)),
            json!(process.command),
        ],
    }
}
