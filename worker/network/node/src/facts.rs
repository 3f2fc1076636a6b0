//! Facts about the host that the planner needs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use nix::sys::socket::SockaddrStorage;
use swarm_types::defaults::DATA_PATH_PORT;
use swarm_types::network::site::is_public;
use swarm_worker_network_plan::underlay::Facts;

use crate::sys;

/// Folder with the IPv6 settings of each device.
const DEVICES: &str = "/proc/sys/net/ipv6/conf";

/// Reads the current facts, except those of [`look_at_ipv6`]. `underlay`: the host's address for the networks, if it is
/// configured; `seen`: the address under which managers see the host.
pub(crate) fn look(underlay: Option<IpAddr>, seen: Option<IpAddr>, tunnel_mtu: Option<u32>) -> Facts {
    let mtu = |device: String| sys::mtu(&device).ok();
    let outbound_mtu = way_out().and_then(mtu).unwrap_or(0);
    Facts {
        underlay,
        behind_nat: underlay.or(seen).and_then(behind_nat),
        underlay_mtu: underlay.or(seen).and_then(device_with).and_then(mtu).unwrap_or(outbound_mtu),
        outbound_mtu,
        tunnel_mtu,
        ..Facts::default()
    }
}

/// Reads the host's IPv6 settings. The kernel looks each up among those of all namespaces.
pub(crate) fn look_at_ipv6(facts: &mut Facts) {
    facts.ipv6 = read("/proc/sys/net/ipv6/conf/all/disable_ipv6").is_some_and(|text| text.trim() == "0");
    facts.router_devices = if facts.ipv6 { accepting_ra(Path::new(DEVICES)) } else { BTreeSet::new() };
}

/// Returns the address from which the host reaches the internet, if `public` is not its own. Sends no packet.
fn behind_nat(public: IpAddr) -> Option<IpAddr> {
    if !is_public(public) || device_with(public).is_some() {
        return None;
    }
    let socket = UdpSocket::bind(if public.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect((public, DATA_PATH_PORT)).ok()?;
    socket.local_addr().ok().map(|addr| addr.ip())
}

/// Returns the device that has this address.
pub(crate) fn device_with(addr: IpAddr) -> Option<String> {
    let mut all = nix::ifaddrs::getifaddrs().ok()?;
    all.find(|one| one.address.as_ref().and_then(ip) == Some(addr)).map(|one| one.interface_name)
}

/// Returns the device of the default route. It stands for the underlay if the host's address is not known yet, or belongs
/// to a router in front of it.
fn way_out() -> Option<String> {
    // Read line by line, because a router's tables are long.
    let lines = |path: &str| {
        File::open(path).into_iter().flat_map(|file| BufReader::new(file).lines().map_while(Result::ok))
    };
    // the device is the first column of the IPv4 table, and the last one of the IPv6 table
    let v4 = |line: String| {
        let (device, rest) = line.split_once('\t')?;
        rest.starts_with("00000000").then(|| device.to_owned())
    };
    let all = format!("{:032x} 00 ", 0);
    let v6 = |line: String| {
        let device = line.strip_prefix(&all)?.split_whitespace().last()?;
        (device != "lo").then(|| device.to_owned())
    };
    lines("/proc/thread-self/net/route")
        .find_map(v4)
        .or_else(|| lines("/proc/thread-self/net/ipv6_route").find_map(v6))
}

pub(crate) fn ip(addr: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = addr.as_sockaddr_in().map(|a| IpAddr::V4(a.ip()));
    v4.or_else(|| addr.as_sockaddr_in6().map(|a| IpAddr::V6(a.ip())))
}

/// Returns the devices that accept IPv6 router advertisements. `folder`: see [`DEVICES`].
///
/// `accept_ra` 1 means: accept them unless the device forwards. A device with 1 that does not forward accepts
/// them now, and must continue to. One that already forwards, for whatever reason, must not begin to.
fn accepting_ra(folder: &Path) -> BTreeSet<String> {
    let value = |device: &Path, name| read(device.join(name)).map(|text| text.trim().to_owned());
    let listens = |device: &Path| match value(device, "accept_ra").as_deref() {
        Some("2") => true,
        Some("1") => value(device, "forwarding").as_deref() == Some("0"),
        _ => false,
    };
    let devices = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = devices.filter_map(|entry| entry.file_name().into_string().ok());
    // By name first: each container on a bridge has a device here.
    let others =
        names.filter(|name| !["all", "default", "lo"].contains(&name.as_str()) && !name.starts_with("sw-"));
    // For a port of a bridge, the bridge itself accepts them.
    let is_port = |name: &str| Path::new("/sys/class/net").join(name).join("brport").exists();
    others.filter(|name| listens(&folder.join(name)) && !is_port(name)).collect()
}

fn read(path: impl AsRef<Path>) -> Option<String> {
    fs::read_to_string(path).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mtu_is_that_of_the_device_of_an_address() {
        let facts = look(Some(IpAddr::from([127, 0, 0, 1])), None, None);
        assert_eq!(facts.underlay_mtu, sys::mtu("lo").unwrap());
        let nowhere = look(None, Some(IpAddr::from([192, 0, 2, 1])), Some(1420));
        let out = way_out().map_or(0, |device| sys::mtu(&device).unwrap());
        assert_eq!((nowhere.underlay_mtu, nowhere.tunnel_mtu), (out, Some(1420)));
    }

    #[test]
    fn who_listens_to_routers_goes_on_with_it() {
        let folder = tempfile::tempdir().unwrap();
        for (device, accept, forwards) in [
            ("eth0", 1, 0),
            ("eth1", 2, 1),
            ("eth2", 1, 1),
            ("eth3", 0, 0),
            ("all", 1, 0),
            ("default", 1, 0),
            ("lo", 1, 0),
            ("sw-wg0", 1, 0),
        ] {
            let device = folder.path().join(device);
            fs::create_dir(&device).unwrap();
            fs::write(device.join("accept_ra"), format!("{accept}\n")).unwrap();
            fs::write(device.join("forwarding"), format!("{forwards}\n")).unwrap();
        }
        assert_eq!(accepting_ra(folder.path()), ["eth0".to_owned(), "eth1".to_owned()].into());
    }
}
