//! Fields that every object has: version, times, name and labels.

use std::collections::BTreeMap;

use crate::time::Timestamp;

/// Version and times of a stored object. Only the store writes them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Meta {
    /// Index of the Raft log entry that last wrote the object; 0 before it is stored.
    pub version: u64,
    /// Time at which the object was created.
    pub created_at: Timestamp,
    /// Time at which the object was last written.
    pub updated_at: Timestamp,
}

/// Labels, sorted by key so that all managers iterate over them in the same order.
pub type Labels = BTreeMap<String, String>;

/// Label of all objects of a stack, and of its containers; its value is the name of the stack. Same as Docker's.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// Label with the number of the deploy of a stack that has created a spec.
pub const REVISION_LABEL: &str = "swarmd.stack.revision";

/// Label with the number of replicas in the files of the last deploy.
pub const REPLICAS_LABEL: &str = "swarmd.stack.replicas";

/// Returns the value of [`REVISION_LABEL`]; 0 without one.
pub fn revision(labels: &Labels) -> u64 {
    labels.get(REVISION_LABEL).and_then(|text| text.parse().ok()).unwrap_or_default()
}

/// Name and labels that the user gives to an object.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Annotations {
    /// Name, unique among objects of the same kind (services ignore case).
    pub name: String,
    /// Key/value pairs without a meaning of their own.
    pub labels: Labels,
}
