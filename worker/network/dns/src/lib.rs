//! DNS server for the tasks of a node: resolves the names of services and tasks on their networks.
//!
//! A network's sandbox has sockets at the gateway's addresses, port 53. Queries that arrive there are answered
//! from the networks that the managers sent to the node ([`Server::set`]), or forwarded to the host's resolvers.
//! Names have no other source, so an address that the managers have released is no longer returned.
//!
//! # Answers from the networks
//!
//! - Names on the networks of the querying task (identified by its source address), tried in the order of its
//!   attachments: see [`zone`]. IPv4 and IPv6 addresses, in random order each time. A virtual address is returned
//!   even while no task is serving.
//! - `PTR` of task addresses and virtual addresses: `web.3.<task id>.<network>`, `web.<network>`. An unused
//!   address of the subnets is answered with NXDOMAIN and not forwarded.
//! - `SRV` of published ports: `_80._tcp.web`, by the task's port or the published one, and `_tcp.web` for all
//!   ports of a protocol. The answer is the task's port, at the service's name or, with dnsrr, at the name of each
//!   task (also `_tcp.tasks.web`), with the tasks' weights. Docker has no `SRV` records.
//! - `ANY` with a minimal record (RFC 8482). Other types of an existing name: NOERROR without records, since some
//!   resolvers (musl) give up a name at the first NXDOMAIN.
//! - Every answer has a TTL of [`TTL`] s, negative answers too (SOA). Names are compared without regard to case
//!   and returned as the client wrote them.
//!
//! # Forwarded queries
//!
//! All other names, single labels included, are forwarded as in Docker, unless all networks of the task (except
//! the ingress network) are internal: then the answer is NXDOMAIN (SERVFAIL would make clients wait and retry in
//! vain). A single label that the host's resolvers refuse is answered with NXDOMAIN too. Names that can only
//! belong to the cluster are never forwarded: a task's name (`web.7`) or a port (`_80._tcp.web`) of an existing
//! service, and `tasks.<anything>`. The same holds for these names, and for services without any address at the
//! moment, if a search domain (`search` of resolv.conf) follows them.
//!
//! Responses come from the address that was queried, fit the size that the client announced (at most 1232 bytes
//! over UDP, then TCP), and are sent to queries only.

mod flood;
mod forward;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod handler;
mod listener;
mod message;
mod resolv_conf;
mod server;
mod shuffle;
mod tcp;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod udp;
mod upstream;
mod views;
mod wire;
pub mod zone;

pub use listener::{Listener, Settings};
pub use resolv_conf::{domain, resolvers};
pub use server::{Counters, Server, Sockets};
pub use views::{Attachments, OwnResolver, OwnResolvers, TTL};
pub use zone::Zone;
