//! Link-local addresses that a user gives a container on a network (`--link-local-ip`), in addition to its own address.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Option of an attachment with the addresses, separated by commas.
pub const OPTION: &str = "link-local-ips";

/// Parses an address of 169.254.0.0/16. Returns `None` for others, and for those of 169.254.169.0/24, at which hosts reach
/// the services of their cloud.
pub fn parse(text: &str) -> Option<Ipv4Addr> {
    let addr: Ipv4Addr = text.trim().parse().ok()?;
    (addr.is_link_local() && addr.octets()[2] != 169).then_some(addr)
}

/// Returns the addresses in the options of an attachment.
pub fn of(options: &BTreeMap<String, String>) -> Vec<Ipv4Addr> {
    options.get(OPTION).into_iter().flat_map(|all| all.split(',')).filter_map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_the_hosts_own_services_are_refused() {
        assert_eq!(parse("169.254.8.8"), Some(Ipv4Addr::new(169, 254, 8, 8)));
        for other in ["169.254.169.254", "10.0.0.1", "fe80::1", "169.254.8", ""] {
            assert_eq!(parse(other), None, "{other}");
        }
        let options = [(OPTION.to_owned(), "169.254.8.8,169.254.9.9".to_owned())].into();
        assert_eq!((of(&options).len(), of(&BTreeMap::new()).len()), (2, 0));
    }
}
