//! The reverse proxy of a node: serves the domains of services by HTTPS, and forwards requests to healthy tasks on any
//! node.
//!
//! It is a process of its own (`swarmd --https`), so that connections outlive the daemon. The daemon opens its ports,
//! and sends it routes and certificates over a Unix socket; the process itself has no rights on the host, and keeps the
//! keys in memory only.
//!
//! ```text
//! daemon   Proxy ── Request, with listening sockets ──▶ program   the proxy's process
//!                ◀── Reply ──
//! ```
//!
//! Reading order: [`route`] (which task gets a request), `head` (rules for requests, and what tasks receive),
//! `request_rule` (what users have set for a domain), `forward` (connections to tasks), `server` (connections of clients),
//! `program`, `client` (the daemon's side).
//!
//! # Numbers and requests
//! Any program of the daemon's user can read them over a connection of its own: [`Proxy::open`] with the folder `https` in the
//! daemon's `--run-dir`, then [`Request::Counters`] for [`Counters`] by service, or [`Request::Log`] for [`Lines`].

mod access_log;
mod body;
mod certificate;
mod challenge;
mod client;
mod compress;
mod connection;
mod counter;
mod early_response;
mod forward;
mod head;
mod idle;
mod message;
mod origin;
mod outlier;
mod password;
mod path;
mod program;
mod proxy_protocol;
mod request_rule;
pub mod route;
mod server;
mod socket;
mod sticky;
mod task_tls;
mod tls_challenge;

pub use access_log::{Line, Lines};
pub use client::Proxy;
pub use counter::{Counters, LATENCIES_MS};
pub use message::{Certificate, Reply, Request};
pub use program::main;
#[cfg(any(test, fuzzing))]
pub use proxy_protocol::fuzz;

/// First argument of `swarmd` for this process.
pub const ARGUMENT: &str = "--https";
