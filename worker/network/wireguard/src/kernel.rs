//! The tunnel in the kernel's WireGuard, where available: the same peers and keys as in user space, without a process.
//!
//! A device of the kernel has one private key, and an allowed address belongs to one key of a peer. So a key
//! change works differently from user space ([`crate::Tunnel`]), where sessions with both keys exist side by
//! side:
//!
//! - **This node's key**: the device gets the new key when all peers know it. Packets from peers in old
//!   sessions are still accepted. Packets to peers wait for a handshake with the new key, which begins at once.
//! - **A peer's key**: each key is a separate peer of the device, and the key with the latest handshake has the
//!   allowed addresses. [`KernelTunnel::follow`] moves them. Packets with the new key before that are dropped,
//!   and their senders must repeat them: call it often while [`KernelTunnel::is_changing`].
//!
//! The device outlives the process, and a restarted process changes only what differs.

mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::net::if_::if_nametoindex;

use crate::device::{self, DeviceError, Settings};
use crate::key::{KeyPair, PublicKey};
use crate::netlink::{Route, family_id};
use crate::peer::Peer;
use wire::{Device, PeerChange, PeerState, Wire};

/// Name of WireGuard, both as a kind of link and as a generic netlink family.
pub(crate) const FAMILY: &str = "wireguard";
/// Interval in seconds of keepalives to a silent peer. A peer whose clock was set back cannot begin a session,
/// because its handshakes look old, and waits up to this long for one from this node. Setting the interval
/// again makes the kernel send a keepalive at once, for which it begins a session.
const WORD: u16 = 25;
/// Age from which the protocol no longer accepts packets of a session.
const SESSION_ENDS: Duration = Duration::from_secs(180);

/// Time after which a peer that has never answered counts as silent. The kernel tries every five seconds.
const FIRST_ANSWER: Duration = Duration::from_secs(16);
/// Time after which a peer that has answered before counts as silent, if it sends nothing although
/// [`UNANSWERED`] bytes were sent to it. A reachable peer answers data within ten seconds, if only with an
/// empty packet.
const NEXT_ANSWER: Duration = Duration::from_secs(20);
/// Bytes after which a peer must have answered. The keepalives of a whole session, which need no answer, are fewer.
const UNANSWERED: u64 = 3 * 148;

/// Time of a handshake by the kernel's clock, in seconds and nanoseconds; zero if there was none.
pub(crate) type Moment = (i64, i64);

/// A WireGuard device of the kernel. Dropping this value does not change the device.
#[derive(Debug)]
pub struct KernelTunnel {
    settings: Settings,
    own: PublicKey,
    peers: Vec<Peer>,
    /// Configured endpoint for each key. If it stays the same, a peer that has moved keeps its current address.
    told: BTreeMap<PublicKey, SocketAddr>,
    /// Last handshakes before the device got its key. Their sessions use the old key.
    before: BTreeMap<PublicKey, Moment>,
    /// Time when the device got its key, if this process set it.
    switched: Option<Instant>,
    /// Traffic of each peer, by its first tunnel address.
    heard: BTreeMap<IpAddr, Heard>,
}

/// Traffic counters of a peer, as of its last packet.
#[derive(Debug, Clone, Copy)]
struct Heard {
    /// Total bytes from the peer, and (`sent`) to the peer at the time of its last packet.
    received: u64,
    sent: u64,
    /// Start of the time in which the peer has to answer.
    since: Instant,
}

/// True if the device exists and belongs to a process in user space. It stays so until it is removed.
///
/// # Errors
/// If the request to the kernel fails.
pub fn is_of_process(device: &str) -> io::Result<bool> {
    let Some(family) = family_id(FAMILY)? else { return Ok(if_nametoindex(device).is_ok()) };
    match Wire::open(family)?.device(device) {
        Ok(_) => Ok(false),
        Err(why) if why.errno == Errno::ENODEV => Ok(false),
        Err(why) if why.errno == Errno::EOPNOTSUPP => Ok(true),
        Err(why) => Err(why.into()),
    }
}

impl KernelTunnel {
    /// Creates the device, or takes over an existing one, whose peers stay until [`Self::set_peers`].
    ///
    /// `own`: the first one becomes the key of the device.
    ///
    /// # Errors
    /// If the kernel has no WireGuard or rejects a request, for example because the port is taken.
    pub fn open(settings: &Settings, own: &[KeyPair]) -> Result<Self, DeviceError> {
        let missing = || io::Error::new(io::ErrorKind::InvalidInput, "this node has no key");
        let failed = |source| DeviceError::Take { device: settings.device.clone(), source };
        let first = own.first().ok_or_else(|| failed(missing()))?;
        let mut tunnel = Self {
            settings: settings.clone(),
            own: first.public(),
            peers: Vec::new(),
            told: BTreeMap::new(),
            before: BTreeMap::new(),
            switched: None,
            heard: BTreeMap::new(),
        };
        device::inside(settings.netns.as_deref(), || {
            Route::open().and_then(|mut route| route.make_link(&settings.device, FAMILY)).map_err(failed)
        })?;
        tunnel.set_own_keys(own)?;
        device::configure(settings)?;
        Ok(tunnel)
    }

    /// Sets the addresses and the MTU of the device again, and brings it up.
    ///
    /// # Errors
    /// Same as [`crate::configure`].
    pub fn configure(&mut self, settings: &Settings) -> Result<(), DeviceError> {
        self.settings = settings.clone();
        device::configure(settings)
    }

    /// Makes the first of these keys the key of the device.
    ///
    /// # Errors
    /// If the device is gone, or the kernel rejects a request.
    pub fn set_own_keys(&mut self, own: &[KeyPair]) -> Result<(), DeviceError> {
        let Some(first) = own.first() else { return Ok(()) };
        let before = self.ask(|wire, name| {
            let device = wire.device(name)?;
            let port = self.settings.listen.port();
            if device.own == Some(first.public()) && device.port == port {
                return Ok(None);
            }
            let is_other = device.own.is_some_and(|own| own != first.public());
            wire.set_device(name, first, port)?;
            // This makes the kernel begin handshakes with the new key at once, not only with the next packet.
            for key in device.peers.keys().filter(|_| is_other) {
                for interval in [0, WORD] {
                    wire.set_peer(name, &PeerChange { keepalive: Some(interval), ..PeerChange::of(*key) })?;
                }
            }
            Ok(is_other.then(|| device.peers.iter().map(|(key, peer)| (*key, peer.handshake)).collect()))
        })?;
        if let Some(before) = before {
            self.before = before;
            self.switched = Some(Instant::now());
        }
        self.own = first.public();
        Ok(())
    }

    /// Replaces the peers. Those that have not changed keep their sessions.
    ///
    /// # Errors
    /// If the device is gone, or the kernel rejects a request.
    pub fn set_peers(&mut self, peers: &[Peer]) -> Result<(), DeviceError> {
        self.peers = peers.to_vec();
        let told = self.ask(|wire, name| {
            let device = wire.device(name)?;
            for change in self.changes(&device) {
                wire.set_peer(name, &change)?;
            }
            let keys = peers.iter().flat_map(|peer| peer.keys.iter().map(|key| (*key, peer.endpoint)));
            Ok(keys.collect())
        })?;
        self.told = told;
        Ok(())
    }

    /// True if a peer has two keys. [`Self::follow`] must then be called often.
    pub fn is_changing(&self) -> bool {
        self.peers.iter().any(|peer| peer.keys.len() > 1)
    }

    /// Moves the allowed addresses of peers to the keys that they use now. True if any were moved.
    ///
    /// # Errors
    /// If the device is gone, or the kernel rejects a request.
    pub fn follow(&mut self) -> Result<bool, DeviceError> {
        self.ask(|wire, name| {
            let changes = self.changes(&wire.device(name)?);
            changes.iter().try_for_each(|change| wire.set_peer(name, change))?;
            Ok(!changes.is_empty())
        })
    }

    /// True if `to` is the key of the device, and all sessions use it.
    ///
    /// # Errors
    /// If the device is gone.
    pub fn has_moved(&self, to: PublicKey) -> Result<bool, DeviceError> {
        let device = self.device()?;
        let since = self.switched.map(|at| at.elapsed());
        Ok(self.own == to && since.is_none_or(|since| is_rid_of_old(&device, &self.before, since)))
    }

    /// Returns the time of the last handshake for each key of the peers.
    ///
    /// # Errors
    /// If the device is gone.
    pub fn handshakes(&self) -> Result<BTreeMap<PublicKey, (i64, i64)>, DeviceError> {
        let device = self.device()?;
        Ok(device.peers.into_iter().map(|(key, peer)| (key, peer.handshake)).collect())
    }

    /// Returns the peers that do not answer, by their first address in the tunnel. Must be called every few
    /// seconds, because it measures time only between its calls. Such peers get their configured endpoint again.
    ///
    /// # Errors
    /// If the device is gone.
    pub fn silent(&mut self) -> Result<BTreeSet<IpAddr>, DeviceError> {
        let device = self.device()?;
        let silent = self.listen(&device, Instant::now());
        for change in self.endpoint_resets(&device, &silent) {
            self.ask(|wire, name| {
                wire.set_peer(name, &change)?;
                Ok(())
            })?;
        }
        Ok(silent)
    }

    /// Returns the changes for silent peers that have moved. The kernel would keep sending to an address that they have left again.
    fn endpoint_resets(&self, device: &Device, silent: &BTreeSet<IpAddr>) -> Vec<PeerChange> {
        let mut changes = Vec::new();
        for peer in &self.peers {
            let is_silent = peer.tunnel_addrs.first().is_some_and(|addr| silent.contains(addr));
            for key in &peer.keys {
                if is_silent && device.peers.get(key).is_some_and(|has| has.endpoint != Some(peer.endpoint)) {
                    changes.push(PeerChange { endpoint: Some(peer.endpoint), ..PeerChange::of(*key) });
                }
            }
        }
        changes
    }

    fn listen(&mut self, device: &Device, now: Instant) -> BTreeSet<IpAddr> {
        let (mut heard, mut silent) = (BTreeMap::new(), BTreeSet::new());
        for peer in &self.peers {
            let Some(addr) = peer.tunnel_addrs.first() else { continue };
            let keys = || peer.keys.iter().filter_map(|key| device.peers.get(key));
            let received = keys().map(|key| key.received).sum();
            let sent = keys().map(|key| key.sent).sum();
            let known = self.heard.get(addr).copied().filter(|known| known.received == received);
            let mut last = known.unwrap_or(Heard { received, sent, since: now });
            if received > 0 && sent.saturating_sub(last.sent) < UNANSWERED {
                last.since = now;
            }
            let patience = if received > 0 { NEXT_ANSWER } else { FIRST_ANSWER };
            if now.duration_since(last.since) >= patience {
                silent.insert(*addr);
            }
            heard.insert(*addr, last);
        }
        self.heard = heard;
        silent
    }

    /// Returns the changes that give the device the wanted peers, each with its addresses at the key in use.
    fn changes(&self, device: &Device) -> Vec<PeerChange> {
        let wanted: Vec<PublicKey> = self.peers.iter().flat_map(|peer| peer.keys.iter().copied()).collect();
        let gone = device.peers.keys().filter(|key| !wanted.contains(key));
        let mut changes: Vec<_> =
            gone.map(|key| PeerChange { remove: true, ..PeerChange::of(*key) }).collect();
        for peer in &self.peers {
            let used = in_use(peer, device);
            for key in &peer.keys {
                let has = device.peers.get(key);
                let mut change = PeerChange { is_new: has.is_none(), ..PeerChange::of(*key) };
                change.keepalive = has.is_none().then_some(WORD);
                let is_told = self.told.get(key) == Some(&peer.endpoint);
                if has.is_none_or(|has| has.endpoint != Some(peer.endpoint) && !is_told) {
                    change.endpoint = Some(peer.endpoint);
                }
                // The kernel removes the address from the key that had it before.
                if Some(*key) == used && has.is_none_or(|has| !has.has_exactly(&peer.tunnel_addrs)) {
                    change.addrs = Some(peer.tunnel_addrs.clone());
                }
                if change.says_anything() {
                    changes.push(change);
                }
            }
        }
        changes
    }

    fn device(&self) -> Result<Device, DeviceError> {
        self.ask(|wire, name| Ok(wire.device(name)?))
    }

    fn ask<T: Send>(
        &self,
        ask: impl FnOnce(&mut Wire, &str) -> io::Result<T> + Send,
    ) -> Result<T, DeviceError> {
        let name = &self.settings.device;
        let failed = |source| DeviceError::Configure { device: name.clone(), source };
        device::inside(self.settings.netns.as_deref(), || {
            let family = family_id(FAMILY).and_then(|id| id.ok_or_else(|| Errno::EPROTONOSUPPORT.into()));
            let mut wire = family.and_then(Wire::open).map_err(failed)?;
            ask(&mut wire, name).map_err(failed)
        })
    }
}

/// True if no session uses the previous key of the device, which was replaced `since` ago. The kernel keeps the
/// last handshake of a peer that is gone, so that session counts until it has reached its maximum age.
fn is_rid_of_old(device: &Device, before: &BTreeMap<PublicKey, Moment>, since: Duration) -> bool {
    let of_old = |(key, peer): (&PublicKey, &PeerState)| {
        peer.handshake != Moment::default() && before.get(key) == Some(&peer.handshake)
    };
    since >= SESSION_ENDS || !device.peers.iter().any(of_old)
}

/// Returns the key of the peer's latest handshake; the preferred key if there was none.
fn in_use(peer: &Peer, device: &Device) -> Option<PublicKey> {
    let moment = |key: &PublicKey| device.peers.get(key).map(|peer| peer.handshake).unwrap_or_default();
    // Of equal times the last one wins, which is the peer's first key.
    peer.keys.iter().rev().copied().max_by_key(moment)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u8) -> PublicKey {
        KeyPair::from_secret(&[number; 32]).public()
    }

    fn tunnel(peers: Vec<Peer>) -> KernelTunnel {
        let listen = "0.0.0.0:4790".parse().unwrap();
        let settings = Settings { netns: None, device: "wg".into(), listen, addresses: vec![], mtu: 1400 };
        KernelTunnel {
            settings,
            own: key(1),
            peers,
            told: BTreeMap::new(),
            before: BTreeMap::new(),
            switched: None,
            heard: BTreeMap::new(),
        }
    }

    fn peer(keys: &[u8]) -> Peer {
        let keys = keys.iter().map(|number| key(*number)).collect();
        let tunnel_addrs = vec!["240.83.0.2".parse().unwrap()];
        Peer { keys, endpoint: "192.0.2.2:4790".parse().unwrap(), tunnel_addrs }
    }

    /// Returns the state of the device after all changes.
    fn told(tunnel: &KernelTunnel, mut device: Device) -> Device {
        for change in tunnel.changes(&device) {
            if change.remove {
                device.peers.remove(&change.key);
                continue;
            }
            for addr in change.addrs.iter().flatten() {
                device.peers.values_mut().for_each(|peer| peer.addrs.retain(|(has, _)| has != addr));
            }
            let state = device.peers.entry(change.key).or_default();
            state.endpoint = change.endpoint.or(state.endpoint);
            if let Some(addrs) = change.addrs {
                state.addrs = addrs.into_iter().map(|addr| (addr, 32)).collect();
            }
        }
        device
    }

    #[test]
    fn addresses_follow_the_key_that_spoke_last() {
        let mut tunnel = tunnel(vec![peer(&[2, 3])]);
        let holder = |device: &Device| {
            let mut has = device.peers.iter().filter(|(_, peer)| !peer.addrs.is_empty());
            (*has.next().unwrap().0, has.next().is_none())
        };
        let mut device = told(&tunnel, Device::default());
        assert_eq!(holder(&device), (key(2), true), "the preferred one");
        assert_eq!(tunnel.changes(&device), [], "nothing is said twice");
        device.peers.get_mut(&key(3)).unwrap().handshake = (9, 1);
        let mut device = told(&tunnel, device);
        assert_eq!(holder(&device), (key(3), true));
        device.peers.get_mut(&key(2)).unwrap().handshake = (9, 0);
        assert_eq!(tunnel.changes(&device), [], "an older handshake");
        tunnel.peers = vec![peer(&[3])];
        let device = told(&tunnel, device);
        assert_eq!((device.peers.len(), holder(&device)), (1, (key(3), true)));
        tunnel.peers.clear();
        assert_eq!(told(&tunnel, device).peers.len(), 0);
    }

    #[test]
    fn a_peer_that_is_gone_does_not_hold_a_change_of_keys_up() {
        let with = |handshake| Device {
            peers: [(key(2), PeerState { handshake, ..PeerState::default() })].into(),
            ..Device::default()
        };
        let before = [(key(2), (9, 1))].into();
        let soon = Duration::from_secs(1);
        assert!(!is_rid_of_old(&with((9, 1)), &before, soon), "it has not made a session since");
        assert!(is_rid_of_old(&with((9, 1)), &before, SESSION_ENDS), "and cannot use the old one any more");
        assert!(is_rid_of_old(&with((9, 2)), &before, soon));
        assert!(is_rid_of_old(&with((0, 0)), &before, soon), "there never was one");
    }

    #[test]
    fn who_does_not_answer_is_silent() {
        let mut tunnel = tunnel(vec![peer(&[2])]);
        let began = Instant::now();
        let mut is_silent = |received, sent, seconds| {
            let state = PeerState { received, sent, ..PeerState::default() };
            let device = Device { peers: [(key(2), state)].into(), ..Device::default() };
            !tunnel.listen(&device, began + Duration::from_secs(seconds)).is_empty()
        };
        assert!(!is_silent(0, 148, 0) && !is_silent(0, 444, 15) && is_silent(0, 592, 16));
        assert!(!is_silent(92, 592, 17), "it answers");
        assert!(!is_silent(92, 592 + 4 * 32, 117), "nobody has to answer what keeps a session going");
        assert!(!is_silent(124, 720, 118));
        assert!(!is_silent(124, 800, 199) && !is_silent(124, 9000, 200), "data, after a long time without");
        assert!(!is_silent(124, 9000, 218) && is_silent(124, 9900, 219));
        assert!(!is_silent(156, 9900, 221));
    }

    #[test]
    fn a_silent_peer_that_has_moved_gets_its_configured_endpoint() {
        let tunnel = tunnel(vec![peer(&[2])]);
        let state = PeerState { endpoint: Some(tunnel.peers[0].endpoint), ..PeerState::default() };
        let mut device = Device { peers: [(key(2), state)].into(), ..Device::default() };
        let silent = BTreeSet::from([tunnel.peers[0].tunnel_addrs[0]]);
        assert_eq!(tunnel.endpoint_resets(&device, &silent), []);
        device.peers.get_mut(&key(2)).unwrap().endpoint = Some("192.0.2.9:7".parse().unwrap());
        assert_eq!(tunnel.endpoint_resets(&device, &BTreeSet::new()), []);
        assert_eq!(tunnel.endpoint_resets(&device, &silent)[0].endpoint, Some(tunnel.peers[0].endpoint));
    }

    #[test]
    fn where_a_peer_has_moved_to_is_kept_until_it_is_said_to_be_elsewhere() {
        let mut tunnel = tunnel(vec![peer(&[2])]);
        tunnel.told.insert(key(2), peer(&[2]).endpoint);
        let mut device = told(&tunnel, Device::default());
        device.peers.insert(
            key(2),
            PeerState { endpoint: Some("192.0.2.9:7".parse().unwrap()), ..device.peers[&key(2)].clone() },
        );
        assert_eq!(tunnel.changes(&device), []);
        tunnel.peers[0].endpoint = "192.0.2.3:4790".parse().unwrap();
        assert_eq!(tunnel.changes(&device)[0].endpoint, Some(tunnel.peers[0].endpoint));
    }
}
