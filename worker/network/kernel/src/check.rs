//! Lists every difference between the plan and the kernel's state, as text for users.

use std::collections::BTreeSet;
use std::fs::File;

use swarm_worker_network_plan::kernel::{Place, Route};

use crate::kernel::Difference;
use crate::links::{self, OpenNamespaces};
use crate::netns::{Have, Netns, plain};
use crate::nft::diff;
use crate::nft::{LowTables, lower};
use crate::{describe, sysctl};
use swarm_sys::netlink::Refusal;

struct Found {
    place: Place,
    all: Vec<Difference>,
}

impl Found {
    fn add(&mut self, what: impl Into<String>, how: impl Into<String>) {
        self.all.push(Difference { place: self.place, what: what.into(), how: how.into() });
    }

    fn sets<T: Ord>(&mut self, have: &BTreeSet<T>, want: &BTreeSet<T>, words: impl Fn(&T) -> String) {
        want.difference(have).for_each(|each| self.add(words(each), "missing"));
        have.difference(want).for_each(|each| self.add(words(each), "unexpected"));
    }
}

/// Returns all differences of one namespace.
pub(crate) fn netns(
    namespaces: &mut OpenNamespaces,
    place: Place,
    home: &File,
) -> Result<Vec<Difference>, Refusal> {
    let have = links::look(namespaces, place)?;
    let mut found = Found { place, all: Vec::new() };
    let Some(netns) = namespaces.get_mut(&place) else {
        found.add(place.to_string(), "missing");
        return Ok(found.all);
    };
    of_links(&mut found, netns, &have);
    of_paths(&mut found, netns, &have);
    let settings = sysctl::differences(&netns.file, home, &netns.want.sysctls);
    for (key, there) in settings.map_err(|err| swarm_sys::netlink::errno_of(&err))? {
        let how = there
            .map_or("missing".into(), |there| format!("is {there} instead of {}", netns.want.sysctls[&key]));
        found.add(format!("sysctl net/{key}"), how);
    }
    let (tables, _) = netns.tables()?;
    let mut wanted = LowTables::new();
    for table in &netns.want.tables {
        match lower::table(table) {
            Ok(low) => drop(wanted.insert((lower::family(table.family), table.name.clone()), low)),
            Err(why) => found.add(format!("table {}", table.name), format!("cannot be created: {why}")),
        }
    }
    for (what, how) in diff::differences(&tables, &wanted) {
        found.add(what, how);
    }
    Ok(found.all)
}

fn of_links(found: &mut Found, netns: &Netns, have: &Have) {
    for (name, wanted) in &netns.want.links {
        let words = describe::link(name, wanted);
        let Some(there) = have.namespace.links.get(name) else {
            found.add(words, "missing");
            continue;
        };
        if there.kind != wanted.kind {
            found.add(words.clone(), "has the wrong type or peer");
        }
        if let (Some(mac), other) = (wanted.mac, there.mac)
            && other != Some(mac)
        {
            let other = other.map_or("unknown".into(), |mac| mac.to_string());
            found.add(words.clone(), format!("has MAC address {other} instead of {mac}"));
        }
        if wanted.mtu > 0 && wanted.mtu != there.mtu {
            found.add(words, format!("has MTU {} instead of {}", there.mtu, wanted.mtu));
        }
    }
    for (name, link) in have.namespace.links.iter().filter(|(name, _)| !netns.want.links.contains_key(*name))
    {
        found.add(describe::link(name, link), "unexpected");
    }
    have.down.iter().for_each(|name| found.add(format!("link {name}"), "is down"));
}

fn of_paths(found: &mut Found, netns: &Netns, have: &Have) {
    let (want, there) = (&netns.want, &have.namespace);
    found.sets(&there.addrs, &want.addrs, describe::address);
    let wanted: BTreeSet<Route> = want.routes.iter().cloned().map(plain).collect();
    found.sets(&there.routes, &wanted, describe::route);
    found.sets(&there.rules, &want.rules, describe::rule);
    have.lost.iter().for_each(|rule| found.add(describe::rule(rule), "missing"));
    let neighbours = |all: &std::collections::BTreeMap<_, _>| {
        all.iter().map(|(k, v): (&(String, _), _)| (k.clone(), *v)).collect()
    };
    let (a, b): (BTreeSet<_>, BTreeSet<_>) = (neighbours(&there.neighbours), neighbours(&want.neighbours));
    found.sets(&a, &b, |(key, mac)| describe::neighbour(key, *mac));
    let entries = |all: &std::collections::BTreeMap<_, _>| {
        all.iter().map(|(k, v): (&(String, _), _)| (k.clone(), *v)).collect()
    };
    let (a, b): (BTreeSet<_>, BTreeSet<_>) = (entries(&there.forwarding), entries(&want.forwarding));
    found.sets(&a, &b, |(key, behind)| describe::forwarding(key, *behind));
}
