//! The data of `stack rollback --data`: volumes return to their snapshots from before the last deploy.

use std::io::IsTerminal;

use swarm_proto::v1::{
    AppliedChange, ClusterChange, RollBackStackDataRequest, RolledBackVolume, cluster_change::Change,
};
use swarm_types::time::Timestamp;

use crate::client::Client;
use crate::command::network::confirm::confirmed;
use crate::command::volume::backup::in_snapshot;
use crate::error::{Failure, Outcome};
use crate::output::{self, human};

/// Returns the request that undoes the deploy with this number by these changes.
pub(super) fn request(stack: &str, revision: u64, changes: &[Change]) -> RollBackStackDataRequest {
    let changes = changes.iter().map(|change| ClusterChange { change: Some(change.clone()) }).collect();
    RollBackStackDataRequest { stack: stack.to_owned(), revision, changes, dry_run: false }
}

/// Prints how much was written since the snapshots, and the warnings. Fails if the rollback would be refused.
pub(super) async fn preview(client: &Client, request: &RollBackStackDataRequest) -> Outcome {
    let request = RollBackStackDataRequest { dry_run: true, ..request.clone() };
    let answer = client.control().roll_back_stack_data(request).await?.into_inner();
    check(&answer.volumes)?;
    answer.volumes.iter().for_each(|volume| output::note(&written(volume)));
    output::warnings(&answer.applied.unwrap_or_default().warnings);
    Ok(())
}

/// Fails unless the user confirms on a terminal.
pub(super) fn confirm(stack: &str) -> Outcome {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::Refused(format!(
            "roll back the data of stack {stack}: there is no terminal for the confirmation: add --yes"
        )));
    }
    let question = format!(
        "WARNING! This will replace the data of stack {stack}, and stop the tasks that use it meanwhile. What is there now stays \
         for 7 days."
    );
    match confirmed(&question)? {
        true => Ok(()),
        false => Err(Failure::Refused("stack rollback has been cancelled".into())),
    }
}

/// Applies the changes and restores the volumes. Fails if one keeps its data.
pub(super) async fn roll_back(
    client: &Client,
    request: RollBackStackDataRequest,
    quiet: bool,
) -> Outcome<Vec<AppliedChange>> {
    let answer = client.control().roll_back_stack_data(request).await?.into_inner();
    for volume in answer.volumes.iter().filter(|volume| !quiet && volume.error.is_empty()) {
        output::line(&format!("Restored volume {}", volume.volume));
        if !volume.replaced_snapshot_id.is_empty() {
            output::note(&in_snapshot(&volume.volume, &volume.node, &volume.replaced_snapshot_id));
        }
    }
    check(&answer.volumes)
        .map_err(|failure| Failure::Refused(format!("the services are rolled back, but {failure}")))?;
    Ok(answer.applied.unwrap_or_default().changes)
}

fn written(volume: &RolledBackVolume) -> String {
    let (size, taken) = (human::size(volume.changed_bytes), Timestamp(volume.taken_at_ms));
    format!("{}: {size} written on {} since the snapshot of {taken}", volume.volume, volume.node)
}

/// Fails if a volume keeps its data.
fn check(volumes: &[RolledBackVolume]) -> Outcome {
    let failed = volumes.iter().filter(|volume| !volume.error.is_empty());
    let lines: Vec<String> =
        failed.map(|volume| format!("volume {} keeps its data: {}", volume.volume, volume.error)).collect();
    if lines.is_empty() { Ok(()) } else { Err(Failure::Refused(lines.join("\n"))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_keeps_its_data_fails_the_command() {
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
        assert!(check(std::slice::from_ref(&restored)).is_ok());
        let failure = check(&[restored, kept]).unwrap_err();
        assert_eq!(
            (failure.to_string().as_str(), failure.exit_code()),
            ("volume files keeps its data: w2 is down", 1)
        );
    }
}
