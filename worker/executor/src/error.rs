//! Errors of the executor.

use tonic::Status;

/// Error of an operation, as far as the agent's core needs to distinguish it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExecError {
    /// Another attempt may succeed soon.
    #[error("{0}")]
    Temporary(String),
    /// Further attempts are useless. The text becomes the task's error for the user.
    #[error("{0}")]
    Fatal(String),
    /// The same as `Fatal`, for something that other nodes may have.
    #[error("{1}")]
    Missing(Missing, String),
}

/// Object that this node does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// The device of a reserved GPU. It may come later in a boot, so a task waits for it.
    Gpu,
    /// Source of a bind mount.
    BindSource,
    /// Image.
    Image,
}

/// Error of a request, with Docker's message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The container or image does not exist.
    #[error("{0}")]
    Missing(String),
    /// The container's state does not allow the request, or its name is in use.
    #[error("{0}")]
    Conflict(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The request is not permitted.
    #[error("{0}")]
    Forbidden(String),
    /// The node failed to perform the request.
    #[error("{0}")]
    Failed(String),
}

impl From<ExecError> for Refusal {
    fn from(error: ExecError) -> Self {
        Refusal::Failed(error.to_string())
    }
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Status {
        match refusal {
            Refusal::Missing(text) => Status::not_found(text),
            Refusal::Conflict(text) => Status::aborted(text),
            Refusal::Invalid(text) => Status::invalid_argument(text),
            Refusal::Forbidden(text) => Status::permission_denied(text),
            Refusal::Failed(text) => Status::internal(text),
        }
    }
}
