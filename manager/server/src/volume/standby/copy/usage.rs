//! Finds out whether standalone containers, which managers do not know, may have written to volumes.

use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::volume::standby::{CopyJob, switchover};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use tonic::Status;

use crate::control_api::find_volume_on;
use crate::shared::Shared;

/// Longest delay of a drain for the lookup of containers.
const LOOKUP_WITHIN: Duration = Duration::from_secs(2);

/// Returns the standalone containers that can write to a volume, running or not.
fn writers(own: v1::OwnVolume) -> Vec<String> {
    let mut writers = own.containers;
    // One at a time: containers can have the same host name.
    for reader in &own.read_only_containers {
        if let Some(at) = writers.iter().position(|one| one == reader) {
            writers.remove(at);
        }
    }
    writers
}

/// Returns the reason why these containers prevent a switchover; none if there are none.
pub(super) fn reason(containers: &[String]) -> Option<String> {
    let names = (!containers.is_empty()).then(|| containers.join(", "))?;
    Some(format!("standalone container {names} can still write to the volume: remove it"))
}

/// Returns the volumes that containers keep from switching over from a node, each with the reason. The final copy checks again,
/// so a node that does not respond has none.
pub(crate) async fn blocked_on(shared: &Shared, node: NodeId) -> Vec<(String, String)> {
    let view = shared.state.view();
    let held = view.volumes().filter(|volume| volume.standby.as_ref().is_some_and(|one| one.holder == node));
    let names: Vec<String> = held.map(|volume| volume.spec.annotations.name.clone()).collect();
    let lookups: Vec<_> = names
        .iter()
        .map(|name| tokio::time::timeout(LOOKUP_WITHIN, find_volume_on(shared, node, name)))
        .collect();
    let found = join_all(lookups).await.into_iter().filter_map(|answer| answer.ok()?.ok()?);
    found.filter_map(|own| Some((own.name.clone(), reason(&writers(own))?))).collect()
}

/// Use of the volumes of a group, as their holder reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Usage {
    /// For each volume, the last start or end of a container that could write to it.
    written_at_ms: Vec<Option<u64>>,
    /// Standalone containers that can write to one of the volumes.
    pub(super) containers: Vec<String>,
}

impl Usage {
    /// Returns the present use; none unless the copy is to be the final one, or its success would stop the tasks of a drained node.
    pub(super) async fn of(shared: &Shared, job: &CopyJob) -> Result<Option<Usage>, Status> {
        if !job.is_final && (job.is_unused || !switchover::is_leaving(&shared.state.view(), &job.from)) {
            return Ok(None);
        }
        let mut usage = Usage::default();
        for name in &job.volumes {
            let own = find_volume_on(shared, job.from, name).await?;
            usage.written_at_ms.push(own.as_ref().map(|own| own.written_at_ms));
            usage.containers.extend(own.into_iter().flat_map(writers));
        }
        Ok(Some(usage))
    }

    /// True if nothing has written to the volumes between `earlier` and this.
    pub(super) fn is_unchanged_since(&self, earlier: &Usage) -> bool {
        self.containers.is_empty() && self == earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_container_is_no_writer() {
        let names = |all: &[&str]| all.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let (containers, read_only_containers) = (names(&["a", "twin", "twin"]), names(&["twin", "a"]));
        assert_eq!(
            writers(v1::OwnVolume { containers, read_only_containers, ..Default::default() }),
            ["twin"]
        );
    }

    #[test]
    fn a_container_counts_as_a_change_while_it_exists_and_after_it_has_run() {
        let idle = Usage { written_at_ms: vec![Some(1)], containers: Vec::new() };
        let attached = Usage { containers: vec!["c".into()], ..idle.clone() };
        let used = Usage { written_at_ms: vec![Some(2)], ..idle.clone() };
        assert!(idle.is_unchanged_since(&idle));
        for (now, earlier) in [(&attached, &attached), (&idle, &attached), (&used, &idle)] {
            assert!(!now.is_unchanged_since(earlier), "{now:?} {earlier:?}");
        }
    }
}
