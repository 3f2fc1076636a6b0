//! Own address: whether a manager may replace its address in the Raft group.
//!
//! Reads:   the stored and the advertised address, and whether the host has them.
//! Writes:  nothing.
//! Never:   replaces an address that the host has with one that it has lost.
//! Start:   [`is_reverted`].

/// True if the host has the `stored` address again, and no longer the `advertised` one.
///
/// The node notices that only after a few seconds. If the advertised address were stored meanwhile, the other managers would
/// lose this one, and possibly the quorum that is needed to correct it.
pub fn is_reverted(stored: &str, advertised: &str, is_local: impl Fn(&str) -> bool) -> bool {
    stored != advertised && is_local(stored) && !is_local(advertised)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_local(addr: &str) -> bool {
        addr.starts_with("10.0.0.1:")
    }

    #[test]
    fn an_address_that_the_host_has_lost_does_not_replace_one_that_it_has() {
        let (local, gone) = ("10.0.0.1:2377", "10.0.0.2:2377");
        assert!(is_reverted(local, gone, is_local));
        assert!(!is_reverted(gone, local, is_local), "the host has moved");
        assert!(!is_reverted(gone, "10.0.0.3:2377", is_local), "a router forwards it");
        assert!(!is_reverted(local, "10.0.0.1:2378", is_local));
    }
}
