//! [`NetworkService`] and [`TaskNetworks`]: the networks of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use swarm_types::domain::Domain;
use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::network::endpoint::Port;
use swarm_types::network::firewall_check::{FirewallChange, FirewallCheck};
use swarm_types::network::node_network::NodeNetworks;
use swarm_types::network::set::{NetworkDifference, NetworkProblem, NetworkSet};
use swarm_types::network::{Attachment, AttachmentSpec, NetworkConfig, NetworkSpec};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use tokio::sync::watch;

pub use swarm_worker_core::networks::NetworkStatus;

use super::Refusal;
use super::{ExecError, LogLine, LogOptions};

/// Number of requests to the domains of a service. It begins at zero with the process that answers them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Answered {
    /// All requests.
    pub all: u64,
    /// Answers with a status 5xx.
    pub errors: u64,
}

/// Networks of this node.
pub trait NetworkService: Send + Sync {
    /// Stores a set as soon as it arrives, and so before the tasks that managers send after it. [`NetworkService::apply`]
    /// gets it, or a later one, when the kernel has the previous set.
    fn receive(&self, set: Arc<NetworkSet>);
    /// Applies `set` to the kernel and keeps it applied. Resolves when that is done as far as possible:
    /// [`NetworkService::status`] lists what failed. A later call replaces an earlier one, which then
    /// resolves together with it. The networks stay when the daemon stops.
    fn apply(&self, set: Arc<NetworkSet>) -> BoxFuture<'_, ()>;
    /// True for a simulated node that confirms sets without reading them: one machine cannot hold those of thousands.
    fn discards_sets(&self) -> bool {
        false
    }
    /// Lists the differences between the set and the state of the kernel, on one network or on all of them
    /// and the host. Repairs nothing.
    fn check(&self, network: Option<NetworkId>) -> BoxFuture<'_, Result<Vec<NetworkDifference>, ExecError>>;
    /// Returns problems of the host's configuration, which are found only on request.
    fn host_problems(&self) -> BoxFuture<'_, Vec<NetworkProblem>> {
        Box::pin(std::future::ready(Vec::new()))
    }
    /// Returns the rules of the host's firewall that treat ports differently than they did in Docker.
    fn check_firewall(&self, _: FirewallCheck) -> BoxFuture<'_, Result<Vec<FirewallChange>, ExecError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Returns the rules to add for those of the ports that the default policy of the host closes, or would close.
    fn closed_ports(&self, _: Vec<Port>) -> BoxFuture<'_, Result<Vec<NetworkProblem>, ExecError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Returns the MAC address of another machine in this node's subnet that has an address.
    fn probe_address(&self, _: IpAddr) -> BoxFuture<'_, Result<Option<String>, ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
    /// Sets the host's address for network traffic between nodes (`--data-path-addr`); `None`: the address
    /// that managers see. Called before the node registers.
    fn set_data_addr(&self, _addr: Option<IpAddr>) {}
    /// Returns the current problems and the description of this node's end of the networks (its keys), with
    /// changes, which the agent reports to the managers.
    fn status(&self) -> watch::Receiver<NetworkStatus>;
    /// Returns the names for which this node serves HTTPS, and the state of their certificates.
    fn certificates(&self) -> watch::Receiver<BTreeMap<String, CertificateState>> {
        watch::Sender::default().subscribe()
    }
    /// Passes on a certificate for such a name.
    fn certify(&self, _: DomainCertificate) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
    /// Returns the domains that this node serves by HTTPS now.
    fn served_domains(&self) -> BoxFuture<'_, Result<Vec<Domain>, ExecError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    /// Returns how many requests to domains this node has answered, by the name of the service.
    fn answered(&self) -> BoxFuture<'_, Result<BTreeMap<String, Answered>, ExecError>> {
        Box::pin(std::future::ready(Ok(BTreeMap::new())))
    }
    /// Returns the requests to the domains of a service, given by name, that this node has answered: each a JSON object.
    fn http_log(&self, _service: String, _: LogOptions) -> BoxStream<'static, Result<LogLine, ExecError>> {
        futures::stream::empty().boxed()
    }
    /// Connects a container that is not a task to a network: requests addresses from the managers, and
    /// returns when the interface exists. The container stays connected until it ends, is disconnected, or
    /// the node leaves the cluster.
    fn connect(&self, _: Connect) -> BoxFuture<'_, Result<Connected, ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
    /// Disconnects a container that is not a task, given by name or id, from a network; an empty network name
    /// means all.
    fn disconnect(&self, _network: String, _container: String) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
    /// Stores this node's own settings for networks that use `--config-from`; `None` removes them.
    fn configure(&self, _name: String, _: Option<NetworkConfig>) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
    /// Returns the networks that this node has alone.
    fn of_node(&self) -> Arc<NodeNetworks> {
        Arc::default()
    }
    /// Creates a network that this node has alone, at the time `now`. Returns its id.
    fn create(&self, _: NetworkSpec, _now: Timestamp) -> BoxFuture<'_, Result<NetworkId, Refusal>> {
        Box::pin(std::future::ready(Err(no_networks().into())))
    }
    /// Removes such a network, unless running containers are on it.
    fn remove(&self, _: NetworkId) -> BoxFuture<'_, Result<(), Refusal>> {
        Box::pin(std::future::ready(Err(no_networks().into())))
    }
    /// Connects a running container of `docker run` to such a network, or gives it other names there if it is connected.
    /// Returns what it has then.
    fn join<'a>(&'a self, _: &'a Task, _: AttachmentSpec) -> BoxFuture<'a, Result<TaskLinks, ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
    /// Disconnects a running container of `docker run` from such a network. Returns what it has then.
    fn leave(&self, _: TaskId, _: NetworkId) -> BoxFuture<'_, Result<TaskLinks, ExecError>> {
        Box::pin(std::future::ready(Err(no_networks())))
    }
}

fn no_networks() -> ExecError {
    ExecError::Fatal("networking is unavailable on this node: run `swarmctl node inspect` for details".into())
}

/// State of the certificate with which this node serves a name by HTTPS.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CertificateState {
    /// End of the certificate; zero: there is none.
    pub end: Timestamp,
    /// True if it is the same for all nodes: the managers renew it.
    pub is_shared: bool,
    /// True if the managers have another one than the node has received.
    pub is_outdated: bool,
    /// Id of the certificate, as in [`DomainCertificate`]; empty: an earlier daemon has received it.
    pub id: String,
}

/// Certificate with which this node serves a domain by HTTPS. It is kept in memory only.
#[derive(Clone)]
pub struct DomainCertificate {
    /// Host name; may be a wildcard.
    pub name: String,
    /// Certificates in DER, that of the name first.
    pub chain: Vec<Vec<u8>>,
    /// Private key in PKCS#8. Secret.
    pub key: Vec<u8>,
    /// End of the certificate.
    pub expires: Timestamp,
    /// See [`DomainCertificates`](swarm_types::domain::acme::DomainCertificates): its id if it is the same for all nodes, otherwise
    /// that of the authority.
    pub id: String,
}

/// Request to connect a container that is not a task to a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connect {
    /// Name or id of the network.
    pub network: String,
    /// Name of the container in the network's DNS.
    pub name: String,
    /// Path of its network namespace. When the path becomes invalid, the container has ended.
    pub namespace: PathBuf,
    /// Requested addresses, at most one of each family; empty: any.
    pub addrs: Vec<IpAddr>,
    /// Additional DNS names; other containers may have the same.
    pub aliases: Vec<String>,
}

impl Connect {
    /// Returns the request to connect a container to one of its networks. Other containers find it by its name,
    /// host name and aliases.
    pub fn of(task: &Task, place: &AttachmentSpec, namespace: PathBuf) -> Connect {
        let name = task.service_annotations.name.clone();
        let mut aliases = place.aliases.clone();
        let hostname = &task.spec.container.hostname;
        let is_known = aliases.iter().chain([&name]).any(|known| known.eq_ignore_ascii_case(hostname));
        if !is_known && swarm_types::valid::aliases(std::slice::from_ref(hostname)).is_ok() {
            aliases.push(hostname.clone());
        }
        Connect { network: place.network.to_string(), name, namespace, addrs: place.addrs.clone(), aliases }
    }
}

/// Connection of a container that is not a task to a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connected {
    /// Id of the connection.
    pub id: TaskId,
    /// Network id.
    pub network: NetworkId,
    /// Addresses of the container.
    pub addrs: Vec<IpAddr>,
    /// Name of its network interface.
    pub device: String,
    /// Addresses of the DNS servers.
    pub resolvers: Vec<IpAddr>,
}

/// Creates a network namespace, and returns it as an open file.
pub type NewNamespace = Arc<dyn Fn() -> std::io::Result<std::fs::File> + Send + Sync>;

/// Networks of this node, with the connections of its tasks.
pub trait TaskNetworks: NetworkService {
    /// Creates the task's network namespace with its interfaces and host-mode ports, before its container is
    /// created. Waits until the managers have sent the task's networks. Idempotent. Leaves nothing if it
    /// fails; if it is dropped, `detach` cleans up.
    fn attach<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<TaskLinks, ExecError>>;
    /// Sets the function with which [`TaskNetworks::attach`] creates the task's network namespace; `None` removes it.
    /// Without one, or if it fails, the namespace belongs to the host's user namespace.
    fn create_namespace_with(&self, task: TaskId, new: Option<NewNamespace>);
    /// Removes what [`TaskNetworks::attach`] created. Succeeds if there are none.
    fn detach(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>>;
    /// Returns what [`TaskNetworks::attach`] created for a task; the default if it created nothing.
    fn links(&self, task: TaskId) -> TaskLinks;
    /// Returns the newest set that the node has received. The kernel may not have it yet.
    fn received_set(&self) -> Arc<NetworkSet>;
    /// Starts the IPv6 relays that the task's program needs. Called before the task is reported as running, from when on it
    /// gets clients.
    fn start_relays(&self, task: TaskId, service: ServiceId) -> BoxFuture<'_, ()>;
    /// Removes the connections of all other tasks. Called once, before any other operation on tasks.
    fn keep_only<'a>(&'a self, tasks: &'a BTreeSet<TaskId>) -> BoxFuture<'a, Result<(), ExecError>>;
}

/// Network connections of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskLinks {
    /// Path of the network namespace for its container; `None`: the container gets one with only a loopback
    /// interface.
    pub namespace: Option<PathBuf>,
    /// Host-mode ports, each with the port that the node assigned.
    pub ports: Vec<Port>,
    /// Attachments to networks on which the node assigns the addresses.
    pub given: Vec<Attachment>,
    /// Address of the host on the network by which a container of `docker run` reaches other hosts.
    pub gateway: Option<IpAddr>,
    /// True if the node answers the container's name lookups at 127.0.0.11. Only on networks of the node.
    pub has_names: bool,
}

/// Implementation for nodes without networks: every set counts as applied, but no task can be attached.
#[derive(Debug, Default)]
pub struct NoNetworks(watch::Sender<NetworkStatus>);

impl NoNetworks {
    /// Creates it with the status to report, which contains the reason.
    pub fn because(status: NetworkStatus) -> Self {
        Self(watch::Sender::new(status))
    }
}

impl NetworkService for NoNetworks {
    fn receive(&self, _set: Arc<NetworkSet>) {}
    fn apply(&self, _set: Arc<NetworkSet>) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    fn check(&self, _network: Option<NetworkId>) -> BoxFuture<'_, Result<Vec<NetworkDifference>, ExecError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
    fn status(&self) -> watch::Receiver<NetworkStatus> {
        self.0.subscribe()
    }
}

impl TaskNetworks for NoNetworks {
    fn attach<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<TaskLinks, ExecError>> {
        let attached = match task.attachments.is_empty() {
            true => Ok(TaskLinks::default()),
            false => {
                let status = self.0.borrow();
                let why = status.problems.first().map_or("networking is unavailable", |p| p.text.as_str());
                Err(ExecError::Fatal(format!("attach to networks: not possible on this node: {why}")))
            }
        };
        Box::pin(std::future::ready(attached))
    }
    fn create_namespace_with(&self, _: TaskId, _: Option<NewNamespace>) {}
    fn detach(&self, _: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(std::future::ready(Ok(())))
    }
    fn links(&self, _: TaskId) -> TaskLinks {
        TaskLinks::default()
    }
    fn start_relays(&self, _: TaskId, _: ServiceId) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
    fn received_set(&self) -> Arc<NetworkSet> {
        Arc::default()
    }
    fn keep_only<'a>(&'a self, _: &'a BTreeSet<TaskId>) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
