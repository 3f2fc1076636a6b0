//! Domains: obtains their certificates, and checks where their names lead.
//!
//! Files in reading order: `certificate.rs`, `check.rs`. In other crates: `types/src/domain.rs`,
//! `manager/core/src/domain.rs`.

pub(crate) mod certificate;
pub(crate) mod check;
