//! Recovers the containers of an earlier daemon, and removes incomplete ones.

use std::io;
use std::time::Duration;

use swarm_worker_shim::config::Network;
use swarm_worker_shim::{record, user_namespace};
use tokio::time::{Instant, sleep};

use super::Cause;
use super::create::{CREATING, REMOVING};
use super::remove::discard;
use super::stop::MOMENT;
use super::{Containers, State};

/// Time to wait for a start in progress before it is reported as it is; it may hang on a file server.
const START_PATIENCE: Duration = Duration::from_millis(200);

/// A container that outlived the daemon: created, running, exited, or still starting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// ID of the container.
    pub id: String,
    /// State of the container, never `Lost`.
    pub state: State,
}

impl Containers {
    /// Returns the containers of an earlier daemon. Running ones are not touched. A container whose supervisor was lost
    /// gets an exit with the error "supervisor lost", or "node stopped" if no container runs any more. Removed are
    /// incomplete bundles, containers that were created but not started before a reboot (except for those that have only
    /// files), and control groups without a container.
    ///
    /// # Errors
    /// If the directory cannot be read or cleaned up.
    pub async fn recover(&self) -> io::Result<Vec<Found>> {
        self.sweep_half_done()?;
        let (booted, mark) = (record::boot()?, self.shared.settings.root.with_extension("boot"));
        let before: Option<u64> = record::read(&mark)?;
        let is_another_boot = before.is_some_and(|before| before != booted);
        let mut found = Vec::new();
        let ids = self.ids()?;
        let lives = |id: &String| matches!(self.state(id), Ok(Some(State::Running(_) | State::Starting)));
        let why_lost = if ids.iter().any(lives) { Cause::SupervisorLost } else { Cause::NodeStopped };
        for id in ids {
            match self.settled(&id, why_lost).await? {
                // The files may be incomplete: they were not synced to the disk before the reboot.
                Some(State::Created)
                    if (is_another_boot || self.has_lost_user_namespace(&id))
                        && !self.has_only_files(&id) =>
                {
                    discard(self.bundle(&id).dir())?;
                }
                Some(state) => found.push(Found { id, state }),
                // A directory without a configuration: its bundle was never complete.
                None => discard(self.bundle(&id).dir())?,
            }
        }
        self.sweep_cgroups(&found).await;
        if before != Some(booted) {
            record::write(&mark, &booted, record::Durability::Synced)?;
        }
        Ok(found)
    }

    /// True if a container would start without the user namespace that was made for it. Only its network namespace holds that
    /// until the start, and a soft reboot removes those without a new boot of the kernel.
    fn has_lost_user_namespace(&self, id: &str) -> bool {
        self.config(id).is_some_and(|config| match &config.network {
            Network::Namespace(path) => config.id_map().is_some() && !user_namespace::owns_network(path),
            Network::Host | Network::None => false,
        })
    }

    /// Returns the state of a container, after waiting for its start or cleaning up after its lost supervisor.
    async fn settled(&self, id: &str, why_lost: Cause) -> io::Result<Option<State>> {
        let until = Instant::now() + START_PATIENCE;
        loop {
            match self.state(id)? {
                Some(State::Lost) => self.settle(id, why_lost).await?,
                Some(State::Starting) if Instant::now() < until => sleep(MOMENT).await,
                other => return Ok(other),
            }
        }
    }

    fn sweep_half_done(&self) -> io::Result<()> {
        for entry in std::fs::read_dir(&self.shared.settings.root)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            if name.starts_with(CREATING) || name.starts_with(REMOVING) {
                discard(&entry.path())?;
            }
        }
        Ok(())
    }

    /// Runs in parallel, as each removal may wait for a process that does not end.
    async fn sweep_cgroups(&self, found: &[Found]) {
        let lives = |state: &State| matches!(state, State::Running(_) | State::Starting);
        let runs = |id: &String| found.iter().any(|f| f.id == *id && lives(&f.state));
        let ended = self.shared.controllers.ids(self.cgroup_parent()).into_iter().filter(|id| !runs(id));
        let sweeps = ended.map(|id| async move {
            if !self.clear_cgroups(&id).await {
                tracing::warn!(container.id = %id, "cannot remove the cgroup of an exited container");
            }
        });
        futures::future::join_all(sweeps).await;
    }
}
