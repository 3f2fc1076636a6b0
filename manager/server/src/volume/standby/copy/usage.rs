//! Finds out whether standalone containers, which managers do not know, may have written to volumes.

use swarm_manager_core::volume::standby::CopyJob;
use tonic::Status;

use crate::control_api::find_volume_on;
use crate::shared::Shared;

/// Use of the volumes of a group, as their holder reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Usage {
    /// For each volume, the last start or end of a container that could write to it.
    written_at_ms: Vec<Option<u64>>,
    /// Standalone containers that have one of the volumes, running or not.
    pub(super) containers: Vec<String>,
}

impl Usage {
    /// Returns the present use; none unless the copy is to be the final one.
    pub(super) async fn of(shared: &Shared, job: &CopyJob) -> Result<Option<Usage>, Status> {
        if !job.is_final {
            return Ok(None);
        }
        let mut usage = Usage::default();
        for name in &job.volumes {
            let own = find_volume_on(shared, job.from, name).await?;
            usage.written_at_ms.push(own.as_ref().map(|own| own.written_at_ms));
            usage.containers.extend(own.into_iter().flat_map(|own| own.containers));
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
