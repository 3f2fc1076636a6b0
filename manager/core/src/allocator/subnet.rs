//! Subnet: the address space and the VXLAN identifier of a new network.
//!
//! Reads:   the cluster's pools, all networks, the nodes' addresses, the prefixes that their hosts use.
//! Writes:  nothing.
//! Never:   gives two networks overlapping subnets unless requested; chooses a subnet with a node's own address.
//! Start:   [`subnets`], [`next_vni`].

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use swarm_types::cluster::ClusterSpec;
use swarm_types::defaults;
use swarm_types::hash::fnv;
use swarm_types::id::{ClusterId, IdSource, NetworkId, Seed};
use swarm_types::network::site::{self, SitePrefix, overlap};
use swarm_types::network::{Network, NetworkDriver, NetworkSpec, Subnet, SubnetSpec};

use super::address::{addr_of, number};
use super::range::RangeSet;
use crate::store::View;

/// Prefix length of IPv6 subnets.
const V6_SIZE: u8 = 64;
/// Shortest prefix that a network gets for its services, so that a few stacks cannot take the whole pool.
const LARGEST_SIZE: u8 = 18;
/// Prefix length of the usual private network of a cloud.
const SURROUNDINGS_SIZE: u8 = 16;
/// The largest VXLAN network identifier: 24 bits.
const LAST_VNI: u32 = (1 << 24) - 1;

/// Reason why a network gets no subnet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoSubnet {
    /// The requested subnet is not free.
    #[error(
        "subnet {requested} overlaps with subnet {other} of network {network}: choose a different subnet, \
         or pass --opt overlap if no service will use both"
    )]
    Overlaps {
        /// Requested subnet.
        requested: IpNet,
        /// Existing subnet that overlaps.
        other: IpNet,
        /// Name of the network with the existing subnet.
        network: String,
    },
    /// All network identifiers are in use.
    #[error("no VXLAN network identifier is free")]
    NoNumber,
    /// No subnet is left in the pools.
    #[error(
        "no free subnet of {size} bits in the address pools ({pools}): specify --subnet, or remove networks"
    )]
    Exhausted {
        /// Prefix length.
        size: u8,
        /// All address pools.
        pools: String,
    },
}

/// Returns a free VXLAN identifier; none if there are 16 million networks. The search starts at a hash of the new
/// network's id, so that the identifier of a network that was just removed is not reused: its packets may still be in
/// transit. Docker assigns the lowest identifiers, and may run on the same hosts, or in virtual machines on them.
pub fn next_vni(view: &View, id: &NetworkId) -> Option<u32> {
    let mut used = RangeSet::default();
    view.networks().filter(|n| n.vni != 0).for_each(|n| used.insert(n.vni.into()));
    let (first, last) = (u64::from(defaults::FIRST_VNI), u64::from(LAST_VNI));
    let begin = first + fnv(id.as_str().as_bytes()) % (last - first + 1);
    let free = used
        .lowest_free(begin.into(), last.into())
        .or_else(|| used.lowest_free(first.into(), last.into()))?;
    u32::try_from(free).ok()
}

/// Creates a network with its VXLAN identifier and subnets. `size`: the prefix length that its services need.
///
/// # Errors
/// Returns [`NoSubnet`] if no identifier or subnet is free.
pub fn network(view: &View, id: NetworkId, spec: NetworkSpec, size: Option<u8>) -> Result<Network, NoSubnet> {
    let vni = match spec.driver {
        NetworkDriver::Overlay => next_vni(view, &id).ok_or(NoSubnet::NoNumber)?,
        NetworkDriver::Bridge | NetworkDriver::Macvlan => 0,
    };
    Ok(Network { id, vni, subnets: subnets(view, &spec, size)?, spec, ..Network::default() })
}

/// Creates the ingress network of a new cluster. Its id follows from the cluster's.
///
/// # Errors
/// Returns [`NoSubnet`] if no identifier or subnet is free.
pub fn ingress(view: &View, cluster: ClusterId) -> Result<Network, NoSubnet> {
    let mut spec = NetworkSpec { ingress: true, ipv6: true, ..NetworkSpec::default() };
    spec.annotations.name = "ingress".into();
    let id = IdSource::new(Seed(fnv(cluster.as_str().as_bytes()))).next_id();
    network(view, id.into(), spec, None)
}

/// Returns the subnets of a new network: the requested ones, and one from the pools for each other address family that
/// the network should have. IPv4 first.
fn subnets(view: &View, spec: &NetworkSpec, size: Option<u8>) -> Result<Vec<Subnet>, NoSubnet> {
    let of = |v4: bool| spec.subnets.iter().find(move |s| s.subnet.addr().is_ipv4() == v4);
    let mut all = Vec::new();
    for (v4, wanted) in [(true, true), (false, spec.ipv6)] {
        match of(v4) {
            Some(requested) => {
                overlaps(view, spec, &requested.subnet)?;
                all.push(made_of(requested));
            }
            // On macvlan the addresses belong to the physical network, so none are chosen.
            None if spec.driver == NetworkDriver::Macvlan || !wanted => {}
            None => all.push(plain(if v4 { from_pools_v4(view, spec, size)? } else { from_pools_v6(view)? })),
        }
    }
    Ok(all)
}

fn made_of(requested: &SubnetSpec) -> Subnet {
    Subnet {
        gateway: requested.gateway.unwrap_or_else(|| first(&requested.subnet)),
        range: requested.range.unwrap_or(requested.subnet),
        reserved: requested.reserved.values().copied().collect(),
        net: requested.subnet,
    }
}

fn plain(net: IpNet) -> Subnet {
    Subnet { gateway: first(&net), range: net, reserved: Vec::new(), net }
}

fn first(net: &IpNet) -> IpAddr {
    addr_of(number(net.network()).saturating_add(1), net).unwrap_or(net.network())
}

fn overlaps(view: &View, spec: &NetworkSpec, requested: &IpNet) -> Result<(), NoSubnet> {
    for network in view.networks().filter(|other| !spec.may_overlap(&other.spec)) {
        if let Some(other) = network.subnets.iter().find(|s| overlap(&s.net, requested)) {
            let name = network.spec.annotations.name.clone();
            return Err(NoSubnet::Overlaps { requested: *requested, other: other.net, network: name });
        }
    }
    Ok(())
}

fn settings(view: &View) -> ClusterSpec {
    view.cluster().map(|c| c.spec.clone()).unwrap_or_default()
}

/// Degree to which new subnets avoid the prefixes that hosts use.
#[derive(Debug, Clone, Copy)]
struct Care {
    /// True to avoid all prefixes, and not only the addresses of hosts and resolvers. A site may route the whole pool elsewhere
    /// (such as 10.0.0.0/8) and use little of it.
    avoids_prefixes: bool,
    /// True to avoid the /16 around those addresses. A host knows only its own subnet of a cloud's network, and reaches the others by
    /// its default route.
    avoids_surroundings: bool,
}

/// Chooses a subnet with as much care as leaves one.
fn careful(may_avoid_surroundings: bool, choose: impl Fn(Care) -> Option<IpNet>) -> Option<IpNet> {
    let surroundings: &[bool] = if may_avoid_surroundings { &[true, false] } else { &[false] };
    [true, false].into_iter().find_map(|avoids_prefixes| {
        surroundings
            .iter()
            .find_map(|&avoids_surroundings| choose(Care { avoids_prefixes, avoids_surroundings }))
    })
}

fn from_pools_v4(view: &View, spec: &NetworkSpec, size: Option<u8>) -> Result<IpNet, NoSubnet> {
    let settings = settings(view);
    let usual = settings.address_pools == [defaults::address_pool()];
    let pools = || settings.address_pools.iter().filter(|pool| pool.addr().is_ipv4());
    // A mask length that the cluster was given holds for all networks.
    let size = size.filter(|_| settings.subnet_size == defaults::SUBNET_SIZE);
    let largest = size.map_or(settings.subnet_size, |size| size.clamp(LARGEST_SIZE, settings.subnet_size));
    // A pool that the user has chosen is meant to be used, also beside the hosts.
    let chosen = careful(usual, |care| {
        if spec.ingress {
            let used = used(view, true, &[IpNet::V4(defaults::tunnel_net())], care);
            let usually = Some(defaults::ingress_subnet()).filter(|net| usual && is_free(&used, net));
            let mut largest: Vec<_> = pools().collect();
            largest.sort_by_key(|pool| pool.prefix_len());
            let mut blocks =
                largest.iter().filter_map(|pool| last_block(&used, pool, settings.ingress_size(pool)));
            if let Some(net) = usually.or_else(|| blocks.next()) {
                return Some(net);
            }
        }
        let used = used(view, true, &[IpNet::V4(defaults::tunnel_net()), defaults::ingress_subnet()], care);
        (largest..=settings.subnet_size)
            .find_map(|size| pools().find_map(|pool| free_block(&used, pool, size)))
    });
    chosen.ok_or_else(|| exhausted(settings.subnet_size, pools()))
}

/// Returns the IPv4 and IPv6 pools from which subnets are chosen.
pub(crate) fn address_pools(view: &View) -> Vec<IpNet> {
    let mut pools = settings(view).address_pools;
    if pools.iter().all(|pool| pool.addr().is_ipv4()) {
        pools.push(unique_local(view.cluster().map_or(ClusterId::default(), |c| c.id)));
    }
    pools
}

fn from_pools_v6(view: &View) -> Result<IpNet, NoSubnet> {
    let pools: Vec<IpNet> = address_pools(view).into_iter().filter(|pool| pool.addr().is_ipv6()).collect();
    let chosen = careful(false, |care| {
        let used = used(view, false, &[], care);
        pools.iter().find_map(|pool| free_block(&used, pool, V6_SIZE))
    });
    chosen.ok_or_else(|| exhausted(V6_SIZE, pools.iter()))
}

fn exhausted<'a>(size: u8, pools: impl Iterator<Item = &'a IpNet>) -> NoSubnet {
    let pools: Vec<String> = pools.map(ToString::to_string).collect();
    NoSubnet::Exhausted { size, pools: pools.join(", ") }
}

/// Returns the cluster's own /48 of unique local addresses (RFC 4193): its 40 random bits are a hash of the cluster's
/// id, which is random.
fn unique_local(cluster: ClusterId) -> IpNet {
    let random = fnv(cluster.as_str().as_bytes()) >> 24;
    let bits = (0xfd_u128 << 120) | (u128::from(random) << 80);
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::from_bits(bits), 48))
}

/// Returns the prefixes that new subnets must avoid: those of networks, `others`, the nodes' own addresses, and the
/// prefixes that their hosts use.
fn used(view: &View, v4: bool, others: &[IpNet], care: Care) -> RangeSet {
    let networks = view.networks().flat_map(|n| n.subnets.iter().map(|s| s.net));
    let mut nets: BTreeSet<IpNet> = networks.chain(others.iter().copied()).collect();
    for node in view.nodes() {
        let site = &node.description.network.site;
        for addr in site::own_addrs(node).chain(site.iter().filter_map(SitePrefix::certain)) {
            let around = IpNet::new(addr, SURROUNDINGS_SIZE).ok().filter(|_| care.avoids_surroundings);
            nets.insert(around.map_or(addr.into(), |net| net.trunc()));
        }
        if care.avoids_prefixes {
            nets.extend(site.iter().map(SitePrefix::whole));
        }
    }
    let mut used = RangeSet::default();
    for net in nets.iter().filter(|net| net.addr().is_ipv4() == v4) {
        used.insert_all(number(net.network()), number(net.broadcast()));
    }
    used
}

fn is_free(used: &RangeSet, net: &IpNet) -> bool {
    used.last_overlap(number(net.network()), number(net.broadcast())).is_none()
}

/// Returns the highest free block of `size` in `pool`, which is far from the blocks that networks get.
fn last_block(used: &RangeSet, pool: &IpNet, size: u8) -> Option<IpNet> {
    let mut blocks: Vec<IpNet> = pool.subnets(size).ok()?.collect();
    blocks.reverse();
    blocks.into_iter().find(|block| is_free(used, block))
}

/// Returns the lowest free block of `size` in `pool`.
fn free_block(used: &RangeSet, pool: &IpNet, size: u8) -> Option<IpNet> {
    let width = if pool.addr().is_ipv4() { 32 } else { 128 };
    let block = 1u128 << (width - u32::from(size).min(width));
    let (mut at, last) = (number(pool.network()), number(pool.broadcast()));
    if pool.prefix_len() > size {
        return None;
    }
    while at <= last {
        let end = at + (block - 1);
        match used.last_overlap(at, end) {
            None => return IpNet::new(addr_of(at, pool)?, size).ok(),
            Some(taken) => at = (taken / block).checked_add(1)?.checked_mul(block)?,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn net(text: &str) -> IpNet {
        text.parse().unwrap()
    }

    #[test]
    fn blocks_come_one_after_the_other_and_fill_gaps() {
        let (pool, mut used) = (net("20.20.0.0/16"), RangeSet::default());
        let mut got = Vec::new();
        for _ in 0..3 {
            let block = free_block(&used, &pool, 24).unwrap();
            used.insert_all(number(block.network()), number(block.broadcast()));
            got.push(block.to_string());
        }
        assert_eq!(got, ["20.20.0.0/24", "20.20.1.0/24", "20.20.2.0/24"]);
        let mut used = RangeSet::default();
        used.insert(number("20.20.0.77".parse().unwrap()));
        assert_eq!(free_block(&used, &pool, 24), Some(net("20.20.1.0/24")), "a node has that address");
        used.insert_all(number("20.20.0.0".parse().unwrap()), number("20.20.255.0".parse().unwrap()));
        assert_eq!(free_block(&used, &pool, 24), None);
        assert_eq!(free_block(&used, &pool, 8), None, "larger than the pool");
        assert_eq!(free_block(&RangeSet::default(), &net("255.255.0.0/16"), 16), Some(net("255.255.0.0/16")));
    }

    #[test]
    fn each_cluster_has_its_own_local_addresses() {
        let (a, b) = (unique_local("a".into()), unique_local("b".into()));
        assert_ne!(a, b);
        assert!(net("fd00::/8").contains(&a) && a.prefix_len() == 48);
    }
}
