//! Backups: made while the cluster runs, restored on another machine, and made by managers themselves.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_tests::harness::{Cluster, Control, eventually, patient, service};
use tonic::Status;
use v1::control_client::ControlClient;
use v1::restore_request::Message;

use crate::rights::{connect, user};

/// Returns the keys and a backup of the cluster, from the manager behind `control`.
pub(crate) async fn backup(mut control: Control) -> (Vec<String>, Vec<u8>) {
    let request = v1::GetBackupKeysRequest { rotate: false, shown: true };
    let keys = control.get_backup_keys(request).await.unwrap().into_inner().keys;
    let mut pieces = control.create_backup(v1::CreateBackupRequest {}).await.unwrap().into_inner();
    let mut file = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        file.extend_from_slice(&piece.data);
    }
    (keys, file)
}

/// Restores a backup on a host of the cluster that belongs to none.
pub(crate) async fn restore(
    cluster: &Cluster,
    host: &str,
    keys: &[String],
    file: &[u8],
) -> Result<v1::RestoreResponse, Status> {
    let host = cluster.host(host);
    let init = v1::InitRequest {
        advertise_addr: host.addr(),
        listen_addr: host.addr(),
        ..v1::InitRequest::default()
    };
    let start = Message::Start(v1::RestoreStart { init: Some(init), keys: keys.to_vec() });
    let parts = file.chunks(1000).map(|part| Message::Data(part.to_vec().into()));
    let messages: Vec<_> =
        std::iter::once(start).chain(parts).map(|m| v1::RestoreRequest { message: Some(m) }).collect();
    let answer = host.local().restore(futures::stream::iter(messages)).await;
    answer.map(tonic::Response::into_inner)
}

/// Starts a cluster whose managers know the addresses at which its hosts can be called.
async fn reachable(managers: usize, workers: usize) -> Cluster {
    let cluster = Cluster::with(managers, workers, patient()).await;
    for host in &cluster.hosts {
        let addr: SocketAddr = host.addr().parse().unwrap();
        let networks = host.executor.fake_networks();
        networks.change_status(|status| status.description.host_addrs = vec![addr.ip()]);
    }
    eventually("the addresses are stored", || async {
        let nodes = cluster.any().control().list_nodes(v1::ListNodesRequest {}).await;
        let nodes = nodes.map_err(|e| e.message().to_owned())?.into_inner().nodes;
        let is_known = |entry: &v1::NodeEntry| {
            let network = entry.node.as_ref()?.description.as_ref()?.network.as_ref()?;
            (!network.host_addrs.is_empty()).then_some(())
        };
        let known = nodes.iter().filter_map(is_known).count();
        if known == managers + workers { Ok(()) } else { Err(format!("{known} are known")) }
    })
    .await;
    cluster
}

#[tokio::test]
async fn a_lost_cluster_is_restored_elsewhere_and_the_containers_of_its_worker_go_on() {
    let mut cluster = reachable(2, 1).await;
    cluster.expect_log(&["the cluster was restored elsewhere while this manager was offline"]);
    let mut control = cluster.any().control();
    let secret = v1::DataSpec {
        annotations: Some(v1::Annotations { name: "password".into(), ..v1::Annotations::default() }),
        content: b"secret".to_vec().into(),
        template: false,
    };
    let request = v1::CreateDataRequest { kind: v1::DataKind::Secret.into(), spec: Some(secret) };
    control.create_data(request).await.unwrap();
    let mut web = service("web", "image:1", 2);
    web.task.as_mut().unwrap().placement =
        Some(v1::Placement { constraints: vec!["node.hostname==w1".into()], ..v1::Placement::default() });
    control.create_service(v1::CreateServiceRequest { spec: Some(web) }).await.unwrap();
    let running = || {
        let mut tasks = cluster.host("w1").running_tasks();
        tasks.sort();
        tasks
    };
    let before = eventually("both tasks run", || async {
        let tasks = running();
        if tasks.len() == 2 { Ok(tasks) } else { Err(format!("{} run", tasks.len())) }
    })
    .await;
    let tokens = cluster.tokens().await;
    let (keys, file) = backup(cluster.host(&cluster.follower().await).control()).await;

    cluster.add("new").await;
    let refused = restore(&cluster, "new", &keys, &file).await.unwrap_err();
    assert!(refused.message().contains("of this cluster is still running"), "{refused}");
    let refused = restore(&cluster, "w1", &keys, &file).await.unwrap_err();
    assert!(refused.message().contains("already part of a swarm"), "{refused}");
    for name in ["m1", "m2"] {
        cluster.host_mut(name).kill().await;
    }
    let cut = restore(&cluster, "new", &keys, &file[..file.len() - 1]).await.unwrap_err();
    assert!(cut.message().contains("is truncated"), "{cut}");
    assert_eq!(cluster.host("new").info().await.state, "inactive", "a refused restore changes nothing");

    let worker = cluster.host("w1").addr();
    eventually("the worker can be called", || async {
        cluster.clock.advance(Duration::from_secs(1));
        tokio::net::TcpStream::connect(&worker).await.map(drop).map_err(|e| e.to_string())
    })
    .await;
    let restored = restore(&cluster, "new", &keys, &file).await.unwrap();
    assert_eq!((restored.services, restored.nodes, restored.nodes_back), (1, 3, 1));
    let mut control = cluster.host("new").control();
    let now = control.get_join_tokens(v1::GetJoinTokensRequest {}).await.unwrap().into_inner();
    assert_eq!((now.worker, now.manager), (tokens.worker, tokens.manager));
    let request = v1::ListDataRequest { kind: v1::DataKind::Secret.into(), all: false, knows_stacks: true };
    assert_eq!(control.list_data(request).await.unwrap().into_inner().data.len(), 1);
    let mut after = cluster.host("w1").running_tasks();
    after.sort();
    assert_eq!(after, before, "containers were replaced");

    // The backup does not contain the new manager: only the worker can name it.
    cluster.add("second").await;
    let refused = restore(&cluster, "second", &keys, &file).await.unwrap_err();
    let first = format!("the manager {} of this cluster is still running", cluster.host("new").addr());
    assert!(refused.message().contains(&first), "{refused}");

    // A former manager that starts again becomes a worker of the restored cluster. Alone it had no quorum.
    cluster.host_mut("m1").start().await;
    becomes_worker(&cluster, "m1", "new").await;
    assert_eq!(last_backup(&cluster, "m1", &keys).await.services().count(), 1);
}

/// Returns the state in the newest backup that a host made by itself.
async fn last_backup(cluster: &Cluster, host: &str, keys: &[String]) -> View {
    let kept = cluster.host(host).local().list_backups(v1::ListBackupsRequest {}).await.unwrap().into_inner();
    let file = std::fs::read(&kept.backups.first().expect("a backup").path).unwrap();
    swarm_manager_server::backup::load(&file[..], keys).unwrap().view()
}

/// Waits until a host is a worker of the cluster that was restored on the host `leader`.
async fn becomes_worker(cluster: &Cluster, host: &str, leader: &str) {
    eventually("the former manager is a worker", || async {
        let info = cluster.host(host).info().await;
        let leader = cluster.host(leader).addr();
        if !info.is_manager && info.managers.first() == Some(&leader) {
            Ok(())
        } else {
            Err(format!("{info:?}"))
        }
    })
    .await;
}

/// The only manager of the lost cluster would run all services a second time.
#[tokio::test]
async fn a_manager_that_could_go_on_alone_follows_the_restored_cluster() {
    let mut cluster = reachable(1, 0).await;
    cluster.expect_log(&["the cluster was restored elsewhere while this manager was offline"]);
    let (keys, file) = backup(cluster.any().control()).await;
    let late = v1::CreateServiceRequest { spec: Some(service("late", "image:1", 1)) };
    cluster.any().control().create_service(late).await.unwrap();
    cluster.host_mut("m1").kill().await;
    cluster.add("new").await;
    restore(&cluster, "new", &keys, &file).await.unwrap();
    cluster.host_mut("m1").start().await;
    becomes_worker(&cluster, "m1", "new").await;
    let state = last_backup(&cluster, "m1", &keys).await;
    assert_eq!(state.services().count(), 1, "the last state of the lost cluster is gone");
}

/// The other managers find the restored cluster by themselves, at the address of the lost one.
#[tokio::test]
async fn the_state_of_a_lost_manager_remains_after_a_restore_at_a_known_address() {
    let mut cluster = reachable(2, 0).await;
    cluster.expect_log(&["the cluster was restored elsewhere while this manager was offline"]);
    let (keys, file) = backup(cluster.any().control()).await;
    let late = v1::CreateServiceRequest { spec: Some(service("late", "image:1", 1)) };
    cluster.any().control().create_service(late).await.unwrap();
    for name in ["m1", "m2"] {
        cluster.host_mut(name).kill().await;
    }
    std::fs::remove_dir_all(cluster.host("m1").state_dir()).unwrap();
    cluster.host_mut("m1").start().await;
    restore(&cluster, "m1", &keys, &file).await.unwrap();
    cluster.host_mut("m2").start().await;
    becomes_worker(&cluster, "m2", "m1").await;
    let state = last_backup(&cluster, "m2", &keys).await;
    assert_eq!(state.services().count(), 1, "the last state of the lost cluster is gone");
}

#[tokio::test]
async fn a_restore_that_is_killed_can_be_repeated() {
    let mut cluster = Cluster::start(1, 0).await;
    let mut control = cluster.any().control();
    control
        .create_service(v1::CreateServiceRequest { spec: Some(service("web", "image:1", 1)) })
        .await
        .unwrap();
    let (keys, file) = backup(control).await;
    cluster.host_mut("m1").kill().await;
    cluster.add("new").await;
    for delay_ms in [3, 30, 100] {
        let restoring = restore(&cluster, "new", &keys, &file);
        if tokio::time::timeout(Duration::from_millis(delay_ms), restoring).await.is_ok() {
            break;
        }
        cluster.host_mut("new").kill().await;
        cluster.host_mut("new").start().await;
        if cluster.host("new").info().await.state != "inactive" {
            break;
        }
    }
    if cluster.host("new").info().await.state == "inactive" {
        restore(&cluster, "new", &keys, &file).await.unwrap();
    }
    eventually("the service is there", || async {
        let mut control = cluster.host("new").control();
        let services = control.list_services(v1::ListServicesRequest {}).await;
        let services = services.map_err(|e| e.message().to_owned())?.into_inner().services;
        if services.len() == 1 { Ok(()) } else { Err(format!("{} services", services.len())) }
    })
    .await;
}

#[tokio::test]
async fn a_manager_makes_backups_by_itself() {
    let cluster = Cluster::start(1, 0).await;
    let manager = cluster.any();
    let list = || async {
        let answer = manager.local().list_backups(v1::ListBackupsRequest {}).await;
        answer.unwrap().into_inner().backups
    };
    assert_eq!(list().await, []);
    cluster.clock.advance(Duration::from_secs(2 * 3600));
    let made = eventually("there is a backup", || async {
        list().await.into_iter().next().ok_or_else(|| "none yet".to_owned())
    })
    .await;
    let mode = std::fs::metadata(&made.path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let request = v1::GetBackupKeysRequest::default();
    let keys = manager.control().get_backup_keys(request).await.unwrap().into_inner().keys;
    let file = std::fs::read(&made.path).unwrap();
    let loaded = swarm_manager_server::backup::load(&file[..], &keys).unwrap();
    assert_eq!(loaded.view().cluster().unwrap().id.as_str(), made.cluster_id);

    // Nodes that trust another authority would not follow a cluster that is restored from the first backup.
    let rotate = v1::UpdateClusterRequest { rotate_root: true, ..Default::default() };
    manager.control().update_cluster(rotate).await.unwrap();
    eventually("there is another backup", || async {
        let number = list().await.len();
        if number == 2 { Ok(()) } else { Err(format!("{number} backups")) }
    })
    .await;
}

#[tokio::test]
async fn a_restore_suspends_certificates_until_their_name_is_confirmed() {
    let mut cluster = reachable(1, 0).await;
    let before = user(&cluster, "viewer").await;
    let (keys, file) = backup(cluster.any().control()).await;
    let after = user(&cluster, "viewer").await;
    cluster.host_mut("m1").kill().await;
    cluster.add("new").await;
    let restored = restore(&cluster, "new", &keys, &file).await.unwrap();
    let advice = restored.init.unwrap().warnings.concat();
    assert!(advice.contains("swarmctl admin-cert --confirm alice"), "{advice}");
    let list = async |credentials| {
        let mut control = ControlClient::new(connect(&cluster, "new", credentials).await);
        control.list_nodes(v1::ListNodesRequest {}).await.map(drop)
    };
    for credentials in [&before, &after] {
        let refusal = list(credentials).await.unwrap_err();
        assert!(refusal.message().contains("admin-cert --confirm alice"), "{refusal}");
    }
    let confirm = v1::UpdateClusterRequest { confirm_admins: vec!["alice".into()], ..Default::default() };
    cluster.host("new").control().update_cluster(confirm).await.unwrap();
    list(&before).await.unwrap();
}
