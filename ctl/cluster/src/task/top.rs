//! `swarmctl top`: lists the processes of a task.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::human;
use swarm_ctl_base::output::listing::{Format, Listing};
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

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let subject = task::running(client, &args.reference).await?;
    let request = ListProcessesRequest { task_id: subject.id, ..ListProcessesRequest::default() };
    let answer = client.node_api(&subject.node).list_processes(request).await?.into_inner();
    listing(&answer.processes).print(&args.format)?;
    Ok(())
}

fn listing(processes: &[Process]) -> Listing {
    Listing::of(processes)
        .column("UID", "UID", |process| &process.user)
        .column("PID", "PID", |process| process.pid)
        .column("PPID", "PPID", |process| process.parent_pid)
        .column("Started", "STARTED", |process| {
            let started = Timestamp(process.started_at_ms).to_string();
            started.split('.').next().unwrap_or_default().to_owned()
        })
        .column("TTY", "TTY", |process| &process.terminal)
        .column("Time", "TIME", |process| {
            let seconds = process.cpu_ms / 1000;
            format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)
        })
        .column("Memory", "MEMORY", |process| human::binary(process.memory_bytes))
        .column("Command", "CMD", |process| &process.command)
        .finish()
}
