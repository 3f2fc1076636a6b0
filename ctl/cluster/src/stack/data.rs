//! The data of `stack rollback --data`: volumes return to the snapshots of its return point.

use std::io::IsTerminal;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::confirm::confirmed;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{AppliedChange, ApplyRequest, RollBackStackDataRequest, RolledBackVolume};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use crate::volume::backup::{in_snapshot, way_back_together};

/// Returns the request that makes these changes, and restores the snapshots from before the deploy with this number.
pub(super) fn request(stack: &str, revision: u64, changes: &ApplyRequest) -> RollBackStackDataRequest {
    let ApplyRequest { changes, intent, .. } = changes.clone();
    RollBackStackDataRequest { stack: stack.to_owned(), revision, changes, intent, dry_run: false }
}

/// Returns the number of the deploy whose rollback has not ended. Its services are rolled back already.
pub(super) fn unfinished(stack: &str, volumes: &[Volume]) -> Option<u64> {
    let mut snapshots = volumes.iter().filter_map(|volume| volume.deploy_snapshot.as_deref());
    snapshots.find(|one| one.stack == stack && one.restoring.is_some()).map(|one| one.revision)
}

/// Prints the time of the snapshots, how much was written since, and the warnings. Fails if the rollback would be refused.
pub(super) async fn preview(client: &Client, request: &RollBackStackDataRequest) -> Outcome {
    let request = RollBackStackDataRequest { dry_run: true, ..request.clone() };
    let answer = client.control().roll_back_stack_data(request.clone()).await?.into_inner();
    if let Some(oldest) = answer.volumes.iter().map(|volume| Timestamp(volume.taken_at_ms)).min() {
        let (number, age) = (request.revision, human::ago(oldest, system::now()).to_lowercase());
        output::note(&format!("Services and data return to their state before deploy {number}, {age}"));
    }
    answer.volumes.iter().for_each(|volume| output::note(&written(volume)));
    output::warnings(&answer.applied.unwrap_or_default().warnings);
    Ok(())
}

/// Fails unless the user confirms on a terminal.
pub(super) fn confirm(stack: &str) -> Outcome {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::Refused(format!(
            "roll back the data of stack {stack}: cannot prompt for confirmation without a terminal: add --yes"
        )));
    }
    let question = format!(
        "WARNING! This will replace the data of stack {stack}, and temporarily stop the tasks that use it. The current data is kept for 7 days."
    );
    match confirmed(&question)? {
        true => Ok(()),
        false => Err(Failure::Refused("stack rollback has been cancelled".into())),
    }
}

/// Applies the changes and restores the volumes. Fails if one may not be restored.
pub(super) async fn roll_back(
    client: &Client,
    request: RollBackStackDataRequest,
    quiet: bool,
) -> Outcome<Vec<AppliedChange>> {
    let stack = request.stack.clone();
    let answer = client.control().roll_back_stack_data(request).await?.into_inner();
    for volume in answer.volumes.iter().filter(|volume| !quiet && volume.error.is_empty()) {
        output::line(&format!("Restored volume {}", volume.volume));
    }
    let replaced: Vec<_> =
        answer.volumes.iter().filter(|volume| !quiet && !volume.replaced_snapshot_id.is_empty()).collect();
    match replaced.as_slice() {
        [] => {}
        [one] => output::note(&in_snapshot(&one.volume, &one.node, &one.replaced_snapshot_id)),
        several => output::note(&way_back_together(
            several.iter().map(|one| (one.volume.as_str(), one.replaced_snapshot_id.clone())),
        )),
    }
    check(&stack, &answer.volumes)?;
    Ok(answer.applied.unwrap_or_default().changes)
}

fn written(volume: &RolledBackVolume) -> String {
    let (size, taken) = (human::size(volume.changed_bytes), Timestamp(volume.taken_at_ms));
    format!("{}: {size} written on {} since the snapshot of {taken}", volume.volume, volume.node)
}

/// Fails if a volume may not be restored.
fn check(stack: &str, volumes: &[RolledBackVolume]) -> Outcome {
    let failed = volumes.iter().filter(|volume| !volume.error.is_empty());
    let reasons: Vec<String> =
        failed.map(|volume| format!("volume {}: {}", volume.volume, volume.error)).collect();
    if reasons.is_empty() {
        return Ok(());
    }
    let command =
        |one: &RolledBackVolume| format!("  swarmctl volume use --node {} {}", one.node, one.volume);
    let commands: Vec<String> = volumes.iter().map(command).collect();
    Err(Failure::Refused(format!(
        "the services are rolled back, but not all data: {}\n\
         The tasks with these volumes stay stopped. Repeat `swarmctl stack rollback --data {stack}`, or keep the current data:\n{}",
        reasons.join("; "),
        commands.join("\n")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_is_not_restored_fails_the_command() {
        let restored = RolledBackVolume {
            volume: "db".into(),
            node: "w1".into(),
            taken_at_ms: 1000,
            changed_bytes: 14_000_000,
            ..RolledBackVolume::default()
        };
        assert_eq!(
            written(&restored),
            "db: 14MB written on w1 since the snapshot of 1970-01-01T00:00:01.000Z"
        );
        let kept =
            RolledBackVolume { volume: "files".into(), error: "w2 is down".into(), ..restored.clone() };
        assert!(check("shop", std::slice::from_ref(&restored)).is_ok());
        let failure = check("shop", &[restored, kept]).unwrap_err();
        assert_eq!(failure.exit_code(), 1);
        let text = failure.to_string();
        for part in
            ["volume files: w2 is down", "rollback --data shop`", "use --node w1 db\n", "use --node w1 files"]
        {
            assert!(text.contains(part), "{text}");
        }
    }
}
