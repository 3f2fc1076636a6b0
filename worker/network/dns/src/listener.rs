//! Places where the server listens, and its limits.

use std::path::PathBuf;
use std::time::Duration;

use swarm_types::id::{NetworkId, TaskId};

/// Resolvers and limits of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// File that names the host's resolvers, in the form of resolv.conf(5).
    pub resolv_conf: PathBuf,
    /// Port of the host's resolvers.
    pub upstream_port: u16,
    /// Queries per second that one source may send on a network, over UDP and over TCP each.
    pub questions_per_second: u32,
    /// Queries that one source may send at once.
    pub burst: u32,
    /// Limit on pending queries to the host's resolvers, over all sources.
    pub forwards: usize,
    /// Limit on pending queries to the host's resolvers for one source.
    pub forwards_per_source: usize,
    /// Limit on the TCP connections of one network.
    pub connections: usize,
    /// Limit on the TCP connections of one source.
    pub connections_per_source: usize,
    /// Time after which a TCP connection without a query is closed.
    pub idle: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            resolv_conf: "/etc/resolv.conf".into(),
            upstream_port: 53,
            // about 15 % of a core: a task that sends queries without end does not starve others
            questions_per_second: 30_000,
            burst: 3_000,
            forwards: 4096,
            // as in Docker
            forwards_per_source: 1024,
            connections: 256,
            connections_per_source: 32,
            // RFC 7766, 6.2.3: "on the order of a few seconds"
            idle: Duration::from_secs(10),
        }
    }
}

/// A place where the server receives queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Listener {
    /// A network's sandbox: the source address identifies the querying task.
    Network(NetworkId),
    /// The network namespace of a task; no other task can reach these sockets.
    Task(TaskId),
}
