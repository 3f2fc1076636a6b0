//! Task: when a task is stopped, replaced and deleted.
//!
//! Reads:   tasks, their services and nodes.
//! Writes:  the desired state of tasks, their replacements and their removal.
//! Never:   chooses a node.
//! Start:   [`rules`].
//!
//! Files in reading order: `rules.rs`, `enforcer.rs`, `succession.rs`, `awaited.rs`, `restart.rs`, `backoff.rs`, `reaper.rs`. In other
//! crates: `types/src/task.rs`, `worker/core/src/step.rs`.

pub(crate) mod awaited;
mod backoff;
pub mod enforcer;
pub mod reaper;
pub mod restart;
pub mod rules;
pub mod succession;
