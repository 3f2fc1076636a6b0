//! Kernel notifications about changes in a namespace. Only changes that make it differ from the plan count, as
//! swarmd's own changes cause notifications too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarm_worker_network_plan::kernel::{Mac, Place, Route, RouteTarget};

use crate::netns::{Netns, is_link_local, named};
use crate::nft::number::{SUBSYSTEM, message as table};
use crate::route::{self, message};
use crate::{link, sysctl};
use swarm_sys::netlink::{Message, attributes_after, be32, ne32, text};

/// Message for a changed setting of one device or of all (RTM_NEWNETCONF).
const NEW_SETTING: u16 = 80;
/// Its attribute with the index of the device (NETCONFA_IFINDEX); negative for `all` and `default`.
const SETTING_DEVICE: u16 = 1;

/// Summary of a namespace's notifications.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Changes {
    /// Links, addresses, routes, rules or neighbours differ from the plan, or may differ.
    pub(crate) paths_are_wrong: bool,
    /// Another program changed nftables tables of swarmd.
    pub(crate) tables_are_wrong: bool,
    /// Sysctls of the plan that may have been changed, by swarmd or by another program.
    pub(crate) settings: BTreeMap<String, String>,
    /// Notifications were lost.
    pub(crate) lost: bool,
}

/// Reads the pending notifications of a namespace.
pub(crate) fn read(netns: &mut Netns) -> Changes {
    let mut changes = Changes::default();
    let mut bodies = Vec::new();
    changes.lost |= !netns.route_monitor.news(|m| bodies.push((m.kind, m.port, m.body.to_vec())));
    let seen = Seen { names: netns.indexes.iter().map(|(name, index)| (*index, &name[..])).collect(), netns };
    changes.paths_are_wrong |= bodies.iter().any(|(kind, _, body)| seen.of_routes(*kind, body));
    let settings =
        bodies.iter().filter(|(kind, ..)| *kind == NEW_SETTING).map(|(_, _, body)| body.as_slice());
    changes.settings = concerned(&seen.netns.want.sysctls, &seen.names, settings);
    bodies.clear();
    changes.lost |= !netns.nft_monitor.news(|m| bodies.push((m.kind, m.port, m.body.to_vec())));
    let own = netns.nft.port();
    for (kind, port, body) in &bodies {
        let message = Message { kind: *kind, flags: 0, number: 0, port: *port, body };
        if *port != own {
            changes.tables_are_wrong |= of_tables(netns, &message);
        }
    }
    changes
}

/// Returns the wanted sysctls that messages [`NEW_SETTING`] concern: those of their devices, or all if one has no known device.
/// Each new device causes such a message.
fn concerned<'a>(
    wanted: &BTreeMap<String, String>,
    names: &BTreeMap<u32, &str>,
    bodies: impl Iterator<Item = &'a [u8]>,
) -> BTreeMap<String, String> {
    let device = |body: &[u8]| {
        let (_, index) = attributes_after(body, 4).find(|(kind, _)| *kind == SETTING_DEVICE)?;
        names.get(&ne32(index)).copied()
    };
    let Some(devices) = bodies.map(device).collect::<Option<BTreeSet<&str>>>() else { return wanted.clone() };
    let own = wanted.iter().filter(|(key, _)| sysctl::device(key).is_some_and(|name| devices.contains(name)));
    own.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Returns true if another program changed a table of swarmd. A change of another table only updates the
/// generation, and is noted in `others_changed`, as it may drop swarmd's packets.
fn of_tables(netns: &mut Netns, message: &Message<'_>) -> bool {
    if message.kind & 0xff00 != SUBSYSTEM {
        return false;
    }
    let first = attributes_after(message.body, 4).find(|(kind, _)| *kind == 1);
    if message.kind != table::NEW_GENERATION {
        let name = first.map(|(_, name)| text(name)).unwrap_or_default();
        let is_ours = netns.is_our_table(&name);
        netns.tables_changed |= is_ours;
        netns.others_changed |= !is_ours;
        return is_ours;
    }
    let is_wrong = std::mem::take(&mut netns.tables_changed);
    match first {
        Some((_, generation)) if !is_wrong && netns.generation.is_some() => {
            netns.generation = Some(be32(generation));
        }
        _ => netns.generation = None,
    }
    is_wrong
}

/// A namespace, and the names of its devices by index.
struct Seen<'a> {
    netns: &'a Netns,
    names: BTreeMap<u32, &'a str>,
}

impl Seen<'_> {
    fn of_routes(&self, kind: u16, body: &[u8]) -> bool {
        match kind {
            link::NEW | link::DELETE => self.of_link(kind, body),
            message::NEW_ADDR | message::DELETE_ADDR => self.of_address(kind, body).unwrap_or(false),
            message::NEW_ROUTE | message::DELETE_ROUTE => self.of_route(kind, body).unwrap_or(false),
            message::NEW_RULE | message::DELETE_RULE => self.of_rule(kind, body).unwrap_or(false),
            message::NEW_NEIGHBOUR | message::DELETE_NEIGHBOUR => {
                self.of_neighbour(kind, body).unwrap_or(false)
            }
            _ => false,
        }
    }

    fn of_link(&self, kind: u16, body: &[u8]) -> bool {
        const BRIDGE: u8 = 7;
        let Some(device) = link::read(body).filter(|_| body.first() != Some(&BRIDGE)) else { return false };
        let is_known = self.netns.indexes.get(&device.name) == Some(&device.index);
        let wanted = self.netns.want.links.get(&device.name);
        if kind == link::DELETE {
            return is_known && wanted.is_some();
        }
        // a device with another name may be one of swarmd's that was renamed
        let was_renamed = !is_known && self.netns.indexes.values().any(|index| *index == device.index);
        match wanted {
            Some(wanted) => {
                let mac = wanted.mac.is_none_or(|mac| device.mac == Some(mac));
                let mtu = wanted.mtu == 0 || wanted.mtu == device.mtu;
                !(is_known && device.is_up && mac && mtu)
            }
            None => was_renamed || self.netns.is_our_device(&device),
        }
    }

    fn of_address(&self, kind: u16, body: &[u8]) -> Option<bool> {
        let (index, net) = route::read_address(body)?;
        let on = *self.names.get(&index)?;
        let is_wanted = self.netns.want.addrs.contains(&(on.to_owned(), net));
        if kind == message::DELETE_ADDR {
            return Some(is_wanted);
        }
        let is_kernels = is_link_local(net.addr()) || net.addr().is_loopback();
        let is_ours = match self.netns.place {
            Place::Sandbox(_) => true,
            Place::Host => self.netns.want.links.contains_key(on),
            Place::Task(_) | Place::Standalone(_) => false,
        };
        Some(!is_wanted && !is_kernels && is_ours)
    }

    fn of_route(&self, kind: u16, body: &[u8]) -> Option<bool> {
        let found = route::read_route(body)?;
        let is_kernels = found.protocol == route::KERNEL;
        let route = named(found.route, self.names.get(&found.index).copied());
        let is_wanted = self.netns.want.routes.contains(&route);
        if kind == message::DELETE_ROUTE {
            return Some(is_wanted);
        }
        let takes_place = || {
            let least = RouteTarget::Device { name: String::new(), via: None };
            let least = Route { way: least, src: None, metric: 0, ..route.clone() };
            let same = |r: &&Route| (r.table, r.to) == (route.table, route.to);
            self.netns.want.routes.range(least..).take_while(same).any(|r| r.metric == route.metric)
        };
        let is_ours = self.netns.is_our_route(found.protocol, &route);
        Some(!is_wanted && (is_ours || (!is_kernels && takes_place())))
    }

    fn of_rule(&self, kind: u16, body: &[u8]) -> Option<bool> {
        let (protocol, rule) = route::read_rule(body)?;
        let is_wanted = self.netns.want.rules.contains(&rule);
        let is_main = matches!(self.netns.place, Place::Sandbox(_)) && route::MAIN.contains(&rule);
        if kind == message::DELETE_RULE {
            return Some(is_wanted || is_main);
        }
        let is_ours = match self.netns.place {
            Place::Sandbox(_) => protocol != route::KERNEL,
            Place::Host | Place::Task(_) => protocol == swarm_worker_network_plan::kernel::OURS,
            Place::Standalone(_) => false,
        };
        Some(!is_wanted && is_ours && !is_main)
    }

    fn of_neighbour(&self, kind: u16, body: &[u8]) -> Option<bool> {
        const BRIDGE: u8 = 7;
        let is_forwarding = *body.first()? == BRIDGE;
        let index = swarm_sys::netlink::u32_at(body, 4)?;
        let on = (*self.names.get(&index)?).to_owned();
        let permanent: Option<(u32, IpAddr, Mac)> = route::read_neighbour(body);
        let (mut at, mut mac) = (None, None);
        for (attribute, value) in attributes_after(body, 12) {
            match attribute {
                1 => at = route::addr(value),
                2 => mac = <[u8; 6]>::try_from(value).ok().map(Mac),
                _ => {}
            }
        }
        let is_sandbox = matches!(self.netns.place, Place::Sandbox(_));
        if is_forwarding {
            let wanted = self.netns.want.forwarding.get(&(on.clone(), mac?)).copied();
            let is_ours = self.netns.want.links.contains_key(&on) && at.is_some();
            return Some(match kind {
                message::DELETE_NEIGHBOUR => wanted.is_some(),
                _ => is_ours && wanted != at,
            });
        }
        let wanted = self.netns.want.neighbours.get(&(on, at?)).copied();
        Some(match (kind, wanted) {
            (message::DELETE_NEIGHBOUR, wanted) => wanted.is_some(),
            (_, Some(wanted)) => permanent.is_none_or(|(_, _, mac)| mac != wanted),
            (_, None) => is_sandbox && permanent.is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_of_one_device_concerns_only_its_sysctls() {
        let keys = ["ipv4/conf/all/rp_filter", "ipv4/conf/eth0/rp_filter", "ipv4/ip_forward"];
        let wanted: BTreeMap<String, String> = keys.map(|key| (key.to_owned(), "0".to_owned())).into();
        let names = BTreeMap::from([(2, "eth0"), (3, "eth1")]);
        let found = |indexes: &[i32]| {
            // struct netconfmsg, then an attribute: length, kind, value
            let body = |index: &i32| {
                let parts: [&[u8]; 4] = [
                    &[2, 0, 0, 0],
                    &8_u16.to_ne_bytes(),
                    &SETTING_DEVICE.to_ne_bytes(),
                    &index.to_ne_bytes(),
                ];
                parts.concat()
            };
            let bodies: Vec<Vec<u8>> = indexes.iter().map(body).collect();
            concerned(&wanted, &names, bodies.iter().map(Vec::as_slice)).into_keys().collect::<Vec<_>>()
        };
        assert!(found(&[]).is_empty() && found(&[3]).is_empty());
        assert_eq!(found(&[2, 3]), ["ipv4/conf/eth0/rp_filter"]);
        assert_eq!(found(&[3, -1]), keys);
        assert_eq!(found(&[9]), keys);
    }
}
