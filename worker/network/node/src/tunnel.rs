//! The encrypted tunnel of this node, started when a network needs it, with the peers and keys of the network
//! set. The kernel's WireGuard runs it where available ([`in_kernel`]), else a separate process ([`process`]).
//! Both keep working while the daemon is down.

mod carrier;
mod in_kernel;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_types::defaults;
use swarm_types::id::NodeId;
use swarm_types::network::set::{NetworkDifference, NetworkProblem, NetworkSet};
use swarm_worker_network_plan::address::TUNNEL;
use swarm_worker_network_plan::underlay::{Facts, common_mtu, tunnel_mtu};
use swarm_worker_network_wireguard::{Encryption, Peer, PublicKey, is_of_process};
use tracing::warn;

use self::carrier::Carrier;
use self::in_kernel::InKernel;
use self::process::Process;
use crate::keys::Keys;
use crate::settings::Settings;
use crate::{reachability, sys};

/// Interval of checks for peers that do not answer.
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Unanswered handshakes, about one a second, after which a peer counts as silent.
const UNANSWERED: u32 = 15;
/// Time that a node has to answer after its first encrypted network in common with this node. Before, it may
/// have had no tunnel, so handshakes were not answered.
const FIRST_ANSWERS: Duration = Duration::from_secs(10);

/// Nodes that do not answer handshakes.
pub(crate) type Silent = BTreeMap<NodeId, Arc<swarm_types::network::set::Peer>>;

/// The tunnel, its settings and its status.
pub(crate) struct Keeper {
    pub(crate) keys: Keys,
    /// UDP port from the settings; `None`: the port after the cluster's data path port.
    given: Option<u16>,
    port: u16,
    carrier: Carrier,
    /// WireGuard implementation of this node, as in its description: `kernel`, `user space`, or empty if it has none.
    pub(crate) encryption: &'static str,
    /// Peers that the carrier has; `None` if they must be set again.
    peers: Option<Vec<Peer>>,
    /// Error that prevented a step of a key change.
    stuck: Option<String>,
    refused: Option<String>,
    /// True if the next update must compare the device with its settings.
    is_doubted: bool,
    /// Nodes that did not answer at the last check, and the time of that check.
    silent: Silent,
    checked_at: Instant,
    /// Nodes that share an encrypted network with this one, and since when.
    sharing: BTreeMap<NodeId, Instant>,
}

impl Keeper {
    pub(crate) fn new(keys: Keys, settings: &Settings) -> Self {
        let (given, encryption) = (settings.tunnel_port, encryption(settings.kernel_wireguard));
        let port = given.unwrap_or(defaults::TUNNEL_PORT);
        let carrier = match encryption {
            KERNEL => Carrier::Kernel(Box::new(InKernel::new(port))),
            _ => Carrier::Process(Box::new(Process::new(settings.tunnel(), port))),
        };
        Self {
            keys,
            given,
            port,
            carrier,
            encryption,
            peers: None,
            stuck: None,
            refused: None,
            is_doubted: true,
            silent: Silent::new(),
            checked_at: Instant::now(),
            sharing: BTreeMap::new(),
        }
    }

    /// Configures the tunnel as the set requires. [`Self::leave`] removes a tunnel that is no longer needed,
    /// after the routes to it are gone.
    pub(crate) fn update(&mut self, set: &NetworkSet, underlay: Option<IpAddr>, facts: &Facts) {
        let Some(own) = &set.own else { return };
        let moved = self.has_moved();
        match self.keys.follow(own.key_epoch, &own.keys, moved) {
            Ok(false) => self.stuck = None,
            Ok(true) => {
                self.stuck = None;
                self.refused = self.carrier.set_own_keys(&self.keys.own()).err().or(self.refused.take());
            }
            Err(e) => self.stuck = Some(format!("save the tunnel keys: {e}")),
        }
        let mtu = tunnel_mtu(common_mtu(own, facts), underlay.is_some_and(|addr| addr.is_ipv6()));
        self.port = self.given.unwrap_or(defaults::tunnel_port(own.data_port));
        self.carrier.set_port(self.port);
        let is_same = self.carrier.index() == Some(own.index) && self.carrier.mtu() == Some(mtu);
        let is_due = std::mem::take(&mut self.is_doubted) || !is_same;
        if is_due && is_wanted(set) && self.carrier.keep(own.index, mtu, &self.keys.own()) {
            self.peers = None;
        }
        self.set_peers(set);
    }

    /// Makes the next update repair the tunnel. Other updates are too frequent to read its device.
    pub(crate) fn doubt(&mut self) {
        self.is_doubted = true;
    }

    /// Removes the tunnel if no network needs it. Called after the kernel's networks match the set.
    pub(crate) fn leave(&mut self, set: &NetworkSet) {
        if !is_wanted(set) {
            self.carrier.remove();
            (self.peers, self.refused) = (None, None);
        }
    }

    /// Waits until the carrier needs a call of [`Self::look`].
    pub(crate) async fn wait_until_due(&self) {
        self.carrier.wait_until_due().await;
    }

    /// Checks the carrier. True if it must be restarted at once.
    pub(crate) fn look(&mut self) -> bool {
        self.carrier.look()
    }

    /// Returns changes by other programs to the tunnel's device that are not repaired yet.
    pub(crate) fn differences(&self) -> impl Iterator<Item = NetworkDifference> {
        let wrong = self
            .carrier
            .index()
            .zip(self.carrier.mtu())
            .is_some_and(|(index, mtu)| !is_as_wanted(index, mtu));
        wrong
            .then(|| NetworkDifference {
                place: "host".into(),
                what: format!("device {TUNNEL}"),
                how: "down, has the wrong MTU, or lacks its address or a route".into(),
            })
            .into_iter()
    }

    /// Nodes that did not answer at the last check.
    pub(crate) fn silent(&self) -> &Silent {
        &self.silent
    }

    /// Updates the nodes that do not answer; while there are none, once every [`CHECK_EVERY`]. True if they changed.
    pub(crate) fn look_for_answers(&mut self, set: &NetworkSet) -> bool {
        if self.silent.is_empty() && self.checked_at.elapsed() < CHECK_EVERY {
            return false;
        }
        self.checked_at = Instant::now();
        self.sharing =
            sharing(set).map(|id| (id, *self.sharing.get(&id).unwrap_or(&self.checked_at))).collect();
        let mut silent = self.carrier.silent(UNANSWERED);
        if !self.silent.is_empty() {
            // The count of handshakes restarts when a session is dropped, so a silent node stays silent until
            // it answers.
            let doubted = self.carrier.silent(1);
            let before = self.silent.values().map(|peer| defaults::tunnel_addr(peer.index));
            silent.extend(before.filter(|addr| doubted.contains(addr)));
        }
        let peers = set.peers.iter().filter(|(_, peer)| silent.contains(&defaults::tunnel_addr(peer.index)));
        let is_due = |id| self.sharing.get(id).is_some_and(|since| since.elapsed() >= FIRST_ANSWERS);
        let peers = peers.filter(|(id, _)| is_due(id));
        let now: Silent = peers.map(|(id, peer)| (*id, Arc::clone(peer))).collect();
        let is_changed = !now.keys().eq(self.silent.keys());
        self.silent = now;
        is_changed
    }

    fn set_peers(&mut self, set: &NetworkSet) {
        let Some(index) = self.carrier.index() else { return };
        let mut seen: BTreeSet<PublicKey> = self.keys.own().iter().map(|pair| pair.public()).collect();
        let others = set.peers.values().filter(|p| p.index != 0 && p.index != index && p.tunnel_port != 0);
        let peers = others.filter_map(|peer| {
            let keys = peer.keys.iter().filter_map(|key| key.parse().ok());
            // A key that two nodes claim belongs to the first one.
            let keys: Vec<PublicKey> = keys.filter(|key| seen.insert(*key)).collect();
            let endpoint = SocketAddr::new(peer.addr, peer.tunnel_port);
            let tunnel_addrs = vec![defaults::tunnel_addr(peer.index)];
            (!keys.is_empty()).then_some(Peer { keys, endpoint, tunnel_addrs })
        });
        let peers: Vec<Peer> = peers.collect();
        if self.peers.as_ref() == Some(&peers) {
            return;
        }
        self.refused = self.carrier.set_peers(&peers).err();
        if self.refused.is_none() {
            self.peers = Some(peers);
        }
    }

    /// True if a key change is in progress and all sessions use the new key.
    fn has_moved(&self) -> bool {
        self.keys.switching().is_some_and(|newest| self.carrier.has_moved(newest))
    }

    /// True if a step of a key change, or a restart of the tunnel, may be due.
    pub(crate) fn is_due(&self) -> bool {
        !self.carrier.is_well() || self.carrier.failed().is_some() || self.stuck.is_some() || self.has_moved()
    }

    pub(crate) fn mtu(&self) -> Option<u32> {
        self.carrier.mtu().map(u32::from)
    }

    /// UDP port that other nodes send to; 0 if this node cannot encrypt.
    pub(crate) fn port(&self) -> u16 {
        if self.encryption.is_empty() { 0 } else { self.port }
    }

    /// Removes the tunnel and replaces its keys, because the node has left the cluster.
    pub(crate) fn clear(&mut self) {
        self.carrier.remove();
        (self.peers, self.refused) = (None, None);
        if let Err(e) = self.keys.renew() {
            warn!(error = %e, "tunnel keys cannot be replaced after leaving the cluster");
        }
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = NetworkProblem> {
        let failed = self.carrier.failed().into_iter().chain(&self.stuck).map(|why| {
            format!("{why}: encrypted networks cannot reach other nodes from this node (nothing is sent unencrypted)")
        });
        let texts = failed.chain(self.refused.clone());
        let silent =
            self.silent.values().map(|peer| reachability::problem(peer, "encrypted", peer.tunnel_port));
        texts.map(|text| NetworkProblem { subject: "tunnel".into(), text, target: None }).chain(silent)
    }
}

/// Returns the nodes that share an encrypted network with this one. All others have no tunnel, or none to this node.
fn sharing(set: &NetworkSet) -> impl Iterator<Item = NodeId> {
    let encrypted = || set.networks.values().filter(|entry| entry.network.encrypted);
    let all = encrypted().any(|entry| entry.network.ingress);
    let peers = set.peers.keys().filter(move |_| all).copied();
    let tasks = encrypted().filter(move |_| !all).flat_map(|entry| entry.endpoints.values());
    peers.chain(tasks.map(|task| task.node))
}

const KERNEL: &str = "kernel";

/// Returns the WireGuard implementation to use. A tunnel that already runs in a process stays there, until no
/// network needs it and the daemon restarts.
fn encryption(may_use_kernel: bool) -> &'static str {
    match (Encryption::detect(), is_of_process(TUNNEL)) {
        (Ok(Encryption::Kernel), Ok(false)) if may_use_kernel => KERNEL,
        _ if std::path::Path::new("/dev/net/tun").exists() => "user space",
        _ => "",
    }
}

/// True if a network of the set needs the tunnel.
fn is_wanted(set: &NetworkSet) -> bool {
    let numbered = set.own.as_ref().is_some_and(|own| own.index != 0);
    numbered && set.networks.values().any(|e| e.network.encrypted && e.network.vni != 0)
}

/// Keeps the error of an attempt to start the tunnel in `failed`, and logs it unless the last attempt failed alike.
fn not_started(failed: &mut Option<String>, text: String) {
    if failed.as_ref() != Some(&text) {
        warn!(
            error = text,
            "encrypted tunnel cannot be started, encrypted networks do not reach other nodes"
        );
    }
    *failed = Some(text);
}

/// True if the device is up, and has its MTU, its address and its routes.
fn is_as_wanted(index: u16, mtu: u16) -> bool {
    let Ok(interfaces) = nix::ifaddrs::getifaddrs() else { return true };
    let wanted = defaults::tunnel_addr(index);
    let is_up = interfaces.filter(|interface| interface.interface_name == TUNNEL).any(|interface| {
        let addr = interface.address.as_ref().and_then(|a| a.as_sockaddr_in().map(|a| IpAddr::V4(a.ip())));
        interface.flags.contains(nix::net::if_::InterfaceFlags::IFF_UP) && addr == Some(wanted)
    });
    is_up && sys::mtu(TUNNEL).into_iter().all(|has| has == u32::from(mtu)) && has_routes()
}

/// True if both routes to the other nodes' tunnel addresses exist: that by the device, and the `unreachable` one
/// that takes over when the device is down. systemd-networkd removes the second when it starts.
fn has_routes() -> bool {
    /// Device of a route that has none.
    const UNREACHABLE: &str = "*";
    let Ok(routes) = std::fs::read_to_string("/proc/thread-self/net/route") else { return true };
    // Columns: device, destination, … The destination is the hexadecimal number that its octets form in memory.
    let network = format!("{:08X}", u32::from_ne_bytes(defaults::tunnel_net().addr().octets()));
    let has =
        |device| routes.lines().any(|line| line.split_whitespace().take(2).eq([device, network.as_str()]));
    has(TUNNEL) && has(UNREACHABLE)
}

/// Returns the wildcard address with this port: IPv6, which includes IPv4, or IPv4 if the host has no IPv6.
fn listen(port: u16) -> SocketAddr {
    let v6 = std::path::Path::new("/proc/net/if_inet6").exists();
    if v6 { (std::net::Ipv6Addr::UNSPECIFIED, port).into() } else { (Ipv4Addr::UNSPECIFIED, port).into() }
}
