//! `--dry-run`: shows the fields that a command would change, and the tasks that it would start and stop.
//!
//! The commands go to the managers in a call of its own, not with a flag in the real calls: a manager of an earlier
//! release would ignore the flag, and carry them out.

mod change;

use swarm_proto::v1::cluster_change::Change;
pub use swarm_proto::v1::dry_run_command::Command;
use swarm_proto::v1::{ApplyRequest, ClusterChange, DryRunCommand, DryRunRequest, DryRunResponse};
use swarm_types::image::name::without_digest;
use tonic::{Code, Status};

pub use change::{name_versions, print_fields};

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_base::output::difference::Values;
use swarm_ctl_base::output::listing::{Format, Listing};

/// Flag for the format of the steps, beside a flag `dry_run`.
#[derive(Debug, Default, clap::Args)]
pub struct StepFormat {
    /// Format of --dry-run: table, json, or a Go template of fields: Step, Action, Name, Node, Image, Reason, Complete
    #[arg(long, value_name = "FORMAT", requires = "dry_run")]
    format: Option<String>,
    /// With --dry-run: print the values of changed environment variables, which may be passwords
    #[arg(long, requires = "dry_run")]
    show_values: bool,
}

impl StepFormat {
    /// Returns the format for a command whose own `--format` is `text` or `json`.
    pub(crate) fn of_progress(format: &str) -> StepFormat {
        StepFormat { format: (format == "json").then(|| format.to_owned()), show_values: false }
    }

    pub(crate) fn values(&self) -> Values {
        if self.show_values { Values::SHOWN } else { Values::default() }
    }

    /// True if the user has chosen a format. Standard output has only the steps then.
    pub(crate) fn is_given(&self) -> bool {
        self.format.is_some()
    }
}

/// Returns the command for changes of one transaction.
pub fn apply(changes: Vec<Change>) -> Command {
    let changes = changes.into_iter().map(|change| ClusterChange { change: Some(change) }).collect();
    of_request(ApplyRequest { changes, ..ApplyRequest::default() })
}

pub(crate) fn of_request(request: ApplyRequest) -> Command {
    Command::Apply(ApplyRequest { dry_run: true, ..request })
}

/// Prints the changed fields, the warnings and the steps of the commands. Fails if the real ones would be refused.
pub async fn run(client: &Client, commands: Vec<Command>, format: &StepFormat) -> Outcome {
    let mut response = request(client, commands, true).await?;
    Box::pin(change::print(client, std::mem::take(&mut response.changes), format.values())).await?;
    output::warnings(&response.warnings);
    print(&response, format)
}

/// Does the same as [`run`] for a command that has printed its changes.
pub(crate) async fn run_without_changes(
    client: &Client,
    commands: Vec<Command>,
    format: &StepFormat,
) -> Outcome {
    let response = request(client, commands, false).await?;
    output::warnings(&response.warnings);
    print(&response, format)
}

/// Prints the steps after the output of a command that has a `--dry-run` of its own.
pub(crate) async fn append(client: &Client, commands: Vec<Command>, format: &StepFormat) -> Outcome {
    match request(client, commands, false).await {
        Ok(response) => {
            if !format.is_given() {
                output::line("");
            }
            print(&response, format)
        }
        // A script would take an empty output for a change without steps.
        Err(status) if format.is_given() => Err(status.into()),
        Err(status) => without_steps(status),
    }
}

/// Does the same as [`append`] on standard error, for a command whose output is a list that scripts read.
pub async fn note(client: &Client, commands: Vec<Command>) -> Outcome {
    match request(client, commands, false).await {
        Ok(response) => {
            output::note(text(&response, &StepFormat::default())?.trim_end());
            warn_of_limit(&response);
            Ok(())
        }
        Err(status) => without_steps(status),
    }
}

/// Prints why there are no steps, unless the error is one of the real command.
fn without_steps(status: Status) -> Outcome {
    let why = match status.code() {
        Code::PermissionDenied | Code::ResourceExhausted | Code::Internal => status.message().to_owned(),
        _ => return Err(status.into()),
    };
    output::note(&format!("Note: tasks are not shown: {why}"));
    Ok(())
}

async fn request(
    client: &Client,
    commands: Vec<Command>,
    with_changes: bool,
) -> Result<DryRunResponse, Status> {
    let commands = commands.into_iter().map(|command| DryRunCommand { command: Some(command) }).collect();
    let mut control = client.control();
    Ok(Box::pin(control.dry_run(DryRunRequest { commands, with_changes })).await?.into_inner())
}

fn print(response: &DryRunResponse, format: &StepFormat) -> Outcome {
    response.notes.iter().for_each(|note| output::note(note));
    output::text(&text(response, format)?);
    warn_of_limit(response);
    Ok(())
}

fn warn_of_limit(response: &DryRunResponse) {
    if !response.is_complete {
        output::warnings(&["the dry run has reached its limit: further steps may follow".to_owned()]);
    }
}

fn text(response: &DryRunResponse, format: &StepFormat) -> Outcome<String> {
    if response.steps.is_empty() && !format.is_given() {
        return Ok(if response.is_complete {
            "No task would start or stop.\n".into()
        } else {
            String::new()
        });
    }
    let listing = Listing::of(&response.steps)
        .column("Step", "STEP", |step| step.number)
        .column("Action", "ACTION", |step| output::harmless(&step.action))
        .column("Name", "NAME", |step| output::harmless(&step.name))
        .column("Node", "NODE", |step| output::harmless(&step.node))
        .column("Image", "IMAGE", |step| output::harmless(&step.image))
        .shown_as(|step| output::harmless(without_digest(&step.image)))
        .column("Reason", "REASON", |step| output::harmless(&step.reason))
        .field("Complete", |_| response.is_complete)
        .finish();
    Ok(listing.render(&Format { format: format.format.clone(), quiet: false })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_dry_run_shows_that_nothing_happens() {
        let without_steps = |is_complete: bool, format: &str| {
            let response = DryRunResponse { is_complete, ..DryRunResponse::default() };
            text(&response, &StepFormat::of_progress(format)).unwrap()
        };
        assert_eq!(without_steps(true, "text"), "No task would start or stop.\n");
        assert_eq!([without_steps(false, "text"), without_steps(true, "json")], ["", ""]);
    }
}
