//! Sample packets for the rules of other programs, for each device that swarmd's packets may use.

use std::collections::BTreeSet;
use std::net::IpAddr;

use swarm_sys::netlink::Refusal;
use swarm_worker_network_plan::address::{INGRESS, TUNNEL};
use swarm_worker_network_plan::kernel::{Link, LinkKind, Namespace};

use super::DEVICES;
use super::packet::{DNAT, Device, ESTABLISHED, NEW, Packet, TCP, UDP, UNTRACKED};
use crate::netns::{Netns, is_link_local};
use crate::nft::number::{NFPROTO_IPV4, NFPROTO_IPV6};
use crate::{link, route};

/// First bytes of the addresses in the tunnel.
const TUNNEL_NET: [u8; 2] = [240, 83];

/// Purpose of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// A request to a published port, or its reply.
    Port,
    /// A request from a task to an address outside of the cluster.
    Out,
    /// A packet from another node for an encrypted network, out of the tunnel.
    Tunnel,
    /// A packet from another node for a network that is not encrypted, to this UDP port.
    Clear(u16),
}

/// A sample packet to evaluate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) purpose: Purpose,
    /// Device of this host that the packet uses. If a firewall accepts the packet on one device, it drops it on
    /// others on purpose.
    pub(super) by: String,
    pub(super) packet: Packet,
}

/// Returns all sample packets of a host. `vxlans` and `port` are those of [`super::firewall`].
pub(super) fn questions(
    netns: &mut Netns,
    vxlans: &BTreeSet<(IpAddr, u16)>,
    port: u16,
) -> Result<Vec<Question>, Refusal> {
    let has_v6 = netns.want.addrs.iter().any(|(on, net)| on.starts_with(DEVICES) && net.addr().is_ipv6());
    let mut ours = Vec::new();
    for name in forwarding(&netns.want) {
        ours.extend(device(netns, &name)?);
    }
    let addrs = route::addresses(&mut netns.route)?;
    let mut all = forwarded(netns, &ours, has_v6, &addrs)?;
    let mut add = |purpose, by: &Device, packet: Packet| {
        all.push(Question { purpose, by: by.name.clone(), packet });
    };
    let inward = |family, from: &Device, source: &[u8], port| Packet {
        family,
        from: from.clone(),
        to: None,
        protocol: UDP,
        source: source.to_vec(),
        port: Some(port),
        state: UNTRACKED,
        status: 0,
        is_marked: false,
    };
    if let Some(tunnel) = device(netns, TUNNEL)? {
        add(Purpose::Tunnel, &tunnel, inward(NFPROTO_IPV4, &tunnel, &TUNNEL_NET, port));
    }
    for (local, port) in vxlans {
        let is_clear = !matches!(local, IpAddr::V4(local) if local.octets().starts_with(&TUNNEL_NET));
        let on = addrs.iter().find(|(_, net)| is_clear && net.addr() == *local);
        if let Some((index, _)) = on
            && let Some(device) = link::numbered(&mut netns.route, *index)?
        {
            let family = if local.is_ipv4() { NFPROTO_IPV4 } else { NFPROTO_IPV6 };
            let from = Device { name: device.name, index: *index };
            add(Purpose::Clear(*port), &from, inward(family, &from, &[], *port));
        }
    }
    Ok(all)
}

/// Returns the sample packets that the host forwards from and to swarmd's devices. `addrs`: its addresses by device.
pub(super) fn forwarded(
    netns: &mut Netns,
    ours: &[Device],
    has_v6: bool,
    addrs: &[(u32, ipnet::IpNet)],
) -> Result<Vec<Question>, Refusal> {
    let mut all = Vec::new();
    let mut add = |purpose, by: &Device, packet: Packet| {
        all.push(Question { purpose, by: by.name.clone(), packet });
    };
    for family in [Some(NFPROTO_IPV4), has_v6.then_some(NFPROTO_IPV6)].into_iter().flatten() {
        let outside = outside(netns, family == NFPROTO_IPV6, addrs)?;
        for (outside, ours) in outside.iter().flat_map(|outside| ours.iter().map(move |ours| (outside, ours)))
        {
            let way = |from: &Device, to: &Device, state, status| Packet {
                family,
                from: from.clone(),
                to: Some(to.clone()),
                protocol: TCP,
                source: Vec::new(),
                port: None,
                state,
                status,
                is_marked: false,
            };
            add(Purpose::Port, outside, way(outside, ours, NEW, DNAT));
            add(Purpose::Port, outside, way(ours, outside, ESTABLISHED, DNAT));
            add(Purpose::Out, outside, way(ours, outside, NEW, 0));
        }
    }
    Ok(all)
}

/// Returns the host's devices for packets to containers: that of the ingress network, and one of the others.
pub(crate) fn forwarding(host: &Namespace) -> Vec<String> {
    let is_pair = |link: &Link| matches!(link.kind, LinkKind::Veth { .. });
    let ingress = host.links.contains_key(INGRESS).then(|| INGRESS.to_owned());
    let other = host.links.iter().find(|(name, link)| *name != INGRESS && is_pair(link));
    ingress.into_iter().chain(other.map(|(name, _)| name.clone())).collect()
}

pub(super) fn device(netns: &mut Netns, name: &str) -> Result<Option<Device>, Refusal> {
    let device = link::one(&mut netns.route, name)?;
    Ok(device.map(|device| Device { name: device.name, index: device.index }))
}

/// Returns the devices that clients may use: the one with the default route, and hardware with an address; if
/// there is neither, any device with an address.
fn outside(netns: &mut Netns, v6: bool, addrs: &[(u32, ipnet::IpNet)]) -> Result<Vec<Device>, Refusal> {
    let first = route::to_everywhere(&mut netns.route, v6);
    let is_one = |addr: IpAddr| addr.is_ipv6() == v6 && !addr.is_loopback() && !is_link_local(addr);
    let others = addrs.iter().filter(|(_, net)| is_one(net.addr())).map(|(index, _)| *index);
    let mut found: Vec<Device> = Vec::new();
    for index in first.into_iter().chain(others) {
        let Some(device) = link::numbered(&mut netns.route, index)? else { continue };
        let is_candidate = found.is_empty() || device.kind.is_empty();
        let is_new = found.iter().all(|device| device.index != index) && !device.name.starts_with("sw-");
        if is_candidate && is_new {
            found.push(Device { name: device.name, index });
        }
    }
    Ok(found)
}
