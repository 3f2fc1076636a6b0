//! The managers' records of the deploys of stacks.

use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::ListStacksRequest;
use swarm_types::stack::{Deploy, DeployState, Stack};

/// Time between two reads of a deploy whose services have succeeded.
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Returns the record of a stack, or those of all stacks without a name.
pub(super) async fn list(name: &str, client: &Client) -> Outcome<Vec<Stack>> {
    let answer =
        client.control().list_stacks(ListStacksRequest { name: name.to_owned() }).await?.into_inner();
    Ok(answer.stacks.into_iter().map(Stack::try_from).collect::<Result<_, _>>()?)
}

/// Returns a deploy that is in the record.
pub(super) async fn deploy(stack: &str, number: u64, client: &Client) -> Outcome<Option<Deploy>> {
    let records = list(stack, client).await?;
    Ok(records.into_iter().flat_map(|record| record.deploys).find(|deploy| deploy.number == number))
}

/// Waits until the managers have finished a deploy whose services have succeeded. They may have seen one fail before, and
/// then take a moment to see it work.
pub(super) async fn finished(stack: &str, number: u64, client: &Client) -> Outcome<Deploy> {
    const MOST_CHECKS_OF_FAILURE: u32 = 250;
    let mut failures = 0;
    loop {
        let gone = || Failure::Refused(format!("stack {stack} was removed during its deploy"));
        let deploy = deploy(stack, number, client).await?.ok_or_else(gone)?;
        failures += u32::from(deploy.state == DeployState::Failed);
        let why = match deploy.state {
            DeployState::Succeeded => return Ok(deploy),
            DeployState::Failed if failures > MOST_CHECKS_OF_FAILURE => {
                format!("has failed: {}", deploy.cause)
            }
            DeployState::Running | DeployState::Failed => {
                tokio::time::sleep(CHECK_EVERY).await;
                continue;
            }
            DeployState::Superseded => "was superseded by another".to_owned(),
            DeployState::Undone => "was rolled back".to_owned(),
        };
        return Err(Failure::Refused(format!(
            "the removals were not made, because deploy {number} of stack {stack} {why}"
        )));
    }
}
