//! Creates and removes devices. A pair of devices concerns two namespaces at once.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::AsRawFd;

use nix::errno::Errno;
use swarm_worker_network_plan::kernel::{Link, LinkKind, Place};

use crate::describe;
use crate::link::{self, Device, Peer};
use crate::netns::{Have, KINDS, Netns};
use crate::sync::{self, Outcome};
use swarm_sys::netlink::Buffer;
use swarm_sys::netlink::{Refusal, errno_of};

/// State of a namespace while the plan is applied to it.
#[derive(Debug, Default)]
pub(crate) struct Work {
    pub(crate) have: Have,
    /// Devices that were created meanwhile.
    pub(crate) created: BTreeSet<String>,
    /// Sysctls that were right before the devices were changed, without any write that could have affected them.
    pub(crate) right_sysctls: BTreeSet<String>,
    /// True if new addresses, routes, rules and neighbours are already added.
    pub(crate) has_paths: bool,
    pub(crate) outcome: Outcome,
}

impl Work {
    /// True if exactly the wanted devices exist, up and with the wanted properties.
    fn keeps_links(&self, netns: &Netns) -> bool {
        self.created.is_empty() && self.have.down.is_empty() && self.have.namespace.links == netns.want.links
    }
}

/// Adds new routes in sandboxes whose devices stay, before any firewall rule. Otherwise the host's rules might
/// forward connections to a new task before the sandbox of its network has a route to it, and the clients would be
/// refused.
pub(crate) fn early_paths(namespaces: &mut OpenNamespaces, works: &mut Works) {
    for (place, work) in works.iter_mut().filter(|(place, _)| matches!(place, Place::Sandbox(_))) {
        let Some(netns) = namespaces.get_mut(place).filter(|netns| work.keeps_links(netns)) else { continue };
        sync::new_paths(netns, &work.have.namespace, &mut work.outcome);
        work.has_paths = true;
    }
}

pub(crate) type OpenNamespaces = BTreeMap<Place, Netns>;
pub(crate) type Works = BTreeMap<Place, Work>;

/// Reads the state of a namespace from the kernel, without nftables tables.
pub(crate) fn look(namespaces: &mut OpenNamespaces, place: Place) -> Result<Have, Refusal> {
    let Some(netns) = namespaces.get_mut(&place) else { return Ok(Have::default()) };
    let devices = link::all(&mut netns.route)?;
    let want = netns.want.clone();
    let mut kinds = BTreeMap::new();
    for (name, device) in &devices {
        let wanted = want.links.get(name).map(|link| &link.kind);
        let kind = match wanted {
            Some(wanted) if is_kind(namespaces, device, wanted)? => Some(wanted.clone()),
            // any other kind, so that the device counts as different
            Some(LinkKind::Dummy) => Some(LinkKind::Macvlan { parent: String::new() }),
            _ => None,
        };
        kinds.extend(kind.map(|kind| (name.clone(), kind)));
    }
    let Some(netns) = namespaces.get_mut(&place) else { return Ok(Have::default()) };
    netns.look(&devices, &kinds)
}

/// True if a device is what the plan demands. The two ends of a pair must refer to each other.
fn is_kind(namespaces: &mut OpenNamespaces, device: &Device, wanted: &LinkKind) -> Result<bool, Refusal> {
    let at = |namespaces: &mut OpenNamespaces, place: Place, name: &str| match namespaces.get_mut(&place) {
        Some(netns) => link::one(&mut netns.route, name),
        None => Ok(None),
    };
    Ok(match wanted {
        LinkKind::Dummy => device.kind == "dummy",
        LinkKind::Vxlan { vni, local, port } => {
            let is = (device.vni, device.local, device.port);
            device.kind == "vxlan" && is == (*vni, Some(*local), *port)
        }
        LinkKind::Macvlan { parent } => {
            let parent = at(namespaces, Place::Host, parent)?;
            device.kind == "macvlan" && parent.is_some_and(|parent| parent.index == device.below)
        }
        LinkKind::Veth { peer, peer_name } => {
            let other = at(namespaces, *peer, peer_name)?;
            let know_each_other =
                other.is_some_and(|o| o.kind == "veth" && o.index == device.below && o.below == device.index);
            device.kind == "veth" && know_each_other
        }
    })
}

/// Removes devices that are not wanted or are of another kind. Returns namespaces that are not in `works` and lost
/// a device by this.
pub(crate) fn remove(namespaces: &mut OpenNamespaces, works: &mut Works) -> BTreeSet<Place> {
    let mut lost = Vec::new();
    for (place, work) in works.iter_mut() {
        let Some(netns) = namespaces.get_mut(place) else { continue };
        let want = netns.want.clone();
        let differs = |(name, link): &(&String, &Link)| {
            want.links.get(*name).is_none_or(|wanted| wanted.kind != link.kind)
        };
        let gone: Vec<(String, Link)> = work
            .have
            .namespace
            .links
            .iter()
            .filter(differs)
            .map(|(name, link)| (name.clone(), link.clone()))
            .collect();
        let mut requests = Buffer::default();
        let indexes: Vec<u32> = gone.iter().filter_map(|(name, _)| netns.indexes.remove(name)).collect();
        if !indexes.is_empty() {
            link::delete_all(&mut requests, &indexes);
        }
        match netns.route.send_all(&mut requests) {
            Err(err) => work.outcome.fail(format!("remove {} links: {err}", gone.len())),
            Ok(refused) => {
                // removed already, perhaps with its other end
                for (index, why) in refused.iter().filter(|(_, why)| why.errno != Errno::ENODEV) {
                    let what =
                        gone.get(*index).map_or("links".into(), |(name, link)| describe::link(name, link));
                    work.outcome.fail(format!("remove {what}: {}", describe::refused(why)));
                }
            }
        }
        work.outcome.changed += gone.len();
        for (name, link) in gone {
            work.have.forget(&name);
            if let LinkKind::Veth { peer, peer_name } = link.kind {
                lost.push((peer, peer_name));
            }
        }
    }
    let mut outside = BTreeSet::new();
    for (place, name) in lost {
        match works.get_mut(&place) {
            Some(work) => {
                work.have.forget(&name);
                namespaces.get_mut(&place).map(|netns| netns.indexes.remove(&name));
            }
            None => outside.extend([place]),
        }
    }
    outside
}

/// Removes all devices of swarmd's kinds from a namespace that is about to be removed; from one of another
/// program, only the planned devices. Devices that cannot be removed end with the namespace or with their other
/// end.
pub(crate) fn remove_all(netns: &mut Netns) {
    let Ok(devices) = link::all(&mut netns.route) else { return };
    let is_ours = |device: &&Device| match netns.place {
        Place::Standalone(_) => netns.is_our_device(device),
        Place::Host | Place::Sandbox(_) | Place::Task(_) => KINDS.contains(&device.kind.as_str()),
    };
    let ours = devices.values().filter(is_ours);
    let indexes: Vec<u32> = ours.map(|device| device.index).collect();
    if !indexes.is_empty() {
        let mut requests = Buffer::default();
        link::delete_all(&mut requests, &indexes);
        if let Err(err) = netns.route.send_all(&mut requests) {
            tracing::debug!(error = %err, "cannot delete devices, they will be removed with their network namespace");
        }
    }
}

/// Creates missing devices, which are not up yet. Returns namespaces that are not in `works` and got a device by this.
pub(crate) fn create(namespaces: &mut OpenNamespaces, works: &mut Works) -> BTreeSet<Place> {
    let mut made: BTreeSet<(Place, String)> = BTreeSet::new();
    let mut outside = BTreeSet::new();
    let places: Vec<Place> = works.keys().copied().collect();
    for place in places {
        let Some(want) = namespaces.get(&place).map(|netns| netns.want.clone()) else { continue };
        let work = works.entry(place).or_default();
        let there = &work.have.namespace.links;
        let missing = want.links.iter().filter(|(name, _)| !there.contains_key(*name));
        let missing: Vec<_> = missing.filter(|(name, _)| !made.contains(&(place, (*name).clone()))).collect();
        for (name, link) in missing {
            let work = works.entry(place).or_default();
            work.outcome.changed += 1;
            if let Err(why) = make(namespaces, place, name, link) {
                // Without the device, its addresses and routes fail too.
                work.outcome.fail_first(format!("add {}: {why}", describe::link(name, link)));
                continue;
            }
            work.created.insert(name.clone());
            made.insert((place, name.clone()));
            if let LinkKind::Veth { peer, peer_name } = &link.kind {
                made.insert((*peer, peer_name.clone()));
                match works.get_mut(peer) {
                    Some(other) => {
                        other.have.forget(peer_name);
                        other.created.extend([peer_name.clone()]);
                    }
                    None => outside.extend([*peer]),
                }
            }
        }
    }
    outside
}

fn make(namespaces: &mut OpenNamespaces, place: Place, name: &str, link: &Link) -> Result<(), String> {
    let result = try_make(namespaces, place, name, link)?;
    let result = match result {
        Err(why) if why.errno == Errno::EEXIST => {
            // another program left an end of a pair whose other end is wrong
            clear(namespaces, place, name)?;
            if let LinkKind::Veth { peer, peer_name } = &link.kind {
                clear(namespaces, *peer, peer_name)?;
            }
            try_make(namespaces, place, name, link)?
        }
        other => other,
    };
    result.map_err(|why| describe::refused(&why))?;
    learn(namespaces, place, name)?;
    if let LinkKind::Veth { peer, peer_name } = &link.kind {
        learn(namespaces, *peer, peer_name)?;
    }
    Ok(())
}

fn learn(namespaces: &mut OpenNamespaces, place: Place, name: &str) -> Result<(), String> {
    let Some(netns) = namespaces.get_mut(&place) else { return Ok(()) };
    netns.learn(name).map(drop).map_err(|why| why.to_string())
}

fn clear(namespaces: &mut OpenNamespaces, place: Place, name: &str) -> Result<(), String> {
    let Some(netns) = namespaces.get_mut(&place) else { return Ok(()) };
    let found = link::one(&mut netns.route, name).map_err(|why| why.to_string())?;
    if let Some(device) = found {
        let mut requests = Buffer::default();
        link::delete(&mut requests, device.index);
        netns.route.send_all(&mut requests).map_err(|err| err.to_string())?;
    }
    Ok(())
}

fn try_make(
    namespaces: &mut OpenNamespaces,
    place: Place,
    name: &str,
    link: &Link,
) -> Result<Result<(), Refusal>, String> {
    let mut requests = Buffer::default();
    // VXLAN sockets and parent devices are in the host's namespace: such devices are created from there
    let from = match &link.kind {
        LinkKind::Veth { peer, peer_name } => {
            let other = namespaces.get(peer).ok_or_else(|| format!("there is no {}", peer))?;
            let theirs = other.want.links.get(peer_name);
            let peer = Peer { namespace: other.file.as_raw_fd(), name: peer_name, link: theirs };
            link::create(&mut requests, name, link, None, Some(peer), 0);
            place
        }
        LinkKind::Dummy => {
            link::create(&mut requests, name, link, None, None, 0);
            place
        }
        LinkKind::Vxlan { .. } | LinkKind::Macvlan { .. } => {
            let parent = match &link.kind {
                LinkKind::Macvlan { parent } => {
                    let host = namespaces.get_mut(&Place::Host).ok_or("the host's namespace is not open")?;
                    let found = link::one(&mut host.route, parent).map_err(|why| why.to_string())?;
                    found
                        .ok_or_else(|| format!("this node has no device {parent}: specify an existing one"))?
                        .index
                }
                _ => 0,
            };
            let namespace = namespaces.get(&place).map(|netns| &netns.file).filter(|_| place != Place::Host);
            link::create(&mut requests, name, link, namespace, None, parent);
            Place::Host
        }
    };
    let netns = namespaces.get_mut(&from).ok_or("the namespace is not open")?;
    match netns.route.send_all(&mut requests) {
        Ok(refused) => Ok(refused.into_iter().next().map_or(Ok(()), |(_, why)| Err(why))),
        Err(err) => Ok(Err(errno_of(&err))),
    }
}
