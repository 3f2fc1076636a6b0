//! Refused: the reasons why the store does not apply a transaction.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values.
//! Never:   depends on the manager that applies it.
//! Start:   [`Refused`].

use super::transaction::Key;

/// Reason why a transaction was refused. The store is unchanged. All managers refuse the same transactions.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// An object has changed since the transaction was decided.
    #[error("{key} has version {found}, not {required}: update out of sequence")]
    Stale {
        /// Key of the object.
        key: Key,
        /// Version that the transaction requires; 0 if the object must not exist.
        required: u64,
        /// Current version of the object.
        found: u64,
    },
    /// Another service already publishes a port of this one.
    #[error("port {port} is already in use by service {service}")]
    PortTaken {
        /// Number of the port.
        port: u16,
        /// Name of the other service.
        service: String,
    },
    /// Another service already has a domain of this one.
    #[error("domain {0} is routed to another service")]
    DomainTaken(String),
    /// Another service has the name.
    #[error("service {0} already exists")]
    NameTaken(String),
    /// Another network has the name.
    #[error("network {0} already exists")]
    NetworkNameTaken(String),
    /// Another network overlaps with the subnets, has the same VNI, or is already the ingress network.
    #[error("conflicts with network {0}")]
    NetworkInTheWay(String),
    /// The network to be deleted is in use by a service.
    #[error("network {network} is in use by service {service}")]
    NetworkInUse {
        /// Name of the network.
        network: String,
        /// Name of the service.
        service: String,
    },
    /// Another secret, config or volume has the name.
    #[error("{kind} {name} already exists")]
    ObjectNameTaken {
        /// `secret`, `config` or `volume`.
        kind: &'static str,
        /// Name of the object.
        name: String,
    },
    /// The secret, config or volume to be deleted is in use by a service.
    #[error("{kind} {name} is in use by service {service}")]
    ObjectInUse {
        /// `secret`, `config` or `volume`.
        kind: &'static str,
        /// Name of the object.
        name: String,
        /// Name of the service.
        service: String,
    },
    /// The object to be deleted does not exist.
    #[error("{0} not found")]
    Missing(Key),
    /// A task was encoded without its spec, and the store does not have it either.
    #[error("{0} has no spec")]
    NoSpec(Key),
    /// The version is not greater than that of the store.
    #[error("version {given} is not after {current}")]
    OldVersion {
        /// Version of the transaction.
        given: u64,
        /// Version of the store.
        current: u64,
    },
}
