//! Containers of this machine: creates, starts, stops, removes and recovers them, and waits for their end.
//!
//! The daemon keeps no state of containers in memory: it reads their state from the bundles (see
//! [`swarm_worker_shim`]), so a restart loses nothing.
//!
//! ```text
//! ROOT/ID/             a complete bundle, created by rename
//! ROOT/.creating-ID/   an incomplete bundle             }  removed by `recover`
//! ROOT/.removing-ID/   a bundle that is being removed   }
//! ```

mod console;
mod create;
mod directory_watch;
mod disk_quota;
mod error;
mod exec;
mod log;
mod log_reader;
mod process;
mod program;
mod recover;
mod remount;
mod remove;
mod start;
mod state;
mod stop;
mod stored_cause;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

pub(crate) use directory_watch::DirectoryWatch;
pub use error::{CreateError, LogError, OpenError, RemoveError, SignalError, StartError, WaitError};
pub use exec::EnterError;
pub use log::{LogLine, LogOptions};
pub(crate) use log_reader::LogReader;
pub use recover::Found;
pub use state::State;
pub use swarm_worker_shim::config::{self, ContainerConfig};
pub use swarm_worker_shim::log::Stream as LogStream;
pub use swarm_worker_shim::record::{Cause, Exit, StartFailure, Started};

use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_types::time::Clock;
use swarm_worker_shim::bundle::Bundle;
use swarm_worker_shim::record::{self, Durability};

use crate::cgroup::{Controllers, Stats, UsageFiles};

/// Directory, control group and program for containers.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Directory of the bundles, on a file system that supports the upper directory of an overlay.
    pub root: PathBuf,
    /// Control group of this daemon, such as `/swarmd`. The containers' groups are in its group `containers`, from
    /// which [`Containers::recover`] removes all other groups.
    pub cgroup_parent: String,
    /// Path of the `swarmd-shim` program.
    pub shim: PathBuf,
}

/// The containers of one daemon. Cheap to clone.
#[derive(Clone)]
pub struct Containers {
    shared: Arc<Shared>,
}

struct Shared {
    settings: Settings,
    program: program::Program,
    controllers: Controllers,
    clock: Arc<dyn Clock>,
    /// Locks by container ID, each held while the container's files are changed.
    turns: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

impl std::fmt::Debug for Containers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Containers").field("settings", &self.shared.settings).finish_non_exhaustive()
    }
}

impl Containers {
    /// Opens the directory of the containers, and creates it if needed. Call [`Containers::recover`] next.
    ///
    /// # Errors
    /// If the directory or the parent control group cannot be created.
    pub fn open(settings: Settings, clock: Arc<dyn Clock>) -> Result<Self, OpenError> {
        std::fs::create_dir_all(&settings.root)
            .map_err(|source| OpenError::Root { path: settings.root.clone(), source })?;
        let root = settings.root.canonicalize();
        let root = root.map_err(|source| OpenError::Root { path: settings.root.clone(), source })?;
        let controllers = Controllers::probe().map_err(OpenError::Probe)?;
        let cgroup_parent = format!("{}/containers", settings.cgroup_parent.trim_end_matches('/'));
        controllers.prepare_parent(&cgroup_parent)?;
        let settings = Settings { root, cgroup_parent, ..settings };
        let program = program::Program::new(settings.shim.clone());
        let shared = Shared { settings, program, controllers, clock, turns: Mutex::default() };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Returns the cgroup controllers of this machine, which determine the limits that can be enforced.
    pub fn controllers(&self) -> &Controllers {
        &self.shared.controllers
    }

    /// Returns the parent of the containers' control groups, which is the same in every hierarchy.
    pub fn cgroup_parent(&self) -> &str {
        &self.shared.settings.cgroup_parent
    }

    /// Returns the parent of one container's control groups.
    fn parent_of(&self, id: &str) -> String {
        let own = std::fs::read_to_string(self.bundle(id).cgroup_parent());
        own.unwrap_or_else(|_| self.cgroup_parent().to_owned())
    }

    /// Lists the existing containers by ID.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn list(&self) -> std::io::Result<Vec<(String, State)>> {
        let mut found = Vec::new();
        for id in self.ids()? {
            match self.state(&id) {
                Ok(Some(state)) => found.push((id, state)),
                Ok(None) => {} // removed meanwhile
                Err(e) => return Err(e),
            }
        }
        Ok(found)
    }

    /// Returns the state of a container; `None` if it does not exist.
    ///
    /// # Errors
    /// If the state files of the container cannot be read.
    pub fn state(&self, id: &str) -> std::io::Result<Option<State>> {
        if create::check_id(id).is_err() {
            return Ok(None);
        }
        state::read(&self.bundle(id))
    }

    /// Returns the configuration of a container; `None` if it does not exist.
    pub fn config(&self, id: &str) -> Option<ContainerConfig> {
        create::check_id(id).ok()?;
        let read = swarm_worker_shim::record::read(&self.bundle(id).config());
        let mut config = read.ok().flatten()?;
        config::old_labels::read(&mut config);
        Some(config)
    }

    /// Records that a container's health check has passed, for the next daemon.
    ///
    /// # Errors
    /// If the marker file cannot be written.
    pub fn set_healthy(&self, id: &str) -> std::io::Result<()> {
        std::fs::write(self.bundle(id).healthy(), "")
    }

    /// True if a container's health check has ever passed.
    pub fn was_healthy(&self, id: &str) -> bool {
        create::check_id(id).is_ok() && self.bundle(id).healthy().exists()
    }

    /// Returns the resource usage of a running container; zeros if it does not run.
    pub fn stats(&self, id: &str) -> Stats {
        if create::check_id(id).is_err() {
            return Stats::default();
        }
        self.shared.controllers.stats(&self.parent_of(id), id)
    }

    /// Changes the limits of a running container. A limit of 0 stays unchanged.
    ///
    /// # Errors
    /// If the kernel rejects a limit, as when the container uses more memory already.
    pub fn limit(&self, id: &str, limits: &config::Limits) -> std::io::Result<()> {
        create::check_id(id).map_err(std::io::Error::other)?;
        let created = self.shared.controllers.limit(&self.parent_of(id), id, limits)?;
        if let (Some(group), Some(mut config)) = (created, self.config(id)) {
            // Programs that users start in the container enter the groups of its configuration.
            config.cgroup.groups.push(group);
            record::write(&self.bundle(id).config(), &config, Durability::Synced)?;
        }
        Ok(())
    }

    /// Checks that this machine has the processors, the memory nodes and the quotas for these limits.
    ///
    /// # Errors
    /// The reason, for the user.
    pub fn check_limits(&self, limits: &config::Limits) -> Result<(), String> {
        if limits.disk_bytes > 0 {
            disk_quota::check(&self.shared.settings.root)?;
        }
        self.shared.controllers.check_cpuset(self.cgroup_parent(), limits)
    }

    /// Returns the files for limits that not every kernel has, and a warning for each limit that this one lacks.
    ///
    /// # Errors
    /// A device does not exist, or is no block device.
    pub fn kernel_limits(
        &self,
        limits: &KernelLimits,
    ) -> Result<(Vec<config::ControlFile>, Vec<String>), String> {
        self.shared.controllers.kernel_limits(self.cgroup_parent(), limits)
    }

    /// Freezes a container's processes, or thaws them.
    ///
    /// # Errors
    /// If this machine does not support it.
    pub fn freeze(&self, id: &str, frozen: bool) -> std::io::Result<()> {
        create::check_id(id).map_err(std::io::Error::other)?;
        self.shared.controllers.freeze(&self.parent_of(id), id, frozen)
    }

    /// Returns the file `cgroup.freeze` of a container; none if this machine cannot freeze it.
    pub(crate) fn freezer(&self, id: &str) -> Option<PathBuf> {
        self.shared.controllers.freezer(&self.parent_of(id), id)
    }

    /// Starts a process that writes 0 to these files `cgroup.freeze` if this daemon ends or hangs. Dropping the result kills it.
    pub(crate) fn start_watchdog(&self, freezers: &[PathBuf]) -> std::io::Result<tokio::process::Child> {
        let mut command = tokio::process::Command::new(&self.shared.settings.shim);
        command.arg(swarm_worker_shim::thaw::ARGUMENT).args(freezers).env_clear().current_dir("/");
        // In a process group of its own, as a signal to that of the daemon must not end it.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).kill_on_drop(true).spawn()
    }

    /// True if a container's processes are frozen.
    pub fn is_frozen(&self, id: &str) -> bool {
        create::check_id(id).is_ok() && self.shared.controllers.is_frozen(&self.parent_of(id), id)
    }

    /// True if all processes of a frozen container have stopped, or none is left.
    pub(crate) fn stands_still(&self, id: &str) -> bool {
        self.shared.controllers.stands_still(&self.parent_of(id), id)
    }

    /// Returns the start of a container, also after its end.
    pub(crate) fn start_record(&self, id: &str) -> Option<Started> {
        swarm_worker_shim::record::read(&self.bundle(id).started()).ok().flatten()
    }

    /// Returns the start of a container that has a supervisor. Costs less than [`Containers::state`]: a container that has just
    /// ended may still count.
    pub(crate) fn started(&self, id: &str) -> Option<Started> {
        state::started(&self.bundle(id))
    }

    /// Opens the files with the resource usage of a container.
    pub(crate) fn usage_files(&self, id: &str) -> UsageFiles {
        self.shared.controllers.usage_files(&self.parent_of(id), id)
    }

    /// Returns the PIDs of a running container from one hierarchy, which is enough: each has all of its processes.
    pub(crate) fn running_processes(&self, id: &str) -> Vec<i32> {
        self.shared.controllers.running_processes(&self.parent_of(id), id)
    }

    /// Returns the PIDs of a container.
    pub fn processes(&self, id: &str) -> std::collections::BTreeSet<i32> {
        match create::check_id(id) {
            Ok(()) => self.shared.controllers.processes(&self.parent_of(id), id),
            Err(_) => Default::default(),
        }
    }

    /// Returns the directory with all files that a container has changed (overlayfs' `upperdir`).
    pub(crate) fn changes_dir(&self, id: &str) -> PathBuf {
        self.bundle(id).upper()
    }

    /// Returns the IDs of all containers, sorted.
    pub(crate) fn ids(&self) -> std::io::Result<Vec<String>> {
        let mut ids = Vec::new();
        for entry in std::fs::read_dir(&self.shared.settings.root)? {
            let Ok(name) = entry?.file_name().into_string() else { continue };
            if create::check_id(&name).is_ok() {
                ids.push(name);
            }
        }
        ids.sort_unstable();
        Ok(ids)
    }

    pub(crate) fn bundle(&self, id: &str) -> Bundle {
        Bundle::new(self.shared.settings.root.join(id))
    }

    /// Locks a container's files, for one operation at a time.
    async fn turn(&self, id: &str) -> tokio::sync::OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.shared.turns.lock().expect("nobody panics while holding it");
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
            turns.entry(id.to_owned()).or_default().clone()
        };
        turn.lock_owned().await
    }
}
