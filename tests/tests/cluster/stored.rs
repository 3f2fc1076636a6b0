//! Data stored by released programs opens completely with the current ones: see `docs/compatibility.md`.

mod migration;
mod upgrade;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use swarm_identity::credentials::Credentials;
use swarm_identity::key_store::KeyStore;
use swarm_manager_raft::node::{Response, RestoreError, SnapshotSource};
use swarm_manager_raft::{
    DataKey, Lane, Member, OutgoingSnapshot, RaftNode, Settings, StateMachine, Transport,
};
use swarm_manager_server::raft::state::{ClusterState, Machine, Rejected, Verdict};
use swarm_proto::v1;
use swarm_tests::harness::{Cluster, Host, TestClock, eventually, wire};
use swarm_types::cluster::version::Version;
use swarm_types::defaults;
use swarm_types::id::Seed;
use swarm_types::network::set::NetworkSet;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_worker_agent::journal::Journal;
use swarm_worker_executor::Executor;
use swarm_worker_image::ImageStore;
use tempfile::TempDir;

const RELEASES: &str = "releases";
/// Addresses of the recorded nodes: see `tests/releases/record.sh`.
const M1: &str = "127.80.0.11:2377";
const W1: &str = "127.80.0.101:2377";
/// Bound while a test uses the addresses above, because two tests on one machine would collide.
const LOCK: &str = "127.80.0.1:2377";

/// Recorded state of one release.
struct Recorded(TempDir);

impl Recorded {
    /// Returns all recordings of every release.
    fn all() -> impl Iterator<Item = Recorded> {
        Recorded::named("recorded.tar.gz", 8).chain(Recorded::with_deploys())
    }

    /// Returns the recordings that also have unfinished deploys, a restricted port, and user namespaces off.
    fn with_deploys() -> impl Iterator<Item = Recorded> {
        Recorded::named("deploys.tar.gz", 3)
    }

    fn named(name: &str, at_least: usize) -> impl Iterator<Item = Recorded> + use<> {
        let files = std::fs::read_dir(RELEASES).unwrap().map(|entry| entry.unwrap().path().join(name));
        let files: Vec<_> = files.filter(|path| path.exists()).collect();
        assert!(files.len() >= at_least, "a recording of stored data is never deleted: {files:?}");
        files.into_iter().map(|file| Recorded::open(&file))
    }

    fn open(file: &Path) -> Recorded {
        println!("{}", file.display());
        let dir = TempDir::with_prefix("swarm-recorded-").unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(file).arg("-C").arg(dir.path());
        assert!(tar.status().unwrap().success());
        Recorded(dir)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Returns the manager's last recorded answer to a call.
    fn answer<M: Message + Default>(&self, method: &str) -> M {
        let frame = std::fs::read(self.path("answers").join(method)).unwrap();
        // one byte for the compression, four for the length
        M::decode(&frame[5..]).unwrap()
    }

    fn tasks(&self) -> Vec<v1::Task> {
        self.answer::<v1::ListTasksResponse>("ListTasks").tasks
    }

    /// Returns the tasks that ran on a host, by id.
    fn running(&self, host: &str) -> BTreeMap<String, Task> {
        let node =
            self.answer::<v1::GetNodeResponse>(&format!("GetNode.{host}")).entry.unwrap().node.unwrap();
        let mut tasks = self.tasks();
        tasks.retain(|task| task.node_id == node.id && runs(task));
        tasks.into_iter().map(|task| (task.id.clone(), task.try_into().unwrap())).collect()
    }

    /// Returns a clock that starts a minute after the last change, so that certificates and everything else
    /// have their former age.
    fn clock(&self) -> TestClock {
        let changed = self.tasks().into_iter().map(|task| task.meta.unwrap().updated_at_ms).max().unwrap();
        TestClock::at(Timestamp(changed).plus(Duration::from_secs(60)))
    }
}

fn runs(task: &v1::Task) -> bool {
    task.status.as_ref().unwrap().state == TaskState::Running as u32
}

/// Fails unless both have the same objects; names the one that differs.
fn assert_same<T: PartialEq + Debug>(now: impl Iterator<Item = T>, then: impl Iterator<Item = T>) {
    let (now, then): (Vec<T>, Vec<T>) = (now.collect(), then.collect());
    assert_eq!(now.len(), then.len(), "{now:#?}\n{then:#?}");
    now.iter().zip(&then).for_each(|(now, then)| assert_eq!(now, then));
}

/// The recorded manager has no peers.
struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, _: &Member, _: Lane, _: Vec<Bytes>) {}
    fn send_snapshot(&self, _: &Member, _: OutgoingSnapshot) {}
}

/// A manager's state machine that reports the entries which it skips.
struct Reporting {
    machine: Machine,
    skipped: mpsc::Sender<String>,
}

impl StateMachine for Reporting {
    fn apply(&mut self, index: u64, term: u64, data: &[u8]) -> Response {
        let response = self.machine.apply(index, term, data);
        if let Err(Rejected::Unreadable(why)) = response.downcast_ref::<Verdict>().unwrap() {
            self.skipped.send(format!("entry {index}: {why}")).unwrap();
        }
        response
    }
    fn applied(&mut self, index: u64) {
        self.machine.applied(index);
    }
    fn snapshot(&mut self) -> Box<dyn SnapshotSource> {
        self.machine.snapshot()
    }
    fn restore(&mut self, from: &mut dyn Read) -> Result<(), RestoreError> {
        self.machine.restore(from)
    }
}

/// Appends entries to the recorded log. Returns the state after the whole log, and the entries that were skipped.
async fn replay(recorded: &Recorded, more: &[&[u8]]) -> (Arc<ClusterState>, Vec<String>) {
    let raft = recorded.path("m1/manager/raft");
    let keys = KeyStore::open(recorded.path("m1/certs")).unwrap();
    let key = DataKey::new(keys.load_secret("raft.key").unwrap().unwrap().try_into().unwrap());
    let id = RaftNode::stored_id(&raft).unwrap().unwrap();
    let (state, machine) = ClusterState::new();
    let (skipped, reported) = mpsc::channel();
    let machine = Box::new(Reporting { machine, skipped });
    let node = RaftNode::start(Settings::new(id, Seed(1)), &raft, key, machine, Arc::new(NoPeers)).unwrap();
    node.watch().wait_for(|status| status.is_leader()).await.unwrap();
    node.read_barrier().await.unwrap();
    for entry in more {
        node.propose(entry.to_vec()).await.unwrap();
    }
    node.stop().await;
    (state, reported.try_iter().collect())
}

#[tokio::test]
async fn a_skipped_entry_would_be_noticed() {
    let (_, skipped) = replay(&Recorded::all().next().unwrap(), &[b"\xff\xff"]).await;
    assert_eq!(skipped.len(), 1);
}

#[tokio::test]
async fn ports_stay_restricted_and_user_namespaces_off() {
    for recorded in Recorded::with_deploys() {
        let view = replay(&recorded, &[]).await.0.view();
        assert!(!view.cluster().unwrap().has_user_namespaces());
        let service = view.service_by_name("restricted").unwrap();
        assert!(!service.spec.task.container.privileges.userns.is_own());
        assert!(view.service_by_name("web").unwrap().spec.task.container.privileges.userns.is_own());
        for ports in [&service.spec.endpoint.ports, &service.endpoint.ports] {
            let ports =
                Vec::from_iter(ports.iter().map(|one| (one.published, one.target, one.is_restricted)));
            assert_eq!(ports, [(8443, 80, true)]);
        }
    }
}

/// Checks and removes the flags that follow from the status of a service which was stored without them.
fn take_inferred_flags(service: &mut v1::Service, then: &v1::Service) {
    use v1::update_status::State::{Paused, Updating};
    let state = then.update_status.as_ref().map(v1::UpdateStatus::state);
    assert_eq!(service.is_unproven, then.is_unproven || matches!(state, Some(Updating | Paused)));
    service.is_unproven = then.is_unproven;
    let has_dependency = !then.spec.as_ref().unwrap().depends_on.is_empty();
    let held = then.update_status.as_ref().filter(|_| has_dependency && state == Some(Updating));
    let held_since_ms = held.map_or(0, |status| status.started_at_ms);
    assert_eq!(service.release.take(), Some(v1::Release { held_since_ms, ..v1::Release::default() }));
}

#[tokio::test]
async fn a_managers_log_and_snapshot_hold_every_object() {
    for recorded in Recorded::all() {
        let (state, skipped) = replay(&recorded, &[]).await;
        assert_eq!(skipped, [""; 0]);
        let view = state.view();

        let cluster = view.cluster().unwrap();
        let then: v1::GetClusterResponse = recorded.answer("GetCluster");
        let mut then = then.cluster.unwrap();
        // Releases did not have these settings yet.
        let grace = u64::try_from(defaults::NODE_DOWN_GRACE.as_millis()).unwrap();
        let spec = then.spec.as_mut().unwrap();
        spec.node_down_grace_ms.get_or_insert(grace);
        spec.slow_follower_entries.get_or_insert(defaults::SLOW_FOLLOWER_ENTRIES);
        spec.autolock.get_or_insert(false);
        (spec.sender_level, spec.knows_level_5, spec.knows_level_6, spec.knows_level_7) =
            (Version::CURRENT.0, true, true, true);
        if spec.published_ports.is_empty() {
            spec.published_ports = "open".into();
        }
        assert_eq!(v1::Cluster::public(cluster), then);
        let then: v1::GetJoinTokensResponse = recorded.answer("GetJoinTokens");
        let tokens = &cluster.join_tokens;
        assert_eq!((&tokens.worker, &tokens.manager), (&then.worker, &then.manager));

        // The first release did not store the time of a spec's change, nor reasons: today's programs derive them.
        let then: v1::ListNodesResponse = recorded.answer("ListNodes");
        let then: Vec<v1::Node> = then.nodes.into_iter().filter_map(|entry| entry.node).collect();
        let as_then = |node: &Node| {
            let mut node: v1::Node = node.into();
            let then = then.iter().find(|then| then.id == node.id).unwrap();
            node.spec_at = if then.spec_at == 0 { 0 } else { node.spec_at };
            let reason = then.status.as_ref().map_or(0, |status| status.reason);
            node.status.iter_mut().filter(|_| reason == 0).for_each(|status| status.reason = 0);
            node
        };
        assert_same(view.nodes().map(|n| as_then(n)), then.clone().into_iter());
        let then: v1::ListNetworksResponse = recorded.answer("ListNetworks");
        assert_same(view.networks().map(|n| n.as_ref().into()), then.networks.into_iter());
        let then: v1::ListServicesResponse = recorded.answer("ListServices");
        let mut then: Vec<v1::Service> =
            then.services.into_iter().filter_map(|entry| entry.service).collect();
        then.iter_mut().for_each(v1::Service::show_ports);
        let as_then = |service: &Service| {
            let mut service: v1::Service = service.into();
            service.show_ports();
            let then = then.iter().find(|then| then.id == service.id).unwrap();
            // These fields describe the sender of a spec, not the service.
            let sender = then.spec.as_ref().unwrap();
            let pending = service.pending.iter_mut().flat_map(|pending| &mut pending.spec);
            for spec in service.spec.iter_mut().chain(&mut service.previous_spec).chain(pending) {
                (spec.knows_domains, spec.knows_node_bridge) =
                    (sender.knows_domains, sender.knows_node_bridge);
                (spec.sender_level, spec.knows_level_5) = (sender.sender_level, sender.knows_level_5);
                (spec.knows_schedule, spec.knows_pre_deploy) =
                    (sender.knows_schedule, sender.knows_pre_deploy);
            }
            if then.releases.is_empty() {
                assert_eq!(service.current_release, then.spec_version, "its release is inferred");
                (service.releases, service.current_release, service.next_release) = (Vec::new(), 0, 0);
                service.previous_release = None;
            }
            if then.release.is_none() {
                take_inferred_flags(&mut service, then);
            }
            v1::Service { spec_at: if then.spec_at == 0 { 0 } else { service.spec_at }, ..service }
        };
        assert_same(view.services().map(|s| as_then(s)), then.clone().into_iter());
        let then = recorded.tasks();
        let as_then = |task: &Task| {
            let mut task: v1::Task = task.into();
            let then = then.iter().find(|then| then.id == task.id).unwrap();
            let reason = then.status.as_ref().map_or(0, |status| status.reason);
            task.status.iter_mut().filter(|_| reason == 0).for_each(|status| status.reason = 0);
            // A leader keeps the steps of a start in its memory.
            let is_transient =
                |status: &v1::TaskStatus| status.message == "prepared" && status.applied_at_ms == 0;
            v1::Task { status: then.status.clone().filter(is_transient).or(task.status), ..task }
        };
        assert_same(view.tasks().map(|t| as_then(t)), then.clone().into_iter());
        compare_data(&state, &recorded);
    }
}

/// Compares secrets, configs and volumes. The first release did not have them.
fn compare_data(state: &ClusterState, recorded: &Recorded) {
    if !recorded.path("answers/ListData").exists() {
        return;
    }
    let view = state.view();
    let lists = ["ListData", "ListData.config"].map(|of| recorded.answer::<v1::ListDataResponse>(of).data);
    let then: BTreeMap<_, _> =
        lists.concat().into_iter().filter_map(|entry| entry.object).map(|o| (o.id.clone(), o)).collect();
    let now = view.data().map(|object| (object.id.to_string(), v1::DataObject::public(object)));
    let now: BTreeMap<_, _> = now.filter(|(id, _)| then.contains_key(id)).collect();
    // A leader may derive a config that it does not store.
    let stacks = Vec::from_iter(view.stacks().map(|stack| stack.id.to_string()));
    let then: BTreeMap<_, _> = then.into_iter().filter(|(id, _)| !stacks.contains(id)).collect();
    assert!(now.len() >= 2, "a secret and a config");
    assert_eq!(now, then);
    let volumes: v1::ListVolumesResponse = recorded.answer("ListVolumes");
    let then: Vec<v1::Volume> = volumes.volumes.into_iter().filter_map(|entry| entry.volume).collect();
    // Backups of volumes continued after the manager's last answer.
    let as_then = |volume: &Volume| {
        let mut volume: v1::Volume = volume.into();
        let then = then.iter().find(|then| then.id == volume.id).unwrap();
        assert_eq!(volume.backups.is_some(), then.backups.is_some());
        (volume.meta, volume.backups) = (then.meta, then.backups.clone());
        volume
    };
    assert_same(view.volumes().map(|volume| as_then(volume)), then.clone().into_iter());
}

#[test]
fn a_worker_has_its_tasks_and_images() {
    for recorded in Recorded::all() {
        let (_, tasks) = Journal::open(&recorded.path("w1/worker/tasks")).unwrap();
        let ran = recorded.running("w1");
        assert!(!ran.is_empty());
        for (id, then) in ran {
            let now = tasks.iter().find(|task| task.id.as_str() == id).unwrap();
            assert_eq!((&now.spec, &now.attachments), (&then.spec, &then.attachments));
            assert_eq!(now.status.state, TaskState::Running);
        }
        let images = ImageStore::open(recorded.path("w1/images")).unwrap();
        let image = images.resolve("demo:1").unwrap();
        assert!(image.layers.iter().all(|layer| layer.join("bin/busybox").exists()));
    }
}

/// Gives the host the running containers, which survive the replacement of the daemon.
async fn have_containers(host: &Host, tasks: &BTreeMap<String, Task>) {
    for task in tasks.values() {
        host.executor.prepare(task).await.unwrap();
        host.executor.start(task).await.unwrap();
    }
}

/// Returns the lock of the recorded addresses, and the hosts with their containers and without daemons.
async fn stopped_cluster(recorded: &Recorded) -> (TcpListener, Cluster) {
    let lock = eventually("the recorded addresses are free", || async {
        TcpListener::bind(LOCK).map_err(|e| e.to_string())
    })
    .await;
    let cluster = Cluster::found(recorded.0.path(), &[("m1", M1), ("w1", W1)], recorded.clock());
    // The recorded cluster has a backup target, and the executors of this test have no volumes to write to it.
    // Its receiver of alerts is a loopback address on which nothing listens.
    cluster.expect_log(&["cluster backup cannot be copied", "alert notification cannot be sent"]);
    for host in &cluster.hosts {
        have_containers(host, &recorded.running(&host.name)).await;
    }
    (lock, cluster)
}

#[test]
fn the_backups_of_all_releases_hold_their_objects() {
    let files = std::fs::read_dir("../backup/tests/releases").unwrap().map(|entry| entry.unwrap().path());
    let backups = Vec::from_iter(files.filter(|path| path.extension().is_some_and(|end| end == "swb")));
    assert!(backups.len() >= 6, "{backups:?}");
    for path in backups {
        let keys = swarm_backup::keys(&std::fs::read_to_string(path.with_extension("key")).unwrap()).unwrap();
        let file = std::fs::read(&path).unwrap();
        let (_, mut content) = swarm_backup::open(&file[..], &keys).unwrap();
        let (state, mut machine) = ClusterState::new();
        machine.restore(&mut content).unwrap();
        let view = state.view();
        let secrets = Vec::from_iter(view.data().map(|secret| &secret.spec.content.0[..]));
        assert_eq!(secrets, [b"hello\n"], "{path:?}");
        assert!(
            view.cluster().is_some() && view.nodes().next().is_some() && view.ingress_network().is_some()
        );
    }
}

#[tokio::test]
async fn a_cluster_goes_on_where_it_was() {
    for recorded in Recorded::all() {
        let (_lock, mut cluster) = stopped_cluster(&recorded).await;
        cluster.host_mut("w1").start().await;
        networks_are_restored_without_a_manager(&cluster, &recorded).await;
        cluster.host_mut("m1").start().await;
        cluster.all_ready(2).await;
        upgrade::until_version(&cluster, "m1", Version::CURRENT).await;
        no_task_was_touched(&cluster, &recorded).await;
        Box::pin(old_tokens_and_certificates_open_it(&mut cluster, &recorded)).await;
    }
}

async fn networks_are_restored_without_a_manager(cluster: &Cluster, recorded: &Recorded) {
    let mut set = cluster.host("w1").executor.fake_networks().set();
    let mut on: Vec<String> =
        recorded.running("w1").values().flat_map(|t| &t.attachments).map(|a| a.network.to_string()).collect();
    on.sort();
    on.dedup();
    let has =
        |set: &Arc<NetworkSet>| on.iter().all(|id| set.networks.keys().any(|known| known.as_str() == id));
    tokio::time::timeout(swarm_tests::harness::PATIENCE, set.wait_for(has)).await.unwrap().unwrap();
}

async fn no_task_was_touched(cluster: &Cluster, recorded: &Recorded) {
    let ids = |mut tasks: Vec<v1::Task>| {
        tasks.sort_by(|a, b| a.id.cmp(&b.id));
        tasks.into_iter().map(|task| (task.id.clone(), runs(&task))).collect::<Vec<_>>()
    };
    let now = cluster.any().control().list_tasks(v1::ListTasksRequest::default()).await.unwrap();
    assert_eq!(ids(now.into_inner().tasks), ids(recorded.tasks()));
    for host in &cluster.hosts {
        let containers = host.executor.containers();
        let now: Vec<_> = containers.iter().map(|(id, c)| (id.to_string(), c.starts)).collect();
        // A task that waits for its restart delay has a container that has not started.
        let now = Vec::from_iter(now.into_iter().filter(|(_, starts)| *starts > 0));
        let then: Vec<_> = recorded.running(&host.name).into_keys().map(|id| (id, 1)).collect();
        assert_eq!(now, then, "{}", host.name);
    }
}

async fn old_tokens_and_certificates_open_it(cluster: &mut Cluster, recorded: &Recorded) {
    let tokens: v1::GetJoinTokensResponse = recorded.answer("GetJoinTokens");
    let new = cluster.add("w2").await;
    cluster.hosts[new].join(&tokens.worker, &[M1.into()]).await.unwrap();
    cluster.all_ready(3).await;
    let text = std::fs::read_to_string(recorded.path("config/contexts/prod.pem")).unwrap();
    let admin = Credentials::from_pem(&text).unwrap();
    let afar = wire::with_certificate(M1, admin, cluster.clock.clone()).await.unwrap();
    let mut control = v1::control_client::ControlClient::new(afar);
    let service = v1::GetServiceRequest { reference: "web".into() };
    let service = control.get_service(service).await.unwrap().into_inner().entry.unwrap().service.unwrap();
    let mut spec = service.spec.unwrap();
    spec.annotations.as_mut().unwrap().labels.insert("touched".into(), "yes".into());
    let version = service.meta.unwrap().version;
    let change = v1::UpdateServiceRequest {
        service_id: service.id,
        version,
        spec: Some(spec),
        rollback: false,
        rollback_to: 0,
        rollback_to_good: false,
        start_empty: false,
    };
    control.update_service(change).await.unwrap();
}
