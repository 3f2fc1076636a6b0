//! Finds firewalls of other programs that drop swarmd's packets: an accept in swarmd's tables cannot override a
//! drop in another table.
//!
//! Sample packets are evaluated with the rules of the other programs ([`rule_eval`]). Where they are dropped, an
//! accept rule is added to the same chain ([`accept`]); drops that remain are problems of the node.
//!
//! In the other direction, their rules for incoming packets are applied to published ports ([`host_rules`]).

mod accept;
mod closed;
mod comparison;
mod default_policy;
mod docker_user;
mod domain_port;
mod host_rules;
mod input_match;
mod input_reader;
mod input_rule;
mod iptables;
mod legacy;
mod legacy_table;
mod packet;
mod port_table;
mod question;
mod ranges;
mod rule_eval;
mod ternary;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io;
use std::net::IpAddr;

use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::address::{INGRESS, TUNNEL};
use tracing::{debug, info};

use crate::namespace::enter;
use crate::netns::Netns;
use crate::nft::diff::family_name;
use crate::nft::number::{NFPROTO_INET, NFPROTO_IPV4, NFPROTO_IPV6, ct, message, meta};
use crate::nft::wire::head;
use crate::nft::{LowExpression, LowRule, LowTable, LowTables, dump};
use accept::{Accept, Accepts};
pub(crate) use comparison::compare;
pub use docker_user::provide_docker_user;
pub(crate) use host_rules::HostRules;
use packet::Packet;
pub(crate) use question::forwarding;
use question::{Purpose, Question, questions};
use rule_eval::RuleEval;
use swarm_sys::netlink::Refusal;
use swarm_sys::netlink::{be32, find, text};

const PREROUTING: u32 = 0;
const INPUT: u32 = 1;
const FORWARD: u32 = 2;
const FIREWALLD: &str = "firewalld";
/// Prefix of the names of swarmd's devices.
const DEVICES: &str = "sw-";

/// Result of the last probe, valid as long as the sample packets and the rules are the same.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    inputs: Option<(u32, Vec<Question>)>,
    has_adopted: bool,
    problems: Vec<NetworkProblem>,
}

/// Adds accept rules to chains of other programs in the host's namespace that drop swarmd's packets, and returns
/// the problems that remain.
///
/// `vxlans`: local addresses of this node's VXLAN devices, and the UDP ports that they use. `port`: UDP port of
/// the VXLAN packets that come out of the tunnel. `has_adopted`: see [`docker_user::respect`].
pub(crate) fn firewall(
    memory: &mut Memory,
    netns: &mut Netns,
    home: &fs::File,
    vxlans: &BTreeSet<(IpAddr, u16)>,
    port: u16,
    has_adopted: bool,
) -> io::Result<Vec<NetworkProblem>> {
    let inputs = (dump::generation(&mut netns.nft)?, questions(netns, vxlans, port)?);
    // The kernel removes the table of an ended owner without a new generation: check again while there are problems.
    let is_same = memory.inputs.as_ref() == Some(&inputs) && memory.has_adopted == has_adopted;
    if !is_same || !memory.problems.is_empty() {
        let (mut tables, mut generation) = others(netns)?;
        let found = take(&mut tables);
        docker_user::respect(&mut tables, has_adopted);
        (memory.has_adopted, memory.problems) = (has_adopted, Vec::new());
        for judged in judge(&tables, inputs.1.clone()) {
            memory.problems.extend(put_right(netns, &found, judged, &mut generation));
        }
        memory.problems.sort();
        memory.problems.dedup();
        memory.inputs = Some((generation, inputs.1));
    }
    let mut problems = memory.problems.clone();
    let has_ours = !forwarding(&netns.want).is_empty();
    enter(&netns.file)?;
    let is_in_the_way = legacy::drops_after_help(has_ours);
    enter(home)?;
    if is_in_the_way {
        let what = "the FORWARD chain of iptables (legacy) drops forwarded traffic (policy DROP)";
        let cure =
            "iptables-legacy -I FORWARD -i sw-+ -j ACCEPT; iptables-legacy -I FORWARD -o sw-+ -j ACCEPT";
        problems.push(forwarded(what, "published ports and outbound access for tasks do not work", cure));
    }
    Ok(problems)
}

/// Reads the tables of other programs that have a chain for incoming or forwarded packets.
fn others(netns: &mut Netns) -> Result<(LowTables, u32), Refusal> {
    let read = |body: &[u8]| {
        let (family, (table, name, hook)) = (*body.first()?, dump::chain(body)?);
        let is_ip = [NFPROTO_INET, NFPROTO_IPV4, NFPROTO_IPV6].contains(&family);
        let is_relevant = hook.is_some_and(|hook| [PREROUTING, INPUT, FORWARD].contains(&hook.point));
        (is_ip && (is_relevant || name == docker_user::CHAIN)).then_some(table)
    };
    let chains = netns.nft.dump(message::GET_CHAIN, |w| w.fixed(&head(0, 0)), read)?;
    let names: BTreeSet<String> = chains.into_iter().filter(|name| !netns.is_our_table(name)).collect();
    dump::tables(&mut netns.nft, |name| names.contains(name))
}

/// Swarmd's rules in chains of other programs, by family, table and chain.
type InOthers = BTreeMap<(u8, String, String), Vec<accept::Found>>;

fn take(tables: &mut LowTables) -> InOthers {
    let mut all = InOthers::new();
    for ((family, name), table) in tables {
        for (chain, content) in &mut table.chains {
            let found = accept::take(content);
            if !found.is_empty() {
                all.insert((*family, name.clone(), chain.clone()), found);
            }
        }
    }
    all
}

/// Effect of a chain on swarmd's packets.
struct Judged<'a> {
    place: Place<'a>,
    /// True if there was no sample packet for this chain.
    is_unknown: bool,
    /// Accept rules that prevent drops.
    accepts: Accepts,
    /// Problems if the accept rules cannot be added.
    without: Vec<NetworkProblem>,
    /// Problems that accept rules do not solve.
    problems: Vec<NetworkProblem>,
}

/// Replaces swarmd's accept rules in a chain by those that it needs. Returns the problems that remain.
fn put_right(
    netns: &mut Netns,
    found: &InOthers,
    judged: Judged<'_>,
    generation: &mut u32,
) -> Vec<NetworkProblem> {
    let Judged { place, is_unknown, accepts, without, mut problems } = judged;
    let found = found.get(&(place.family, place.table.to_owned(), place.chain.to_owned()));
    let found = found.map_or(&[][..], Vec::as_slice);
    let is_needed = !forwarding(&netns.want).is_empty();
    if accept::is_as_wanted(found, &accepts) || (is_unknown && is_needed) {
        return problems;
    }
    let before = *generation;
    match accept::put(&mut netns.nft, &place, found, &accepts, generation) {
        Ok(()) => {
            // swarmd's own change is no reason to read its tables again
            netns.generation =
                netns.generation.map(|known| if known == before { *generation } else { known });
            info!(
                firewall.chain = place.to_string(),
                firewall.rules = accepts.len(),
                "changed the accept rules for containers in the chain of another firewall"
            );
        }
        Err(why) => {
            debug!(firewall.chain = place.to_string(), reason = %why, "cannot add rules to another firewall");
            problems.extend(without);
        }
    }
    problems
}

fn judge(tables: &LowTables, mut questions: Vec<Question>) -> Vec<Judged<'_>> {
    let is_marked = tables.values().any(marks);
    questions.iter_mut().for_each(|question| question.packet.is_marked = is_marked);
    let mut all = Vec::new();
    for ((family, name), table) in tables {
        let concerned = |packet: &Packet| [NFPROTO_INET, packet.family].contains(family);
        for (chain, hook) in
            table.chains.iter().filter_map(|(name, chain)| Some((name, chain.hook.as_ref()?)))
        {
            let is_here = |packet: &Packet| hook.point == if packet.to.is_some() { FORWARD } else { INPUT };
            let relevant: Vec<_> =
                questions.iter().filter(|q| concerned(&q.packet) && is_here(&q.packet)).collect();
            let dropped = dropped(&relevant, table, chain);
            let place = Place { family: *family, table: name, chain };
            let is_unknown = relevant.is_empty();
            let accepts = accepts(&relevant, &dropped, table, chain);
            let mut judged = Judged { place, is_unknown, accepts, without: Vec::new(), problems: Vec::new() };
            let of_ingress: Vec<_> =
                relevant.iter().copied().filter(|q| q.packet.from.name == INGRESS).collect();
            let drops_ingress =
                self::dropped(&of_ingress, table, chain).iter().any(|(of, _)| *of == Purpose::Out);
            judged.record(&dropped, table, drops_ingress);
            all.push(judged);
        }
    }
    all
}

impl Judged<'_> {
    /// Records the problems caused by `dropped` packets. A table with rules for swarmd's devices drops packets on
    /// purpose: it gets no accept rules for forwarding. `drops_ingress`: it also drops outbound requests from the ingress
    /// network; otherwise its rule for that device is an exception that misses the others.
    fn record(&mut self, dropped: &[(Purpose, &'static str)], table: &LowTable, drops_ingress: bool) {
        let names_ingress = names(table, INGRESS);
        let forwards = self.place.forwards(dropped, names_ingress && drops_ingress);
        if names_ingress || forwards.is_none() {
            self.accepts.retain(|accept, _| accept.is_of_tunnel());
        }
        let is_helped = !self.accepts.keys().all(Accept::is_of_tunnel);
        if is_helped { &mut self.without } else { &mut self.problems }.extend(forwards);
        for (purpose, how) in dropped {
            let is_helped =
                matches!(purpose, Purpose::Tunnel) && self.accepts.keys().any(Accept::is_of_tunnel);
            let problem = self.place.lets_in(*purpose, how);
            if is_helped { &mut self.without } else { &mut self.problems }.extend(problem);
        }
    }
}

/// Returns the accept rules for dropped packets, and the positions where they take effect.
fn accepts(
    relevant: &[&Question],
    dropped: &[(Purpose, &'static str)],
    table: &LowTable,
    chain: &str,
) -> Accepts {
    let mut ends: BTreeMap<Accept, usize> = BTreeMap::new();
    for Question { purpose, packet, .. } in relevant {
        let eval = RuleEval::new(table, packet);
        if !dropped.iter().any(|(of, _)| of == purpose) || eval.drops(chain).is_none() {
            continue;
        }
        let is_to_us = packet.to.as_ref().is_some_and(|to| to.name.starts_with(DEVICES));
        let accept = match (purpose, packet.port) {
            (Purpose::Tunnel, Some(port)) => Accept::Tunnel(port),
            (Purpose::Port | Purpose::Out, _) if is_to_us => Accept::To,
            (Purpose::Port | Purpose::Out, _) => Accept::From,
            (Purpose::Tunnel | Purpose::Clear(_), _) => continue,
        };
        let end = eval.end(chain);
        let by = table.chains.get(chain).and_then(|chain| chain.rules.get(end));
        if !by.is_some_and(|rule| rule_names(rule, DEVICES)) {
            let first = ends.entry(accept).or_insert(end);
            *first = end.min(*first);
        }
    }
    ends.into_iter().map(|(accept, end)| (accept, accept::gap(table, chain, end))).collect()
}

/// Returns the purposes whose packets a chain drops on every device, and how it drops them.
fn dropped(relevant: &[&Question], table: &LowTable, chain: &str) -> Vec<(Purpose, &'static str)> {
    let mut by_device: BTreeMap<(Purpose, u8), BTreeMap<&str, Option<&'static str>>> = BTreeMap::new();
    for Question { purpose, by, packet } in relevant {
        let how = by_device.entry((*purpose, packet.family)).or_default().entry(by).or_default();
        *how = how.or_else(|| RuleEval::new(table, packet).drops(chain));
    }
    let by_all = |devices: BTreeMap<&str, Option<&'static str>>| {
        let all: Option<Vec<_>> = devices.into_values().collect();
        all?.first().copied()
    };
    by_device.into_iter().filter_map(|((purpose, _), devices)| Some((purpose, by_all(devices)?))).collect()
}

/// True if a rule of the table sets marks of packets or connections.
fn marks(table: &LowTable) -> bool {
    const KEY: u16 = 2;
    let is_mark =
        |e: &LowExpression, key: u32| find(&e.attributes, KEY).is_some_and(|found| be32(found) == key);
    let writes = |e: &LowExpression| match &*e.name {
        "meta" => find(&e.attributes, 1).is_none() && is_mark(e, meta::MARK),
        "ct" => find(&e.attributes, 1).is_none() && is_mark(e, ct::MARK),
        "target" => find(&e.attributes, 1).map(text).is_some_and(|name| name.contains("MARK")),
        _ => false,
    };
    let mut rules = table.chains.values().flat_map(|chain| &chain.rules);
    rules.any(|rule| rule.expressions.iter().any(writes))
}

/// A chain of another program.
struct Place<'a> {
    family: u8,
    table: &'a str,
    chain: &'a str,
}

impl fmt::Display for Place<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "chain {} of table {} {}", self.chain, family_name(self.family), self.table)
    }
}

impl Place<'_> {
    /// Returns the problem with dropped packets that this node forwards. `is_intended`: the table drops outbound
    /// requests on purpose.
    fn forwards(&self, dropped: &[(Purpose, &str)], is_intended: bool) -> Option<NetworkProblem> {
        let how = |purpose: Purpose| dropped.iter().find(|(of, _)| *of == purpose).map(|(_, how)| *how);
        let (how, lost) = match (how(Purpose::Port), how(Purpose::Out)) {
            (Some(how), Some(_)) => (how, "published ports and outbound access for tasks do not work"),
            (Some(how), None) => (how, "published ports do not work"),
            (None, Some(how)) if !is_intended => (how, "outbound access for tasks does not work"),
            _ => return None,
        };
        let cure = self.cure(&trust(), &["iifname \"sw-*\"", "oifname \"sw-*\""]);
        Some(forwarded(&self.drops("forwarded traffic", how), lost, &cure))
    }

    fn lets_in(&self, purpose: Purpose, how: &str) -> Option<NetworkProblem> {
        let (what, networks, cure) = match purpose {
            Purpose::Port | Purpose::Out => return None,
            Purpose::Tunnel => {
                let cure = self.cure(&trust(), &[&format!("iifname \"{TUNNEL}\"")]);
                ("traffic from the tunnel".to_owned(), "encrypted networks", cure)
            }
            Purpose::Clear(port) => {
                let open = format!("firewall-cmd --permanent --add-port={port}/udp");
                let cure = self.cure(&open, &[&format!("udp dport {port}")]);
                (format!("traffic to UDP port {port}"), "unencrypted networks", cure)
            }
        };
        let drops = self.drops(&what, how);
        Some(problem(format!("{drops}: {networks} cannot reach this node; allow the traffic ({cure})")))
    }

    fn drops(&self, what: &str, how: &str) -> String {
        format!("{self} drops {what} ({how})")
    }

    /// Returns the commands that let the packets pass. firewalld writes its tables anew at each change of its
    /// settings, so the change has to be made with its own program.
    fn cure(&self, firewalld: &str, rules: &[&str]) -> String {
        if self.table == FIREWALLD {
            return format!("{firewalld}; firewall-cmd --reload");
        }
        let Place { family, table, chain } = self;
        let family = family_name(*family);
        let insert = |rule: &&str| format!("nft insert rule {family} {table} {chain} {rule} accept");
        rules.iter().map(insert).collect::<Vec<_>>().join("; ")
    }
}

fn trust() -> String {
    format!("firewall-cmd --permanent --zone=trusted --add-interface={DEVICES}+")
}

fn forwarded(what: &str, lost: &str, cure: &str) -> NetworkProblem {
    problem(format!(
        "{what}: {lost} through it; allow swarmd's traffic ({cure}), or make it accept by default"
    ))
}

fn problem(text: String) -> NetworkProblem {
    NetworkProblem { subject: "firewall".into(), text, target: None }
}

/// True if a rule of the table refers to a device.
fn names(table: &LowTable, device: &str) -> bool {
    table.chains.values().flat_map(|chain| &chain.rules).any(|rule| rule_names(rule, device))
}

/// True if a rule refers to a device whose name begins with `device`.
fn rule_names(rule: &LowRule, device: &str) -> bool {
    let is_it = |bytes: &[u8]| bytes.starts_with(device.as_bytes());
    rule.expressions.iter().any(|expression| {
        let compared = find(&expression.attributes, 3);
        let is_compared =
            expression.name == "cmp" && compared.and_then(|data| find(data, 1)).is_some_and(is_it);
        let named = || expression.set.as_deref().into_iter().flat_map(|set| set.elements.keys());
        is_compared || named().any(|key| is_it(&key.key))
    })
}
