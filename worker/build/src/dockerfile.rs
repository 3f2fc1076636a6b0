//! Parses Dockerfiles into instructions and stages, without side effects (the Dockerfile reference, and BuildKit's
//! `frontend/dockerfile` for cases that the reference leaves open).
//!
//! [`lines`] joins continued lines, [`instruction`] parses them, [`words`] replaces variables, and [`Dockerfile`]
//! contains the stages. [`Report`] describes a Dockerfile without building it.

mod flags;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod instruction;
mod lines;
mod lint;
mod report;
mod stages;
mod words;

pub use instruction::{Command, Copy, HereDoc, Instruction, Mount, MountKind, Run, RunNetwork, Step};
pub use report::Report;
pub use stages::{Dockerfile, Stage, Start};
pub use words::{Scope, expand, expand_document};

/// Size limit in bytes of a Dockerfile with its here-documents, and of each text in it with all variables replaced.
pub const TEXT_MAX: usize = swarm_types::defaults::MAX_DOCKERFILE_BYTES;

/// Reason why a Dockerfile cannot be used, with its line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Dockerfile:{line}: {why}")]
pub struct DockerfileError {
    /// Line number, from 1.
    pub line: usize,
    /// Description of the error.
    pub why: String,
}

impl DockerfileError {
    pub(crate) fn new(line: usize, why: impl Into<String>) -> Self {
        DockerfileError { line, why: why.into() }
    }
}

#[cfg(test)]
mod hostile;
