//! `swarmctl volume move`: moves the data of a volume to another node.

use std::error::Error;
use std::time::{Duration, Instant};

use serde_json::json;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_proto::v1::move_volume_progress::Step;
use swarm_proto::v1::{GetVolumeRequest, MoveVolumeProgress, MoveVolumeRequest};
use tonic::{Code, Status};

use super::Known;
use crate::dry_run::{self, Command, StepFormat};

/// Time for another manager to continue the move.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause before the next attempt to find it.
const AGAIN: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  swarmctl volume move db w2\n  swarmctl volume move --format json db w2\n\nThe tasks that use the volume keep running until nearly all data is copied, and move back if they fail to start on the new node.\nInterrupting the move before then changes nothing. The old copy is kept: `swarmctl volume rm --node` removes it."
)]
pub struct Args {
    /// Destination node; can also be given as the last argument
    #[arg(long, value_name = "NODE", conflicts_with = "node")]
    to: Option<String>,
    /// text, or json for one line per step
    #[arg(long, value_name = "FORMAT", value_parser = ["text", "json"], default_value = "text", hide_default_value = true)]
    format: String,
    /// Print only the name of the volume
    #[arg(short, long, conflicts_with = "format")]
    quiet: bool,
    /// Only show the tasks that would start and stop, with their nodes, order and reasons
    #[arg(long, conflicts_with = "quiet")]
    dry_run: bool,
    #[arg(value_name = "VOLUME")]
    volume: String,
    #[arg(value_name = "NODE", required_unless_present = "to")]
    node: Option<String>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    let node = args.to.as_ref().or(args.node.as_ref()).map_or("", String::as_str);
    let to_node = client.node_reference(node).await?;
    let request = MoveVolumeRequest { reference: args.volume.clone(), to_node };
    if args.dry_run {
        let format = StepFormat::of_progress(&args.format);
        return dry_run::run(client, vec![Command::MoveVolume(request)], &format).await;
    }
    complete(&args, &request, client).await?;
    if args.format != "json" {
        output::line(&args.volume);
    }
    Ok(())
}

/// Moves the data of a volume to a node, or into the pool of the node that has it, and prints the steps.
pub async fn move_to(client: &Client, volume: &str, node: &str) -> Outcome {
    let request = MoveVolumeRequest { reference: volume.to_owned(), to_node: node.to_owned() };
    let (format, volume) = ("text".to_owned(), volume.to_owned());
    let args = Args { to: None, format, quiet: false, dry_run: false, volume, node: None };
    complete(&args, &request, client).await
}

/// Begins a move, and prints its steps until it has ended.
async fn complete(args: &Args, request: &MoveVolumeRequest, client: &Client) -> Outcome {
    let mut report = Report { args, last: None };
    let mut ended = follow(client, request, &mut report).await;
    if let Err(status) = &ended
        && report.last.is_some()
        && is_lost(status)
    {
        ended = find_again(client, request, &mut report).await?;
    }
    output::progress("");
    Ok(ended?)
}

/// True if the connection broke, or the manager no longer leads.
fn is_lost(status: &Status) -> bool {
    status.source().is_some() || matches!(status.code(), Code::Unavailable | Code::Unknown)
}

/// Prints the steps of a move until it has ended.
async fn follow(client: &Client, request: &MoveVolumeRequest, report: &mut Report<'_>) -> Result<(), Status> {
    let mut steps = client.control().move_volume(request.clone()).await?.into_inner();
    while let Some(progress) = steps.message().await? {
        report.print(&progress);
        if progress.step() == Step::Done {
            return Ok(());
        }
    }
    Err(Status::unavailable("lost the connection to the manager"))
}

/// Follows a move that another manager continues.
async fn find_again(
    client: &Client,
    request: &MoveVolumeRequest,
    report: &mut Report<'_>,
) -> Outcome<Result<(), Status>> {
    let volume = &request.reference;
    let until = Instant::now() + PATIENCE;
    while Instant::now() < until {
        tokio::time::sleep(AGAIN).await;
        let Ok(client) = client.again().await else { continue };
        let found = client.control().get_volume(GetVolumeRequest { reference: volume.clone() }).await;
        let Some(entry) = found.ok().and_then(|found| found.into_inner().entry) else { continue };
        let known = Known::try_from(entry)?;
        if known.volume.moving.is_some() {
            match follow(&client, request, report).await {
                Err(status) if is_lost(&status) => continue,
                ended => return Ok(ended),
            }
        }
        let to = report.last.as_ref().map(|last| last.to.clone()).unwrap_or_default();
        // After a move into the pool of the same node, the node does not show whether it has succeeded.
        let is_other = report.last.as_ref().is_some_and(|last| last.from != last.to);
        if is_other && known.nodes().first() == Some(&to) {
            let last = report.last.clone().unwrap_or_default();
            report.print(&MoveVolumeProgress { step: Step::Done.into(), stopped_ms: 0, ..last });
            return Ok(Ok(()));
        }
        break;
    }
    Err(Failure::Refused(format!(
        "lost the connection to the manager before volume {volume} was moved: `swarmctl volume inspect --pretty {volume}` shows where it is"
    )))
}

/// Prints the progress.
struct Report<'a> {
    args: &'a Args,
    last: Option<MoveVolumeProgress>,
}

impl Report<'_> {
    fn print(&mut self, progress: &MoveVolumeProgress) {
        let is_new = self.last.as_ref().is_none_or(|last| last.step != progress.step);
        self.last = Some(progress.clone());
        match (self.args.format.as_str(), is_new) {
            ("json", _) => output::line(&as_json(progress, &self.args.volume)),
            _ if self.args.quiet => {}
            (_, true) => {
                output::progress("");
                output::note(&describe(progress, &self.args.volume));
            }
            (_, false) => output::progress(&format!("{} copied", human::size(progress.bytes))),
        }
    }
}

fn as_json(progress: &MoveVolumeProgress, name: &str) -> String {
    let MoveVolumeProgress { from, to, bytes, stopped_ms, .. } = progress;
    let step = match progress.step() {
        Step::Stopping => "stopping",
        Step::Copying => "copying",
        Step::CopyingChanges => "copying-changes",
        Step::CopyingRest => "copying-rest",
        Step::Starting => "starting",
        Step::Returning => "returning",
        Step::Done => "done",
    };
    let mut line = json!({ "Volume": name, "Step": step, "From": from, "To": to });
    if *bytes > 0 {
        line["Bytes"] = json!(bytes);
    }
    if progress.step() == Step::Done {
        line["StoppedMs"] = json!(stopped_ms);
    }
    line.to_string()
}

fn describe(progress: &MoveVolumeProgress, name: &str) -> String {
    let MoveVolumeProgress { from, to, stopped_ms, .. } = progress;
    match progress.step() {
        Step::Copying if from == to => format!("{name}: copying into the pool of {to}"),
        Step::Copying => format!("{name}: copying from {from} to {to}"),
        Step::CopyingChanges => format!("{name}: copying recent changes"),
        Step::Stopping => format!("{name}: stopping the tasks that use it on {from}"),
        Step::CopyingRest => format!("{name}: copying the rest"),
        Step::Starting => format!("{name}: starting the tasks on {to}"),
        Step::Returning => format!("{name}: moving the tasks back to {from}"),
        Step::Done if *stopped_ms == 0 => format!("{name}: its data is on {to}"),
        Step::Done => {
            let away = format!("{}.{} s", stopped_ms / 1000, stopped_ms % 1000 / 100);
            format!("{name}: its data and its tasks are on {to}; they were stopped for {away}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_names_the_nodes() {
        let at = |step: Step, stopped_ms| {
            let (from, to) = ("w1".to_owned(), "w2".to_owned());
            MoveVolumeProgress { step: step.into(), from, to, stopped_ms, bytes: 0 }
        };
        let text = |step, stopped_ms| describe(&at(step, stopped_ms), "db");
        assert_eq!(text(Step::Stopping, 0), "db: stopping the tasks that use it on w1");
        assert_eq!(text(Step::Copying, 0), "db: copying from w1 to w2");
        let in_place = MoveVolumeProgress { to: "w1".into(), ..at(Step::Copying, 0) };
        assert_eq!(describe(&in_place, "db"), "db: copying into the pool of w1");
        assert_eq!(
            text(Step::Done, 2345),
            "db: its data and its tasks are on w2; they were stopped for 2.3 s"
        );
        assert_eq!(
            as_json(&at(Step::Done, 2345), "db"),
            r#"{"Volume":"db","Step":"done","From":"w1","To":"w2","StoppedMs":2345}"#
        );
    }
}
