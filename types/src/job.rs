//! Scheduled jobs: when they run, and the state of their runs.
//!
//! Files in reading order: `schedule.rs`, `run.rs`, `cronjob_label.rs`. In other crates: `manager/core/src/job.rs`.

pub mod cronjob_label;
pub mod run;
pub mod schedule;
