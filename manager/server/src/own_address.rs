//! Decides whether a manager may replace its address in the Raft group.

use std::net::{SocketAddr, UdpSocket};

/// True if the host has the `stored` address again, and no longer the `advertised` one.
///
/// The node notices that only after a few seconds. If the advertised address were stored meanwhile, the other managers would
/// lose this one, and possibly the quorum that is needed to correct it.
pub fn is_reverted(stored: &str, advertised: &str) -> bool {
    let is_local =
        |addr: &str| addr.parse::<SocketAddr>().is_ok_and(|addr| UdpSocket::bind((addr.ip(), 0)).is_ok());
    stored != advertised && is_local(stored) && !is_local(advertised)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_the_host_has_lost_does_not_replace_one_that_it_has() {
        let (local, gone) = ("127.0.0.1:2377", "203.0.113.77:2377");
        assert!(is_reverted(local, gone));
        assert!(!is_reverted(gone, local), "the host has moved");
        assert!(!is_reverted(gone, "203.0.113.78:2377"), "a router forwards it");
        assert!(!is_reverted(local, "127.0.0.1:2378"));
    }
}
