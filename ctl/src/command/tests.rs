//! Tests whole commands over a real socket, against a fake manager with prepared answers.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use clap::CommandFactory;
use futures::Stream;
use swarm_ctl_base::client;
use swarm_ctl_docker::buildx;
use swarm_proto::v1;
use swarm_proto::v1::control_server::{Control, ControlServer};
use swarm_types::cluster::version::Version;
use swarm_types::network::Network;
use swarm_types::service::Service;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::testing;
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status, Streaming};

use super::*;

mod accepted;
mod dry_run;
#[path = "../../../tests/releases/grammar.rs"]
mod grammar;
mod refused;

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// A fake manager with one service and two networks. It loses its leader during the first watch.
#[derive(Default)]
struct Fake {
    watches: AtomicUsize,
    failing: bool,
    /// Received specs, and names of removed networks.
    sent: Mutex<Vec<v1::ServiceSpec>>,
    removed: Mutex<Vec<String>>,
    /// Nodes whose role was changed, and the number of calls about nodes to refuse afterwards, as a manager does while
    /// it is demoted.
    demoted: Mutex<Vec<String>>,
    refusing: AtomicUsize,
    /// Number of changes of the cluster to refuse, because another one came first.
    overtaken: AtomicUsize,
    /// Received changes of the cluster.
    settings: Mutex<Vec<v1::UpdateClusterRequest>>,
    /// Received commands of dry runs, which it refuses.
    tried: Mutex<Vec<v1::DryRunCommand>>,
    /// Version of the only node, which like 0.6.0 does not check requests; `None`: the current one, and it does not list nodes.
    version: Option<Version>,
}

impl Fake {
    fn service(&self) -> Service {
        let monitor = std::time::Duration::from_millis(10);
        let mut spec = testing::service("web").replicas(2).with(|spec, _| spec.update.monitor = monitor);
        if self.failing {
            spec = spec
                .with(|_, task| task.restart.condition = swarm_types::task::policy::RestartCondition::None);
        }
        Service { id: "s1".into(), spec: spec.build(), spec_version: 1, ..Service::default() }
    }
    fn task(&self, slot: u64, state: TaskState) -> v1::WatchMessage {
        let service = self.service();
        let mut task =
            Task { id: format!("t{slot}").into(), slot, spec: service.spec.task, ..Task::default() };
        (task.spec_version, task.status.state, task.desired_state) = (1, state, TaskState::Running);
        if state == TaskState::Failed {
            task.status.set_err(TaskReason::ExitCode, "task: non-zero exit (3)");
            task.status.container = Some(ContainerStatus { exit_code: 3, ..ContainerStatus::default() });
        }
        current(v1::object::Object::Task((&task).into()))
    }
}

fn network(name: &str) -> Network {
    let mut network = Network { id: format!("net-{name}").into(), ..Network::default() };
    network.spec.annotations.name = name.into();
    network.spec.ingress = name == "ingress";
    network
}

fn current(object: v1::object::Object) -> v1::WatchMessage {
    let object = v1::Object { object: Some(object) };
    v1::WatchMessage { message: Some(v1::watch_message::Message::Current(object)) }
}

macro_rules! fake {
    ($($name:ident $request:ident $response:ident),+; $($stream:ident $item:ident),+; $($method:ident $ask:ty, $answers:ident),+) => {
        #[tonic::async_trait]
        impl Control for Fake {
            type WatchStream = Answers<v1::WatchMessage>;
            type LogsStream = Answers<v1::LogsMessage>;
            $(type $stream = Answers<v1::$item>;)+
            $(async fn $name(&self, _: Request<v1::$request>) -> Result<Response<v1::$response>, Status> {
                Err(Status::unimplemented(""))
            })+
            $(async fn $method(&self, _: Request<$ask>) -> Result<Response<Self::$answers>, Status> {
                Err(Status::unimplemented(""))
            })+
            async fn create_service(
                &self,
                request: Request<v1::CreateServiceRequest>,
            ) -> Result<Response<v1::CreateServiceResponse>, Status> {
                let spec = request.into_inner().spec.unwrap_or_default();
                self.sent.lock().unwrap().push(spec.clone());
                match spec.annotations.unwrap_or_default().name.as_str() {
                    "taken" => Err(Status::already_exists("service taken already exists")),
                    _ => Ok(Response::new(v1::CreateServiceResponse { service_id: "s1".into(), warnings: vec![] })),
                }
            }
            async fn get_service(
                &self,
                request: Request<v1::GetServiceRequest>,
            ) -> Result<Response<v1::GetServiceResponse>, Status> {
                match request.into_inner().reference.as_str() {
                    "web" | "s1" => {
                        let service = Some((&self.service()).into());
                        let entry = v1::ServiceEntry { service, running_tasks: 2, desired_tasks: 2, ..Default::default() };
                        Ok(Response::new(v1::GetServiceResponse { entry: Some(entry) }))
                    }
                    other => Err(Status::not_found(format!("service {other} not found"))),
                }
            }
            async fn get_service_history(
                &self,
                _: Request<v1::GetServiceHistoryRequest>,
            ) -> Result<Response<v1::GetServiceHistoryResponse>, Status> {
                let spec = Some((&testing::service("web").image("image:0").build()).into());
                let version = Some(v1::ServiceVersion { number: 7, spec, ..v1::ServiceVersion::default() });
                let versions = vec![v1::ServiceVersionEntry { version, missing: Vec::new() }];
                Ok(Response::new(v1::GetServiceHistoryResponse { service_id: "s1".into(), versions }))
            }
            async fn dry_run(
                &self,
                request: Request<v1::DryRunRequest>,
            ) -> Result<Response<v1::DryRunResponse>, Status> {
                self.tried.lock().unwrap().extend(request.into_inner().commands);
                Err(Status::unimplemented(""))
            }
            async fn get_cluster(
                &self,
                _: Request<v1::GetClusterRequest>,
            ) -> Result<Response<v1::GetClusterResponse>, Status> {
                let sender_level = self.version.unwrap_or(Version::CURRENT).0;
                let shown = v1::Cluster::public(&swarm_types::cluster::Cluster::default()).spec;
                let spec = shown.map(|spec| v1::ClusterSpec { sender_level, ..spec });
                let version = self.settings.lock().unwrap().len() as u64 + 7;
                let meta = Some(v1::Meta { version, ..v1::Meta::default() });
                let cluster = Some(v1::Cluster { spec, meta, ..v1::Cluster::default() });
                Ok(Response::new(v1::GetClusterResponse { cluster, ..Default::default() }))
            }
            async fn update_cluster(
                &self,
                request: Request<v1::UpdateClusterRequest>,
            ) -> Result<Response<v1::UpdateClusterResponse>, Status> {
                self.settings.lock().unwrap().push(request.into_inner());
                match self.overtaken.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1)) {
                    Ok(_) => Err(Status::aborted("update out of sequence")),
                    Err(_) => Ok(Response::new(v1::UpdateClusterResponse::default())),
                }
            }
            async fn list_nodes(
                &self,
                _: Request<v1::ListNodesRequest>,
            ) -> Result<Response<v1::ListNodesResponse>, Status> {
                let mut node = testing::manager("m1");
                node.description.version = self.version.ok_or_else(|| Status::unimplemented(""))?;
                let nodes = vec![v1::NodeEntry { node: Some((&node).into()), ..v1::NodeEntry::default() }];
                Ok(Response::new(v1::ListNodesResponse { nodes }))
            }
            async fn get_node(
                &self,
                request: Request<v1::GetNodeRequest>,
            ) -> Result<Response<v1::GetNodeResponse>, Status> {
                let refusing = self.refusing.try_update(Ordering::SeqCst, Ordering::SeqCst, |n| n.checked_sub(1));
                if refusing.is_ok() {
                    return Err(Status::unimplemented(""));
                }
                let node = Some((&testing::manager(&request.into_inner().reference)).into());
                let entry = Some(v1::NodeEntry { node, ..v1::NodeEntry::default() });
                Ok(Response::new(v1::GetNodeResponse { entry }))
            }
            async fn update_node(
                &self,
                request: Request<v1::UpdateNodeRequest>,
            ) -> Result<Response<v1::UpdateNodeResponse>, Status> {
                self.demoted.lock().unwrap().push(request.into_inner().node_id);
                self.refusing.store(2, Ordering::SeqCst);
                Ok(Response::new(v1::UpdateNodeResponse::default()))
            }
            async fn list_networks(
                &self,
                _: Request<v1::ListNetworksRequest>,
            ) -> Result<Response<v1::ListNetworksResponse>, Status> {
                let networks = ["front", "ingress"].map(|name| (&network(name)).into()).to_vec();
                Ok(Response::new(v1::ListNetworksResponse { networks }))
            }
            async fn get_network(
                &self,
                request: Request<v1::GetNetworkRequest>,
            ) -> Result<Response<v1::GetNetworkResponse>, Status> {
                let reference = request.into_inner().reference;
                let known = ["front", "ingress"].into_iter().find(|n| reference.ends_with(n));
                let name = known.ok_or_else(|| Status::not_found("there is no such network"))?;
                let network = Some((&network(name)).into());
                Ok(Response::new(v1::GetNetworkResponse { network, ..v1::GetNetworkResponse::default() }))
            }
            async fn remove_network(
                &self,
                request: Request<v1::RemoveNetworkRequest>,
            ) -> Result<Response<v1::RemoveNetworkResponse>, Status> {
                let name = request.into_inner().reference;
                match name.as_str() {
                    "busy" => return Err(Status::failed_precondition("network busy is in use by service web")),
                    "front" | "net-front" | "ingress" => self.removed.lock().unwrap().push(name),
                    _ => return Err(Status::not_found("")),
                }
                Ok(Response::new(v1::RemoveNetworkResponse::default()))
            }
            async fn logs(&self, request: Request<v1::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
                let task_id = request.into_inner().tasks.remove(0);
                let line = |text: &str| {
                    let line = v1::LogLine { task_id: task_id.clone(), data: text.to_owned().into(), ..v1::LogLine::default() };
                    Ok(v1::LogsMessage { message: Some(v1::logs_message::Message::Line(line)) })
                };
                Ok(Response::new(Box::pin(futures::stream::iter([line("starting"), line("SECRET_KEY missing"), line("")]))))
            }
            async fn watch(&self, _: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
                let service = current(v1::object::Object::Service((&self.service()).into()));
                let synced = v1::WatchMessage { message: Some(v1::watch_message::Message::Synced(true)) };
                let second = if self.failing { TaskState::Failed } else { TaskState::Running };
                let mut script: Vec<Result<_, Status>> = vec![Ok(service), Ok(self.task(1, TaskState::Running)), Ok(synced)];
                script.push(match self.watches.fetch_add(1, Ordering::SeqCst) {
                    0 => Err(Status::unavailable("no leader")),
                    _ => Ok(self.task(2, second)),
                });
                let more = futures::stream::pending();
                Ok(Response::new(Box::pin(futures::StreamExt::chain(futures::stream::iter(script), more))))
            }
        }
    };
}

fake! {
    apply ApplyRequest ApplyResponse,
    get_join_tokens GetJoinTokensRequest GetJoinTokensResponse,
    get_unlock_key GetUnlockKeyRequest GetUnlockKeyResponse,
    issue_admin_certificate IssueAdminCertificateRequest IssueAdminCertificateResponse,
    renew_admin_certificate RenewAdminCertificateRequest IssueAdminCertificateResponse,
    get_backup_keys GetBackupKeysRequest GetBackupKeysResponse,
    list_alerts ListAlertsRequest ListAlertsResponse,
    run_service RunServiceRequest RunServiceResponse,
    rebalance_services RebalanceServicesRequest RebalanceServicesResponse,
    get_balance GetBalanceRequest GetBalanceResponse,
    change_alerts ChangeAlertsRequest ChangeAlertsResponse,
    test_alerts TestAlertsRequest TestAlertsResponse,
    remove_node RemoveNodeRequest RemoveNodeResponse,
    preview_node_leave PreviewNodeLeaveRequest PreviewNodeLeaveResponse,
    list_services ListServicesRequest ListServicesResponse,
    update_service UpdateServiceRequest UpdateServiceResponse,
    remove_service RemoveServiceRequest RemoveServiceResponse,
    create_network CreateNetworkRequest CreateNetworkResponse,
    list_tasks ListTasksRequest ListTasksResponse,
    get_task GetTaskRequest GetTaskResponse,
    get_reasons GetReasonsRequest GetReasonsResponse,
    list_verdicts ListVerdictsRequest ListVerdictsResponse,
    preview_node_loss PreviewNodeLossRequest PreviewNodeLossResponse,
    add_address AddAddressRequest AddAddressResponse,
    list_addresses ListAddressesRequest ListAddressesResponse,
    remove_address RemoveAddressRequest RemoveAddressResponse,
    create_data CreateDataRequest CreateDataResponse,
    list_data ListDataRequest ListDataResponse,
    get_data GetDataRequest GetDataResponse,
    update_data UpdateDataRequest UpdateDataResponse,
    remove_data RemoveDataRequest RemoveDataResponse,
    create_volume CreateVolumeRequest CreateVolumeResponse,
    list_volumes ListVolumesRequest ListVolumesResponse,
    get_volume GetVolumeRequest GetVolumeResponse,
    put_registry_login PutRegistryLoginRequest PutRegistryLoginResponse,
    remove_volume RemoveVolumeRequest RemoveVolumeResponse,
    set_acme_account SetAcmeAccountRequest SetAcmeAccountResponse,
    list_domains ListDomainsRequest ListDomainsResponse,
    change_middlewares ChangeMiddlewaresRequest ChangeMiddlewaresResponse,
    list_middlewares ListMiddlewaresRequest ListMiddlewaresResponse,
    check_domain CheckDomainRequest CheckDomainResponse,
    use_volume UseVolumeRequest UseVolumeResponse,
    set_volume_backup SetVolumeBackupRequest SetVolumeBackupResponse,
    update_volume UpdateVolumeRequest UpdateVolumeResponse,
    extend_leases ExtendLeasesRequest ExtendLeasesResponse,
    snapshot_volumes SnapshotVolumesRequest SnapshotVolumesResponse,
    list_volume_snapshots ListVolumeSnapshotsRequest ListVolumeSnapshotsResponse,
    remove_volume_snapshot RemoveVolumeSnapshotRequest RemoveVolumeSnapshotResponse,
    list_stacks ListStacksRequest ListStacksResponse,
    roll_back_stack_data RollBackStackDataRequest RollBackStackDataResponse,
    list_volume_backups ListVolumeBackupsRequest ListVolumeBackupsResponse,
    set_backup_target SetBackupTargetRequest SetBackupTargetResponse,
    unlock_backup_target UnlockBackupTargetRequest UnlockBackupTargetResponse,
    get_backup_target GetBackupTargetRequest GetBackupTargetResponse,
    list_images ListImagesRequest ListImagesResponse;
    LoadImageStream ImageProgress, PullImageStream ImageProgress,
    RemoveImageStream ImageProgress, CheckNetworksStream NodeNetworkCheck, EventsStream EventsResponse,
    ListAuditRecordsStream ListAuditRecordsResponse,
    MoveVolumeStream MoveVolumeProgress, SaveVolumesNowStream VolumeBackupProgress,
    RestoreVolumeStream VolumeBackupProgress, CreateBackupStream CreateBackupResponse;
    check_networks v1::CheckNetworksRequest, CheckNetworksStream,
    events v1::EventsRequest, EventsStream,
    list_audit_records v1::ListAuditRecordsRequest, ListAuditRecordsStream,
    create_backup v1::CreateBackupRequest, CreateBackupStream,
    move_volume v1::MoveVolumeRequest, MoveVolumeStream,
    save_volumes_now v1::SaveVolumesNowRequest, SaveVolumesNowStream,
    restore_volume v1::RestoreVolumeRequest, RestoreVolumeStream,
    load_image Streaming<v1::LoadImageRequest>, LoadImageStream,
    pull_image v1::PullImageRequest, PullImageStream,
    remove_image v1::RemoveImageRequest, RemoveImageStream
}

/// A running fake manager, stopped when dropped.
struct Served {
    dir: tempfile::TempDir,
    fake: Arc<Fake>,
    _tasks: JoinSet<Result<(), tonic::transport::Error>>,
}

impl Served {
    fn new(fake: Fake) -> Served {
        let dir = tempfile::tempdir().unwrap();
        let fake = Arc::new(fake);
        let control = ControlServer::from_arc(Arc::clone(&fake));
        let listener = UnixListener::bind(dir.path().join("s.sock")).unwrap();
        let server = tonic::transport::Server::builder().add_service(control);
        let mut tasks = JoinSet::new();
        tasks.spawn(server.serve_with_incoming(UnixListenerStream::new(listener)));
        Served { dir, fake, _tasks: tasks }
    }
    /// Returns a command line for this manager.
    fn cli(&self, line: &str) -> Cli {
        let host = format!("unix://{}", self.dir.path().join("s.sock").display());
        Cli::parse_from(["swarmctl", "--host", &host].into_iter().chain(line.split_whitespace()))
    }
}

/// Runs command lines against a fake manager and returns their results.
async fn run_all(fake: Fake, lines: &[&str]) -> (Vec<Outcome>, Arc<Fake>) {
    let served = Served::new(fake);
    let mut outcomes = Vec::new();
    for line in lines {
        outcomes.push(Box::pin(run(served.cli(line))).await);
    }
    (outcomes, served.fake)
}

#[test]
fn the_grammar_is_sound() {
    Cli::command().debug_assert();
}

#[test]
fn every_flag_of_a_release_is_accepted() {
    // Compose and buildx have parsers of their own.
    let described = Cli::described().mut_subcommand("docker", |docker| {
        let docker = docker.mut_subcommand("compose", |_| swarm_ctl_compose::Line::command());
        docker.mut_subcommand("buildx", |_| buildx::Buildx::command())
    });
    assert_eq!(grammar::refused(described), [""; 0]);
}

#[tokio::test]
async fn create_converges_though_the_leader_changes() {
    let lines = ["service create --name web --replicas 2 image:1", "service create --name taken -d image:1"];
    let (outcomes, fake) = run_all(Fake::default(), &lines).await;
    assert!(outcomes[0].is_ok(), "{:?}", outcomes[0]);
    assert_eq!(fake.watches.load(Ordering::SeqCst), 2);
    assert_eq!(outcomes[1].as_ref().unwrap_err().to_string(), "service taken already exists");
}

#[tokio::test]
async fn create_says_why_it_does_not_converge() {
    let fake = Fake { failing: true, ..Fake::default() };
    let (outcomes, _) = run_all(fake, &["service create --name web -q image:1"]).await;
    let failure = outcomes[0].as_ref().unwrap_err();
    let why = "web.2 failed and will not be retried: code 3: \"SECRET_KEY missing\". \
               More: swarmctl service logs web. Undo: swarmctl service rm web";
    assert_eq!(failure.to_string(), why);
    assert_eq!(failure.exit_code(), 1);
}

#[tokio::test]
async fn managers_are_demoted_one_after_the_other_though_the_first_was_asked() {
    let (outcomes, fake) = run_all(Fake::default(), &["node demote m1 m2 m3"]).await;
    assert!(outcomes[0].is_ok(), "{:?}", outcomes[0]);
    assert_eq!(*fake.demoted.lock().unwrap(), ["m1", "m2", "m3"]);
}

#[tokio::test]
async fn nothing_is_sent_that_an_older_leader_would_drop() {
    let new_field =
        "ClusterSpec.published_ports_chosen needs swarmd 0.7.0 on all nodes: upgrade or remove m1";
    for (version, line, refusal) in [
        (Version::PREVIOUS, "admin-cert --revoke eve", ""),
        (Version::PREVIOUS, "update --task-history-limit 3", ""),
        (Version::PREVIOUS, "update --published-ports firewall", new_field),
        (Version::CURRENT, "update --published-ports firewall", ""),
        (
            Version::PREVIOUS,
            "admin-cert eve --role operator -o eve.pem",
            "an operator without host access needs",
        ),
        (Version(6), "admin-cert --revoke eve", "a manager runs a swarmd older than 0.6.0"),
    ] {
        let (outcomes, fake) = run_all(Fake { version: Some(version), ..Fake::default() }, &[line]).await;
        let why = outcomes[0].as_ref().err().map_or_default(ToString::to_string);
        assert!(why.starts_with(refusal) && why.is_empty() == refusal.is_empty(), "{line}: {why}");
        assert_eq!(fake.settings.lock().unwrap().len(), usize::from(refusal.is_empty()), "{line}");
    }
}

#[tokio::test]
async fn a_dry_run_that_fails_changes_nothing() {
    let lines = [
        "service create --dry-run --name web image:1",
        "service update --dry-run --force web",
        "service restart --dry-run web",
        "service rebalance --dry-run",
        "service update --dry-run --rollback web",
        "service rollback --dry-run web",
        "service scale --dry-run web=3",
        "service rm --dry-run web",
        "node update --dry-run --availability drain m1",
        "node demote --dry-run m1",
        "node rm --dry-run m1",
        "volume move --dry-run db m1",
        "volume restore --dry-run db",
        "service create --dry-run --format json --name web image:1",
        "node promote --dry-run --format json m1",
        "volume move --dry-run --format json db m1",
        "volume restore --dry-run --format json db",
    ];
    let (outcomes, fake) = run_all(Fake::default(), &lines).await;
    for (line, outcome) in lines.iter().zip(outcomes) {
        let text = outcome.unwrap_err().to_string();
        assert!(text.starts_with("This node cannot handle the request"), "{line}: {text}");
    }
    assert!(fake.sent.lock().unwrap().is_empty() && fake.demoted.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_dry_run_of_a_rollback_has_the_spec_of_the_version() {
    let lines = ["service rollback --to 7 --dry-run web", "service rollback --to 6 --dry-run web"];
    let (outcomes, fake) = run_all(Fake::default(), &lines).await;
    let texts: Vec<_> = outcomes.iter().map(|o| o.as_ref().unwrap_err().to_string()).collect();
    assert!(texts[0].starts_with("This node cannot handle the request"), "{texts:?}");
    assert!(texts[1].contains("available versions are 7 to 7"), "{texts:?}");
    let spec = Some((&testing::service("web").image("image:0").build()).into());
    let update = v1::UpdateServiceRequest {
        service_id: "s1".into(),
        version: 0,
        spec,
        rollback: false,
        rollback_to: 0,
        rollback_to_good: false,
        start_empty: true,
    };
    let command =
        Some(swarm_ctl_cluster::dry_run::apply(vec![v1::cluster_change::Change::UpdateService(update)]));
    assert_eq!(*fake.tried.lock().unwrap(), [v1::DryRunCommand { command }]);
}

#[tokio::test]
async fn settings_are_changed_though_managers_change_the_cluster_meanwhile() {
    let fake = Fake { overtaken: 2.into(), ..Fake::default() };
    let (outcomes, fake) = run_all(fake, &["update --task-history-limit 2"]).await;
    assert!(outcomes[0].is_ok(), "{:?}", outcomes[0]);
    let sent = fake.settings.lock().unwrap();
    let versions: Vec<u64> = sent.iter().map(|request| request.version).collect();
    assert_eq!(versions, [7, 8, 9], "each attempt is based on the present cluster");
    assert_eq!(sent[2].spec.as_ref().map(|spec| spec.task_history_limit), Some(2));
}

#[tokio::test]
async fn names_of_networks_are_sent_as_ids() {
    let lines = [
        "service create --name taken -d --network front --network bridge -p 8080:80 image:1",
        "service create --name taken -d --network foo image:1",
        "service create --name taken -d --network ingress image:1",
        "service create --name taken -d --network host image:1",
        "service update --network-add foo -d web",
        "service update --rollback --network-add front -d web",
    ];
    let (outcomes, fake) = run_all(Fake::default(), &lines).await;
    let words: Vec<_> = outcomes.iter().map(|o| o.as_ref().unwrap_err().to_string()).collect();
    assert_eq!(words[1], "network foo not found");
    assert_eq!(words[2], "Service cannot be explicitly attached to the ingress network \"ingress\"");
    assert_eq!(words[4], "network foo not found");
    assert_eq!(words[5], "other flags may not be combined with --rollback");
    let sent = fake.sent.lock().unwrap();
    assert_eq!(sent.len(), 2, "what cannot be resolved is not sent");
    let task = sent[0].task.as_ref().unwrap();
    assert_eq!(task.networks[0].network_id, "net-front");
    assert_eq!(task.container.as_ref().unwrap().network(), v1::ContainerNetwork::Bridge);
    assert_eq!(sent[0].endpoint.as_ref().unwrap().ports[0].published, 8080);
    assert_eq!(
        sent[1].task.as_ref().unwrap().container.as_ref().unwrap().network(),
        v1::ContainerNetwork::Host
    );
}

#[tokio::test]
async fn networks_are_removed_one_by_one() {
    let lines = [
        "network rm front busy nope host",
        "network rm front",
        "network rm -f nope",
        "network prune -f",
        "network prune -f --filter label=x",
        "network inspect front nope",
        "network inspect host bridge none front",
        "network ls",
        "network check host",
    ];
    let (outcomes, fake) = run_all(Fake::default(), &lines).await;
    let codes: Vec<_> = outcomes.iter().map(|o| o.as_ref().err().map_or(0, |e| e.exit_code())).collect();
    assert_eq!(codes, [1, 0, 0, 0, 0, 1, 0, 0, 1]);
    assert_eq!(*fake.removed.lock().unwrap(), ["front", "front", "net-front"], "ingress is never pruned");
}

#[tokio::test]
async fn the_ingress_network_goes_when_the_user_is_sure() {
    for (line, yes, asked, removed) in [
        ("network rm ingress front", false, 1, vec!["front"]),
        ("network rm ingress front", true, 1, vec!["ingress", "front"]),
        ("network rm -f ingress", false, 0, vec!["ingress"]),
        ("network rm front", false, 0, vec!["front"]),
    ] {
        let questions = Mutex::new(Vec::new());
        let ask = |question: &str| {
            questions.lock().unwrap().push(question.to_owned());
            Ok(yes)
        };
        let served = Served::new(Fake::default());
        let cli = served.cli(line);
        let Command::Network(network::NetworkCommand::Rm(args)) = cli.command else { panic!("{line}") };
        let client = client::Client::connect(&cli.globals).await.unwrap();
        assert!(network::rm::run_asking(args, &client, &ask).await.is_ok(), "{line}");
        assert_eq!(*served.fake.removed.lock().unwrap(), removed, "{line} {yes}");
        let questions = questions.into_inner().unwrap();
        assert_eq!(questions.len(), asked, "{line}");
        assert!(questions.iter().all(|q| q.starts_with("WARNING!") && q.contains("create --ingress")));
    }
}

#[tokio::test]
async fn missing_objects_and_missing_calls_have_words() {
    let lines = ["service inspect web nope", "service scale web=1 nope=2 -d", "node ls"];
    let (outcomes, _) = run_all(Fake::default(), &lines).await;
    assert_eq!(outcomes[0].as_ref().unwrap_err().exit_code(), 1);
    assert!(outcomes[1].is_err());
    assert!(outcomes[2].as_ref().unwrap_err().to_string().contains("not a swarm manager"));
}
