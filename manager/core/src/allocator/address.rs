//! Address: the addresses in use on each network, their owners, and the end of their quarantine.
//!
//! Reads:   networks, nodes, services, tasks, as they change.
//! Writes:  only its own records.
//! Never:   counts an owner twice, whatever the order and number of events; keeps anything that the store does not
//!          contain.
//! Start:   [`Addresses`].
//!
//! Addresses of live tasks, services and nodes are in use. A released address stays in quarantine for a while: an ended
//! task that is still stored contains the time of its release; for all others [`Network::released`] does. After that,
//! an address is assigned again only when all others of its subnet have been ([`Network::last_given`]), as in Docker
//! Swarm: clients connect to addresses that they resolved long ago.
//!
//! A service that has as many addresses in quarantine as its network has free ones gets those of its own ended tasks at
//! once, so that a crash loop cannot use up the network. Clients that still connect to them reach the service that they
//! resolved.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use swarm_types::defaults;
use swarm_types::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_types::network::{Network, Subnet};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::range::RangeSet;
use crate::store::View;

/// Multiple to which the ends of quarantines are rounded up, so that many end at once.
const GRAIN_MS: u64 = 250;

/// Returns when an address released at `at` may be assigned again. `at` is the time of the decision; the owner keeps
/// the address until the commit, a moment later.
pub fn free_again(at: Timestamp) -> Timestamp {
    let end = at.plus(defaults::ADDRESS_QUARANTINE + Duration::from_millis(GRAIN_MS));
    Timestamp(end.0.div_ceil(GRAIN_MS).saturating_mul(GRAIN_MS))
}

/// Owner of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// A node, for its address on the ingress network.
    Node(NodeId),
    /// A service, for its virtual addresses.
    Service(ServiceId),
    /// A task, for its attachments.
    Task(TaskId),
    /// A node, for its standalone containers.
    Standalone(NodeId),
    /// A node, for the addresses of its host in the subnets of macvlan networks.
    Host(NodeId),
    /// No owner: the address was released.
    Released(NetworkId, IpAddr),
}

/// Addresses of one owner.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Hold {
    addrs: Vec<(NetworkId, IpAddr)>,
    /// End of the quarantine; none while the addresses are in use.
    until: Option<Timestamp>,
    /// Service whose task had the released addresses.
    by: Option<ServiceId>,
}

/// Records of one network.
#[derive(Debug, Clone, Default)]
struct Pool {
    network: Option<Arc<Network>>,
    used_v4: RangeSet,
    used_v6: RangeSet,
    /// Sizes of both sets.
    counts: [u128; 2],
    /// Number of further owners of an address that has more than one, such as an ended task and the task that has its
    /// address now.
    again: BTreeMap<IpAddr, u32>,
    /// Last assigned address of each family; the search for the next one starts above it.
    last_given: Vec<IpAddr>,
    /// Addresses in quarantine, by the service whose tasks had them, with the number of those tasks.
    left: BTreeMap<Option<ServiceId>, BTreeMap<IpAddr, u32>>,
}

/// Address records of all networks.
#[derive(Debug, Clone, Default)]
pub struct Addresses {
    pools: BTreeMap<NetworkId, Pool>,
    holds: BTreeMap<Owner, Hold>,
    ends: BTreeSet<(Timestamp, Owner)>,
    freed: BTreeSet<NetworkId>,
    taken: BTreeSet<NetworkId>,
}

/// Returns an address as a number.
pub fn number(addr: IpAddr) -> u128 {
    match addr {
        IpAddr::V4(v4) => u128::from(v4.to_bits()),
        IpAddr::V6(v6) => v6.to_bits(),
    }
}

/// Returns the address for a number, in the family of `like`.
pub fn addr_of(number: u128, like: &IpNet) -> Option<IpAddr> {
    match like {
        IpNet::V4(_) => Some(IpAddr::V4(u32::try_from(number).ok()?.into())),
        IpNet::V6(_) => Some(IpAddr::V6(number.into())),
    }
}

/// Returns the first and the last address for hosts of a subnet: without the network address, and in IPv4 without the
/// broadcast address.
fn hosts(net: &IpNet) -> (u128, u128) {
    let (first, last) = (number(net.network()), number(net.broadcast()));
    match net {
        IpNet::V4(_) => (first.saturating_add(1), last.saturating_sub(1)),
        IpNet::V6(_) => (first.saturating_add(1), last),
    }
}

/// Returns the first and the last address of a subnet that may be assigned.
fn range(subnet: &Subnet) -> (u128, u128) {
    let (first, last) = hosts(&subnet.net);
    (first.max(number(subnet.range.network())), last.min(number(subnet.range.broadcast())))
}

/// Returns the number of addresses of a subnet that may be assigned.
pub(super) fn capacity(subnet: &Subnet) -> u128 {
    let (first, last) = range(subnet);
    let kept: BTreeSet<u128> =
        subnet.reserved.iter().chain([&subnet.gateway]).map(|addr| number(*addr)).collect();
    let kept = kept.iter().filter(|kept| (first..=last).contains(kept)).count();
    last.saturating_add(1).saturating_sub(first).saturating_sub(kept as u128)
}

impl Pool {
    fn used(&mut self, addr: IpAddr) -> &mut RangeSet {
        if addr.is_ipv4() { &mut self.used_v4 } else { &mut self.used_v6 }
    }
    fn take(&mut self, addr: IpAddr) {
        let used = self.used(addr);
        if used.contains(number(addr)) {
            *self.again.entry(addr).or_default() += 1;
        } else {
            used.insert(number(addr));
            self.counts[usize::from(addr.is_ipv6())] += 1;
        }
    }
    /// Removes an owner of an address. Returns true if the address is free now.
    fn give(&mut self, addr: IpAddr) -> bool {
        match self.again.get_mut(&addr) {
            Some(1) => drop(self.again.remove(&addr)),
            Some(more) => *more -= 1,
            None => {
                self.used(addr).remove(number(addr));
                let count = &mut self.counts[usize::from(addr.is_ipv6())];
                *count = count.saturating_sub(1);
                return true;
            }
        }
        false
    }
    /// Returns the number after the last assigned address of a subnet.
    fn next(&self, subnet: &Subnet) -> Option<u128> {
        let last = self.last_given.iter().find(|addr| subnet.net.contains(*addr))?;
        number(*last).checked_add(1)
    }
    /// Returns the first free address above the last assigned one, or else from the start of the subnet.
    fn next_free(&self, subnet: &Subnet) -> Option<IpAddr> {
        let (first, last) = range(subnet);
        let used = if subnet.net.addr().is_ipv4() { &self.used_v4 } else { &self.used_v6 };
        let next = self.next(subnet).and_then(|next| used.lowest_free(next.max(first), last));
        addr_of(next.or_else(|| used.lowest_free(first, last))?, &subnet.net)
    }
    /// Returns the lowest address without an owner that tasks of `service` had last. Taking turns would renew every
    /// quarantine for ever.
    fn lowest_left_by(&self, service: ServiceId, subnet: &Subnet) -> Option<IpAddr> {
        let (first, last) = range(subnet);
        let (first, last) = (addr_of(first, &subnet.net)?, addr_of(last, &subnet.net)?);
        let mut left = self.left.get(&Some(service))?.range(first..).take_while(|(addr, _)| **addr <= last);
        left.find(|(addr, had)| self.is_released(addr, **had)).map(|(addr, _)| *addr)
    }
    /// Returns the address for a task of `service`. `families`: number of subnets of the network.
    fn next_for(&self, service: ServiceId, subnet: &Subnet, families: usize) -> Option<IpAddr> {
        let (first, last) = range(subnet);
        let used = self.counts[usize::from(subnet.net.addr().is_ipv6())];
        // Too low by the used addresses outside of the range, which only makes the reuse begin earlier.
        let free = last.saturating_add(1).saturating_sub(first).saturating_sub(used);
        let left = self.left.get(&Some(service)).map_or(0, BTreeMap::len).div_ceil(families);
        let own = (left as u128 >= free).then(|| self.lowest_left_by(service, subnet));
        own.flatten().or_else(|| self.next_free(subnet))
    }
    /// True if all recorded owners of the address have released it; `left` is the number of those that have.
    fn is_released(&self, addr: &IpAddr, left: u32) -> bool {
        self.again.get(addr).map_or(1, |more| more + 1) == left
    }
    /// True if no address of `subnet` is in quarantine, so that waiting alone frees none.
    fn is_full(&self, subnet: &Subnet) -> bool {
        let mut left = self.left.values().flatten();
        !left.any(|(addr, had)| subnet.range.contains(addr) && self.is_released(addr, *had))
    }
    /// True if the address has no owner, but is kept for the service whose tasks had it.
    fn is_left(&self, addr: IpAddr) -> bool {
        self.left.values().filter_map(|left| left.get(&addr)).any(|had| self.is_released(&addr, *had))
    }
    fn leave(&mut self, service: Option<ServiceId>, addr: IpAddr) {
        *self.left.entry(service).or_default().entry(addr).or_default() += 1;
    }
    fn forget(&mut self, service: Option<ServiceId>, addr: IpAddr) {
        let Some(left) = self.left.get_mut(&service) else { return };
        match left.get_mut(&addr) {
            Some(had) if *had > 1 => *had -= 1,
            _ => drop(left.remove(&addr)),
        }
        if left.is_empty() {
            self.left.remove(&service);
        }
    }
    fn is_empty(&self) -> bool {
        self.network.is_none() && self.used_v4 == RangeSet::default() && self.used_v6 == RangeSet::default()
    }
}

/// Returns the addresses of a network that are never assigned.
fn kept(network: &Network) -> impl Iterator<Item = IpAddr> {
    network.subnets.iter().flat_map(|s| std::iter::once(s.gateway).chain(s.reserved.iter().copied()))
}

impl Addresses {
    /// Adds, updates or removes a network.
    pub fn put_network(&mut self, id: NetworkId, network: Option<&Arc<Network>>) {
        let pool = self.pools.entry(id).or_default();
        let old = std::mem::replace(&mut pool.network, network.cloned());
        pool.last_given = network.map(|network| network.last_given.clone()).unwrap_or_default();
        if old.as_ref().map(|n| &n.subnets) != network.map(|n| &n.subnets) {
            for addr in old.iter().flat_map(|old| kept(old)) {
                pool.give(addr);
            }
            network.into_iter().flat_map(|new| kept(new)).for_each(|addr| pool.take(addr));
            self.freed.insert(id);
        }
        let (old, new) = (old.map(|n| n.released.clone()).unwrap_or_default(), network.map(|n| &n.released));
        for addr in old.keys().filter(|addr| !new.is_some_and(|new| new.contains_key(addr))) {
            self.set(Owner::Released(id, *addr), Hold::default());
        }
        for (addr, at) in new.into_iter().flatten() {
            let by = network.and_then(|network| network.released_by.get(addr)).copied();
            let hold = Hold { addrs: vec![(id, *addr)], until: Some(free_again(*at)), by };
            self.set(Owner::Released(id, *addr), hold);
        }
        if self.pools.get(&id).is_some_and(Pool::is_empty) {
            self.pools.remove(&id);
        }
    }

    /// Replaces the addresses of a task.
    pub fn put_task(&mut self, task: &Task) {
        let ended = task.status.state.is_terminal();
        let addrs = |a: &swarm_types::network::Attachment| {
            let network = a.network;
            a.addrs.clone().into_iter().map(move |addr| (network, addr))
        };
        let addrs: Vec<_> = task.attachments.iter().flat_map(addrs).collect();
        let until = ended.then(|| free_again(task.status.applied_at));
        self.set(Owner::Task(task.id), Hold { addrs, until, by: ended.then_some(task.service) });
    }

    /// Replaces the addresses of an owner other than a task; an empty list removes the owner.
    pub fn put(&mut self, owner: Owner, addrs: Vec<(NetworkId, IpAddr)>) {
        self.set(owner, Hold { addrs, until: None, by: None });
    }

    fn set(&mut self, owner: Owner, hold: Hold) {
        let before = match self.holds.get(&owner) {
            None if hold.addrs.is_empty() => return,
            Some(before) if *before == hold => return,
            _ => self.holds.remove(&owner).unwrap_or_default(),
        };
        for (network, addr) in &hold.addrs {
            let pool = self.pools.entry(*network).or_default();
            pool.take(*addr);
            self.taken.insert(*network);
            if hold.until.is_some() {
                pool.leave(hold.by, *addr);
            }
        }
        self.give(owner, &before);
        if hold.addrs.is_empty() {
            return;
        }
        self.ends.extend(hold.until.map(|until| (until, owner)));
        self.holds.insert(owner, hold);
    }

    fn give(&mut self, owner: Owner, hold: &Hold) {
        if let Some(until) = hold.until {
            self.ends.remove(&(until, owner));
        }
        for (network, addr) in &hold.addrs {
            let Some(pool) = self.pools.get_mut(network) else { continue };
            if hold.until.is_some() {
                pool.forget(hold.by, *addr);
            }
            if pool.give(*addr) || pool.is_left(*addr) {
                self.freed.insert(*network);
            }
            if pool.is_empty() {
                self.pools.remove(network);
            }
        }
    }

    /// Frees the addresses whose quarantine is over.
    pub fn expire(&mut self, now: Timestamp) {
        while let Some((until, owner)) = self.ends.first().copied().filter(|(until, _)| *until <= now) {
            self.ends.remove(&(until, owner));
            if let Some(hold) = self.holds.remove(&owner) {
                self.give(owner, &hold);
            }
            if let Owner::Released(network, _) = owner {
                self.freed.insert(network);
            }
        }
    }

    /// Returns the end of the next quarantine.
    pub fn next_end(&self) -> Option<Timestamp> {
        self.ends.first().map(|(until, _)| *until)
    }

    /// Returns the networks on which an address has become free since the last call.
    pub fn take_freed(&mut self) -> BTreeSet<NetworkId> {
        std::mem::take(&mut self.freed)
    }

    /// Returns the networks on which an address has been assigned since the last call: it may have been the last one
    /// that waiting alone would have freed.
    pub fn take_taken(&mut self) -> BTreeSet<NetworkId> {
        std::mem::take(&mut self.taken)
    }

    /// Returns a free address for each subnet of the network, without marking it as used. `service` may get the
    /// addresses of its own ended tasks if few others are left.
    ///
    /// # Errors
    /// Returns the first subnet without a free address.
    pub fn free(&self, network: &Network, service: Option<&ServiceId>) -> Result<Vec<IpAddr>, IpNet> {
        let free = |subnet: &Subnet| {
            let addr = match self.pools.get(&network.id).zip(service) {
                Some((pool, service)) => pool.next_for(*service, subnet, network.subnets.len()),
                None => self.free_of(network, subnet),
            };
            addr.ok_or(subnet.net)
        };
        network.subnets.iter().map(free).collect()
    }

    /// True if a subnet has no free address, and none in quarantine.
    pub fn is_full(&self, network: &Network) -> bool {
        let full = |pool: &Pool| {
            let mut subnets = network.subnets.iter();
            subnets.any(|subnet| pool.next_free(subnet).is_none() && pool.is_full(subnet))
        };
        self.pools.get(&network.id).is_some_and(full)
    }

    /// Returns the next free address of a subnet.
    pub fn free_of(&self, network: &Network, subnet: &Subnet) -> Option<IpAddr> {
        match self.pools.get(&network.id) {
            Some(pool) => pool.next_free(subnet),
            None => Pool::default().next_free(subnet),
        }
    }

    /// Records assigned addresses: the next search starts above them.
    pub fn go_on_after(&mut self, network: NetworkId, addrs: &[IpAddr]) {
        let last = &mut self.pools.entry(network).or_default().last_given;
        for addr in addrs {
            last.retain(|last| last.is_ipv4() != addr.is_ipv4());
            last.push(*addr);
        }
        last.sort_unstable();
    }

    /// Returns the last assigned addresses; see [`Network::last_given`].
    pub fn last_given(&self, network: &NetworkId) -> &[IpAddr] {
        self.pools.get(network).map_or(&[], |pool| &pool.last_given)
    }

    /// True if the address is free and can belong to a host. It may be outside of the range from which tasks get
    /// theirs.
    pub fn is_free(&self, network: &Network, subnet: &Subnet, addr: IpAddr) -> bool {
        let (first, last) = hosts(&subnet.net);
        let used = |pool: &Pool| {
            let used = if addr.is_ipv4() { &pool.used_v4 } else { &pool.used_v6 };
            used.contains(number(addr))
        };
        let taken = self.pools.get(&network.id).is_some_and(used);
        (first..=last).contains(&number(addr)) && !taken
    }

    /// True if a standalone container may have the requested address. Besides free addresses, these are those that
    /// another such container has just released, because a restarted container requests its old one. Addresses released
    /// by a service are refused: its clients would reach the container.
    pub fn may_be_requested(&self, network: &Network, subnet: &Subnet, addr: IpAddr) -> bool {
        let is_left = |pool: &Pool| {
            let had = pool.left.get(&None).and_then(|left| left.get(&addr));
            had.is_some_and(|had| pool.is_released(&addr, *had))
        };
        self.is_free(network, subnet, addr) || self.pools.get(&network.id).is_some_and(is_left)
    }

    /// Returns the number of owners, including those whose addresses are in quarantine.
    #[cfg(test)]
    pub fn owners(&self) -> usize {
        self.holds.len()
    }
}

/// Released addresses, to be written in one transaction with the change that releases them.
#[derive(Debug, Clone, Default)]
pub struct Releases {
    addrs: BTreeMap<NetworkId, BTreeMap<IpAddr, (Timestamp, Option<ServiceId>)>>,
}

impl Releases {
    /// Adds addresses without an owner since `at`.
    pub fn add(&mut self, network: NetworkId, addrs: &[IpAddr], at: Timestamp) {
        self.add_of(network, addrs, at, None);
    }

    /// Adds virtual addresses: tasks of their service may have them at once, others only after the quarantine.
    pub fn add_vips(&mut self, service: &Service, network: NetworkId, addrs: &[IpAddr], at: Timestamp) {
        self.add_of(network, addrs, at, Some(service.id));
    }

    fn add_of(&mut self, network: NetworkId, addrs: &[IpAddr], at: Timestamp, by: Option<ServiceId>) {
        let released = self.addrs.entry(network).or_default();
        for addr in addrs {
            // Several tasks of a service may have had the address, one after the other: the end of the last one counts.
            let last = released.entry(*addr).or_insert((at, by));
            *last = (*last).max((at, by));
        }
    }

    /// Adds the addresses of a task that is about to be deleted, so that their quarantine continues.
    pub fn add_task(&mut self, task: &Task, now: Timestamp) {
        let ended = task.status.state.is_terminal();
        let at = if ended { task.status.applied_at.min(now) } else { now };
        if free_again(at) <= now {
            return;
        }
        for attachment in task.attachments.iter().filter(|a| !a.addrs.is_empty()) {
            self.add_of(attachment.network, &attachment.addrs, at, Some(task.service));
        }
    }

    /// Returns the networks to write, with their released addresses. Those whose quarantine is over are left out.
    pub fn networks(self, view: &View, now: Timestamp) -> Vec<Network> {
        let write = |(id, addrs)| {
            let mut network = Network::clone(view.network(&id)?);
            network.released.retain(|_, at| free_again(*at) > now);
            for (addr, (at, by)) in addrs {
                if network.released.get(&addr).is_some_and(|last| *last > at) {
                    continue;
                }
                network.released.insert(addr, at);
                match by {
                    Some(service) => drop(network.released_by.insert(addr, service)),
                    None => drop(network.released_by.remove(&addr)),
                }
            }
            let released = &network.released;
            network.released_by.retain(|addr, _| released.contains_key(addr));
            Some(network)
        };
        self.addrs.into_iter().filter_map(write).collect()
    }
}
