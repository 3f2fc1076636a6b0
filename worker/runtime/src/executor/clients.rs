//! [`Clients`]: the connections to a task that is being stopped.

use std::time::Duration;

use swarm_sys::listener::{Connection, Transport};
use tokio::time::{Instant, sleep};

use super::socket_table::SocketTable;

/// Longest delay of the stop signal, for a program that does not finish its requests after it. Docker always waits that long.
const REQUEST_PATIENCE: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Connections to the ports on which a program listened before its stop signal.
pub(super) struct Clients {
    sockets: SocketTable,
    ports: Vec<u16>,
}

impl Clients {
    /// Returns none if the process has ended, or accepts no TCP connections.
    pub(super) fn of(pid: u32) -> Option<Clients> {
        let mut sockets = SocketTable::of(pid)?;
        let ports = sockets.open_ports(Transport::Tcp);
        (!ports.is_empty()).then_some(Clients { sockets, ports })
    }

    /// Waits until no connection is open, for at most [`REQUEST_PATIENCE`]. The HTTPS proxy closes its own after their requests.
    pub(super) async fn until_closed(&mut self) {
        self.until_none(Instant::now() + REQUEST_PATIENCE, |connection| connection.is_open).await;
    }

    /// Waits until the kernel has delivered what the program has written. That data is lost with the task's links.
    pub(super) async fn until_delivered(&mut self, limit: Instant) {
        self.until_none(limit, |connection| connection.unsent > 0).await;
    }

    async fn until_none(&mut self, limit: Instant, is_awaited: impl Fn(&Connection) -> bool) {
        while Instant::now() < limit && self.sockets.connections(&self.ports).iter().any(&is_awaited) {
            sleep(POLL_INTERVAL).await;
        }
    }
}
