//! The sessions between one key of this node and one key of a peer.

use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use boringtun::noise::errors::WireGuardError;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{Tunn, TunnResult};
use boringtun::x25519;

use crate::counter::Count;
use crate::key::{KeyPair, PublicKey};
use crate::peer::Reach;
use crate::socket::Socket;

/// Octets that the protocol adds to an inner packet.
pub(crate) const OVERHEAD: usize = 32;
/// Length in octets of the longest message that is not data.
pub(crate) const HANDSHAKE_ROOM: usize = 148;
/// Handshakes of one key per second that are answered without a proof of the sender's address. Each takes about
/// a fifth of a millisecond.
pub(crate) const HANDSHAKES_PER_SECOND: u64 = 200;
/// Age at which a session is renewed even if it is idle. It would end at 180 s, and the peer might drop it just
/// before the first packet after a pause.
const RENEW_AFTER: Duration = Duration::from_secs(140);
/// Time after which a first handshake without an answer is dropped. Later the library would repeat it by itself
/// and log errors, but `Entry` decides what to try.
const UNANSWERED: Duration = Duration::from_millis(4500);
/// Time after which a peer counts as silent if it does not answer a renewal. By then the library has repeated
/// it twice, every five seconds: a single message may be lost, or reach a process that is being replaced.
const SILENT: Duration = Duration::from_secs(11);
/// Time after which a session is dropped if the peer does not answer its renewal.
const LOST: Duration = Duration::from_secs(20);

/// A key of this node, with its limits for handshakes.
pub(crate) struct OwnKey {
    pub(crate) pair: KeyPair,
    pub(crate) secret: x25519::StaticSecret,
    pub(crate) public: x25519::PublicKey,
    /// Limit that is checked once for each handshake, before any expensive operation.
    pub(crate) limiter: RateLimiter,
    /// Unlimited, for the sessions, which would otherwise check each handshake again.
    open: Arc<RateLimiter>,
}

impl OwnKey {
    pub(crate) fn new(pair: &KeyPair) -> Self {
        let public = pair.public().point();
        OwnKey {
            pair: pair.clone(),
            secret: pair.scalar(),
            public,
            limiter: RateLimiter::new(&public, HANDSHAKES_PER_SECOND),
            open: Arc::new(RateLimiter::new(&public, u64::MAX)),
        }
    }
}

/// Public keys of a pair: this node's and the peer's.
pub(crate) type Keys = (PublicKey, PublicKey);

pub(crate) struct Pair {
    /// Number of 24 bits, by which packets from the peer name this pair.
    pub(crate) id: u32,
    pub(crate) own: Arc<OwnKey>,
    pub(crate) theirs: PublicKey,
    /// True if there is a session to send with. Written under the lock.
    ready: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// State of the protocol, created when it is needed.
    tunn: Option<Tunn>,
    /// Time when this node's handshake began, until the peer answers it or begins one of its own.
    begun: Option<Instant>,
}

/// A pair whose lock is held.
pub(crate) struct Locked<'a> {
    pair: &'a Pair,
    state: MutexGuard<'a, State>,
}

/// Result of processing a datagram.
pub(crate) enum Opened<'a> {
    /// An inner packet with its source.
    Packet(&'a mut [u8], IpAddr),
    /// An empty packet that keeps the session alive.
    Keepalive,
    /// A message that must be sent back to the datagram's source.
    Answer(&'a mut [u8]),
    Nothing,
    Failed(WireGuardError),
}

impl Pair {
    pub(crate) fn new(id: u32, own: Arc<OwnKey>, theirs: PublicKey) -> Self {
        Pair { id, own, theirs, ready: AtomicBool::new(false), state: Mutex::default() }
    }

    pub(crate) fn keys(&self) -> Keys {
        (self.own.pair.public(), self.theirs)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    pub(crate) fn lock(&self) -> Locked<'_> {
        // after a panic, the worst case is a session that must be established again
        Locked { pair: self, state: self.state.lock().unwrap_or_else(PoisonError::into_inner) }
    }

    /// Age of the session that is used to send.
    pub(crate) fn session_age(&self) -> Option<Duration> {
        self.lock().state.tunn.as_ref().and_then(Tunn::time_since_last_handshake)
    }
}

impl Locked<'_> {
    fn tunn(&mut self) -> &mut Tunn {
        let Pair { id, own, theirs, .. } = self.pair;
        self.state.tunn.get_or_insert_with(|| {
            let mut tunn =
                Tunn::new(own.secret.clone(), theirs.point(), None, None, *id, Some(Arc::clone(&own.open)));
            // this call starts its clock
            let _ = tunn.update_timers(&mut [0; HANDSHAKE_ROOM]);
            tunn
        })
    }

    /// Encrypts a packet into `to`, which needs space for it, [`OVERHEAD`] and [`HANDSHAKE_ROOM`]. `None` if
    /// there is no session (any more).
    pub(crate) fn seal(&mut self, packet: &[u8], to: &mut [u8]) -> Option<usize> {
        let has_session = self.pair.is_ready() && self.state.tunn.is_some();
        if !has_session {
            return None;
        }
        match self.tunn().encapsulate(packet, to) {
            TunnResult::WriteToNetwork(sealed) if sealed.len() == packet.len() + OVERHEAD => {
                Some(sealed.len())
            }
            // the library has begun a handshake by itself. It is discarded, and `Entry` begins another one
            _ => None,
        }
    }

    /// Returns the first message of a new handshake, even if another one is in progress.
    pub(crate) fn begin<'a>(&mut self, to: &'a mut [u8]) -> Option<&'a [u8]> {
        self.state.begun = Some(Instant::now());
        match self.tunn().format_handshake_initiation(to, true) {
            TunnResult::WriteToNetwork(message) => Some(message),
            _ => None,
        }
    }

    /// Processes a datagram for this pair. `to` needs space for its content.
    pub(crate) fn open<'a>(&mut self, from: IpAddr, datagram: &[u8], to: &'a mut [u8]) -> Opened<'a> {
        match self.tunn().decapsulate(Some(from), datagram, to) {
            TunnResult::WriteToTunnelV4(packet, from) => Opened::Packet(packet, from.into()),
            TunnResult::WriteToTunnelV6(packet, from) => Opened::Packet(packet, from.into()),
            TunnResult::WriteToNetwork(answer) => {
                // After either message of a handshake, the library neither repeats this node's nor waits for it. The
                // age of the session cannot show that: the library dates it to the last tick.
                self.state.begun = None;
                Opened::Answer(answer)
            }
            TunnResult::Done if datagram.len() == OVERHEAD => Opened::Keepalive,
            TunnResult::Done => Opened::Nothing,
            TunnResult::Err(err) => Opened::Failed(err),
        }
    }

    /// Records that the peer has confirmed the session. True if it had not done so before.
    pub(crate) fn confirm(&mut self) -> bool {
        !self.pair.ready.swap(true, Ordering::AcqRel)
    }

    /// Drops all sessions.
    pub(crate) fn forget(&mut self) {
        *self.state = State::default();
        self.pair.ready.store(false, Ordering::Release);
    }

    /// True if a handshake has had no answer for longer than [`SILENT`].
    pub(crate) fn is_silent(&self) -> bool {
        self.state.begun.is_some_and(|begun| begun.elapsed() > SILENT)
    }

    /// Runs the timers, and sends the message that is due. `renews`: packets use this pair, so its session is renewed.
    /// A handshake also goes to the configured address, to which a peer that has moved may have returned.
    pub(crate) fn tick(
        &mut self,
        now: Instant,
        Reach { current: to, configured }: Reach,
        renews: bool,
        socket: &Socket,
        count: &Count,
    ) {
        let mut room = [0; HANDSHAKE_ROOM];
        let length = self.due(now, renews, &mut room);
        if length == 0 {
            return;
        }
        if length == HANDSHAKE_ROOM {
            count.handshakes_begun.one();
            self.state.begun.get_or_insert(now);
            if configured != to && socket.send(configured, &room, length).is_err() {
                count.send_failed.one();
            }
        }
        if socket.send(to, &room[..length], length).is_err() {
            count.send_failed.one();
        }
    }

    /// Writes the message that is due into `room`, and returns its length; 0 if there is none.
    fn due(&mut self, now: Instant, renews: bool, room: &mut [u8; HANDSHAKE_ROOM]) -> usize {
        let State { tunn: Some(tunn), begun } = &mut *self.state else { return 0 };
        let has_session = tunn.time_since_last_handshake().is_some();
        let unanswered = begun.map_or(Duration::ZERO, |begun| now.saturating_duration_since(begun));
        if unanswered > if has_session { LOST } else { UNANSWERED } {
            self.forget();
            return 0;
        }
        let due = match tunn.update_timers(room) {
            TunnResult::WriteToNetwork(message) => message.len(),
            TunnResult::Err(_) => {
                self.forget();
                return 0;
            }
            _ => 0,
        };
        match tunn.time_since_last_handshake() {
            None => self.pair.ready.store(false, Ordering::Release),
            Some(age) if due == 0 && renews && age > RENEW_AFTER => {
                if let TunnResult::WriteToNetwork(message) = tunn.format_handshake_initiation(room, false) {
                    return message.len();
                }
            }
            Some(_) => {}
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// Returns the pairs of two nodes for each other.
    fn pairs() -> [Pair; 2] {
        let keys = [1, 2].map(|number| KeyPair::from_secret(&[number; 32]));
        [0, 1].map(|own| Pair::new(1, Arc::new(OwnKey::new(&keys[own])), keys[1 - own].public()))
    }

    fn handshake(initiator: &Pair, responder: &Pair) {
        let mut room = [0; HANDSHAKE_ROOM];
        let mut message = initiator.lock().begin(&mut room).unwrap().to_vec();
        for receiver in [responder, initiator] {
            let Opened::Answer(answer) = receiver.lock().open(FROM, &message, &mut room) else {
                panic!("the handshake is not accepted")
            };
            message = answer.to_vec();
        }
        assert!(matches!(responder.lock().open(FROM, &message, &mut room), Opened::Keepalive));
    }

    /// True if the peer counts as silent after this many more seconds without a message.
    fn is_silent_after(pair: &Pair, seconds: u64) -> bool {
        let mut pair = pair.lock();
        pair.state.begun = pair.state.begun.map(|begun| begun - Duration::from_secs(seconds));
        pair.is_silent()
    }

    #[test]
    fn one_lost_handshake_is_no_silence() {
        let [own, peer] = pairs();
        assert!(own.lock().begin(&mut [0; HANDSHAKE_ROOM]).is_some());
        // The handshake is repeated after five seconds, and may be answered then.
        assert!(!is_silent_after(&own, 0) && !is_silent_after(&own, 6) && is_silent_after(&own, 10));
        handshake(&own, &peer);
        assert!(!is_silent_after(&own, 16));
    }

    #[test]
    fn a_handshake_of_the_peer_replaces_an_unanswered_one() {
        let [early, late] = pairs();
        let mut room = [0; HANDSHAKE_ROOM];
        // Two tries are lost, because the peer has no tunnel yet. It starts before the next tick.
        for _ in 0..2 {
            early.lock().due(Instant::now(), true, &mut room);
            assert!(early.lock().begin(&mut room).is_some());
        }
        handshake(&late, &early);
        assert_eq!(early.lock().due(Instant::now(), true, &mut room), 0);
        assert!(!is_silent_after(&early, 16));
    }
}
