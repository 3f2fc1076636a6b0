//! Metrics of managers and workers, as Prometheus reads them.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use swarm_proto::v1;
use swarm_tests::harness::{Cluster, eventually, patient, service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Returns status and body.
async fn get(addr: SocketAddr, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
}

#[tokio::test]
async fn every_node_has_metrics_and_the_leader_those_of_the_cluster() {
    let cluster = Cluster::with(1, 1, patient()).await;
    let (status, manager) = get(cluster.host("m1").metrics_addr(), "/metrics").await;
    assert_eq!(status, "200");
    for line in ["swarm_node_manager 1", "swarm_manager_leader 1", "swarm_manager_nodes{state=\"ready\"} 2"] {
        assert!(manager.lines().any(|found| found == line), "{line} is not in:\n{manager}");
    }
    let (_, worker) = get(cluster.host("w1").metrics_addr(), "/metrics").await;
    assert!(worker.contains("\nswarm_node_manager 0\n") && worker.contains("node_name=\"w1\""), "{worker}");
    assert!(!worker.contains("swarm_manager_"), "{worker}");
    // These nodes listen on loopback addresses, which are no targets for other machines.
    assert_eq!(get(cluster.host("m1").metrics_addr(), "/metrics/targets").await, ("200".into(), "[]".into()));
    assert_eq!(get(cluster.host("w1").metrics_addr(), "/metrics/targets").await.0, "404");
}

/// Returns the value of a series; `None` if the manager has no such series.
async fn value(cluster: &Cluster, host: &str, series: &str) -> Option<f64> {
    let (_, page) = get(cluster.host(host).metrics_addr(), "/metrics").await;
    page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

async fn deploy(cluster: &Cluster, host: &str, name: &str) {
    let request = v1::CreateServiceRequest { spec: Some(service(name, "web:1", 2)) };
    cluster.host(host).control().create_service(request).await.unwrap();
}

#[tokio::test]
async fn managers_show_raft_calls_and_starts() {
    let mut cluster = Cluster::with(3, 1, patient()).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    deploy(&cluster, &follower, "web").await;
    let missing = v1::GetServiceRequest { reference: "missing".into() };
    cluster.host(&leader).control().get_service(missing).await.unwrap_err();
    for (host, series, expected) in [
        (&leader, "swarm_task_start_duration_seconds_count", 2.0),
        (&follower, "swarm_task_start_duration_seconds_count", 0.0),
        (&leader, "swarm_manager_connected_agents", 4.0),
        (&follower, "swarm_manager_connected_agents", 0.0),
        (&leader, r#"swarm_manager_requests_total{code="OK",method="Control/CreateService"}"#, 1.0),
        (&follower, r#"swarm_manager_requests_total{code="OK",method="Control/CreateService"}"#, 1.0),
        (&leader, r#"swarm_manager_requests_total{code="NotFound",method="Control/GetService"}"#, 1.0),
        (&leader, r#"swarm_manager_request_duration_seconds_count{method="Control/GetService"}"#, 1.0),
    ] {
        eventually(series, || async {
            let found = value(&cluster, host, series).await;
            if found == Some(expected) { Ok(()) } else { Err(format!("{host} has {found:?}")) }
        })
        .await;
    }
    for name in ["raft_commit", "raft_fsync", "manager_pass"] {
        assert!(
            value(&cluster, &leader, &format!("swarm_{name}_duration_seconds_sum")).await > Some(0.0),
            "{name}"
        );
    }
    let changes = value(&cluster, &follower, "swarm_raft_leader_changes_total").await;
    let id = cluster.host(&leader).info().await.node_id;
    cluster.host_mut(&leader).stop().await;
    let next = cluster.leader().await;
    deploy(&cluster, &next, "other").await;
    let lag = format!(r#"swarm_raft_follower_lag_entries{{follower_id="{id}",follower_name="{leader}"}}"#);
    assert!(value(&cluster, &next, &lag).await > Some(0.0));
    let counted = || async {
        let now = value(&cluster, &follower, "swarm_raft_leader_changes_total").await;
        if now > changes { Ok(()) } else { Err(format!("{now:?}")) }
    };
    eventually("the next leader to be counted", counted).await;
}

#[tokio::test]
#[ignore = "needs promtool"]
async fn prometheus_accepts_the_control_plane_and_its_rules() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let (_, page) = get(cluster.host(&cluster.leader().await).metrics_addr(), "/metrics").await;
    let rules = std::fs::read_to_string("../deploy/metrics/rules.yaml").unwrap();
    let words = rules.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let read: Vec<&str> = words.filter(|word| word.starts_with("swarm_raft_")).collect();
    assert!(!read.is_empty() && read.iter().all(|name| page.contains(&format!("\n{name}"))), "{read:?}");
    // The test of the whole page lists the names of Docker and node_exporter that promtool complains about.
    let families = [
        "swarm_raft_",
        "swarm_task_",
        "swarm_manager_request",
        "swarm_manager_pass",
        "swarm_manager_connected",
    ];
    let own: Vec<&str> =
        page.lines().filter(|line| families.iter().any(|name| line.contains(name))).collect();
    assert_eq!(own.iter().filter(|line| line.starts_with("# TYPE")).count(), 9, "{page}");
    let mut check =
        Command::new("promtool").args(["check", "metrics"]).stdin(Stdio::piped()).spawn().unwrap();
    writeln!(check.stdin.take().unwrap(), "{}", own.join("\n")).unwrap();
    assert!(check.wait().unwrap().success());
    let tested =
        Command::new("promtool").args(["test", "rules", "../deploy/metrics/rules_test.yaml"]).status();
    assert!(tested.unwrap().success());
}
