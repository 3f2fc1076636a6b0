//! Conversion between messages and [`swarm_types`]: `From` for outgoing objects, which always succeeds, and `TryFrom`
//! for incoming messages, whose fields may be missing or invalid. The error contains the name of the field.

mod adoption;
mod alert;
mod assignment;
mod certificate;
mod cluster;
mod container;
mod data;
mod directory;
mod floating;
mod isolation;
mod job_schedule;
mod kernel_limits;
mod listening;
mod network;
mod network_description;
mod network_set;
mod node;
mod object;
mod policy;
mod pre_deploy;
mod release;
mod rollout;
mod security_label;
mod service;
mod service_version;
mod stack;
mod standalone;
mod standby;
mod stored_reason;
mod task;
mod task_origin;
mod trusted_proxy;
mod volume_backup;
mod volume_snapshot;
mod web;

use std::time::Duration;

pub use alert::receiver_in;
pub use data::data_kind;
pub use release::release_id;
use swarm_types::time::Timestamp;

use crate::v1;

/// Error for a message that is not a valid object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed {field}: {problem}")]
pub struct Malformed {
    /// Path of the field in the message, e.g. `task.status.state`.
    pub field: String,
    /// Problem with the field.
    pub problem: String,
}

impl Malformed {
    pub(crate) fn new(field: impl Into<String>, problem: impl ToString) -> Self {
        Malformed { field: field.into(), problem: problem.to_string() }
    }
    /// Returns the error with `parent` added to the path of the field.
    #[must_use]
    pub fn within(mut self, parent: &str) -> Self {
        self.field = format!("{parent}.{}", self.field);
        self
    }
}

/// Returns the value of a mandatory field.
pub(crate) fn required<T>(value: Option<T>, field: &str) -> Result<T, Malformed> {
    value.ok_or_else(|| Malformed::new(field, "missing"))
}

/// Returns the converted value of a mandatory field with a message type.
pub(crate) fn nested<W, T>(value: Option<W>, field: &str) -> Result<T, Malformed>
where
    T: TryFrom<W, Error = Malformed>,
{
    T::try_from(required(value, field)?).map_err(|e| e.within(field))
}

/// Parses an id, which may be empty.
pub(crate) fn id<T>(text: &str, field: &str) -> Result<T, Malformed>
where
    T: std::str::FromStr<Err = swarm_types::id::InvalidId>,
{
    text.parse().map_err(|e| Malformed::new(field, e))
}

pub(crate) fn ms(d: Duration) -> u64 {
    u64::try_from(d.as_millis()).unwrap_or(u64::MAX)
}

impl From<swarm_types::meta::Meta> for v1::Meta {
    fn from(m: swarm_types::meta::Meta) -> Self {
        v1::Meta { version: m.version, created_at_ms: m.created_at.0, updated_at_ms: m.updated_at.0 }
    }
}

impl From<v1::Meta> for swarm_types::meta::Meta {
    fn from(m: v1::Meta) -> Self {
        Self {
            version: m.version,
            created_at: Timestamp(m.created_at_ms),
            updated_at: Timestamp(m.updated_at_ms),
        }
    }
}

impl From<&swarm_types::meta::Annotations> for v1::Annotations {
    fn from(a: &swarm_types::meta::Annotations) -> Self {
        v1::Annotations { name: a.name.clone(), labels: a.labels.clone() }
    }
}

impl From<v1::Annotations> for swarm_types::meta::Annotations {
    fn from(a: v1::Annotations) -> Self {
        Self { name: a.name, labels: a.labels }
    }
}

#[cfg(test)]
mod tests;
