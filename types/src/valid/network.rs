//! Checks of networks and address pools.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::{Invalid, invalid, labels, no_nul, object_name};
use crate::cluster::ClusterSpec;
use crate::network::{NetworkConfig, NetworkDriver, NetworkSpec, SubnetSpec};

/// Names of the networks that every node has by default. No other network may have them.
pub const PREDEFINED: [&str; 3] = ["bridge", "host", "none"];
/// Longest prefix of an IPv4 subnet: gateway, virtual address and tasks need eight addresses (also Docker Swarm's limit
/// for subnets from its pools).
pub const LONGEST_PREFIX_V4: u8 = 29;
/// Longest prefix of an IPv6 subnet.
pub const LONGEST_PREFIX_V6: u8 = 125;
/// Shortest prefix of IPv4 and IPv6 subnets.
pub const SHORTEST_PREFIX: u8 = 8;
/// Range of the MTU in bytes: from the packet size that IPv4 requires (RFC 791) to the maximum of the length field.
pub const MTU: std::ops::RangeInclusive<u32> = 68..=65_535;
/// Minimum MTU of IPv6 (RFC 8200).
pub const LEAST_MTU_V6: u32 = 1280;
/// Range of UDP ports for VXLAN (Docker Swarm's).
pub const DATA_PATH_PORTS: std::ops::RangeInclusive<u16> = 1024..=49_151;

/// Checks the name of a network: the rules are those of services, and [`PREDEFINED`] names are rejected.
pub fn network_name(name: &str) -> Result<(), Invalid> {
    object_name(name)?;
    match PREDEFINED.contains(&name) {
        true => invalid("name", format!("`{name}` is a pre-defined network")),
        false => Ok(()),
    }
}

/// Checks the spec of a network.
pub fn network(spec: &NetworkSpec) -> Result<(), Invalid> {
    network_name(&spec.annotations.name)?;
    labels("label", &spec.annotations.labels)?;
    if !spec.config_from.is_empty() {
        return from_nodes(spec);
    }
    driver(spec)?;
    ingress(spec)?;
    subnets(&spec.subnets)?;
    mtu(spec)
}

/// Checks a node's own settings for networks that take subnets and options from the node.
pub fn network_config(name: &str, config: &NetworkConfig) -> Result<(), Invalid> {
    network_name(name)?;
    options(NetworkDriver::Macvlan, &config.options)?;
    parent(&config.options)?;
    subnets(&config.subnets)
}

/// Checks a network that takes subnets and options from each node.
fn from_nodes(spec: &NetworkSpec) -> Result<(), Invalid> {
    network_name(&spec.config_from)?;
    let own = !spec.subnets.is_empty() || !spec.options.is_empty() || spec.ipv6 || spec.mtu != 0;
    match spec.driver {
        NetworkDriver::Overlay | NetworkDriver::Bridge => {
            invalid("config-from", "only macvlan networks support per-node configuration")
        }
        NetworkDriver::Macvlan if own => invalid(
            "config-from",
            "subnets and options come from the nodes: set them there with --config-only",
        ),
        NetworkDriver::Macvlan => ingress(spec),
    }
}

fn driver(spec: &NetworkSpec) -> Result<(), Invalid> {
    let driver = spec.driver.as_str();
    if spec.encrypted && spec.driver != NetworkDriver::Overlay {
        return invalid("opt", format!("encrypted: a {driver} network has nothing between nodes to encrypt"));
    }
    if spec.overlap && (spec.driver != NetworkDriver::Overlay || spec.ingress || spec.attachable) {
        return invalid(
            "opt",
            "overlap: only supported on overlay networks that are neither attachable nor ingress",
        );
    }
    options(spec.driver, &spec.options)?;
    match spec.driver {
        NetworkDriver::Macvlan => parent(&spec.options),
        NetworkDriver::Overlay | NetworkDriver::Bridge => Ok(()),
    }
}

fn parent(options: &BTreeMap<String, String>) -> Result<(), Invalid> {
    match options.contains_key("parent") {
        true => Ok(()),
        false => invalid("opt", "a macvlan network requires a parent interface, such as parent=eth0"),
    }
}

fn options(driver: NetworkDriver, options: &BTreeMap<String, String>) -> Result<(), Invalid> {
    for (key, value) in options {
        match (driver, key.as_str()) {
            (NetworkDriver::Macvlan, "parent") => device(value)?,
            // Docker's option for the mode that is always used.
            (NetworkDriver::Macvlan, "macvlan_mode") if value == "bridge" => {}
            _ => {
                let driver = driver.as_str();
                return invalid("opt", format!("{key}: a {driver} network has no such option"));
            }
        }
    }
    Ok(())
}

/// Checks the name of a network device by the kernel's rules (`dev_valid_name`).
fn device(name: &str) -> Result<(), Invalid> {
    let bad = |b: u8| b == b'/' || b == b':' || b.is_ascii_whitespace() || b.is_ascii_control();
    match name.is_empty() || name.len() > 15 || name == "." || name == ".." || name.bytes().any(bad) {
        true => invalid("opt", format!("parent: invalid interface name `{name}`")),
        false => Ok(()),
    }
}

fn ingress(spec: &NetworkSpec) -> Result<(), Invalid> {
    let refused = match spec.driver {
        _ if !spec.ingress => None,
        NetworkDriver::Bridge | NetworkDriver::Macvlan => Some("the ingress network must be an overlay"),
        NetworkDriver::Overlay if spec.internal => {
            Some("the ingress network carries inbound and outbound traffic: it cannot be internal")
        }
        NetworkDriver::Overlay if spec.attachable => Some("the ingress network cannot be attachable"),
        NetworkDriver::Overlay => None,
    };
    refused.map_or(Ok(()), |problem| invalid("ingress", problem))
}

fn subnets(subnets: &[SubnetSpec]) -> Result<(), Invalid> {
    for (i, one) in subnets.iter().enumerate() {
        subnet(one)?;
        for other in &subnets[..i] {
            if overlap(&one.subnet, &other.subnet) {
                return invalid("subnet", format!("{} and {} overlap", other.subnet, one.subnet));
            }
            if family(&one.subnet) == family(&other.subnet) {
                return invalid(
                    "subnet",
                    format!("{} and {}: only one per address family is allowed", other.subnet, one.subnet),
                );
            }
        }
    }
    Ok(())
}

fn subnet(spec: &SubnetSpec) -> Result<(), Invalid> {
    let net = spec.subnet;
    whole("subnet", &net)?;
    prefix("subnet", &net)?;
    usable("subnet", &net)?;
    if let Some(gateway) = spec.gateway {
        inside("gateway", &net, gateway)?;
    }
    if let Some(range) = &spec.range {
        whole("ip-range", range)?;
        if !net.contains(range) {
            return invalid("ip-range", format!("{range} is not within {net}"));
        }
    }
    let mut taken: BTreeSet<IpAddr> = spec.gateway.into_iter().collect();
    for (name, addr) in &spec.reserved {
        no_nul("aux-address", name)?;
        inside("aux-address", &net, *addr)?;
        if !taken.insert(*addr) {
            return invalid("aux-address", format!("{addr} is given twice"));
        }
    }
    match has_room(spec) {
        true => Ok(()),
        false => {
            let range = spec.range.unwrap_or(net);
            invalid("ip-range", format!("{range} has no address left for tasks"))
        }
    }
}

/// True if an address is left for tasks: other than the network's, the broadcast address, the gateway and reserved
/// ones.
fn has_room(spec: &SubnetSpec) -> bool {
    let range = spec.range.unwrap_or(spec.subnet);
    // The gateway is the first address unless the spec names another one.
    let gateway = spec.gateway.or_else(|| spec.subnet.hosts().next());
    let taken = |addr: &IpAddr| Some(*addr) == gateway || spec.reserved.values().any(|r| r == addr);
    let tries = spec.reserved.len().saturating_add(4);
    addresses(&range).take(tries).any(|addr| !taken(&addr) && is_host(&spec.subnet, addr))
}

/// Returns all addresses of a range, including the first and the last.
fn addresses(range: &IpNet) -> Box<dyn Iterator<Item = IpAddr>> {
    match *range {
        IpNet::V4(net) => {
            let (first, last) = (net.network().to_bits(), net.broadcast().to_bits());
            Box::new((first..=last).map(|bits| IpAddr::V4(bits.into())))
        }
        IpNet::V6(net) => {
            let (first, last) = (net.network().to_bits(), net.broadcast().to_bits());
            Box::new((first..=last).map(|bits| IpAddr::V6(bits.into())))
        }
    }
}

fn is_host(net: &IpNet, addr: IpAddr) -> bool {
    net.contains(&addr) && addr != net.network() && (addr.is_ipv6() || addr != net.broadcast())
}

fn inside(field: &str, net: &IpNet, addr: IpAddr) -> Result<(), Invalid> {
    match is_host(net, addr) {
        true => Ok(()),
        false if net.contains(&addr) => invalid(
            field,
            format!("{addr} is the first or the last address of {net}, which cannot be assigned to a host"),
        ),
        false => invalid(field, format!("{addr} is not within {net}")),
    }
}

/// Checks that a subnet has no host bits set (Docker's error message).
fn whole(field: &str, net: &IpNet) -> Result<(), Invalid> {
    match net.trunc() == *net {
        true => Ok(()),
        false => invalid(field, format!("{net}: it should be {}", net.trunc())),
    }
}

fn prefix(field: &str, net: &IpNet) -> Result<(), Invalid> {
    let longest = if family(net) == 4 { LONGEST_PREFIX_V4 } else { LONGEST_PREFIX_V6 };
    match net.prefix_len() {
        len if len > longest => {
            invalid(field, format!("{net} is too small: the prefix must be at most {longest} bits"))
        }
        len if len < SHORTEST_PREFIX => {
            invalid(field, format!("{net} is too large: the prefix must be at least {SHORTEST_PREFIX} bits"))
        }
        _ => Ok(()),
    }
}

/// Rejects ranges with a special meaning for every host, and the range of the cluster's own tunnels (240.0.0.0/4).
fn usable(field: &str, net: &IpNet) -> Result<(), Invalid> {
    let special = |text: &str| text.parse::<IpNet>().expect("a constant that is a subnet");
    for (other, what) in [
        (special("0.0.0.0/8"), "`this host`"),
        (special("127.0.0.0/8"), "loopback"),
        (special("169.254.0.0/16"), "link-local addresses"),
        (special("224.0.0.0/3"), "multicast and reserved addresses"),
        (special("::/8"), "loopback and embedded IPv4"),
        (special("fe80::/10"), "link-local addresses"),
        (special("ff00::/8"), "multicast"),
    ] {
        if overlap(net, &other) {
            return invalid(field, format!("{net} overlaps {other}, which is for {what}"));
        }
    }
    Ok(())
}

fn mtu(spec: &NetworkSpec) -> Result<(), Invalid> {
    if spec.mtu == 0 {
        return Ok(());
    }
    if !MTU.contains(&spec.mtu) {
        return invalid("opt", format!("mtu {}: must be from {} to {}", spec.mtu, MTU.start(), MTU.end()));
    }
    let ipv6 = spec.ipv6 || spec.subnets.iter().any(|s| family(&s.subnet) == 6);
    match ipv6 && spec.mtu < LEAST_MTU_V6 {
        true => invalid("opt", format!("mtu {}: IPv6 needs at least {LEAST_MTU_V6}", spec.mtu)),
        false => Ok(()),
    }
}

/// Checks the cluster settings for address pools.
pub(super) fn pools(spec: &ClusterSpec) -> Result<(), Invalid> {
    let (field, size) = ("default-addr-pool", spec.subnet_size);
    if !(1..=LONGEST_PREFIX_V4).contains(&size) {
        return invalid(
            "default-addr-pool-mask-length",
            format!("subnet size is out of range: {size} (1 to {LONGEST_PREFIX_V4})"),
        );
    }
    if spec.address_pools.is_empty() {
        return invalid(field, "at least one is required");
    }
    for (i, pool) in spec.address_pools.iter().enumerate() {
        whole(field, pool)?;
        usable(field, pool)?;
        if pool.prefix_len() < SHORTEST_PREFIX {
            return invalid(
                field,
                format!("{pool} is too large: the prefix must be at least {SHORTEST_PREFIX} bits"),
            );
        }
        // IPv6 subnets always have 64 host bits, whatever the size of IPv4 subnets.
        let longest = if family(pool) == 4 { size } else { 64 };
        if pool.prefix_len() > longest {
            return invalid(field, format!("{pool}: subnet size is too small for pool: {longest}"));
        }
        if let Some(other) = spec.address_pools[..i].iter().find(|other| overlap(pool, other)) {
            return invalid(field, format!("{other} and {pool} overlap"));
        }
    }
    Ok(())
}

/// Checks the UDP port of VXLAN.
pub(super) fn data_path_port(port: u16) -> Result<(), Invalid> {
    let field = "data-path-port";
    if !DATA_PATH_PORTS.contains(&port) {
        return invalid(field, format!("{port} is not in the range 1024 to 49151"));
    }
    Ok(())
}

fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

fn family(net: &IpNet) -> u8 {
    match net {
        IpNet::V4(_) => 4,
        IpNet::V6(_) => 6,
    }
}

#[cfg(test)]
mod tests;
