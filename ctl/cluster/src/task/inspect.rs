//! `swarmctl task inspect`: shows the details of tasks.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::inspect::{Found, InspectFlags};
use swarm_ctl_base::output;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{GetTaskRequest, GetTaskResponse};
use swarm_types::task::Task;

use crate::network;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    flags: InspectFlags,
    #[arg(required = true, value_name = "TASK")]
    tasks: Vec<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let mut found = Found::new("task");
    for reference in &args.tasks {
        let request = GetTaskRequest { reference: reference.clone() };
        let answer = client.control().get_task(request).await.map_err(Failure::from);
        let Some(answer) = found.note(reference, answer)? else { continue };
        let GetTaskResponse { task, unfit_nodes } = answer.into_inner();
        let missing = Malformed { field: "task".into(), problem: "missing".into() };
        let task = Task::try_from(task.ok_or(missing)?)?;
        let networks = match task.attachments.is_empty() {
            true => Vec::new(),
            false => network::list(client).await?,
        };
        found.object(output::inspect::task(&task, &unfit_nodes, &networks));
    }
    found.print(&args.flags, false)
}
