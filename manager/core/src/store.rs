//! Store: the cluster's objects, changed only by transactions in the order of the Raft log.
//!
//! Reads:   nothing outside of it.
//! Writes:  every object's [`Meta`](swarm_types::meta::Meta); everything else comes from transactions.
//! Never:   stores the reason of a change; panics on the content of a transaction; iterates in random order.
//! Start:   [`Store::apply`].

mod draft;
mod event;
pub(crate) mod handover;
mod index;
mod objects;
mod refused;
#[allow(clippy::module_inception)]
mod store;
mod table;
mod transaction;
mod view;
pub mod web_interface;

pub use draft::{Checkpoint, Draft};
pub use event::{Event, Object};
pub use index::SlotKey;
pub use objects::{Record, records};
pub use refused::Refused;
pub use store::Store;
pub use transaction::{Change, KeptVersions, Key, SpecSource, Transaction};
pub use view::View;

#[cfg(test)]
mod tests;
