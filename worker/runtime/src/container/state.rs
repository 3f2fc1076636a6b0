//! Reads the state of a container from its bundle.

use std::fs::{File, TryLockError};
use std::io;

use swarm_sys::file::if_exists;
use swarm_worker_shim::bundle::Bundle;
use swarm_worker_shim::record::{self, Cause, Exit, Process, StartFailure, Started};

use super::stored_cause;

/// State of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// Created, but not started.
    Created,
    /// The supervisor prepares the container; the program does not run yet.
    Starting,
    /// The program runs.
    Running(Started),
    /// The program has ended, or was never run: then `error` has the reason.
    Exited(Exit),
    /// The supervisor has ended without an exit record (it was killed, or the machine lost power).
    /// [`super::Containers::recover`] and [`super::Containers::wait`] replace this state by `Exited`.
    Lost,
}

/// Reads the state; `None` if there is no bundle.
pub(super) fn read(bundle: &Bundle) -> io::Result<Option<State>> {
    if let Some(exit) = exit(bundle)? {
        return Ok(Some(State::Exited(exit)));
    }
    let Some(lock) = if_exists(File::open(bundle.lock()))? else {
        return Ok(bundle.config().exists().then_some(State::Created));
    };
    if is_held(&lock)? {
        return Ok(Some(match record::read(&bundle.started())? {
            Some(started) => State::Running(started),
            None => State::Starting,
        }));
    }
    // The exit is the last record that a supervisor writes before it releases the lock.
    match exit(bundle)? {
        Some(exit) => Ok(Some(State::Exited(exit))),
        None => Ok(bundle.config().exists().then_some(State::Lost)),
    }
}

/// Returns the start of a container if it has a supervisor.
pub(super) fn started(bundle: &Bundle) -> Option<Started> {
    let lock = File::open(bundle.lock()).ok()?;
    is_held(&lock).ok()?.then(|| record::read(&bundle.started()).ok()?)?
}

fn exit(bundle: &Bundle) -> io::Result<Option<Exit>> {
    if let Some(mut exit) = record::read::<Exit>(&bundle.exit())? {
        if exit.error.is_none() && bundle.node_stops().exists() {
            exit.error = Some("host shut down".to_owned());
            exit.cause = Cause::HostShutDown;
        }
        return Ok(Some(stored_cause::with_cause(exit)));
    }
    let failure: Option<StartFailure> = record::read(&bundle.error())?;
    Ok(failure
        .map(|f| Exit {
            code: f.code,
            signal: None,
            oom_killed: false,
            finished_at_ms: f.failed_at_ms,
            error: Some(f.message),
            cause: f.cause,
        })
        .map(stored_cause::with_cause))
}

fn is_held(lock: &File) -> io::Result<bool> {
    match lock.try_lock_shared() {
        Ok(()) => Ok(false), // released when the file is closed
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(e)) => Err(e),
    }
}

/// Returns the supervisor that holds the bundle; `None` if there is none, or it has not yet written its PID.
pub(super) fn supervisor(bundle: &Bundle) -> Option<Process> {
    let line = std::fs::read_to_string(bundle.lock()).ok()?;
    Process::from_line(&line)
}
