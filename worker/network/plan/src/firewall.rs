//! Firewall: nftables tables as plain values, with the features that swarmd uses.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values.
//! Never:   depends on the encoding of the kernel.
//! Start:   [`Table`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::kernel::Mac;

/// A table. Names of chains, sets and maps have at most 31 bytes and are no keywords of nft: `s_…`, `p_…`, `c_…`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// Address family, which determines the packets that the table gets.
    pub family: Family,
    /// Name, `sw_…`.
    pub name: String,
    /// Sets by name.
    pub sets: BTreeMap<String, Arc<Set>>,
    /// Maps by name.
    pub maps: BTreeMap<String, Arc<Map>>,
    /// Chains by name.
    pub chains: BTreeMap<String, Arc<Chain>>,
}

/// Address family of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Family {
    Ip,
    Ip6,
    Inet,
    Netdev,
}

/// A chain of rules.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Chain {
    /// Point at which packets enter; none: only other chains lead here.
    pub hook: Option<Hook>,
    /// Rules in the order of evaluation.
    pub rules: Vec<Rule>,
}

/// Point at which packets enter a base chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hook {
    /// Type of the chain, which determines the possible statements.
    pub kind: ChainKind,
    /// Point on the path of a packet.
    pub point: HookPoint,
    /// Order among chains at the same point.
    pub priority: i32,
    /// Name of the device, for `netdev` only.
    pub device: Option<String>,
    /// True if packets that no rule decides on are dropped.
    pub drop_by_default: bool,
}

/// Type of a base chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChainKind {
    Filter,
    Nat,
    Route,
}

/// Point on the path of a packet at which it enters a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HookPoint {
    Prerouting,
    Input,
    Forward,
    Output,
    Postrouting,
    Ingress,
    Egress,
}

/// A rule: its statements are evaluated in order, until one does not match.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rule {
    /// Matches and actions, in order.
    pub statements: Vec<Statement>,
    /// Comment for users of `nft list ruleset`; at most 128 bytes.
    pub comment: String,
}

/// A match or an action of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement {
    /// Continues if the field has (or does not have) this value.
    Match(Field, Compare, Value),
    /// Continues if the fields, together, are (or are not) in the set.
    InSet(Vec<Field>, Compare, String),
    /// Continues if the field is (or is not) in this range, both ends included.
    Between(Field, Compare, Value, Value),
    /// Applies the verdict that the map has for the fields; continues if it has none.
    VerdictMap(Vec<Field>, String),
    /// Ends the rule with this verdict.
    Verdict(Verdict),
    /// Sets the destination of a new connection. With ports, the rule has to match the protocol first.
    Dnat(Choice),
    /// Sets the source address of a new connection.
    Snat(IpAddr),
    /// Sets the source address of a new connection to an address of the output device.
    Masquerade,
    /// Excludes the connection from tracking.
    Notrack,
    /// Sets the mark of the packet (`meta mark set`).
    SetMark(u32),
    /// Copies the mark of the connection to the packet (`meta mark set ct mark`).
    SetMarkFromConnection,
    /// Sets the mark of the connection to the value that the map has for the fields (`ct mark set`).
    SetConnectionMark(Vec<Field>, String),
    /// Sets the tracking zone to the value that the map has for the fields (`ct original zone set`).
    SetOriginalZone(Vec<Field>, String),
    /// Sets the destination MAC address to the value that the map has for the fields (`ether daddr set`).
    SetEtherDestination(Vec<Field>, String),
    /// Overwrites a port in the packet with the value of a field. Neither checksums nor the connection change.
    SetPort { port: Field, from: Field },
    /// Counts packets and bytes.
    Counter,
    /// Refuses the packet (`reject`): a reset for TCP, else port unreachable.
    Reject,
}

/// Comparison of a field with a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compare {
    Is,
    IsNot,
}

/// Targets of a new connection, of which one is chosen by weight.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// Method of the choice.
    pub by: Chooser,
    /// Address, port (none: unchanged) and weight (from 1) of each target; at least one.
    pub targets: Vec<(IpAddr, Option<u16>, u32)>,
}

/// Method to choose one of several targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chooser {
    /// At random (`numgen random`).
    Random,
    /// By a `jhash` of the source address with this seed: the same on every node.
    SourceHash(u32),
}

/// Property of a packet or a connection that rules compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    Iifname,
    Oifname,
    /// Type of a virtual device, such as `bridge` (`meta iifkind`, `meta oifkind`). No rule on it matches a physical one.
    IifKind,
    OifKind,
    IpSaddr,
    IpDaddr,
    Ip6Saddr,
    Ip6Daddr,
    /// `meta l4proto`.
    L4Proto,
    /// `th sport`.
    SourcePort,
    /// `th dport`.
    DestinationPort,
    EtherSaddr,
    /// `ct state`, as bits: invalid 1, established 2, related 4, new 8, untracked 64. `Is` means "any of".
    CtState,
    /// `ct status`, as bits; dnat is 32, snat 16. `Is` means "any of".
    CtStatus,
    /// `ct direction`: original 0, reply 1.
    CtDirection,
    /// Port to which the client has connected (`ct original proto-dst`).
    CtPublishedPort,
    /// Port that the translation has made of it (`ct reply proto-src`).
    CtTargetPort,
    CtMark,
    Mark,
    /// Owner of the socket that has sent the packet (`meta skuid`). No rule on it matches without a socket in this namespace.
    SocketUser,
    /// `fib daddr type`; local is 2.
    FibDestinationType,
    /// Output device of the route to the destination (`fib daddr oifname`).
    FibDestinationDevice,
    /// VXLAN network identifier (`@th,96,24`).
    Vni,
    /// `meta nfproto`; IPv4 is 2, IPv6 is 10.
    NfProto,
    /// `tcp flags`, masked: SYN is 2, RST 4. `Is` means "any of".
    TcpFlags,
    /// `icmp type`, `icmpv6 type`.
    IcmpType,
    Icmp6Type,
}

/// Value of a field.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    /// Name of a device; a prefix of names ends in `*`.
    Name(String),
    /// An address.
    Addr(IpAddr),
    /// A subnet (in matches and in interval sets).
    Net(ipnet::IpNet),
    /// A port.
    Port(u16),
    /// IP protocol: 6 tcp, 17 udp, 132 sctp.
    Protocol(u8),
    /// A MAC address.
    Mac(Mac),
    /// A number of the field's own width.
    Number(u32),
}

/// A named set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Set {
    /// Fields of the elements.
    pub key: Vec<Field>,
    /// True if elements may be subnets.
    pub interval: bool,
    /// Elements, each with one value for each field of the key.
    pub elements: BTreeSet<Vec<Value>>,
}

/// A named map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Map {
    /// Fields of the keys.
    pub key: Vec<Field>,
    /// Values by key.
    pub elements: MapElements,
}

/// Elements of a map, by the type of the values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MapElements {
    Verdicts(BTreeMap<Vec<Value>, Verdict>),
    /// For [`Statement::SetConnectionMark`].
    Marks(BTreeMap<Vec<Value>, u32>),
    /// For [`Statement::SetOriginalZone`].
    Zones(BTreeMap<Vec<Value>, u16>),
    /// For [`Statement::SetEtherDestination`].
    Macs(BTreeMap<Vec<Value>, Mac>),
}

/// Decision on a packet.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Accept,
    Drop,
    Return,
    Goto(String),
    Jump(String),
}

impl Table {
    /// Creates an empty table.
    pub fn new(family: Family, name: &str) -> Self {
        let (sets, maps, chains) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { family, name: name.into(), sets, maps, chains }
    }
    /// Adds a chain.
    pub fn chain(mut self, name: &str, chain: Chain) -> Self {
        self.chains.insert(name.into(), Arc::new(chain));
        self
    }
    /// Adds a set.
    pub fn set(mut self, name: &str, key: &[Field], elements: BTreeSet<Vec<Value>>) -> Self {
        let set = Set { key: key.to_vec(), interval: false, elements };
        self.sets.insert(name.into(), Arc::new(set));
        self
    }
    /// Adds a map.
    pub fn map(mut self, name: &str, key: &[Field], elements: MapElements) -> Self {
        self.maps.insert(name.into(), Arc::new(Map { key: key.to_vec(), elements }));
        self
    }
}

impl Table {
    /// Replaces parts that are equal in an older plan's table of the same name by the same `Arc`.
    pub fn share(&mut self, old: &Table) {
        share(&mut self.sets, &old.sets);
        share(&mut self.maps, &old.maps);
        share(&mut self.chains, &old.chains);
    }
}

fn share<V: Eq>(new: &mut BTreeMap<String, Arc<V>>, old: &BTreeMap<String, Arc<V>>) {
    for (name, value) in new {
        if let Some(same) = old.get(name).filter(|same| *same == value) {
            *value = same.clone();
        }
    }
}

impl Chain {
    /// Creates a chain that packets enter at a hook.
    pub fn base(kind: ChainKind, point: HookPoint, priority: i32, rules: Vec<Rule>) -> Self {
        let hook = Hook { kind, point, priority, device: None, drop_by_default: false };
        Self { hook: Some(hook), rules }
    }
    /// Drops packets that no rule decides on.
    pub fn dropping(mut self) -> Self {
        if let Some(hook) = &mut self.hook {
            hook.drop_by_default = true;
        }
        self
    }
    /// Sets the device of a `netdev` chain.
    pub fn on(mut self, device: &str) -> Self {
        if let Some(hook) = &mut self.hook {
            hook.device = Some(device.into());
        }
        self
    }
}

impl Rule {
    /// Creates a rule without a comment.
    pub fn new(statements: impl Into<Vec<Statement>>) -> Self {
        Self { statements: statements.into(), comment: String::new() }
    }
    /// Adds a comment, cut to the length that the kernel accepts.
    pub fn comment(mut self, comment: impl Into<String>) -> Self {
        self.comment = comment.into();
        let end =
            (0..=COMMENT_BYTES.min(self.comment.len())).rev().find(|i| self.comment.is_char_boundary(*i));
        self.comment.truncate(end.unwrap_or_default());
        self
    }
}

/// Maximum length of a rule's comment, in bytes.
pub const COMMENT_BYTES: usize = 128;

impl Statement {
    /// Matches if the field has this value.
    pub fn is(field: Field, value: impl Into<Value>) -> Self {
        Statement::Match(field, Compare::Is, value.into())
    }
    /// Matches if the field has any other value.
    pub fn not(field: Field, value: impl Into<Value>) -> Self {
        Statement::Match(field, Compare::IsNot, value.into())
    }
}

impl From<&str> for Value {
    fn from(name: &str) -> Self {
        Value::Name(name.into())
    }
}

impl From<IpAddr> for Value {
    fn from(addr: IpAddr) -> Self {
        Value::Addr(addr)
    }
}

impl From<ipnet::IpNet> for Value {
    fn from(net: ipnet::IpNet) -> Self {
        Value::Net(net)
    }
}

impl From<u32> for Value {
    fn from(number: u32) -> Self {
        Value::Number(number)
    }
}
