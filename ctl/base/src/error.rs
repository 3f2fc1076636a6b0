//! Errors of commands: messages for users and exit codes for scripts.

use std::sync::Mutex;

/// Reason why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The cluster, the daemon or the operating system refused the operation. Exit code 1.
    #[error("{0}")]
    Refused(String),
    /// The object cannot be removed, because others need it. Exit code 1.
    #[error("{0}")]
    InUse(String),
    /// The object does not exist. Exit code 1.
    #[error("{0}")]
    NotFound(String),
    /// Another client has changed the object at the same time. The same change may succeed with its current version.
    /// Exit code 1.
    #[error("{0}")]
    Stale(String),
    /// The command line is invalid. Exit code 125, as in Docker.
    #[error("{0}")]
    Usage(String),
    /// The daemon refused a request of Docker's API. Exit code 1, or 125 to 127 if a container could not be started.
    #[error("Error response from daemon: {message}")]
    Daemon { status: u16, message: String, code: u8 },
    /// A program that the command waited for has failed. Its exit code becomes the command's.
    #[error("{1}")]
    Program(u8, String),
    /// All errors have been printed already.
    #[error("exit code {0}")]
    Exit(u8),
}

/// Exit code for an invalid command line.
pub(crate) const USAGE: u8 = 125;

/// The first printed error about a missing object. Commands with several objects print theirs at once and continue.
static MISSING: Mutex<Option<String>> = Mutex::new(None);

/// Returns the first printed error about a missing object.
pub fn take_missing() -> Option<String> {
    swarm_sys::lock(&MISSING).take()
}

/// Result of a command.
pub type Outcome<T = ()> = Result<T, Failure>;

/// Returns the result of a command that ends with the exit code of a program.
pub fn exit_with(code: impl Into<i64>) -> Outcome {
    match code.into() {
        0 => Ok(()),
        code => Err(Failure::Exit(u8::try_from(code).unwrap_or(1))),
    }
}

impl Failure {
    pub fn exit_code(&self) -> u8 {
        match self {
            Failure::Refused(_) | Failure::InUse(_) | Failure::NotFound(_) | Failure::Stale(_) => 1,
            Failure::Usage(_) => USAGE,
            Failure::Exit(code) | Failure::Program(code, _) | Failure::Daemon { code, .. } => *code,
        }
    }
    /// Returns the line for the user; `None` if all errors were printed already.
    pub fn line(&self) -> Option<String> {
        match self {
            Failure::Exit(_) => None,
            // Same line as Docker's client, because scripts look for it.
            Failure::Daemon { .. } => Some(self.to_string()),
            other => Some(format!("Error: {other}")),
        }
    }
    /// Prints the error, unless that was done already.
    pub fn print(&self) {
        if let Failure::NotFound(text) = self {
            swarm_sys::lock(&MISSING).get_or_insert_with(|| text.clone());
        }
        if let Some(line) =
            self.line().filter(|_| !crate::output::message::send_text("error", &self.to_string()))
        {
            crate::output::note(&line);
        }
    }
    /// Returns the error with another exit code.
    pub fn with_code(self, code: u8) -> Self {
        match self {
            Failure::Exit(_) => Failure::Exit(code),
            Failure::Daemon { status, message, .. } => Failure::Daemon { status, message, code },
            other => Failure::Program(code, other.to_string()),
        }
    }
    /// True if the daemon does not have the object.
    pub fn is_missing(&self) -> bool {
        matches!(self, Failure::NotFound(_) | Failure::Daemon { status: 404, .. })
    }
    /// Returns the error for a failed operation on a file or the terminal.
    pub fn io(attempt: impl std::fmt::Display, source: &std::io::Error) -> Self {
        Failure::Refused(format!("{attempt}: {source}"))
    }
}

impl From<swarm_proto::convert::Malformed> for Failure {
    fn from(e: swarm_proto::convert::Malformed) -> Self {
        Failure::Refused(format!("invalid response from the manager: {e} (does it run a different version?)"))
    }
}

impl From<swarm_types::valid::Invalid> for Failure {
    fn from(e: swarm_types::valid::Invalid) -> Self {
        Failure::Refused(e.to_string())
    }
}

impl From<swarm_gateway_model::request::Refused> for Failure {
    fn from(refused: swarm_gateway_model::request::Refused) -> Self {
        use swarm_gateway_model::request::Refused;
        match refused {
            Refused::Invalid(text) => Failure::Refused(text),
            Refused::Missing(text) => Failure::NotFound(text),
        }
    }
}

impl From<crate::output::template::TemplateError> for Failure {
    fn from(e: crate::output::template::TemplateError) -> Self {
        Failure::Refused(e.to_string())
    }
}

/// Result of a command with several objects. Prints each error at once and lets the command continue, which then fails
/// at the end.
pub struct Several(bool);

impl Default for Several {
    fn default() -> Self {
        Self::new()
    }
}

impl Several {
    pub fn new() -> Self {
        Several(false)
    }
    pub fn note<T>(&mut self, result: Outcome<T>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(failure) => {
                failure.print();
                self.0 = true;
                None
            }
        }
    }
    pub fn finish(self) -> Outcome {
        if self.0 { Err(Failure::Exit(1)) } else { Ok(()) }
    }
}
