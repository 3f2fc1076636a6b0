//! Images: their names, and the files that go into a build.
//!
//! Files in reading order: `name.rs`, `pin.rs`, `path_pattern.rs`. In other crates: `manager/core/src/image.rs`,
//! `manager/server/src/image.rs`.

pub mod name;
pub mod path_pattern;
pub mod pin;
