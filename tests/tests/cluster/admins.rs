//! Certificates of admins: what is open ends with them on every manager, and they are listed and renewed.

use std::sync::Arc;
use std::time::Duration;

use swarm_identity::credentials::{Credentials, certs_from_pem};
use swarm_identity::csr::NodeKey;
use swarm_identity::handshake;
use swarm_identity::tls::TlsIdentity;
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use swarm_tests::harness::{Cluster, PATIENCE, eventually, wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Status, Streaming};

const HOUR: Duration = Duration::from_secs(3600);

/// Issues a certificate; without a `ttl`, for the cluster's own time.
async fn admin(cluster: &Cluster, name: &str, ttl: Option<Duration>) -> Credentials {
    let key = NodeKey::generate().unwrap();
    let request = v1::IssueAdminCertificateRequest {
        csr: key.request().unwrap().into(),
        name: name.into(),
        ttl_ms: ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap()),
        ..Default::default()
    };
    let answer = cluster.any().control().issue_admin_certificate(request).await.unwrap().into_inner();
    complete(key, &answer)
}

fn complete(key: NodeKey, answer: &v1::IssueAdminCertificateResponse) -> Credentials {
    let [chain, roots] = [&answer.cert_pem, &answer.root_cert_pem].map(|pem| certs_from_pem(pem).unwrap());
    Credentials { key, chain, roots }
}

/// Calls and connections of an admin to a manager.
struct Open {
    watch: Streaming<v1::WatchMessage>,
    events: Streaming<v1::EventsResponse>,
    /// Answer of Docker's API that goes on, over HTTP/1.
    docker: tokio_rustls::client::TlsStream<TcpStream>,
    /// A connection without a call.
    idle: tokio_rustls::client::TlsStream<TcpStream>,
}

impl Open {
    async fn at(cluster: &Cluster, manager: &str, credentials: &Credentials) -> Open {
        let addr = cluster.host(manager).addr();
        let channel =
            wire::with_certificate(&addr, credentials.clone(), cluster.clock.clone()).await.unwrap();
        let mut control = ControlClient::new(channel);
        let watch = control.watch(v1::WatchRequest::default()).await.unwrap().into_inner();
        let request = v1::EventsRequest { follow: true, ..Default::default() };
        let events = control.events(request).await.unwrap().into_inner();
        let identity = TlsIdentity::new(credentials.clone(), cluster.clock.clone()).unwrap();
        let tcp = async || TcpStream::connect(&addr).await.unwrap();
        let (mut docker, _) = handshake::connect_for_docker(tcp().await, &identity, PATIENCE).await.unwrap();
        docker.write_all(b"GET /events HTTP/1.1\r\nHost: docker\r\n\r\n").await.unwrap();
        let mut head = [0; 15];
        docker.read_exact(&mut head).await.unwrap();
        assert_eq!(&head, b"HTTP/1.1 200 OK");
        let (idle, _) = handshake::connect(tcp().await, &identity, PATIENCE).await.unwrap();
        Open { watch, events, docker, idle }
    }

    /// Waits until all has ended, and returns the reasons.
    async fn ended(mut self) -> [Status; 2] {
        let ended = async {
            let watch = end(&mut self.watch).await;
            let events = end(&mut self.events).await;
            let mut rest = Vec::new();
            // A connection that is cut ends without the goodbye of TLS, which counts as an error.
            for mut stream in [self.docker, self.idle] {
                let _cut = stream.read_to_end(&mut rest).await;
            }
            [watch, events]
        };
        tokio::time::timeout(PATIENCE, ended).await.expect("all ends")
    }
}

async fn end<T>(stream: &mut Streaming<T>) -> Status {
    loop {
        match stream.message().await {
            Ok(Some(_)) => {}
            Ok(None) => return Status::ok("the stream ended without a reason"),
            Err(status) => return status,
        }
    }
}

#[tokio::test]
async fn what_an_admin_has_open_ends_with_the_certificate() {
    let cluster = Cluster::start(2, 0).await;
    let managers = [cluster.leader().await, cluster.follower().await];
    let (mal, bob) = (admin(&cluster, "mal", None).await, admin(&cluster, "bob", Some(HOUR)).await);
    let mut open = Vec::new();
    for manager in &managers {
        open.push((Open::at(&cluster, manager, &mal).await, Open::at(&cluster, manager, &bob).await));
    }
    let revoke = v1::UpdateClusterRequest { revoke_admin: "mal".into(), ..Default::default() };
    cluster.any().control().update_cluster(revoke).await.unwrap();
    let mut others = Vec::new();
    for (mals, bobs) in open {
        for status in mals.ended().await {
            assert_eq!(status.message(), "the certificate of admin mal was revoked", "{status:?}");
        }
        others.push(bobs);
    }
    for bobs in &mut others {
        let more = tokio::time::timeout(Duration::from_millis(1), end(&mut bobs.events)).await;
        assert!(more.is_err(), "another admin goes on: {more:?}");
    }
    cluster.clock.advance(HOUR * 2);
    for bobs in others {
        for status in bobs.ended().await {
            assert_eq!(status.code(), Code::Unauthenticated, "{status:?}");
            assert!(status.message().contains("bob has expired"), "{status:?}");
        }
    }
}

#[tokio::test]
async fn admins_are_listed_and_renew_their_certificates() {
    let cluster = Cluster::start(2, 0).await;
    let follower = cluster.host(&cluster.follower().await).addr();
    let (alice, ci) = (admin(&cluster, "alice", None).await, admin(&cluster, "ci", Some(HOUR)).await);
    let listed = async || {
        let answer =
            cluster.any().control().get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner();
        assert!(answer.lists_admin_certificates);
        let all = answer.cluster.unwrap().admin_certificates.into_values();
        let mut all: Vec<_> = all.map(|one| (one.name, one.used_ms != 0, one.is_temporary)).collect();
        all.sort();
        all
    };
    let new = |name: &str, is_temporary| (name.to_owned(), false, is_temporary);
    assert_eq!(listed().await, [new("alice", false), new("ci", true)]);

    // A call that a follower answers itself counts as well.
    let connect = |credentials: &Credentials| {
        wire::with_certificate(&follower, credentials.clone(), Arc::clone(&cluster.clock) as _)
    };
    let channel = connect(&alice).await.unwrap();
    assert_eq!(wire::call(&channel, "/swarm.v1.LocalNode/Info").await.code(), Code::Ok);
    eventually("the use is listed", async || match listed().await {
        all if all == [("alice".to_owned(), true, false), new("ci", true)] => Ok(()),
        all => Err(format!("{all:?}")),
    })
    .await;

    let renew = async |credentials: &Credentials| {
        let key = NodeKey::generate().unwrap();
        let request = v1::RenewAdminCertificateRequest { csr: key.request().unwrap().into() };
        let channel = connect(credentials).await.unwrap();
        let answer = ControlClient::new(channel).renew_admin_certificate(request).await?;
        Ok::<_, Status>(complete(key, &answer.into_inner()))
    };
    cluster.clock.advance(Duration::from_secs(1));
    let next = renew(&alice).await.unwrap();
    assert!(next.identity().unwrap().expires > alice.identity().unwrap().expires);
    assert_eq!(next.identity().unwrap().node, "alice".into());
    for (again, why) in [(&alice, "already renewed"), (&ci, "for a limited time")] {
        let refused = renew(again).await.expect_err("it is refused");
        assert!(refused.code() == Code::FailedPrecondition && refused.message().contains(why), "{refused:?}");
    }
    let request = v1::RenewAdminCertificateRequest::default();
    let refused = cluster.any().control().renew_admin_certificate(request).await.unwrap_err();
    assert!(refused.message().contains("only the holder"), "{refused:?}");
}

#[tokio::test]
async fn changes_have_their_authors_through_a_follower() {
    let cluster = Cluster::start(2, 0).await;
    let name = cluster.follower().await;
    let follower = cluster.host(&name);
    let alice = admin(&cluster, "alice", None).await;
    let channel = wire::with_certificate(&follower.addr(), alice, cluster.clock.clone()).await.unwrap();
    let mut alice = ControlClient::new(channel);
    let spec = |image: &str| Some(swarm_tests::harness::service("web", image, 0));
    let created = alice.create_service(v1::CreateServiceRequest { spec: spec("web:1") }).await.unwrap();
    let service_id = created.into_inner().service_id;
    let found = alice.get_service(v1::GetServiceRequest { reference: "web".into() }).await.unwrap();
    let version = found.into_inner().entry.unwrap().service.unwrap().meta.unwrap().version;
    let update = v1::UpdateServiceRequest { service_id, version, spec: spec("web:2"), ..Default::default() };
    follower.control().update_service(update).await.unwrap();

    let request = v1::GetServiceHistoryRequest { reference: "web".into() };
    let versions = alice.get_service_history(request).await.unwrap().into_inner().versions;
    let authors: Vec<_> = versions.into_iter().map(|entry| entry.version.unwrap().author.unwrap()).collect();
    let [remote, local] = &authors[..] else { panic!("{authors:?}") };
    assert!(remote.user == "alice" && remote.machine.starts_with("127."), "{remote:?}");
    assert!(!local.user.is_empty() && local.machine == name, "{local:?}");

    let mut docker = tokio::net::UnixStream::connect(follower.socket()).await.unwrap();
    docker.write_all(b"DELETE /services/web HTTP/1.1\r\nHost: docker\r\n\r\n").await.unwrap();
    let mut head = [0; 12];
    docker.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200");

    let request = v1::ListAuditRecordsRequest::default();
    let mut records = alice.list_audit_records(request).await.unwrap().into_inner();
    let mut lines = Vec::new();
    while let Some(message) = records.message().await.unwrap() {
        let event = message.record.expect("no record is missing").event.unwrap();
        if event.r#type == "service" {
            lines.push(format!(
                "{} {} {}",
                event.action, event.attributes["user"], event.attributes["machine"]
            ));
        }
    }
    let line = |action: &str, author: &v1::Author| format!("{action} {} {}", author.user, author.machine);
    assert_eq!(lines, [line("create", remote), line("update", local), line("remove", local)]);
}
