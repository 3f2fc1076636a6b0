//! Backups of volumes: by schedule and on request, and restored on another node when their own is lost.

use swarm_proto::v1;
use swarm_tests::harness::node::{FakeNode, Repository};
use swarm_tests::harness::{Cluster, Control, eventually, patient, service};
use swarm_types::node::Availability;
use tonic::{Status, Streaming};
use v1::volume_backup_progress::Step;

async fn volume(control: &mut Control, name: &str) -> v1::Volume {
    let request = v1::GetVolumeRequest { reference: name.into() };
    control.get_volume(request).await.unwrap().into_inner().entry.unwrap().volume.unwrap()
}

/// Returns the last message, which names what was done.
async fn done(mut steps: Streaming<v1::VolumeBackupProgress>) -> Result<v1::VolumeBackupProgress, Status> {
    let mut last = None;
    while let Some(step) = steps.message().await? {
        last = Some(step);
    }
    let last = last.unwrap();
    assert_eq!(last.step(), Step::Done);
    Ok(last)
}

/// Runs a task with volume `data` on w1, and removes its service.
async fn use_volume(control: &mut Control) {
    let mut db = service("db", "image:1", 1);
    let task = db.task.as_mut().unwrap();
    let kind = Some(v1::mount::Kind::Volume(v1::VolumeOptions::default()));
    let mount = v1::Mount { source: "data".into(), target: "/data".into(), read_only: false, kind };
    task.container.as_mut().unwrap().mounts.push(mount);
    task.placement =
        Some(v1::Placement { constraints: vec!["node.hostname==w1".into()], ..v1::Placement::default() });
    control.create_service(v1::CreateServiceRequest { spec: Some(db) }).await.unwrap();
    eventually("a task has run with the volume", || async {
        let copies = volume(&mut control.clone(), "data").await.copies;
        if copies.is_empty() { Err("no copy is known".to_owned()) } else { Ok(()) }
    })
    .await;
    control.remove_service(v1::RemoveServiceRequest { reference: "db".into() }).await.unwrap();
    eventually("its task is gone", || async {
        let request = v1::ListTasksRequest { nodes: vec!["w1".into()], ..Default::default() };
        let left = control.clone().list_tasks(request).await.unwrap().into_inner().tasks.len();
        if left == 0 { Ok(()) } else { Err(format!("{left} are left")) }
    })
    .await;
}

fn find(nodes: &[v1::NodeEntry], name: &str) -> v1::Node {
    let mut nodes = nodes.iter().filter_map(|entry| entry.node.clone());
    nodes.find(|node| node.description.as_ref().unwrap().hostname == name).unwrap()
}

async fn fake(cluster: &Cluster, nodes: &[v1::NodeEntry], name: &str, repository: &Repository) -> FakeNode {
    let (own, clock) = (cluster.host(name).credentials(), cluster.clock.clone());
    FakeNode::start(&cluster.any().addr(), own, clock, &find(nodes, name), repository).await
}

/// Replaces the daemons of both workers. The manager's own agent is no fake, so its node is drained: it needs no backups.
async fn replace_workers(
    cluster: &mut Cluster,
    control: &mut Control,
    nodes: &[v1::NodeEntry],
    repositories: [&Repository; 2],
) -> (FakeNode, FakeNode) {
    let manager = find(nodes, "m1");
    let availability = v1::Availability::from(Availability::Drain).into();
    let spec = v1::NodeSpec { availability, ..manager.spec.unwrap() };
    let version = manager.meta.unwrap().version;
    let request = v1::UpdateNodeRequest { node_id: manager.id, version, spec: Some(spec) };
    control.update_node(request).await.unwrap();
    let mut workers = Vec::new();
    for (name, repository) in ["w1", "w2"].into_iter().zip(repositories) {
        cluster.host_mut(name).stop().await;
        workers.push(fake(cluster, nodes, name, repository).await);
    }
    let w2 = workers.pop().unwrap();
    (workers.pop().unwrap(), w2)
}

/// The first attempt creates the repository from one node, and fails on the other.
#[tokio::test]
async fn a_target_can_be_set_again_after_its_folder_was_shared() {
    let mut cluster = Cluster::with(1, 2, patient()).await;
    cluster.expect_log(&["node is down"]);
    let mut control = cluster.any().control();
    let nodes = cluster.nodes().await.unwrap();
    let folders = [Repository::default(), Repository::default()];
    let (w1, w2) = replace_workers(&mut cluster, &mut control, &nodes, [&folders[0], &folders[1]]).await;
    let target = v1::SetBackupTargetRequest { url: "/backups".into(), ..Default::default() };
    let refused = control.set_backup_target(target.clone()).await.unwrap_err();
    assert!(refused.message().contains("Every node must have the same directory"), "{refused}");
    let stored = control.get_backup_target(v1::GetBackupTargetRequest {}).await.unwrap().into_inner();
    assert_eq!(stored, v1::GetBackupTargetResponse::default());

    w1.end().await;
    w2.end().await;
    let shared = folders.iter().find(|folder| folder.exists()).unwrap();
    let mut workers = Vec::new();
    for name in ["w1", "w2"] {
        workers.push(fake(&cluster, &nodes, name, shared).await);
    }
    control.set_backup_target(target).await.unwrap();
}

/// The nodes of this ring have no file system with reflinks.
#[tokio::test]
async fn calls_for_snapshots_that_do_not_exist_are_refused_with_the_reason() {
    let cluster = Cluster::with(1, 1, patient()).await;
    let mut control = cluster.any().control();
    use_volume(&mut control).await;
    let take = |name: &str| v1::SnapshotVolumesRequest { volumes: vec![name.into()], keep_ms: 0 };
    assert_eq!(control.snapshot_volumes(take("other")).await.unwrap_err().code(), tonic::Code::NotFound);
    let refused = control.snapshot_volumes(take("data")).await.unwrap_err();
    assert!(refused.message().starts_with("take a snapshot of volume data: "), "{refused}");
    let list = v1::ListVolumeSnapshotsRequest { reference: "data".into() };
    assert!(control.list_volume_snapshots(list).await.unwrap().into_inner().entries.is_empty());
    let remove = v1::RemoveVolumeSnapshotRequest { reference: "data".into(), snapshot_id: "a".into() };
    assert_eq!(control.remove_volume_snapshot(remove).await.unwrap_err().code(), tonic::Code::NotFound);
    let restore = v1::RestoreVolumeRequest {
        volume: "data".into(),
        until_ms: 1,
        snapshots: true,
        ..Default::default()
    };
    let refused = control.restore_volume(restore).await.unwrap_err();
    assert!(refused.message().starts_with("volume data has no such snapshot"), "{refused}");
    let back = v1::RollBackStackDataRequest { stack: "shop".into(), revision: 2, ..Default::default() };
    let refused = control.roll_back_stack_data(back).await.unwrap_err();
    assert!(refused.message().contains("no volume has a snapshot"), "{refused}");
}

#[tokio::test]
async fn a_volume_is_restored_when_its_node_is_lost() {
    let mut cluster = Cluster::with(1, 2, patient()).await;
    // The workers of this test keep every copy.
    cluster.expect_log(&["node is down", "remove outdated copies of volumes"]);
    let mut control = cluster.any().control();
    use_volume(&mut control).await;

    let nodes = cluster.nodes().await.unwrap();
    let (w1, w2) = replace_workers(&mut cluster, &mut control, &nodes, [&Repository::default(); 2]).await;
    w1.volumes().insert("data".into(), "rows".into());

    let save = v1::SaveVolumesNowRequest { volumes: vec!["data".into()] };
    let refused = control.save_volumes_now(save.clone()).await.unwrap_err();
    assert!(refused.message().contains("`swarmctl backup target set URL`"), "{refused}");
    let target = v1::SetBackupTargetRequest { url: "/backups/".into(), ..Default::default() };
    control.set_backup_target(target).await.unwrap();
    let keys = control.get_backup_keys(v1::GetBackupKeysRequest::default()).await.unwrap().into_inner();
    assert_eq!(keys.repository_password.len(), 32);

    // The first backup by schedule is made at once.
    let daily = v1::SetVolumeBackupRequest {
        reference: "data".into(),
        schedule: Some("daily".into()),
        ..Default::default()
    };
    control.set_volume_backup(daily).await.unwrap();
    eventually("the volume is saved and tested", || async {
        let request = v1::ListVolumeBackupsRequest {};
        let list = control.clone().list_volume_backups(request).await.unwrap().into_inner().backups;
        match &list[..] {
            [backup] if backup.tested_at_ms > 0 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;

    w1.volumes().insert("data".into(), "more rows".into());
    let saved = done(control.save_volumes_now(save).await.unwrap().into_inner()).await.unwrap();
    let backup = saved.backup.unwrap();
    assert_eq!((saved.node.as_str(), backup.method.as_str(), backup.prepared), ("w1", "frozen", true));
    eventually("the backup of the cluster is in the same place", || async {
        let request = v1::ListVolumeBackupsRequest {};
        let list = control.clone().list_volume_backups(request).await.unwrap().into_inner().cluster_backups;
        match &list[..] {
            [one] if one.path.starts_with("/backups/cluster/") && one.size_bytes > 1000 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;

    w1.end().await;
    let restore = v1::RestoreVolumeRequest { volume: "data".into(), ..Default::default() };
    let restored = eventually("the volume is restored elsewhere", || async {
        let steps = control.clone().restore_volume(restore.clone()).await.map_err(|e| e.to_string())?;
        let restored = done(steps.into_inner()).await.map_err(|e| e.to_string())?;
        if restored.node == "w2" { Ok(restored) } else { Err(format!("on {}", restored.node)) }
    })
    .await;
    assert_eq!(restored.volume, "data");
    assert_eq!(w2.volumes().get("data").map(String::as_str), Some("more rows"));
    let now = volume(&mut control, "data").await;
    let newest = now.copies.iter().max_by_key(|copy| copy.started_at_ms).unwrap();
    assert_eq!((newest.node_id.as_str(), now.moving), (find(&nodes, "w2").id.as_str(), None));

    let first =
        v1::RestoreVolumeRequest { snapshot_id: "00000001".into(), new_name: "before".into(), ..restore };
    done(control.restore_volume(first).await.unwrap().into_inner()).await.unwrap();
    assert_eq!(w2.volumes().get("before").map(String::as_str), Some("rows"));
}
