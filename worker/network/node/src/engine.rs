//! The engine: receives commands, and applies the wanted networks to the kernel one pass after the other.

mod attach;
mod avoid;
mod check;
mod command;
mod config;
mod connections;
mod listening;
mod node_networks;
mod relay;
mod standalone;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_sys::error::chain;
use swarm_types::id::{IdSource, NetworkId, TaskId};
use swarm_types::network::set::{NetworkProblem, NetworkSet};
use swarm_types::network::site::SitePrefix;
use swarm_worker_executor::{Connected, NetworkStatus};
use swarm_worker_network_dns::Settings as NameSettings;
use swarm_worker_network_kernel::Kernel;
use swarm_worker_network_plan::fit::without_ipv6;
use swarm_worker_network_plan::kernel::{Place, Plan};
use swarm_worker_network_plan::node_network::is_of_user;
use swarm_worker_network_plan::planner::Planner;
use swarm_worker_network_plan::port;
use swarm_worker_network_plan::underlay::Facts;
use tokio::sync::{mpsc, watch};
use tracing::{info, warn};

pub(crate) use command::{Command, OwnCommand, Tasks};
use command::{Done, Waiting};
use connections::ConnectionResets;

use crate::config::Configs;
use crate::facts;
use crate::floating::FloatingAddresses;
use crate::https::{self, CertificateEnds, Https};
use crate::keys::Keys;
use crate::mtu_probe::MtuProbe;
use crate::node_networks::OwnNetworks;
use crate::port_reservation::PortReservations;
use crate::reachability::Monitor;
use crate::record::Records;
use crate::resolver::Resolver;
use crate::settings::Settings;
use crate::site;
use crate::standalone::Standalones;
use crate::tunnel::Keeper;

/// Interval of checks for changes that cause no event: addresses and packet sizes of the host, a port that a
/// program released, a due step of a key change.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Interval of checks of a member's site, and of its IPv6 settings while no pass reads them.
const LOOK_CLOSELY_EVERY: Duration = Duration::from_secs(5);

pub(crate) type Watched = (
    watch::Sender<Arc<Tasks>>,
    watch::Sender<Arc<NetworkSet>>,
    Arc<watch::Sender<NetworkStatus>>,
    watch::Sender<CertificateEnds>,
);

/// State that was loaded from disk, and the source of new ids.
pub(crate) struct Kept {
    pub(crate) records: Records,
    pub(crate) standalone: Standalones,
    pub(crate) configs: Configs,
    pub(crate) own: OwnNetworks,
    pub(crate) ids: IdSource,
}

/// The network state of a node.
pub(crate) struct Engine {
    data_addr: Option<IpAddr>,
    kernel: Arc<Kernel>,
    planner: Planner,
    plan: Plan,
    records: Records,
    tunnel: Keeper,
    reachability: Monitor,
    names: Resolver,
    holds: PortReservations,
    https: Https,
    floating: FloatingAddresses,
    facts: Facts,
    ipv6_seen_at: Instant,
    wires: MtuProbe,
    /// Path of the file that lists the host's resolvers.
    resolv_conf: PathBuf,
    site: Vec<SitePrefix>,
    site_seen_at: Instant,
    /// Addresses of the underlay's device, as of the last pass or check.
    host_addrs: Vec<IpAddr>,
    tasks: Arc<Tasks>,
    set: Arc<NetworkSet>,
    /// Network set as managers sent it, without the changes that this node makes to it.
    received_set: Arc<NetworkSet>,
    /// Tasks of this node that have ended, but that the managers' set still contains.
    ended: BTreeSet<TaskId>,
    /// True if `set` does not reflect all of `ended` yet.
    has_new_ended: bool,
    /// True after the first network set has arrived. Nothing in the kernel is changed before.
    has_set: bool,
    /// True if the last pass removed the cluster's networks, so that the removal is logged only once.
    planned_nothing: bool,
    /// Addresses that lost their task since the last pass, and whose connections must be reset.
    left: BTreeSet<(NetworkId, IpAddr)>,
    resets: ConnectionResets,
    /// Addresses of avoided tasks whose connections have been moved.
    moved: BTreeSet<(Place, IpAddr)>,
    planned: Vec<NetworkProblem>,
    /// Networks of local tasks that are missing in the set, and since when.
    unknown: BTreeMap<(TaskId, NetworkId), Instant>,
    /// Tasks whose start waits for one of their networks.
    late: Vec<(TaskId, Done<()>)>,
    broken: Option<NetworkProblem>,
    standalone: Standalones,
    /// Last check of each task for programs that listen on its published ports.
    listening: BTreeMap<TaskId, listening::Seen>,
    /// Relays for IPv6 clients of tasks.
    relays: BTreeMap<TaskId, relay::Relays>,
    /// Callers that wait until their container is connected.
    connecting: BTreeMap<TaskId, Done<Connected>>,
    configs: Configs,
    /// Addresses that this node assigned last from its own subnets, by network.
    given: BTreeMap<NetworkId, Vec<IpAddr>>,
    /// Networks that this node has alone, and the addresses that were assigned last on each.
    own: OwnNetworks,
    given_own: BTreeMap<NetworkId, Vec<IpAddr>>,
    /// True once rules of administrators for these networks have a chain, or if they are to have none.
    has_user_chain: bool,
    ids: IdSource,
    tasks_out: watch::Sender<Arc<Tasks>>,
    set_out: watch::Sender<Arc<NetworkSet>>,
    status: Arc<watch::Sender<NetworkStatus>>,
}

impl Engine {
    pub(crate) fn new(
        settings: &Settings,
        kernel: Arc<Kernel>,
        Kept { records, standalone, configs, own, ids }: Kept,
        keys: Keys,
        names: NameSettings,
        floating: FloatingAddresses,
        (tasks_out, set_out, status, certificates): Watched,
    ) -> Self {
        let tasks = Arc::clone(&tasks_out.borrow());
        let mut engine = Self {
            tunnel: Keeper::new(keys, settings),
            reachability: Monitor::new(Arc::clone(&kernel)),
            data_addr: None,
            resets: ConnectionResets::new(Arc::clone(&kernel)),
            moved: BTreeSet::new(),
            kernel,
            planner: Planner::new(),
            plan: Plan::default(),
            records,
            names: Resolver::new(names, settings.run_dir.join("names"), settings.shim.clone()),
            holds: PortReservations::open(settings.state_dir.join("ports")),
            https: Https::new(settings, certificates),
            floating,
            facts: Facts::default(),
            ipv6_seen_at: Instant::now(),
            wires: MtuProbe::open(settings.state_dir.join("width")),
            site: site::look(&settings.resolv_conf),
            site_seen_at: Instant::now(),
            host_addrs: Vec::new(),
            resolv_conf: settings.resolv_conf.clone(),
            tasks,
            set: Arc::default(),
            received_set: Arc::default(),
            ended: BTreeSet::new(),
            has_new_ended: false,
            has_set: false,
            planned_nothing: false,
            left: BTreeSet::new(),
            planned: Vec::new(),
            unknown: BTreeMap::new(),
            late: Vec::new(),
            broken: None,
            standalone,
            listening: BTreeMap::new(),
            relays: BTreeMap::new(),
            connecting: BTreeMap::new(),
            configs,
            given: BTreeMap::new(),
            own,
            given_own: BTreeMap::new(),
            has_user_chain: !settings.docker_user,
            ids,
            tasks_out,
            set_out,
            status,
        };
        // The node registers with its keys and the addresses of the host, so the first status must contain them.
        engine.look_at_host();
        engine.publish();
        engine.place_bridge();
        engine
    }

    /// Runs until all senders of commands are dropped.
    pub(crate) async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        let (mut problems, mut repairs) = (self.kernel.problems(), self.kernel.repairs());
        let mut look = tokio::time::interval(LOOK_EVERY);
        look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                command = commands.recv() => {
                    let Some(first) = command else { return self.resets.all_done().await };
                    let mut waiting = Vec::new();
                    self.take(first, &mut waiting);
                    while let Ok(next) = commands.try_recv() {
                        self.take(next, &mut waiting);
                    }
                    self.avoid_ended();
                    self.pass_for(&waiting).await;
                    // The status must be up to date before the callers get their answers.
                    self.publish();
                    let late = std::mem::take(&mut self.late);
                    waiting.extend(late.into_iter().map(|(id, done)| Waiting::Attached(id, done)));
                    // Their answers come last, because each reads its namespace back.
                    waiting.sort_by_key(|one| matches!(one, Waiting::Attached(..)));
                    for one in waiting {
                        self.finish(one).await;
                    }
                    self.answer_connected().await;
                    self.look_at_listeners().await;
                }
                Ok(()) = problems.changed() => {}
                Ok(()) = self.floating.statuses.changed() => {}
                Ok(()) = repairs.changed(), if self.has_set => {
                    // The repair may have replaced namespaces, and the sockets in them are gone.
                    self.reachability.update(&self.received_set, &self.plan);
                    self.names.listen(&self.set, &self.plan, &self.kernel).await;
                }
                () = self.tunnel.wait_until_due() => {
                    if self.tunnel.look() {
                        self.pass().await;
                    }
                }
                () = self.reachability.changed() => {
                    self.take_set(Arc::clone(&self.received_set));
                    self.converge().await;
                }
                _ = look.tick() => self.look().await,
            }
            self.publish();
        }
    }

    fn take(&mut self, command: Command, waiting: &mut Vec<Waiting>) {
        match command {
            Command::UseAddress(addr) => {
                self.data_addr = addr;
                self.look_at_host();
                waiting.push(Waiting::NoCaller);
            }
            Command::Apply(set, done) => {
                self.has_set = true;
                self.floating.set_roles(&set);
                self.take_set(set);
                waiting.push(Waiting::Applied(done));
            }
            Command::Attach(task, done) => {
                let id = task.id;
                match self.begin(task) {
                    Ok(()) => waiting.push(Waiting::Attached(id, done)),
                    // The caller may have stopped waiting.
                    Err(e) => drop(done.send(Err(e))),
                }
            }
            Command::Detach(id, done) => {
                // A caller that still waits for the attachment gets no answer: its channel is closed.
                self.late.retain(|(late, _)| *late != id);
                self.part_with(id);
                self.drop_tasks(&[id]);
                self.end(id);
                waiting.push(Waiting::Detached(id, done));
            }
            Command::KeepOnly(tasks, done) => {
                let of_cluster = self.tasks.values().filter(|task| !task.standalone && !is_of_user(task));
                let gone: Vec<_> = of_cluster.map(|task| task.id).filter(|id| !tasks.contains(id)).collect();
                self.drop_tasks(&gone);
                waiting.push(Waiting::Kept(gone, done));
            }
            Command::Check(network, done) => waiting.push(Waiting::Check(network, done)),
            Command::CheckFirewall(check, done) => waiting.push(Waiting::CheckFirewall(check, done)),
            Command::ClosedPorts(ports, done) => waiting.push(Waiting::ClosedPorts(ports, done)),
            Command::StartRelays(id, service, done) => waiting.push(Waiting::StartRelays(id, service, done)),
            Command::Connect(container, done) => self.connect(container, done),
            Command::Disconnect(network, container, done) => match self.disconnect(&network, &container) {
                Ok(()) => waiting.push(Waiting::Done(done)),
                Err(e) => drop(done.send(Err(e))),
            },
            Command::Configure(name, config, done) => match self.configure(&name, config) {
                Ok(()) => waiting.push(Waiting::Done(done)),
                Err(e) => drop(done.send(Err(e))),
            },
            Command::Own(command) => waiting.extend(self.take_own(command)),
            // The caller may have stopped waiting.
            Command::Certify(certificate, done) => drop(done.send(self.https.certify(certificate))),
        }
    }

    /// Makes `set` the wanted state, with this node's own settings and observations applied to it.
    fn take_set(&mut self, set: Arc<NetworkSet>) {
        let localized = self.configs.localize(&set);
        let localized = self.avoid(localized);
        self.received_set = set;
        self.leave_behind(&localized);
        self.set = localized;
        self.take_places();
    }

    /// Makes a pass if these commands need one. Most passes of a large cluster only follow the tasks of other nodes, and
    /// do without reading the host again.
    async fn pass_for(&mut self, waiting: &[Waiting]) {
        let is_query = |w: &Waiting| {
            matches!(
                w,
                Waiting::Check(..)
                    | Waiting::CheckFirewall(..)
                    | Waiting::ClosedPorts(..)
                    | Waiting::StartRelays(..)
            )
        };
        if waiting.iter().all(is_query) {
            return;
        }
        let last = Arc::clone(&self.set_out.borrow());
        let is_same = last.own == self.set.own && last.networks.keys().eq(self.set.networks.keys());
        if !is_same || !waiting.iter().all(|w| is_query(w) || matches!(w, Waiting::Applied(_))) {
            self.look_at_host();
        }
        self.converge().await;
    }

    async fn pass(&mut self) {
        self.tunnel.doubt();
        self.look_at_host();
        self.converge().await;
    }

    /// Applies the wanted state to the kernel as far as possible. The status reports what failed.
    async fn converge(&mut self) {
        if !self.has_set {
            return;
        }
        if self.set.own.is_none() {
            return self.clear().await;
        }
        // A service may publish the ports of domains now.
        self.https.make_way(&self.set);
        // Reserved before any firewall rule redirects them: a program that already has a port keeps it.
        let ports = self.with_own(port::published(&self.set, &self.tasks));
        self.holds.update(&ports).await;
        self.note_listeners();
        self.tunnel.update(&self.set, self.underlay(), &self.facts);
        self.facts.tunnel_mtu = self.tunnel.mtu();
        let (set, tight) = without_ipv6(&self.set, &self.facts);
        let Some(planned) = self.planner.plan(&set, &self.cluster_tasks(), &self.facts) else {
            return self.https.update(&self.set);
        };
        self.planned = [planned.problems, tight].concat();
        self.planned_nothing = false;
        self.miss(&planned.unknown);
        self.plan = planned.plan;
        self.plan_own();
        self.plan_relays();
        // An open socket would keep its removed namespace alive.
        self.names.close_others(&self.set, &self.plan);
        self.until_addresses_are_free().await;
        self.apply().await;
        self.move_connections().await;
        self.tunnel.leave(&self.set);
        self.update_names(&set);
        self.names.listen(&self.set, &self.plan, &self.kernel).await;
        // Before the set counts as applied: managers then stop the tasks that are not in it any more.
        self.https.update(&self.set);
        self.end_connections();
        self.until_addresses_are_free().await;
        self.set_out.send_replace(Arc::clone(&self.set));
    }

    /// Removes all networks of the cluster, because the node is not part of one. Those that the node has alone stay.
    async fn clear(&mut self) {
        if !self.planned_nothing {
            info!("node is not in a cluster, removing the cluster's networks");
            self.planned_nothing = true;
        }
        self.planner = Planner::new();
        self.planned.clear();
        self.unknown.clear();
        self.relays.clear();
        self.plan = Plan::default();
        self.plan.namespaces.insert(Place::Host, Arc::default());
        // A device may have learnt its IPv6 route from a router since the last pass, and must keep it.
        self.look_at_host();
        self.plan_own();
        self.names.close_others(&self.set, &self.plan);
        self.holds.update(&self.with_own(BTreeMap::new())).await;
        self.left.clear();
        self.apply().await;
        self.update_names(&Arc::clone(&self.set));
        self.names.listen(&self.set, &self.plan, &self.kernel).await;
        self.tunnel.clear();
        self.https.update(&self.set);
        self.wires.clear();
        self.set_out.send_replace(Arc::clone(&self.set));
    }

    async fn apply(&mut self) {
        self.plan.published_ports = self.set.own.as_ref().map(|own| own.published_ports).unwrap_or_default();
        self.plan.published_ports_origin =
            self.set.own.as_ref().map_or_default(|own| own.published_ports_origin);
        self.plan.adopted_ports = self.set.own.iter().flat_map(|own| &own.adopted_ports).copied().collect();
        self.plan.serves_domains = https::is_needed(&self.set);
        let applied = self.kernel.apply(self.plan.clone()).await;
        self.reachability.update(&self.received_set, &self.plan);
        self.broken = applied.err().map(|e| {
            let text = chain(&e);
            warn!(error = text, "networks cannot be configured in the kernel");
            NetworkProblem { subject: "kernel".into(), text, target: None }
        });
    }

    fn underlay(&self) -> Option<IpAddr> {
        self.data_addr.or_else(|| self.set.own.as_ref()?.addr)
    }

    fn look_at_host(&mut self) {
        facts::look_at_ipv6(&mut self.facts);
        self.ipv6_seen_at = Instant::now();
        self.look_at_devices();
    }

    fn look_at_devices(&mut self) {
        let seen = self.set.own.as_ref().and_then(|own| own.addr);
        let Facts { ipv6, router_devices, .. } = std::mem::take(&mut self.facts);
        self.facts = Facts { ipv6, router_devices, ..facts::look(self.data_addr, seen, self.tunnel.mtu()) };
        self.facts.narrowest = self.wires.narrowest(self.facts.underlay_mtu);
        self.host_addrs = self.underlay().map(site::beside).unwrap_or_default();
        self.note_listeners();
    }

    fn note_listeners(&mut self) {
        self.facts.listeners = self.holds.listeners();
        self.facts.listeners.extend(self.container_ports());
    }

    async fn look(&mut self) {
        for (id, done) in std::mem::take(&mut self.late) {
            self.finish(Waiting::Attached(id, done)).await;
        }
        // A node outside of a cluster may create one at any moment.
        if self.set.own.is_none() || self.site_seen_at.elapsed() >= LOOK_CLOSELY_EVERY {
            (self.site, self.site_seen_at) = (site::look(&self.resolv_conf), Instant::now());
        }
        if self.set.own.is_none() {
            let mtu = self.facts.bridge_mtu();
            self.look_at_host();
            if self.facts.bridge_mtu() != mtu {
                self.pass().await;
            }
            if self.has_set && self.names.has_failed() {
                self.names.listen(&self.set, &self.plan, &self.kernel).await;
            }
            return;
        }
        self.https.watch();
        if self.has_set && self.https.is_due() {
            self.https.update(&self.set);
        }
        let is_changed = self.look_for_answers();
        self.wires.look(&self.set);
        let before = self.facts.clone();
        if self.holds.has_failed() {
            let ports = self.with_own(port::published(&self.set, &self.tasks));
            self.holds.update(&ports).await;
        }
        if self.ipv6_seen_at.elapsed() >= LOOK_CLOSELY_EVERY {
            self.look_at_host();
        } else {
            self.look_at_devices();
        }
        if self.part_with_ended() || is_changed || self.facts != before || self.tunnel.is_due() {
            self.pass().await;
        }
        self.answer_connected().await;
        self.look_at_listeners().await;
        if self.names.has_failed() {
            self.names.listen(&self.set, &self.plan, &self.kernel).await;
        }
    }
}
