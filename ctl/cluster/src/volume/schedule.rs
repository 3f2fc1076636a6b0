//! Warnings about settings for backups that have no effect, or none yet.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_flags::volume_backup::BackupFlags;
use swarm_proto::v1::{CreateVolumeRequest, GetBackupTargetRequest, GetVolumeRequest, ListVolumesRequest};
use swarm_types::volume::backup::BackupPolicy;
use swarm_types::volume::{Volume, VolumeSpec};

use super::Known;

/// Prints what keeps the flags that were just stored for a volume from having their effect.
pub(super) async fn warn(client: &Client, reference: &str, flags: &BackupFlags) {
    if flags.backup.is_none() && flags.keep.is_none() {
        return;
    }
    // The change is made, even if this cannot be read.
    if let Ok((volume, has_target)) = read(client, reference).await {
        client.warnings.print(&warnings(&volume, has_target, flags));
        client.warnings.print(&obstacles(client, |name| name == volume.spec.annotations.name).await);
    }
}

/// Sets the backups of a volume to `off` as a deploy does, which users who are limited to stacks may do too.
pub(super) async fn turn_off(client: &Client, reference: &str) -> Outcome {
    let request = GetVolumeRequest { reference: reference.to_owned() };
    let entry = client.control().get_volume(request).await?.into_inner().entry;
    let spec = VolumeSpec {
        backup: Some(BackupPolicy::default()),
        ..Known::try_from(entry.unwrap_or_default())?.volume.spec
    };
    client.control().create_volume(CreateVolumeRequest { spec: Some((&spec).into()) }).await?;
    Ok(())
}

/// Returns why the scheduled backups of the volumes with a wanted name cannot run.
pub async fn obstacles(client: &Client, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let listed = client.control().list_volumes(ListVolumesRequest::default()).await;
    let entries = listed.map(|list| list.into_inner().volumes).unwrap_or_default();
    let blocked = entries.into_iter().filter(|entry| !entry.backup_obstacle.is_empty());
    blocked
        .filter_map(|entry| {
            is_wanted(&entry.volume?.spec?.annotations?.name).then_some(entry.backup_obstacle)
        })
        .collect()
}

/// Returns a volume, and whether the cluster has a backup target.
async fn read(client: &Client, reference: &str) -> Outcome<(Volume, bool)> {
    let request = GetVolumeRequest { reference: reference.to_owned() };
    let entry = client.control().get_volume(request).await?.into_inner().entry;
    let known = Known::try_from(entry.unwrap_or_default())?;
    let target = client.control().get_backup_target(GetBackupTargetRequest {}).await?.into_inner();
    Ok((known.volume, !target.url.is_empty()))
}

fn warnings(volume: &Volume, has_target: bool, flags: &BackupFlags) -> Vec<String> {
    let has_default =
        has_target && volume.spec.backup.as_ref().is_some_and(|policy| policy.has_default_schedule);
    let has_schedule = volume.spec.backup.as_ref().is_some_and(|policy| policy.schedule.is_some());
    let all = [
        (
            has_schedule && !has_target,
            "is not backed up until a backup target is set: `swarmctl backup target set URL`",
        ),
        (
            has_schedule && !volume.nodes.is_empty() && volume.copies.is_empty(),
            "is not backed up until a task of a replicated service writes to it: the copies of global services are not backed up",
        ),
        (
            !has_schedule && flags.keep.is_some() && !has_default,
            "keeps all its backups until it has a schedule: add --backup",
        ),
    ];
    let name = &volume.spec.annotations.name;
    let all =
        all.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| format!("volume {name} {text}"));
    all.chain(volume.spec.backup.as_ref().and_then(|policy| policy.schedule.as_ref()?.warning())).collect()
}

#[cfg(test)]
mod tests {
    use swarm_types::volume::VolumeCopy;

    use super::*;

    #[test]
    fn settings_without_an_effect_are_named() {
        let daily = BackupFlags { backup: Some("daily".into()), ..BackupFlags::default() };
        let mut volume = Volume::default();
        volume.spec.backup = daily.clone().policy().ok().flatten();
        assert!(warnings(&volume, true, &daily).is_empty(), "a new volume is saved when it has data");
        assert!(warnings(&volume, false, &daily).concat().contains("backup target set"));
        volume.nodes.insert("n".into());
        assert!(warnings(&volume, true, &daily).concat().contains("global services"));
        volume.copies.insert("n".into(), VolumeCopy::default());
        assert!(warnings(&volume, true, &daily).is_empty());
        let keep = BackupFlags { keep: Some("7d".into()), ..BackupFlags::default() };
        assert!(warnings(&volume, true, &keep).is_empty());
        volume.spec.backup = keep.clone().policy().ok().flatten();
        assert!(warnings(&volume, false, &keep).concat().ends_with("add --backup"));
    }
}
