//! The tunnel in the kernel's WireGuard. It needs this daemon only for key changes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use swarm_worker_network_plan::address::TUNNEL;
use swarm_worker_network_wireguard::{KernelTunnel, KeyPair, Peer, PublicKey, remove};
use tokio::time::Instant;
use tracing::{info, warn};

use super::process::settings;
use super::{is_as_wanted, not_started};
use swarm_sys::error::chain;

/// Interval of checks which key a peer uses, while it has two.
const FOLLOW_EVERY: Duration = Duration::from_millis(50);

/// The tunnel's device, if a network needs it.
pub(super) struct InKernel {
    pub(super) port: u16,
    device: Option<Device>,
    /// Error of the last attempt to create the device.
    pub(super) failed: Option<String>,
}

struct Device {
    tunnel: KernelTunnel,
    index: u16,
    mtu: u16,
    /// Time of the next check during a key change.
    look_at: Instant,
}

impl InKernel {
    pub(super) fn new(port: u16) -> Self {
        Self { port, device: None, failed: None }
    }

    pub(super) fn keep(&mut self, index: u16, mtu: u16, own: &[KeyPair]) -> bool {
        let wanted = settings(self.port, index, mtu);
        if let Some(device) = self.device.as_mut().filter(|device| device.index == index) {
            let changed = !is_as_wanted(index, device.mtu);
            if !changed && device.mtu == mtu {
                return false;
            }
            if device.tunnel.configure(&wanted).is_ok() {
                if changed {
                    warn!("the device {TUNNEL} was changed by another program and has been repaired");
                }
                device.mtu = mtu;
                self.failed = None;
                return false;
            }
            warn!("the device {TUNNEL} is missing or cannot be configured, creating it again");
        }
        self.device = None;
        match KernelTunnel::open(&wanted, own) {
            Ok(tunnel) => {
                info!("encrypted tunnel runs in the kernel");
                self.failed = None;
                self.device = Some(Device { tunnel, index, mtu, look_at: Instant::now() });
            }
            Err(e) => not_started(&mut self.failed, chain(&e)),
        }
        true
    }

    pub(super) fn set_own_keys(&mut self, own: &[KeyPair]) -> Result<(), String> {
        let Some(device) = &mut self.device else { return Ok(()) };
        device.tunnel.set_own_keys(own).map_err(|e| chain(&e))
    }

    pub(super) fn set_peers(&mut self, peers: &[Peer]) -> Result<(), String> {
        let Some(device) = &mut self.device else { return Ok(()) };
        device.tunnel.set_peers(peers).map_err(|e| chain(&e))
    }

    pub(super) fn has_moved(&self, to: PublicKey) -> bool {
        self.device.as_ref().is_none_or(|device| device.tunnel.has_moved(to).unwrap_or(false))
    }

    /// Returns the tunnel addresses of peers that do not answer.
    pub(super) fn silent(&mut self) -> BTreeSet<IpAddr> {
        let device = self.device.as_mut();
        device.and_then(|device| device.tunnel.silent().ok()).unwrap_or_default()
    }

    pub(super) fn is_well(&self) -> bool {
        self.device.as_ref().is_none_or(|device| is_as_wanted(device.index, device.mtu))
    }

    pub(super) fn index(&self) -> Option<u16> {
        self.device.as_ref().map(|device| device.index)
    }

    pub(super) fn mtu(&self) -> Option<u16> {
        self.device.as_ref().map(|device| device.mtu)
    }

    /// Waits until the next check whether a peer has switched to another key.
    pub(super) async fn wait_until_due(&self) {
        match self.device.as_ref().filter(|device| device.tunnel.is_changing()) {
            Some(device) => tokio::time::sleep_until(device.look_at).await,
            None => std::future::pending().await,
        }
    }

    /// Applies key changes of peers. Always false: a device that is gone is found by the next regular check.
    pub(super) fn look(&mut self) -> bool {
        let Some(device) = &mut self.device else { return false };
        device.look_at = Instant::now() + FOLLOW_EVERY;
        if let Err(e) = device.tunnel.follow() {
            warn!(error = chain(&e), "current keys of tunnel peers cannot be read");
            device.look_at = Instant::now() + Duration::from_secs(1);
        }
        false
    }

    pub(super) fn remove(&mut self) {
        if self.device.take().is_some() {
            info!("no network needs the tunnel any more, device removed");
        }
        self.failed = None;
        if let Err(e) = remove(None, TUNNEL) {
            warn!(error = chain(&e), "tunnel device cannot be removed");
        }
    }
}
