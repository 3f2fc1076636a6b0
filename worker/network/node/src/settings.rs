//! [`Settings`] of a node's networks.

use std::path::PathBuf;

use swarm_worker_network_wireguard::helper::Place;

use crate::keys::Random;

/// Folders, programs and other settings of a node's networks.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Folder for state that does not survive a reboot: network namespaces (`netns`), and the sockets of the
    /// processes for the tunnel (`tunnel`), DNS (`names`) and HTTPS (`https`). Each daemon needs its own folder.
    pub run_dir: PathBuf,
    /// Folder for keys and for the records of tasks.
    pub state_dir: PathBuf,
    /// Path of `swarmd-shim`, which runs the encrypted tunnel and holds the DNS sockets.
    pub shim: PathBuf,
    /// UDP port of the encrypted tunnel; `None`: the port after the cluster's data path port.
    pub tunnel_port: Option<u16>,
    /// False to run the tunnel in user space even if the kernel has WireGuard, so that tests reach both on any host.
    pub kernel_wireguard: bool,
    /// Path of the file that lists the host's resolvers.
    pub resolv_conf: PathBuf,
    /// Source of random octets for keys.
    pub random: Random,
    /// True if networks of this node get the chain `DOCKER-USER`, to which administrators add rules with iptables.
    pub docker_user: bool,
    /// Name of this node, for the log of requests to domains.
    pub hostname: String,
}

impl Settings {
    /// Returns settings with the default tunnel port and `/etc/resolv.conf`.
    pub fn new(
        run_dir: impl Into<PathBuf>,
        state_dir: impl Into<PathBuf>,
        shim: impl Into<PathBuf>,
        random: Random,
    ) -> Self {
        Self {
            run_dir: run_dir.into(),
            state_dir: state_dir.into(),
            shim: shim.into(),
            tunnel_port: None,
            kernel_wireguard: true,
            resolv_conf: "/etc/resolv.conf".into(),
            random,
            docker_user: false,
            hostname: String::new(),
        }
    }

    /// Returns the folder of the process for HTTPS.
    pub(crate) fn https(&self) -> PathBuf {
        self.run_dir.join("https")
    }

    /// Returns the folder, program and arguments of the tunnel's process.
    pub(crate) fn tunnel(&self) -> Place {
        // Same value as `swarm_worker_shim::tunnel::ARGUMENT`.
        let arguments = vec!["--tunnel".into()];
        Place { dir: self.run_dir.join("tunnel"), program: self.shim.clone(), arguments }
    }
}
