//! [`DataPlane`]: the public interface of this crate. One async task ([`crate::engine`]) does the work.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_sys::essential;
use swarm_types::domain::Domain;
use swarm_types::id::{IdSource, NetworkId, ServiceId, TaskId};
use swarm_types::network::endpoint::Port;
use swarm_types::network::firewall_check::{FirewallChange, FirewallCheck};
use swarm_types::network::node_network::{NodeNetworks, bridge};
use swarm_types::network::set::{NetworkDifference, NetworkProblem, NetworkSet};
use swarm_types::network::{Attachment, AttachmentSpec, NetworkConfig, NetworkSpec};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_worker_executor::Refusal;
use swarm_worker_executor::{
    Answered, Connect, Connected, DomainCertificate, ExecError, LogOptions, NetworkService, NetworkStatus,
    NewNamespace, TaskLinks, TaskNetworks,
};
use swarm_worker_network_dns::{Settings as NameSettings, domain};
use swarm_worker_network_kernel::{Kernel, KernelError, Settings as KernelSettings};
use swarm_worker_network_plan::kernel::Place as KernelPlace;
use swarm_worker_network_plan::node_network;
use swarm_worker_network_plan::planner::LocalTask;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::config::Configs;
use crate::engine::{Command, Engine, Kept, OwnCommand};
use crate::floating::{self, FloatingAddresses};
use crate::https::CertificateEnds;
use crate::keys::{Keys, seed};
use crate::node_networks::OwnNetworks;
use crate::record::Records;
use crate::sets::Sets;
use crate::settings::Settings;
use crate::standalone::Standalones;

/// Time limit for managers to assign an address to a container that is not a task.
const CONNECT_PATIENCE: Duration = Duration::from_secs(20);
/// Most tasks that the engine attaches at a time. Its passes stay short that way, and other changes, such as the switch from
/// an old task to a new one, do not wait for all tasks of a large deploy.
const ATTACHED_AT_ONCE: usize = 8;

/// Error that prevents networks on this node.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("use the directory {0}")]
    Folder(PathBuf, #[source] io::Error),
    #[error("load or generate the tunnel key")]
    Keys(#[source] io::Error),
    #[error("start the thread for floating addresses")]
    Floating(#[source] io::Error),
    #[error(transparent)]
    Kernel(#[from] KernelError),
}

/// The networks of this node. Dropping it leaves them as they are.
pub struct DataPlane {
    kernel: Arc<Kernel>,
    commands: mpsc::UnboundedSender<Command>,
    /// Folder of the process for HTTPS.
    https: PathBuf,
    /// Path of the file that lists the host's resolvers.
    resolv_conf: PathBuf,
    tasks: watch::Receiver<Arc<BTreeMap<TaskId, Arc<LocalTask>>>>,
    /// Tasks whose attachment was requested. The engine may not have processed the request yet, and the caller
    /// may have stopped waiting.
    begun: Mutex<BTreeSet<TaskId>>,
    attaching: Semaphore,
    sets: Sets,
    own: watch::Receiver<Arc<NodeNetworks>>,
    status: Arc<watch::Sender<NetworkStatus>>,
    certificates: watch::Receiver<CertificateEnds>,
    /// The engine's async task, which ends when this is dropped.
    _engine: JoinSet<()>,
}

impl DataPlane {
    /// Loads the state that the previous daemon left. Nothing is changed before the first network set arrives.
    ///
    /// # Errors
    /// If its folders or the kernel's networks cannot be used (usually because the daemon is not root).
    ///
    /// # Panics
    /// If called outside of a Tokio runtime.
    pub fn open(settings: Settings) -> Result<Self, OpenError> {
        let dir = settings.state_dir.clone();
        let folder = |source| OpenError::Folder(dir.clone(), source);
        // Closed to other users, because it contains keys.
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&settings.state_dir).map_err(folder)?;
        let keys = Keys::open(settings.state_dir.join("keys"), settings.random).map_err(OpenError::Keys)?;
        let (records, tasks) = Records::open(settings.state_dir.join("tasks")).map_err(folder)?;
        let standalone = Standalones::open(settings.run_dir.join("standalone")).map_err(folder)?;
        let configs = Configs::open(settings.state_dir.join("configs")).map_err(folder)?;
        let own = OwnNetworks::open(settings.state_dir.join("networks")).map_err(folder)?;
        let own_networks = own.watch();
        let ids = IdSource::new(seed(settings.random).map_err(OpenError::Keys)?);
        let kernel = Arc::new(Kernel::open(KernelSettings::new(settings.run_dir.join("netns")))?);
        let (commands, orders) = mpsc::unbounded_channel();
        let tasks = watch::Sender::new(Arc::new(tasks));
        let set = watch::Sender::new(Arc::default());
        let status = Arc::new(watch::Sender::default());
        let ends = watch::Sender::default();
        let certificates = ends.subscribe();
        let watched = (tasks.subscribe(), set.subscribe(), Arc::clone(&status));
        let kept = Kept { records, standalone, configs, own, ids };
        let names = NameSettings { resolv_conf: settings.resolv_conf.clone(), ..NameSettings::default() };
        let floating = FloatingAddresses::start().map_err(OpenError::Floating)?;
        let engine = Engine::new(
            &settings,
            Arc::clone(&kernel),
            kept,
            keys,
            names,
            floating,
            (tasks, set, status, ends),
        );
        let mut running = JoinSet::new();
        running.spawn(essential::task("the network engine", engine.run(orders)));
        let (tasks, set, status) = watched;
        let (own, begun, https) = (own_networks, Mutex::default(), settings.https());
        let resolv_conf = settings.resolv_conf;
        Ok(Self {
            kernel,
            commands,
            tasks,
            begun,
            attaching: Semaphore::new(ATTACHED_AT_ONCE),
            sets: Sets::new(set),
            own,
            status,
            certificates,
            https,
            resolv_conf,
            _engine: running,
        })
    }

    async fn run<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Result<T, ExecError> {
        let ended = || ExecError::Temporary("the data plane has stopped".into());
        let (reply, answer) = oneshot::channel();
        self.commands.send(command(reply)).map_err(|_| ended())?;
        answer.await.map_err(|_| ended())
    }

    fn begun(&self) -> MutexGuard<'_, BTreeSet<TaskId>> {
        self.begun.lock().expect("no code panics while it holds the ids")
    }
}

impl NetworkService for DataPlane {
    fn receive(&self, set: Arc<NetworkSet>) {
        self.sets.receive(set);
    }

    fn apply(&self, set: Arc<NetworkSet>) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // The engine ends only with the daemon, and then no caller needs an answer.
            if self.run(|reply| Command::Apply(set, reply)).await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn check(&self, network: Option<NetworkId>) -> BoxFuture<'_, Result<Vec<NetworkDifference>, ExecError>> {
        Box::pin(async move { self.run(|reply| Command::Check(network, reply)).await? })
    }

    fn closed_ports(&self, ports: Vec<Port>) -> BoxFuture<'_, Result<Vec<NetworkProblem>, ExecError>> {
        Box::pin(async move { self.run(|reply| Command::ClosedPorts(ports, reply)).await? })
    }

    fn check_firewall(&self, check: FirewallCheck) -> BoxFuture<'_, Result<Vec<FirewallChange>, ExecError>> {
        Box::pin(async move { self.run(|reply| Command::CheckFirewall(check, reply)).await? })
    }

    fn host_problems(&self) -> BoxFuture<'_, Vec<NetworkProblem>> {
        let own = self.status.borrow().description.host_addrs.first().copied();
        Box::pin(async move { Vec::from_iter(crate::unit_order::problem(own).await) })
    }

    fn probe_address(&self, addr: IpAddr) -> BoxFuture<'_, Result<Option<String>, ExecError>> {
        Box::pin(async move {
            let probed = tokio::task::spawn_blocking(move || floating::probe(addr)).await;
            probed.map_err(io::Error::other).flatten().map_err(|e| ExecError::Fatal(e.to_string()))
        })
    }

    fn status(&self) -> watch::Receiver<NetworkStatus> {
        self.status.subscribe()
    }

    fn certificates(&self) -> watch::Receiver<CertificateEnds> {
        self.certificates.clone()
    }

    fn certify(&self, certificate: DomainCertificate) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move { self.run(|reply| Command::Certify(certificate, reply)).await? })
    }

    fn served_domains(&self) -> BoxFuture<'_, Result<Vec<Domain>, ExecError>> {
        Box::pin(crate::http_log::served(self.https.clone(), self.sets.applied()))
    }

    fn answered(&self) -> BoxFuture<'_, Result<BTreeMap<String, Answered>, ExecError>> {
        Box::pin(crate::http_log::answered(self.https.clone()))
    }

    fn http_log(&self, service: String, options: LogOptions) -> crate::http_log::Lines {
        crate::http_log::lines(self.https.clone(), service, options)
    }

    fn set_data_addr(&self, addr: Option<IpAddr>) {
        self.status.send_modify(|status| status.description.data_addr = addr);
        // The engine ends only with the daemon.
        drop(self.commands.send(Command::UseAddress(addr)));
    }

    fn connect(&self, container: Connect) -> BoxFuture<'_, Result<Connected, ExecError>> {
        Box::pin(async move {
            // If the caller stops waiting, the engine notices it, and does not connect the container or disconnects it.
            let connecting = self.run(|reply| Command::Connect(container, reply));
            match tokio::time::timeout(CONNECT_PATIENCE, connecting).await {
                Ok(connected) => connected?,
                Err(_) => Err(ExecError::Temporary(format!(
                    "no manager has responded for {CONNECT_PATIENCE:?}: see `swarmctl info`"
                ))),
            }
        })
    }

    fn disconnect(&self, network: String, container: String) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move { self.run(|reply| Command::Disconnect(network, container, reply)).await? })
    }

    fn configure(&self, name: String, config: Option<NetworkConfig>) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move { self.run(|reply| Command::Configure(name, config, reply)).await? })
    }

    fn of_node(&self) -> Arc<NodeNetworks> {
        Arc::clone(&self.own.borrow())
    }

    fn create(&self, spec: NetworkSpec, now: Timestamp) -> BoxFuture<'_, Result<NetworkId, Refusal>> {
        Box::pin(async move { self.run(|reply| Command::Own(OwnCommand::Create(spec, now, reply))).await? })
    }

    fn remove(&self, network: NetworkId) -> BoxFuture<'_, Result<(), Refusal>> {
        Box::pin(async move { self.run(|reply| Command::Own(OwnCommand::Remove(network, reply))).await? })
    }

    fn join<'a>(
        &'a self,
        task: &'a Task,
        place: AttachmentSpec,
    ) -> BoxFuture<'a, Result<TaskLinks, ExecError>> {
        Box::pin(async move {
            let attachment = node_network::attachment(task, &place);
            self.run(|reply| Command::Own(OwnCommand::Join(task.id, attachment, place, reply))).await??;
            Ok(self.links(task.id))
        })
    }

    fn leave(&self, task: TaskId, network: NetworkId) -> BoxFuture<'_, Result<TaskLinks, ExecError>> {
        Box::pin(async move {
            self.run(|reply| Command::Own(OwnCommand::Leave(task, network, reply))).await??;
            Ok(self.links(task))
        })
    }
}

impl TaskNetworks for DataPlane {
    fn attach<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<TaskLinks, ExecError>> {
        Box::pin(async move {
            let mut attachments = task.attachments.clone();
            let outbound_only = task.spec.is_on_node_bridge();
            if task.is_standalone() || outbound_only {
                attachments = node_network::places(task, &self.of_node())
                    .map_err(|gone| ExecError::Fatal(format!("network {gone} not found")))?;
            }
            if attachments.is_empty() && (task.spec.networks.is_empty() || !task.is_standalone()) {
                return Ok(TaskLinks::default());
            }
            // A container of `docker run` is connected to networks of the cluster next.
            if !task.is_standalone() && !outbound_only {
                self.sets.wait_for_networks(task).await?;
            }
            let mut local = LocalTask {
                id: task.id,
                attachments,
                outbound_only,
                ports: task.spec.host_ports.clone(),
                resolvers: task.spec.container.dns.servers.clone(),
                domains: task.spec.container.dns.search.iter().filter_map(|word| domain(word)).collect(),
                ..LocalTask::default()
            };
            if task.is_standalone() {
                task.spec.networks.iter().for_each(|place| node_network::choose(&mut local, place));
                node_network::name_devices(&mut local);
                // Otherwise it gets a copy of the host's file, as in Docker.
                local.lacks_host_resolver = local.resolvers.is_empty()
                    && local.attachments.iter().any(|place| place.network == bridge())
                    && !crate::site::has_reachable_resolver(&self.resolv_conf);
            }
            let _turn = self.attaching.acquire().await;
            self.begun().insert(task.id);
            self.run(|reply| Command::Attach(local, reply)).await??;
            Ok(self.links(task.id))
        })
    }

    fn create_namespace_with(&self, task: TaskId, new: Option<NewNamespace>) {
        self.kernel.create_with(KernelPlace::Task(task), new);
    }

    fn detach(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move {
            if !self.begun().contains(&task) && !self.tasks.borrow().contains_key(&task) {
                return Ok(());
            }
            self.run(|reply| Command::Detach(task, reply)).await??;
            self.begun().remove(&task);
            Ok(())
        })
    }

    fn links(&self, task: TaskId) -> TaskLinks {
        let tasks = self.tasks.borrow();
        let Some(local) = tasks.get(&task) else { return TaskLinks::default() };
        let set = self.sets.applied();
        // After a restart the set is not known yet. Then all attachments are returned, which does no harm.
        let is_given = |a: &&Attachment| {
            set.networks.get(&a.network).is_none_or(|entry| !entry.network.config_from.is_empty())
        };
        let places = local.attachments.iter().filter(|place| !place.network.is_empty());
        let given: Vec<Attachment> = places.filter(is_given).cloned().collect();
        // Internal networks open no ports.
        let own = self.own.borrow();
        let is_open = !node_network::is_on(local) || node_network::publishes(local, &own);
        TaskLinks {
            namespace: self.kernel.path(KernelPlace::Task(task)),
            ports: if is_open { local.ports.clone() } else { Vec::new() },
            gateway: node_network::gateway(local, &own),
            has_names: local.uses_node_resolver(),
            given,
        }
    }

    fn received_set(&self) -> Arc<NetworkSet> {
        self.sets.received()
    }

    fn start_relays(&self, task: TaskId, service: ServiceId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let has_own_ports = self.tasks.borrow().get(&task).is_some_and(|local| !local.ports.is_empty());
            let set = self.sets.applied();
            let endpoint = set.ingress().and_then(|ingress| ingress.services.get(&service));
            if has_own_ports || endpoint.is_some_and(|endpoint| !endpoint.ports.is_empty()) {
                // The engine ends only with the daemon.
                drop(self.run(|reply| Command::StartRelays(task, service, reply)).await);
            }
        })
    }

    fn keep_only<'a>(&'a self, tasks: &'a BTreeSet<TaskId>) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(async move { self.run(|reply| Command::KeepOnly(tasks.clone(), reply)).await? })
    }
}

impl fmt::Debug for DataPlane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataPlane").field("kernel", &self.kernel).finish_non_exhaustive()
    }
}
