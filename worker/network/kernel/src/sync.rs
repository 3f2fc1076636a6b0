//! Changes the contents of one namespace to those of the plan. [`crate::links`] creates and removes the links.

use std::collections::BTreeSet;
use std::sync::Arc;

use nix::errno::Errno;
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::firewall::Table;
use swarm_worker_network_plan::kernel::{Namespace, Place, Route, RouteTarget};

use crate::netns::{Have, Netns, plain};
use crate::nft::diff::{self, Change, TableChange};
use crate::nft::dump;
use crate::nft::wire;
use crate::nft::{LowTables, lower};
use crate::route::{self, To};
use crate::{describe, link};
use swarm_sys::netlink::Buffer;
use swarm_sys::netlink::{Refusal, Socket, errno_of};

/// Result of applying a plan to a namespace.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Number of changes that were needed.
    pub(crate) changed: usize,
    /// Changes that failed, with the reasons.
    pub(crate) failed: Vec<String>,
}

impl Outcome {
    pub(crate) fn fail(&mut self, what: impl Into<String>) {
        self.failed.push(what.into());
    }

    /// Adds a failure that other failures follow from: it comes first.
    pub(crate) fn fail_first(&mut self, what: impl Into<String>) {
        self.failed.insert(0, what.into());
    }

    pub(crate) fn problems(&self, netns: &Netns) -> Vec<NetworkProblem> {
        let subject = netns.place.to_string();
        let problem =
            |text: &String| NetworkProblem { subject: subject.clone(), text: text.clone(), target: None };
        self.failed.iter().map(problem).collect()
    }
}

/// Requests and the objects that they change; only refused requests are put into words.
#[derive(Default)]
struct Requests<'a> {
    buffer: Buffer,
    subjects: Vec<(To, Subject<'a>)>,
}

enum Subject<'a> {
    Address(&'a (String, ipnet::IpNet)),
    Route(&'a Route),
    Rule(&'a swarm_worker_network_plan::kernel::Rule),
    Neighbour(&'a (String, std::net::IpAddr), swarm_worker_network_plan::kernel::Mac),
    Forwarding(&'a (String, swarm_worker_network_plan::kernel::Mac), std::net::IpAddr),
    Link(&'a str),
}

impl Subject<'_> {
    fn words(&self) -> String {
        match self {
            Subject::Address(address) => describe::address(address),
            Subject::Route(route) => describe::route(route),
            Subject::Rule(rule) => describe::rule(rule),
            Subject::Neighbour(key, mac) => describe::neighbour(key, *mac),
            Subject::Forwarding(key, behind) => describe::forwarding(key, *behind),
            Subject::Link(name) => format!("settings of link {name}"),
        }
    }
}

impl<'a> Requests<'a> {
    fn add(&mut self, to: To, subject: Subject<'a>, write: impl FnOnce(&mut Buffer)) {
        write(&mut self.buffer);
        self.subjects.push((to, subject));
    }

    fn send(mut self, socket: &mut Socket, outcome: &mut Outcome) {
        outcome.changed += self.buffer.len();
        if self.buffer.is_empty() {
            return;
        }
        match socket.send_all(&mut self.buffer) {
            Err(err) => outcome.fail(format!("send {} requests: {err}", self.subjects.len())),
            Ok(refused) => {
                for (index, why) in refused {
                    let (to, subject) = &self.subjects[index];
                    if !is_fine(*to, why.errno) {
                        let verb = if *to == To::Be { "add" } else { "remove" };
                        outcome.fail(format!("{verb} {}: {}", subject.words(), describe::refused(&why)));
                    }
                }
            }
        }
    }
}

/// True for errors that mean that the object already is as wanted.
fn is_fine(to: To, errno: Errno) -> bool {
    match to {
        To::Be => errno == Errno::EEXIST,
        To::Go | To::GoAnyway => {
            matches!(errno, Errno::ENOENT | Errno::ESRCH | Errno::ENODEV | Errno::EADDRNOTAVAIL)
        }
    }
}

fn index_of(netns: &Netns, name: &str) -> u32 {
    netns.indexes.get(name).copied().unwrap_or(0)
}

/// Changes the properties of links and sets them up. The firewall rules are in place by now.
pub(crate) fn raise(netns: &mut Netns, have: &Have, created: &BTreeSet<String>, outcome: &mut Outcome) {
    let want = netns.want.clone();
    let mut requests = Requests::default();
    for (name, link) in &want.links {
        let there = have.namespace.links.get(name).filter(|_| !created.contains(name));
        let mac = link.mac.filter(|mac| there.is_some_and(|there| there.mac != Some(*mac)));
        let mtu = (link.mtu > 0 && there.is_some_and(|there| there.mtu != link.mtu)).then_some(link.mtu);
        let up = created.contains(name) || have.down.contains(name);
        let index = index_of(netns, name);
        if index > 0 && (up || mac.is_some() || mtu.is_some()) {
            requests.add(To::Be, Subject::Link(name), |b| link::change(b, index, mac, mtu, up));
        }
    }
    for rule in &have.lost {
        requests.add(To::Be, Subject::Rule(rule), |b| route::rule(b, To::Be, rule));
    }
    if have.down.contains("lo") {
        let index = index_of(netns, "lo");
        requests.add(To::Be, Subject::Link("lo"), |b| link::change(b, index, None, None, true));
    }
    requests.send(&mut netns.route, outcome);
}

/// Adds new addresses, neighbours, routes and rules, before the old ones are removed: there is always a route.
pub(crate) fn new_paths(netns: &mut Netns, have: &Namespace, outcome: &mut Outcome) {
    let want = netns.want.clone();
    let mut first = Requests::default();
    for each in want.addrs.difference(&have.addrs) {
        let index = index_of(netns, &each.0);
        first.add(To::Be, Subject::Address(each), |b| route::address(b, To::Be, index, each.1));
    }
    for (key, mac) in want.neighbours.iter().filter(|(key, mac)| have.neighbours.get(*key) != Some(*mac)) {
        let index = index_of(netns, &key.0);
        let add = |b: &mut Buffer| route::neighbour(b, To::Be, index, key.1, *mac);
        first.add(To::Be, Subject::Neighbour(key, *mac), add);
    }
    for (key, at) in want.forwarding.iter().filter(|(key, at)| have.forwarding.get(*key) != Some(*at)) {
        let index = index_of(netns, &key.0);
        let add = |b: &mut Buffer| route::forwarding(b, To::Be, index, key.1, *at);
        first.add(To::Be, Subject::Forwarding(key, *at), add);
    }
    let [wanted, there] = [&want, have].map(routes);
    // a route to a next hop may need a route to a device
    let (direct, onward): (Vec<_>, Vec<_>) =
        wanted.difference(&there).partition(|r| matches!(&r.way, RouteTarget::Device { via: None, .. }));
    for each in direct.into_iter().chain(onward) {
        let index = way_index(netns, each);
        first.add(To::Be, Subject::Route(each), |b| route::route(b, To::Be, each, index));
    }
    for each in want.rules.difference(&have.rules) {
        first.add(To::Be, Subject::Rule(each), |b| route::rule(b, To::Be, each));
    }
    first.send(&mut netns.route, outcome);
}

fn routes(namespace: &Namespace) -> BTreeSet<Route> {
    namespace.routes.iter().cloned().map(plain).collect()
}

/// Removes rules, routes, neighbours and addresses that are not in the plan.
pub(crate) fn old_paths(netns: &mut Netns, have: &Namespace, outcome: &mut Outcome) {
    let want = netns.want.clone();
    let [wanted, there] = [&want, have].map(routes);
    let mut then = Requests::default();
    let go = if matches!(netns.place, Place::Sandbox(_)) { To::GoAnyway } else { To::Go };
    for each in have.rules.difference(&want.rules) {
        then.add(go, Subject::Rule(each), |b| route::rule(b, go, each));
    }
    let keys: BTreeSet<_> = wanted.iter().map(|r| (r.table, r.to, r.metric)).collect();
    for each in there.difference(&wanted) {
        // a new route with the same key has replaced it
        let is_replaced = keys.contains(&(each.table, each.to, each.metric));
        // in IPv6, a route to a next hop is not replaced by one of another kind: both exist
        let stays = each.to.addr().is_ipv6() && matches!(&each.way, RouteTarget::Device { via: Some(_), .. });
        if !is_replaced || stays {
            let index = way_index(netns, each);
            then.add(go, Subject::Route(each), |b| route::route(b, go, each, index));
        }
    }
    remove_neighbours(netns, have, &want, &mut then);
    for each in have.addrs.difference(&want.addrs) {
        let index = index_of(netns, &each.0);
        then.add(To::Go, Subject::Address(each), |b| route::address(b, To::Go, index, each.1));
    }
    then.send(&mut netns.route, outcome);
}

fn remove_neighbours<'a>(netns: &Netns, have: &'a Namespace, want: &Namespace, then: &mut Requests<'a>) {
    for (key, mac) in have.neighbours.iter().filter(|(key, _)| !want.neighbours.contains_key(*key)) {
        let index = index_of(netns, &key.0);
        let go = |b: &mut Buffer| route::neighbour(b, To::Go, index, key.1, *mac);
        then.add(To::Go, Subject::Neighbour(key, *mac), go);
    }
    for (key, at) in have.forwarding.iter().filter(|(key, _)| !want.forwarding.contains_key(*key)) {
        let index = index_of(netns, &key.0);
        let go = |b: &mut Buffer| route::forwarding(b, To::Go, index, key.1, *at);
        then.add(To::Go, Subject::Forwarding(key, *at), go);
    }
}

fn way_index(netns: &Netns, route: &Route) -> u32 {
    match &route.way {
        RouteTarget::Device { name, .. } => index_of(netns, name),
        RouteTarget::Unreachable => 0,
    }
}

fn key(table: &Table) -> (u8, String) {
    (lower::family(table.family), table.name.clone())
}

/// Applies all nftables tables of a namespace in one transaction. `created`: devices that are new.
pub(crate) fn tables(netns: &mut Netns, created: &BTreeSet<String>, outcome: &mut Outcome) {
    let want = netns.want.clone();
    // Linux 6.1 deletes a chain together with its device, without a notification or a new generation.
    let chains = want.tables.iter().filter(|_| !created.is_empty()).flat_map(|table| table.chains.values());
    if chains.filter_map(|chain| chain.hook.as_ref()?.device.as_ref()).any(|name| created.contains(name)) {
        netns.doubt_tables();
    }
    if let (Some(known), Some(generation)) = (netns.known_tables.clone(), netns.generation)
        && let Some(done) = step(netns, &known, &want, generation)
    {
        outcome.changed += done;
        return;
    }
    netns.generation = None;
    const TRIES: usize = 10;
    for _ in 0..TRIES {
        let (mut have, generation) = match netns.tables() {
            Ok(found) => found,
            Err(why) => {
                return outcome.fail(format!("read the nftables tables: {}", describe::refused(&why)));
            }
        };
        let mut wanted = LowTables::new();
        let mut unfit = Vec::new();
        for table in &want.tables {
            match lower::table(table) {
                Ok(low) => drop(wanted.insert(key(table), low)),
                Err(why) => {
                    // keep the existing table rather than none
                    have.remove(&key(table));
                    unfit.push(format!("build {why}: this is a bug in swarmd; please report it"));
                }
            }
        }
        let changes = diff::tables(&have, &wanted);
        match commit(netns, &changes, Some(generation)) {
            Ok(generation) => {
                netns.generation = generation;
                outcome.changed += changes.len();
            }
            Err(refused) if refused.iter().any(|(_, why)| why.errno == Errno::ERESTART) => continue,
            Err(_) => one_by_one(netns, &changes, outcome),
        }
        netns.generation = netns.generation.filter(|_| unfit.is_empty());
        outcome.failed.extend(unfit);
        return;
    }
    outcome.fail("update the nftables tables: another program keeps changing them; find and stop it");
}

/// Changes the tables from one plan to the next without reading them first. Returns the number of changes; none if
/// another program has changed tables meanwhile, or a table has to be replaced.
fn step(netns: &mut Netns, known: &Arc<Namespace>, want: &Arc<Namespace>, generation: u32) -> Option<usize> {
    if known.tables == want.tables {
        return Some(0);
    }
    let (mut have, mut wanted) = (LowTables::new(), LowTables::new());
    for table in &want.tables {
        match known.tables.iter().find(|other| (other.family, &other.name) == (table.family, &table.name)) {
            Some(other) if other == table => {}
            Some(other) => {
                let (before, after) = lower::changed(other, table).ok()?;
                if !diff::can_change(&before, &after) {
                    return None;
                }
                have.insert(key(table), before);
                wanted.insert(key(table), after);
            }
            None => drop(wanted.insert(key(table), lower::table(table).ok()?)),
        }
    }
    let is_gone = |t: &&Table| !want.tables.iter().any(|w| (w.family, &w.name) == (t.family, &t.name));
    have.extend(known.tables.iter().filter(is_gone).map(|table| (key(table), Default::default())));
    let changes = diff::tables(&have, &wanted);
    netns.generation = commit(netns, &changes, Some(generation)).ok()?;
    Some(changes.len())
}

/// Returns the generation that follows; the kernel skips zero.
fn next(generation: u32) -> u32 {
    generation.checked_add(1).unwrap_or(1)
}

type Refused = Vec<(String, Refusal)>;

/// Commits changes. Returns the generation after them, if the one before is known.
fn commit(
    netns: &mut Netns,
    changes: &[TableChange<'_>],
    generation: Option<u32>,
) -> Result<Option<u32>, Refused> {
    if changes.is_empty() {
        return Ok(generation);
    }
    send(netns, wire::batch(changes, generation))?;
    let generation = generation.map(next);
    let mut old = Vec::new();
    for (change, each) in changes.iter().flat_map(|change| change.changes.iter().map(move |e| (change, e))) {
        if let Change::Insert(chain, rules) = each {
            let handles = dump::handles(&mut netns.nft, change.family, change.table, chain);
            let handles = handles.map_err(|why| vec![(format!("old rules of chain {chain}"), why)])?;
            let rest = handles.get(rules.len()..).unwrap_or_default().to_vec();
            old.push((change.family, change.table, *chain, rest));
        }
    }
    if old.is_empty() {
        return Ok(generation);
    }
    send(netns, wire::finish(&old, generation))?;
    Ok(generation.map(next))
}

fn send(netns: &mut Netns, mut batch: wire::Batch) -> Result<(), Refused> {
    let refused = match netns.nft.send_batch(&mut batch.requests) {
        Ok(refused) => refused,
        Err(err) => vec![(0, errno_of(&err))],
    };
    let refused: Refused =
        refused.into_iter().map(|(index, why)| (batch.subjects[index].clone(), why)).collect();
    if refused.is_empty() { Ok(()) } else { Err(refused) }
}

/// Applies the changes table by table, after the kernel refused the transaction with all of them.
fn one_by_one(netns: &mut Netns, changes: &[TableChange<'_>], outcome: &mut Outcome) {
    for change in changes {
        match commit(netns, std::slice::from_ref(change), None) {
            Ok(_) => outcome.changed += 1,
            Err(refused) => {
                let table = format!("table {} {}", diff::family_name(change.family), change.table);
                let (what, why) = &refused[0];
                let what = if what.is_empty() { "the transaction" } else { what };
                let why = describe::refused(why);
                outcome.fail(format!("change {table} (left unchanged): {what}: {why}"));
            }
        }
    }
}
