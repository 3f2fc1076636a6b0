//! Starts containers: the lock is taken first and passed to the supervisor, so that it is held without a gap until the
//! container ends.

use std::fs::File;
use std::io::{self, PipeReader};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;

use swarm_worker_shim::bundle::Bundle;
use swarm_worker_shim::record::{StartFailure, Started};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::time::sleep;

use super::stop::MOMENT;
use super::{Containers, Shared, StartError, State};

impl Containers {
    /// Starts a container and returns once its program runs.
    ///
    /// If the caller stops waiting, the start continues; [`Containers::state`] returns its result.
    ///
    /// # Errors
    /// `Failed` with Docker's exit code and message if the container cannot be set up or its program cannot be run. The
    /// state of the container is [`State::Exited`] then.
    pub async fn start(&self, id: &str) -> Result<Started, StartError> {
        let turn = self.turn(id).await;
        let supervisor = |source| StartError::Supervisor { id: id.to_owned(), source };
        match self.state(id).map_err(supervisor)? {
            None => return Err(StartError::NotFound(id.to_owned())),
            Some(State::Created) => {}
            Some(_) => return Err(StartError::AlreadyStarted(id.to_owned())),
        }
        let (bundle, shared) = (self.bundle(id), Arc::clone(&self.shared));
        let spawned = tokio::task::spawn_blocking(move || {
            let _turn = turn; // released once the state is `Starting`, even if the caller is gone
            spawn(&shared, &bundle)
        });
        let reply = spawned.await.expect("spawning does not panic and is not aborted").map_err(supervisor)?;
        let mut text = Vec::new();
        let mut reply = pipe::Receiver::from_owned_fd(OwnedFd::from(reply)).map_err(supervisor)?;
        reply.read_to_end(&mut text).await.map_err(supervisor)?;
        match serde_json::from_slice::<Result<Started, StartFailure>>(&text) {
            Ok(Ok(started)) => Ok(started),
            Ok(Err(StartFailure { code, message, cause, .. })) => {
                Err(StartError::Failed { code, message, cause })
            }
            Err(_) => Err(StartError::SupervisorDied { id: id.to_owned(), last_words: self.last_words(id) }),
        }
    }

    /// Waits until a start in progress has finished, even if its caller has stopped waiting.
    pub async fn until_started(&self, id: &str) {
        drop(self.turn(id).await);
        let mut pause = MOMENT;
        while matches!(self.state(id), Ok(Some(State::Starting))) {
            sleep(pause).await;
            // A start may hang as long as a file server does not answer.
            pause = (pause * 2).min(MOMENT * 50);
        }
    }

    pub(super) fn last_words(&self, id: &str) -> String {
        let text = std::fs::read_to_string(self.bundle(id).supervisor_log()).unwrap_or_default();
        text.trim().lines().next_back().unwrap_or("no error output").to_owned()
    }
}

/// Runs the supervisor, which detaches from this process at once and answers on the pipe.
fn spawn(shared: &Shared, bundle: &Bundle) -> io::Result<PipeReader> {
    let lock = File::options().create(true).truncate(false).read(true).write(true).open(bundle.lock())?;
    let spawned = lock.lock().and_then(|()| {
        let (reply, answer) = io::pipe()?;
        let log = File::options().create(true).append(true).open(bundle.supervisor_log())?;
        let shim = shared.program.sealed()?;
        let mut command = Command::new(shim.path());
        command.arg0(&shared.settings.shim).arg(bundle.dir()).env_clear().current_dir("/");
        command.stdin(Stdio::from(lock)).stdout(Stdio::from(answer)).stderr(Stdio::from(log));
        let mut child = command.spawn()?;
        drop(command); // closes this process's copies of the lock and of the pipe's write end
        // The supervisor has detached, and its parent has ended. If that was by a signal, the pipe has the result.
        match child.wait()?.code() {
            Some(0) | None => Ok(reply),
            Some(_) => Err(io::Error::other("the supervisor could not detach from its parent")),
        }
    });
    if spawned.is_err() {
        // The container counts as not started without this file, so that the start can be repeated.
        std::fs::remove_file(bundle.lock())?;
    }
    spawned
}
