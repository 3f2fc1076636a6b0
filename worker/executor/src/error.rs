//! Errors of the executor.

use swarm_proto::refusal;
use tonic::Status;

/// Error of an operation. Callers decide by its variant: the text is for users, and may change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExecError {
    /// Another attempt may succeed soon.
    #[error("{0}")]
    Temporary(String),
    /// The same as `Temporary`: the disk has no room for an image.
    #[error("{0}")]
    DiskFull(String),
    /// The same as `Temporary`: this node lacks an image, and its registry cannot deliver it now.
    #[error("{0}")]
    ImageUnavailable(String),
    /// Further attempts are useless. The text becomes the task's error for the user.
    #[error("{0}")]
    Fatal(String),
    /// This node lacks something that others may have. The same as `Fatal`, except for devices.
    #[error("{1}")]
    Missing(Missing, String),
    /// The same as `Fatal`: the program, or another file that a start needs, has the wrong permissions or is a directory.
    #[error("{0}")]
    NotPermitted(String),
}

impl ExecError {
    /// True if another attempt may succeed soon.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Temporary(_) | Self::DiskFull(_) | Self::ImageUnavailable(_) => true,
            Self::Missing(what, _) => *what == Missing::Device,
            Self::Fatal(_) | Self::NotPermitted(_) => false,
        }
    }

    /// True if the disk has no room for an image.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::DiskFull(_))
    }

    /// True if this node does not have an image, and could not get it.
    pub fn lacks_image(&self) -> bool {
        matches!(self, Self::ImageUnavailable(_) | Self::Missing(Missing::Image, _))
    }

    /// Returns an error of the same kind, with more text at the end.
    #[must_use]
    pub fn with_suffix(mut self, suffix: &str) -> Self {
        let (Self::Temporary(text)
        | Self::DiskFull(text)
        | Self::ImageUnavailable(text)
        | Self::Fatal(text)
        | Self::Missing(_, text)
        | Self::NotPermitted(text)) = &mut self;
        text.push_str(suffix);
        self
    }
}

/// Object that this node does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missing {
    /// The device of a reserved GPU. It may come later in a boot, so a task waits for it.
    Gpu,
    /// Another device of the host. It may be attached later, so the error is temporary.
    Device,
    /// Source of a bind mount.
    BindSource,
    /// The program of a container, or another file that its start needs.
    File,
    /// Image.
    Image,
}

/// Error of a request, with Docker's message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The container or network does not exist.
    #[error("{0}")]
    Missing(String),
    /// The image with this name does not exist.
    #[error("No such image: {0}")]
    NoSuchImage(String),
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
            Refusal::NoSuchImage(_) => {
                refusal::Refusal::NoSuchImage.mark(Status::not_found(refusal.to_string()))
            }
            Refusal::Conflict(text) => Status::aborted(text),
            Refusal::Invalid(text) => Status::invalid_argument(text),
            Refusal::Forbidden(text) => Status::permission_denied(text),
            Refusal::Failed(text) => Status::internal(text),
        }
    }
}
