//! Logins to the web interface, as its server presents them at the leader and at a follower.

use std::time::Duration;

use swarm_identity::credentials::{Credentials, certs_from_pem};
use swarm_identity::csr::NodeKey;
use swarm_proto::callers::ROLES;
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::web_admin_client::WebAdminClient;
use swarm_proto::v1::web_login_client::WebLoginClient;
use swarm_tests::harness::{Cluster, PATIENCE, patient, service, wire};
use swarm_types::domain::Domain;
use swarm_types::web::{CERTIFICATE_LIFETIME, IMAGE, LOGIN_SOCKET, SERVICE};
use swarm_worker_runtime::executor::web_sockets;
use tonic::transport::Channel;
use tonic::{Code, Status};

async fn enabled(managers: usize) -> Cluster {
    let cluster = Cluster::with(managers, 0, patient()).await;
    let mut spec = service(SERVICE, IMAGE, 0);
    spec.domains = vec![(&"ops.example".parse::<Domain>().expect("a domain")).into()];
    let request = v1::CreateServiceRequest { spec: Some(spec) };
    cluster.any().control().create_service(request).await.expect("the service is created");
    cluster
}

fn login_socket(cluster: &Cluster, manager: &str) -> Channel {
    wire::local_channel(web_sockets(&cluster.host(manager).socket()).join(LOGIN_SOCKET))
}

async fn invite(cluster: &Cluster, user: &str, rights: &str) -> Result<String, Status> {
    let request = v1::InviteRequest { user: user.into(), rights: rights.into(), ..Default::default() };
    Ok(WebAdminClient::new(cluster.any().channel()).invite(request).await?.into_inner().token)
}

async fn accept(cluster: &Cluster, manager: &str, token: &str) -> Result<String, Status> {
    let request = v1::AcceptInvitationRequest { token: token.into(), address: "192.0.2.9".into() };
    Ok(WebLoginClient::new(login_socket(cluster, manager))
        .accept_invitation(request)
        .await?
        .into_inner()
        .token)
}

/// Returns a connection with a new certificate of a login.
async fn connect(cluster: &Cluster, manager: &str, token: &str) -> Result<Channel, Status> {
    let key = NodeKey::generate().expect("a key");
    let request =
        v1::AuthenticateRequest { token: token.into(), csr: key.request().expect("a request").into() };
    let answer =
        WebLoginClient::new(login_socket(cluster, manager)).authenticate(request).await?.into_inner();
    let [chain, roots] =
        [answer.cert_pem, answer.root_cert_pem].map(|pem| certs_from_pem(&pem).expect("PEM"));
    let (addr, credentials) = (cluster.host(manager).addr(), Credentials { key, chain, roots });
    Ok(wire::with_certificate(&addr, credentials, cluster.clock.clone()).await.expect("the port is open"))
}

/// Runs `cause` while a call is open, and returns the status with which that ends.
async fn ended_by(channel: Channel, cause: impl Future<Output = ()>) -> Status {
    let watch = ControlClient::new(channel).watch(v1::WatchRequest::default()).await;
    let mut watch = watch.expect("the login counts").into_inner();
    cause.await;
    loop {
        match tokio::time::timeout(PATIENCE, watch.message()).await.expect("the call ends") {
            Ok(message) => assert!(message.is_some(), "the call ended without a reason"),
            Err(status) => return status,
        }
    }
}

#[tokio::test]
async fn a_login_has_its_rights_until_it_is_revoked_or_its_certificate_expires() {
    let cluster = enabled(2).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    assert_eq!(invite(&cluster, "alice", "").await.unwrap_err().code(), Code::InvalidArgument);
    let link = invite(&cluster, "alice", "viewer").await.unwrap();
    assert_eq!(connect(&cluster, &follower, &link).await.unwrap_err().code(), Code::Unauthenticated);
    let (one, other) = tokio::join!(accept(&cluster, &leader, &link), accept(&cluster, &follower, &link));
    assert!(one.is_ok() != other.is_ok(), "{one:?} {other:?}");
    let alice = one.or(other).unwrap();
    let bob = accept(&cluster, &follower, &invite(&cluster, "bob", "operator").await.unwrap()).await.unwrap();

    let create = async |token: &str| {
        let request = v1::CreateServiceRequest { spec: Some(service("web", "web:1", 0)) };
        ControlClient::new(connect(&cluster, &follower, token).await.unwrap()).create_service(request).await
    };
    assert_eq!(create(&alice).await.unwrap_err().code(), Code::PermissionDenied);
    create(&bob).await.unwrap();

    let revoke = async {
        let request = v1::RevokeLoginsRequest { reference: "alice".into() };
        WebAdminClient::new(cluster.any().channel()).revoke_logins(request).await.unwrap();
    };
    let status = ended_by(connect(&cluster, &follower, &alice).await.unwrap(), revoke).await;
    assert_eq!(status.message(), "the login has expired or was revoked");
    assert_eq!(connect(&cluster, &follower, &alice).await.unwrap_err().code(), Code::Unauthenticated);

    let wait = async { cluster.clock.advance(CERTIFICATE_LIFETIME + Duration::from_secs(60)) };
    assert_eq!(
        ended_by(connect(&cluster, &leader, &bob).await.unwrap(), wait).await.code(),
        Code::Unauthenticated
    );
    let again = connect(&cluster, &leader, &bob).await.unwrap();
    assert_eq!(wire::call(&again, "/swarm.v1.Control/ListNodes").await.code(), Code::Ok);
    let stored = cluster.any().control().get_cluster(v1::GetClusterRequest {}).await.unwrap().into_inner();
    let stored = stored.cluster.unwrap();
    assert_eq!((stored.web, stored.admin_certificates.len()), (None, 0));
}

#[tokio::test]
async fn the_server_has_no_rights_and_a_login_creates_no_credentials() {
    let cluster = enabled(2).await;
    let admin = invite(&cluster, "alice", "admin").await.unwrap();
    let admin = accept(&cluster, &cluster.follower().await, &admin).await.unwrap();
    for manager in [cluster.leader().await, cluster.follower().await] {
        let (socket, login) =
            (login_socket(&cluster, &manager), connect(&cluster, &manager, &admin).await.unwrap());
        for (path, _) in ROLES {
            let (refused, open) = match path.starts_with("/swarm.v1.WebLogin/") {
                true => (&login, Some(&socket)),
                false => (&socket, None),
            };
            assert_eq!(wire::call(refused, path).await.code(), Code::PermissionDenied, "{path}");
            if let Some(open) = open {
                assert_ne!(wire::call(open, path).await.code(), Code::PermissionDenied, "{path}");
            }
        }
        for rpc in [
            "Control/RenewAdminCertificate",
            "Control/IssueAdminCertificate",
            "Control/GetJoinTokens",
            "WebAdmin/Invite",
        ] {
            let status = wire::call(&login, &format!("/swarm.v1.{rpc}")).await;
            assert!(status.message().contains("cannot create or manage credentials"), "{rpc}: {status:?}");
        }
    }
}
