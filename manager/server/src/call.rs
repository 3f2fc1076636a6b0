//! The path of a call to its service: connection, authorization, forwarding to the leader, and errors.
//!
//! Files in reading order: `serve.rs`, `peer.rs`, `gate.rs`, `observe.rs`, `authorize.rs`, `access.rs`, `user_rights.rs`,
//! `admin_certificate.rs`, `author.rs`, `version.rs`, `leadership.rs`, `forward.rs`, `read_barrier.rs`,
//! `status.rs`, `streamed.rs`.
//! In other crates: `proto/src/callers.rs`, `proto/src/rights.rs`.

pub mod access;
pub(crate) mod admin_certificate;
pub mod author;
pub mod authorize;
pub mod forward;
pub(crate) mod gate;
pub mod leadership;
pub mod observe;
pub mod peer;
pub(crate) mod read_barrier;
pub mod serve;
pub(crate) mod status;
pub(crate) mod streamed;
pub mod user_rights;
pub(crate) mod version;
