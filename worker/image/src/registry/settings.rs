//! [`RegistrySettings`]: trusted registries, and time limits for requests.

use std::path::PathBuf;
use std::time::Duration;

use swarm_types::image::name::HUB;

use super::trust::bare;
use crate::reference::Reference;

/// Settings for access to registries.
#[derive(Debug, Clone)]
pub struct RegistrySettings {
    /// Hosts, with their port if they have one, and networks (`10.0.0.0/8`) whose certificates are not checked, and
    /// which need not use TLS. Loopback addresses are always included.
    pub insecure_registries: Vec<String>,
    /// Addresses of registries that are tried first for Docker Hub's images, in this order.
    pub mirrors: Vec<String>,
    /// PEM certificates that are trusted in addition to the system's.
    pub ca_pems: Vec<Vec<u8>>,
    /// Directory of certificates for single registries: `HOST[:PORT]/*.crt`.
    pub certificates: PathBuf,
    /// Time without new data after which a request fails.
    pub stall: Duration,
    /// Time limit for the first answer, so that a waiting task can report the reason.
    pub first_answer: Duration,
    /// Time limit for resolving the name and connecting.
    pub connect: Duration,
    /// Total number of attempts for a request.
    pub attempts: u32,
    /// Time between the first and the second attempt; doubles after each, up to 5 s.
    pub backoff: Duration,
    /// Number of layers of one image that are fetched in parallel.
    pub parallel_layers: usize,
}

impl Default for RegistrySettings {
    fn default() -> Self {
        RegistrySettings {
            insecure_registries: Vec::new(),
            mirrors: Vec::new(),
            ca_pems: Vec::new(),
            certificates: "/etc/docker/certs.d".into(),
            stall: Duration::from_secs(60),
            first_answer: Duration::from_secs(20),
            connect: Duration::from_secs(10),
            attempts: 4,
            backoff: Duration::from_millis(250),
            parallel_layers: 3,
        }
    }
}

impl RegistrySettings {
    /// Returns the image's name in each mirror, if it is one of Docker Hub's.
    pub(crate) fn mirrors_of(&self, reference: &Reference) -> Vec<Reference> {
        let mirrors = self.mirrors.iter().filter(|_| reference.domain() == HUB);
        mirrors.map(|mirror| reference.at(bare(mirror))).collect()
    }

    /// Returns the time limit [`connect`](Self::connect), but not more than `stall`.
    pub(super) fn connect(&self) -> Duration {
        self.connect.min(self.stall)
    }
}
