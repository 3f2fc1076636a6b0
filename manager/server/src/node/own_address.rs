//! Checks which of a manager's addresses its host has.

use std::net::{SocketAddr, UdpSocket};

use swarm_manager_core::node::own_address;

/// Applies [`own_address::is_reverted`] to the addresses of this host.
pub fn is_reverted(stored: &str, advertised: &str) -> bool {
    own_address::is_reverted(stored, advertised, is_local)
}

fn is_local(addr: &str) -> bool {
    addr.parse::<SocketAddr>().is_ok_and(|addr| UdpSocket::bind((addr.ip(), 0)).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_of_the_host_are_local() {
        assert!(is_local("127.0.0.1:2377"));
        assert!(!is_local("203.0.113.77:2377"));
    }
}
