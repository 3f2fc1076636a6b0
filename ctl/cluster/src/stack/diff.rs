//! `swarmctl stack diff`: shows the changes that a deploy would make.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_stack::StackSpec;
use swarm_stack::plan::Step;

use super::change;
use super::deploy::in_detail;
use super::files::{Checked, FileFlags};
use super::images::Resolve;
use super::prepare::{Prepared, prepare};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "`+` is new, `~` differs, `-` is in the cluster and not in the files: `stack deploy --prune` removes it.\n\
             \n\
             Example: swarmctl stack diff -c compose.yaml shop"
)]
pub struct Args {
    #[command(flatten)]
    files: FileFlags,
    /// Query the registry to resolve image tags to digests: always, only for changed images, or never
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = Resolve::Always)]
    resolve_image: Resolve,
    /// Exit with code 1 if there are differences
    #[arg(long)]
    exit_code: bool,
    /// Name of the stack
    #[arg(value_name = "STACK")]
    stack: String,
}

impl Args {
    pub(super) fn read(&self) -> Outcome<Checked> {
        self.files.stack(&self.stack)
    }
}

pub(crate) async fn run(args: &Args, stack: &StackSpec, client: &Client) -> Outcome {
    let prepared = prepare(stack, args.resolve_image, true, None, client).await?;
    prepared.plan.notes.iter().for_each(|note| output::note(&format!("Note: {note}")));
    output::text(&in_detail(&prepared.plan));
    output::warnings(&prepared.warnings.kept);
    output::warnings(&prepared.plan.warnings);
    output::warnings(&prepared.refusals);
    output::warnings(&access_warnings(&prepared, client).await);
    let differs = prepared.plan.steps.iter().any(|step| !matches!(step, Step::RetryService { .. }));
    match args.exit_code && differs {
        true => Err(Failure::Exit(1)),
        false => Ok(()),
    }
}

/// Returns the ports and domains that would admit more clients. Only the managers can compute that: there are none for a viewer,
/// and for a deploy that they would refuse.
pub(super) async fn access_warnings(prepared: &Prepared, client: &Client) -> Vec<String> {
    // Networks have no effect on them, and their removal would be refused while tasks use them.
    let steps = prepared.plan.steps.iter().filter(|step| !matches!(step, Step::RemoveNetwork(_)));
    let changes: Vec<_> = steps.map(change::wire).collect();
    if changes.is_empty() {
        return Vec::new();
    }
    change::apply(client, changes, true).await.map(|answer| answer.access_warnings).unwrap_or_default()
}
