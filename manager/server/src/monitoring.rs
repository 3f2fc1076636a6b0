//! Monitoring: watches, events, the audit log, metrics and alerts.
//!
//! Files in reading order: `watch.rs`, `rollout.rs`, `events.rs`, `audit.rs`, `task_access.rs`, `counts.rs`,
//! `metrics.rs`, `alert.rs`. In other crates: `types/src/alert.rs`, `manager/core/src/monitoring.rs`.

pub(crate) mod alert;
pub(crate) mod audit;
pub mod counts;
pub(crate) mod events;
pub(crate) mod metrics;
pub(crate) mod rollout;
pub(crate) mod task_access;
pub mod watch;
