//! Lists the volumes that this machine reports when it creates or joins a cluster.

use std::cmp::Reverse;

use swarm_types::container::volume::is_anonymous;
use swarm_types::meta::Annotations;
use swarm_types::volume::HeldVolume;
use swarm_types::volume::replaced::replaced_at;
use swarm_worker_executor::{Executor, VolumeInfo};

/// Largest report in bytes. Managers accept a request to join of at most 64 KiB.
const MOST_BYTES: usize = 56 << 10;
/// Upper bounds for the encoded size of a volume and of a label, without the name, key and value.
const VOLUME_BYTES: usize = 64;
const LABEL_BYTES: usize = 12;

/// Returns the named volumes that tasks have used.
pub(crate) async fn list(executor: &dyn Executor) -> Vec<HeldVolume> {
    match executor.volumes().list(None, false).await {
        Ok(all) => select(all),
        Err(e) => {
            tracing::warn!(error = %e, "volumes cannot be reported to the cluster: select them with `swarmctl volume use`");
            Vec::new()
        }
    }
}

fn select(all: Vec<VolumeInfo>) -> Vec<HeldVolume> {
    let is_of_service =
        |one: &VolumeInfo| !one.is_local && !is_anonymous(&one.name) && replaced_at(&one.name).is_none();
    let held = all.into_iter().filter(is_of_service).map(|one| HeldVolume {
        annotations: Annotations { name: one.name, labels: one.labels },
        task: one.last_use.map(|last| last.task).unwrap_or_default(),
        written_at: one.written.max(one.created),
        has_options: !one.options.is_empty(),
    });
    let mut held: Vec<HeldVolume> = held.collect();
    held.sort_by_key(|one| Reverse(one.written_at));
    let mut room = MOST_BYTES;
    held.retain(|one| {
        let Annotations { name, labels } = &one.annotations;
        let of_labels: usize = labels.iter().map(|(key, value)| key.len() + value.len() + LABEL_BYTES).sum();
        let left = room.checked_sub(VOLUME_BYTES + name.len() + of_labels);
        if left.is_none() {
            tracing::warn!(
                volume.name = name,
                "too many volumes to report to the cluster: select this one with `swarmctl volume use`"
            );
        }
        room = left.unwrap_or(room);
        left.is_some()
    });
    held
}

#[cfg(test)]
mod tests {
    use swarm_types::time::Timestamp;

    use super::*;

    fn volume(name: &str, written: u64) -> VolumeInfo {
        VolumeInfo { name: name.into(), written: Timestamp(written), ..VolumeInfo::default() }
    }

    #[test]
    fn only_named_volumes_of_tasks_are_reported() {
        let held = select(vec![
            volume("db", 1),
            volume("db.before-2026-11-21T034203Z", 1),
            volume(&format!("{}-0", "a".repeat(swarm_types::id::MAX_ID_BYTES)), 1),
            VolumeInfo { is_local: true, ..volume("own", 1) },
        ]);
        assert_eq!(held.iter().map(|one| &one.annotations.name).collect::<Vec<_>>(), ["db"]);
    }

    #[test]
    fn a_long_report_keeps_the_volumes_that_were_written_last() {
        let held = select((0..5000).map(|number| volume(&format!("data{number}"), number)).collect());
        assert_eq!(held[0].annotations.name, "data4999");
        assert!((500..1000).contains(&held.len()), "{}", held.len());
    }
}
