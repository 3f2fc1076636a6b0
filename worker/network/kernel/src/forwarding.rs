//! Records that swarmd has turned IP forwarding on, and adds the [guard](swarm_worker_network_plan::forwarding) to the plan from
//! then on.
//!
//! The setting does not show who has changed it, and stays on when the last container ends. The record is therefore a file that
//! outlives the daemon, and ends with the setting at the next boot.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use swarm_worker_network_plan::address::Version;
use swarm_worker_network_plan::forwarding::{self, TABLE};
use swarm_worker_network_plan::kernel::Namespace;
use tracing::{info, warn};

use crate::kernel::Settings;
use crate::netns::Netns;
use crate::sysctl;

/// State of IP forwarding on the host.
#[derive(Debug)]
pub(crate) struct Forwarding {
    folder: PathBuf,
    root: PathBuf,
    /// IP versions for which swarmd has turned it on.
    enabled: BTreeSet<Version>,
    /// Those of them for which the host's sysctl files ask for it too.
    configured: BTreeSet<Version>,
}

/// True for a setting that turns forwarding on.
pub(crate) fn is_switch(key: &str) -> bool {
    Version::BOTH.into_iter().any(|version| forwarding::sysctl(version) == key)
}

impl Forwarding {
    /// Reads the records of earlier daemons.
    pub(crate) fn open(settings: &Settings) -> Self {
        let (folder, root) = (settings.folder.clone(), settings.root.clone());
        let mut state = Self { folder, root, enabled: BTreeSet::new(), configured: BTreeSet::new() };
        state.enabled = Version::BOTH.into_iter().filter(|version| state.record(*version).exists()).collect();
        state.read_files();
        state
    }

    fn record(&self, version: Version) -> PathBuf {
        self.folder.join(match version {
            Version::V4 => "forwarding.ipv4",
            Version::V6 => "forwarding.ipv6",
        })
    }

    /// Reads the host's sysctl files again.
    pub(crate) fn read_files(&mut self) {
        let is_configured = |version: &Version| {
            let keys: &[&str] = match version {
                Version::V4 => &["net/ipv4/ip_forward", "net/ipv4/conf/all/forwarding"],
                Version::V6 => &["net/ipv6/conf/all/forwarding"],
            };
            sysctl::files::configured(&self.root, keys).is_some_and(|value| value == "1")
        };
        self.configured = self.enabled.iter().copied().filter(is_configured).collect();
    }

    /// Records the IP versions for which `plan` is about to turn forwarding on.
    pub(crate) fn note(&mut self, host: &Netns, home: &File, plan: &Namespace) {
        for version in Version::BOTH {
            if self.enabled.contains(&version) || !will_enable(host, home, plan, version) {
                continue;
            }
            info!(sysctl = forwarding::sysctl(version), "enabling IP forwarding for containers");
            if let Err(error) = File::create(self.record(version)) {
                warn!(%error, "cannot record IP forwarding: the next daemon will not restrict it");
            }
            self.enabled.insert(version);
            self.read_files();
        }
    }

    /// Puts the guards into the plan of the host's namespace. Returns true if that has changed it.
    pub(crate) fn guard(&self, plan: &mut Arc<Namespace>) -> bool {
        let wanted = || self.enabled.difference(&self.configured).copied();
        let planned = plan.tables.iter().filter(|table| table.name == TABLE).map(|table| table.family);
        if planned.eq(wanted().map(Version::family)) {
            return false;
        }
        let tables = &mut Arc::make_mut(plan).tables;
        tables.retain(|table| table.name != TABLE);
        tables.extend(wanted().map(forwarding::guard));
        true
    }
}

/// True if the plan needs forwarding, and it is off or cannot be read.
fn will_enable(host: &Netns, home: &File, plan: &Namespace, version: Version) -> bool {
    let key = forwarding::sysctl(version);
    let Some(value) = plan.sysctls.get(key) else { return false };
    if host.known.as_ref().is_some_and(|known| known.sysctls.contains_key(key)) {
        return false;
    }
    let wanted = [(key.to_owned(), value.clone())].into();
    !sysctl::differences(&host.file, home, &wanted).is_ok_and(|different| different.is_empty())
}
