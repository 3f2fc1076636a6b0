//! All defaults of the cluster. Docker Swarm's unless stated otherwise.

use std::time::Duration;

/// TCP port of the managers' gRPC server.
pub const LISTEN_PORT: u16 = 2377;
/// Usual paths of Docker's socket on a node.
pub const DOCKER_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];
/// Usual path of the socket whose clients have the rights of a viewer.
pub const VIEWER_SOCKET: &str = "/run/swarmd.sock.viewer";
/// Usual path of the daemon's socket, which also serves Docker's API.
pub const SOCKET: &str = "/run/swarmd.sock";
/// Time between two heartbeats of an agent (Swarm: 5 s; shorter here, to detect a dead node within 5 s).
pub const HEARTBEAT_PERIOD: Duration = Duration::from_secs(1);
/// Number of missed heartbeats after which a node is Down (Swarm: 3 of 5 s).
pub const HEARTBEAT_GRACE: u32 = 4;
/// Longest time that the tasks of a node stay on it while its daemon is silent and its host answers.
pub const NODE_DOWN_GRACE: Duration = Duration::from_secs(5 * 60);
/// Number of tasks kept in each slot, with the current one.
pub const TASK_HISTORY_LIMIT: i64 = 5;
/// Lifetime of a node's certificate: 90 days.
pub const CERT_EXPIRY: Duration = Duration::from_secs(90 * 24 * 3600);
/// Shortest lifetime of a node's certificate that can be set.
pub const MIN_CERT_EXPIRY: Duration = Duration::from_secs(3600);
/// Age of a cluster at which each manager makes its first backup: before, there is hardly anything in it.
pub const FIRST_BACKUP: Duration = Duration::from_secs(3600);
/// Number of Raft log entries between two snapshots.
pub const SNAPSHOT_INTERVAL: u64 = 10_000;
/// Number of Raft log entries kept before a snapshot, for managers that are a little behind.
pub const SLOW_FOLLOWER_ENTRIES: u64 = 500;
/// Largest such number that can be set: the entries take memory and disk space on every manager.
pub const MAX_SLOW_FOLLOWER_ENTRIES: u64 = 1_000_000;
/// Time between a task's end and its replacement's start.
pub const RESTART_DELAY: Duration = Duration::from_secs(5);
/// Time for which a task must run to reset a restart delay that has grown.
pub const BACKOFF_RESET: Duration = Duration::from_secs(60);
/// Time for which an update monitors a new task.
pub const UPDATE_MONITOR: Duration = Duration::from_secs(5);
/// Time between the stop signal and SIGKILL.
pub const STOP_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Longest time that a task on a node that shuts down keeps running while its replacement is prepared.
pub const SHUTDOWN_HANDOVER: Duration = Duration::from_secs(15);
/// Time after which the tasks of a Down node become ORPHANED.
pub const ORPHAN_AFTER: Duration = Duration::from_secs(24 * 3600);
/// Time for which a removed node's certificate is still refused after it has expired.
pub const REMOVED_NODE_SLACK: Duration = Duration::from_secs(7 * 24 * 3600);
/// Range of the configurable heartbeat period. A node is Down after four missed heartbeats: with a shorter period, any
/// busy machine would be.
pub const HEARTBEAT_PERIODS: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(3600);
/// Longest time that a new task waits for the old one to stop, unless the grace period of that one needs more.
pub const RESTART_WAIT_OLD: Duration = Duration::from_secs(60);
/// Number of failures of a service on one node within [`FAILURE_WINDOW`] from which on the scheduler avoids the node.
pub const MAX_FAILURES: u32 = 5;
/// Time for which a failure counts towards [`MAX_FAILURES`].
pub const FAILURE_WINDOW: Duration = Duration::from_secs(300);
/// Maximum number of replicas of a service, which managers are built for. A typing error must not fill their memory.
pub const MAX_REPLICAS: u64 = 1_000_000;
/// Maximum number of managers of a cluster: each one slows down every write, and three or five are enough.
pub const MAX_MANAGERS: usize = 7;
/// Maximum size of a Dockerfile, here-documents included, and of a `.dockerignore`, in bytes.
pub const MAX_DOCKERFILE_BYTES: usize = 4 << 20;

/// Address pool from which subnets are taken (Swarm's pool).
pub fn address_pool() -> ipnet::IpNet {
    ipnet::IpNet::V4(ipnet::Ipv4Net::new_assert(std::net::Ipv4Addr::new(10, 0, 0, 0), 8))
}
/// Subnet of the ingress network, unless it is created with another one. Swarm's has addresses for 253 tasks, this one
/// for 65 thousand.
pub fn ingress_subnet() -> ipnet::IpNet {
    ipnet::IpNet::V4(ipnet::Ipv4Net::new_assert(std::net::Ipv4Addr::new(10, 255, 0, 0), 16))
}
/// Tunnel addresses of the nodes: this prefix with the node's number. They never appear on the wire. Hardly any site
/// uses this range; the carrier range (100.64.0.0/10) is also Tailscale's, whose firewall drops packets from it that
/// arrive on another device.
pub fn tunnel_net() -> ipnet::Ipv4Net {
    ipnet::Ipv4Net::new_assert(std::net::Ipv4Addr::new(240, 83, 0, 0), 16)
}
/// Returns the tunnel address of the node with this number.
pub fn tunnel_addr(index: u16) -> std::net::IpAddr {
    let [a, b, ..] = tunnel_net().addr().octets();
    let [c, d] = index.to_be_bytes();
    std::net::Ipv4Addr::new(a, b, c, d).into()
}
/// Prefix length of subnets taken from the pools.
pub const SUBNET_SIZE: u8 = 24;
/// UDP port of VXLAN.
pub const DATA_PATH_PORT: u16 = 4789;
/// UDP port of the tunnel (WireGuard).
pub const TUNNEL_PORT: u16 = DATA_PATH_PORT + 1;
/// Name of the tunnel's device on every node.
pub const TUNNEL_DEVICE: &str = "sw-wg0";
/// Returns the tunnel's port for a cluster with this data path port: the next one.
pub const fn tunnel_port(data_path_port: u16) -> u16 {
    if data_path_port == 0 { TUNNEL_PORT } else { data_path_port.saturating_add(1) }
}
/// Lifetime of the tunnels' keys.
pub const KEY_ROTATION: Duration = Duration::from_secs(12 * 3600);
/// Shortest lifetime of the tunnels' keys: a change takes several messages between managers and nodes.
pub const MIN_KEY_ROTATION: Duration = Duration::from_secs(1);
/// Time before a released address may be assigned to another service, however few are left. Clients connect to
/// addresses from earlier look-ups: Java caches names for 30 s, whatever their TTL.
pub const ADDRESS_QUARANTINE: Duration = Duration::from_secs(40);
/// Range of the published ports that managers choose.
pub const DYNAMIC_PORTS: std::ops::RangeInclusive<u16> = 30_000..=32_767;
/// Lowest VXLAN network identifier.
pub const FIRST_VNI: u32 = 4096;
/// Longest time that a stopping task waits until every node has removed it from its rules. It limits the wait of the leader, and
/// that of a node for the leader.
pub const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(5);
/// The same limit for nodes that have no session with the leader.
pub const WITHDRAW_PATIENCE: Duration = Duration::from_secs(2);
/// TTL of DNS answers for names of a network, in seconds, negative answers included. Another query costs some 50 µs.
pub const NAME_TTL: u32 = 1;
/// Extra time for a stopping task after all nodes have removed it from their rules: packets may still be on their way,
/// and no event reports when the last one has arrived.
pub const WITHDRAW_SETTLE: Duration = Duration::from_millis(100);
