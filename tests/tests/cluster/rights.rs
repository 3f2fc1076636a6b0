//! Roles of users: every call with each of them, at the leader and at a follower, by gRPC, by Docker's API and on the socket
//! for viewers.

use std::path::Path;

use hyper_util::rt::TokioIo;
use swarm_identity::credentials::{Credentials, certs_from_pem};
use swarm_identity::csr::NodeKey;
use swarm_identity::handshake;
use swarm_identity::tls::TlsIdentity;
use swarm_proto::docker_route::ROUTES;
use swarm_proto::rights::{InStacks, RIGHTS};
use swarm_proto::v1;
use swarm_proto::v1::cluster_change::Change;
use swarm_proto::v1::control_client::ControlClient;
use swarm_tests::harness::{Cluster, PATIENCE, eventually, patient, service, wire};
use swarm_types::meta::STACK_LABEL;
use swarm_types::rights::Rights;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_worker_runtime::executor::viewer_socket;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

const LIMITED: [&str; 5] =
    ["viewer", "viewer,stack=shop", "operator", "operator,no-exec", "operator,stack=shop"];
/// Requests that change something, or show a key.
const CLOSED: [(&str, &str); 5] = [
    ("DELETE /services/blog_web", ""),
    ("POST /secrets/create", r#"{"Name": "key", "Data": "YQ=="}"#),
    ("POST /volumes/create", r#"{"Name": "data"}"#),
    ("POST /swarm/leave?force=1", ""),
    ("GET /swarm/unlockkey", ""),
];

fn complete(key: NodeKey, answer: &v1::IssueAdminCertificateResponse) -> Credentials {
    let [chain, roots] = [&answer.cert_pem, &answer.root_cert_pem].map(|pem| certs_from_pem(pem).unwrap());
    Credentials { key, chain, roots }
}

pub(crate) async fn user(cluster: &Cluster, rights: &str) -> Credentials {
    let key = NodeKey::generate().unwrap();
    let csr = key.request().unwrap().into();
    let request = v1::IssueAdminCertificateRequest {
        csr,
        name: "alice".into(),
        rights: rights.into(),
        ..Default::default()
    };
    complete(key, &cluster.any().control().issue_admin_certificate(request).await.unwrap().into_inner())
}

pub(crate) async fn connect(cluster: &Cluster, manager: &str, credentials: &Credentials) -> Channel {
    let addr = cluster.host(manager).addr();
    wire::with_certificate(&addr, credentials.clone(), cluster.clock.clone()).await.unwrap()
}

/// Returns the request for the service `web` of a stack.
fn web(stack: &str) -> v1::CreateServiceRequest {
    let mut spec = service(&format!("{stack}_web"), "web:1", 1);
    spec.annotations.as_mut().unwrap().labels.insert(STACK_LABEL.into(), stack.into());
    v1::CreateServiceRequest { spec: Some(spec) }
}

/// True if the table allows the call with this path.
fn is_allowed(rights: &Rights, path: &str) -> bool {
    let (_, right, in_stacks) = RIGHTS.iter().find(|(known, ..)| *known == path).unwrap();
    rights.has(*right) && (rights.stacks().is_empty() || *in_stacks != InStacks::Refused)
}

/// Makes every call, and compares the refusals with the table.
async fn the_table_holds(channel: &Channel, rights: &Rights, at: &str) {
    for (path, ..) in RIGHTS {
        let may = is_allowed(rights, path);
        let status = wire::call(channel, path).await;
        let is_lost = ["transport", "role manager"].iter().any(|words| status.message().starts_with(*words));
        let is_refused = status.code() == Code::PermissionDenied && status.message().contains("may not call");
        assert_eq!((is_lost, is_refused), (false, !may), "{path} as {rights} at {at}: {status:?}");
    }
}

#[tokio::test]
async fn every_call_needs_its_right_at_every_manager() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let managers = [cluster.leader().await, cluster.follower().await];
    for text in LIMITED {
        let credentials = user(&cluster, text).await;
        for at in &managers {
            the_table_holds(&connect(&cluster, at, &credentials).await, &text.parse().unwrap(), at).await;
        }
    }
    let socket = viewer_socket(&cluster.host(&managers[1]).socket());
    let connector = tower::service_fn(move |_| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    let channel = Endpoint::from_static("http://swarmd").connect_with_connector_lazy(connector);
    the_table_holds(&channel, &Rights::viewer(), "the socket").await;
}

#[tokio::test]
async fn every_route_of_dockers_api_needs_its_right() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let follower = cluster.follower().await;
    let socket = viewer_socket(&cluster.host(&follower).socket());
    let mut users: Vec<(Rights, Option<Credentials>)> = vec![(Rights::viewer(), None)];
    for text in LIMITED {
        users.push((text.parse().unwrap(), Some(user(&cluster, text).await)));
    }
    for (method, pattern, rpc) in ROUTES {
        // An allowed request ends at once: its name, its body and `shmsize` are invalid, and `until` is in the past.
        // One route exists only with `link`.
        let path = pattern.replace("**", "*").replace('*', "NONE");
        let line = format!("{method} {path}?until=1&shmsize=x&link=1");
        let body = if *method == "GET" { "" } else { "x" };
        for (rights, credentials) in &users {
            let answer = match credentials {
                Some(credentials) => remote(&cluster, &follower, credentials, &line, body).await,
                None => local(&socket, &line, body).await,
            };
            let is_routed = answer.starts_with("HTTP/1.1 ") && !answer.contains("page not found");
            let refusal = (answer.starts_with("HTTP/1.1 403"), answer.contains("may not call"));
            let is_refused = !is_allowed(rights, rpc);
            assert!(is_routed && refusal == (is_refused, is_refused), "{line} as {rights}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_stack_is_the_limit_also_through_a_follower() {
    let cluster = Cluster::with(2, 0, patient()).await;
    cluster.any().control().create_service(web("blog")).await.unwrap();
    let (credentials, follower) = (user(&cluster, "operator,stack=shop").await, cluster.follower().await);
    let mut control = ControlClient::new(connect(&cluster, &follower, &credentials).await);
    let id = control.create_service(web("shop")).await.unwrap().into_inner().service_id;

    let mut privileged = web("shop");
    let spec = privileged.spec.as_mut().unwrap();
    spec.annotations.as_mut().unwrap().name = "shop_root".into();
    let container = spec.task.as_mut().unwrap().container.as_mut().unwrap();
    container.privileges =
        Some(v1::Privileges { cap_add: vec!["CAP_SYS_ADMIN".into()], ..Default::default() });
    for (request, why) in [(web("wiki"), "begins with `shop_`"), (privileged, "added capabilities")] {
        let refused = control.create_service(request).await.unwrap_err();
        assert!(refused.code() == Code::PermissionDenied && refused.message().contains(why), "{refused}");
    }
    let volume = |name: &str| {
        let annotations = Some(v1::Annotations { name: name.into(), ..Default::default() });
        v1::CreateVolumeRequest { spec: Some(v1::VolumeSpec { annotations, ..Default::default() }) }
    };
    cluster.any().control().create_volume(volume("blog_data")).await.unwrap();
    assert_eq!(control.create_volume(volume("blog_data")).await.unwrap_err().code(), Code::PermissionDenied);
    let change = Some(v1::cluster_change::Change::CreateVolume(volume("blog_data")));
    let deploy = v1::ApplyRequest { changes: vec![v1::ClusterChange { change }], ..Default::default() };
    assert_eq!(control.apply(deploy).await.unwrap_err().code(), Code::PermissionDenied);
    for _ in 0..2 {
        control.create_volume(volume("shop_data")).await.unwrap();
    }
    let remove = v1::RemoveServiceRequest { reference: "blog_web".into() };
    assert_eq!(control.remove_service(remove).await.unwrap_err().code(), Code::NotFound);
    let history = |name: &str| v1::GetServiceHistoryRequest { reference: name.into() };
    assert_eq!(control.get_service_history(history("blog_web")).await.unwrap_err().code(), Code::NotFound);
    assert_eq!(control.get_service_history(history("shop_web")).await.unwrap().into_inner().service_id, id);
    let of_blog = v1::ListTasksRequest { services: vec!["blog_web".into()], ..Default::default() };
    assert_eq!(control.list_tasks(of_blog).await.unwrap_err().code(), Code::NotFound);
    let run = v1::RunServiceRequest { reference: "blog_web".into() };
    assert_eq!(control.run_service(run).await.unwrap_err().code(), Code::NotFound);
    let logs = v1::LogsRequest { services: vec!["blog_web".into()], ..Default::default() };
    assert_eq!(control.logs(logs).await.unwrap_err().code(), Code::NotFound);

    let all = eventually("both have a task", || async {
        let listed = cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await;
        let tasks = listed.map_err(|e| e.to_string())?.into_inner().tasks;
        if tasks.len() == 2 { Ok(tasks) } else { Err(format!("{} tasks", tasks.len())) }
    })
    .await;
    let tasks = control.list_tasks(v1::ListTasksRequest::default()).await.unwrap().into_inner().tasks;
    assert_eq!(tasks.iter().map(|task| &task.service_id).collect::<Vec<_>>(), [&id]);
    let mut events = control.events(v1::EventsRequest::default()).await.unwrap().into_inner();
    let mut seen = String::new();
    while let Some(event) = events.message().await.unwrap() {
        seen += &format!("{event:?}\n");
    }
    assert!(seen.contains("shop_web") && !seen.contains("blog"), "{seen}");

    let listed = remote(&cluster, &follower, &credentials, "GET /services", "").await;
    assert!(listed.contains("shop_web") && !listed.contains("blog"), "{listed}");
    let foreign = all.iter().find(|task| task.service_id != id).unwrap();
    let hidden = remote(&cluster, &follower, &credentials, &format!("GET /tasks/{}", foreign.id), "").await;
    assert!(hidden.starts_with("HTTP/1.1 404"), "{hidden}");

    let key = NodeKey::generate().unwrap();
    let request = v1::RenewAdminCertificateRequest { csr: key.request().unwrap().into() };
    let renewed = complete(key, &control.renew_admin_certificate(request).await.unwrap().into_inner());
    assert_eq!(renewed.identity().unwrap().rights.to_string(), "operator,stack=shop");
}

#[tokio::test]
async fn verdicts_and_dry_runs_show_nothing_of_other_stacks() {
    let cluster = Cluster::with(1, 0, patient()).await;
    cluster.any().control().create_service(web("blog")).await.unwrap();
    let (credentials, leader) = (user(&cluster, "operator,stack=shop").await, cluster.leader().await);
    let mut control = ControlClient::new(connect(&cluster, &leader, &credentials).await);
    let dry_run = |change| {
        let changes = vec![v1::ClusterChange { change: Some(change) }];
        let command =
            Some(v1::dry_run_command::Command::Apply(v1::ApplyRequest { changes, ..Default::default() }));
        let request = v1::DryRunRequest { commands: vec![v1::DryRunCommand { command }], with_changes: true };
        let mut control = control.clone();
        async move { control.dry_run(request).await.map(tonic::Response::into_inner) }
    };
    let own = dry_run(Change::CreateService(web("shop"))).await.unwrap();
    assert_eq!(
        (own.changes.len(), Vec::from_iter(own.steps.iter().map(|step| &*step.name))),
        (1, vec!["shop_web.1"])
    );
    let foreign = dry_run(Change::CreateService(web("wiki"))).await.unwrap_err();
    assert!(foreign.message().contains("begins with `shop_`"), "{foreign}");
    let removal = Change::RemoveService(v1::RemoveServiceRequest { reference: "blog_web".into() });
    assert_eq!(dry_run(removal).await.unwrap_err().code(), Code::NotFound);

    control.create_service(web("shop")).await.unwrap();
    let verdicts = control.list_verdicts(v1::ListVerdictsRequest {}).await.unwrap().into_inner().verdicts;
    assert_eq!(Vec::from_iter(verdicts.iter().map(|one| &one.service_name)), ["shop_web"]);
    eventually("the loss of the host concerns the service", || async {
        let request = v1::PreviewNodeLossRequest { reference: leader.clone() };
        let effects = format!("{:?}", control.clone().preview_node_loss(request).await.unwrap().into_inner());
        assert!(!effects.contains("blog"), "{effects}");
        if effects.contains("shop_web") { Ok(()) } else { Err(effects) }
    })
    .await;
    for (kind, reference, code) in [
        ("", "shop_web", Code::Ok),
        ("", "shop_web.1", Code::Ok),
        ("", "blog_web", Code::NotFound),
        ("task", "blog_web.1", Code::NotFound),
        ("", &leader, Code::NotFound),
        ("node", &leader, Code::PermissionDenied),
    ] {
        let answer = control
            .get_reasons(v1::GetReasonsRequest { kind: kind.into(), reference: reference.into() })
            .await;
        assert_eq!(answer.err().map_or(Code::Ok, |e| e.code()), code, "{kind} {reference}");
    }
}

/// Returns the requests of Traefik and Portainer about a service with a task, each with a part of its answer.
fn reads(service: &str, node: &str, container: &str) -> Vec<(String, String)> {
    let filters = |json: &str| {
        let encoded: Vec<String> = json.bytes().map(|byte| format!("%{byte:02X}")).collect();
        format!("filters={}", encoded.concat())
    };
    let of_service = format!(r#"{{"desired-state":{{"running":true}},"service":{{"{service}":true}}}}"#);
    let all: [(String, &str); 18] = [
        // Traefik's provider for Swarm: pkg/provider/docker/pswarm.go.
        ("/version".into(), "ApiVersion"),
        ("/services".into(), "blog_web"),
        (format!("/networks?{}", filters(r#"{"scope":{"swarm":true}}"#)), "ingress"),
        (format!("/tasks?{}", filters(&of_service)), node),
        (format!("/nodes/{node}"), "Addr"),
        // Its provider for Docker: pdocker.go. It has no `until`, and keeps the stream open.
        ("/containers/json?all=1".into(), container),
        (format!("/containers/{container}/json"), "blog_web"),
        (format!("/events?until=1&{}", filters(r#"{"type":{"container":true}}"#)), "application/json"),
        // The further requests of Portainer's snapshot: pkg/snapshot/docker.go.
        ("/_ping".into(), "active/manager"),
        ("/info".into(), r#""ControlAvailable":true"#),
        ("/nodes".into(), node),
        ("/images/json".into(), "["),
        ("/volumes".into(), "Volumes"),
        ("/networks".into(), "ingress"),
        // Lists that a dashboard shows.
        ("/swarm".into(), "JoinTokens"),
        ("/tasks".into(), service),
        ("/secrets".into(), "[]"),
        ("/configs".into(), "[]"),
    ];
    all.into_iter().map(|(path, expected)| (format!("GET {path}"), expected.to_owned())).collect()
}

#[tokio::test]
async fn traefik_and_portainer_read_the_cluster_as_viewers() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let id = cluster.any().control().create_service(web("blog")).await.unwrap().into_inner().service_id;
    let (viewer, follower) = (user(&cluster, "viewer").await, cluster.follower().await);
    let socket = viewer_socket(&cluster.host(&follower).socket());
    let (node, container) = eventually("the task runs", || async {
        let listed = cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await;
        let task = listed.map_err(|e| e.to_string())?.into_inner().tasks.pop().ok_or("no task")?;
        let task = Task::try_from(task).map_err(|e| e.to_string())?;
        match task.status.container.filter(|_| task.status.state == TaskState::Running) {
            Some(container) => Ok((task.node.to_string(), container.container_id)),
            None => Err(format!("the task is {:?}", task.status.state)),
        }
    })
    .await;
    for (line, expected) in reads(&id, &node, &container) {
        for answer in [local(&socket, &line, "").await, remote(&cluster, &follower, &viewer, &line, "").await]
        {
            assert!(answer.starts_with("HTTP/1.1 200") && !answer.contains("SWMTKN"), "{line}: {answer}");
            assert!(answer.contains(&expected), "{line} lacks {expected}: {answer}");
        }
    }
    for (line, body) in CLOSED {
        for answer in
            [local(&socket, line, body).await, remote(&cluster, &follower, &viewer, line, body).await]
        {
            assert!(answer.starts_with("HTTP/1.1 403"), "{line}: {answer}");
        }
    }
}

/// Stands in every place that can hold a credential.
const MARKER: &str = "hunter2";

/// Returns the service `shop_web` with all kinds of credentials.
fn with_credentials(image: &str) -> v1::ServiceSpec {
    let mut spec = web("shop").spec.unwrap();
    let domain = format!(
        "shop.example,user=ann:$apr1${MARKER},request-header=authorization: {MARKER},\
         response-header=set-cookie: {MARKER},forward-auth=http://sso/?key={MARKER}"
    );
    spec.domains = vec![(&domain.parse::<swarm_types::domain::Domain>().unwrap()).into()];
    let labels = [
        ("routers.a.rule", "Host(`a.example`)".to_owned()),
        ("routers.a.middlewares", "users,token".to_owned()),
        ("routers.b.rule", "Host(`b.example`)".to_owned()),
        ("routers.b.middlewares", "sso".to_owned()),
        ("middlewares.users.basicauth.users", format!("ann:$apr1${MARKER}")),
        ("middlewares.token.headers.customrequestheaders.X-Api", MARKER.to_owned()),
        ("middlewares.sso.forwardauth.address", format!("http://ann:{MARKER}@sso/")),
    ];
    let labels = labels.map(|(key, value)| (format!("traefik.http.{key}"), value));
    spec.annotations.as_mut().unwrap().labels.extend(labels.clone());
    let container = spec.task.as_mut().unwrap().container.as_mut().unwrap();
    (container.image, container.env) = (image.into(), vec![format!("PASSWORD={MARKER}")]);
    container.labels.extend(labels);
    let options =
        [("type", "cifs".into()), ("device", "//192.0.2.1/a".into()), ("o", format!("password={MARKER}"))];
    let options = options.map(|(key, value): (&str, String)| (key.to_owned(), value)).into();
    let kind = Some(v1::mount::Kind::Volume(v1::VolumeOptions { options, ..Default::default() }));
    container.mounts.push(v1::Mount {
        source: "shop_data".into(),
        target: "/data".into(),
        read_only: false,
        kind,
    });
    spec
}

/// Returns the messages of a call until it ends or pauses. Requests have the name of their object in the first field.
async fn read_all(channel: &Channel, path: &str, name: &str) -> String {
    use http_body_util::BodyExt;
    use tower::ServiceExt;
    let message = prost::Message::encode_to_vec(&v1::GetServiceRequest { reference: name.into() });
    let body = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), &message].concat();
    let request =
        http::Request::post(format!("http://manager{path}")).header("content-type", "application/grpc");
    let request = request.body(tonic::body::Body::new(String::from_utf8(body).unwrap())).unwrap();
    let response = channel.clone().oneshot(request).await.unwrap();
    let (mut seen, mut body) = (format!("{:?}", response.headers()), response.into_body());
    let pause = std::time::Duration::from_millis(300);
    while let Ok(Some(Ok(frame))) = tokio::time::timeout(pause, body.frame()).await {
        seen += &String::from_utf8_lossy(frame.data_ref().map_or(&[][..], |data| data));
    }
    seen
}

#[tokio::test]
async fn a_viewer_reads_no_credential() {
    let cluster = Cluster::with(2, 0, patient()).await;
    let mut admin = cluster.any().control();
    let request = v1::CreateServiceRequest { spec: Some(with_credentials("web:1")) };
    let service_id = admin.create_service(request).await.unwrap().into_inner().service_id;
    let task = Box::pin(eventually("it has a task and a previous spec", || async {
        let mut admin = cluster.any().control();
        let request = v1::GetServiceRequest { reference: service_id.clone() };
        let stored = admin.get_service(request).await.unwrap().into_inner().entry.unwrap().service.unwrap();
        let (version, spec) = (stored.meta.unwrap().version, Some(with_credentials("web:2")));
        let request = v1::UpdateServiceRequest {
            service_id: service_id.clone(),
            version,
            spec,
            rollback: false,
            rollback_to: 0,
            rollback_to_good: false,
            start_empty: false,
        };
        admin.update_service(request).await.map_err(|e| e.to_string())?;
        let mut tasks = admin.list_tasks(v1::ListTasksRequest::default()).await.unwrap().into_inner().tasks;
        tasks.pop().map(|task| task.id).ok_or("no task".to_owned())
    }))
    .await;
    let follower = cluster.follower().await;
    let names = ["", "shop_web", "shop_data", "ingress", &task];
    for (rights, at) in
        [("operator", &follower), ("viewer", &follower), ("viewer,stack=shop", &cluster.leader().await)]
    {
        let credentials = user(&cluster, rights).await;
        let channel = connect(&cluster, at, &credentials).await;
        let mut answers = Vec::new();
        // `CheckDomain` would look the names up.
        let is_read = |path: &str| !path.ends_with("/CheckDomain") && is_allowed(&Rights::viewer(), path);
        for (path, ..) in RIGHTS.iter().filter(|(path, ..)| is_read(path)) {
            let all = futures::future::join_all(names.map(|name| read_all(&channel, path, name))).await;
            answers.push(((*path).to_owned(), all.concat()));
        }
        for path in ["/services", "/tasks", "/volumes", "/containers/json?all=1"] {
            answers.push((path.into(), remote(&cluster, at, &credentials, &format!("GET {path}"), "").await));
        }
        let with = |word: &str| -> Vec<&str> {
            answers
                .iter()
                .filter(|(_, answer)| answer.contains(word))
                .map(|(path, _)| path.as_str())
                .collect()
        };
        assert!(with("PASSWORD=").len() >= 6, "names of variables stay for {rights}: {:?}", with("PASSWORD"));
        match rights {
            "operator" => {
                assert!(with(MARKER).len() >= 10, "the search finds too little: {:?}", with(MARKER))
            }
            _ => assert_eq!(with(MARKER), [""; 0], "{rights}"),
        }
    }
    let socket = viewer_socket(&cluster.host(&follower).socket());
    let listed = local(&socket, "GET /services", "").await;
    assert!(
        listed.contains(&format!("basicauth.users\":\"ann:$apr1${MARKER}")),
        "Traefik needs it: {listed}"
    );
    assert!(listed.contains(&format!("PASSWORD={MARKER}")), "proxies read variables too: {listed}");
    assert!(!listed.contains(&format!("authorization: {MARKER}")), "{listed}");
}

async fn local(socket: &Path, line: &str, body: &str) -> String {
    exchange(UnixStream::connect(socket).await.unwrap(), line, body).await
}

pub(crate) async fn remote(
    cluster: &Cluster,
    manager: &str,
    credentials: &Credentials,
    line: &str,
    body: &str,
) -> String {
    let identity = TlsIdentity::new(credentials.clone(), cluster.clock.clone()).unwrap();
    let tcp = TcpStream::connect(cluster.host(manager).addr()).await.unwrap();
    let (stream, _) = handshake::connect_for_docker(tcp, &identity, PATIENCE).await.unwrap();
    exchange(stream, line, body).await
}

/// Returns the whole answer to a request of Docker's API.
async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, line: &str, body: &str) -> String {
    let head =
        format!("{line} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\nContent-Type: application/json");
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut answer = Vec::new();
    // A connection may end without the goodbye of TLS, which counts as an error.
    let _cut =
        tokio::time::timeout(PATIENCE, stream.read_to_end(&mut answer)).await.expect("the answer ends");
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test]
async fn the_record_of_a_stack_is_limited_and_redacted_as_its_services_are() {
    use prost::Message;
    use v1::cluster_change::Change;
    let cluster = Cluster::with(1, 0, patient()).await;
    let (leader, mut admin) = (cluster.leader().await, cluster.any().control());
    let client =
        async |rights| ControlClient::new(connect(&cluster, &leader, &user(&cluster, rights).await).await);
    let deploy = |stack: &str, number, change| v1::ApplyRequest {
        changes: vec![v1::ClusterChange { change: Some(change) }],
        intent: Some(v1::StackIntent { stack: stack.into(), number, ..Default::default() }),
        ..Default::default()
    };
    let mut service = web("shop");
    let labels = &mut service.spec.as_mut().unwrap().annotations.as_mut().unwrap().labels;
    labels.insert("traefik.http.middlewares.a.basicauth.users".into(), "ann:{SHA}MARK".into());
    admin.apply(deploy("shop", 1, Change::CreateService(service))).await.unwrap();
    let prune = Change::RemoveService(v1::RemoveServiceRequest { reference: "shop_web".into() });
    admin.apply(deploy("shop", 2, prune)).await.unwrap();

    for (rights, expected) in [
        ("operator,stack=shop", [true, true]),
        ("viewer", [true, false]),
        ("operator,stack=blog", [false, false]),
    ] {
        let mut control = client(rights).await;
        let record = control.list_stacks(v1::ListStacksRequest::default()).await.unwrap().into_inner();
        let found =
            ["shop_web", "MARK"].map(|word| String::from_utf8_lossy(&record.encode_to_vec()).contains(word));
        assert_eq!(found, expected, "{rights}");
    }
    let foreign = client("operator,stack=blog")
        .await
        .apply(deploy("shop", 3, Change::CreateService(web("blog"))))
        .await;
    assert_eq!(foreign.unwrap_err().code(), Code::PermissionDenied);
}
