//! Volume: where the data of volumes is, and its moves, snapshots, backups and standby copies.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  volumes; stops and replaces the tasks that use them.
//! Never:   touches data.
//! Start:   [`control`], [`copies`].
//!
//! Files in reading order: `control.rs`, `copies.rs`, `held.rs`, `shared.rs`, `writers.rs`, `left.rs`, `moving.rs`, `pinned.rs`, `snapshot.rs`, `backup.rs`,
//! `anonymous.rs`, `stack_data.rs`, `survey.rs`, `standby.rs`, `directory.rs`, `replacement.rs`. In other crates: `types/src/volume.rs`, `manager/server/src/volume.rs`.

pub mod anonymous;
pub(crate) mod awaited;
pub mod backup;
pub mod control;
pub mod copies;
pub mod directory;
pub mod held;
pub mod left;
pub mod moving;
pub(crate) mod pinned;
pub mod replacement;
pub(crate) mod shared;
pub mod snapshot;
pub mod stack_data;
pub mod standby;
pub mod survey;
pub(crate) mod writers;
