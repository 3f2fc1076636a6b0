//! [`Kernel`]: the interface of this crate. It sends every command to the one thread that does the work
//! ([`crate::thread`]), because each thread has its own network namespace.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::socket::SockProtocol;
use swarm_sys::netlink::Socket;
use swarm_types::network::endpoint::Port;
use swarm_types::network::firewall_check::{FirewallChange, FirewallCheck};
use swarm_types::network::set::{NetworkDifference, NetworkProblem};
use swarm_worker_network_plan::kernel::{Place, Plan};
use tokio::sync::{oneshot, watch};

use crate::namespace::{self, Folder, NewNamespace};
use crate::thread::{self, Command, Handle};
use crate::{conntrack, tickle};

/// Settings of a [`Kernel`].
#[derive(Debug, Clone)]
pub struct Settings {
    /// Folder of swarmd's named namespaces (e.g. `/run/swarmd/netns/<cluster>`): one file each, `n-<network>` and
    /// `t-<task>`. Namespaces in it that are not in the plan are removed.
    pub folder: PathBuf,
    /// Path of the namespace that is [`Place::Host`]; none: the namespace in which [`Kernel::open`] is called.
    pub host: Option<PathBuf>,
    /// Root of the file system with the host's sysctl files.
    pub root: PathBuf,
    /// Interval at which namespaces are compared with the plan, in case notifications were lost. Those of tasks take turns.
    pub audit: Duration,
    /// Time between the notification of a foreign change and its repair, to collect further changes.
    pub settle: Duration,
    /// Interval at which sysctls of this node and of its networks are compared: most changes cause no notification.
    /// Changes of the host's firewall reach published ports at the same interval.
    pub settings: Duration,
    /// Interval at which other firewalls are probed and the tables of connections are checked.
    pub look: Duration,
}

impl Settings {
    /// Returns the defaults: the caller's namespace, an audit every 30 s, repair after 100 ms, sysctls every
    /// second, firewalls and connections every 5 s.
    pub fn new(folder: impl Into<PathBuf>) -> Self {
        let (audit, settle) = (Duration::from_secs(30), Duration::from_millis(100));
        let (settings, look) = (Duration::from_secs(1), Duration::from_secs(5));
        Self { folder: folder.into(), host: None, root: "/".into(), audit, settle, settings, look }
    }
}

/// Result of applying a plan.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Applied {
    /// Changes that failed, sorted; all others are done. Failed changes are tried again every few seconds.
    pub problems: Vec<NetworkProblem>,
    /// Time that the kernel needed for the changes.
    pub in_kernel: Duration,
}

/// A difference between the kernel's state and the plan.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    /// Namespace in which the difference is.
    pub place: Place,
    /// Object that differs, as `ip` or `nft` would print it.
    pub what: String,
    /// `missing`, `unexpected`, or the difference in words.
    pub how: String,
}

impl Difference {
    /// Converts the difference for the managers, with the name under which users know the namespace.
    pub fn named(self, place: impl Into<String>) -> NetworkDifference {
        NetworkDifference { place: place.into(), what: self.what, how: self.how }
    }
}

/// Numbers of tracked connections of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Connections {
    /// Established TCP connections, and flows of other protocols that were answered.
    pub established: u64,
    /// All tracked connections.
    pub all: u64,
}

/// Reasons for which a command failed as a whole.
#[derive(Debug, thiserror::Error)]
pub enum KernelError {
    #[error("create the namespace directory {0}")]
    Folder(PathBuf, #[source] io::Error),
    #[error("open the network namespace {0}")]
    Open(PathBuf, #[source] io::Error),
    #[error("start the kernel configuration thread")]
    Thread(#[source] io::Error),
    #[error("enter the network namespace of {0}")]
    Enter(String, #[source] io::Error),
    #[error("{0}")]
    Query(String, #[source] io::Error),
    #[error("the kernel configuration thread has exited")]
    Stopped,
}

/// Applies plans to the kernel, and keeps the kernel's state equal to the last one. Dropping it ends the
/// monitoring and changes nothing.
#[derive(Debug)]
pub struct Kernel {
    folder: Folder,
    handle: Handle,
    problems: watch::Receiver<Vec<NetworkProblem>>,
    repairs: watch::Receiver<u64>,
}

impl Kernel {
    /// Starts to monitor the host's namespace. Changes nothing until the first plan.
    pub fn open(settings: Settings) -> Result<Self, KernelError> {
        let folder =
            Folder::new(&settings.folder).map_err(|err| KernelError::Folder(settings.folder.clone(), err))?;
        let (problems_tx, problems) = watch::channel(Vec::new());
        let (repairs_tx, repairs) = watch::channel(0);
        let handle = thread::start(settings, folder.clone(), problems_tx, repairs_tx)?;
        Ok(Self { folder, handle, problems, repairs })
    }

    /// Makes the kernel's state equal to `plan`, which is complete: swarmd's objects that are not in it are
    /// removed. Resolves when every change is done or has failed.
    pub async fn apply(&self, plan: Plan) -> Result<Applied, KernelError> {
        let (reply, answer) = oneshot::channel();
        self.handle.send(Command::Apply(Box::new(plan), reply))?;
        answer.await.map_err(|_| KernelError::Stopped)
    }

    /// Compares one namespace, or all, with the plan. Repairs nothing.
    pub async fn check(&self, place: Option<Place>) -> Result<Vec<Difference>, KernelError> {
        let (reply, answer) = oneshot::channel();
        self.handle.send(Command::Check(place, reply))?;
        answer.await.map_err(|_| KernelError::Stopped)?
    }

    /// Returns the rules of the host's firewall that treat ports differently than they did in Docker.
    ///
    /// # Errors
    /// The rules cannot be read, or the thread has ended.
    pub async fn check_firewall(&self, check: FirewallCheck) -> Result<Vec<FirewallChange>, KernelError> {
        let (reply, answer) = oneshot::channel();
        self.handle.send(Command::CheckFirewall(check, reply))?;
        let changes = answer.await.map_err(|_| KernelError::Stopped)?;
        changes.map_err(|e| KernelError::Query("read the host's firewall rules".into(), e))
    }

    /// Returns the rules to add for those of the ports that the default policy of the host closes, or would close.
    ///
    /// # Errors
    /// The addresses of the host cannot be read, or the thread has ended.
    pub async fn closed_ports(&self, ports: Vec<Port>) -> Result<Vec<NetworkProblem>, KernelError> {
        let (reply, answer) = oneshot::channel();
        self.handle.send(Command::ClosedPorts(ports, reply))?;
        let closed = answer.await.map_err(|_| KernelError::Stopped)?;
        closed.map_err(|e| KernelError::Query("read the host's addresses".into(), e))
    }

    /// Returns the current problems, sorted by subject: failed changes, full tables of connections, other firewalls that
    /// drop packets. The subject of a failed change is its namespace, and the cause of other failures there comes first.
    /// Changes as repairs succeed or fail.
    pub fn problems(&self) -> watch::Receiver<Vec<NetworkProblem>> {
        self.problems.clone()
    }

    /// Returns the number of repairs after changes by other programs.
    pub fn repairs(&self) -> watch::Receiver<u64> {
        self.repairs.clone()
    }

    /// Returns the path at which a namespace is mounted, for containers that join it and for `nsenter --net=`.
    /// None for the host's.
    pub fn path(&self, place: Place) -> Option<PathBuf> {
        self.folder.path(place)
    }

    /// Sets the function that creates the namespace of `place` when a plan needs it; `None` removes it.
    pub fn create_with(&self, place: Place, new: Option<NewNamespace>) {
        self.folder.create_with(place, new);
    }

    /// Takes over a namespace that another program created, for [`Place::Standalone`]. A later plan without it
    /// releases it.
    ///
    /// # Errors
    /// If there is no network namespace at the path.
    pub fn adopt(&self, place: Place, namespace: &Path) -> io::Result<()> {
        let file = namespace::look(namespace)?;
        let file = file.ok_or_else(|| io::Error::other("not a namespace"))?;
        // Only entering it shows whether it is a network namespace; that needs a thread of its own.
        let entered = std::thread::scope(|scope| scope.spawn(|| namespace::enter(&file)).join());
        match entered {
            Ok(Ok(())) => self.folder.adopt(place, namespace),
            Ok(Err(_)) | Err(_) => Err(io::Error::other("not a network namespace")),
        }
    }

    /// Runs `act` on a new thread in a namespace of the last plan, for example to open sockets there. `act` may block.
    pub async fn enter<T: Send + 'static>(
        &self,
        place: Place,
        act: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, KernelError> {
        let (reply, answer) = oneshot::channel();
        self.handle.send(Command::Namespace(place, reply))?;
        let namespace = answer.await.map_err(|_| KernelError::Stopped)?;
        let name = place.to_string();
        let namespace = namespace.map_err(|err| KernelError::Enter(name.clone(), err))?;
        let (done, result) = oneshot::channel();
        let run = move || {
            let acted = namespace::enter(&namespace).map(|()| act());
            // the caller may have stopped waiting
            drop(done.send(acted));
        };
        std::thread::Builder::new().name("sw-netns".into()).spawn(run).map_err(KernelError::Thread)?;
        result.await.map_err(|_| KernelError::Stopped)?.map_err(|err| KernelError::Enter(name, err))
    }

    /// Deletes the open connections of a namespace whose replies come from these addresses of dead tasks: TCP clients are
    /// reset at their next packet, UDP flows go to another task. Returns their number, 0 if the namespace has gone.
    ///
    /// Reads the namespace's whole table of connections once, on a thread of its own: changes of the plan do not wait.
    pub async fn reset_connections(&self, place: Place, addrs: BTreeSet<IpAddr>) -> Result<u64, KernelError> {
        let reset = move |table: &mut Socket| {
            let (count, waiting) = conntrack::forget(table, &addrs)?;
            tickle::all(&waiting)?;
            Ok(count)
        };
        self.delete_connections(place, reset).await
    }

    /// Like [`Self::reset_connections`], for tasks that may still be alive: deletes only UDP flows and connections without
    /// a reply. Their next packets go to another task, and so does the next connection from the same source port.
    pub async fn move_connections(&self, place: Place, addrs: BTreeSet<IpAddr>) -> Result<u64, KernelError> {
        self.delete_connections(place, move |table| conntrack::forget_movable(table, &addrs)).await
    }

    async fn delete_connections(
        &self,
        place: Place,
        delete: impl FnOnce(&mut Socket) -> io::Result<u64> + Send + 'static,
    ) -> Result<u64, KernelError> {
        let act = move || delete(&mut Socket::open(SockProtocol::NetlinkNetFilter)?);
        match self.enter(place, act).await {
            Err(KernelError::Enter(_, err)) if err.kind() == io::ErrorKind::NotFound => Ok(0),
            other => other?
                .map_err(|err| KernelError::Query(format!("delete tracked connections in {place}"), err)),
        }
    }

    /// Counts the tracked connections of a namespace whose replies come from `addr`.
    pub async fn connections(&self, place: Place, addr: IpAddr) -> Result<Connections, KernelError> {
        let (reply, answer) = oneshot::channel();
        self.handle.send(Command::Count(place, addr, reply))?;
        let answer = answer.await.map_err(|_| KernelError::Stopped)?;
        answer.map_err(|err| KernelError::Query(format!("count the connections of {addr}"), err))
    }
}
