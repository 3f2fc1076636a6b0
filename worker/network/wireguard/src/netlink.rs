//! The netlink requests that a tunnel device needs, sent on a socket of this thread's network namespace.

use std::io;
use std::net::IpAddr;

use nix::errno::Errno;
use nix::sys::socket::SockProtocol;
use swarm_sys::netlink::{self, CREATE, EXCL, REPLACE, Refusal, Socket, Writer, attributes_after};

/// Protocol number that marks the routes of this crate: `ip route show proto 84`. It differs from
/// `swarm_worker_network_plan::kernel::OURS`, because the kernel driver removes routes with that number that
/// are in no plan.
const ROUTE_PROTOCOL: u8 = 84;
/// Worst possible metric, so that the route is used only when all others are gone.
const WORST_METRIC: u32 = u32::MAX;

const IFA_F_NODAD: u32 = 0x02;
const IN6_ADDR_GEN_MODE_NONE: u8 = 1;
const IFLA_INET6_ADDR_GEN_MODE: u16 = 8;
/// Length of `struct ifaddrmsg`.
const ADDRESS_HEAD: usize = 8;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
/// Offset of the attributes in a generic netlink message.
pub(crate) const GENERIC_HEAD: usize = 4;

/// An address with the length of its network's prefix in bits.
pub(crate) type Prefix = (IpAddr, u8);

/// A netlink socket for links, addresses and routes.
pub(crate) struct Route(Socket);

impl Route {
    pub(crate) fn open() -> io::Result<Self> {
        Socket::open(SockProtocol::NetlinkRoute).map(Self)
    }

    /// Sends a request. The errors in `harmless` are ignored.
    fn request(
        &mut self,
        kind: u16,
        flags: u16,
        fill: impl Fn(&mut Writer<'_>),
        harmless: &[Errno],
    ) -> io::Result<()> {
        match self.0.ask(kind, flags, fill, |_| {}) {
            Err(why) if harmless.contains(&why.errno) => Ok(()),
            other => Ok(other?),
        }
    }

    /// Sets the MTU of a device in octets, disables the IPv6 addresses that the kernel would generate, and
    /// brings it up.
    pub(crate) fn set_up(&mut self, index: u32, mtu: u16) -> io::Result<()> {
        let inet6 = u16::try_from(libc::AF_INET6).unwrap_or(0);
        let quiet = |w: &mut Writer<'_>| {
            w.fixed(&link_head(index, 0));
            w.nest(libc::IFLA_AF_SPEC, |w| {
                w.nest(inet6, |w| w.u8(IFLA_INET6_ADDR_GEN_MODE, IN6_ADDR_GEN_MODE_NONE));
            });
        };
        // A machine without IPv6 has nothing to disable.
        self.request(libc::RTM_NEWLINK, 0, quiet, &[Errno::EAFNOSUPPORT])?;
        let up = |w: &mut Writer<'_>| {
            w.fixed(&link_head(index, libc::IFF_UP.cast_unsigned()));
            w.u32(libc::IFLA_MTU, u32::from(mtu));
        };
        self.request(libc::RTM_NEWLINK, 0, up, &[])
    }

    /// Gives a device these addresses, and removes all others.
    pub(crate) fn set_addresses(&mut self, index: u32, wanted: &[Prefix]) -> io::Result<()> {
        for stale in self.addresses(index)?.into_iter().filter(|has| !wanted.contains(has)) {
            self.request(libc::RTM_DELADDR, 0, |w| address(w, index, stale), &[])?;
        }
        for prefix in wanted {
            self.request(libc::RTM_NEWADDR, CREATE | REPLACE, |w| address(w, index, *prefix), &[])?;
        }
        Ok(())
    }

    /// Returns the addresses of a device, without link-local ones.
    pub(crate) fn addresses(&mut self, index: u32) -> io::Result<Vec<Prefix>> {
        let read = |body: &[u8]| {
            let of_device = body.get(4..ADDRESS_HEAD)? == index.to_ne_bytes();
            let mut attributes = attributes_after(body, ADDRESS_HEAD);
            let value = attributes.find(|(kind, _)| *kind == libc::IFA_ADDRESS)?.1;
            let address = match value.len() {
                4 => IpAddr::from(octets::<4>(value, 0)),
                16 => IpAddr::from(octets::<16>(value, 0)),
                _ => return None,
            };
            let of_link = matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local());
            (of_device && !of_link).then_some((address, body[1]))
        };
        Ok(self.0.dump(libc::RTM_GETADDR, |w| w.fixed(&[0; ADDRESS_HEAD]), read)?)
    }

    /// Adds a route that makes this network unreachable when the device is gone.
    pub(crate) fn add_backstop(&mut self, prefix: Prefix) -> io::Result<()> {
        self.request(libc::RTM_NEWROUTE, CREATE | REPLACE, |w| backstop(w, prefix), &[])
    }

    /// Removes the route of [`Self::add_backstop`], if it exists.
    pub(crate) fn remove_backstop(&mut self, prefix: Prefix) -> io::Result<()> {
        self.request(libc::RTM_DELROUTE, 0, |w| backstop(w, prefix), &[Errno::ESRCH, Errno::ENOENT])
    }

    /// Adds the route from the network of an address to its device, which must be up. The kernel adds it by
    /// itself together with the address, but does not restore it after a deletion.
    pub(crate) fn add_way(&mut self, index: u32, (address, bits): Prefix) -> io::Result<()> {
        let (table, protocol, scope) = (libc::RT_TABLE_MAIN, libc::RTPROT_KERNEL, libc::RT_SCOPE_LINK);
        let way = |w: &mut Writer<'_>| {
            w.fixed(&[family(address), bits, 0, 0, table, protocol, scope, libc::RTN_UNICAST, 0, 0, 0, 0]);
            w.bytes(libc::RTA_DST, &network(address, bits));
            w.u32(libc::RTA_OIF, index);
            w.bytes(libc::RTA_PREFSRC, &netlink::octets(address));
        };
        self.request(libc::RTM_NEWROUTE, CREATE | REPLACE, way, &[])
    }

    /// Creates a device of a kind that needs no further settings. An existing device is not an error.
    pub(crate) fn make_link(&mut self, name: &str, kind: &str) -> io::Result<()> {
        let link = |w: &mut Writer<'_>| {
            w.fixed(&link_head(0, 0));
            w.text(libc::IFLA_IFNAME, name);
            w.nest(libc::IFLA_LINKINFO, |w| w.bytes(libc::IFLA_INFO_KIND, kind.as_bytes()));
        };
        self.request(libc::RTM_NEWLINK, CREATE | EXCL, link, &[Errno::EEXIST])
    }

    /// Deletes a device.
    pub(crate) fn delete_link(&mut self, index: u32) -> io::Result<()> {
        self.request(libc::RTM_DELLINK, 0, |w| w.fixed(&link_head(index, 0)), &[])
    }
}

/// Returns the number of a generic netlink family; `None` if the kernel does not have it. The request makes the
/// kernel load the module.
pub(crate) fn family_id(name: &str) -> io::Result<Option<u16>> {
    let kind = u16::try_from(libc::GENL_ID_CTRL).unwrap_or(0);
    let mut id = None;
    let fill = |w: &mut Writer<'_>| {
        w.fixed(&[CTRL_CMD_GETFAMILY, 1, 0, 0]);
        w.text(CTRL_ATTR_FAMILY_NAME, name);
    };
    let asked = Socket::open(SockProtocol::NetlinkGeneric)?.ask(kind, 0, fill, |message| {
        let mut attributes = attributes_after(message.body, GENERIC_HEAD);
        let value = attributes.find(|(kind, _)| *kind == CTRL_ATTR_FAMILY_ID).map(|(_, value)| value);
        id = id.or(value.map(|value| u16::from_ne_bytes(octets(value, 0))));
    });
    match asked {
        Err(Refusal { errno: Errno::ENOENT, .. }) => Ok(None),
        other => Ok(other.map(|()| id)?),
    }
}

/// `struct ifinfomsg`.
fn link_head(index: u32, flags: u32) -> Vec<u8> {
    [[0; 4], index.to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()].concat()
}

/// Writes `struct ifaddrmsg` and the address.
fn address(w: &mut Writer<'_>, index: u32, (address, bits): Prefix) {
    w.fixed(&[[family(address), bits, 0, 0], index.to_ne_bytes()].concat());
    let value = netlink::octets(address);
    w.bytes(libc::IFA_LOCAL, &value);
    w.bytes(libc::IFA_ADDRESS, &value);
    // Duplicate address detection would only cause a delay, because no other host answers on a tunnel.
    w.u32(libc::IFA_FLAGS, IFA_F_NODAD);
}

/// Writes `struct rtmsg`, the network and the metric.
fn backstop(w: &mut Writer<'_>, (address, bits): Prefix) {
    let (table, kind) = (libc::RT_TABLE_MAIN, libc::RTN_UNREACHABLE);
    w.fixed(&[family(address), bits, 0, 0, table, ROUTE_PROTOCOL, 0, kind, 0, 0, 0, 0]);
    w.bytes(libc::RTA_DST, &network(address, bits));
    w.u32(libc::RTA_PRIORITY, WORST_METRIC);
}

fn family(address: IpAddr) -> u8 {
    let family = if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    u8::try_from(family).unwrap_or(0)
}

/// Returns the octets of the address, with all bits after the prefix cleared.
fn network(address: IpAddr, bits: u8) -> Vec<u8> {
    let mut octets = netlink::octets(address);
    for (at, octet) in octets.iter_mut().enumerate() {
        let kept = usize::from(bits).saturating_sub(at * 8).min(8);
        *octet &= !u8::MAX.checked_shr(u32::try_from(kept).unwrap_or(8)).unwrap_or(0);
    }
    octets
}

/// Returns the `N` octets at `at`, or zeros if they are missing.
pub(crate) fn octets<const N: usize>(from: &[u8], at: usize) -> [u8; N] {
    from.get(at..at + N).and_then(|octets| octets.try_into().ok()).unwrap_or([0; N])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_has_no_bits_of_the_host() {
        assert_eq!(network("10.199.3.4".parse().unwrap(), 16), [10, 199, 0, 0]);
        assert_eq!(network("10.199.3.4".parse().unwrap(), 23), [10, 199, 2, 0]);
        assert_eq!(network("10.199.3.4".parse().unwrap(), 32), [10, 199, 3, 4]);
        assert_eq!(network("10.199.3.4".parse().unwrap(), 0), [0; 4]);
        let v6 = network("fd00::ffff:1".parse().unwrap(), 64);
        assert_eq!((v6[0], v6[13], v6[15]), (0xfd, 0, 0));
    }

    #[test]
    #[ignore = "needs root"]
    fn families_are_asked_by_name() {
        assert_eq!(family_id("nlctrl").unwrap(), Some(u16::try_from(libc::GENL_ID_CTRL).unwrap()));
        assert_eq!(family_id("no-such-family").unwrap(), None);
    }
}
