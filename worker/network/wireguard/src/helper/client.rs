//! The daemon's side: finds, starts, configures and ends the helper.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::socket::SockType;
use swarm_sys::unix_socket;
use swarm_worker_process::frame::{self, FrameError};
use swarm_worker_process::resident::{Resident, Transport};
use tracing::{info, warn};

use super::message::{About, PROTOCOL, Reply, Request, Secret, Start};
use crate::device::{self, DeviceError, Settings};
use crate::key::KeyPair;
use crate::peer::Peer;
use crate::tunnel::PeerStatus;

/// An answer takes milliseconds if the machine is not busy.
const TRANSPORT: Transport = Transport { kind: SockType::Stream, timeout: Duration::from_secs(10) };

/// A folder for one helper, and its program.
#[derive(Debug, Clone)]
pub struct Place {
    /// Folder with the socket and the log. Other users must not have access.
    pub dir: PathBuf,
    /// The program of the helper.
    pub program: PathBuf,
    /// Arguments of the program.
    pub arguments: Vec<OsString>,
}

/// Error of a call to the helper.
#[derive(Debug, thiserror::Error)]
pub enum HelperError {
    #[error("connect to the tunnel process in {}", place.dir.display())]
    Reach { place: Place, source: io::Error },
    #[error("start the tunnel process {}", place.program.display())]
    Start { place: Place, source: io::Error },
    #[error("communicate with the tunnel process {pid}: {why}")]
    Lost { pid: i32, why: String },
    #[error("the tunnel process {pid} rejected the request: {why}")]
    Refused { pid: i32, why: String },
    #[error(transparent)]
    Device(#[from] DeviceError),
}

/// A connection to the helper of this node. Dropping it changes neither the helper nor the tunnel.
#[derive(Debug)]
pub struct Helper {
    place: Place,
    process: Resident,
    about: About,
    is_lost: AtomicBool,
}

impl Helper {
    /// Returns the helper that a previous daemon started. A helper that has another [`PROTOCOL`] or does not
    /// answer is ended. The next one then reaches the peers after a handshake.
    ///
    /// # Errors
    /// If the process there belongs to another user, or cannot be reached or ended.
    pub fn find(place: &Place) -> Result<Option<Self>, HelperError> {
        let reach = |source| HelperError::Reach { place: place.clone(), source };
        let found = Resident::find(&place.dir, TRANSPORT, hello).map_err(reach)?;
        found.map_or(Ok(None), |found| Self::adopt(place, found))
    }

    /// Starts a helper. There must be none yet.
    ///
    /// # Errors
    /// If the program does not start. The cause is its last message.
    pub fn start(place: &Place) -> Result<Self, HelperError> {
        let failed = |source| HelperError::Start { place: place.clone(), source };
        let started = Resident::start(&place.dir, TRANSPORT, &place.program, &place.arguments, hello);
        let helper = Self::adopt(place, started.map_err(failed)?)?;
        helper.ok_or_else(|| failed(io::Error::other("it uses a different protocol version")))
    }

    /// Returns the helper if it has this [`PROTOCOL`], and ends it otherwise.
    fn adopt(place: &Place, (process, about): (Resident, About)) -> Result<Option<Self>, HelperError> {
        let helper = Helper { place: place.clone(), process, about, is_lost: AtomicBool::new(false) };
        if helper.about.version == PROTOCOL {
            return Ok(Some(helper));
        }
        let versions = (helper.about.version, PROTOCOL);
        info!(
            pid = helper.pid(),
            ?versions,
            "tunnel process uses a different protocol version, replacing it"
        );
        helper.end()?;
        Ok(None)
    }

    /// Creates the device or takes it over, and starts the tunnel in the helper. There are no peers yet. `own`:
    /// the key that handshakes are begun with comes first.
    ///
    /// # Errors
    /// If the device or the socket cannot be opened, or the helper has a tunnel already.
    pub fn open(&mut self, settings: &Settings, own: &[KeyPair]) -> Result<(), HelperError> {
        let opened = device::open(settings)?;
        let start = Start {
            device: settings.device.clone(),
            joins_udp: opened.offload.udp,
            addresses: settings.addresses.clone(),
            own: own.iter().map(Secret::of).collect(),
        };
        self.done(&Request::Start(start), &[opened.tun.as_fd(), opened.socket.as_fd()])?;
        // Only the helper may have the device open: when it ends, the device must drop its packets.
        drop(opened);
        self.greet()
    }

    fn greet(&mut self) -> Result<(), HelperError> {
        match self.call(&Request::Hello { version: PROTOCOL }, &[])? {
            Reply::Hello(about) => self.about = about,
            other => return Err(self.odd(&other)),
        }
        Ok(())
    }

    /// True if the helper runs a tunnel with this device, these addresses and this port.
    pub fn carries(&self, settings: &Settings) -> bool {
        self.about.tunnel.as_ref().is_some_and(|tunnel| {
            tunnel.device == settings.device
                && tunnel.addresses == settings.addresses
                && same(tunnel.listen, settings.listen)
        })
    }

    /// True if the helper runs a tunnel.
    pub fn has_tunnel(&self) -> bool {
        self.about.tunnel.is_some()
    }

    /// Replaces all peers: see [`crate::Tunnel::set_peers`].
    ///
    /// # Errors
    /// [`HelperError::Refused`] if keys or addresses are ambiguous. Nothing has changed then.
    pub fn set_peers(&self, peers: &[Peer]) -> Result<(), HelperError> {
        self.done(&Request::SetPeers(peers.to_vec()), &[])
    }

    /// Sets the keys of this node: see [`crate::Tunnel::set_own_keys`].
    ///
    /// # Errors
    /// [`HelperError::Refused`] if there is no key, or one is listed twice or belongs to a peer. Nothing has
    /// changed then.
    pub fn set_own_keys(&self, own: &[KeyPair]) -> Result<(), HelperError> {
        self.done(&Request::SetOwnKeys(own.iter().map(Secret::of).collect()), &[])
    }

    /// Returns the status of the peers, in the order in which they were set.
    ///
    /// # Errors
    /// If there is no tunnel yet.
    pub fn peers(&self) -> Result<Vec<PeerStatus>, HelperError> {
        match self.call(&Request::Peers, &[])? {
            Reply::Peers(peers) => Ok(peers),
            other => Err(self.odd(&other)),
        }
    }

    /// Process id of the helper, for logs.
    pub fn pid(&self) -> i32 {
        self.process.pid()
    }

    /// Version of the helper's program, for logs.
    pub fn program(&self) -> &str {
        &self.about.program
    }

    /// Pidfd of the helper, readable when it has ended.
    pub fn process(&self) -> BorrowedFd<'_> {
        self.process.pidfd()
    }

    /// True if the process runs and has answered the last request.
    pub fn is_alive(&self) -> bool {
        !self.is_lost.load(Ordering::Relaxed) && self.is_there()
    }

    /// True if the process runs, even if it does not answer.
    pub fn is_there(&self) -> bool {
        self.process.is_running()
    }

    /// Ends the process, whatever state it is in. The device stays and drops all packets.
    ///
    /// # Errors
    /// If the process does not end, not even when it is killed.
    pub fn end(self) -> Result<(), HelperError> {
        let is_stopping = !self.is_lost.load(Ordering::Relaxed) && self.call(&Request::Stop, &[]).is_ok();
        let reach = |source| HelperError::Reach { place: self.place.clone(), source };
        if !(is_stopping && self.process.wait()) {
            self.process.kill().map_err(reach)?;
        }
        unix_socket::remove(&self.place.dir).map_err(reach)
    }

    fn done(&self, request: &Request, files: &[BorrowedFd<'_>]) -> Result<(), HelperError> {
        match self.call(request, files)? {
            Reply::Done => Ok(()),
            other => Err(self.odd(&other)),
        }
    }

    fn call(&self, request: &Request, files: &[BorrowedFd<'_>]) -> Result<Reply, HelperError> {
        match exchange(&self.process, request, files) {
            Ok(Reply::Refused(why)) => Err(HelperError::Refused { pid: self.pid(), why }),
            Ok(reply) => Ok(reply),
            Err(err) => Err(self.lost(err.to_string())),
        }
    }

    fn odd(&self, reply: &Reply) -> HelperError {
        self.lost(format!("it sent an unexpected reply: {reply:?}"))
    }

    /// Marks the connection as unusable, because the next message on the socket may be the answer to another request.
    fn lost(&self, why: String) -> HelperError {
        self.is_lost.store(true, Ordering::Relaxed);
        HelperError::Lost { pid: self.pid(), why }
    }
}

fn exchange(process: &Resident, request: &Request, files: &[BorrowedFd<'_>]) -> Result<Reply, FrameError> {
    frame::send(process.socket(), request, files)?;
    Ok(frame::receive(process.socket())?.0)
}

/// The first exchange with a process, which is killed if this fails.
fn hello(process: &Resident) -> io::Result<About> {
    if let Ok(Reply::Hello(about)) = exchange(process, &Request::Hello { version: PROTOCOL }, &[]) {
        return Ok(about);
    }
    if process.is_running() {
        warn!(pid = process.pid(), "tunnel process is not responding, replacing it");
    }
    Err(io::ErrorKind::InvalidData.into())
}

/// True if both are the same socket address. A wanted port of 0 matches every port.
fn same(bound: SocketAddr, wanted: SocketAddr) -> bool {
    bound.ip() == wanted.ip() && (wanted.port() == 0 || bound.port() == wanted.port())
}
