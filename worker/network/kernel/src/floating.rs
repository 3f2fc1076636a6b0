//! Floating addresses on the host's own interfaces.
//!
//! They have a full-length prefix, no route and no preferred lifetime, so that the host does not use them as source
//! addresses. A metric marks them, by which the next daemon recognizes them without a file.

mod neighbor;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::sys::socket::SockProtocol;
use swarm_sys::netlink::{Buffer, CREATE, REPLACE, Socket, attributes_after, ne32, octets};
use swarm_worker_network_plan::kernel::Mac;

use crate::route::{self, To, message};
use crate::{link, namespace};
pub use neighbor::Neighbors;

/// Index of the loopback interface in every namespace.
pub const LOOPBACK: u32 = 1;
/// Metric of floating addresses ("sw" in ASCII). It has no effect without a route.
const MARK: u32 = 0x7377;
/// Name prefix of swarmd's own devices.
const OURS: &str = "sw-";
const IFA_RT_PRIORITY: u16 = 9;

/// An address of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Address {
    /// Index of its interface.
    pub index: u32,
    /// The address with the length of its prefix.
    pub net: IpNet,
    /// True if [`Host::add`] has added it.
    pub is_floating: bool,
}

/// An interface in the subnet of a floating address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Interface {
    /// Index of the interface.
    pub index: u32,
    /// Name of the interface.
    pub name: String,
    /// True if it is up and connected.
    pub has_carrier: bool,
    mac: Option<Mac>,
    /// Its own address in that subnet.
    own: IpAddr,
}

/// The network namespace of the calling thread.
#[derive(Debug)]
pub struct Host(Socket);

impl Host {
    /// Opens a netlink socket.
    pub fn open() -> io::Result<Host> {
        Socket::open(SockProtocol::NetlinkRoute).map(Host)
    }

    /// Returns all addresses.
    pub fn addresses(&mut self) -> io::Result<Vec<Address>> {
        let read = |body: &[u8]| {
            let (index, net) = route::read_address(body)?;
            let is_marked =
                attributes_after(body, 8).any(|(kind, value)| kind == IFA_RT_PRIORITY && ne32(value) == MARK);
            Some(Address { index, net, is_floating: is_marked && is_single(&net) })
        };
        Ok(self.0.dump(message::GET_ADDR, |w| w.fixed(&[0; 8]), read)?)
    }

    /// Returns the interface in whose subnet `addr` is; of several, a connected one with the longest prefix.
    pub fn interface_for(&mut self, addr: IpAddr, all: &[Address]) -> Option<Interface> {
        let found = all.iter().filter(|one| !one.is_floating && one.net.contains(&addr)).filter_map(|one| {
            let link::Device { index, name, has_carrier, mac, .. } =
                link::numbered(&mut self.0, one.index).ok()??;
            let rank = (!has_carrier, u8::MAX - one.net.prefix_len(), index);
            (!name.starts_with(OURS))
                .then_some((rank, Interface { index, name, has_carrier, mac, own: one.net.addr() }))
        });
        found.min_by_key(|(rank, _)| *rank).map(|(_, interface)| interface)
    }

    /// Returns the MAC addresses of all interfaces. Each of them responds to ARP for the addresses of the others.
    pub fn macs(&mut self) -> io::Result<BTreeSet<Mac>> {
        Ok(link::all(&mut self.0)?.into_values().filter_map(|device| device.mac).collect())
    }

    /// Adds a floating address to an interface, or renews its lifetime.
    pub fn add(&mut self, index: u32, addr: IpAddr, lifetime: Duration) -> io::Result<()> {
        // The kernel takes a lifetime beyond this as endless or as invalid.
        let valid = i32::try_from(lifetime.as_secs()).unwrap_or(i32::MAX);
        let mut request = Buffer::default();
        request.message(message::NEW_ADDR, CREATE | REPLACE, |w| {
            w.fixed(
                [[route::family(addr), IpNet::from(addr).prefix_len(), 0, 0], index.to_ne_bytes()]
                    .as_flattened(),
            );
            w.bytes(libc::IFA_ADDRESS, &octets(addr));
            w.bytes(libc::IFA_LOCAL, &octets(addr));
            w.bytes(libc::IFA_CACHEINFO, [0, valid, 0, 0].map(i32::to_ne_bytes).as_flattened());
            w.u32(libc::IFA_FLAGS, libc::IFA_F_NODAD | libc::IFA_F_NOPREFIXROUTE);
            w.u32(IFA_RT_PRIORITY, MARK);
        });
        self.send(request)
    }

    /// Removes an address.
    pub fn remove(&mut self, address: &Address) -> io::Result<()> {
        let mut request = Buffer::default();
        route::address(&mut request, To::Go, address.index, address.net);
        match self.send(request) {
            Err(e) if matches!(e.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) => Ok(()),
            result => result,
        }
    }

    fn send(&mut self, mut request: Buffer) -> io::Result<()> {
        self.0.send_all(&mut request)?.pop().map_or(Ok(()), |(_, refusal)| Err(refusal.errno.into()))
    }
}

fn is_single(net: &IpNet) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

/// Returns the result of `getifaddrs` without floating addresses, which do not identify this host.
pub fn own_interface_addresses() -> nix::Result<Vec<InterfaceAddress>> {
    let mut marks = None;
    let is_own = |one: &InterfaceAddress| {
        let Some((name, net)) = namespace::subnet(one.clone()) else { return true };
        if !is_single(&net) || net.addr().is_loopback() || name.starts_with(OURS) {
            return true;
        }
        // An address that has been removed since the first list is left out too.
        let all = marks.get_or_insert_with(|| Host::open()?.addresses());
        all.as_ref().map_or(true, |all| all.iter().any(|found| found.net == net && !found.is_floating))
    };
    Ok(getifaddrs()?.filter(is_own).collect())
}
