//! The cluster of the previous release, whose manager is upgraded before its worker.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::time::Duration;

use swarm_identity::csr::NodeKey;
use swarm_proto::v1;
use swarm_tests::harness::{Cluster, eventually, service, wire};
use swarm_types::cluster::version::Version;
use swarm_types::node::Node;
use tonic::Status;

use super::{RELEASES, Recorded, W1, stopped_cluster};
use crate::backup::{backup, restore};

const OLD: Version = Version::PREVIOUS;
const NEW: Version = Version::CURRENT;

async fn half_upgraded() -> (TcpListener, Cluster) {
    let recorded = Recorded::open(&Path::new(RELEASES).join(format!("{OLD}/recorded.tar.gz")));
    let (lock, mut cluster) = stopped_cluster(&recorded).await;
    cluster.host("w1").executor.set_version(OLD);
    let loopback = Vec::from([W1.parse::<SocketAddr>().unwrap().ip()]);
    let networks = cluster.host("w1").executor.fake_networks();
    networks.change_status(|status| status.description.host_addrs.clone_from(&loopback));
    for host in ["w1", "m1"] {
        cluster.host_mut(host).start().await;
    }
    // A restored manager would call the recorded addresses, which are not ours any more.
    eventually("both nodes have described themselves", async || {
        let entries = cluster.nodes().await.map_err(|e| e.to_string())?;
        let nodes = entries.into_iter().map(|entry| Node::try_from(entry.node.unwrap()).unwrap());
        let addrs = Vec::from_iter(nodes.flat_map(|node| node.description.network.host_addrs));
        (addrs == loopback).ok_or_else(|| format!("{addrs:?}"))
    })
    .await;
    (lock, cluster)
}

pub(super) async fn until_version(cluster: &Cluster, via: &str, version: Version) {
    eventually("the cluster has the version", async || {
        let shown = cluster.host(via).info().await.level.map(|level| level.level);
        (shown == Some(version.0)).ok_or_else(|| format!("{shown:?}"))
    })
    .await;
}

async fn install(cluster: &mut Cluster, host: &str, version: Version) {
    cluster.host_mut(host).stop().await;
    cluster.host(host).executor.set_version(version);
    cluster.host_mut(host).start().await;
}

/// Runs `swarmctl` on a host. Returns its output, as an error if it fails.
pub(super) async fn swarmctl(cluster: &Cluster, host: &str, words: &str) -> Result<String, String> {
    let config = tempfile::tempdir().unwrap();
    let mut command = tokio::process::Command::new(crate::stacks::swarmctl());
    command.arg(format!("--host=unix://{}", cluster.host(host).socket().display()));
    command.args(words.split(' ')).current_dir(&config).env("SWARM_CONFIG_DIR", config.path());
    let output = command.output().await.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// Returns the results of calls that need the new version, from a client that does not check them itself.
async fn new_calls(cluster: &Cluster) -> [Result<(), Status>; 3] {
    let mut control = cluster.any().control();
    let stored = control.get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner().cluster.unwrap();
    let spec = stored.spec.map(|spec| v1::ClusterSpec { published_ports_chosen: Some(true), ..spec });
    let field =
        v1::UpdateClusterRequest { version: stored.meta.unwrap().version, spec, ..Default::default() };
    let field = control.update_cluster(field).await.map(drop);
    let port = v1::Port { target: 80, published: 9999, host_ip: "0.0.0.0".into(), ..Default::default() };
    let endpoint = Some(v1::EndpointSpec { ports: vec![port], ..Default::default() });
    let spec = Some(v1::ServiceSpec { endpoint, ..service("wildcard", "demo:1", 0) });
    let value = control.create_service(v1::CreateServiceRequest { spec }).await.map(drop);
    let csr = NodeKey::generate().unwrap().request().unwrap().into();
    let request = v1::IssueAdminCertificateRequest {
        name: "bob".into(),
        rights: "operator".into(),
        csr,
        ..Default::default()
    };
    [field, value, control.issue_admin_certificate(request).await.map(drop)]
}

#[tokio::test]
async fn new_settings_and_protections_wait_for_the_last_node() {
    let (_lock, mut cluster) = half_upgraded().await;
    let step = format!(" needs swarmd {NEW} on all nodes: upgrade or remove w1");
    let subjects = [
        "ClusterSpec.published_ports_chosen",
        "a port on 0.0.0.0 or [::]",
        "an operator without host access",
    ];
    for (result, subject) in new_calls(&cluster).await.into_iter().zip(subjects) {
        assert_eq!(result.unwrap_err().message(), format!("{subject}{step}"));
    }
    let refusal = swarmctl(&cluster, "m1", "admin-cert bob --role operator --host-access -o bob.pem").await;
    assert!(refusal.unwrap_err().contains(&format!("IssueAdminCertificateRequest.host_access{step}")));
    assert!(swarmctl(&cluster, "m1", "node ls").await.unwrap().contains(&step));
    for line in
        ["update --task-history-limit 3", "service update -d --label-add a=b web", "service rollback -d web"]
    {
        swarmctl(&cluster, "m1", line).await.unwrap();
    }

    install(&mut cluster, "w1", NEW).await;
    until_version(&cluster, "m1", NEW).await;
    new_calls(&cluster).await.into_iter().for_each(Result::unwrap);
    let record = cluster.host("m1").state_dir().join("node.json");
    eventually("the previous release would refuse the directory", async || {
        let text = std::fs::read_to_string(&record).unwrap();
        text.contains(&format!(r#""requires_newer_swarmd": {}"#, NEW.0)).ok_or(text)
    })
    .await;
}

#[tokio::test]
async fn the_refusal_of_an_older_node_or_client_names_the_step() {
    let mut cluster = Cluster::start(1, 1).await;
    let refusal =
        format!("node w1 runs swarmd {OLD}, but the cluster needs {NEW}: install it with swarmctl upgrade");
    cluster.expect_log(&[&refusal, "node is down"]);
    install(&mut cluster, "w1", OLD).await;
    for (host, line) in [("w1", "info"), ("m1", "node ls")] {
        eventually("the refusal is shown", async || {
            let shown = swarmctl(&cluster, host, line).await?;
            shown.contains(&refusal).ok_or(shown)
        })
        .await;
    }
    install(&mut cluster, "w1", NEW).await;
    cluster.all_ready(2).await;

    let (addr, token) = (cluster.any().addr(), cluster.tokens().await.worker);
    let channel = wire::without_certificate(&addr, &token.parse().unwrap(), cluster.clock.clone()).await;
    let join = v1::JoinClusterRequest { token, level: OLD.0, ..Default::default() };
    let joined = v1::ca_client::CaClient::new(channel.unwrap()).join_cluster(join).await;
    assert_eq!(
        joined.unwrap_err().message(),
        format!("this node runs swarmd {OLD}, but the cluster needs {NEW}: install it first")
    );

    let mut control = cluster.any().control();
    let spec = |sender_level| Some(v1::ServiceSpec { sender_level, ..service("web", "demo:1", 0) });
    let created =
        control.create_service(v1::CreateServiceRequest { spec: spec(0) }).await.unwrap().into_inner();
    for (level, is_accepted) in [(0, false), (6, false), (OLD.0, true)] {
        let read = control.get_service(v1::GetServiceRequest { reference: "web".into() }).await.unwrap();
        let version = read.into_inner().entry.unwrap().service.unwrap().meta.unwrap().version;
        let service_id = created.service_id.clone();
        let update =
            v1::UpdateServiceRequest { service_id, version, spec: spec(level), ..Default::default() };
        let why = control.update_service(update).await.err().map(|status| status.message().to_owned());
        assert!(
            why.as_ref().map_or(is_accepted, |why| !is_accepted && why.contains("upgrade swarmctl")),
            "{level}: {why:?}"
        );
    }
}

#[tokio::test]
async fn a_backup_from_before_the_rise_keeps_older_workers_and_lets_an_admin_confirm_users() {
    let (_lock, mut cluster) = half_upgraded().await;
    let (keys, file) = backup(cluster.any().control()).await;
    cluster.host_mut("m1").kill().await;
    cluster.add("m2").await;
    eventually("the worker can be called", async || {
        cluster.clock.advance(Duration::from_secs(1));
        tokio::net::TcpStream::connect(W1).await.map(drop).map_err(|e| e.to_string())
    })
    .await;
    assert_eq!(restore(&cluster, "m2", &keys, &file).await.unwrap().nodes_back, 1);
    swarmctl(&cluster, "m2", "node rm --force m1").await.unwrap();
    swarmctl(&cluster, "m2", "admin-cert --confirm alice").await.unwrap();
    assert!(swarmctl(&cluster, "m2", "node promote w1").await.unwrap_err().contains("upgrade it first"));
    assert_eq!(cluster.host("m2").info().await.level.unwrap().level, OLD.0);
    install(&mut cluster, "w1", NEW).await;
    until_version(&cluster, "m2", NEW).await;
}
