//! Image: the nodes from which a node gets an image or a build result.
//!
//! Reads:   nodes, tasks.
//! Writes:  the outdated tags of nodes.
//! Never:   transfers an image.
//! Start:   [`transfer`].
//!
//! Files in reading order: `source.rs`, `transfer.rs`, `outdated_tag.rs`, `build_source.rs`. In other crates:
//! `types/src/image.rs`, `manager/server/src/image.rs`.

pub mod build_source;
pub mod outdated_tag;
pub mod source;
pub mod transfer;
