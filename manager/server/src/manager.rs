//! [`Manager`]: all parts of a manager, started and stopped together.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_identity::peer::PeerIdentity;
use swarm_manager_raft::node::{ProposeError, SnapshotPolicy, StartError};
use swarm_manager_raft::{DataKey, RaftHandle, RaftNode};
use swarm_proto::{MAX_MESSAGE_BYTES, v1};
use swarm_types::cluster::{Cluster, UnlockKey};
use swarm_types::id::{ClusterId, IdSource, NodeId, Seed};
use swarm_types::time::Clock;
use tokio::sync::{OnceCell, Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tower::{Service, ServiceBuilder};

use crate::backup::trouble::BackupTrouble;
use crate::call::admin_certificate;
use crate::call::author::Identify;
use crate::call::authorize::{Authorize, Membership};
use crate::call::forward::Forward;
use crate::call::gate::GateLayer;
use crate::call::leadership::Leadership;
use crate::call::observe::Observe;
use crate::call::serve::{Calls, calls};
use crate::certificate::ca::CaApi;
use crate::control_api::ControlApi;
use crate::image::{self, Transfers};
use crate::leader::line::LeaderLine;
use crate::leader::supervision::supervise;
use crate::monitoring::alert::outage;
use crate::monitoring::counts::{self, ClusterCounts, MetricsTarget};
use crate::monitoring::task_access::PortsInUse;
use crate::node::calls::NodeProxy;
use crate::node::commands::CommandHub;
use crate::node::dispatcher::DispatcherApi;
use crate::node::network_problems::NetworkProblems;
use crate::node::sessions::Sessions;
use crate::node::transient_status::TransientStatus;
use crate::raft::api::RaftApi;
use crate::raft::start::{Start, found, raft_settings, restore};
use crate::raft::state::ClusterState;
use crate::raft::transport::{GrpcTransport, Peers};
use crate::shared::Shared;
use crate::volume::standby::lease::TermLeases;
use crate::web::admin::WebAdminApi;
use crate::web::login::WebLoginApi;
use crate::{backup, monitoring};

/// Settings of a manager.
pub struct Settings {
    /// Id of its node.
    pub node: NodeId,
    /// Id of its cluster.
    pub cluster: ClusterId,
    /// Folder for the log, snapshots and archives that are being sent to nodes.
    pub dir: PathBuf,
    /// Folder for the backups that this manager makes.
    pub backups: PathBuf,
    /// `host:port` at which other nodes reach this manager.
    pub addr: String,
    /// Key of the log and snapshots on disk.
    pub data_key: [u8; 32],
    /// Seed for ids and jitter.
    pub seed: Seed,
    /// Clock of the machine.
    pub clock: Arc<dyn Clock>,
    /// Connections to other managers.
    pub peers: Arc<dyn Peers>,
}

/// Reason why a manager could not be started.
#[derive(Debug, thiserror::Error)]
pub enum ManagerError {
    /// The folder cannot be used.
    #[error("create the directory {0}")]
    Folder(PathBuf, #[source] std::io::Error),
    /// The Raft log or a snapshot cannot be used.
    #[error("start consensus")]
    Raft(#[from] StartError),
    /// A restart was requested, but the folder contains no log of a manager.
    #[error("there is no log in {0}")]
    NoLog(PathBuf),
    /// The first entries of a new cluster were not written.
    #[error("initialize the cluster")]
    Found(#[source] ProposeError),
    /// The first objects of a new cluster are not valid.
    #[error("initialize the cluster: {0}")]
    Refused(String),
    /// The state of the backup was not taken over.
    #[error("restore the cluster: {0}")]
    Restore(String),
    /// The other managers could not be removed.
    #[error("continue without the other managers: {0}")]
    Alone(String),
    /// The leader's answer is invalid.
    #[error("read the leader's response: {0}")]
    Answer(String),
}

/// Largest message to the certificate authority; nodes limit the volumes in a request to join accordingly.
const MAX_CA_MESSAGE_BYTES: usize = 64 << 10;
/// Time for which a joining manager waits until it may vote.
const VOTE_PATIENCE: Duration = Duration::from_secs(10);
/// A running manager.
pub struct Manager {
    shared: Arc<Shared>,
    transport: Arc<GrpcTransport>,
    /// Tasks that [`Manager::stop`] waits for, with their names.
    parts: [(&'static str, JoinHandle<()>); 4],
    unlock_key: watch::Receiver<UnlockKey>,
    stop: CancellationToken,
}

impl Manager {
    /// Starts a manager. For a new cluster, returns when its first entries are written.
    ///
    /// # Errors
    /// If its folder or log cannot be used.
    pub async fn start(settings: Settings, mut start: Start) -> Result<Manager, ManagerError> {
        let raft_dir = settings.dir.join("raft");
        std::fs::create_dir_all(&raft_dir).map_err(|e| ManagerError::Folder(raft_dir.clone(), e))?;
        let spool = settings.dir.join("spool");
        let transfers = Transfers::new(spool.clone()).map_err(|e| ManagerError::Folder(spool, e))?;
        let raft_settings = raft_settings(&settings, &start, &raft_dir)?;
        let transport =
            GrpcTransport::new(settings.peers.clone(), settings.clock.clone(), raft_settings.core.id);
        let (state, machine) = match &mut start {
            Start::Restore(loaded, _) => loaded.take_state(),
            Start::Found(_) | Start::Join(_) | Start::Restart | Start::Alone => ClusterState::new(),
        };
        let key = DataKey::new(settings.data_key);
        let (line, t) = (LeaderLine::default(), transport.clone());
        let started = tokio::task::spawn_blocking(move || {
            RaftNode::start(raft_settings, &raft_dir, key, Box::new(machine), t)
        });
        let raft = started.await.map_err(|e| ManagerError::Answer(e.to_string()))??;
        let outages = outage::Outages::new(&settings.dir, settings.clock.clone(), state.view().newest_time());
        transport.attach(&raft);
        transport.attach_outages(outages.clone());
        let unlock_key = follow_settings(&state, &raft);
        let (certificates_used, used) = mpsc::channel(admin_certificate::usage::WAITING);
        let shared = Arc::new(Shared {
            node: settings.node,
            cluster: settings.cluster,
            addr: settings.addr,
            clock: settings.clock,
            peers: settings.peers,
            passing: TransientStatus::new(state.clone()),
            network_problems: NetworkProblems::default(),
            state,
            raft,
            sessions: Sessions::default(),
            commands: CommandHub::default(),
            node_calls: Arc::default(),
            transfers,
            image_relays: Arc::new(Semaphore::new(image::relay::AT_ONCE)),
            image_transfers: crate::image::transfer::ImageTransfers::default(),
            dry_runs: Arc::new(Semaphore::new(1)),
            reason_threads: Arc::new(Semaphore::new(2)),
            calming_alerts: Mutex::default(),
            leader: line,
            leases: TermLeases::default(),
            ports_in_use: PortsInUse::default(),
            ids: Mutex::new(IdSource::new(settings.seed)),
            pace: Mutex::default(),
            certificates_used,
            caught_up: OnceCell::new(),
            started: Instant::now(),
            backup_trouble: BackupTrouble::default(),
            outages,
            metrics: Arc::default(),
        });
        match start {
            Start::Found(founding) => found(&shared, *founding).await?,
            Start::Restore(_, restoring) => restore(&shared, &restoring).await?,
            Start::Alone => crate::raft::force_new_cluster::take_over(&shared)
                .await
                .map_err(|e| ManagerError::Alone(e.message().to_owned()))?,
            Start::Join(_) | Start::Restart => {}
        }
        let stop = CancellationToken::new();
        let parts = start_parts(&shared, settings.backups, used, &stop);
        Ok(Manager { shared, transport, parts, unlock_key, stop })
    }

    /// Makes a backup of the present state in `dir`, and returns its path.
    ///
    /// # Errors
    /// If there is no key for it, or the file cannot be written.
    pub async fn back_up(&self, dir: &Path) -> std::io::Result<PathBuf> {
        backup::own::make(&self.shared, dir).await.map(|(path, _)| path)
    }

    /// True if `dir` is the folder of a manager that knows the members of its Raft group. A manager that was killed
    /// before it received its first snapshot does not: it cannot even answer the leader, and has to join again (it gets
    /// the same raft id).
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn knows_its_group(dir: &Path) -> Result<bool, ManagerError> {
        let raft = dir.join("raft");
        let snapshots = raft.join("snapshots");
        let any = match std::fs::read_dir(&snapshots) {
            Ok(files) => files.flatten().any(|f| f.path().extension().is_some_and(|e| e == "snap")),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => false,
            Err(e) => return Err(ManagerError::Folder(snapshots, e)),
        };
        Ok(any && RaftNode::stored_id(&raft)?.is_some())
    }

    /// Waits until this manager votes: before that, the cluster does not tolerate one more failure. Its calls must be
    /// served meanwhile, because the other managers send it the log. Gives up after a while; the manager keeps running.
    pub async fn wait_for_vote(&self) {
        let mut status = self.shared.raft.watch();
        let votes = |s: &swarm_manager_raft::node::Status| {
            s.stopped || s.me().is_some_and(|m| m.role == swarm_manager_raft::MemberRole::Voter)
        };
        if tokio::time::timeout(VOTE_PATIENCE, status.wait_for(votes)).await.is_err() {
            tracing::warn!("this manager does not vote yet: it is still catching up");
        }
    }

    /// Returns the information needed to authorize callers.
    pub fn members(&self) -> Arc<dyn Membership> {
        self.shared.clone()
    }

    /// Returns the services of this manager. `own` is the part of its node's API that is open to remote callers.
    pub fn calls<S>(&self, own: S) -> Calls
    where
        S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible, Future: Send>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let shared = &self.shared;
        let control = v1::control_server::ControlServer::new(ControlApi::new(shared.clone()))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(usize::MAX);
        let dispatcher = v1::dispatcher_server::DispatcherServer::new(DispatcherApi::new(shared.clone()))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(usize::MAX);
        // Clients without a certificate may call this service, so its messages are limited.
        let ca = v1::ca_server::CaServer::new(CaApi::new(shared.clone()))
            .max_decoding_message_size(MAX_CA_MESSAGE_BYTES);
        let raft = v1::raft_server::RaftServer::new(RaftApi::new(shared.clone()))
            .max_decoding_message_size(64 << 20);
        let routes = Routes::new(control).add_service(dispatcher).add_service(ca).add_service(raft);
        let web_login = v1::web_login_server::WebLoginServer::new(WebLoginApi::new(shared.clone()))
            .max_decoding_message_size(MAX_CA_MESSAGE_BYTES);
        let web_admin = v1::web_admin_server::WebAdminServer::new(WebAdminApi(shared.clone()));
        let routes = routes.add_service(web_login).add_service(web_admin);
        let routes = routes.add_service(NodeProxy(shared.clone())).add_service(own).prepare();
        let membership: Arc<dyn Membership> = shared.clone();
        let leadership: Arc<dyn Leadership> = shared.clone();
        let layered = ServiceBuilder::new()
            .layer(GateLayer(Observe(shared.metrics.clone())))
            .layer(GateLayer(Authorize { members: membership }))
            .layer(GateLayer(Identify(shared.clone())))
            .layer(GateLayer(crate::call::version::CheckVersion(shared.clone())))
            .layer(GateLayer(Forward { leadership }))
            .layer(GateLayer(crate::call::user_rights::Confine { members: self.members() }))
            .map_response(crate::node::session_body::insert)
            .service(routes);
        calls(layered)
    }

    /// Issues a certificate for this manager itself, with its own copy of the authority's key. Needed when the
    /// certificates of all managers have expired, because the cluster was switched off or its clocks were set: no
    /// manager accepts another one then.
    ///
    /// # Errors
    /// If this manager is not in the cluster any more or does not have its state yet, or the request is invalid.
    pub fn renew_own(&self, csr: &[u8]) -> Result<v1::RenewCertificateResponse, tonic::Status> {
        CaApi::new(self.shared.clone()).renew(&self.shared.node, csr)
    }

    /// Returns the state of the cluster on this manager.
    pub fn state(&self) -> &Arc<ClusterState> {
        &self.shared.state
    }

    /// Returns the unlock key in the cluster's settings, and its changes.
    pub fn unlock_key(&self) -> watch::Receiver<UnlockKey> {
        self.unlock_key.clone()
    }

    /// Returns the Raft node of this manager.
    pub fn raft(&self) -> &RaftHandle {
        &self.shared.raft
    }

    /// Records that the node was removed from the cluster, so that its lack of a leader raises no alert. The Raft log
    /// does not show a removal that happened while the node was down.
    pub fn set_removed(&self) {
        self.shared.outages.set_removed();
    }

    /// Returns `host:port` of all managers, the leader first.
    pub fn manager_addrs(&self) -> Vec<String> {
        self.shared.manager_addrs()
    }

    /// Returns `host:port` at which other nodes reach this manager.
    pub fn addr(&self) -> &str {
        &self.shared.addr
    }

    /// Returns the numbers of the cluster's objects, for metrics.
    pub fn counts(&self) -> ClusterCounts {
        ClusterCounts::of(&self.shared)
    }

    /// Returns the metrics of Raft, calls and control loops. Families may be empty.
    pub fn metrics(&self) -> Vec<prometheus::proto::MetricFamily> {
        monitoring::metrics::collect(&self.shared)
    }

    /// Returns the nodes whose metrics can be read from other machines.
    pub fn metrics_targets(&self) -> Vec<MetricsTarget> {
        counts::metrics_targets(&self.shared.state.view())
    }

    /// Stops the manager. A leader transfers leadership first.
    pub async fn stop(self) {
        self.shared.raft.stop().await;
        self.stop.cancel();
        self.transport.stop();
        for (part, task) in self.parts {
            // Cancelled only when the async runtime shuts down, which is no error.
            if let Err(e) = task.await
                && !e.is_cancelled()
            {
                tracing::error!(part, error = %e, "a part of the manager stopped with an error");
            }
        }
    }
}

/// Passes each change of the cluster's settings on to Raft, and returns the unlock key as it changes.
fn follow_settings(state: &ClusterState, raft: &RaftHandle) -> watch::Receiver<UnlockKey> {
    let policy_of = raft.downgrade();
    let (new_unlock_key, unlock_key) = watch::channel(UnlockKey::default());
    state.on_settings(Box::new(move |cluster| {
        if *new_unlock_key.borrow() != cluster.unlock_key {
            new_unlock_key.send_replace(cluster.unlock_key.clone());
        }
        if let Some(raft) = policy_of.upgrade() {
            raft.set_snapshot_policy(snapshot_policy(cluster));
        }
    }));
    unlock_key
}

/// Starts the tasks of a manager that no request or connection owns: [`Manager::stop`] waits for them.
fn start_parts(
    shared: &Arc<Shared>,
    backups: PathBuf,
    certificates_used: mpsc::Receiver<PeerIdentity>,
    stop: &CancellationToken,
) -> [(&'static str, JoinHandle<()>); 4] {
    #[allow(clippy::disallowed_methods)]
    let driver = tokio::spawn(crate::leader::run(shared.clone(), stop.clone()));
    #[allow(clippy::disallowed_methods)]
    let backups = tokio::spawn(supervise(shared, "cluster backups", stop, move |shared, stop| {
        backup::own::run(shared, backups.clone(), stop)
    }));
    #[allow(clippy::disallowed_methods)]
    let alerts = tokio::spawn(supervise(shared, "alerts", stop, monitoring::alert::run));
    #[allow(clippy::disallowed_methods)]
    let certificates =
        tokio::spawn(admin_certificate::usage::record(shared.clone(), certificates_used, stop.clone()));
    [("leader", driver), ("backups", backups), ("alerts", alerts), ("certificates", certificates)]
}

/// Returns the snapshot policy in a cluster's settings.
fn snapshot_policy(cluster: &Cluster) -> SnapshotPolicy {
    SnapshotPolicy {
        every_entries: cluster.spec.snapshot_interval,
        keep_entries: cluster.spec.slow_follower_entries,
        keep_old: usize::try_from(cluster.spec.max_snapshots).unwrap_or(usize::MAX),
        ..SnapshotPolicy::default()
    }
}
