//! [`Netns`]: one network namespace, with its sockets and its known state.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Instant;

use nix::sys::socket::SockProtocol;
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::address::{LOCAL, STANDALONE};
use swarm_worker_network_plan::kernel::{Link, LinkKind, Namespace, OURS, Place, Route, RouteTarget, Rule};

use crate::link::{self, Device};
use crate::namespace::enter;
use crate::nft::LowTables;
use crate::nft::dump;
use crate::{route, sysctl};
use swarm_sys::netlink::{Refusal, Socket};

/// A network namespace.
#[derive(Debug)]
pub(crate) struct Netns {
    pub(crate) place: Place,
    pub(crate) file: File,
    pub(crate) route: Socket,
    pub(crate) nft: Socket,
    pub(crate) route_monitor: Socket,
    pub(crate) nft_monitor: Socket,
    /// Contents according to the plan.
    pub(crate) want: Arc<Namespace>,
    /// Contents according to the previous plan: in a namespace with objects of other programs, only these may be
    /// removed.
    pub(crate) before: Arc<Namespace>,
    /// Contents that are known to exist, without tables; none: to be read from the kernel.
    pub(crate) known: Option<Arc<Namespace>>,
    /// Contents whose tables are known to exist, as of `generation`; none: to be read from the kernel.
    pub(crate) known_tables: Option<Arc<Namespace>>,
    pub(crate) generation: Option<u32>,
    pub(crate) sysctls: sysctl::Watched,
    /// Indexes of the known devices, by name.
    pub(crate) indexes: BTreeMap<String, u32>,
    /// True if a table of swarmd was changed since the last notification of a new generation.
    pub(crate) tables_changed: bool,
    /// True if a table of another program was changed.
    pub(crate) others_changed: bool,
    /// Changes that failed.
    pub(crate) problems: Vec<NetworkProblem>,
    /// Packets dropped because the table of connections was full, as of the last check.
    pub(crate) dropped: Option<i64>,
    /// Time at which the table of connections was last full.
    pub(crate) full_at: Option<Instant>,
}

/// Objects of swarmd that exist in a namespace.
#[derive(Debug, Default)]
pub(crate) struct Have {
    /// Contents, without tables.
    pub(crate) namespace: Arc<Namespace>,
    /// Devices that are down.
    pub(crate) down: BTreeSet<String>,
    /// Default rules of the kernel that are missing.
    pub(crate) lost: Vec<&'static Rule>,
}

/// Multicast groups for changes of links, addresses, routes, rules, neighbours and settings.
const ROUTE_GROUPS: u32 =
    1 | 1 << 2 | 1 << 4 | 1 << 6 | 1 << 7 | 1 << 8 | 1 << 10 | 1 << 18 | 1 << 23 | 1 << 24;
/// Multicast groups for changes of nftables tables.
const TABLE_GROUPS: u32 = 1 << 6;

/// Kinds of devices that swarmd creates.
pub(crate) const KINDS: [&str; 4] = ["veth", "vxlan", "macvlan", "dummy"];

impl Have {
    /// Removes a device that has gone, with everything on it.
    pub(crate) fn forget(&mut self, device: &str) {
        let namespace = Arc::make_mut(&mut self.namespace);
        namespace.links.remove(device);
        namespace.addrs.retain(|(on, _)| on != device);
        namespace.neighbours.retain(|(on, _), _| on != device);
        namespace.forwarding.retain(|(on, _), _| on != device);
        namespace.sysctls.retain(|key, _| sysctl::device(key) != Some(device));
        let routes = Arc::make_mut(&mut namespace.routes);
        routes.retain(|route| !matches!(&route.way, RouteTarget::Device { name, .. } if name == device));
    }
}

impl Netns {
    /// Opens sockets in a namespace, and moves the thread back to `home`.
    pub(crate) fn open(place: Place, file: File, home: &File) -> io::Result<Self> {
        enter(&file)?;
        let sockets = || {
            let route_monitor = Socket::with_groups(SockProtocol::NetlinkRoute, ROUTE_GROUPS)?;
            let nft_monitor = Socket::with_groups(SockProtocol::NetlinkNetFilter, TABLE_GROUPS)?;
            let route = Socket::open(SockProtocol::NetlinkRoute)?;
            Ok((route, Socket::open(SockProtocol::NetlinkNetFilter)?, route_monitor, nft_monitor))
        };
        let sockets: io::Result<_> = sockets();
        enter(home)?;
        let (route, nft, route_monitor, nft_monitor) = sockets?;
        Ok(Self {
            place,
            file,
            route,
            nft,
            route_monitor,
            nft_monitor,
            want: Arc::default(),
            before: Arc::default(),
            known: None,
            known_tables: None,
            generation: None,
            sysctls: sysctl::Watched::default(),
            indexes: BTreeMap::new(),
            tables_changed: false,
            others_changed: false,
            problems: Vec::new(),
            dropped: None,
            full_at: None,
        })
    }

    /// Returns the sockets that receive notifications.
    pub(crate) fn monitor_sockets(&self) -> [&Socket; 2] {
        [&self.route_monitor, &self.nft_monitor]
    }

    /// True if the file at `path` is still this namespace.
    pub(crate) fn is_at(&self, path: &std::path::Path) -> bool {
        let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
        let there = fs::metadata(path).ok().map(id);
        there.is_some() && there == self.file.metadata().ok().map(id)
    }

    /// Marks everything except tables as unknown, to be read again.
    pub(crate) fn doubt_paths(&mut self) {
        self.known = None;
    }

    /// Marks the tables as unknown, to be read again.
    pub(crate) fn doubt_tables(&mut self) {
        self.known_tables = None;
        self.generation = None;
    }

    /// True if the known state equals the plan.
    pub(crate) fn is_as_wanted(&self) -> bool {
        let is_it = |known: &Arc<Namespace>| Arc::ptr_eq(known, &self.want) || *known == self.want;
        self.known.as_ref().is_some_and(is_it) && self.known_tables.as_ref().is_some_and(is_it)
    }

    /// True if a device belongs to swarmd.
    pub(crate) fn is_our_device(&self, device: &Device) -> bool {
        let is_made = KINDS.contains(&&device.kind[..]);
        let is_planned =
            self.want.links.contains_key(&device.name) || self.before.links.contains_key(&device.name);
        match self.place {
            Place::Host => is_planned || (device.name.starts_with("sw-") && is_made),
            Place::Sandbox(_) => is_planned || is_made,
            Place::Task(_) | Place::Standalone(_) => is_planned,
        }
    }

    /// True if a table belongs to swarmd.
    pub(crate) fn is_our_table(&self, name: &str) -> bool {
        is_our_table(self.place, name)
    }

    /// True if a route belongs to swarmd, according to its protocol and its device.
    pub(crate) fn is_our_route(&self, protocol: u8, route: &Route) -> bool {
        match self.place {
            Place::Sandbox(_) => protocol != route::KERNEL,
            Place::Host => protocol == OURS,
            // A container that a user started may be on networks of the cluster, too: see `Place::Standalone`.
            Place::Task(_) => protocol == OURS && !leads_to_standalone(route),
            // Routes of another network may be in the same namespace.
            Place::Standalone(_) => {
                let is_planned = |name: &String| {
                    self.want.links.contains_key(name) || self.before.links.contains_key(name)
                };
                protocol == OURS && matches!(&route.way, RouteTarget::Device { name, .. } if is_planned(name))
            }
        }
    }

    /// Reads swarmd's tables and their generation.
    pub(crate) fn tables(&mut self) -> Result<(LowTables, u32), Refusal> {
        let place = self.place;
        dump::tables(&mut self.nft, |name| is_our_table(place, name))
    }

    /// Reads everything except tables.
    pub(crate) fn look(
        &mut self,
        devices: &BTreeMap<String, Device>,
        kinds: &BTreeMap<String, LinkKind>,
    ) -> Result<Have, Refusal> {
        let (mut found, mut down) = (Namespace::default(), BTreeSet::new());
        self.indexes = devices.iter().map(|(name, device)| (name.clone(), device.index)).collect();
        let names: BTreeMap<u32, &str> =
            devices.values().map(|device| (device.index, &device.name[..])).collect();
        let ours: BTreeSet<&str> =
            devices.values().filter(|d| self.is_our_device(d)).map(|d| &d.name[..]).collect();
        for (name, device) in devices.iter().filter(|(name, _)| ours.contains(&name[..])) {
            let kind = kinds.get(name).cloned().unwrap_or(LinkKind::Dummy);
            let link = Link { kind, mac: device.mac, mtu: device.mtu };
            found.links.insert(name.clone(), link);
            down.extend((!device.is_up).then(|| name.clone()));
        }
        let lo_down = devices.get("lo").is_some_and(|lo| !lo.is_up);
        down.extend((lo_down && self.place != Place::Host).then(|| "lo".to_owned()));
        self.look_at_addresses(&names, &ours, &mut found)?;
        let lost = self.look_at_routes(&names, &mut found)?;
        self.look_at_neighbours(devices, &names, &ours, &mut found)?;
        Ok(Have { namespace: Arc::new(found), down, lost })
    }

    /// True if this plan or the previous one has an object: then it is swarmd's to remove.
    fn was_planned(&self, is_in: impl Fn(&Namespace) -> bool) -> bool {
        is_in(&self.want) || is_in(&self.before)
    }

    fn look_at_addresses(
        &mut self,
        names: &BTreeMap<u32, &str>,
        ours: &BTreeSet<&str>,
        found: &mut Namespace,
    ) -> Result<(), Refusal> {
        for (index, net) in route::addresses(&mut self.route)? {
            let Some(name) = names.get(&index) else { continue };
            let key = ((*name).to_owned(), net);
            let is_kernels = net.addr().is_loopback() || is_link_local(net.addr());
            let counts = match self.place {
                _ if self.was_planned(|n| n.addrs.contains(&key)) => true,
                Place::Sandbox(_) => !is_kernels,
                Place::Host => !is_kernels && ours.contains(name),
                Place::Task(_) | Place::Standalone(_) => false,
            };
            found.addrs.extend(counts.then_some(key));
        }
        Ok(())
    }

    fn look_at_routes(
        &mut self,
        names: &BTreeMap<u32, &str>,
        found: &mut Namespace,
    ) -> Result<Vec<&'static Rule>, Refusal> {
        let only = (self.place == Place::Host).then_some(OURS);
        for each in route::routes(&mut self.route, only)? {
            // The routes of the local table are the kernel's, except those with swarmd's protocol.
            if each.is_plain() && (each.route.table != LOCAL || each.protocol == OURS) {
                let route = named(each.route, names.get(&each.index).copied());
                let counts = self.is_our_route(each.protocol, &route)
                    || self.was_planned(|n| n.routes.contains(&route));
                Arc::make_mut(&mut found.routes).extend(counts.then_some(route));
            }
        }
        let rules = route::rules(&mut self.route)?;
        // a family without any rules is disabled
        let is_lost = |main: &&Rule| {
            rules.iter().any(|(_, rule)| rule.v6 == main.v6) && !rules.iter().any(|(_, rule)| rule == *main)
        };
        let lost: Vec<_> = route::MAIN.iter().filter(is_lost).collect();
        for (protocol, rule) in rules {
            let is_ours = match self.place {
                Place::Sandbox(_) => protocol != route::KERNEL && !route::MAIN.contains(&rule),
                Place::Host | Place::Task(_) => protocol == OURS,
                Place::Standalone(_) => false,
            };
            found.rules.extend(is_ours.then_some(rule));
        }
        let is_all_ours = matches!(self.place, Place::Sandbox(_));
        Ok(if is_all_ours { lost } else { Vec::new() })
    }

    fn look_at_neighbours(
        &mut self,
        devices: &BTreeMap<String, Device>,
        names: &BTreeMap<u32, &str>,
        ours: &BTreeSet<&str>,
        found: &mut Namespace,
    ) -> Result<(), Refusal> {
        if matches!(self.place, Place::Task(_) | Place::Standalone(_)) {
            // Only planned neighbours are ours here.
            let planned = self.want.neighbours.keys().chain(self.before.neighbours.keys());
            for key in planned.collect::<BTreeSet<_>>() {
                let Some(device) = devices.get(&key.0) else { continue };
                let mac = route::one_neighbour(&mut self.route, device.index, key.1)?;
                found.neighbours.extend(mac.map(|mac| (key.clone(), mac)));
            }
        } else {
            for (index, at, mac) in route::neighbours(&mut self.route)? {
                let name = names.get(&index).filter(|name| self.place != Place::Host || ours.contains(*name));
                found.neighbours.extend(name.map(|name| (((*name).to_owned(), at), mac)));
            }
        }
        for device in devices.values().filter(|d| d.kind == "vxlan" && ours.contains(&d.name[..])) {
            for (_, behind, mac) in route::forwardings(&mut self.route, device.index)? {
                found.forwarding.insert((device.name.clone(), mac), behind);
            }
        }
        Ok(())
    }

    /// Sets the contents that the namespace is to have.
    pub(crate) fn want(&mut self, want: Arc<Namespace>) {
        if *self.want != *want {
            self.before = std::mem::replace(&mut self.want, want);
        }
    }

    /// Reads one device, and stores its index.
    pub(crate) fn learn(&mut self, name: &str) -> Result<Option<Device>, Refusal> {
        let device = link::one(&mut self.route, name)?;
        match &device {
            Some(device) => drop(self.indexes.insert(name.to_owned(), device.index)),
            None => drop(self.indexes.remove(name)),
        }
        Ok(device)
    }
}

fn leads_to_standalone(route: &Route) -> bool {
    matches!(&route.way, RouteTarget::Device { name, .. } if name.starts_with(STANDALONE))
}

fn is_our_table(place: Place, name: &str) -> bool {
    match place {
        Place::Sandbox(_) => true,
        Place::Host | Place::Task(_) => name.starts_with("sw_"),
        Place::Standalone(_) => false,
    }
}

pub(crate) fn is_link_local(addr: std::net::IpAddr) -> bool {
    matches!(addr, std::net::IpAddr::V6(v6) if v6.is_unicast_link_local())
}

/// Converts a route to the form that plans use, with the name of its device.
pub(crate) fn named(mut found: Route, device: Option<&str>) -> Route {
    if let RouteTarget::Device { name, .. } = &mut found.way {
        *name = device.unwrap_or_default().to_owned();
    }
    plain(found)
}

/// Converts a route to the form that plans use: IPv6 routes without a metric have 1024 in the kernel.
pub(crate) fn plain(mut route: Route) -> Route {
    if route.to.addr().is_ipv6() && route.metric == route::V6_METRIC {
        route.metric = 0;
    }
    route.to = route.to.trunc();
    route
}
