//! Permissions: every RPC over real TLS with every kind of certificate, and the answers to strangers, removed
//! nodes and attackers.

use std::sync::Arc;
use std::time::Duration;

use swarm_identity::ca::{Grant, RootCa};
use swarm_identity::credentials::{Credentials, certs_from_pem};
use swarm_identity::csr::NodeKey;
use swarm_identity::role::Role;
use swarm_identity::token::JoinToken;
use swarm_proto::callers::{Caller, ROLES};
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::session_message::Message;
use swarm_tests::harness::{Cluster, eventually, service, wire};
use swarm_types::task::state::TaskState;
use swarm_types::time::Clock;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Returns the credentials of an admin of `cluster`.
async fn admin(cluster: &Cluster, ttl: Duration) -> Credentials {
    let key = NodeKey::generate().unwrap();
    let request = v1::IssueAdminCertificateRequest {
        csr: key.request().unwrap().into(),
        name: "alice".into(),
        ttl_ms: u64::try_from(ttl.as_millis()).unwrap(),
        ..Default::default()
    };
    let answer = cluster.any().control().issue_admin_certificate(request).await.unwrap().into_inner();
    let chain = certs_from_pem(&answer.cert_pem).unwrap();
    Credentials { key, chain, roots: certs_from_pem(&answer.root_cert_pem).unwrap() }
}

const HOUR: Duration = Duration::from_secs(3600);

/// Returns true if the caller may not make this call at all.
fn refused(status: &Status) -> bool {
    let words = ["needs a certificate", "is not allowed to call", "is not for users"];
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
        && words.iter().any(|w| status.message().contains(w))
}

fn never_reached(status: &Status) -> bool {
    status.code() == Code::Unknown && status.message().starts_with("transport")
}

#[tokio::test]
async fn every_rpc_asks_for_the_role_in_the_certificate() {
    let cluster = Cluster::start(2, 1).await;
    let clock: Arc<dyn Clock> = cluster.clock.clone();
    let token: JoinToken = cluster.tokens().await.worker.parse().unwrap();
    let follower = cluster.follower().await;
    let leader = cluster.leader().await;
    let manager = cluster.host(&follower).credentials();
    let worker = cluster.host("w1").credentials();
    let admin = admin(&cluster, HOUR).await;
    for at in [&leader, &follower] {
        let addr = cluster.host(at).addr();
        let connect = |credentials| wire::with_certificate(&addr, credentials, clock.clone());
        let callers: [(Caller, Channel); 4] = [
            (Caller::Anyone, wire::without_certificate(&addr, &token, clock.clone()).await.unwrap()),
            (Caller::Worker, connect(worker.clone()).await.unwrap()),
            (Caller::Manager, connect(manager.clone()).await.unwrap()),
            (Caller::Admin, connect(admin.clone()).await.unwrap()),
        ];
        for (path, allowed) in ROLES {
            for (caller, channel) in &callers {
                let status = wire::call(channel, path).await;
                assert!(!never_reached(&status), "{path} as {caller:?} at {at}: {status:?}");
                assert_eq!(
                    refused(&status),
                    !allowed.contains(caller),
                    "{path} as {caller:?} at {at}: {status:?}"
                );
                // A remote admin is not the owner of the machine.
                let is_admin = *caller == Caller::Admin && allowed.contains(caller);
                if path.starts_with("/swarm.v1.LocalNode/") && is_admin {
                    let is_open = path.ends_with("/Info") || path.ends_with("/ListBackups");
                    let code = if is_open { Code::Ok } else { Code::Unimplemented };
                    assert_eq!(status.code(), code, "{path}: {status:?}");
                }
            }
        }
        for (caller, channel) in &callers {
            let status = wire::call(channel, "/swarm.v1.Control/NoSuchRpc").await;
            assert!(refused(&status), "an unknown RPC as {caller:?}: {status:?}");
        }
    }
}

#[tokio::test]
async fn a_revoked_admin_is_refused_by_every_manager() {
    let cluster = Cluster::start(2, 0).await;
    let clock: Arc<dyn Clock> = cluster.clock.clone();
    let lost = admin(&cluster, HOUR).await;
    let addrs = [cluster.leader().await, cluster.follower().await].map(|name| cluster.host(&name).addr());
    let list = async |credentials: &Credentials, addr: &str| {
        let channel = wire::with_certificate(addr, credentials.clone(), clock.clone()).await.unwrap();
        ControlClient::new(channel).list_nodes(v1::ListNodesRequest {}).await.map(drop)
    };
    for addr in &addrs {
        list(&lost, addr).await.unwrap();
    }
    let revoke = v1::UpdateClusterRequest { revoke_admin: "alice".into(), ..Default::default() };
    cluster.any().control().update_cluster(revoke).await.unwrap();
    for addr in &addrs {
        eventually("it is refused", async || match list(&lost, addr).await {
            Err(status) if status.message() == "the certificate of admin alice was revoked" => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }
    let again = admin(&cluster, HOUR).await;
    for addr in &addrs {
        list(&again, addr).await.unwrap();
    }
}

/// Nodes, tokens and admins follow to the next certificate authority; certificates of the old one are worth nothing then.
#[tokio::test]
async fn all_nodes_follow_to_another_authority() {
    let cluster = Cluster::start(2, 1).await;
    let clock: Arc<dyn Clock> = cluster.clock.clone();
    let known = async || {
        let request = v1::GetClusterRequest {};
        cluster.any().control().get_cluster(request).await.unwrap().into_inner().cluster.unwrap()
    };
    let before = known().await;
    let lost = admin(&cluster, HOUR).await;
    let rotate = v1::UpdateClusterRequest { rotate_root: true, ..Default::default() };
    let begun = cluster.any().control().update_cluster(rotate).await.unwrap().into_inner().cluster.unwrap();
    assert_eq!(begun.root_cert_pem, before.root_cert_pem);
    assert_eq!(begun.next_root.unwrap().key_pem, "", "the key stays with the managers");
    eventually("the next authority is the only one", async || match known().await {
        now if now.next_root.is_none() && now.root_cert_pem != before.root_cert_pem => Ok(()),
        now => Err(format!("trusted by {:?}", now.next_root.map(|next| next.trusted_by))),
    })
    .await;
    let root = certs_from_pem(&known().await.root_cert_pem).unwrap();
    let names = [cluster.leader().await, cluster.follower().await, "w1".to_owned()];
    for name in &names {
        eventually("the node trusts nothing else", async || match cluster.host(name).credentials().roots {
            roots if roots == root => Ok(()),
            roots => Err(format!("{name} trusts {} authorities", roots.len())),
        })
        .await;
    }
    let token: JoinToken = cluster.tokens().await.worker.parse().unwrap();
    assert_eq!(token.digest(), swarm_identity::digest::Digest::of(&root[0]));
    let own = admin(&cluster, HOUR).await;
    for name in &names[..2] {
        let addr = cluster.host(name).addr();
        eventually("the old certificate is refused", async || {
            match wire::with_certificate(&addr, lost.clone(), clock.clone()).await {
                Err(_) => Ok(()),
                Ok(_) => Err(format!("{name} accepts it")),
            }
        })
        .await;
        let channel = wire::with_certificate(&addr, own.clone(), clock.clone()).await.unwrap();
        ControlClient::new(channel).list_nodes(v1::ListNodesRequest {}).await.unwrap();
    }
}

#[tokio::test]
async fn forged_forwarding_header_gives_no_rights() {
    let cluster = Cluster::start(2, 1).await;
    let clock: Arc<dyn Clock> = cluster.clock.clone();
    let token: JoinToken = cluster.tokens().await.worker.parse().unwrap();
    let worker = cluster.host("w1").credentials();
    for at in [cluster.leader().await, cluster.follower().await] {
        let addr = cluster.host(&at).addr();
        let anyone = wire::without_certificate(&addr, &token, clock.clone()).await.unwrap();
        let worker = wire::with_certificate(&addr, worker.clone(), clock.clone()).await.unwrap();
        for (caller, channel) in [(Caller::Anyone, anyone), (Caller::Worker, worker)] {
            for (path, allowed) in ROLES.iter().filter(|(_, allowed)| !allowed.contains(&caller)) {
                let mut mark = http::HeaderMap::new();
                mark.insert("swarm-forwarded", "1".parse().unwrap());
                let status = wire::call_with(&channel, path, mark, "\0\0\0\0\0".into()).await;
                assert!(refused(&status), "{path} as {caller:?} ({allowed:?}): {status:?}");
            }
        }
    }
}

#[tokio::test]
async fn strangers_and_the_expired_are_refused() {
    let cluster = Cluster::start(1, 0).await;
    let clock: Arc<dyn Clock> = cluster.clock.clone();
    let addr = cluster.hosts[0].addr();
    let own = cluster.hosts[0].credentials();
    let identity = own.identity().unwrap();

    // Another authority certifies the same key with the right name and purpose.
    let other = RootCa::create(clock.now()).unwrap();
    let grant =
        Grant { node: identity.node, role: Role::Manager, cluster: identity.cluster, ttl: HOUR, addr: None };
    let mut forged = other.credentials(NodeKey::generate().unwrap(), &grant, clock.now()).unwrap();
    let to_forger = wire::with_certificate(&addr, forged.clone(), clock.clone()).await;
    assert!(to_forger.is_err(), "the forger does not believe us either");
    // Now the client trusts the server, but the server must not trust the client. With TLS 1.3 the client
    // notices this at the first call.
    forged.roots.extend(own.roots.clone());
    if let Ok(channel) = wire::with_certificate(&addr, forged, clock.clone()).await {
        let status = wire::call(&channel, "/swarm.v1.Control/ListNodes").await;
        assert!(never_reached(&status), "{status:?}");
    }

    let short = admin(&cluster, HOUR).await;
    let open = wire::with_certificate(&addr, short.clone(), clock.clone()).await.unwrap();
    assert_eq!(wire::call(&open, "/swarm.v1.Control/ListNodes").await.code(), Code::Ok);
    cluster.clock.advance(HOUR * 2);
    let status = wire::call(&open, "/swarm.v1.Control/ListNodes").await;
    assert_eq!(status.code(), Code::Unauthenticated, "on a connection that is open: {status:?}");
    if let Ok(channel) = wire::with_certificate(&addr, short, clock.clone()).await {
        let status = wire::call(&channel, "/swarm.v1.Control/ListNodes").await;
        assert!(never_reached(&status), "{status:?}");
    }
}

#[tokio::test]
async fn a_removed_node_is_refused() {
    let mut cluster = Cluster::start(1, 1).await;
    cluster.expect_log(&["this node was removed from the cluster"]);
    let clock: Arc<dyn Clock> = cluster.clock.clone();
    let addr = cluster.hosts[0].addr();
    let worker = cluster.host("w1").credentials();
    let open = wire::with_certificate(&addr, worker.clone(), clock.clone()).await.unwrap();
    let id = worker.identity().unwrap().node.to_string();
    let before = wire::call(&open, "/swarm.v1.Dispatcher/Heartbeat").await;
    assert!(!before.message().contains("removed"), "{before:?}");
    let remove = |force| v1::RemoveNodeRequest { reference: id.clone(), force };
    let refused = cluster.any().control().remove_node(remove(false)).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    cluster.any().control().remove_node(remove(true)).await.unwrap();
    let again = wire::with_certificate(&addr, worker, clock.clone()).await.unwrap();
    for channel in [&open, &again] {
        for path in [
            "/swarm.v1.Dispatcher/Session",
            "/swarm.v1.Dispatcher/Heartbeat",
            "/swarm.v1.Ca/RenewCertificate",
        ] {
            let status = wire::call(channel, path).await;
            assert_eq!(status.code(), Code::PermissionDenied, "{path}: {status:?}");
            assert!(status.message().contains("was removed"), "{path}: {status:?}");
        }
    }
    eventually("it knows why", || async {
        let error = cluster.host("w1").info().await.error;
        if error.contains("was removed from the swarm") { Ok(()) } else { Err(error) }
    })
    .await;
    // A restart does not bring the node back either.
    let w1 = cluster.host_mut("w1");
    w1.kill().await;
    w1.start().await;
    eventually("the node is not in the list", || async {
        let nodes = cluster.nodes().await.map_err(|e| e.to_string())?;
        if nodes.len() == 1 { Ok(()) } else { Err(format!("{} nodes", nodes.len())) }
    })
    .await;
}

/// Worker w2, whose agent is stopped: the test sends messages in its place.
pub(crate) struct Sender {
    pub(crate) cluster: Cluster,
    pub(crate) id: String,
    pub(crate) client: DispatcherClient<Channel>,
    pub(crate) description: v1::NodeDescription,
}

impl Sender {
    pub(crate) async fn new() -> Sender {
        let mut cluster = Cluster::start(1, 2).await;
        let id = cluster.host("w2").info().await.node_id;
        let credentials = cluster.host("w2").credentials();
        cluster.host_mut("w2").kill().await;
        let (addr, clock) = (cluster.hosts[0].addr(), cluster.clock.clone());
        let client = DispatcherClient::new(wire::with_certificate(&addr, credentials, clock).await.unwrap());
        let mut sender = Sender { cluster, id, client, description: v1::NodeDescription::default() };
        sender.description = sender.entry().await.node.unwrap().description.unwrap();
        sender
    }

    async fn entry(&self) -> v1::NodeEntry {
        let request = v1::GetNodeRequest { reference: self.id.clone() };
        self.cluster.any().control().get_node(request).await.unwrap().into_inner().entry.unwrap()
    }

    async fn tasks(&self) -> Vec<v1::Task> {
        let answer = self.cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await;
        answer.unwrap().into_inner().tasks
    }

    /// Creates a global service, so that each node gets a task.
    async fn create_service(&self) {
        let mut spec = service("web", "nginx", 1);
        spec.mode = Some(v1::service_spec::Mode::Global(v1::GlobalMode::default()));
        let request = v1::CreateServiceRequest { spec: Some(spec) };
        self.cluster.any().control().create_service(request).await.unwrap();
    }

    async fn others_run(&self) {
        eventually("the other nodes run their tasks", async || {
            let runs = |task: &&v1::Task| {
                task.node_id != self.id
                    && task.status.as_ref().is_some_and(|s| s.state == TaskState::Running.number())
            };
            let running = self.tasks().await.iter().filter(runs).count();
            if running == 2 { Ok(()) } else { Err(format!("{running} run")) }
        })
        .await;
    }
}

/// Returns a text larger than an entry of the log may be.
fn large() -> String {
    "x".repeat(12 << 20)
}

fn not_yet<T>(found: Option<T>) -> Result<T, String> {
    found.ok_or_else(|| "not yet".to_owned())
}

#[tokio::test]
async fn a_node_with_a_description_that_is_too_large_is_refused_alone() {
    let mut w2 = Sender::new().await;
    w2.cluster.expect_log(&["node rejected: its description is too large"]);
    let mut description = w2.description.clone();
    description.engine_labels.insert("disk".into(), large());
    let request = v1::SessionRequest { description: Some(description), ..Default::default() };
    let refused = w2.client.session(request).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");
    assert!(refused.message().starts_with("description.engine_labels has 12582"), "{refused:?}");
    let shown = w2.entry().await.node.unwrap().status.unwrap().message;
    assert!(shown.contains("engine_labels"), "{shown}");
    w2.create_service().await;
    w2.others_run().await;
}

#[tokio::test]
async fn what_a_node_reports_is_cut_before_managers_keep_it() {
    let mut w2 = Sender::new().await;
    w2.cluster.expect_log(&["node has a problem with its networks"]);
    let request = v1::SessionRequest { description: Some(w2.description.clone()), ..Default::default() };
    let mut session = w2.client.session(request).await.unwrap().into_inner();
    let Some(Message::Registered(registered)) = session.message().await.unwrap().unwrap().message else {
        panic!("it begins with something else");
    };
    let session_id = registered.session_id;

    let problems = vec![v1::NetworkProblem { subject: "firewall".into(), text: large(), target: None }];
    let report =
        v1::UpdateNetworkStatusRequest { session_id: session_id.clone(), problems, ..Default::default() };
    w2.client.update_network_status(report).await.unwrap();
    eventually("the problem is listed, cut", async || {
        let problems = w2.entry().await.network_problems;
        not_yet(problems.into_iter().find(|p| p.subject == "firewall" && p.text.len() < 5000))
    })
    .await;

    w2.create_service().await;
    let own = eventually("the node has a task", async || {
        not_yet(w2.tasks().await.into_iter().find(|task| task.node_id == w2.id))
    })
    .await;
    let failed = v1::TaskStatus { state: TaskState::Failed.number(), err: large(), ..own.status.unwrap() };
    let updates = vec![v1::TaskStatusUpdate { task_id: own.id.clone(), status: Some(failed) }];
    w2.client.update_task_status(v1::UpdateTaskStatusRequest { session_id, updates }).await.unwrap();
    eventually("its error is stored, cut", async || {
        let task = w2.tasks().await.into_iter().find(|task| task.id == own.id);
        let err = task.and_then(|task| task.status).unwrap_or_default().err;
        not_yet((err.starts_with("xxx") && err.len() < 5000).then_some(()))
    })
    .await;
    w2.others_run().await;
}
