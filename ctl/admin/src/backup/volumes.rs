//! `swarmctl backup ls --volumes`: lists the backups of volumes.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output::listing::{Format, Listing};
use swarm_ctl_base::output::{self, human};
use swarm_ctl_base::system;
use swarm_proto::v1::{ListVolumeBackupsRequest, VolumeBackup};
use swarm_types::time::Timestamp;

/// Length of the ids, as restic prints them.
const SHORT: usize = 8;

/// Lists the backups of these volumes; of all if there are none.
pub(super) async fn list(volumes: &[String], format: &Format, client: &Client) -> Outcome {
    let found = client.control().list_volume_backups(ListVolumeBackupsRequest {}).await?.into_inner();
    output::warnings(&found.warnings);
    output::text(&listing(&found.backups, volumes, system::now()).render(format)?);
    Ok(())
}

/// Returns the cluster that has made a backup.
fn cluster(backup: &VolumeBackup) -> &str {
    match backup.cluster_id.as_str() {
        _ if backup.own => "this one",
        "" => "unknown",
        other => other,
    }
}

fn listing(backups: &[VolumeBackup], volumes: &[String], now: Timestamp) -> Listing {
    let ago = |at: u64| match at {
        0 => "never".to_owned(),
        at => format!("{} ago", human::duration(now.since(Timestamp(at)))),
    };
    let is_listed = |backup: &&VolumeBackup| volumes.is_empty() || volumes.contains(&backup.volume);
    Listing::of(backups.iter().filter(is_listed))
        .column("ID", "ID", |backup| backup.snapshot_id.chars().take(SHORT).collect::<String>())
        .column("Volume", "VOLUME", |backup| &backup.volume)
        .column("Cluster", "CLUSTER", cluster)
        .column("When", "WHEN", |backup| ago(backup.taken_at_ms))
        .column("Size", "SIZE", |backup| human::size(backup.size_bytes))
        .column("NewData", "NEW DATA", |backup| human::size(backup.added_bytes))
        .column("HowTaken", "HOW TAKEN", |backup| {
            if backup.prepared { format!("dumped, {}", backup.method) } else { backup.method.clone() }
        })
        .column("LastTest", "LAST TEST", |backup| ago(backup.tested_at_ms))
        .field("Node", |backup| &backup.hostname)
        .field("TakenAt", |backup| Timestamp(backup.taken_at_ms).to_string())
        .field("Files", |backup| backup.files)
        .field("ClusterID", |backup| &backup.cluster_id)
        .finish()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn backups_say_how_they_were_taken() {
        let backup = |volume: &str, tested_at_ms| VolumeBackup {
            snapshot_id: "0123456789abcdef".into(),
            volume: volume.into(),
            taken_at_ms: 3_600_000,
            size_bytes: 7_950_000,
            added_bytes: 12_000,
            files: 3,
            method: "frozen".into(),
            hostname: "w1".into(),
            tested_at_ms,
            prepared: volume == "web",
            cluster_id: if volume == "db" { "c1".into() } else { String::new() },
            own: volume == "db",
        };
        let backups = [backup("db", 7_200_000), backup("web", 0)];
        let now = Timestamp(3 * 3_600_000);
        expect![[r#"
            ID         VOLUME    CLUSTER    WHEN          SIZE      NEW DATA   HOW TAKEN        LAST TEST
            01234567   db        this one   2 hours ago   7.95MB    12kB       frozen           About an hour ago
            01234567   web       unknown    2 hours ago   7.95MB    12kB       dumped, frozen   never
        "#]]
        .assert_eq(&listing(&backups, &[], now).render(&Format::default()).unwrap());
        let quiet = Format { quiet: true, format: None };
        assert_eq!(listing(&backups, &["web".into()], now).render(&quiet).unwrap(), "01234567\n");
    }
}
