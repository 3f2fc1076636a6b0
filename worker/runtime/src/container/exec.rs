//! Runs further programs in containers: health checks, and commands of users.

use std::process::Stdio;

use swarm_worker_shim::enter::{ARGUMENT, CONFIG_VARIABLE, ExecConfig};
use tokio::process::{Child, Command};

use super::{Containers, State};

/// Failure to run a program in a container.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// The container does not exist, or does not run.
    #[error("container {0} is not running")]
    NotRunning(String),
    /// The writable layer of the container was removed.
    #[error("the files of the stopped task {0} were removed to free disk space")]
    NoFiles(String),
    /// The program `swarmd-shim` cannot be started.
    #[error("start a process in container {0}")]
    Start(String, #[source] std::io::Error),
}

impl Containers {
    /// Runs a program in a container. The returned process has the program's standard streams and exit code (128 +
    /// signal if one ended it; 126 and 127 if it cannot be run, with the reason on standard error), and is killed when
    /// it is dropped. With a terminal, its input consists of [`Frame`](swarm_worker_shim::enter::Frame)s.
    ///
    /// # Errors
    /// If the container does not run, or no process can be started.
    pub fn enter(&self, id: &str, program: &ExecConfig) -> Result<Child, EnterError> {
        let is_there = match self.state(id) {
            Ok(Some(State::Running(_))) => true,
            // The files of a container exist before and after it runs.
            Ok(Some(State::Created | State::Exited(_))) => program.files.is_some(),
            Ok(_) | Err(_) => false,
        };
        if !is_there {
            return Err(EnterError::NotRunning(id.to_owned()));
        }
        self.check_layer(id)?;
        let text = serde_json::to_string(program).expect("plain data serializes");
        let start = |source| EnterError::Start(id.to_owned(), source);
        let shim = self.shared.program.sealed().map_err(start)?;
        let mut command = Command::new(shim.path());
        command
            .arg0(&self.shared.settings.shim)
            .arg(ARGUMENT)
            .arg(self.bundle(id).dir())
            .env_clear()
            .env(CONFIG_VARIABLE, text);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        command.current_dir("/").spawn().map_err(start)
    }
}
