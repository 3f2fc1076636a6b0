//! Autolock: managers encrypt their keys on disk, and need the unlock key after a restart.

use std::path::PathBuf;

use swarm_proto::v1;
use swarm_tests::harness::{Cluster, Host, eventually, patient, service};
use swarm_types::cluster::ClusterSpec;
use tonic::Status;

use crate::roles::set_role;

const WRONG: &str = "swarm could not be unlocked: invalid key provided";

fn locked() -> ClusterSpec {
    ClusterSpec { autolock: true, ..patient() }
}

async fn unlock_key(host: &Host) -> String {
    let answer = host.control().get_unlock_key(v1::GetUnlockKeyRequest {}).await;
    answer.unwrap().into_inner().unlock_key
}

async fn unlock(host: &Host, key: &str) -> Result<(), Status> {
    host.local().unlock(v1::UnlockRequest { unlock_key: key.to_owned() }).await.map(drop)
}

/// Changes the settings of the cluster.
pub(crate) async fn update(host: &Host, change: impl Fn(&mut v1::ClusterSpec)) {
    eventually("the settings are changed", || async {
        let mut control = host.control();
        let cluster = control.get_cluster(v1::GetClusterRequest {}).await.map_err(|e| e.to_string())?;
        let cluster = cluster.into_inner().cluster.unwrap();
        let (version, mut spec) = (cluster.meta.unwrap().version, cluster.spec.unwrap());
        change(&mut spec);
        let request = v1::UpdateClusterRequest { version, spec: Some(spec), ..Default::default() };
        // The managers may change the cluster too.
        control.update_cluster(request).await.map(drop).map_err(|e| e.to_string())
    })
    .await;
}

async fn rotate(host: &Host) -> String {
    let request = v1::UpdateClusterRequest { rotate_unlock_key: true, ..Default::default() };
    host.control().update_cluster(request).await.unwrap();
    unlock_key(host).await
}

/// Path of the data key, which changes with the unlock key.
fn data_key(host: &Host) -> PathBuf {
    host.state_dir().join("certs/raft.key")
}

/// Returns the number of the unlock key for which the host has encrypted its keys.
fn version(host: &Host) -> String {
    std::fs::read_to_string(host.state_dir().join("certs/unlock.version")).unwrap_or_default()
}

async fn wait_for_version(host: &Host, wanted: &str) {
    eventually("the keys are stored anew", || async {
        let found = version(host);
        if found == wanted { Ok(()) } else { Err(format!("{} has version {found:?}", host.name)) }
    })
    .await;
}

async fn restart(cluster: &mut Cluster, name: &str) {
    let host = cluster.host_mut(name);
    host.kill().await;
    host.start().await;
}

#[tokio::test]
async fn a_restarted_manager_waits_for_the_unlock_key() {
    let mut cluster = Cluster::with(1, 0, locked()).await;
    let first = unlock_key(cluster.host("m1")).await;
    assert!(first.starts_with("SWMKEY-1-"), "{first}");
    let request = v1::CreateServiceRequest { spec: Some(service("web", "image:1", 1)) };
    cluster.host("m1").control().create_service(request).await.unwrap();
    let tasks = eventually("the task runs", || async {
        let tasks = cluster.host("m1").running_tasks();
        if tasks.len() == 1 { Ok(tasks) } else { Err("it does not".to_owned()) }
    })
    .await;

    restart(&mut cluster, "m1").await;
    let m1 = cluster.host("m1");
    let info = m1.info().await;
    assert_eq!((info.state.as_str(), info.is_manager), ("locked", false));
    let refused = m1.control().list_nodes(v1::ListNodesRequest {}).await.unwrap_err();
    assert!(refused.message().contains("\"swarmctl unlock\""), "{refused}");
    assert_eq!(info.error, refused.message());
    let refused = m1.local().leave(v1::LeaveRequest { force: false }).await.unwrap_err();
    assert!(refused.message().strip_prefix(&info.error).unwrap().contains("`--force`"), "{refused}");
    for wrong in ["", "SWMKEY-1-x", "SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"] {
        assert_eq!(unlock(m1, wrong).await.unwrap_err().message(), WRONG);
    }
    unlock(m1, &first).await.unwrap();
    assert_eq!(unlock(m1, &first).await.unwrap_err().message(), "swarm is not locked");
    cluster.all_ready(1).await;
    assert_eq!((m1.info().await.state.as_str(), m1.running_tasks()), ("active", tasks));

    let second = rotate(m1).await;
    assert_ne!(first, second);
    wait_for_version(m1, "2").await;
    restart(&mut cluster, "m1").await;
    let m1 = cluster.host("m1");
    assert_eq!(unlock(m1, &first).await.unwrap_err().message(), WRONG);
    unlock(m1, &second).await.unwrap();

    // A client of a release without this setting sends none.
    update(m1, |spec| (spec.autolock, spec.task_history_limit) = (None, 3)).await;
    assert_eq!(unlock_key(m1).await, second);
    update(m1, |spec| spec.autolock = Some(false)).await;
    assert_eq!(unlock_key(m1).await, "");
    wait_for_version(m1, "3").await;
    restart(&mut cluster, "m1").await;
    cluster.all_ready(1).await;
    let m1 = cluster.host("m1");
    assert_eq!(std::fs::read(data_key(m1)).unwrap().len(), 32, "in the clear, as a release stores it");
    let request = v1::UpdateClusterRequest { rotate_unlock_key: true, ..Default::default() };
    let refused = m1.control().update_cluster(request).await.unwrap_err();
    assert_eq!(refused.message(), "cannot rotate because autolock is not turned on");
}

#[tokio::test]
async fn all_managers_use_the_same_unlock_key_and_workers_none() {
    let mut cluster = Cluster::with(3, 1, patient()).await;
    update(cluster.any(), |spec| spec.autolock = Some(true)).await;
    for name in ["m1", "m2", "m3"] {
        wait_for_version(cluster.host(name), "1").await;
    }
    let key = rotate(cluster.any()).await;
    for name in ["m1", "m2", "m3"] {
        wait_for_version(cluster.host(name), "2").await;
    }
    let follower = cluster.follower().await;
    restart(&mut cluster, &follower).await;
    assert_eq!(cluster.host(&follower).info().await.state, "locked");
    unlock(cluster.host(&follower), &key).await.unwrap();
    cluster.all_ready(4).await;

    restart(&mut cluster, "w1").await;
    assert_eq!(cluster.host("w1").info().await.state, "active");
    change_role(&cluster, "w1", v1::Role::Manager).await;
    // The keys are encrypted before the manager runs.
    eventually("the new manager runs", || async {
        if cluster.host("w1").info().await.is_manager { Ok(()) } else { Err("it does not".to_owned()) }
    })
    .await;
    assert_eq!(version(cluster.host("w1")), "2");
    restart(&mut cluster, "w1").await;
    assert_eq!(cluster.host("w1").info().await.state, "locked");
    unlock(cluster.host("w1"), &key).await.unwrap();
    change_role(&cluster, "w1", v1::Role::Worker).await;
    eventually("the data key of the former manager is removed", || async {
        if data_key(cluster.host("w1")).exists() { Err("it is there".to_owned()) } else { Ok(()) }
    })
    .await;
    restart(&mut cluster, "w1").await;
    assert_eq!(cluster.host("w1").info().await.state, "active");
}

async fn change_role(cluster: &Cluster, name: &str, role: v1::Role) {
    // The managers may change the node too.
    eventually("the role is changed", || async {
        set_role(cluster, name, role).await.map_err(|e| e.message().to_owned())
    })
    .await;
}
