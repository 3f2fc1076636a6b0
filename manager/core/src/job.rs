//! Job: the runs of scheduled jobs.
//!
//! Reads:   services with a schedule, their tasks, nodes.
//! Writes:  the schedules and runs of services, and the tasks of runs.
//! Never:   retries a task.
//! Start:   [`run`].
//!
//! Files in reading order: `control.rs`, `run.rs`, `task.rs`, `cronjob.rs`. In other crates: `types/src/job.rs`.

pub mod control;
pub(crate) mod cronjob;
pub mod run;
pub(crate) mod task;
