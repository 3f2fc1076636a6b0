//! Certificates and roles over time: renewal without interruption, promotion and demotion, membership.

use std::time::Duration;

use swarm_identity::role::Role;
use swarm_proto::v1;
use swarm_tests::harness::{Cluster, capture, eventually, is_ready, patient, service};
use swarm_types::cluster::ClusterSpec;
use swarm_types::time::Clock;
use tonic::Code;

const HOUR: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn certificates_are_renewed_in_time_and_no_session_breaks() {
    let spec = ClusterSpec { cert_expiry: HOUR * 2, ..patient() };
    let cluster = Cluster::with(1, 1, spec).await;
    let before: Vec<_> = cluster.hosts.iter().map(|h| h.credentials().identity().unwrap()).collect();
    let worker = before[1].node;
    let sessions = || {
        let connected = capture().lines_with("connected to a manager");
        connected.into_iter().filter(|l| l.contains(worker.as_str())).count()
    };
    eventually("the worker has a session", || async {
        if sessions() == 1 { Ok(()) } else { Err(format!("{} sessions", sessions())) }
    })
    .await;
    let w1 = cluster.host("w1");
    let serial = || w1.credentials().identity().unwrap().serial;
    // No renewal before half of the lifetime. (Only this node's clock moves: a leader whose clock jumps
    // considers all nodes silent.)
    w1.clock.advance(Duration::from_secs(58 * 60));
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert_eq!(serial(), before[1].serial, "too early");
    // Renewal at four fifths of the lifetime.
    w1.clock.advance(Duration::from_secs(39 * 60));
    eventually("the worker has a new certificate", || async {
        if serial() != before[1].serial { Ok(()) } else { Err("the old one".into()) }
    })
    .await;
    cluster.all_ready(2).await;
    assert_eq!(sessions(), 1, "the session of the worker was broken by the renewal");
}

#[tokio::test]
async fn a_cluster_outlives_its_first_certificates() {
    let spec = ClusterSpec { cert_expiry: HOUR * 2, ..ClusterSpec::default() };
    let cluster = Cluster::with(2, 1, spec).await;
    let before: Vec<_> = cluster.hosts.iter().map(|h| h.credentials().identity().unwrap()).collect();
    cluster.clock.advance(Duration::from_secs(97 * 60));
    for (host, before) in cluster.hosts.iter().zip(&before) {
        eventually(&format!("{} has a new certificate", host.name), || async {
            let now = host.credentials().identity().map_err(|e| e.to_string())?;
            if now.expires > before.expires { Ok(()) } else { Err("the old one".into()) }
        })
        .await;
    }
    cluster.clock.advance(Duration::from_secs(50 * 60));
    cluster.all_ready(3).await;
}

/// The cluster was off for longer than a certificate lives, or its clocks jumped; later the clocks are right
/// again.
#[tokio::test]
async fn a_cluster_outlives_certificates_that_have_all_expired() {
    let mut cluster = Cluster::with(3, 2, ClusterSpec::default()).await;
    cluster.expect_log(&[
        "certificate",
        "node maintenance failed",
        "expired",
        "was removed from the cluster",
    ]);
    cluster.host_mut("w2").kill().await;
    let reference = cluster.host("w2").credentials().identity().unwrap().node.to_string();
    cluster.any().control().remove_node(v1::RemoveNodeRequest { reference, force: true }).await.unwrap();
    let year = HOUR * 24 * 365;
    cluster.clock.advance(year);
    for host in cluster.hosts.iter().filter(|host| host.name != "w2") {
        eventually(&format!("{} has a certificate that is good", host.name), || async {
            let own = host.credentials().identity().map_err(|e| e.to_string())?;
            if own.expires > cluster.clock.now() { Ok(()) } else { Err("it has run out".into()) }
        })
        .await;
    }
    cluster.all_ready(4).await;
    cluster.host_mut("w2").start().await;
    eventually("the removed worker says what to do", || async {
        let error = cluster.host("w2").info().await.error;
        if error.contains("`swarmctl leave`") { Ok(()) } else { Err(error) }
    })
    .await;
    cluster.clock.go_back(year);
    cluster.all_ready(4).await;
}

pub(crate) async fn set_role(cluster: &Cluster, name: &str, role: v1::Role) -> Result<(), tonic::Status> {
    let mut control = cluster.any().control();
    let entry = control.get_node(v1::GetNodeRequest { reference: name.into() }).await?;
    let node = entry.into_inner().entry.unwrap().node.unwrap();
    let spec = v1::NodeSpec { role: role.into(), ..node.spec.unwrap() };
    let version = node.meta.unwrap().version;
    control.update_node(v1::UpdateNodeRequest { node_id: node.id, version, spec: Some(spec) }).await?;
    Ok(())
}

async fn becomes(cluster: &Cluster, name: &str, role: Role) {
    eventually(&format!("{name} is a {role}"), || async {
        let host = cluster.host(name);
        let cert = host.credentials().identity().map_err(|e| e.to_string())?.role;
        let serves = host.info().await.is_manager;
        if cert == role && serves == (role == Role::Manager) {
            Ok(())
        } else {
            Err(format!("{cert}, manager: {serves}"))
        }
    })
    .await;
}

#[tokio::test]
async fn promotion_and_demotion_change_the_certificate() {
    let cluster = Cluster::start(1, 2).await;
    for name in ["w1", "w2"] {
        set_role(&cluster, name, v1::Role::Manager).await.unwrap();
        becomes(&cluster, name, Role::Manager).await;
    }
    eventually("three managers are reachable", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        let managers = nodes.iter().filter(|n| n.manager.is_some() && is_ready(n)).count();
        if managers == 3 { Ok(()) } else { Err(format!("{managers}")) }
    })
    .await;
    // The promoted node answers like any other.
    let nodes = cluster.host("w1").control().list_nodes(v1::ListNodesRequest {}).await.unwrap();
    assert_eq!(nodes.into_inner().nodes.len(), 3);
    let old = cluster.host("w1").credentials();
    set_role(&cluster, "w1", v1::Role::Worker).await.unwrap();
    becomes(&cluster, "w1", Role::Worker).await;
    let refused = cluster.host("w1").control().list_nodes(v1::ListNodesRequest {}).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(refused.message().contains("not a swarm manager"), "{refused:?}");
    assert!(!cluster.host("w1").state_dir().join("manager").exists(), "the log of a former manager is gone");
    // The certificate from its time as a manager has not expired yet, but is not accepted any more.
    let clock: std::sync::Arc<dyn swarm_types::time::Clock> = cluster.clock.clone();
    let addr = cluster.hosts[0].addr();
    let channel = swarm_tests::harness::wire::with_certificate(&addr, old, clock).await.unwrap();
    for path in ["/swarm.v1.Control/GetJoinTokens", "/swarm.v1.Raft/Step", "/swarm.v1.Raft/JoinGroup"] {
        let status = swarm_tests::harness::wire::call(&channel, path).await;
        assert_eq!(status.code(), Code::PermissionDenied, "{path}: {status:?}");
        assert!(status.message().contains("no longer a manager"), "{path}: {status:?}");
    }
    cluster.all_ready(3).await;
}

/// Returns the number of members of the Raft group, and of those that the leader reaches.
async fn group(cluster: &Cluster) -> (u64, u64) {
    let info = cluster.any().info().await;
    let nodes = cluster.nodes().await.expect("the nodes");
    let managers = nodes.iter().filter(|n| n.manager.as_ref().is_some_and(|m| m.reachable)).count();
    (info.manager_count, managers as u64)
}

#[tokio::test]
async fn a_demotion_in_the_middle_of_a_promotion_leaves_no_stray_in_the_group() {
    let cluster = Cluster::start(1, 1).await;
    cluster.expect_log(&["this manager does not vote yet"]);
    for wait_ms in [0, 5, 20, 40, 80, 160] {
        set_role(&cluster, "w1", v1::Role::Manager).await.unwrap();
        // Each round demotes at another moment of the promotion.
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        eventually("the demotion is taken", || async {
            set_role(&cluster, "w1", v1::Role::Worker).await.map_err(|e| e.message().to_owned())
        })
        .await;
        becomes(&cluster, "w1", Role::Worker).await;
        eventually("one manager is left, and it can write", || async {
            let (members, reachable) = group(&cluster).await;
            if (members, reachable) == (1, 1) { Ok(()) } else { Err(format!("{members}, {reachable} heard")) }
        })
        .await;
    }
    cluster.all_ready(2).await;
}

#[tokio::test]
async fn a_leader_that_is_demoted_hands_over() {
    let cluster = Cluster::start(3, 0).await;
    let leader = cluster.leader().await;
    set_role(&cluster, &leader, v1::Role::Worker).await.unwrap();
    becomes(&cluster, &leader, Role::Worker).await;
    let next = cluster.leader().await;
    assert_ne!(next, leader);
    let nodes =
        cluster.host(&next).control().list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner().nodes;
    assert_eq!(nodes.iter().filter(|n| n.manager.is_some()).count(), 2);
}

/// Workers connect to managers and listen on no port. A worker that comes back and knows only a former manager
/// must learn the current ones from it.
#[tokio::test]
async fn returning_worker_finds_the_managers_through_a_former_one() {
    let mut cluster = Cluster::with(1, 2, ClusterSpec::default()).await;
    cluster.host_mut("w1").kill().await;
    eventually("its absence is seen", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        let ready = nodes.iter().filter(|n| is_ready(n)).count();
        if ready == 2 { Ok(()) } else { Err(format!("{ready} are ready")) }
    })
    .await;
    set_role(&cluster, "w2", v1::Role::Manager).await.unwrap();
    becomes(&cluster, "w2", Role::Manager).await;
    eventually("m1 may be demoted", || async {
        set_role(&cluster, "m1", v1::Role::Worker).await.map_err(|e| e.message().to_owned())
    })
    .await;
    becomes(&cluster, "m1", Role::Worker).await;
    // m1 still knows that it was a manager.
    cluster.host_mut("m1").stop().await;
    cluster.host_mut("m1").start().await;
    cluster.host_mut("w1").start().await;
    eventually("all are ready", || async {
        let answer = cluster.host("w2").control().list_nodes(v1::ListNodesRequest {}).await;
        let nodes = answer.map_err(|e| e.to_string())?.into_inner().nodes;
        let ready = nodes.iter().filter(|n| is_ready(n)).count();
        if ready == 3 { Ok(()) } else { Err(format!("{ready} of 3")) }
    })
    .await;
    // m1 may become a manager again, on the port where it answered as a former one.
    let nodes = cluster.host("w2").control().list_nodes(v1::ListNodesRequest {}).await.unwrap();
    let m1 = nodes.into_inner().nodes.into_iter().filter_map(|n| n.node);
    let m1 = m1.into_iter().find(|n| n.description.as_ref().is_some_and(|d| d.hostname == "m1")).unwrap();
    let spec = v1::NodeSpec { role: v1::Role::Manager.into(), ..m1.spec.unwrap() };
    let update =
        v1::UpdateNodeRequest { node_id: m1.id, version: m1.meta.unwrap().version, spec: Some(spec) };
    cluster.host("w2").control().update_node(update).await.unwrap();
    becomes(&cluster, "m1", Role::Manager).await;
    cluster.all_ready(3).await;
}

#[tokio::test]
async fn quorum_is_not_given_away() {
    let mut cluster = Cluster::start(3, 0).await;
    let away = cluster.follower().await;
    cluster.host_mut(&away).kill().await;
    let present = cluster.follower().await;
    eventually("its absence is seen", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        let gone = nodes.iter().filter(|n| n.manager.as_ref().is_some_and(|m| !m.reachable)).count();
        if gone == 1 { Ok(()) } else { Err(format!("{gone}")) }
    })
    .await;
    let refused = set_role(&cluster, &present, v1::Role::Worker).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(refused.message().contains("quorum"), "{refused:?}");
    // The manager that is away may be demoted.
    set_role(&cluster, &away, v1::Role::Worker).await.unwrap();
    let only_leader = |n: &v1::NodeEntry| n.manager.is_some();
    eventually("two managers are left", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        let managers = nodes.iter().filter(|n| only_leader(n)).count();
        if managers == 2 { Ok(()) } else { Err(format!("{managers}")) }
    })
    .await;
    // The manager comes back and finds that it is a worker.
    cluster.host_mut(&away).start().await;
    becomes(&cluster, &away, Role::Worker).await;
}

/// Otherwise the group would still count the manager, and a second failure would cost the majority.
#[tokio::test]
async fn a_manager_that_leaves_by_force_is_not_counted_any_more() {
    let cluster = Cluster::start(3, 0).await;
    let leader = cluster.leader().await;
    let id = cluster.host(&leader).info().await.node_id;
    cluster.host(&leader).local().leave(v1::LeaveRequest { force: true }).await.unwrap();
    let next = cluster.hosts.iter().find(|host| host.name != leader).unwrap();
    eventually("two managers are left, and the third can be removed", || async {
        let reference = id.clone();
        let removed = next.control().remove_node(v1::RemoveNodeRequest { reference, force: false }).await;
        removed.map(drop).map_err(|e| e.message().to_owned())
    })
    .await;
    let nodes = next.control().list_nodes(v1::ListNodesRequest {}).await.unwrap().into_inner().nodes;
    assert_eq!(nodes.iter().filter(|n| n.manager.is_some()).count(), 2);
}

/// The manager still has the log of its former group, and a Raft id that is never used again.
#[tokio::test]
async fn a_manager_that_was_demoted_and_promoted_while_it_was_away_joins_anew() {
    let mut cluster = Cluster::start(3, 0).await;
    let away = cluster.follower().await;
    cluster.host_mut(&away).kill().await;
    let members = async |cluster: &Cluster, expected| {
        eventually("the group has its members", || async {
            let info = cluster.host(&cluster.leader().await).info().await;
            if info.manager_count == expected { Ok(()) } else { Err(format!("{}", info.manager_count)) }
        })
        .await;
    };
    eventually("it may be demoted", || async {
        set_role(&cluster, &away, v1::Role::Worker).await.map_err(|e| e.message().to_owned())
    })
    .await;
    members(&cluster, 2).await;
    eventually("it may be promoted", || async {
        set_role(&cluster, &away, v1::Role::Manager).await.map_err(|e| e.message().to_owned())
    })
    .await;
    cluster.host_mut(&away).start().await;
    members(&cluster, 3).await;
    cluster.all_ready(3).await;
}

#[tokio::test]
async fn leaving_ends_everything_of_a_node() {
    let mut cluster = Cluster::start(1, 1).await;
    let spec = swarm_tests::harness::service("web", "nginx", 2);
    cluster.any().control().create_service(v1::CreateServiceRequest { spec: Some(spec) }).await.unwrap();
    eventually("one runs there", || async {
        let n = cluster.host("w1").running_tasks().len();
        if n == 1 { Ok(()) } else { Err(format!("{n}")) }
    })
    .await;
    cluster.host("w1").local().leave(v1::LeaveRequest { force: false }).await.unwrap();
    assert_eq!(cluster.host("w1").info().await.state, "inactive");
    assert!(cluster.host("w1").running_tasks().is_empty());
    eventually("the other node has both", || async {
        let n = cluster.hosts[0].running_tasks().len();
        if n == 2 { Ok(()) } else { Err(format!("{n}")) }
    })
    .await;
    // The last manager leaves only with `force`.
    let refused = cluster.hosts[0].local().leave(v1::LeaveRequest { force: false }).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert!(refused.message().contains("last manager"), "{refused:?}");
    // A machine that left may join again, as a new node.
    let token = cluster.tokens().await.worker;
    let addr = cluster.hosts[0].addr();
    let w1 = cluster.host_mut("w1");
    assert!(w1.join(&token, &[addr]).await.unwrap().joined);
    eventually("it is there twice: once down, once ready", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        let ready = nodes.iter().filter(|n| is_ready(n)).count();
        if (nodes.len(), ready) == (3, 2) {
            Ok(())
        } else {
            Err(format!("{} nodes, {ready} ready", nodes.len()))
        }
    })
    .await;
}

/// Most managers are lost for good: a remaining one continues with the whole state, and others can join it.
#[tokio::test]
async fn a_manager_goes_on_alone() {
    let mut cluster = Cluster::with(3, 1, ClusterSpec::default()).await;
    cluster.expect_log(&["cluster continues with this manager only", "cannot be reached", "node is down"]);
    let force = || v1::InitRequest { force_new_cluster: true, ..v1::InitRequest::default() };
    let create =
        |name: &str, replicas| v1::CreateServiceRequest { spec: Some(service(name, "app:1", replicas)) };
    cluster.any().control().create_service(create("web", 4)).await.unwrap();
    let refused = cluster.host("m1").local().init(force()).await.unwrap_err();
    assert!(refused.message().contains("still have a quorum"), "{refused}");
    let refused = cluster.host("w1").local().init(force()).await.unwrap_err();
    assert!(refused.message().contains("not a manager"), "{refused}");

    let before = cluster.tokens().await;
    let own_id = cluster.host("m1").info().await.node_id;
    for lost in ["m2", "m3"] {
        cluster.host_mut(lost).kill().await;
    }
    // At once, while m1 still knows a leader.
    let answer = cluster.host("m1").local().init(force()).await.unwrap().into_inner();
    assert_eq!((answer.node_id, answer.warnings.len()), (own_id, 1));
    assert_eq!(answer.worker_token, before.worker);
    eventually("the tasks run on what is left", || async {
        let running: usize = ["m1", "w1"].iter().map(|host| cluster.host(host).running_tasks().len()).sum();
        if running == 4 { Ok(()) } else { Err(format!("{running} of 4")) }
    })
    .await;
    cluster.any().control().create_service(create("more", 1)).await.unwrap();

    // A former manager that comes back is a worker, and can be promoted again.
    cluster.host_mut("m2").start().await;
    becomes(&cluster, "m2", Role::Worker).await;
    cluster.all_ready(3).await;
    set_role(&cluster, "m2", v1::Role::Manager).await.unwrap();
    becomes(&cluster, "m2", Role::Manager).await;
    let again = cluster.host("m1").local().init(force()).await.unwrap_err();
    assert!(again.message().contains("still have a quorum"), "{again}");
}
