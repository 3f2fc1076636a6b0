//! Stops containers, and waits for their end.

use std::time::Duration;

use swarm_worker_shim::record::{self, Cause, Exit};
use tokio::time::{sleep, timeout};

use super::{Containers, SignalError, State, WaitError, process, state};

/// Interval for checks of changes without an event: a supervisor that is about to write its PID, or a control group
/// whose last process the kernel is about to remove.
pub(super) const MOMENT: Duration = Duration::from_millis(2);
/// Number of checks after which remaining control groups are left to `recover`.
const MOMENTS: u32 = 1000;
/// Longest wait for a start in progress before the container is killed.
const START_PATIENCE: Duration = Duration::from_secs(10);
/// Docker's exit code for a container whose real exit code is unknown.
const UNKNOWN: i32 = 255;

impl Containers {
    /// Waits for the end of a container. Any number of callers may wait, and each may stop waiting at any time.
    ///
    /// # Errors
    /// If the container does not exist, or was not started.
    pub async fn wait(&self, id: &str) -> Result<Exit, WaitError> {
        let mut moments = 0;
        loop {
            match self.ended(id).await {
                Ok(ended) => return ended,
                // The container is being removed: soon it does not exist.
                Err(e) if e.kind() == std::io::ErrorKind::NotFound && moments < MOMENTS => {
                    moments += 1;
                    sleep(MOMENT).await;
                }
                Err(source) => return Err(WaitError::Watch { id: id.to_owned(), source }),
            }
        }
    }

    async fn ended(&self, id: &str) -> std::io::Result<Result<Exit, WaitError>> {
        loop {
            match self.state(id)? {
                None => return Ok(Err(WaitError::NotFound(id.to_owned()))),
                Some(State::Created) => return Ok(Err(WaitError::NotStarted(id.to_owned()))),
                Some(State::Exited(exit)) => return Ok(Ok(exit)),
                Some(State::Lost) => self.settle(id, Cause::SupervisorLost).await?,
                Some(State::Starting | State::Running(_)) => self.supervisor_ended(id).await?,
            }
        }
    }

    /// Waits until the supervisor has ended, or for [`MOMENT`] if it is unknown or has ended already.
    pub(super) async fn supervisor_ended(&self, id: &str) -> std::io::Result<()> {
        let seen = match state::supervisor(&self.bundle(id)) {
            Some(supervisor) => process::ended(supervisor).await?,
            None => false,
        };
        if !seen {
            sleep(MOMENT).await;
        }
        Ok(())
    }

    /// Sends a signal to the container's first process.
    ///
    /// # Errors
    /// If the container does not run.
    pub fn signal(&self, id: &str, signal: i32) -> Result<(), SignalError> {
        let failed = |source| SignalError::Send { id: id.to_owned(), signal, source };
        let sent = match self.state(id).map_err(failed)? {
            None => return Err(SignalError::NotFound(id.to_owned())),
            Some(State::Running(started)) => process::signal(started.init, signal).map_err(failed)?,
            Some(_) => false,
        };
        if sent { Ok(()) } else { Err(SignalError::NotRunning(id.to_owned())) }
    }

    /// Sends `signal` to the container, and kills it if it still runs after `grace`. A start in progress may finish
    /// first.
    ///
    /// # Errors
    /// If the container was never started.
    pub async fn stop(&self, id: &str, signal: i32, grace: Duration) -> Result<Exit, SignalError> {
        // A start that takes longer is killed below: mounting from a file server that does not answer may take forever.
        let _begun = timeout(grace.min(START_PATIENCE), self.until_started(id)).await;
        match self.signal(id, signal) {
            Ok(()) => {
                if let Ok(ended) = timeout(grace, self.wait(id)).await {
                    return Ok(ended?);
                }
            }
            Err(SignalError::NotRunning(_)) => {}
            Err(e) => return Err(e),
        }
        self.kill(id).await
    }

    /// Kills the container and waits for its end.
    ///
    /// # Errors
    /// If the container was never started.
    pub async fn kill(&self, id: &str) -> Result<Exit, SignalError> {
        let failed = |source| SignalError::Send { id: id.to_owned(), signal: libc::SIGKILL, source };
        drop(self.turn(id).await); // an abandoned start may not have begun yet
        match self.state(id).map_err(failed)? {
            Some(State::Running(started)) => {
                process::signal(started.init, libc::SIGKILL).map_err(failed)?;
            }
            Some(State::Starting) => self.kill_supervisor(id).await.map_err(failed)?,
            _ => {}
        }
        Ok(self.wait(id).await?)
    }

    /// Kills the supervisor of a start that does not finish; everything that it has set up ends with it.
    async fn kill_supervisor(&self, id: &str) -> std::io::Result<()> {
        loop {
            if let Some(supervisor) = state::supervisor(&self.bundle(id)) {
                process::signal(supervisor, libc::SIGKILL)?;
                return Ok(());
            }
            if self.state(id)? != Some(State::Starting) {
                return Ok(());
            }
            sleep(MOMENT).await;
        }
    }

    /// Records that this container ends because its node stops.
    ///
    /// # Errors
    /// If the marker file cannot be written.
    pub fn node_stops(&self, id: &str) -> std::io::Result<()> {
        std::fs::write(self.bundle(id).node_stops(), "")
    }

    /// Cleans up after a supervisor that ended without an exit record, and writes the record, with `why` as its error.
    pub(super) async fn settle(&self, id: &str, cause: Cause) -> std::io::Result<()> {
        let _turn = self.turn(id).await;
        if self.state(id)? != Some(State::Lost) {
            return Ok(());
        }
        let bundle = self.bundle(id);
        let started: Option<record::Started> = record::read(&bundle.started())?;
        if state::supervisor(&bundle).is_some_and(record::Process::is_present) {
            // It lives without this lock, so this is a copy of its bundle, and the processes belong to the original.
            std::fs::write(bundle.lock(), "")?;
        } else if let Some(started) = started {
            process::signal(started.init, libc::SIGKILL)?;
        }
        let oom_killed = self.config(id).is_some_and(|c| c.cgroup.oom_killed());
        self.clear_cgroups(id).await;
        let why = if cause == Cause::NodeStopped { "node stopped" } else { "supervisor lost" };
        let exit = Exit {
            code: UNKNOWN,
            signal: None,
            oom_killed,
            finished_at_ms: self.shared.clock.now().as_millis(),
            error: Some(why.to_owned()),
            cause,
        };
        record::write_last(&bundle.exit(), &exit, record::Durability::Synced)
    }

    /// Kills the remaining processes in the container's groups and removes the groups; true if none is left.
    pub(super) async fn clear_cgroups(&self, id: &str) -> bool {
        let (controllers, parent) = (&self.shared.controllers, self.parent_of(id));
        for _ in 0..MOMENTS {
            if controllers.remove(&parent, id) {
                return true;
            }
            controllers.processes(&parent, id).into_iter().for_each(process::kill);
            sleep(MOMENT).await;
        }
        false
    }
}
