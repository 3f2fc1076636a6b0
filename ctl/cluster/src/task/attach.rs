//! `swarmctl attach`: prints the output of a task from now on. Programs of services have no input.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Outcome, exit_with};
use swarm_ctl_base::output;
use swarm_ctl_container::logs::Lines;
use swarm_ctl_container::task;
use swarm_proto::v1::logs_message::Message;
use swarm_proto::v1::{LogOptions, LogsRequest};

use super::wait;

/// Time for the last log lines to arrive after the task has ended.
const LAST_LINES: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Ctrl-C leaves the task running. Standard input is not attached: use `swarmctl exec -it` for a shell."
)]
pub struct Args {
    /// Also print earlier output
    #[arg(long)]
    logs: bool,
    /// Accepted for compatibility with Docker: standard input is never attached
    #[arg(long, hide = true)]
    no_stdin: bool,
    /// Task name (web.3) or ID, or a service to select one of its tasks
    #[arg(value_name = "TASK|SERVICE")]
    pub(super) reference: String,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let subject = task::running(client, &args.reference).await?;
    let task = task::get(client, &subject.id).await?;
    let options = LogOptions {
        tail: if args.logs { -1 } else { 0 },
        follow: true,
        stdout: true,
        stderr: true,
        ..LogOptions::default()
    };
    let request = LogsRequest {
        services: Vec::new(),
        tasks: vec![subject.id],
        options: Some(options),
        ..LogsRequest::default()
    };
    let lines = follow(Lines::new(client, request));
    tokio::pin!(lines);
    let code = tokio::select! {
        done = &mut lines => {
            done?;
            wait::exit_code(client, task).await?
        }
        code = wait::exit_code(client, task.clone()) => {
            // The last lines may still be in transit.
            let _more = tokio::time::timeout(LAST_LINES, &mut lines).await;
            code?
        }
        _ = tokio::signal::ctrl_c() => return Ok(()),
    };
    exit_with(code)
}

async fn follow(mut lines: Lines<'_>) -> Outcome {
    while let Some(message) = lines.next().await? {
        match message {
            Message::Line(line) => {
                let text = [&line.data[..], b"\n"].concat();
                if line.stderr { output::error_bytes(&text) } else { output::bytes(&text) }
            }
            Message::Warning(text) => output::note(&format!("warning: {text}")),
        }
    }
    Ok(())
}
