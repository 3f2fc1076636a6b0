//! Domain: the domains of services, their certificates and access control, and Traefik's labels.
//!
//! Reads:   services, their labels, the cluster.
//! Writes:  the domains of services, certificates, middlewares.
//! Never:   contacts a CA, or serves a request.
//! Start:   [`certificate`], [`label_domain`].
//!
//! Files in reading order: `control.rs`, `port.rs`, `certificate.rs`, `label_domain.rs`, `exposure.rs`,
//! `access.rs`, `former.rs`. In other crates: `types/src/domain.rs`, `manager/traefik`, `manager/server/src/domain.rs`.

pub mod access;
pub mod certificate;
pub(crate) mod control;
pub mod exposure;
pub mod former;
pub mod label_domain;
pub(crate) mod port;
