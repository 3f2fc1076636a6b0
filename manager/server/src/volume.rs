//! Volumes: calls to the nodes that move, save, restore and delete their data.
//!
//! Files in reading order: `moving.rs`, `snapshot.rs`, `backup.rs`, `stack_data.rs`, `survey.rs`, `removed.rs`,
//! `kept.rs`, `replacement.rs`, `standby.rs`, `directory.rs`. In other crates: `types/src/volume.rs`, `manager/core/src/volume.rs`.

pub(crate) mod backup;
pub(crate) mod directory;
pub(crate) mod kept;
pub(crate) mod moving;
pub(crate) mod removed;
pub(crate) mod replacement;
pub(crate) mod snapshot;
pub(crate) mod stack_data;
pub(crate) mod standby;
pub(crate) mod survey;
