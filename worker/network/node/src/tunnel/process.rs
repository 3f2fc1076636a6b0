//! The process that runs the tunnel in user space: found or started, configured as the set requires, replaced
//! when it ends.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use swarm_types::defaults;
use swarm_worker_network_plan::address::TUNNEL;
use swarm_worker_network_wireguard::helper::{Helper, HelperError, Place};
use swarm_worker_network_wireguard::{KeyPair, Peer, PublicKey, Settings, configure, remove};
use tokio::io::unix::AsyncFd;
use tracing::{info, warn};

use super::{is_as_wanted, listen, not_started};
use swarm_sys::error::chain;

/// Lifetime below which an ended process is restarted only at the next regular check, not at once.
const SHORT_LIFE: Duration = Duration::from_secs(1);

/// A helper process that runs this node's tunnel.
struct Running {
    helper: Helper,
    /// Pidfd of the process, readable when it has ended.
    end: AsyncFd<OwnedFd>,
    /// Time when this daemon started it; `None` if a previous daemon did.
    started: Option<Instant>,
    index: u16,
    mtu: u16,
}

/// A helper, its pidfd, and its start time if this daemon started it.
type Obtained = (Helper, AsyncFd<OwnedFd>, Option<Instant>);

/// The tunnel's process, if a network needs it.
pub(super) struct Process {
    place: Place,
    pub(super) port: u16,
    running: Option<Running>,
    /// Error of the last attempt to start or configure the tunnel.
    pub(super) failed: Option<String>,
    /// True if a previous daemon may have left a process.
    may_be_left: bool,
}

impl Process {
    pub(super) fn new(place: Place, port: u16) -> Self {
        Self { place, port, running: None, failed: None, may_be_left: true }
    }

    /// Runs the tunnel of the node with this number (`index`) and MTU. True if it was started or taken over, so
    /// that its peers must be set again.
    pub(super) fn keep(&mut self, index: u16, mtu: u16, own: &[KeyPair]) -> bool {
        if let Some(running) = &mut self.running
            && running.index == index
            && running.helper.is_alive()
        {
            let changed = !is_as_wanted(index, running.mtu);
            if changed {
                warn!("the device {TUNNEL} was changed by another program and is being repaired");
            }
            if changed || running.mtu != mtu {
                self.failed = configure(&settings(self.port, index, mtu)).err().map(|e| chain(&e));
                running.mtu = mtu;
            }
            return false;
        }
        if let Some(Running { helper, .. }) = &self.running
            && !helper.is_alive()
        {
            let why = if helper.is_there() { "is not responding" } else { "exited unexpectedly" };
            warn!(pid = helper.pid(), "the tunnel process {why} and is being replaced");
        }
        self.end();
        match self.obtain(&settings(self.port, index, mtu), own) {
            Ok((helper, end, started)) => {
                self.failed = None;
                self.running = Some(Running { helper, end, started, index, mtu });
            }
            Err(text) => not_started(&mut self.failed, text),
        }
        true
    }

    /// Returns the process of the previous daemon, or starts a new one.
    fn obtain(&mut self, settings: &Settings, own: &[KeyPair]) -> Result<Obtained, String> {
        let (helper, started) = match self.found(settings, own).map_err(|e| chain(&e))? {
            Some(helper) => (helper, None),
            None => {
                let helper = Helper::start(&self.place).map_err(|e| chain(&e))?;
                (opened(helper, settings, own)?, Some(Instant::now()))
            }
        };
        self.may_be_left = false;
        let end = watch(&helper).map_err(|e| format!("watch the tunnel process: {e}"))?;
        info!(pid = helper.pid(), program = helper.program(), "encrypted tunnel runs in its own process");
        Ok((helper, end, started))
    }

    fn found(&self, settings: &Settings, own: &[KeyPair]) -> Result<Option<Helper>, HelperError> {
        let Some(helper) = Helper::find(&self.place)? else { return Ok(None) };
        if helper.carries(settings) && helper.set_own_keys(own).is_ok() {
            // The device still has its old MTU, and another program may have changed it in the meantime.
            configure(settings)?;
            return Ok(Some(helper));
        }
        // The node number or the port differs, or the tunnel was never started. A new process is as fast.
        helper.end()?;
        Ok(None)
    }

    /// True if the process runs and the device is configured correctly, or if there is no tunnel.
    pub(super) fn is_well(&self) -> bool {
        self.running.as_ref().is_none_or(|r| r.helper.is_alive() && is_as_wanted(r.index, r.mtu))
    }

    pub(super) fn index(&self) -> Option<u16> {
        self.running.as_ref().map(|r| r.index)
    }

    pub(super) fn mtu(&self) -> Option<u16> {
        self.running.as_ref().map(|r| r.mtu)
    }

    pub(super) fn set_own_keys(&self, own: &[KeyPair]) -> Result<(), String> {
        self.running.as_ref().map_or(Ok(()), |r| r.helper.set_own_keys(own)).map_err(|e| chain(&e))
    }

    pub(super) fn set_peers(&self, peers: &[Peer]) -> Result<(), String> {
        self.running.as_ref().map_or(Ok(()), |r| r.helper.set_peers(peers)).map_err(|e| chain(&e))
    }

    /// True if all sessions use this key of the node.
    pub(super) fn has_moved(&self, to: PublicKey) -> bool {
        let Some(running) = &self.running else { return true };
        let Ok(peers) = running.helper.peers() else { return false };
        peers.iter().filter_map(|peer| peer.session.as_ref()).all(|session| session.own == to)
    }

    /// Returns the tunnel addresses of peers that left this number of handshakes unanswered.
    pub(super) fn silent(&self, tries: u32) -> BTreeSet<IpAddr> {
        let peers = self.running.as_ref().and_then(|running| running.helper.peers().ok()).unwrap_or_default();
        let silent = peers.into_iter().filter(|peer| peer.unanswered >= tries);
        silent.flat_map(|peer| peer.tunnel_addrs).collect()
    }

    /// Waits until the process ends by itself.
    pub(super) async fn ended(&self) {
        match &self.running {
            // If the wait fails, the regular check, every second, finds the end.
            Some(running) => match running.end.readable().await {
                Ok(_) => {}
                Err(_) => std::future::pending().await,
            },
            None => std::future::pending().await,
        }
    }

    /// Handles a process that has ended by itself. True if it must be restarted at once.
    pub(super) fn lost(&mut self) -> bool {
        let Some(running) = self.running.take() else { return false };
        warn!(pid = running.helper.pid(), "the tunnel process exited unexpectedly and is being restarted");
        let lived = running.started.map(|at| at.elapsed()).filter(|lived| *lived < SHORT_LIFE);
        if let Some(lived) = lived {
            self.failed = Some(format!("the tunnel process exited after {} ms", lived.as_millis()));
        }
        lived.is_none()
    }

    /// Ends the process, if there is one. Its device stays, and drops all packets until another process takes it over.
    fn end(&mut self) {
        let Some(running) = self.running.take() else { return };
        if let Err(e) = running.helper.end() {
            warn!(error = chain(&e), "cannot stop the tunnel process");
        }
    }

    /// Ends the process and removes the device.
    pub(super) fn remove(&mut self) {
        if self.running.is_some() {
            info!("no network needs the tunnel any more, stopping its process");
        }
        self.end();
        self.failed = None;
        if self.may_be_left {
            let ended = Helper::find(&self.place).and_then(|left| left.map_or(Ok(()), Helper::end));
            match ended {
                Ok(()) => self.may_be_left = false,
                Err(e) => warn!(error = chain(&e), "cannot stop the previous daemon's tunnel process"),
            }
        }
        if let Err(e) = remove(None, TUNNEL) {
            warn!(error = chain(&e), "tunnel device cannot be removed");
        }
    }
}

/// Starts the tunnel in a new helper. If that fails, the helper is ended.
fn opened(mut helper: Helper, settings: &Settings, own: &[KeyPair]) -> Result<Helper, String> {
    let Err(why) = helper.open(settings, own) else { return Ok(helper) };
    let text = chain(&why);
    match helper.end() {
        Ok(()) => Err(text),
        Err(e) => Err(format!("{text}; {}", chain(&e))),
    }
}

fn watch(helper: &Helper) -> io::Result<AsyncFd<OwnedFd>> {
    swarm_sys::fd::watch_readable(helper.process().try_clone_to_owned()?)
}

/// Returns the settings of the tunnel's device.
pub(super) fn settings(port: u16, index: u16, mtu: u16) -> Settings {
    Settings {
        netns: None,
        device: TUNNEL.into(),
        listen: listen(port),
        addresses: vec![(defaults::tunnel_addr(index), defaults::tunnel_net().prefix_len())],
        mtu,
    }
}
