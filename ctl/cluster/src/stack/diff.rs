//! `swarmctl stack diff`: shows the changes that a deploy would make.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_base::output::difference::Values;
use swarm_proto::v1::ApplyRequest;
use swarm_stack::StackSpec;
use swarm_stack::plan::{Difference, Step};
use swarm_types::rights::redact::HIDDEN;

use super::change;
use super::deploy::in_detail;
use super::files::FileFlags;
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
    #[command(flatten)]
    values: Values,
    /// Name of the stack
    #[arg(value_name = "STACK")]
    stack: String,
}

impl Args {
    pub(super) fn read(&self) -> Outcome<StackSpec> {
        self.files.stack(&self.stack)
    }
}

pub(crate) async fn run(args: &Args, stack: &StackSpec, client: &Client) -> Outcome {
    let prepared = prepare(stack, args.resolve_image, true, None, client).await?;
    prepared.plan.notes.iter().for_each(|note| output::note(&format!("Note: {note}")));
    let mut steps = prepared.plan.steps.clone();
    let unknown = remove_hidden(&mut steps);
    output::text(&in_detail(&steps, args.values));
    if unknown > 0 {
        output::warnings(&[format!(
            "variables that were not compared, because a viewer cannot read their values: {unknown}"
        )]);
    }
    output::warnings(&prepared.warnings.kept);
    output::warnings(&prepared.plan.warnings);
    output::warnings(&prepared.refusals);
    output::warnings(&access_warnings(&prepared, client).await);
    let differs = steps.iter().any(|step| !matches!(step, Step::RetryService { .. }));
    match args.exit_code && differs {
        true => Err(Failure::Exit(1)),
        false => Ok(()),
    }
}

/// Removes the differences to variables whose values the managers have hidden, and returns their number.
fn remove_hidden(steps: &mut Vec<Step>) -> usize {
    let is_hidden =
        |one: &mut Difference| one.is_of_variable() && one.old.contains(HIDDEN) && !one.new.is_empty();
    let mut count = 0;
    steps.retain_mut(|step| {
        let Step::UpdateService { differences, .. } = step else { return true };
        let removed = differences.extract_if(.., is_hidden).count();
        count += removed;
        removed == 0 || !differences.is_empty()
    });
    count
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
    // A replaced mount has no effect on them either.
    let request =
        change::starting_empty(ApplyRequest { dry_run: true, ..change::request(changes, None) }, true);
    change::submit(client, request).await.map(|answer| answer.access_warnings).unwrap_or_default()
}
