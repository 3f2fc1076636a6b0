//! [`Node`]: this machine, in a cluster or not. The submodules join a cluster, leave it, and maintain the node.

mod domain_certificate;
mod force_new_cluster;
mod joining;
mod leaving;
mod locked;
mod manager_place;
mod membership;
mod missing_nodes;
pub(crate) mod restoring;
mod upkeep;

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use swarm_identity::ca::{Grant, RootCa};
use swarm_identity::credentials::Credentials;
use swarm_identity::csr::NodeKey;
use swarm_identity::file_key::FileKey;
use swarm_identity::role::Role as CertRole;
use swarm_identity::token::JoinToken;
use swarm_manager_server::{Founding, Start};
use swarm_proto::v1;
use swarm_sys::error::chain;
use swarm_types::cluster::{ClusterSpec, JoinTokens, RootCa as StoredCa, UnlockKey};
use swarm_types::id::{ClusterId, IdSource, NodeId};
use swarm_types::node::{ManagerMembership, NodeDescription, NodeState};
use swarm_types::task::Task;
use swarm_worker_executor::{Executor, NetworkService};
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::addr::{self, AddrError};
use crate::member::{Machine, Member, MemberError};
use crate::shutdown;
use crate::state_dir::NodeRecord;
use crate::{entropy, taken_port};
use joining::Pending;
use leaving::FAREWELL;
use locked::LockedNode;
use manager_place::ManagerPlace;

/// Longest wait for the session of a cluster's first node; it usually takes some hundredths of a second.
const FIRST_SESSION: Duration = Duration::from_secs(2);

/// State of this machine with regard to a cluster.
#[derive(Default)]
enum Phase {
    /// The machine belongs to no cluster.
    #[default]
    Inactive,
    /// The machine is joining a cluster.
    Pending(Pending),
    /// The machine is a node of a cluster.
    Member(Box<Member>),
    /// The machine is a manager whose keys can only be read with the unlock key.
    Locked(Box<LockedNode>),
    /// The machine belongs to a cluster, but cannot start its role; contains the reason.
    Failed(String),
}

/// The lock on the node's phase: other calls wait while it is held.
pub(crate) struct FirstTurn(OwnedMutexGuard<Phase>);

/// This machine.
pub(crate) struct Node {
    machine: Machine,
    phase: Arc<Mutex<Phase>>,
    /// Notified when this machine has joined or left a cluster, or has to follow another manager.
    moved: Notify,
    started: tokio::time::Instant,
    stop: CancellationToken,
}

impl Node {
    pub(crate) fn new(machine: Machine, stop: CancellationToken) -> Arc<Node> {
        let started = tokio::time::Instant::now();
        Arc::new(Node { machine, phase: Arc::default(), moved: Notify::new(), started, stop })
    }

    /// Returns the lock for [`Node::resume`]. It must be taken before any call is served: an early `init` would find a
    /// node that has not read its folder yet, take it for one without a cluster, and clear the folder.
    pub(crate) async fn first_turn(&self) -> FirstTurn {
        FirstTurn(self.phase.clone().lock_owned().await)
    }

    /// Resumes the state in which the previous process stopped.
    pub(crate) async fn resume(self: &Arc<Self>, turn: FirstTurn) {
        let FirstTurn(mut phase) = turn;
        self.resume_role(&mut phase).await;
    }

    async fn resume_role(&self, phase: &mut Phase) {
        *phase = match self.try_resume().await {
            Ok(Phase::Inactive) => {
                self.remove_leftovers().await;
                Phase::Inactive
            }
            Ok(phase) => phase,
            Err(e) => {
                tracing::error!(error = %chain(&e), "this node cannot resume its role");
                let text = format!("This node is part of a swarm, and cannot resume its role: {}", chain(&e));
                self.machine.manager_calls.set_trouble(Some(text));
                Phase::Failed(chain(&e))
            }
        };
        self.machine.manager_calls.set_started(true);
    }

    async fn try_resume(&self) -> Result<Phase, MemberError> {
        let Some(record) = self.machine.state.load()? else { return Ok(Phase::Inactive) };
        if record.leaving {
            tracing::info!(node.id = %record.node(), "resuming an interrupted cluster leave");
            self.remove_leftovers().await;
            match tokio::time::timeout(FAREWELL, self.say_goodbye(&record)).await {
                Ok(Ok(())) => {}
                Ok(Err(why)) => {
                    tracing::info!(reason = why, "managers could not be notified that this node has left")
                }
                Err(_) => {
                    tracing::info!("managers were not notified that this node has left: none responded")
                }
            }
            self.forget();
            return Ok(Phase::Inactive);
        }
        let keys = self.machine.keys()?;
        if keys.is_locked()? {
            return Ok(Phase::Locked(Box::new(LockedNode::start(&self.machine, record)?)));
        }
        let Some(credentials) = keys.load_credentials()? else { return Ok(Phase::Inactive) };
        tracing::info!(node.id = %record.node(), cluster.id = %record.cluster(), "this node belongs to a cluster");
        let record = self.follow_address(record)?;
        let active = Member::start(&self.machine, keys, credentials, record, None).await?;
        Ok(Phase::Member(Box::new(active)))
    }

    /// Creates a cluster with this node as its first manager.
    pub(crate) async fn init(&self, mut request: v1::InitRequest) -> Result<v1::InitResponse, Status> {
        if request.force_new_cluster {
            return self.force_new_cluster(&request).await;
        }
        let mut phase = self.phase.lock().await;
        must_be_free(&phase)?;
        let place = ManagerPlace::read(&request)?;
        let advertise = place.advertise;
        // From a client of a release without this setting.
        if let Some(spec) = request.spec.as_mut().filter(|spec| spec.published_ports.is_empty()) {
            spec.published_ports = ClusterSpec::default().published_ports.as_str().into();
            spec.published_ports_chosen = Some(false);
        }
        let spec = request.spec.clone().map(ClusterSpec::try_from).transpose();
        let mut spec = spec.map_err(|e| Status::invalid_argument(e.to_string()))?.unwrap_or_default();
        spec.user_namespaces = spec.user_namespaces.or(Some(true));
        swarm_types::valid::cluster(&spec).map_err(|e| Status::invalid_argument(e.to_string()))?;
        if let Some(conflict) = taken_port::docker_swarm(place.listen.port(), Some(spec.data_path_port)).await
        {
            return Err(Status::failed_precondition(format!("create a new cluster: {conflict}")));
        }
        let mut warnings = addr::pools(&spec, &self.describe().await.network.site);
        warnings.extend(place.warning.clone());
        let founded = self.found(spec, place).await;
        let (active, worker_token) = match founded {
            Ok(founded) => founded,
            Err(e) => {
                self.forget();
                return Err(taken_port::refusal("create a new cluster", e.as_ref()));
            }
        };
        let node = active.record.node();
        let node_id = node.to_string();
        let state = active.manager.as_ref().map(|role| Arc::clone(role.manager.state()));
        *phase = Phase::Member(Box::new(active));
        drop(phase);
        self.moved.notify_one();
        tracing::info!(node.id = node_id, addr = %advertise, "cluster created");
        // Wait until this node is ready, so that a client that lists the nodes next finds it so.
        let is_ready = || {
            let view = state.as_ref()?.view();
            view.node(&node).map(|node| node.status.state == NodeState::Ready)
        };
        let until = tokio::time::Instant::now() + FIRST_SESSION;
        while is_ready() == Some(false) && tokio::time::Instant::now() < until {
            tokio::time::sleep(FIRST_SESSION / 200).await;
        }
        Ok(v1::InitResponse { node_id, worker_token, manager_addr: advertise.to_string(), warnings })
    }

    async fn found(
        &self,
        spec: ClusterSpec,
        place: ManagerPlace,
    ) -> Result<(Member, String), Box<dyn std::error::Error + Send + Sync>> {
        let mut ids = IdSource::new(entropy::seed()?);
        let (node, cluster) = (NodeId::new(ids.next_id()), ClusterId::new(ids.next_id()));
        let ca = RootCa::create(self.machine.clock.now())?;
        let token = || JoinToken::generate(ca.digest()).map(|t| t.to_string());
        let tokens = JoinTokens { worker: token()?, manager: token()? };
        let worker_token = tokens.worker.clone();
        let credentials = self.credentials(&ca, (node, cluster), spec.cert_expiry, &place)?;
        let unlock_key = match spec.autolock {
            true => UnlockKey { text: FileKey::generate()?.to_string(), version: 1 },
            false => UnlockKey::default(),
        };
        let founding = Founding {
            cluster,
            spec,
            root_ca: StoredCa { cert_pem: ca.cert_pem(), key_pem: ca.key_pem() },
            join_tokens: tokens,
            backup_keys: swarm_manager_server::backup::first_keys(),
            unlock_key,
            node,
            description: self.describe_as_manager().await,
            availability: place.availability.into(),
            membership: ManagerMembership { raft_id: 1, addr: place.advertise.to_string() },
            volumes: crate::held_volumes::list(&*self.machine.executor).await,
        };
        let start = Start::Found(Box::new(founding));
        Ok((self.start_first(credentials, (node, cluster), &place, start).await?, worker_token))
    }

    /// Issues the certificate of the first manager with the root of its cluster.
    fn credentials(
        &self,
        ca: &RootCa,
        (node, cluster): (NodeId, ClusterId),
        ttl: Duration,
        place: &ManagerPlace,
    ) -> Result<Credentials, Box<dyn std::error::Error + Send + Sync>> {
        let grant = Grant { node, role: CertRole::Manager, cluster, ttl, addr: Some(place.advertise.ip()) };
        Ok(ca.credentials(NodeKey::generate()?, &grant, self.machine.clock.now())?)
    }

    async fn describe_as_manager(&self) -> NodeDescription {
        NodeDescription { hostname: self.machine.hostname.clone(), ..self.describe().await }
    }

    /// Starts the first manager of a cluster on a machine that belongs to none.
    async fn start_first(
        &self,
        credentials: Credentials,
        (node, cluster): (NodeId, ClusterId),
        place: &ManagerPlace,
        start: Start,
    ) -> Result<Member, MemberError> {
        // Remove what an interrupted attempt has left.
        self.machine.state.clear()?;
        let keys = self.machine.keys()?;
        keys.use_unlock_key(&start.unlock_key())?;
        keys.save_credentials(&credentials)?;
        let mut record =
            NodeRecord::new(node, cluster, place.advertise.to_string(), place.listen.to_string());
        record.data_path_addr = place.data_path;
        let active = Member::start(&self.machine, keys, credentials, record.clone(), Some(start)).await?;
        // Saved last: from here on a restart finds the cluster.
        if let Err(e) = self.machine.state.save(&record) {
            // A running manager would keep the port, and the next attempt would fail because of that.
            active.pause(&self.machine).await;
            return Err(e.into());
        }
        Ok(active)
    }

    async fn describe(&self) -> NodeDescription {
        self.machine.executor.describe().await
    }

    fn forget(&self) {
        self.machine.manager_calls.set(None);
        self.machine.manager_calls.set_trouble(None);
        self.machine.manager_calls.set_place(None);
        if let Err(e) = self.machine.state.clear() {
            tracing::error!(error = %chain(&e), "cannot clear the node's directory");
        }
    }

    /// Stops the node; its containers keep running.
    pub(crate) async fn pause(&self) {
        let phase = std::mem::replace(&mut *self.phase.lock().await, Phase::Inactive);
        match phase {
            Phase::Member(active) => {
                let ends_machine = shutdown::is_machine_stopping().await;
                if ends_machine {
                    shutdown::with_more_time(Box::pin(active.hand_over_tasks(&self.machine))).await;
                }
                Box::pin(active.extend_leases(&self.machine, ends_machine)).await;
                if active.manager.is_some() {
                    self.machine.manager_calls.set_stopping();
                }
                active.pause(&self.machine).await;
            }
            Phase::Locked(locked) => locked.pause().await,
            Phase::Pending(pending) => pending.stop.cancel(),
            Phase::Inactive | Phase::Failed(_) => {}
        }
    }

    /// Returns the container runtime of this machine.
    pub(crate) fn executor(&self) -> &dyn Executor {
        self.machine.executor.as_ref()
    }

    /// True if new standalone containers get user namespaces.
    pub(crate) fn has_user_namespaces(&self) -> bool {
        swarm_worker_executor::user_namespaces::are_on(self.machine.state.path())
    }

    /// Returns the cluster's tasks on this machine.
    pub(crate) async fn tasks(&self) -> Vec<Arc<Task>> {
        match &*self.phase.lock().await {
            Phase::Member(active) => active.agent.tasks(),
            Phase::Locked(locked) => locked.agent.tasks(),
            Phase::Inactive | Phase::Pending(_) | Phase::Failed(_) => Vec::new(),
        }
    }

    /// Returns the name of this machine that other nodes see.
    pub(crate) fn hostname(&self) -> &str {
        &self.machine.hostname
    }

    /// Returns the cluster's networks on this machine.
    ///
    /// # Errors
    /// If the machine belongs to no cluster.
    pub(crate) async fn networks(&self) -> Result<&dyn NetworkService, Status> {
        match &*self.phase.lock().await {
            Phase::Member(_) | Phase::Locked(_) => Ok(self.machine.executor.networks()),
            Phase::Inactive | Phase::Pending(_) | Phase::Failed(_) => Err(Status::failed_precondition(
                "This node is not part of a swarm: it has no networks to connect a container to",
            )),
        }
    }

    /// Returns the information about this machine and its membership in a cluster.
    pub(crate) async fn info(&self) -> v1::InfoResponse {
        let description = self.describe().await;
        let mut info = crate::info::of_machine(&self.machine, &description);
        match &*self.phase.lock().await {
            Phase::Inactive => info.state = "inactive".into(),
            Phase::Pending(pending) => {
                info.state = "pending".into();
                info.error.clone_from(&pending.trouble.lock().unwrap_or_else(PoisonError::into_inner));
            }
            Phase::Failed(why) => {
                info.state = "error".into();
                info.error.clone_from(why);
            }
            Phase::Locked(locked) => locked.describe(&mut info),
            Phase::Member(active) => {
                let trouble = self.machine.manager_calls.trouble();
                let trouble = trouble.as_deref().map(Status::message);
                crate::info::of_active(&mut info, active, trouble, self.machine.clock.wall());
            }
        }
        info
    }
}

fn must_be_free(phase: &Phase) -> Result<(), Status> {
    match phase {
        Phase::Inactive => Ok(()),
        Phase::Pending(_) => Err(Status::failed_precondition(
            "This node is already joining a swarm. Use \"swarmctl leave --force\" to cancel the join.",
        )),
        Phase::Member(_) | Phase::Locked(_) | Phase::Failed(_) => Err(Status::failed_precondition(
            "This node is already part of a swarm. Use \"swarmctl leave\" to leave this swarm and join another one.",
        )),
    }
}

fn bad_addr(error: &AddrError) -> Status {
    Status::invalid_argument(chain(error))
}

/// Returns `[::]` instead of `0.0.0.0` if the advertised address is IPv6: it accepts IPv4 and IPv6 connections.
fn listen_for(listen: SocketAddr, advertise: SocketAddr) -> SocketAddr {
    match listen.ip().is_unspecified() && listen.is_ipv4() && advertise.is_ipv6() {
        true => SocketAddr::new(IpAddr::from([0u16; 8]), listen.port()),
        false => listen,
    }
}
