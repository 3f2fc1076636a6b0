//! [`RepositoryError`].

use std::io;

use rustic_core::RusticError;
use serde::{Deserialize, Serialize};

/// Longest text of an error of the library, in characters.
const LONGEST: usize = 400;

/// Failure of an operation on a repository.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum RepositoryError {
    /// Another attempt may succeed soon: the target does not answer, is full or is locked.
    #[error("{0}")]
    Temporary(String),
    /// Further attempts are useless until a user has changed something.
    #[error("{0}")]
    Permanent(String),
}

impl RepositoryError {
    /// Describes a failed operation on a file of the repository. `what`: the operation and its object.
    pub(crate) fn of_store(what: &str, error: &io::Error) -> RepositoryError {
        use io::ErrorKind as Kind;
        match error.kind() {
            Kind::StorageFull | Kind::QuotaExceeded => RepositoryError::Temporary(format!(
                "{what}: there is no space left: free up space on the target, or keep fewer copies"
            )),
            Kind::NotFound | Kind::PermissionDenied | Kind::InvalidData | Kind::InvalidInput => {
                RepositoryError::Permanent(format!("{what}: {error}"))
            }
            _ => RepositoryError::Temporary(format!("{what}: {error}")),
        }
    }

    /// Describes an error of the library in one line. `what`: the operation and its object.
    pub(crate) fn of_library(what: &str, error: &RusticError) -> RepositoryError {
        if error.is_incorrect_password() {
            return RepositoryError::Permanent(format!(
                "{what}: wrong password: the repository was created by another cluster or program. Use \
                 another directory or prefix"
            ));
        }
        let text = error.display_log();
        let text = text.strip_prefix("Error: ").unwrap_or(&text);
        let words: Vec<&str> = text.split_whitespace().collect();
        let text: String = words.join(" ").chars().take(LONGEST).collect();
        RepositoryError::Permanent(format!("{what}: {text}"))
    }
}
