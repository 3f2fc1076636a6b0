//! Watches the switch between the hosts, which receives everything that a host sends.

use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket, sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};

use crate::net::{Net, PORT};

/// Text that must not be visible on the underlay.
pub(crate) const MARK: &[u8] = b"<this is not for everybody>";

#[derive(Debug, Clone, Default)]
pub(crate) struct Seen {
    /// Octets in frames with the tunnel's UDP port that did not contain the mark.
    pub(crate) octets: u64,
    /// All other frames, except for the neighbour discovery of the underlay.
    pub(crate) clear: Vec<String>,
    /// Number of all frames.
    frames: u64,
}

/// A packet socket, and what was read from it.
struct Capture {
    socket: OwnedFd,
    seen: Mutex<Seen>,
}

impl Capture {
    /// Reads all waiting frames. The lock comes first, so that no other thread holds a frame that the result lacks.
    fn drain(&self) -> MutexGuard<'_, Seen> {
        let mut seen = self.seen.lock().expect("no panic");
        let mut frame = vec![0; 70_000];
        loop {
            match recv(self.socket.as_raw_fd(), &mut frame, MsgFlags::MSG_DONTWAIT) {
                Ok(length) => look(&frame[..length], &mut seen),
                Err(Errno::EAGAIN) => return seen,
                Err(errno) => panic!("read a frame: {errno}"),
            }
        }
    }
}

pub(crate) struct Wire {
    capture: Arc<Capture>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Wire {
    pub(crate) fn tap(net: &Net) -> Self {
        let fd = net.inside(0, || {
            let kind = (AddressFamily::Packet, SockType::Raw, SockFlag::SOCK_CLOEXEC);
            socket(kind.0, kind.1, kind.2, Some(SockProtocol::EthAll)).expect("packet socket")
        });
        setsockopt(&fd, sockopt::RcvBufForce, &(256 << 20)).expect("a large buffer");
        setsockopt(&fd, sockopt::ReceiveTimeout, &TimeVal::milliseconds(20)).expect("a timeout");
        let capture = Arc::new(Capture { socket: fd, seen: Mutex::default() });
        let stop = Arc::new(AtomicBool::new(false));
        let (kept, stops) = (Arc::clone(&capture), Arc::clone(&stop));
        let thread = std::thread::spawn(move || {
            while !stops.load(Ordering::Relaxed) {
                if recv(kept.socket.as_raw_fd(), &mut [0], MsgFlags::MSG_PEEK).is_ok() {
                    drop(kept.drain());
                }
            }
        });
        Wire { capture, stop, thread: Some(thread) }
    }

    /// Returns the result when no more traffic arrives.
    pub(crate) fn seen(&self) -> Seen {
        let read = || self.capture.drain().clone();
        let mut before = read();
        loop {
            std::thread::sleep(Duration::from_millis(50));
            let now = read();
            // the tunnels send a few packets by themselves
            if now.frames < before.frames + 10 {
                return now;
            }
            before = now;
        }
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            drop(thread.join());
        }
    }
}

fn look(frame: &[u8], seen: &mut Seen) {
    seen.frames += 1;
    let shown = || format!("{} octets: {:02x?}", frame.len(), &frame[..frame.len().min(70)]);
    let is_clear = frame.windows(MARK.len()).any(|part| part == MARK);
    if is_clear {
        return seen.clear.push(shown());
    }
    let word = |at: usize| frame.get(at..at + 2).map(|w| u16::from_be_bytes([w[0], w[1]]));
    let (protocol, ports) = match word(12) {
        Some(0x0800) => (frame.get(23).copied(), 34),
        Some(0x86dd) => (frame.get(20).copied(), 54),
        // ARP
        _ => return,
    };
    let of_tunnel = word(ports) == Some(PORT) && word(ports + 2) == Some(PORT);
    match protocol {
        Some(17) if of_tunnel => seen.octets += frame.len() as u64,
        // ICMP "port unreachable" for a packet of the tunnel, while no daemon has the port
        Some(1) if frame.get(34) == Some(&3) && word(62) == Some(PORT) && word(64) == Some(PORT) => {}
        // IGMP of the switch itself
        Some(2) if word(12) == Some(0x0800) => {}
        // ICMPv6 and hop by hop: neighbours and their groups, on the underlay
        Some(58 | 0) if word(12) == Some(0x86dd) => {}
        _ => seen.clear.push(shown()),
    }
}
