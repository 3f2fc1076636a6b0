//! Immutable snapshot that queries are answered from: the zones of the node's networks, and the networks of each
//! task. A change replaces it as a whole.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use hickory_proto::op::Query;
use hickory_proto::rr::rdata::{A, AAAA, HINFO, PTR, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use swarm_types::defaults;
use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::network::endpoint::Protocol;
use swarm_types::network::set::{NetworkSet, ServiceEndpoint};

use crate::listener::Listener;
use crate::shuffle::Shuffle;
use crate::zone::{Found, Target, Zone};

/// TTL of the server's own answers in seconds, negative ones included. A task that is found by name (dnsrr) is
/// stopped this long after it was removed from the answers.
pub const TTL: u32 = defaults::NAME_TTL;

/// Limit on the records of one answer: what fits into a message of 64 KiB, with room for the rest.
const MOST_RECORDS: usize = 2_000;

/// Networks of each task, in the order of its attachments.
pub type Attachments = BTreeMap<TaskId, Vec<NetworkId>>;

/// Resolvers, search domains and links of tasks that have some of their own.
pub type OwnResolvers = BTreeMap<TaskId, OwnResolver>;

/// Resolvers, search domains and links of one task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OwnResolver {
    /// Addresses of the task's resolvers; empty: the host's.
    pub servers: Arc<[IpAddr]>,
    /// Search domains of the task; empty: the host's.
    pub domains: Arc<[String]>,
    /// Names in lower case that stand for others, for queries from the task's namespace.
    pub links: Arc<BTreeMap<String, String>>,
}

/// Snapshot of the zones, published ports and attachments of a node.
#[derive(Debug, Default)]
pub(crate) struct Views {
    zones: BTreeMap<NetworkId, Arc<Zone>>,
    /// Services with published ports; only the ingress network lists them.
    ports: HashMap<ServiceId, Arc<ServiceEndpoint>>,
    attachments: Arc<Attachments>,
    /// Addresses of this server as the host sees them: forwarding a query there would loop.
    pub(crate) gateways: BTreeSet<IpAddr>,
}

/// Origin of a query, and the size of its answer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Asker {
    /// Listener that received the query.
    pub(crate) listener: Listener,
    /// Source address of the query.
    pub(crate) source: IpAddr,
    /// Greatest number of records that may fit into the answer.
    pub(crate) most: usize,
}

/// Answer to a query.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Answer {
    /// Answer records, and additional records.
    Records(Vec<Record>, Vec<Record>),
    /// The name exists, without records of this type.
    NoData,
    /// The name does not exist (NXDOMAIN).
    NoName,
    /// Not a name of the cluster: forwarded to the host's resolvers.
    Forward,
    /// Zone transfers and classes other than IN are refused.
    Refused,
}

impl Views {
    /// Builds the snapshot of `set`. Zones of networks that are unchanged since `old` are taken from `before`.
    pub(crate) fn new(
        set: &NetworkSet,
        attachments: Arc<Attachments>,
        before: &Views,
        old: &NetworkSet,
    ) -> Self {
        let zones = set.networks.iter().map(|(id, entry)| {
            let same = old.networks.get(id).is_some_and(|old| old == entry);
            let kept = before.zones.get(id).filter(|_| same).cloned();
            (*id, kept.unwrap_or_else(|| Arc::new(Zone::new(entry))))
        });
        let ingress = set.ingress().into_iter().flat_map(|entry| entry.services.values());
        // The host has routes to the ingress network only. A resolver with another network's gateway address is
        // another machine.
        let subnets = set.ingress().into_iter().flat_map(|entry| &entry.network.subnets);
        Self {
            zones: zones.collect(),
            ports: ingress.filter(|s| !s.ports.is_empty()).map(|s| (s.service, s.clone())).collect(),
            attachments,
            gateways: subnets.map(|(_, gateway)| *gateway).collect(),
        }
    }

    /// Answers a query. `links`: those of the querying task.
    pub(crate) fn ask(
        &self,
        asker: Asker,
        links: &BTreeMap<String, String>,
        query: &Query,
        shuffle: &mut Shuffle,
    ) -> Answer {
        let transfer = [RecordType::AXFR, RecordType::IXFR].contains(&query.query_type);
        if query.query_class != DNSClass::IN || transfer {
            return Answer::Refused;
        }
        let zones = self.zones_of(asker.listener, asker.source);
        let most = asker.most.min(MOST_RECORDS);
        let mut pick = |addrs: &mut Vec<IpAddr>| shuffle.front(addrs, most);
        let own = self.service_at(&zones, asker);
        let name = text(&query.name).map(|name| links.get(&name).cloned().unwrap_or(name));
        let answer = name.and_then(|name| self.look(&zones, own, &name, query, &mut pick));
        match answer {
            Some(answer) => answer,
            None if !may_leave(&zones) => Answer::NoName,
            // never forwarded: an answer with all records of a name would serve for amplification attacks
            None if query.query_type == RecordType::ANY => Answer::Records(vec![minimal(query)], Vec::new()),
            None => Answer::Forward,
        }
    }

    /// True for a name of the cluster that is followed by one of `domains`. Clients try such names when the name
    /// alone has no address (yet), and a wildcard record of the domain would answer. False if a service with the
    /// first label of the name has addresses: the name may then be a host of the domain. The same holds for a `hostname`.
    pub(crate) fn is_ours_in(&self, asker: Asker, query: &Query, domains: &[String]) -> bool {
        let Some(name) = text(&query.name) else { return false };
        let zones = self.zones_of(asker.listener, asker.source);
        let own = self.service_at(&zones, asker);
        let is_ours = |name: &str| {
            zones.iter().any(|zone| match zone.find(name, own) {
                Some(Found::Services { all_tasks: true, .. } | Found::Missing) => true,
                Some(Found::Tasks(tasks)) => tasks.iter().all(|task| task.hostname != name),
                Some(found @ Found::Services { .. }) => zone.addrs(&found).is_empty(),
                Some(Found::Empty) | None => false,
            })
        };
        domains.iter().filter_map(|domain| name.strip_suffix(domain.as_str())?.strip_suffix('.')).any(is_ours)
    }

    fn service_at(&self, zones: &[&Zone], asker: Asker) -> Option<ServiceId> {
        let task = self.task_at(asker.listener, asker.source)?;
        zones.iter().find_map(|zone| zone.service_of(task))
    }

    /// Returns the querying task; none if the source address belongs to no task.
    pub(crate) fn task_at(&self, listener: Listener, source: IpAddr) -> Option<TaskId> {
        match listener {
            Listener::Network(network) => self.zones.get(&network)?.task_at(source),
            Listener::Task(task) => Some(task),
        }
    }

    /// Returns the networks of the querying task, in the order in which their names are tried. For an unknown
    /// source this is the network that received the query.
    fn zones_of(&self, listener: Listener, source: IpAddr) -> Vec<&Zone> {
        let asked = match listener {
            Listener::Network(network) => network,
            Listener::Task(task) => {
                let order = self.attachments.get(&task).into_iter().flatten();
                return order.filter_map(|id| self.zones.get(id)).map(|zone| &**zone).collect();
            }
        };
        let Some(here) = self.zones.get(&asked) else { return Vec::new() };
        let Some(task) = here.task_at(source) else { return vec![here] };
        if let Some(order) = self.attachments.get(&task) {
            let zones = order.iter().filter_map(|id| self.zones.get(id));
            let zones: Vec<&Zone> = zones.filter(|zone| zone.has_task(task)).map(|zone| &**zone).collect();
            if !zones.is_empty() {
                return zones;
            }
        }
        let others = self.zones.iter().filter(|(id, zone)| **id != asked && zone.has_task(task));
        [&**here].into_iter().chain(others.map(|(_, zone)| &**zone)).collect()
    }

    /// Returns the answer of the first network that has the name, preferably in the stack of the querying task; none if it is not a name of the cluster. `own`
    /// is the service of the querying task.
    fn look(
        &self,
        zones: &[&Zone],
        own: Option<ServiceId>,
        name: &str,
        query: &Query,
        pick: Pick<'_>,
    ) -> Option<Answer> {
        if name.ends_with(".arpa")
            && let Some(addr) = reverse(&query.name)
        {
            let owner = zones.iter().find_map(|zone| zone.owner(addr));
            let inside = zones.iter().any(|zone| zone.contains(addr));
            return match owner.and_then(|owner| to_name(&owner)) {
                Some(owner) => Some(only(query, RecordType::PTR, RData::PTR(PTR(owner)))),
                None => inside.then_some(Answer::NoName),
            };
        }
        let (location, host) = Location::split(name);
        let mut missing = None;
        // An exact match on any network takes precedence over one with dashes for underscores.
        let exact = zones.iter().map(|zone| (zone, zone.find(host, own)));
        let alike = zones.iter().map(|zone| (zone, zone.find_alike(host, own)));
        let stack = own.and_then(|own| zones.iter().find_map(|zone| zone.stack_of(own)));
        let in_stack = zones.iter().filter_map(|zone| {
            let stack = stack?;
            Some((zone, zone.of_stack(zone.find(host, own)?, stack)))
        });
        for (zone, found) in in_stack.chain(exact).chain(alike) {
            match found {
                Some(Found::Missing) => missing = Some(Answer::NoName),
                Some(found) => {
                    return Some(match location {
                        Some(location) => self.located(zone, &found, location, query),
                        None => addresses(zone.addrs(&found), query, pick),
                    });
                }
                None => {}
            }
        }
        missing
    }

    /// Answers a query for a service location (SRV) with the ports of a service.
    fn located(&self, zone: &Zone, found: &Found<'_>, location: Location<'_>, query: &Query) -> Answer {
        // the order does not matter: clients choose by weight (RFC 2782)
        let targets = zone.targets(found);
        let ports_of = |target: &Target| self.ports.get(&target.service).map(|s| location.ports(s));
        let (mut records, mut more) = (Vec::new(), Vec::new());
        for target in targets.iter().take(MOST_RECORDS) {
            let ports = ports_of(target).unwrap_or_default();
            let Some(name) = to_name(&target.name).filter(|_| !ports.is_empty()) else { continue };
            let locations = ports.iter().map(|port| SRV::new(0, target.weight, *port, name.clone()));
            records.extend(locations.map(|srv| record(&query.name, RData::SRV(srv))));
            more.extend(target.addrs.iter().map(|addr| record(&name, address(*addr))));
        }
        match query.query_type {
            _ if records.is_empty() => Answer::NoName,
            RecordType::SRV => Answer::Records(records, more),
            RecordType::ANY => Answer::Records(vec![minimal(query)], Vec::new()),
            _ => Answer::NoData,
        }
    }
}

/// Keeps a random selection of the addresses, as many as fit.
type Pick<'a> = &'a mut dyn FnMut(&mut Vec<IpAddr>);

/// True if names outside the cluster may be looked up: one of the networks is not internal. The ingress network
/// counts only for tasks without any other.
fn may_leave(zones: &[&Zone]) -> bool {
    let mut own = zones.iter().filter(|zone| !zone.network().ingress).peekable();
    match own.peek() {
        Some(_) => own.any(|zone| !zone.network().internal),
        None => zones.iter().any(|zone| !zone.network().internal),
    }
}

/// First labels of a service location's name (RFC 2782): `_<port>._<protocol>.` or `_<protocol>.`.
#[derive(Debug, Clone, Copy)]
struct Location<'a> {
    port: Option<&'a str>,
    protocol: &'a str,
}

impl<'a> Location<'a> {
    /// Splits a name into its service location, if it has one, and the host's name.
    fn split(name: &'a str) -> (Option<Self>, &'a str) {
        let Some((first, rest)) = name.strip_prefix('_').and_then(|name| name.split_once('.')) else {
            return (None, name);
        };
        match rest.strip_prefix('_').and_then(|rest| rest.split_once('.')) {
            Some((second, host)) => (Some(Self { port: Some(first), protocol: second }), host),
            None => (Some(Self { port: None, protocol: first }), rest),
        }
    }

    /// Returns the tasks' ports that match, by the number that the tasks use or the published one. The result
    /// always has the tasks' numbers, as nothing listens on the published port at these addresses.
    fn ports(&self, service: &ServiceEndpoint) -> Vec<u16> {
        let number = self.port.map(|port| port.parse::<u16>().unwrap_or(0));
        let of_protocol = |protocol: Protocol| protocol.as_str() == self.protocol;
        let ports = service.ports.iter().filter(|port| of_protocol(port.protocol));
        let meant = ports.filter(|p| number.is_none_or(|n| n != 0 && (p.target == n || p.published == n)));
        meant.map(|port| port.target).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// Returns the address records of an existing name.
fn addresses(mut addrs: Vec<IpAddr>, query: &Query, pick: Pick<'_>) -> Answer {
    match query.query_type {
        RecordType::A => addrs.retain(IpAddr::is_ipv4),
        RecordType::AAAA => addrs.retain(IpAddr::is_ipv6),
        RecordType::ANY => return Answer::Records(vec![minimal(query)], Vec::new()),
        _ => return Answer::NoData,
    }
    pick(&mut addrs);
    let records: Vec<_> = addrs.into_iter().map(|addr| record(&query.name, address(addr))).collect();
    if records.is_empty() { Answer::NoData } else { Answer::Records(records, Vec::new()) }
}

fn only(query: &Query, kind: RecordType, data: RData) -> Answer {
    match query.query_type {
        RecordType::ANY => Answer::Records(vec![minimal(query)], Vec::new()),
        asked if asked == kind => Answer::Records(vec![record(&query.name, data)], Vec::new()),
        _ => Answer::NoData,
    }
}

/// Returns the only record of an answer to ANY (RFC 8482, 4.2): no bigger than the query.
fn minimal(query: &Query) -> Record {
    record(&query.name, RData::HINFO(HINFO::new("RFC8482".into(), String::new())))
}

fn record(name: &Name, data: RData) -> Record {
    Record::from_rdata(name.clone(), TTL, data)
}

fn address(addr: IpAddr) -> RData {
    match addr {
        IpAddr::V4(addr) => RData::A(A(addr)),
        IpAddr::V6(addr) => RData::AAAA(AAAA(addr)),
    }
}

/// Converts a name to lower case without the last dot; none if it has characters that no name of the cluster has.
fn text(name: &Name) -> Option<String> {
    let mut text = String::with_capacity(64);
    for label in name.iter() {
        if !text.is_empty() {
            text.push('.');
        }
        if !label.iter().all(|b| b.is_ascii_graphic() && *b != b'.') {
            return None;
        }
        text.extend(label.iter().map(|b| char::from(b.to_ascii_lowercase())));
    }
    Some(text)
}

fn to_name(text: &str) -> Option<Name> {
    let mut name = Name::from_labels(text.split('.').map(str::as_bytes)).ok()?;
    name.set_fqdn(true);
    Some(name)
}

/// Returns the address in a name of `in-addr.arpa` or `ip6.arpa`; none if it is not a whole address.
fn reverse(name: &Name) -> Option<IpAddr> {
    let mut labels = name.iter().rev().skip(1);
    let kind = labels.next()?;
    let labels: Vec<&str> = labels.map(|l| std::str::from_utf8(l).ok()).collect::<Option<_>>()?;
    if kind.eq_ignore_ascii_case(b"in-addr") && labels.len() == 4 {
        let digits = |l: &&str| l.bytes().all(|b| b.is_ascii_digit());
        let bytes = labels.iter().map(|l| l.parse::<u8>().ok().filter(|_| digits(l)));
        let bytes: Vec<u8> = bytes.collect::<Option<_>>()?;
        return <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from);
    }
    if kind.eq_ignore_ascii_case(b"ip6") && labels.len() == 32 {
        let nibble = |l: &&str| (l.len() == 1).then(|| l.chars().next()?.to_digit(16)).flatten();
        let value =
            labels.iter().map(nibble).try_fold(0u128, |value, n| Some(value << 4 | u128::from(n?)))?;
        return Some(IpAddr::from(value.to_be_bytes()));
    }
    None
}

#[cfg(test)]
mod tests;
