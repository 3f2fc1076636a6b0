//! Control: the changes that a user's command makes in the store, or the reason why it is denied.
//!
//! Reads:   the objects that the command names.
//! Writes:  Service.spec, Node.spec, Cluster; creation of networks, services and nodes, and their removal.
//! Never:   waits for the consequences; changes tasks.
//! Start:   [`service::create`].
//!
//! All functions work on a [`Draft`](crate::store::Draft) of the newest view. Its transaction is refused if a written
//! object has changed in the meantime: the caller then creates a new draft on a newer view.

pub mod admin_certificate;
pub mod admission;
pub mod alert;
pub mod apply;
pub mod cluster;
mod daemon_socket;
pub mod data;
pub(crate) mod encryption;
pub mod history;
pub mod host_limit;
pub mod mailto;
pub mod network;
pub mod node;
mod outbound;
pub(crate) mod port_source;
pub mod registry_login;
pub mod resolve;
pub mod service;
pub mod site;
pub mod stack_limit;
pub mod unlock_key;
mod user_namespace;

use swarm_types::valid::Invalid;

/// Reason why a command is denied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// No object has this name, id or prefix.
    #[error("{kind} {name} not found")]
    NotFound {
        /// `service`, `node`, `task` …
        kind: &'static str,
        /// Requested name.
        name: String,
    },
    /// A prefix or name matches several objects.
    #[error("{kind} {name} is ambiguous ({matches} matches found){choice}")]
    Ambiguous {
        /// `service`, `node`, `task` …
        kind: &'static str,
        /// Requested name.
        name: String,
        /// Number of matching objects.
        matches: usize,
        /// Their ids, with the words before them; may be empty.
        choice: String,
    },
    /// An object of this name already exists.
    #[error("{kind} {name} already exists")]
    AlreadyExists {
        /// `service`, `node` …
        kind: &'static str,
        /// Name of the object.
        name: String,
    },
    /// The spec is not valid.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// The spec is valid, but this object cannot have it.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The state of the cluster does not allow the command.
    #[error("{0}")]
    Precondition(String),
    /// The object cannot be removed, because others need it.
    #[error("{0}")]
    InUse(String),
    /// The object has changed since the caller read it.
    #[error("update out of sequence")]
    OutOfSequence,
}

/// Class of a denial: one for each status code of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeniedKind {
    NotFound,
    AlreadyExists,
    InvalidArgument,
    FailedPrecondition,
    Aborted,
}

impl Denied {
    /// Returns the class of the denial.
    pub fn kind(&self) -> DeniedKind {
        match self {
            Denied::NotFound { .. } => DeniedKind::NotFound,
            Denied::AlreadyExists { .. } => DeniedKind::AlreadyExists,
            Denied::Ambiguous { .. } | Denied::Invalid(_) | Denied::Unsupported(_) => {
                DeniedKind::InvalidArgument
            }
            Denied::Precondition(_) | Denied::InUse(_) => DeniedKind::FailedPrecondition,
            Denied::OutOfSequence => DeniedKind::Aborted,
        }
    }

    pub(crate) fn not_found(kind: &'static str, name: impl ToString) -> Denied {
        Denied::NotFound { kind, name: name.to_string() }
    }
}

/// Denies an update that is based on a version before the last change of the spec, at `spec_at`; 0 means unknown.
/// Changes by the cluster itself, such as the status of an update, cause no conflict.
fn in_sequence(stored: u64, spec_at: u64, given: u64) -> Result<(), Denied> {
    let first = if spec_at == 0 { stored } else { spec_at };
    if (first..=stored).contains(&given) { Ok(()) } else { Err(Denied::OutOfSequence) }
}
