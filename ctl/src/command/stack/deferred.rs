//! Removals of a deploy with a pre-deploy step. They follow when it has succeeded: until then the services keep their
//! specs, and a failure must leave the stack whole.

use swarm_stack::plan::Step;

use super::change;
use super::prepare::Prepared;
use crate::client::Client;
use crate::error::Outcome;
use crate::output;
use crate::progress::WaitFlags;

/// Makes the removals that had to wait. Returns false if they remain, because the command has not waited.
pub(super) async fn remove(client: &Client, prepared: &Prepared, wait: &WaitFlags) -> Outcome<bool> {
    if !prepared.plan.defers_removals() {
        return Ok(true);
    }
    if wait.detach {
        output::note(
            "Note: nothing is removed until the pre-deploy steps have succeeded: deploy with --prune again afterwards",
        );
        return Ok(false);
    }
    let steps: Vec<&Step> = prepared.plan.steps.iter().filter(|step| step.is_removal()).collect();
    let changes = steps.iter().map(|step| change::wire(step)).chain(prepared.record.clone()).collect();
    let answer = change::apply(client, changes, false).await?;
    output::warnings(&answer.warnings);
    if !wait.quiet {
        for step in steps {
            let (verb, what) = change::words(step);
            output::line(&format!("{verb} {what}"));
        }
    }
    Ok(true)
}
