//! The cluster's CA: issues the certificates of nodes, and is rotated.
//!
//! Files in reading order: `ca.rs`, `rotation.rs`. In other crates: `identity/src/renewal.rs`.

pub mod ca;
pub(crate) mod rotation;
