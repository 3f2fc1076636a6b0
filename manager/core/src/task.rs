//! Task: the rules for a single task, and its deletion.
//!
//! Reads:   tasks, their services and nodes.
//! Writes:  the deletion of tasks.
//! Never:   creates or stops a task: [`crate::slot`] does.
//! Start:   [`rules`].
//!
//! Files in reading order: `rules.rs`, `dirty.rs`, `reaper.rs`. In other crates: `types/src/task.rs`, `worker/core/src/step.rs`.

pub mod dirty;
pub mod reaper;
pub mod rules;
