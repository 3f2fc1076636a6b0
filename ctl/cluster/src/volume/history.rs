//! `swarmctl volume history`: lists the snapshots, backups and replaced data of a volume.

use std::cmp::Reverse;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{
    GetBackupTargetRequest, GetVolumeRequest, KeptVolume, ListVolumeBackupsRequest,
    ListVolumeBackupsResponse, ListVolumeSnapshotsRequest, VolumeBackup, VolumeSnapshotEntry,
};
use swarm_types::time::Timestamp;
use swarm_types::time::zone::TimeZone;
use swarm_types::volume::replaced::replaced_at;
use swarm_types::volume::snapshot::SnapshotKind;

use super::Known;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example: swarmctl volume history db-data\n\
             \n\
             `swarmctl volume restore` restores one of them, by --id or --at.")]
pub struct Args {
    #[command(flatten)]
    format: Format,
    #[arg(value_name = "VOLUME")]
    volume: String,
}

/// Length of the ids of backups, as `backup ls` prints them.
const SHORT: usize = 8;

/// A snapshot, a backup, or replaced data.
struct Entry {
    id: String,
    taken_at: Timestamp,
    kind: &'static str,
    place: String,
    size_bytes: u64,
    /// Zero: it has no fixed end.
    kept_until: Timestamp,
}

pub(crate) async fn run(args: &Args, client: &Client) -> Outcome {
    let request = GetVolumeRequest { reference: args.volume.clone() };
    let entry = client.control().get_volume(request).await?.into_inner().entry;
    let name = Known::try_from(entry.unwrap_or_default())?.volume.spec.annotations.name;
    let request = ListVolumeSnapshotsRequest { reference: name.clone() };
    let snapshots = client.control().list_volume_snapshots(request).await?.into_inner();
    let backups = Box::pin(backups(client)).await.unwrap_or_else(|failure| ListVolumeBackupsResponse {
        warnings: vec![format!("backups are not listed: {failure}")],
        ..ListVolumeBackupsResponse::default()
    });
    // The list names the zone, so UTC misleads no reader.
    let zone = system::time_zone().unwrap_or_default();
    output::text(
        &listing(&name, &snapshots.entries, &snapshots.kept, &backups.backups, &zone).render(&args.format)?,
    );
    output::warnings(&snapshots.warnings);
    output::warnings(&backups.warnings);
    Ok(())
}

/// Returns the backups of all volumes; none if the cluster has no backup target.
async fn backups(client: &Client) -> Outcome<ListVolumeBackupsResponse> {
    let target = client.control().get_backup_target(GetBackupTargetRequest {}).await;
    // Not all users who may list backups may read the target.
    if target.is_ok_and(|target| target.get_ref().url.is_empty()) {
        return Ok(ListVolumeBackupsResponse::default());
    }
    Ok(client.control().list_volume_backups(ListVolumeBackupsRequest {}).await?.into_inner())
}

fn of_snapshot(entry: &VolumeSnapshotEntry) -> Option<Entry> {
    let snapshot = entry.snapshot.as_ref()?;
    let kind = SnapshotKind::from(snapshot.kind());
    kind.is_listed().then(|| Entry {
        id: snapshot.id.clone(),
        taken_at: Timestamp(snapshot.taken_at_ms),
        kind: kind.as_str(),
        place: entry.node.clone(),
        size_bytes: snapshot.size_bytes,
        kept_until: Timestamp(snapshot.kept_until_ms),
    })
}

fn of_kept(kept: &KeptVolume) -> Entry {
    Entry {
        id: kept.name.clone(),
        taken_at: replaced_at(&kept.name).unwrap_or_default(),
        kind: "kept",
        place: kept.node.clone(),
        size_bytes: kept.size_bytes,
        kept_until: Timestamp(kept.kept_until_ms),
    }
}

fn of_backup(backup: &VolumeBackup) -> Entry {
    Entry {
        id: backup.snapshot_id.chars().take(SHORT).collect(),
        taken_at: Timestamp(backup.taken_at_ms),
        kind: "backup",
        place: match backup.cluster_id.as_str() {
            other if !backup.own && !other.is_empty() => format!("target, of cluster {other}"),
            _ => "target".to_owned(),
        },
        size_bytes: backup.size_bytes,
        kept_until: Timestamp::ZERO,
    }
}

fn listing(
    volume: &str,
    snapshots: &[VolumeSnapshotEntry],
    kept: &[KeptVolume],
    backups: &[VolumeBackup],
    zone: &TimeZone,
) -> Listing {
    let backups = backups.iter().filter(|backup| backup.volume == volume).map(of_backup);
    let mut entries: Vec<Entry> =
        snapshots.iter().filter_map(of_snapshot).chain(kept.iter().map(of_kept)).chain(backups).collect();
    entries.sort_by_key(|entry| Reverse(entry.taken_at));
    Listing::of(&entries)
        .column("ID", "ID", |entry| &entry.id)
        .column("When", "WHEN", |entry| zone.format(entry.taken_at))
        .column("Kind", "KIND", |entry| entry.kind)
        .column("Where", "WHERE", |entry| &entry.place)
        .column("Size", "SIZE", |entry| human::size(entry.size_bytes))
        .column("KeptUntil", "KEPT UNTIL", |entry| {
            if entry.kept_until.is_zero() { String::new() } else { zone.format(entry.kept_until) }
        })
        .field("TakenAt", |entry| entry.taken_at.to_string())
        .finish()
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1;

    use super::*;

    #[test]
    fn snapshots_and_backups_are_one_list_in_local_time() {
        let snapshot = |id: &str, kind: v1::SnapshotKind, taken_at_ms: u64| VolumeSnapshotEntry {
            node: "w1".into(),
            snapshot: Some(v1::VolumeSnapshot {
                id: id.into(),
                volume: "db".into(),
                kind: kind.into(),
                taken_at_ms,
                kept_until_ms: 60_000,
                size_bytes: 2000,
            }),
        };
        let backup = |volume: &str| VolumeBackup {
            snapshot_id: "5c1f0a9e77".into(),
            volume: volume.into(),
            taken_at_ms: 2000,
            ..VolumeBackup::default()
        };
        let snapshots = [
            snapshot("a", v1::SnapshotKind::Requested, 1000),
            snapshot("b", v1::SnapshotKind::Deploy, 3000),
            snapshot("c", v1::SnapshotKind::Standby, 4000),
        ];
        let zone = TimeZone::parse("Europe/Berlin").unwrap();
        let name = "db.before-1970-01-01T000005Z".to_owned();
        let kept = [KeptVolume { name, node: "w2".into(), size_bytes: 1000, kept_until_ms: 0 }];
        let list = listing("db", &snapshots, &kept, &[backup("db"), backup("web")], &zone);
        let template = "{{.ID}}|{{.When}}|{{.Kind}}|{{.Where}}|{{.Size}}|{{.KeptUntil}}";
        assert_eq!(
            list.render(&Format { format: Some(template.into()), quiet: false }).unwrap(),
            "db.before-1970-01-01T000005Z|1970-01-01 01:00:05 CET|kept|w2|1kB|\n\
             b|1970-01-01 01:00:03 CET|deploy|w1|2kB|1970-01-01 01:01:00 CET\n\
             5c1f0a9e|1970-01-01 01:00:02 CET|backup|target|0B|\n\
             a|1970-01-01 01:00:01 CET|requested|w1|2kB|1970-01-01 01:01:00 CET\n"
        );
    }
}
