//! `swarmctl why`: shows why tasks wait, are on their nodes, or were replaced, and the changes that would help.

use std::time::Duration;

use serde_json::{Value, json};
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_proto::v1::{Finding, GetReasonsRequest, GetReasonsResponse, Remedy};
use swarm_types::service::Service;
use tonic::Status;

/// Most findings of a service below the table of `service ps`.
const MOST_NOTES: usize = 3;
/// Time for which `service ps` waits for them.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Changes nothing. Each `remedy` is an alternative; the lines with `and` belong to it.\n\
                  Examples: swarmctl why web; swarmctl why web.2; swarmctl why --type node w1"
)]
pub struct Args {
    /// Object type [default: service, then task, then node]
    #[arg(long = "type", value_name = "TYPE", value_parser = ["service", "task", "node"])]
    kind: Option<String>,
    /// Print a line of JSON for each reason
    #[arg(long, value_name = "FORMAT", value_parser = ["json"])]
    format: Option<String>,
    /// Name or ID
    #[arg(value_name = "SERVICE|TASK|NODE")]
    reference: String,
}

pub async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let GetReasonsResponse { findings, verdict } =
        get(&client, &args.kind.unwrap_or_default(), &args.reference).await?;
    for (at, finding) in findings.iter().enumerate() {
        let mut json = as_json(finding);
        if let Some(verdict) = verdict.as_ref().filter(|_| at == 0) {
            json["Health"] = json!(verdict.health().as_str_name().to_lowercase());
            json["Cause"] = json!(verdict.cause);
        }
        output::line(&if args.format.is_some() { json.to_string() } else { as_text(finding) });
    }
    Ok(())
}

/// Prints why tasks of a service wait or fail, below a list of them. Prints nothing after an error, as from an older
/// manager, or if the manager is busy: the list has the short reasons.
pub(crate) async fn print_problems(client: &Client, service: &Service) {
    let found = tokio::time::timeout(PATIENCE, get(client, "service", service.id.as_str())).await;
    let Ok(Ok(GetReasonsResponse { findings, .. })) = found else { return };
    let problems: Vec<&Finding> = findings.iter().filter(|finding| finding.is_problem).collect();
    problems.iter().take(MOST_NOTES).for_each(|finding| output::note(&as_text(finding)));
    if problems.len() > MOST_NOTES {
        output::note(&format!("More: swarmctl why {}", service.spec.annotations.name));
    }
}

async fn get(client: &Client, kind: &str, reference: &str) -> Result<GetReasonsResponse, Status> {
    let request = GetReasonsRequest { reference: reference.to_owned(), kind: kind.to_owned() };
    Ok(client.control().get_reasons(request).await?.into_inner())
}

/// Returns the lines of a finding. Errors of tasks contain the output of programs, so control characters are escaped.
fn as_text(finding: &Finding) -> String {
    let mut lines = vec![format!("{}: {}", finding.subject, finding.text)];
    lines.extend(finding.details.iter().map(|detail| format!("  {detail}")));
    for remedy in &finding.remedies {
        for (at, step) in remedy.steps.iter().enumerate() {
            lines.push(format!("  {:>7} {step}", if at == 0 { "remedy:" } else { "and" }));
        }
        lines.push(format!("          ({})", remedy.effect));
    }
    // A program must not be able to print a line that looks like a remedy.
    let lines: Vec<String> = lines.iter().map(|line| line.replace('\n', "\n    | ")).collect();
    output::harmless(&lines.join("\n"))
}

fn as_json(finding: &Finding) -> Value {
    let remedy = |remedy: &Remedy| {
        let arguments = Vec::from_iter(remedy.commands.iter().map(|command| &command.arguments));
        json!({ "Steps": remedy.steps, "Arguments": arguments, "Effect": remedy.effect })
    };
    json!({
        "Subject": finding.subject,
        "Topic": finding.topic,
        "Problem": finding.is_problem,
        "Text": finding.text,
        "Details": finding.details,
        "Remedies": finding.remedies.iter().map(remedy).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_has_its_figures_and_remedies_below_it() {
        let finding = Finding {
            subject: "web.1".into(),
            text: "failed: one\ntwo\u{7}".into(),
            details: vec!["w1: drained".into()],
            remedies: vec![Remedy {
                steps: vec!["first".into(), "second".into()],
                effect: "it starts".into(),
                ..Remedy::default()
            }],
            ..Finding::default()
        };
        let expected = [
            "web.1: failed: one",
            "    | two\\u{7}",
            "  w1: drained",
            "  remedy: first",
            "      and second",
            "          (it starts)",
        ];
        assert_eq!(as_text(&finding), expected.join("\n"));
        assert_eq!(as_json(&finding)["Remedies"][0]["Steps"][1], "second");
    }
}
