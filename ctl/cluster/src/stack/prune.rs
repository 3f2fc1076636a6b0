//! The end of a deploy: reports the removals that follow when its services have succeeded.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_stack::plan::Step;
use swarm_types::stack::{Removal, RemovalKind};

use super::prepare::Prepared;
use super::{change, record, removal};
use crate::progress::WaitFlags;

/// Time for which a deploy without such removals waits for its record, so that the next command finds the result there.
const RECORDED_WITHIN: Duration = Duration::from_secs(2);

/// Returns the name of the network that a step removes.
pub(super) fn network(step: &Step) -> Option<&String> {
    if let Step::RemoveNetwork(name) = step { Some(name) } else { None }
}

/// True if a step is a removal that the transaction has not made.
pub(super) fn is_later(step: &Step, waiting: &[Removal]) -> bool {
    match step {
        Step::RemoveService(old) => waiting.iter().any(|one| one.id == old.id.as_str()),
        Step::RemoveData(kind, name) => {
            waiting.iter().any(|one| one.kind == RemovalKind::Data(*kind) && one.name == *name)
        }
        _ => network(step).is_some(),
    }
}

/// Returns the removals that the managers have put off, and prints their warnings: nobody gets those later.
pub(super) async fn waiting(stack: &str, prepared: &Prepared, client: &Client) -> Outcome<Vec<Removal>> {
    let steps = &prepared.plan.steps;
    let removes = steps.iter().any(|step| step.is_removal() || network(step).is_some());
    if !removes {
        return Ok(Vec::new());
    }
    let deploy = record::deploy(stack, prepared.plan.number, client).await?;
    let waiting =
        Vec::from_iter(deploy.into_iter().flat_map(|deploy| deploy.removals).filter(|one| !one.is_done));
    let services =
        steps.iter().filter(|step| matches!(step, Step::RemoveService(_)) && is_later(step, &waiting));
    let changes = Vec::from_iter(services.map(change::wire));
    // It fails if the managers have made them meanwhile.
    if !changes.is_empty()
        && let Ok(answer) = change::apply(client, changes, true).await
    {
        client.warnings.print(&answer.warnings);
    }
    Ok(waiting)
}

/// Waits for the end of a deploy whose services have succeeded. With `--detach`, only names the removals that are left.
pub(super) async fn finish(
    stack: &str,
    prepared: &Prepared,
    waiting: &[Removal],
    wait: &WaitFlags,
    client: &Client,
) -> Outcome {
    let plan = &prepared.plan;
    let print = |one: &Removal, when: &str| {
        if !wait.quiet {
            output::line(&format!("Removing {} {}{when}", one.kind.as_str(), one.name));
        }
    };
    if wait.detach {
        let is_marked =
            |step: &&Step| network(step).is_some_and(|name| waiting.iter().all(|one| one.name != *name));
        plan.steps.iter().filter(is_marked).filter(|_| !wait.quiet).for_each(change::print);
        waiting.iter().for_each(|one| print(one, " when the deploy has succeeded"));
        return Ok(());
    }
    if !waiting.is_empty() {
        let deploy = tokio::select! {
            deploy = record::finished(stack, plan.number, client) => deploy?,
            _ = tokio::signal::ctrl_c() => return Err(Failure::Exit(130)),
        };
        let has_waited =
            |one: &&Removal| one.kind != RemovalKind::Network && waiting.iter().any(|it| it.id == one.id);
        deploy.removals.iter().filter(has_waited).for_each(|one| print(one, ""));
    } else if !plan.steps.is_empty() {
        // The services have decided the exit code.
        let _result =
            tokio::time::timeout(RECORDED_WITHIN, record::finished(stack, plan.number, client)).await;
    }
    let networks = Vec::from_iter(plan.steps.iter().filter_map(network).cloned());
    if networks.is_empty() { Ok(()) } else { removal::networks(client, stack, networks, wait).await }
}
