//! Removals of a deploy with a pre-deploy step. They follow when it has succeeded: until then the services keep their
//! specs, and a failure must leave the stack whole.

use swarm_stack::plan::{Plan, Step};

use super::change;
use super::prepare::Prepared;
use crate::client::Client;
use crate::error::Outcome;
use crate::output;
use crate::progress::WaitFlags;

/// True for a step that removes a service, a secret or a config.
pub(super) fn is_removal(step: &Step) -> bool {
    matches!(step, Step::RemoveService(_) | Step::RemoveData(..))
}

/// True if the plan has removals that must wait.
pub(super) fn has_removals(plan: &Plan) -> bool {
    let has_pre_deploy = |step: &Step| match step {
        Step::CreateService(new) | Step::UpdateService { new, .. } => new.spec.pre_deploy.is_some(),
        _ => false,
    };
    plan.steps.iter().any(has_pre_deploy) && plan.steps.iter().any(is_removal)
}

/// Makes the removals that had to wait. Returns false if they remain, because the command has not waited.
pub(super) async fn remove(client: &Client, prepared: &Prepared, wait: &WaitFlags) -> Outcome<bool> {
    if !has_removals(&prepared.plan) {
        return Ok(true);
    }
    if wait.detach {
        output::note(
            "Note: nothing is removed until the pre-deploy steps have succeeded: deploy with --prune again afterwards",
        );
        return Ok(false);
    }
    let steps: Vec<&Step> = prepared.plan.steps.iter().filter(|step| is_removal(step)).collect();
    let changes = steps.iter().map(|step| change::wire(step)).chain(prepared.record.clone()).collect();
    let answer = change::apply(client, changes, false).await?;
    output::warnings(if wait.quiet { &answer.access_warnings } else { &answer.warnings });
    if !wait.quiet {
        for step in steps {
            let (verb, what) = change::words(step);
            output::line(&format!("{verb} {what}"));
        }
    }
    Ok(true)
}
