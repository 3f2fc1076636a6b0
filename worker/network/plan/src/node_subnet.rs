//! Node subnet: subnets and addresses of the networks that a node has alone.
//!
//! Reads:   the requested settings, the node's other networks, the addresses that its host uses.
//! Writes:  nothing: returns plain values, or the reason for a refusal.
//! Never:   chooses a subnet with an address of the host.
//! Start:   [`subnets`], [`default_bridge`], [`free`].

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_types::hash::fnv;
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::{BRIDGE, bridge};
use swarm_types::network::site::{SitePrefix, hidden, overlap};
use swarm_types::network::{Network, NetworkDriver, NetworkSpec, Subnet, SubnetSpec};

use super::address::Version;

/// Option with which a network has no IPv4.
pub const IPV4: &str = "com.docker.network.enable_ipv4";

/// True unless the user wants a network without IPv4.
pub(crate) fn has_ipv4(spec: &NetworkSpec) -> bool {
    spec.options.get(IPV4).is_none_or(|value| !matches!(value.as_str(), "false" | "0"))
}

/// Reason why a network cannot have the requested subnet, in Docker's words.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    /// The settings contradict each other, or are not supported.
    #[error("{0}")]
    Invalid(String),
    /// The addresses are in use.
    #[error("{0}")]
    Taken(String),
}

/// Returns the subnets from which Docker chooses, in Docker's order.
fn pools() -> impl Iterator<Item = Ipv4Net> {
    let large = (17..=31).map(|second| Ipv4Net::new_assert(Ipv4Addr::new(172, second, 0, 0), 16));
    large.chain((0..16).map(|n| Ipv4Net::new_assert(Ipv4Addr::new(192, 168, n * 16, 0), 20)))
}

/// Returns the first subnet of the pools that overlaps with no other network and with nothing that the host uses. If the
/// host has routes to all of them, it has no address or name server in the subnet at least.
fn choose(others: &[IpNet], site: &[SitePrefix]) -> Option<Ipv4Net> {
    let is_left = |net: &Ipv4Net| !others.iter().any(|other| overlap(&IpNet::V4(*net), other));
    let is_unused = |net: &Ipv4Net| hidden(&IpNet::V4(*net), site).next().is_none();
    let left: Vec<Ipv4Net> = pools().filter(is_left).collect();
    let unused = left.iter().find(|net| is_unused(net));
    unused.or_else(|| left.iter().find(|net| certain(&IpNet::V4(**net), site).is_none())).copied()
}

/// Returns an address or name server of the host in this subnet.
fn certain(net: &IpNet, site: &[SitePrefix]) -> Option<SitePrefix> {
    site.iter().copied().find(|prefix| prefix.certain().is_some_and(|addr| net.contains(&addr)))
}

/// Returns the subnets of a new network: one of IPv4, and one of IPv6 if the user wants it. `others`: subnets of other
/// networks in the host's namespace.
///
/// # Errors
/// A requested subnet is invalid or in use, or none is left.
pub fn subnets(
    id: NetworkId,
    spec: &NetworkSpec,
    others: &[IpNet],
    site: &[SitePrefix],
) -> Result<Vec<Subnet>, Unfit> {
    let mut all = Vec::new();
    for version in Version::BOTH {
        let mut requests =
            spec.subnets.iter().filter(|request| Version::of(request.subnet.addr()) == version);
        let subnet = match (requests.next(), version) {
            (Some(request), Version::V4) if !has_ipv4(spec) => {
                return Err(Unfit::Invalid(format!(
                    "invalid subnet {}: IPv4 is disabled (--ipv4=false)",
                    request.subnet
                )));
            }
            (None, Version::V4) if !has_ipv4(spec) => continue,
            (Some(request), _) => wanted(request, others, site)?,
            (None, Version::V4) => whole(choose(others, site).ok_or_else(none_left)?.into()),
            (None, Version::V6) if spec.ipv6 => whole(unique_local(id).into()),
            (None, Version::V6) => continue,
        };
        if requests.next().is_some() {
            return Err(Unfit::Taken("bridge driver doesn't support multiple subnets".into()));
        }
        all.push(subnet);
    }
    match all.is_empty() {
        true => Err(Unfit::Invalid("IPv4 or IPv6 must be enabled".into())),
        false => Ok(all),
    }
}

fn none_left() -> Unfit {
    Unfit::Invalid("all predefined address pools have been fully subnetted".into())
}

/// Returns a subnet that no other network has, in all probability (RFC 4193).
fn unique_local(id: NetworkId) -> Ipv6Net {
    let random = fnv(id.as_str().as_bytes()) >> 8;
    let high = (0xfd << 56) | random;
    Ipv6Net::new_assert(Ipv6Addr::from_bits(u128::from(high) << 64), 64)
}

fn wanted(request: &SubnetSpec, others: &[IpNet], site: &[SitePrefix]) -> Result<Subnet, Unfit> {
    let (net, mut faults) = (request.subnet, Vec::new());
    if net != net.trunc() {
        faults.push(format!("invalid subnet {net}: it should be {}", net.trunc()));
    }
    if net.prefix_len() + 2 > net.max_prefix_len() {
        faults.push(format!("invalid subnet {net}: it has no address for a container"));
    }
    if let Some(range) = request.range.filter(|range| !net.contains(range)) {
        faults.push(format!("invalid ip-range {range}: parent subnet {net} doesn't contain ip-range"));
    }
    let named = request.reserved.iter().map(|(name, addr)| (format!("auxiliary address {name}"), *addr));
    for (what, addr) in
        request.gateway.map(|addr| ("gateway address".to_owned(), addr)).into_iter().chain(named)
    {
        if !net.contains(&addr) {
            faults.push(format!("invalid {what} {addr}: parent subnet {net} doesn't contain this address"));
        }
    }
    if !faults.is_empty() {
        return Err(Unfit::Invalid(format!("invalid network config:\n{}", faults.join("\n"))));
    }
    if others.iter().any(|other| overlap(&net, other)) {
        return Err(Unfit::Taken("Pool overlaps with other one on this address space".into()));
    }
    if let Some(own) = certain(&net, site) {
        return Err(Unfit::Taken(format!(
            "subnet {net} contains {own}, which this host uses and would lose: choose another --subnet"
        )));
    }
    let range = request.range.unwrap_or(net);
    let gateway = request.gateway.unwrap_or_else(|| first(&range, &net));
    let reserved = request.reserved.values().copied().collect();
    Ok(Subnet { net, gateway, range, reserved })
}

fn whole(net: IpNet) -> Subnet {
    Subnet { net, gateway: first(&net, &net), range: net, reserved: Vec::new() }
}

/// Returns the first address of a range that is not the subnet's own.
fn first(range: &IpNet, net: &IpNet) -> IpAddr {
    let own = range.network();
    let next = if own == net.network() { addr(bits(own) + 1, Version::of(own)) } else { None };
    next.unwrap_or(own)
}

fn bits(addr: IpAddr) -> u128 {
    match addr {
        IpAddr::V4(addr) => addr.to_bits().into(),
        IpAddr::V6(addr) => addr.to_bits(),
    }
}

fn addr(bits: u128, version: Version) -> Option<IpAddr> {
    match version {
        Version::V4 => u32::try_from(bits).ok().map(|bits| Ipv4Addr::from_bits(bits).into()),
        Version::V6 => Some(Ipv6Addr::from_bits(bits).into()),
    }
}

/// Returns the default bridge. `current`: an address of a container on it, whose subnet it keeps.
pub fn default_bridge(current: Option<IpAddr>, others: &[IpNet], site: &[SitePrefix]) -> Network {
    let kept = current.and_then(|addr| pools().find(|net| IpNet::V4(*net).contains(&addr)));
    let net = kept.or_else(|| choose(others, site)).map(IpNet::V4);
    let mut spec = NetworkSpec { driver: NetworkDriver::Bridge, encrypted: false, ..NetworkSpec::default() };
    spec.annotations.name = BRIDGE.into();
    Network { id: bridge(), spec, subnets: net.map(whole).into_iter().collect(), ..Network::default() }
}

/// Returns an address for one more container, after the one that was assigned last: clients may still connect to an address
/// that was released recently. `last`: the last addresses of the network, of both versions.
pub fn free(subnet: &Subnet, taken: &BTreeSet<IpAddr>, last: &[IpAddr]) -> Option<IpAddr> {
    let version = Version::of(subnet.gateway);
    let (low, high) = (bits(subnet.range.network()), bits(subnet.range.broadcast()));
    let last = last.iter().find(|last| subnet.range.contains(*last));
    let from = last.map_or(low, |last| bits(*last).saturating_add(1));
    let is_free = |addr: &IpAddr| !taken.contains(addr) && is_assignable(subnet, *addr);
    (from..=high).chain(low..from).filter_map(|bits| addr(bits, version)).find(is_free)
}

/// True for an address of the subnet that a container may have.
fn is_assignable(subnet: &Subnet, addr: IpAddr) -> bool {
    let net = subnet.net;
    let own = [net.network(), net.broadcast(), subnet.gateway];
    net.contains(&addr) && !own.contains(&addr) && !subnet.reserved.contains(&addr)
}

/// Checks an address that the user has chosen for a container.
///
/// # Errors
/// It is in use, or the network does not have it.
pub fn chosen(network: &Network, taken: &BTreeSet<IpAddr>, addr: IpAddr) -> Result<(), String> {
    let name = &network.spec.annotations.name;
    let is_configured = |request: &SubnetSpec| Version::of(request.subnet.addr()) == Version::of(addr);
    if !network.spec.subnets.iter().any(is_configured) {
        return Err(
            "user specified IP address is supported only when connecting to networks with user configured subnets"
                .into(),
        );
    }
    if taken.contains(&addr) {
        return Err(format!("Address already in use: {addr} on network {name}"));
    }
    match network.subnets.iter().any(|subnet| is_assignable(subnet, addr)) {
        true => Ok(()),
        false => Err(format!("network {name} has no address {addr} for a container")),
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::network::site::SiteKind;

    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().unwrap()
    }

    fn at(kind: SiteKind, text: &str) -> SitePrefix {
        SitePrefix { kind, net: net(text) }
    }

    fn made(spec: &NetworkSpec, others: &[IpNet], site: &[SitePrefix]) -> Result<Vec<Subnet>, Unfit> {
        subnets("aaaaaaaaaaaaaaaaaaaaaaaa".into(), spec, others, site)
    }

    fn requesting(text: &str, gateway: Option<&str>, range: Option<&str>) -> NetworkSpec {
        let request = SubnetSpec {
            subnet: net(text),
            gateway: gateway.map(|addr| addr.parse().unwrap()),
            range: range.map(net),
            reserved: Default::default(),
        };
        NetworkSpec { subnets: vec![request], ..NetworkSpec::default() }
    }

    #[test]
    fn a_subnet_avoids_the_host_and_other_networks() {
        let site = [at(SiteKind::Address, "172.18.0.7/16"), at(SiteKind::Route, "172.19.0.0/16")];
        let chosen = |others: &[IpNet], site: &[SitePrefix]| {
            made(&NetworkSpec::default(), others, site).map(|subnets| subnets[0].net.to_string())
        };
        assert_eq!(chosen(&[], &site), Ok("172.17.0.0/16".into()));
        assert_eq!(chosen(&[net("172.17.0.0/16")], &site), Ok("172.20.0.0/16".into()));
        let all = [at(SiteKind::Route, "0.0.0.0/1"), at(SiteKind::Route, "128.0.0.0/1"), site[0]];
        assert_eq!(chosen(&[net("172.17.0.0/16")], &all), Ok("172.19.0.0/16".into()), "routes alone");
        let none = chosen(&[net("172.16.0.0/12"), net("192.168.0.0/16")], &site).unwrap_err();
        assert_eq!(none.to_string(), "all predefined address pools have been fully subnetted");
    }

    #[test]
    fn a_requested_subnet_is_checked() {
        let site = [at(SiteKind::Address, "192.0.2.7/24")];
        let made =
            |spec: &NetworkSpec| made(spec, &[net("172.17.0.0/16")], &site).map(|mut all| all.remove(0));
        let plain = made(&requesting("10.6.0.0/24", None, None)).unwrap();
        assert_eq!((plain.gateway, plain.range), ([10, 6, 0, 1].into(), plain.net));
        let part = made(&requesting("10.6.0.0/24", None, Some("10.6.0.128/25"))).unwrap();
        assert_eq!(part.gateway, IpAddr::from([10, 6, 0, 128]), "as in Docker");
        for (spec, why) in [
            (requesting("10.6.0.9/24", None, None), "it should be 10.6.0.0/24"),
            (requesting("10.6.0.0/24", Some("10.7.0.1"), None), "invalid gateway address 10.7.0.1"),
            (requesting("10.6.0.0/24", None, Some("10.7.0.0/25")), "invalid ip-range"),
            (requesting("172.17.4.0/24", None, None), "Pool overlaps"),
            (requesting("192.0.2.0/24", None, None), "address 192.0.2.7/24, which this host uses"),
            (requesting("10.6.0.0/31", None, None), "no address for a container"),
            (requesting("fd00::/64", Some("fd01::1"), None), "invalid gateway address fd01::1"),
        ] {
            let refused = made(&spec).unwrap_err().to_string();
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn a_network_with_ipv6_has_a_subnet_of_each_version() {
        let both = made(&NetworkSpec { ipv6: true, ..NetworkSpec::default() }, &[], &[]).unwrap();
        let [v4, v6] = both.as_slice() else { panic!("{both:?}") };
        assert_eq!((v4.net, v6.net.prefix_len()), (net("172.17.0.0/16"), 64));
        assert!(v6.net.to_string().starts_with("fd"), "{v6:?}");
        let (first, last) = (free(v6, &[].into(), &[]).unwrap(), free(v4, &[].into(), &[]).unwrap());
        assert!(first.to_string().ends_with("::2"), "{first}");
        let next = free(v6, &[first].into(), &[last, first]).unwrap();
        assert!(next.to_string().ends_with("::3"), "{next}");
        let mut three = requesting("10.6.0.0/24", None, None);
        three.subnets.extend(requesting("10.7.0.0/24", None, None).subnets);
        assert!(made(&three, &[], &[]).unwrap_err().to_string().contains("multiple subnets"));
    }

    #[test]
    fn a_network_may_have_ipv6_only() {
        let options = [(IPV4.to_owned(), "false".to_owned())];
        let without = |ipv6| NetworkSpec { ipv6, options: options.clone().into(), ..NetworkSpec::default() };
        let only = made(&without(true), &[], &[]).unwrap();
        assert!(only.len() == 1 && only[0].gateway.is_ipv6(), "{only:?}");
        assert!(made(&without(false), &[], &[]).unwrap_err().to_string().contains("must be enabled"));
        let both = NetworkSpec { subnets: requesting("10.6.0.0/24", None, None).subnets, ..without(true) };
        assert!(made(&both, &[], &[]).unwrap_err().to_string().contains("IPv4 is disabled"));
    }

    #[test]
    fn addresses_come_one_after_the_other() {
        let subnet = made(&requesting("10.6.0.0/29", None, None), &[], &[]).unwrap().remove(0);
        let taken = [[10, 6, 0, 2], [10, 6, 0, 4]].map(IpAddr::from).into();
        let next = |last: Option<u8>| {
            let last: Vec<IpAddr> = last.into_iter().map(|last| [10, 6, 0, last].into()).collect();
            free(&subnet, &taken, &last)
        };
        assert_eq!(next(None), Some([10, 6, 0, 3].into()));
        assert_eq!(next(Some(3)), Some([10, 6, 0, 5].into()));
        assert_eq!(
            next(Some(6)),
            Some([10, 6, 0, 3].into()),
            "neither the broadcast address nor the gateway"
        );
        let all = (0..8).map(|last| IpAddr::from([10, 6, 0, last])).collect();
        assert_eq!(free(&subnet, &all, &[]), None);
    }

    #[test]
    fn a_chosen_address_is_checked() {
        let spec = requesting("10.6.0.0/24", None, Some("10.6.0.128/25"));
        let subnets = made(&spec, &[], &[]).unwrap();
        let network = Network { spec, subnets, ..Network::default() };
        let taken = [IpAddr::from([10, 6, 0, 9])].into();
        let check = |last: u8| chosen(&network, &taken, [10, 6, 0, last].into());
        assert_eq!(check(10), Ok(()), "also outside of the range");
        assert!(check(9).unwrap_err().contains("Address already in use"));
        assert!(check(128).is_err(), "the gateway");
        let automatic = Network { subnets: network.subnets.clone(), ..Network::default() };
        assert!(
            chosen(&automatic, &taken, [10, 6, 0, 10].into())
                .unwrap_err()
                .contains("user configured subnets")
        );
    }

    #[test]
    fn the_default_bridge_stays_where_its_containers_are() {
        let site = [at(SiteKind::Address, "172.17.0.1/16")];
        let subnet = |current| default_bridge(current, &[], &site).subnets[0].net;
        assert_eq!(subnet(None), net("172.18.0.0/16"));
        assert_eq!(subnet(Some([172, 17, 0, 4].into())), net("172.17.0.0/16"));
    }
}
